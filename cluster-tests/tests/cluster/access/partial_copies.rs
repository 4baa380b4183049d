//! An administrator's statement skips no rows of other owners, and a DROP loses none that a copy
//! has missed.

use std::process::Stdio;

use cluster_tests::{Cluster, User};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio_postgres::Client;

use crate::postgres::clients::root;
use crate::transactions::open_transactions::Open;

const TABLES: &str = "
    DROP NAMESPACE IF EXISTS app CASCADE; CREATE NAMESPACE app; USE app;
    CREATE USER TABLE t (id INT PRIMARY KEY, title TEXT, new TEXT, helper TEXT);
    CREATE USER TABLE other (id INT PRIMARY KEY, title TEXT, new TEXT, helper TEXT);
    CREATE VIEW v AS SELECT id FROM t";
const ROWS: &str = "
    EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (1, 'a'));
    EXECUTE AS USER 'bob' (INSERT INTO app.t VALUES (1, 'b'))";
const WAY: &str = "EXECUTE AS EVERY USER";

fn text(case: &str) -> String {
    let parts = [
        ("{all}", "{every} ({copy})"),
        ("{every}", WAY),
        ("{copy}", "UPDATE t SET new = upper(title)"),
        ("{move}", "INSERT INTO other SELECT * FROM t"),
        ("{merge}", MERGE),
        ("{drop}", "ALTER TABLE t DROP COLUMN title"),
    ];
    let replace = |text: String, (name, part)| text.replace(name, part);
    parts.into_iter().fold(case.to_owned(), replace)
}

const MERGE: &str = "MERGE INTO other o USING t ON o.id = t.id \
                     WHEN NOT MATCHED THEN INSERT VALUES (t.id, t.title)";

async fn prepare(admin: &User) {
    admin.ok(&format!("BEGIN; {TABLES}; {ROWS}; COMMIT")).await;
}

async fn session(cluster: &Cluster, node: usize) -> Client {
    let session = root(cluster, node).await;
    session
        .batch_execute("SET search_path = app")
        .await
        .unwrap();
    session
}

/// Returns the text of an error, or an empty one.
fn said<T>(result: Result<T, tokio_postgres::Error>) -> String {
    let message = |error: tokio_postgres::Error| error.as_db_error().unwrap().message().to_owned();
    result.err().map(message).unwrap_or_default()
}

#[tokio::test]
async fn a_plain_statement_of_an_administrator_fails_instead_of_skipping_owners() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    prepare(&admin).await;
    let session = session(&cluster, 0).await;
    let is_refusal = |error: &str| error.contains(WAY) && error.contains("EXECUTE AS USER");
    for (sql, is_refused) in [
        ("{copy}", true),
        ("{copy} WHERE id = 5", true),
        ("DELETE FROM t RETURNING id", true),
        ("DELETE FROM v", true),
        ("TRUNCATE other, t", true),
        ("{move}", true),
        ("INSERT INTO other TABLE t", true),
        ("{merge}", true),
        ("INSERT INTO other (id) SELECT id FROM v", true),
        ("UPDATE other SET title = (SELECT max(title) FROM t)", true),
        ("CREATE TABLE saved AS SELECT * FROM t", true),
        ("SELECT * INTO saved FROM t", true),
        ("WITH m AS (DELETE FROM t RETURNING *) TABLE m", true),
        (
            "DO $$ DECLARE n INT := 1; BEGIN {copy} WHERE id = n; END $$",
            true,
        ),
        (
            "EXECUTE AS USER 'cy' (INSERT INTO other VALUES (1)); DELETE FROM other",
            true,
        ),
        ("COPY t TO STDOUT", true),
        ("COPY (SELECT * FROM v) TO STDOUT", true),
        (
            "DO $$ DECLARE x TEXT := (SELECT max(title) FROM t); BEGIN INSERT INTO other VALUES (1, x); END $$",
            true,
        ),
        (
            "DO $$ DECLARE x TEXT; BEGIN x := (SELECT max(title) FROM t); UPDATE other SET new = x; END $$",
            true,
        ),
        (
            "SET row_security = off; SELECT id FROM v WHERE id = 1",
            true,
        ),
        (
            "SET row_security = off; TABLE other; {every} (TABLE t); RESET row_security",
            false,
        ),
        ("SELECT * FROM t", false),
        (
            "INSERT INTO t VALUES (1, 'r') ON CONFLICT (id) DO UPDATE SET title = 'r'",
            false,
        ),
        ("INSERT INTO t SELECT generate_series(2, 3)", false),
        ("CREATE TABLE empty AS SELECT * FROM t WITH NO DATA", false),
        (
            "INSERT INTO other VALUES (1); UPDATE other SET id = 2; TRUNCATE other",
            false,
        ),
        ("EXECUTE AS USER 'root' (DELETE FROM t)", false),
        ("EXECUTE AS USER 'ann' ({merge}); {every} ({merge})", false),
    ] {
        let error = said(session.batch_execute(&text(sql)).await);
        assert!(
            is_refusal(&error) == is_refused && error.is_empty() != is_refused,
            "{sql}: {error}"
        );
        session.batch_execute("RESET row_security").await.unwrap();
    }
    for (sql, is_refused) in [
        ("UPDATE t SET title = $1", true),
        (
            "UPDATE t SET title = (SELECT title FROM other WHERE new = $1)",
            true,
        ),
        ("UPDATE t SET title = 'own' WHERE title <> $1", false),
        ("DELETE FROM t WHERE title <> $1", false),
        ("{move} WHERE title <> $1", false),
    ] {
        let error = said(session.execute(&text(sql), &[&"x"]).await);
        assert!(
            is_refusal(&error) == is_refused && error.is_empty() != is_refused,
            "{sql}: {error}"
        );
    }
    let worker = admin.create("worker", "service").await;
    worker.ok("DELETE FROM app.t").await;
    for table in ["t", "other"] {
        let titles = format!("{WAY} (SELECT title FROM app.{table})");
        assert_eq!(
            admin.cells(&titles).await,
            json!([["ann", "a"], ["bob", "b"]])
        );
    }
    for source in [&["app.t"][..], &["app.v"], &["-c", "TABLE app.t; -- all"]] {
        let output = cluster.duet(&[&["export"], source].concat()).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && is_refusal(&error), "{output:?}");
    }
}

/// The statements of a session, and whether the last one is refused. Another client runs `{ann}`.
#[rustfmt::skip]
const SESSIONS: &[(&str, bool)] = &[
    ("{drop}", false),
    ("{all}; {drop}; ALTER TABLE t DROP helper", false),
    ("BEGIN; {all}; {drop}; COMMIT", false),
    ("BEGIN; {all}; COMMIT; {drop}", false),
    ("{every} ({move}); DROP TABLE t CASCADE", false),
    ("{every} (UPDATE t SET helper = title); {every} (UPDATE t SET new = helper); {drop}", false),
    ("{all}; INSERT INTO t VALUES (5); CREATE INDEX ON t (new); ALTER TABLE t ALTER helper TYPE INT USING id; {drop}", false),
    ("{all}; BEGIN; EXECUTE AS USER 'bob' (DELETE FROM t); COMMIT; {drop}", false),
    ("{all}; BEGIN; INSERT INTO t VALUES (5); ROLLBACK; {drop}", false),
    ("EXECUTE AS USER 'bob' ({copy} || 1 / 0); EXECUTE AS USER 'ann' ({copy}); {ann}; {drop}", false),
    ("DELETE FROM t; {every} (DELETE FROM t WHERE id > 1); {ann}; {drop}", false),
    ("{copy}; DROP NAMESPACE app CASCADE", false),
    ("{copy}; {every} (DELETE FROM t); {drop}", false),
    ("{move}; ALTER TABLE other DROP helper", false),
    ("{copy}; {drop}", true),
    ("{copy}; {all}; {drop}", true),
    ("{copy}; ALTER TABLE t DROP title, ADD title INT", true),
    ("{move}; ALTER TABLE t RENAME TO old; ALTER TABLE other RENAME TO t; DROP TABLE old CASCADE", true),
    ("INSERT INTO other SELECT id FROM v; DROP VIEW v; DROP TABLE t", true),
    ("{every} (CREATE TABLE saved AS SELECT * FROM t); DROP TABLE t CASCADE", true),
    ("{every} ({copy} || missing()); {drop}", true),
    ("{every} (UPDATE t SET new = 1 / (ascii(title) - ascii('b'))); {drop}", true),
    ("BEGIN; {all}; ROLLBACK; {drop}", true),
    ("BEGIN; SELECT 1 / 0; {all}; COMMIT; {drop}", true),
    ("BEGIN; SAVEPOINT s; {all}; ROLLBACK TO s; {drop}", true),
    ("{all}; BEGIN; SAVEPOINT s; {all}; ROLLBACK TO s; COMMIT; {drop}", true),
    ("DO $$ BEGIN {copy};EXCEPTION WHEN OTHERS THEN NULL;END $$; {drop}", true),
    ("DO $$ DECLARE x TEXT;BEGIN SELECT title INTO x FROM t;INSERT INTO other VALUES (1, x);END $$; {drop}", true),
    ("BEGIN; CREATE VIEW w AS SELECT * FROM t; CREATE TABLE saved AS SELECT * FROM w; COMMIT; {drop}", true),
    ("BEGIN; ALTER TABLE t RENAME TO old; INSERT INTO other SELECT * FROM old; COMMIT; {drop}", true),
    ("SELECT 1; ALTER TABLE t ADD new TEXT;{all}; {drop}", true),
    ("SELECT 1; {every} (UPDATE t SET new = title || '); {drop}", true),
    ("{all}; {ann}; {drop}", true),
    ("{all}; {ann}; INSERT INTO t VALUES (5); {drop}", true),
    ("{all}; {ann}; BEGIN; ALTER TABLE t ALTER helper TYPE INT USING id; {drop}", true),
    ("{every} (UPDATE t SET helper = title); {ann}; {every} (UPDATE t SET new = helper); {drop}", true),
];

#[tokio::test]
async fn a_session_drops_only_what_it_has_copied_completely() {
    let mut cluster = Cluster::start(3).await;
    let admin = cluster.root().await;
    let follower = (cluster.leader().await + 1) % 3;
    for (case, is_refused) in SESSIONS {
        prepare(&admin).await;
        let (session, mut error) = (session(&cluster, follower).await, String::new());
        for (at, statement) in text(case).split("; ").enumerate() {
            if statement == "{ann}" {
                let change = "EXECUTE AS USER 'ann' (UPDATE app.t SET title = 'c')";
                admin.ok(change).await;
            } else if at % 2 == 0 {
                error = said(session.execute(statement, &[]).await);
            } else {
                error = said(session.batch_execute(statement).await);
            }
        }
        let is_right = error.starts_with("cannot drop") == *is_refused;
        assert!(
            is_right && error.is_empty() != *is_refused,
            "{case}: {error}"
        );
        session.batch_execute("ROLLBACK").await.unwrap();
    }
    // A DROP in a later session drops data.
    let later = session(&cluster, follower).await;
    later.batch_execute(&text("{drop}")).await.unwrap();
}

#[tokio::test]
async fn requests_transactions_and_runs_of_duet_sql_remember_their_copies() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    let late = "EXECUTE AS USER 'cy' (INSERT INTO other VALUES (1)); ALTER TABLE other DROP title";
    let scripts = [
        ("{all}; {drop}".to_owned(), false),
        ("BEGIN; {all}; ROLLBACK; {drop}".to_owned(), true),
        (format!("UPDATE other SET new = title; {late}"), true),
    ];
    for (script, is_refused) in scripts {
        let script = text(&format!("USE app; {script};"));
        prepare(&admin).await;
        let error = admin.sql(&script).await.body["error"]["message"].to_string();
        assert_eq!(
            error.contains("cannot drop"),
            is_refused,
            "{script}: {error}"
        );
        prepare(&admin).await;
        let mut command = cluster.duet_command(&["sql"]);
        let piped = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut run = piped.spawn().unwrap();
        let mut input = run.stdin.take().unwrap();
        input.write_all(script.as_bytes()).await.unwrap();
        drop(input);
        let output = run.wait_with_output().await.unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), !is_refused, "{script}: {error}");
        assert_eq!(
            error.contains("cannot drop"),
            is_refused,
            "{script}: {error}"
        );
    }
    let open = Open::begin(&admin).await;
    assert_eq!(
        open.sql(&text("USE app; SAVEPOINT s; {copy}")).await.status,
        400
    );
    let error = open.sql(&text("ROLLBACK TO s; {drop}")).await.body["error"].to_string();
    assert!(error.contains("cannot drop"), "{error}");
}

#[tokio::test]
async fn a_file_of_pg_dump_gets_the_advice_to_use_psql() {
    let cluster = Cluster::start(1).await;
    let file = cluster.directory().join("dump.sql");
    for start in ["SET statement_timeout = 0;", "\\restrict key"] {
        let dump = format!("--\n-- PostgreSQL database dump\n--\n\n{start}\n");
        std::fs::write(&file, dump).unwrap();
        let output = cluster.duet(&["sql", "-f", file.to_str().unwrap()]).await;
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains("psql -v"),
            "{error}"
        );
    }
}
