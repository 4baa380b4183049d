//! Tests the first steps of a new user, who starts a node without options and runs commands without
//! a password.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use cluster_tests::{Api, Cluster, User, binary, ports, wait};
use serde_json::json;

/// Time limit for the node to print the next command, and for a command to end.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// A user who has just installed `duet`, in an empty directory.
struct Newcomer {
    directory: tempfile::TempDir,
    http: SocketAddr,
    rpc: SocketAddr,
    node: Option<Child>,
    /// Directory on the user's `PATH` with the program `duet`.
    bin: tempfile::TempDir,
}

impl Newcomer {
    fn new() -> Newcomer {
        let bin = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(binary::duet(), bin.path().join("duet")).unwrap();
        Newcomer {
            bin,
            directory: tempfile::tempdir().unwrap(),
            http: ports::free(),
            rpc: ports::free(),
            node: None,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn url(&self) -> String {
        format!("http://{}", self.http)
    }

    /// Returns a command that runs `program` in the user's directory. Only the ports differ from
    /// the defaults, because tests run at the same time.
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("DUET_") {
                command.env_remove(name);
            }
        }
        command
            .current_dir(self.directory.path())
            .env("DUET_HTTP", self.http.to_string())
            .env("DUET_RPC", self.rpc.to_string())
            .stdin(Stdio::null());
        command
    }

    fn serve(&mut self) {
        self.serve_with(&[]);
    }

    fn serve_with(&mut self, flags: &[&str]) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.path("log"));
        let node = self
            .command(&self.bin.path().join("duet"))
            .arg("serve")
            .args(flags)
            .stderr(log.unwrap())
            .spawn();
        self.node = Some(node.unwrap());
    }

    fn kill(&mut self) {
        if let Some(mut node) = self.node.take() {
            node.kill().unwrap();
            node.wait().unwrap();
        }
    }

    /// Waits until the node has printed `times` times which command to run next, and returns that
    /// command.
    async fn next_command(&mut self, times: usize) -> String {
        let log = self.path("log");
        wait::until("the node prints the next command", WAIT_MAX, async || {
            let ended = self.node.as_mut().unwrap().try_wait().unwrap();
            let text = fs::read_to_string(&log).unwrap();
            assert!(ended.is_none(), "the node exited with {ended:?}\n{text}");
            let mut commands = text.lines().filter_map(|line| line.strip_prefix("    "));
            commands.nth(times - 1).map(str::to_owned)
        })
        .await
    }

    /// Runs commands as typed in a shell, without credentials.
    fn type_in(&self, text: &str) -> Output {
        let path = std::env::var("PATH").unwrap();
        let mut shell = self.command(Path::new("bash"));
        shell.args(["-euo", "pipefail", "-c", text]);
        shell.env("PATH", format!("{}:{path}", self.bin.path().display()));
        shell.env("DUET_URL", self.url()).output().unwrap()
    }

    /// Runs commands that must succeed.
    fn succeeds(&self, text: &str) -> String {
        let output = self.type_in(text);
        assert!(output.status.success(), "{text}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs commands that must fail with this exit code and these texts.
    fn fails(&self, text: &str, code: i32, says: &[&str]) {
        let output = self.type_in(text);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{text}: {output:?}");
        for part in says {
            assert!(said.contains(part), "nothing about {part:?}: {said}");
        }
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        self.kill();
    }
}

const SELECT: &str = "duet sql --format csv -c 'SELECT 1 AS one'";
const ONE: &str = "one\r\n1\r\n";

#[tokio::test]
async fn a_new_user_needs_only_serve_and_the_printed_command() {
    let mut newcomer = Newcomer::new();
    newcomer.fails(SELECT, 2, &["duet serve", "./duet-data/root-password"]);
    newcomer.serve();
    let next = newcomer.next_command(1).await;
    assert!(next.contains("duet sql"), "{next}");
    assert_eq!(
        newcomer.succeeds(&format!("{next} --format csv -c 'SELECT 1 AS one'")),
        ONE
    );
    newcomer.succeeds("duet topic list; duet cluster status; duet sql --user root -c '\\conninfo'");

    let file = newcomer.path("duet-data/root-password");
    let mode = fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let password = fs::read_to_string(&file).unwrap();
    let api = Api::new(vec![newcomer.url()]);
    let login = json!({"user": "root", "password": password});
    assert_eq!(
        api.post("/v1/api/auth/login", &login, &[]).await.status,
        200
    );
    // No other user of this machine can set up the node and become its administrator.
    let status = api
        .get_from(&newcomer.url(), "/v1/api/auth/status", &[])
        .await;
    assert_eq!(status.body["needs_setup"], false);
    let log = fs::read_to_string(newcomer.path("log")).unwrap();
    assert!(!log.contains(&password), "the log contains the password");

    // In another directory the commands do not find the password, unless the user names the data
    // directory.
    let elsewhere = "data=$PWD/duet-data; mkdir -p a; cd a";
    newcomer.fails(&format!("{elsewhere}; {SELECT}"), 2, &["root-password"]);
    let named = format!("{elsewhere}; export DUET_DATA_DIR=$data; {SELECT}");
    assert_eq!(newcomer.succeeds(&named), ONE);
    newcomer.kill();
    newcomer.fails(SELECT, 1, &["no node could be reached", "duet serve"]);
}

#[tokio::test]
async fn the_generated_password_survives_a_crash_during_bootstrap() {
    let mut newcomer = Newcomer::new();
    newcomer.serve();
    let file = newcomer.path("duet-data/root-password");
    wait::until("the password file exists", WAIT_MAX, async || {
        file.exists().then_some(())
    })
    .await;
    newcomer.kill();
    let said = fs::read_to_string(newcomer.path("log")).unwrap();
    let said = said.lines().filter(|line| line.starts_with("    ")).count();
    newcomer.serve();
    newcomer.next_command(said + 1).await;
    assert_eq!(newcomer.succeeds(SELECT), ONE);
}

#[tokio::test]
async fn a_changed_password_is_reported() {
    let mut newcomer = Newcomer::new();
    newcomer.serve();
    newcomer.next_command(1).await;
    newcomer.succeeds("duet sql -c \"ALTER USER root SET PASSWORD 'another one'\"");
    let says = ["./duet-data/root-password", "--password"];
    newcomer.fails(SELECT, 1, &says);
    newcomer.fails("duet cluster status", 1, &says);
    assert_eq!(
        newcomer.succeeds(&format!("{SELECT} --password 'another one'")),
        ONE
    );
    // A user may write the file by hand, with a line break at its end.
    newcomer.succeeds("echo 'another one' > duet-data/root-password");
    assert_eq!(newcomer.succeeds(SELECT), ONE);
    newcomer.succeeds("echo > duet-data/root-password");
    newcomer.fails(SELECT, 2, &["./duet-data/root-password"]);
}

#[tokio::test]
async fn a_lost_password_is_reset() {
    let mut newcomer = Newcomer::new();
    newcomer.serve();
    newcomer.next_command(1).await;
    newcomer
        .succeeds("duet sql -c 'CREATE TABLE public.t (one INT); INSERT INTO public.t VALUES (1)'");
    newcomer.succeeds("mv duet-data/root-password lost");
    newcomer.fails(SELECT, 2, &["--reset-root-password"]);
    let select = SELECT.replace("1 AS one", "one FROM public.t");
    let with_lost = format!("{select} --password \"$(cat lost)\"");

    newcomer.kill();
    newcomer.serve_with(&["--reset-root-password"]);
    newcomer.next_command(2).await;
    assert_eq!(newcomer.succeeds(&select), ONE);
    newcomer.fails(&with_lost, 1, &["wrong user or password"]);
}

#[tokio::test]
async fn a_follower_resets_the_password_to_the_configured_one() {
    const NEW: &str = "it's a \\ new one";
    let mut cluster = Cluster::start(3).await;
    let (root, leader) = (cluster.root().await, cluster.leader().await);
    let node = &mut cluster.nodes_mut()[(leader + 1) % 3];
    node.terminate().await;
    node.set_variable("DUET_ROOT_PASSWORD", Some(NEW));
    node.spawn(&["--reset-root-password".into()]);
    node.ready().await;
    root.refused("SELECT 1", 401, "TOKEN_EXPIRED").await;
    let root = User::login(cluster.api(), "root", NEW).await;
    let audit = root
        .cells("SELECT * FROM system.audit_log")
        .await
        .to_string();
    assert!(
        audit.contains("ALTER USER") && !audit.contains("new one"),
        "{audit}"
    );
}

#[tokio::test]
async fn a_reachable_node_needs_a_configured_password() {
    let mut newcomer = Newcomer::new();
    let open = format!(
        "--bootstrap --without-tls http --http 0.0.0.0:{}",
        newcomer.http.port()
    );
    newcomer.fails(
        &format!("duet serve {open}"),
        1,
        &["DUET_ROOT_PASSWORD is missing"],
    );
    assert!(!newcomer.path("duet-data/identity.json").exists());
    assert!(!newcomer.path("duet-data/root-password").exists());
    // The failed start has left no files, so a normal start works.
    newcomer.serve();
    newcomer.next_command(1).await;
    newcomer.kill();
    // An existing cluster needs no password, wherever the node listens.
    let mut node = newcomer.command(&binary::duet());
    node.arg("serve")
        .args(open.split(' '))
        .stderr(Stdio::null());
    newcomer.node = Some(node.spawn().unwrap());
    let (api, url) = (Api::new(vec![newcomer.url()]), newcomer.url());
    wait::until("the node is ready", WAIT_MAX, async || {
        let answer = api
            .send(reqwest::Method::GET, &url, "/ready", None, &[])
            .await;
        (answer.ok()?.status == 200).then_some(())
    })
    .await;
    assert_eq!(newcomer.succeeds(SELECT), ONE);
}

#[tokio::test]
async fn the_password_never_leaves_the_machine() {
    let newcomer = Newcomer::new();
    fs::create_dir(newcomer.path("duet-data")).unwrap();
    fs::write(
        newcomer.path("duet-data/root-password"),
        "must never be sent",
    )
    .unwrap();
    // The client must treat this address as another machine, because it is not a loopback address.
    let remote = TcpListener::bind(("0.0.0.0", 0)).unwrap();
    remote.set_nonblocking(true).unwrap();
    let port = remote.local_addr().unwrap().port();
    let says = ["no credentials: pass --user and --password", "loopback"];
    for urls in [
        format!("http://0.0.0.0:{port}"),
        // The client would use the second URL if the first one failed.
        format!(
            "http://127.0.0.1:{},http://0.0.0.0:{port}",
            newcomer.http.port()
        ),
        format!("http://localhost:1@0.0.0.0:{port}"),
    ] {
        newcomer.fails(&format!("{SELECT} --url {urls}"), 2, &says);
    }

    // A local server could redirect the client to another machine.
    let local = TcpListener::bind(newcomer.http).unwrap();
    let answer = format!(
        "HTTP/1.1 307 Temporary Redirect\r\nLocation: http://127.0.0.1:{port}/\r\n\
         Content-Length: 0\r\nConnection: close\r\n\r\n"
    );
    // The client repeats its login.
    std::thread::spawn(move || {
        for caller in local.incoming() {
            let mut caller = caller.unwrap();
            assert!(caller.read(&mut [0; 4096]).unwrap() > 0);
            caller.write_all(answer.as_bytes()).unwrap();
            // Closing with unread bytes would reset the connection.
            drop(caller.read_to_end(&mut Vec::new()));
        }
    });
    let target = format!("HTTP 307: the server redirects to http://127.0.0.1:{port}/ ");
    newcomer.fails(SELECT, 1, &[&target]);
    let called = remote.accept().map(|(_, caller)| caller);
    let nobody = called.expect_err("another machine received the password");
    assert_eq!(nobody.kind(), std::io::ErrorKind::WouldBlock);
}

/// Returns the blocks of code in a language on a page.
fn blocks(page: &str, language: &str) -> Vec<String> {
    let text = fs::read_to_string(crate::sdk::root().join(page)).unwrap();
    let start = format!("```{language}\n");
    let blocks = text.split(&start).skip(1);
    let blocks = blocks.map(|block| block.split("```").next().unwrap().to_owned());
    blocks.collect()
}

/// Returns the commands of the example in README.md after `duet serve`.
fn readme_commands() -> Vec<String> {
    let mut blocks = blocks("README.md", "sh");
    assert_eq!(blocks.remove(0), "duet serve\n");
    blocks
}

#[tokio::test]
async fn the_first_commands_of_the_readme_show_a_row_its_message_and_an_answer() {
    let mut newcomer = Newcomer::new();
    newcomer.serve();
    newcomer.next_command(1).await;
    let commands = readme_commands();
    let [insert, consume, answer] = commands.as_slice() else {
        panic!("{commands:?}")
    };
    newcomer.succeeds(insert);
    let message = newcomer.succeeds(consume);
    assert!(
        message.contains("(1 row)") && message.contains("\"author\":\"user\""),
        "{message}"
    );
    let rows = newcomer.succeeds(answer);
    assert!(
        rows.contains("(2 rows)") && rows.contains("agent"),
        "{rows}"
    );
    // Nothing is left: the transaction acknowledged the question, and the agent's own row created
    // no message.
    let left = newcomer.succeeds(consume);
    assert!(left.contains("(0 rows)"), "{left}");
}

#[tokio::test]
async fn the_readmes_worker_and_the_next_pages_continue_its_example() {
    let mut newcomer = Newcomer::new();
    newcomer.serve();
    newcomer.next_command(1).await;
    // The README's worker answers the question, instead of the commands that follow.
    newcomer.succeeds(&readme_commands()[0]);
    let worker = blocks("README.md", "python")[0].replace(".run()", ".run_until_idle()");
    let mut python = crate::sdk::interpreter();
    python.args(["-c", &worker]).env("DUET_URL", newcomer.url());
    python.env("PYTHONPATH", crate::sdk::root().join("sdk/python/src"));
    let output = python.env_remove("DUET_TOKEN").output().await.unwrap();
    assert!(output.status.success(), "{output:?}");
    let rows = newcomer
        .succeeds("duet sql -c \"EXECUTE AS USER 'alice' (SELECT body FROM chat.messages)\"");
    assert!(rows.contains("You asked: Is anybody there?"), "{rows}");

    fs::write(newcomer.path("guide.sql"), &blocks("docs/sdk.md", "sql")[0]).unwrap();
    newcomer.succeeds("duet sql -f guide.sql");

    let requests = blocks("docs/http.md", "sh").concat();
    let requests = requests.replace("http://127.0.0.1:8080", &newcomer.url());
    let responses = newcomer.succeeds(&requests.replace("curl -s", "curl -s --fail-with-body"));
    assert!(responses.contains("Buy milk"), "{responses}");
}

#[test]
fn no_page_has_a_schema_of_its_own_for_the_chat() {
    let root = crate::sdk::root();
    let mut paths = vec![root.join("README.md"), root.join("docs")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(
                fs::read_dir(path)
                    .unwrap()
                    .map(|entry| entry.unwrap().path()),
            );
        } else if path.extension().is_some_and(|extension| extension == "md") {
            let text = fs::read_to_string(&path)
                .unwrap()
                .replace(" IF NOT EXISTS", "");
            for table in ["chat.messages", "chat.tokens", "chat.todos"] {
                let creates = text.contains(&format!("TABLE {table} ("));
                assert!(
                    !creates,
                    "{path:?} must take {table} from examples/chat/schema.sql"
                );
            }
        }
    }
}
