//! Tests of `duet sql`: the backslash commands that it has in common with `psql`, and the prompt on
//! a terminal.

use std::io::{Read, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster_tests::{Cluster, ROOT_PASSWORD, binary, size, wait};

/// Timeout for expected text to appear on the screen.
const SHOW_MAX: Duration = Duration::from_secs(30);

/// Runs `duet sql` with each command given by `-c`, and returns its output.
async fn prints(cluster: &Cluster, commands: &[&str]) -> String {
    let commands = commands.iter().flat_map(|command| ["-c", command]);
    let args: Vec<&str> = ["sql"].into_iter().chain(commands).collect();
    let output = cluster.duet(&args).await;
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test]
async fn backslash_commands_show_tables_and_topics() {
    let cluster = Cluster::start(size::nodes()).await;
    prints(
        &cluster,
        &[
            "CREATE NAMESPACE psql",
            "USE psql",
            "CREATE TABLE notes (id INT PRIMARY KEY, body TEXT); CREATE TOPIC events",
            "ALTER TOPIC events ADD SOURCE notes ON INSERT WHERE body = 'x'",
            "INSERT INTO notes VALUES (1, 'x')",
        ],
    )
    .await;
    let table = prints(&cluster, &["\\c psql", "\\d notes"]).await;
    for part in ["body", "feeds topic psql.events on INSERT where body = 'x'"] {
        assert!(table.contains(part), "{part}: {table}");
    }
    let topic = prints(&cluster, &["\\d psql.events"]).await;
    assert!(topic.contains("fed by psql.notes on INSERT"), "{topic}");
    let all = prints(&cluster, &["\\d"]).await;
    assert!(
        all.contains("notes") && all.contains("psql.events"),
        "{all}"
    );
    assert!(prints(&cluster, &["\\dt"]).await.contains("notes"));
    assert!(prints(&cluster, &["\\l"]).await.contains("psql"));
    assert!(prints(&cluster, &["\\du"]).await.contains("root"));
    assert!(prints(&cluster, &["\\conninfo"]).await.contains("as root"));
    let records = prints(&cluster, &["\\x", "SELECT * FROM psql.notes"]).await;
    assert!(
        records.contains("-[ RECORD 1 ]") && records.contains("body | x"),
        "{records}"
    );
    let records = prints(&cluster, &["SELECT * FROM psql.notes \\gx"]).await;
    assert!(records.contains("body | x"), "{records}");
    let timed = prints(&cluster, &["\\timing on", "SELECT 1"]).await;
    assert!(timed.contains("Time: ") && timed.contains(" ms"), "{timed}");
}

#[tokio::test]
async fn errors_show_their_position_and_set_the_exit_code() {
    let cluster = Cluster::start(size::nodes()).await;
    let wrong = cluster
        .duet(&["sql", "-c", "SELECT 1;\nSELECT 1 fro t x"])
        .await;
    let said = String::from_utf8(wrong.stderr).unwrap();
    assert_eq!(wrong.status.code(), Some(1), "{said}");
    assert!(said.contains("\nLINE 1: SELECT 1 fro t x\n"), "{said}");
    assert_eq!(said.lines().last().unwrap().trim(), "^", "{said}");
    let unknown = cluster.duet(&["sql", "-c", "\\nope"]).await;
    assert_eq!(unknown.status.code(), Some(2), "{unknown:?}");
    assert!(unknown.stdout.is_empty());
}

#[tokio::test]
async fn a_file_stops_at_the_first_error() {
    let cluster = Cluster::start(size::nodes()).await;
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    };
    let inner = file(
        "inner.sql",
        "SELECT 'inner' AS a;\n\\q\nSELECT 'never' AS a;\n",
    );
    let outer = file(
        "outer.sql",
        &format!("\\x on\n\\i {inner}\nSELECT 'last' AS a"),
    );
    let output = cluster.duet(&["sql", "-f", &outer]).await;
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.contains("a | inner") && text.contains("a | last"),
        "{text}"
    );
    assert!(output.status.success() && !text.contains("never"), "{text}");
    let wrong = file(
        "wrong.sql",
        "SELECT 'first' AS a;\nSELECT nothing;\nSELECT 'never' AS a;",
    );
    let output = cluster.duet(&["sql", "-f", &wrong]).await;
    let text = String::from_utf8(output.stdout).unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text.contains("first") && !text.contains("never"), "{text}");
}

/// `duet sql` on a pseudo-terminal, which `script` creates.
struct Terminal {
    process: Child,
    keys: ChildStdin,
    screen: Arc<Mutex<Vec<u8>>>,
}

impl Terminal {
    /// Starts the prompt with the program `script` of util-linux.
    fn open(cluster: &Cluster, home: &std::path::Path) -> Terminal {
        // `script` starts the command in a shell. Without `exec`, Ctrl-C would kill this shell.
        let command = format!("exec '{}' sql", binary::duet().display());
        let mut process = Command::new("script")
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("DUET_URL", cluster.urls().join(","))
            .env("DUET_PASSWORD", ROOT_PASSWORD)
            .env("HOME", home)
            .env("TERM", "xterm")
            .env("PAGER", "cat")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let keys = process.stdin.take().unwrap();
        let mut output = process.stdout.take().unwrap();
        let screen = Arc::new(Mutex::new(Vec::new()));
        let shown = Arc::clone(&screen);
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut bytes) {
                shown.lock().unwrap().extend_from_slice(&bytes[..count]);
            }
        });
        Terminal {
            process,
            keys,
            screen,
        }
    }

    fn types(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).unwrap();
    }

    /// Returns how often the text has appeared on the screen.
    fn shown(&self, text: &str) -> usize {
        self.text().matches(text).count()
    }

    /// Returns everything that the screen has shown.
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.screen.lock().unwrap()).into_owned()
    }

    /// Waits until the text has appeared on the screen `times` times.
    async fn shows(&self, text: &str, times: usize) {
        wait::until(
            &format!("the screen shows {text:?}"),
            SHOW_MAX,
            async || (self.shown(text) >= times).then_some(()),
        )
        .await;
    }

    /// Presses Ctrl-C and waits for the next prompt. Input typed before that is discarded.
    async fn interrupts(&mut self) {
        let prompts = self.shown("duet> ");
        self.types("\x03");
        self.shows("duet> ", prompts + 1).await;
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // An error means that the process has already ended.
        let _: std::io::Result<()> = self.process.kill();
        let _: std::io::Result<_> = self.process.wait();
    }
}

#[tokio::test]
async fn the_prompt_survives_errors_and_interrupts() {
    let cluster = Cluster::start(3).await;
    let home = tempfile::tempdir().unwrap();
    let mut terminal = Terminal::open(&cluster, home.path());
    terminal.shows("as root", 1).await;
    terminal.shows("duet> ", 1).await;
    // The screen also shows the typed text and the node's URL. The expected results are sums with
    // more digits than a port number, so they appear in neither.
    terminal.types("SELECT (1000000 +\r");
    terminal.shows("duet(> ", 1).await;
    terminal.types("23) AS a, 'b\r");
    terminal.shows("duet'> ", 1).await;
    terminal.types("';\r");
    terminal.shows("1000023", 1).await;
    terminal.types("SELECT nothing; SELECT 2000000 + 22;\r");
    terminal.shows("2000022", 1).await;
    // Lines typed while a statement runs are read after it.
    terminal.types("SELECT 5000000 + 1;\rSELECT 5000000 + 2;\rBEGIN;\r");
    terminal.shows("5000001", 1).await;
    terminal.shows("5000002", 1).await;
    terminal.shows("duet*> ", 1).await;
    terminal.interrupts().await;
    terminal.types("SELECT 3000000 + 21 \\watch 0.1\r");
    terminal.shows("3000021", 3).await;
    terminal.interrupts().await;
    assert_eq!(terminal.shown("Interrupted"), 1);
    // Test completion with Tab.
    terminal.types("sel\t 4000000 + 20;\r");
    terminal.shows("4000020", 1).await;
    terminal.types("CREATE USER kim PASSWORD 'hidden-words-1'; SELECT 6000000 + 6;\r");
    terminal.shows("6000006", 1).await;
    terminal.types("\\q\r");
    let process = &mut terminal.process;
    let status = wait::until("the prompt ends", SHOW_MAX, async || {
        process.try_wait().unwrap()
    });
    let status = status.await;
    assert!(status.success(), "{status}: {}", terminal.text());
    let history = std::fs::read_to_string(home.path().join(".duet_history")).unwrap();
    assert!(history.contains("4000000 + 20;"), "{history}");
    assert!(!history.contains("hidden-words"), "{history}");
}
