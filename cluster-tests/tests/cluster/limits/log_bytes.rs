//! Tests the limits on the bytes that a user adds to the log.

use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, Reply, User};
use serde_json::json;

use crate::postgres::clients::connect;
use crate::transactions::open_transactions::Open;

const SCHEMA: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.notes (id SERIAL PRIMARY KEY, chat TEXT DEFAULT 'c', body TEXT);
    CREATE TOPIC app.jobs;
    ALTER TOPIC app.jobs ADD SOURCE app.notes ON INSERT KEY (chat);
    CREATE CONSUMER GROUP 'g' ON app.jobs WITH (ordered_by_key, user_signals)";
const LIMIT: &str = "ALTER SYSTEM SET user_log_bytes_per_hour = 5000";
const CANCEL: &str = "CANCEL app.jobs KEY 'c'";

fn note(bytes: usize) -> String {
    format!("INSERT INTO app.notes (body) VALUES (repeat('x', {bytes}))")
}

fn assert_limited(reply: &Reply) {
    assert_eq!(reply.body["error"]["reason"], "USER_LOG_BYTES", "{reply:?}");
    assert!(reply.status == 429 && reply.headers.contains_key("retry-after"));
}

/// Repeats a statement with new idempotency keys until the limit refuses it.
async fn exhaust(user: &User, sql: &str) {
    for key in 0..100 {
        let headers = [("Idempotency-Key", &*key.to_string())];
        let reply = user.sql_on(user.api().next_url(), sql, &headers).await;
        if reply.status == 429 && key > 0 {
            return assert_limited(&reply);
        }
    }
    panic!("the limit has not stopped {sql}");
}

#[tokio::test]
async fn all_that_a_user_proposes_counts_towards_one_limit() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(SCHEMA).await;
    let ann = root.create("ann", "user").await;
    ann.refused(LIMIT, 403, "PERMISSION_DENIED").await;
    root.ok(LIMIT).await;
    let shown = "SELECT user_log_bytes_per_hour FROM system.settings";
    assert_eq!(ann.cells(shown).await, json!([["5000"]]));

    assert_limited(&ann.sql(&note(5_000_000)).await);
    root.ok(&format!("EXECUTE AS USER 'ann' ({})", note(9_000)))
        .await;
    ann.ok(&note(3_000)).await;
    assert_limited(&ann.sql(&note(3_000)).await);
    let open = Open::begin(&ann).await;
    assert_eq!(open.sql(&note(3_000)).await.status, 200);
    assert_limited(&open.sql("COMMIT").await);
    let client = connect(&cluster, 0, "ann", PASSWORD).await;
    let error = client.batch_execute(&note(3_000)).await.unwrap_err();
    assert_eq!(error.code().unwrap().code(), "54000");

    for (name, sql) in [
        ("bob", "DELETE FROM app.notes WHERE id = 0"),
        ("cy", "EXECUTE AS USER 'cy' (SELECT * FROM app.nothing)"),
        ("di", "ALTER USER di SET EMAIL 'di@example.org'"),
    ] {
        exhaust(&root.create_with_key(name, "user").await, sql).await;
    }
    root.ok("ALTER SYSTEM RESET user_log_bytes_per_hour").await;
    ann.ok(&note(3_000)).await;
}

#[tokio::test]
async fn a_user_beyond_the_limit_can_cancel_and_roll_back() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(SCHEMA).await;
    let ann = root.create("ann", "user").await;
    ann.ok(&note(1)).await;
    root.ok("ALTER SYSTEM SET user_log_bytes_per_hour = 1")
        .await;
    let open = Open::begin(&ann).await;
    assert_eq!(open.sql(&note(1)).await.status, 200);
    assert_eq!(open.sql("ROLLBACK").await.status, 200);
    assert_limited(&ann.sql("SIGNAL app.jobs KEY 'c' NAME 'n'").await);
    let mixed = format!("BEGIN; {CANCEL}; {}; COMMIT", note(1));
    assert_limited(&ann.sql(&mixed).await);

    assert_eq!(ann.cells(CANCEL).await, json!([["1"]]));
    assert_eq!(ann.cells(CANCEL).await, json!([["0"]]));
    let before = ann.sql("SELECT 1").await.index();
    for key in 0..20 {
        for sql in [
            CANCEL.to_owned(),
            format!("BEGIN; {CANCEL}; COMMIT"),
            format!("EXECUTE AS USER 'ann' ({CANCEL})"),
        ] {
            let headers = [("Idempotency-Key", &*format!("{key}-{}", sql.len()))];
            let reply = ann.sql_on(ann.api().next_url(), &sql, &headers).await;
            assert_eq!(reply.status, 200, "{sql}: {reply:?}");
        }
    }
    let entries = ann.sql("SELECT 1").await.index() - before;
    assert!(entries < 20, "needless cancels took {entries} entries");
}

#[tokio::test]
async fn the_fields_of_the_audit_log_are_cut() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create("ann", "user").await;
    let table = |n| format!("public.\"{}{n}\"", "é".repeat(100));
    let tables = (0..20).map(table).collect::<Vec<_>>().join(", ");
    let failing = format!("EXECUTE AS USER 'ann' (SELECT 1 FROM {tables})");
    assert_ne!(ann.sql(&failing).await.status, 200);
    let line = "SELECT octet_length(target) <= 1024, right(target, 1) FROM system.audit_log \
                WHERE actor_user_id = 'ann'";
    assert_eq!(root.cells(line).await, json!([[true, "…"]]));
}
