//! Tests `duet dev` with a project whose processes are shell scripts, and with those of a release.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use cluster_tests::{binary, ports, wait};
use rustix::process::{Pid, Signal, kill_process};

use crate::sdk::{interpreter, root};

const WAIT_MAX: Duration = Duration::from_secs(60);
const READY: &str = "up to date";
const SETTINGS: &str = r#"
seed = "seed.sql"
worker_user = "agent"
[[types]]
language = "typescript"
output = "src/tables.ts"
[[process]]
name = "worker"
command = ["sh", "src/worker.sh"]
watch = ["src/**/*.sh"]
key = true
[[process]]
name = "page"
command = ["sh", "-c", "echo \"$GREETING, key=$DUET_TOKEN.\"; exec tail -f /dev/null"]
"#;
/// Its child ignores SIGTERM.
const WORKER: &str = r#"
(trap '' TERM; exec tail -f /dev/null) &
echo "runs as $("$DUET" sql --format csv -c 'SELECT current_user' | tail -n 1)"
wait
"#;

struct Project {
    directory: tempfile::TempDir,
    dev: Option<Child>,
    /// Length of the output that the test has seen.
    seen: usize,
}

impl Project {
    fn empty() -> Project {
        Project {
            directory: tempfile::tempdir().unwrap(),
            dev: None,
            seen: 0,
        }
    }

    fn new() -> Project {
        let project = Project::empty();
        let schema = "CREATE USER agent ROLE service; CREATE TABLE notes (title TEXT);";
        project.write("migrations/1.sql", schema);
        project.write("seed.sql", "INSERT INTO notes VALUES ('seeded')");
        project.write("duet-dev.toml", SETTINGS);
        project.write("src/worker.sh", WORKER);
        project.write(".env", "GREETING=hello $you all\nDUET_TOKEN=production\n");
        project
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn duet(&self, args: &[&str]) -> Command {
        let mut command = Command::new(binary::duet());
        command
            .args(args)
            .current_dir(self.directory.path())
            .stdin(Stdio::null());
        command
            .env_clear()
            .env("PATH", std::env::var_os("PATH").unwrap());
        command.env("DUET", binary::duet());
        command
    }

    fn dev(&self, http: SocketAddr) -> Command {
        let mut command = self.duet(&["dev"]);
        command.arg(format!("--port={}", http.port()));
        command.arg(format!("--pg-port={}", ports::free().port()));
        command.arg(format!("--rpc-port={}", ports::free().port()));
        command
    }

    fn start(&mut self, flags: &[&str]) {
        let log = File::create(self.path("output")).unwrap();
        let mut command = self.dev(ports::free());
        command
            .args(flags)
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        (self.dev, self.seen) = (Some(command.spawn().unwrap()), 0);
    }

    /// Waits until the new output has all these texts, and returns it.
    async fn prints(&mut self, parts: &[&str]) -> String {
        let text = wait::until(&format!("dev prints {parts:?}"), WAIT_MAX, async || {
            let ended = self.dev.as_mut().unwrap().try_wait().unwrap();
            let text = fs::read_to_string(self.path("output"))
                .unwrap()
                .split_off(self.seen);
            assert!(ended.is_none(), "dev ended with {ended:?}: {text}");
            parts.iter().all(|part| text.contains(part)).then_some(text)
        })
        .await;
        self.seen += text.len();
        text
    }

    /// Runs a statement without a URL or a password.
    fn sql(&self, sql: &str) -> String {
        let output = self
            .duet(&["sql", "--format=csv", "-c", sql])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout)
            .unwrap()
            .replace("\r\n", "\n")
    }

    /// Returns the command lines of the processes that run in the directory.
    fn processes(&self) -> Vec<String> {
        let directory = self.directory.path().canonicalize().unwrap();
        let all = fs::read_dir("/proc")
            .unwrap()
            .map(|entry| entry.unwrap().path());
        all.filter(|path| fs::read_link(path.join("cwd")).is_ok_and(|cwd| cwd == directory))
            .filter_map(|path| fs::read_to_string(path.join("cmdline")).ok())
            .collect()
    }

    /// Sends a signal to `duet dev` alone, and waits until nothing runs any more.
    async fn stop(&mut self, signal: Signal) {
        let mut dev = self.dev.take().unwrap();
        kill_process(Pid::from_child(&dev), signal).unwrap();
        let is_over = async || self.processes().is_empty().then_some(());
        wait::until("all processes end", WAIT_MAX, is_over).await;
        assert_eq!(dev.wait().unwrap().success(), signal != Signal::KILL);
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        if let Some(mut dev) = self.dev.take() {
            dev.kill().unwrap();
            dev.wait().unwrap();
            eprintln!("{}", fs::read_to_string(self.path("output")).unwrap());
        }
    }
}

#[tokio::test]
async fn saved_files_take_effect_and_errors_wait_for_a_correction() {
    let mut project = Project::new();
    project.write("migrations/2.sql", "\nALTER TABLE nothing ADD COLUMN a INT");
    project.start(&[]);
    project.prints(&["error: migrations/2.sql:2: "]).await;
    project.write("migrations/2.sql", "ALTER TABLE notes ADD COLUMN a INT");
    let worker = "[worker] runs as agent";
    project
        .prints(&[READY, worker, "[page] hello $you all, key=."])
        .await;
    assert_eq!(
        project.sql("SELECT title FROM public.notes"),
        "title\nseeded\n"
    );

    let file = "-- duet:no-transaction\nALTER TABLE notes ADD COLUMN pinned BOOLEAN;\n";
    project.write("migrations/3.sql", &format!("{file}SELECT 1 / 0"));
    project
        .prints(&["migrations/3.sql:3: statement 2 has failed"])
        .await;
    project.write("migrations/3.sql", &format!("{file}SELECT 1"));
    let restart = "restarting worker: migrations/3.sql has changed";
    let said = project.prints(&[restart, READY, worker]).await;
    assert!(!said.contains("page"), "{said}");
    let types = fs::read_to_string(project.path("src/tables.ts")).unwrap();
    assert!(
        types.contains("pinned") && !types.contains("Migrations"),
        "{types}"
    );

    project.write("src/worker.sh", "echo broken >&2; exit 3");
    let restart = "restarting worker: src/worker.sh has changed";
    project
        .prints(&[
            restart,
            "[worker] broken",
            "worker has ended (exit status: 3)",
        ])
        .await;
    project.write("src/worker.sh", WORKER);
    project.prints(&[worker]).await;
    project.write("duet-dev.toml", &SETTINGS.replace("watch", "wach"));
    project
        .prints(&["duet-dev.toml:10: unknown field `wach`"])
        .await;
    project.write("duet-dev.toml", &SETTINGS.replace("$GREETING", "bye"));
    let restart = "restarting all processes: duet-dev.toml has changed";
    project.prints(&[restart, "[page] bye", worker]).await;
    project.stop(Signal::INT).await;
}

#[tokio::test]
#[ignore = "runs the page, the worker, the tests and the compiler of two projects"]
async fn the_projects_of_releases_still_run() {
    let python = PathBuf::from(interpreter().as_std().get_program());
    let sdk = root().join("sdk/python/src");
    let as_alice = |statement: &str| format!("EXECUTE AS USER 'alice' ({statement})");
    let languages = [("typescript", "npm test"), ("python", ".venv/bin/pytest")];
    let releases = crate::releases::releases_with("projects.tar.gz");
    let projects = releases
        .iter()
        .flat_map(|release| languages.map(|language| (release, language)));
    for (release, (language, test)) in projects {
        let mut project = Project::empty();
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(release.0.join("projects.tar.gz"));
        tar.args(["--strip-components=1", language]);
        assert!(
            tar.current_dir(project.path(""))
                .status()
                .unwrap()
                .success()
        );
        symlink(root().join("node_modules"), project.path("node_modules")).unwrap();
        symlink(python.ancestors().nth(2).unwrap(), project.path(".venv")).unwrap();
        project.write(".env", &format!("PORT=0\nPYTHONPATH='{}'", sdk.display()));

        project.start(&[]);
        project.prints(&[READY, "[page] Open http"]).await;
        project.sql(&as_alice(
            "INSERT INTO chat.messages (id, chat_id, author, body) VALUES ('1', 'c', 'user', 'Hi')",
        ));
        let answers = as_alice("SELECT body FROM chat.messages WHERE author = 'agent'");
        let has_answered = async || {
            project
                .sql(&answers)
                .contains("You wrote: Hi")
                .then_some(())
        };
        wait::until("the worker answers", WAIT_MAX, has_answered).await;
        project.stop(Signal::INT).await;

        let mut checks = Command::new("sh");
        checks.args(["-c", &format!("npm run check && {test}")]);
        checks
            .env("DUET_BIN", binary::duet())
            .env("PYTHONPATH", &sdk);
        let output = checks.current_dir(project.path("")).output().unwrap();
        assert!(output.status.success(), "{language}: {output:?}");
    }
}

#[tokio::test]
async fn every_signal_leaves_the_data_and_no_process() {
    let mut project = Project::new();
    for (rows, signal) in (1..).zip([Signal::KILL, Signal::TERM, Signal::HUP]) {
        project.start(&[]);
        project
            .prints(&["[worker] runs as agent", "[page] hello"])
            .await;
        let processes = project.processes();
        let tails = processes.iter().filter(|line| line.starts_with("tail"));
        assert!(tails.count() > 0, "{processes:?}");
        let count = project.sql("SELECT count(*) AS n FROM public.notes");
        assert_eq!(count, format!("n\n{rows}\n"));
        project.sql("INSERT INTO public.notes VALUES ('kept')");
        project.stop(signal).await;
    }
    project.start(&["--reset"]);
    project.prints(&[READY]).await;
    assert_eq!(
        project.sql("SELECT title FROM public.notes"),
        "title\nseeded\n"
    );
    project.stop(Signal::INT).await;
}

#[tokio::test]
async fn a_taken_port_an_invalid_provider_and_a_second_run_are_refused() {
    let mut project = Project::new();
    let refusal = |command: &mut Command| {
        let output = command.output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let taken = TcpListener::bind(ports::free()).unwrap();
    let said = refusal(&mut project.dev(taken.local_addr().unwrap()));
    assert!(said.contains("choose another port with --port"), "{said}");
    project.write(".env", "DUET_OIDC=nonsense");
    refusal(&mut project.dev(ports::free()));
    let log = fs::read_to_string(project.path(".duet/node.log")).unwrap();
    assert!(log.contains("--oidc"), "{log}");
    project.write(".env", "");
    project.start(&[]);
    project.prints(&[READY]).await;
    let said = refusal(project.dev(ports::free()).arg("--reset"));
    assert!(
        said.contains("another `duet dev` runs in this directory"),
        "{said}"
    );
    assert_eq!(
        project.sql("SELECT title FROM public.notes"),
        "title\nseeded\n"
    );
    project.stop(Signal::INT).await;
}
