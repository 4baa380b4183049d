//! Checks the files in deploy/ with the tools that use them. The full tier installs them.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use cluster_tests::Cluster;
use cluster_tests::cluster::Ask;
use cluster_tests::user::ROOT_PASSWORD;
use tokio_postgres::NoTls;

use crate::postgres::clients::config;

fn repository() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn deploy(file: &str) -> PathBuf {
    repository().join("deploy").join(file)
}

/// Returns the command of Docker Compose, which is a plugin of Docker or a program of its own.
fn compose() -> Command {
    let plugin = Command::new("docker").args(["compose", "version"]).output();
    if !plugin.is_ok_and(|output| output.status.success()) {
        return Command::new("docker-compose");
    }
    let mut command = Command::new("docker");
    command.arg("compose");
    command
}

/// Runs a tool, which must succeed. Returns its output.
fn agrees(command: &mut Command) -> String {
    let output = command.output();
    let output = output.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    let said = [output.stdout, output.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    assert!(output.status.success(), "{command:?}: {said}");
    said
}

#[test]
fn prometheus_reads_the_alert_rules() {
    let mut promtool = Command::new("promtool");
    promtool.args(["check", "rules"]);
    let said = agrees(promtool.arg(deploy("monitoring/alerts.yml")));
    assert!(said.contains("SUCCESS"), "{said}");
    for file in ["alerts_test.yml", "alerts_days_test.yml"] {
        let tests = deploy("monitoring").join(file);
        agrees(Command::new("promtool").args(["test", "rules"]).arg(tests));
    }
}

#[test]
fn systemd_reads_the_unit() {
    let mut analyze = Command::new("systemd-analyze");
    let directory = tempfile::tempdir().unwrap();
    let unit = std::fs::read_to_string(deploy("duet.service")).unwrap();
    // The tool also checks that the program in the unit exists, so use the tested binary.
    let binary = cluster_tests::binary::duet();
    let unit = unit.replace("/usr/local/bin/duet", &binary.display().to_string());
    let file = directory.path().join("duet.service");
    std::fs::write(&file, unit).unwrap();
    let said = agrees(analyze.arg("verify").arg(&file));
    assert!(!said.contains("duet.service"), "{said}");
}

#[test]
fn compose_accepts_its_file_and_requires_the_secrets() {
    let config = |variables: &[(&str, &str)]| {
        let mut command = compose();
        command
            .arg("--file")
            .arg(deploy("compose.yml"))
            .args(["config", "--quiet"]);
        command
            .env_remove("DUET_CLUSTER_SECRET")
            .env_remove("DUET_ROOT_PASSWORD");
        command.envs(variables.iter().copied()).stdin(Stdio::null());
        command
    };
    let (secret, password) = (("DUET_CLUSTER_SECRET", "s"), ("DUET_ROOT_PASSWORD", "p"));
    agrees(&mut config(&[secret, password]));
    for missing in [secret, password] {
        let refused = config(&[missing]).output().unwrap();
        assert!(!refused.status.success(), "{refused:?}");
    }
}

#[test]
fn kubernetes_accepts_the_manifests() {
    let mut validate = Command::new("kubernetes-validate");
    validate.args(["--kubernetes-version", "1.29", "--strict"]);
    agrees(validate.arg(deploy("kubernetes/duet.yml")));
}

fn text(file: &str) -> String {
    std::fs::read_to_string(deploy(file)).unwrap()
}

/// Returns the rest of the first line that begins with `start`.
fn setting(text: &str, start: &str) -> String {
    let rest = text.lines().find_map(|line| line.strip_prefix(start));
    rest.unwrap_or_else(|| panic!("no {start}")).to_owned()
}

#[test]
fn the_unit_can_write_to_the_target_of_its_backups() {
    let target = setting(&text("duet.env"), "#DUET_BACKUP_TO=file:///var/lib/");
    let writable = setting(&text("duet.service"), "StateDirectory=");
    assert!(writable.split(' ').any(|name| name == target), "{writable}");
}

#[test]
fn only_the_first_installation_on_kubernetes_bootstraps() {
    const KEY: &str = "  bootstrap: ";
    assert_eq!(setting(&text("kubernetes/duet.yml"), KEY), "\"no\"");
    let arguments = setting(&text("README.md"), "sed ");
    let script = format!("sed {arguments} cat");
    let mut shell = Command::new("sh");
    let first = agrees(shell.args(["-c", &script]).current_dir(repository()));
    assert_eq!(setting(&first, KEY), "\"yes\"");
}

#[test]
fn the_image_has_certificate_authorities() {
    let file = text("Dockerfile");
    let (_, last_stage) = file.rsplit_once("\nFROM ").unwrap();
    let installed = setting(last_stage, "    && apt-get install ");
    assert!(installed.contains(" ca-certificates"), "{installed}");
}

/// In the lab, the address of a client is not a loopback address, as with a published port.
#[tokio::test]
async fn published_ports_admit_postgres_clients_in_the_lab() {
    const VARIABLE: &str = "DUET_PG_WITHOUT_TLS";
    for file in ["compose.yml", "kubernetes/duet.yml"] {
        let sets = |line: &str| line.contains(VARIABLE) && line.contains("\"true\"");
        assert!(text(file).lines().any(sets), "{file}");
    }
    let without_tls = (VARIABLE, "true");
    for (env, is_admitted) in [
        (&[][..], false),
        (&[without_tls], true),
        // The client would have to send the password itself.
        (&[without_tls, ("DUET_NO_SCRAM", "true")], false),
    ] {
        let cluster = Cluster::start_in_lab(1, 256, env).await;
        let config = config(&cluster, 0, "root", ROOT_PASSWORD);
        let refusal = config.connect(NoTls).await.err();
        assert_eq!(refusal.is_none(), is_admitted, "{env:?}: {refusal:?}");
        assert!(refusal.is_none_or(|error| format!("{error:?}").contains("sslmode=require")));
    }
}

/// Returns the code block of the runbook that begins with this text.
fn commands(begin: &str) -> String {
    let text = std::fs::read_to_string(repository().join("docs/operations/security.md")).unwrap();
    let mut blocks = text.split("```\n").skip(1).step_by(2);
    let block = blocks.find(|block| block.starts_with(begin));
    block
        .expect("the runbook contains these commands")
        .to_owned()
}

#[tokio::test]
async fn the_runbooks_commands_make_certificates_that_nodes_accept() {
    let directory = tempfile::tempdir().unwrap();
    let script = commands("openssl req -x509").replace("IP:10.0.0.1", "IP:127.0.0.1");
    let mut shell = Command::new("sh");
    shell
        .args(["-e", "-c", &script])
        .current_dir(directory.path());
    agrees(&mut shell);
    let file = |name: &str| directory.path().join(name).display().to_string();
    let (certificate, key, ca) = (file("rpc.pem"), file("rpc.key"), file("rpc-ca.pem"));
    let env = [
        ("DUET_RPC_TLS_CERT", certificate.as_str()),
        ("DUET_RPC_TLS_KEY", &key),
        ("DUET_RPC_TLS_CA", &ca),
        ("DUET_CLUSTER_SECRET", ""),
    ];
    let cluster = Cluster::start_with(2, &env).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE t").await;
    root.ok("CREATE TABLE t.a (id INT PRIMARY KEY)").await;
    let last = root.sql("INSERT INTO t.a VALUES (1)").await.index();
    let ask = Ask::Rows("SELECT id FROM t.a".into());
    cluster.same_everywhere(&root, last, &ask).await;
}
