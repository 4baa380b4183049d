//! Deleted rows are restored from a backup into their table, and send no messages.

use std::process::Stdio;
use std::time::Duration;

use cluster_tests::{Cluster, User, live, wait};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{Child, ChildStderr};

use crate::backups::restored_tables::{backup, messages, restore};
use crate::faults::disk::{HUGE, restart_with_reserve, until_refused};
use crate::statements::files::{cell, content, download, form, path, upload};

const CHAT: &str = "
    CREATE NAMESPACE app;
    CREATE TYPE app.mood AS ENUM ('calm', 'glad');
    CREATE USER TABLE app.chat (
        id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, body TEXT UNIQUE,
        size INT GENERATED ALWAYS AS (length(body)) STORED, mood app.mood DEFAULT 'calm',
        place VECTOR(2), reply_to BIGINT REFERENCES app.chat, attachment FILE);
    CREATE TOPIC app.questions PARTITIONS 1;
    ALTER TOPIC app.questions ADD SOURCE app.chat ON INSERT;
    CREATE USER ann; DROP USER ann PURGE";
/// A user with an account, whose namesake was dropped before the backup; one of an identity
/// provider; and one who gets an account after the backup, and is dropped.
const OWNERS: [&str; 3] = ["ann", "oidc:acme:7", "gone"];
const WAIT_MAX: Duration = Duration::from_secs(60);

async fn as_user(root: &User, owner: &str, sql: &str) -> Value {
    root.cells(&format!("EXECUTE AS USER '{owner}' ({sql})"))
        .await
}

/// Asserts that a command has ended with this code, and has printed these texts.
#[track_caller]
fn assert_said((code, said): &(Option<i32>, String), expected: i32, parts: &[&str]) {
    assert_eq!(*code, Some(expected), "{said}");
    for part in parts {
        assert!(said.contains(part), "{part:?} is missing in: {said}");
    }
}

/// Gives each owner three rows, of which the first refers to a later cycle. Ann also gets row 10
/// with a file, and row 11.
async fn fill_chat(root: &User, ann: &User) {
    for owner in OWNERS {
        let insert = "INSERT INTO app.chat (body, place)
                      VALUES ('a', '[1,2]'), ('it''s', '[0.5,0]'), ('c', NULL)";
        as_user(root, owner, insert).await;
        let link = "UPDATE app.chat SET reply_to = CASE body WHEN 'c' THEN id - 1 ELSE id + 1 END";
        as_user(root, owner, link).await;
    }
    let insert = "INSERT INTO app.chat (body, attachment) VALUES ('file', FILE('a'))";
    let form = form(insert, &[("a", &content(1_000))]);
    let inserted = upload(ann, ann.api().next_url(), form, &[]).await;
    assert_eq!(inserted.status, 200, "{inserted:?}");
    ann.ok("INSERT INTO app.chat (body) VALUES ('kept')").await;
}

#[tokio::test]
async fn the_deleted_rows_of_all_owners_return_without_messages() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(CHAT).await;
    let ann = root.create_with_key("ann", "user").await;
    fill_chat(&root, &ann).await;
    let backup = backup(&cluster).await;

    ann.ok("UPDATE app.chat SET mood = 'glad' WHERE body = 'kept'")
        .await;
    root.ok("ALTER TABLE app.chat RENAME body TO words;
             ALTER TABLE app.chat ADD COLUMN stars INT NOT NULL DEFAULT 3;
             ALTER TABLE app.chat ALTER id RESTART")
        .await;
    let all = "SELECT id, words, size, mood, place, reply_to, stars FROM app.chat ORDER BY id";
    let mut before = Vec::new();
    for owner in OWNERS {
        before.push(as_user(&root, owner, all).await);
        as_user(&root, owner, "DELETE FROM app.chat WHERE words <> 'kept'").await;
    }
    root.ok("CREATE USER gone; DROP USER gone").await;
    let sent = messages(&root, "app.questions").await;
    let url = ann.api().next_url();
    let mut events = ann.follow(url, &live::path("app.chat", &[]), "").await;
    assert_eq!(events.take(2).await[1].name, "ready");

    let into = ["--table", "app.chat", "--into", "app.chat"];
    let parts = ["restored 7 rows", "kept 1 rows", "3 rows of dropped users"];
    assert_said(&restore(&cluster, &backup, into).await, 0, &parts);
    assert_eq!(as_user(&root, "gone", all).await, json!([]));
    let copy = ["--table", "app.chat", "--as", "app.old"];
    let parts = ["restored 8 rows", "3 rows of dropped users"];
    assert_said(&restore(&cluster, &backup, copy).await, 0, &parts);
    let again = [
        "--table",
        "app.chat",
        "--into",
        "app.chat",
        "--dropped-users",
    ];
    let parts = ["restored 3 rows", "kept 8 rows"];
    assert_said(&restore(&cluster, &backup, again).await, 0, &parts);

    for (owner, before) in OWNERS.into_iter().zip(before) {
        assert_eq!(as_user(&root, owner, all).await, before, "{owner}");
    }
    let file = path("app.chat", &cell(&ann, "app.chat", 10).await);
    assert_eq!(
        download(&ann, url, &file, &[]).await.content,
        content(1_000)
    );
    let changes = events.take(4).await;
    assert!(
        changes.iter().all(|event| event.name == "insert"),
        "{changes:?}"
    );
    let audited = "SELECT DISTINCT subject_user_id FROM system.audit_log
                   WHERE action = 'INSERT WITHOUT MESSAGES' AND target = 'app.chat' ORDER BY 1";
    let owners = json!([["ann"], ["gone"], ["oidc:acme:7"]]);
    assert_eq!(root.cells(audited).await, owners);
    // The sequence continues after the restored rows, and only the new row is a question.
    let new = "INSERT INTO app.chat (words) VALUES ('new') RETURNING id";
    assert_eq!(ann.cells(new).await, json!([["12"]]));
    assert_eq!(messages(&root, "app.questions").await, sent + 1);
}

#[tokio::test]
async fn rows_and_tables_that_do_not_fit_are_named() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE s;
             CREATE TABLE s.parents (id INT PRIMARY KEY);
             CREATE TABLE s.t (
                 id INT PRIMARY KEY, name TEXT UNIQUE, parent INT REFERENCES s.parents, old INT);
             CREATE TABLE s.visits (id INT PRIMARY KEY) WITH (TTL_SECONDS = 3600);
             INSERT INTO s.parents VALUES (1), (2);
             INSERT INTO s.t SELECT n, 'n' || n, CASE n WHEN 7 THEN 2 ELSE 1 END, n
                 FROM generate_series(1, 9) n;
             INSERT INTO s.visits VALUES (1);
             CREATE TABLE s.brief (id INT PRIMARY KEY) WITH (TTL_SECONDS = 1);
             INSERT INTO s.brief VALUES (2)")
        .await;
    let backup = backup(&cluster).await;
    let run = async |from: &str, option: &str, to: &str| {
        restore(&cluster, &backup, ["--table", from, option, to]).await
    };
    root.ok(
        "DELETE FROM s.t; DELETE FROM s.parents WHERE id = 2; DELETE FROM s.visits;
             ALTER TABLE s.t DROP COLUMN old; ALTER TABLE s.t ALTER id TYPE BIGINT;
             INSERT INTO s.t VALUES (100, 'n3', 1);
             CREATE TABLE s.keyless (id INT);
             CREATE USER TABLE s.owned (id INT PRIMARY KEY);
             CREATE TABLE s.renamed (id INT PRIMARY KEY, title TEXT);
             CREATE TABLE s.wider (id INT PRIMARY KEY, n INT NOT NULL)",
    )
    .await;
    assert_said(&run("s.t", "--as", "s.t").await, 1, &["--into"]);
    for (from, to, reason) in [
        ("s.t", "s.nothing", "use --as"),
        ("s.t", "s.t", "since the backup: id."),
        ("s.t", "s.keyless", "has no primary key"),
        ("s.t", "s.owned", "it is a USER table"),
        ("s.t", "s.renamed", "only the table has column title"),
        ("s.parents", "s.wider", "column n, which is NOT NULL"),
    ] {
        assert_said(&run(from, "--into", to).await, 1, &[reason]);
    }

    let parts = [
        "restored 7 rows",
        "not restored: column old",
        "column id has type INT in the backup",
        "not restored: row (3): duplicate key",
        "not restored: row (7): insert or update on table",
        "2 rows were refused",
    ];
    let changed = ["--table", "s.t", "--into", "s.t", "--changed-columns"];
    assert_said(&restore(&cluster, &backup, changed).await, 1, &parts);
    root.ok("DELETE FROM s.t WHERE id = 100; INSERT INTO s.parents VALUES (2)")
        .await;
    let parts = ["restored 2 rows", "kept 7 rows"];
    assert_said(&restore(&cluster, &backup, changed).await, 0, &parts);

    assert_said(
        &run("s.visits", "--into", "s.visits").await,
        0,
        &["restored 1 rows"],
    );
    // The row of the backup is older than the one that has expired here.
    wait::until("the row expires", WAIT_MAX, async || {
        root.rows("SELECT id FROM s.brief")
            .await
            .is_empty()
            .then_some(())
    })
    .await;
    let parts = ["restored 0 rows", "1 rows that have expired"];
    assert_said(&run("s.visits", "--into", "s.brief").await, 0, &parts);
}

#[tokio::test]
async fn changed_columns_are_refused_and_renamed_ones_are_followed() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE s; BEGIN;
             CREATE TABLE s.t (id INT PRIMARY KEY, a TEXT, b TEXT);
             CREATE TABLE s.twin (id INT PRIMARY KEY, b TEXT, a TEXT); COMMIT;
             INSERT INTO s.t VALUES (1, 'A', 'B'); INSERT INTO s.twin VALUES (2, 'C', 'D');
             CREATE USER TABLE s.due (id INT PRIMARY KEY, due TIMESTAMPTZ);
             INSERT INTO s.due VALUES (1, '2100-01-01');
             CREATE USER adm WITH PASSWORD 'password' ROLE 'dba'")
        .await;
    let backup = backup(&cluster).await;
    let run = async |from: &str, to: &str| {
        restore(&cluster, &backup, ["--table", from, "--into", to]).await
    };
    root.ok("DELETE FROM s.t; DELETE FROM s.twin").await;
    root.ok(
        "ALTER TABLE s.t RENAME a TO c; ALTER TABLE s.t RENAME b TO a;
             ALTER TABLE s.t RENAME c TO b; ALTER TABLE s.t RENAME TO u",
    )
    .await;
    for (table, rows) in [
        ("s.u", json!([["B", "A"]])),
        ("s.twin", json!([["A", "B"]])),
    ] {
        assert_said(&run("s.t", table).await, 0, &["restored 1 rows"]);
        assert_eq!(root.cells(&format!("SELECT a, b FROM {table}")).await, rows);
    }
    for (change, columns) in [
        ("ALTER b TYPE TEXT USING lower(b)", ": b."),
        ("DROP COLUMN a; ALTER TABLE s.twin ADD a TEXT", ": b, a."),
        ("ALTER id TYPE BIGINT USING id + 1000", ": id, b, a."),
    ] {
        root.ok(&format!("ALTER TABLE s.twin {change}")).await;
        let parts = [columns, "--changed-columns"];
        assert_said(&run("s.twin", "s.twin").await, 1, &parts);
    }
    assert_eq!(root.cells("SELECT id FROM s.twin").await, json!([["1001"]]));

    let as_dba = [
        "--table",
        "s.due",
        "--into",
        "s.due",
        "--user",
        "adm",
        "--password",
        "password",
    ];
    let parts = ["repeat the command as root"];
    assert_said(&restore(&cluster, &backup, as_dba).await, 1, &parts);
}

/// A restore that waits for space on the disks.
struct Waiting(Child, BufReader<ChildStderr>);

impl Waiting {
    async fn start(cluster: &Cluster, backup: &[String; 3], what: [&str; 4]) -> Waiting {
        let mut command = cluster.duet_command(&backup.each_ref().map(String::as_str));
        command.args(what).stdout(Stdio::null());
        let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
        let (mut said, mut line) = (BufReader::new(child.stderr.take().unwrap()), String::new());
        let read = tokio::time::timeout(WAIT_MAX, said.read_line(&mut line));
        read.await.unwrap().unwrap();
        assert!(
            line.contains("retrying") && line.contains("DISK_FULL"),
            "{line}"
        );
        Waiting(child, said)
    }

    /// Returns the exit code, and the rest of the standard error.
    async fn end(mut self) -> (Option<i32>, String) {
        let mut said = String::new();
        self.1.read_to_string(&mut said).await.unwrap();
        (self.0.wait().await.unwrap().code(), said)
    }
}

#[tokio::test]
async fn a_waiting_restore_notices_dropped_users_and_changed_tables() {
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(
        "CREATE NAMESPACE s; CREATE USER zed; CREATE USER TABLE s.c (id INT PRIMARY KEY);
             CREATE TABLE s.t (id INT PRIMARY KEY, note TEXT); INSERT INTO s.t VALUES (1, 'a');
             CREATE TABLE s.probe (id BIGINT)",
    )
    .await;
    for owner in ["ann", "zed"] {
        as_user(&root, owner, "INSERT INTO s.c VALUES (1)").await;
    }
    let backup = backup(&cluster).await;
    for owner in ["ann", "zed"] {
        as_user(&root, owner, "DELETE FROM s.c").await;
    }
    root.ok("DELETE FROM s.t").await;
    restart_with_reserve(&mut cluster, 0, Some(HUGE)).await;
    until_refused(&root, |id| format!("INSERT INTO s.probe VALUES ({id})")).await;

    let start = async |what: [&str; 4]| Waiting::start(&cluster, &backup, what).await;
    let changed = start(["--table", "s.t", "--into", "s.t"]).await;
    root.ok("ALTER TABLE s.t RENAME note TO words").await;
    assert_said(&changed.end().await, 1, &["has changed during the restore"]);

    let into = start(["--table", "s.c", "--into", "s.c"]).await;
    let copy = start(["--table", "s.c", "--as", "s.old"]).await;
    root.ok("DROP USER zed").await;
    restart_with_reserve(&mut cluster, 0, None).await;
    for (waiting, table) in [(into, "s.c"), (copy, "s.old")] {
        assert_said(&waiting.end().await, 0, &["1 rows of dropped users"]);
        let all = format!("SELECT id FROM {table}");
        assert_eq!(as_user(&root, "ann", &all).await, json!([[1]]));
        assert_eq!(as_user(&root, "zed", &all).await, json!([]));
    }
}

#[tokio::test]
async fn a_restore_outlasts_its_leader_while_other_writes_send_messages() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE s; CREATE TABLE s.t (id INT PRIMARY KEY);
             INSERT INTO s.t SELECT generate_series(1, 10000);
             CREATE TOPIC s.new PARTITIONS 1; ALTER TOPIC s.new ADD SOURCE s.t ON INSERT")
        .await;
    let backup = backup(&cluster).await;
    root.ok("TRUNCATE s.t").await;
    let leader = cluster.leader().await;
    let mut command = cluster.duet_command(&backup.each_ref().map(String::as_str));
    command.args(["--table", "s.t", "--into", "s.t"]);
    let running = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    wait::until("the first rows return", WAIT_MAX, async || {
        root.rows("SELECT id FROM s.t WHERE id = 1").await.pop()
    })
    .await;
    root.ok("INSERT INTO s.t VALUES (0)").await;
    cluster.nodes_mut()[leader].kill9();
    let output = running.wait_with_output().await.unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && said.contains("restored 10000 rows"),
        "{output:?}"
    );
    cluster.restart(&[leader]).await;
    assert_eq!(
        root.cells("SELECT count(*) FROM s.t").await,
        json!([["10001"]])
    );
    assert_eq!(messages(&root, "s.new").await, 1);
}
