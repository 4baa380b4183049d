//! Tests the limits on the messages of each user. `raft/tests/storage` tests how time passes.

use cluster_tests::{Cluster, User};
use serde_json::json;

use crate::postgres::clients::connect;
use crate::postgres::copies::copy_in;
use crate::transactions::open_transactions::Open;

const APP: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.chats (id INT PRIMARY KEY);
    CREATE USER TABLE app.asks (id INT PRIMARY KEY, n INT,
        chat INT REFERENCES app.chats ON UPDATE CASCADE ON DELETE SET NULL);
    CREATE TABLE app.later (id INT PRIMARY KEY, due TIMESTAMPTZ);
    GRANT ALL ON app.later TO PUBLIC;
    CREATE TOPIC app.work;
    ALTER TOPIC app.work ADD SOURCE app.asks ON INSERT;
    ALTER TOPIC app.work ADD SOURCE app.asks ON UPDATE;
    ALTER TOPIC app.work ADD SOURCE app.asks ON DELETE;
    ALTER TOPIC app.work ADD SOURCE app.later ON INSERT DELIVER AT (due)";
const LIMIT: &str = "ALTER TOPIC app.work SET LIMIT PER USER (messages = 3, per_seconds = 3600)";
const LIMITS: &str = "SELECT user_id FROM system.topic_limits ORDER BY messages";

fn ask(id: u32) -> String {
    format!("INSERT INTO app.asks (id) VALUES ({id})")
}

/// Returns the body of the refusal.
async fn over_limit(user: &User, sql: &str) -> String {
    let reply = user.refused(sql, 429, "RATE_LIMIT_EXCEEDED").await;
    assert_eq!(reply.body["error"]["retryable"], false, "{reply:?}");
    let wait = reply.headers["retry-after"].to_str().unwrap();
    assert!((3_000..=3_600).contains(&wait.parse::<u32>().unwrap()));
    reply.body.to_string()
}

#[tokio::test]
async fn every_write_of_a_user_counts_its_messages_also_after_a_failover() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(APP).await;
    let ann = root.create("ann", "user").await;
    ann.ok("INSERT INTO app.chats VALUES (1)").await;
    let early = Open::begin(&ann).await;
    assert_eq!(early.sql(&ask(9)).await.status, 200);
    root.ok(LIMIT).await;
    early.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");

    let flood = "INSERT INTO app.asks (id) SELECT generate_series(1, 4)";
    assert!(over_limit(&ann, flood).await.contains("cannot succeed"));
    for url in cluster.urls() {
        let first = "INSERT INTO app.asks VALUES (1, 0, 1)";
        let reply = ann.sql_on(&url, first, &[("Idempotency-Key", "k")]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    ann.ok("INSERT INTO app.later VALUES (1, '2100-01-01')")
        .await;
    ann.ok(&format!("DO $$ BEGIN {}; END $$", ask(2))).await;

    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    cluster.restart(&[leader]).await;
    cluster.wait_for_voters(3).await;
    for sql in [
        &ask(3),
        "UPDATE app.asks SET n = 1 WHERE id = 1",
        "UPDATE app.chats SET id = 2",
        "INSERT INTO app.asks (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET n = 2",
        "MERGE INTO app.asks a USING (SELECT 3 AS id) s ON a.id = s.id
         WHEN NOT MATCHED THEN INSERT (id) VALUES (s.id)",
        "WITH new AS (INSERT INTO app.asks (id) VALUES (3) RETURNING id) SELECT * FROM new",
        "EXECUTE AS USER 'ann' (INSERT INTO app.asks (id) VALUES (3))",
        "INSERT INTO app.later VALUES (2, '2100-01-01')",
        "BEGIN; INSERT INTO app.chats VALUES (7); INSERT INTO app.asks (id) VALUES (3); COMMIT",
    ] {
        over_limit(&ann, sql).await;
    }
    let open = Open::begin(&ann).await;
    assert_eq!(open.sql(&ask(3)).await.status, 200);
    open.sql("COMMIT").await.refused(429, "RATE_LIMIT_EXCEEDED");
    for node in 0..3 {
        let client = connect(&cluster, node, "ann", "correct horse 9").await;
        let copied = copy_in(&client, "COPY app.asks (id) FROM STDIN", "3\n").await;
        assert_eq!(copied.unwrap_err().code().unwrap().code(), "54000");
    }
    assert_eq!(ann.cells("SELECT id FROM app.chats").await, json!([[1]]));
    let asks = ann.cells("SELECT id, n FROM app.asks ORDER BY id").await;
    assert_eq!(asks, json!([[1, 0], [2, null]]));

    ann.ok("DELETE FROM app.chats; DELETE FROM app.asks").await;
    root.ok(&format!("EXECUTE AS USER 'ann' ({})", ask(3)))
        .await;
}

#[tokio::test]
async fn a_limit_of_messages_can_differ_for_one_user_and_goes_with_the_user_or_topic() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(APP).await;
    let ann = root.create("ann", "user").await;
    ann.refused(LIMIT, 403, "PERMISSION_DENIED").await;
    ann.refused(LIMITS, 403, "PERMISSION_DENIED").await;
    for options in ["messages = 1", "messages = 1, per_seconds = 0"] {
        let sql = format!("ALTER TOPIC app.work SET LIMIT PER USER ({options})");
        root.refused(&sql, 400, "INVALID_SQL").await;
    }
    let paid = "ALTER TOPIC app.work SET LIMIT FOR USER ann (messages = 5, per_seconds = 3600)";
    root.ok(&format!("{LIMIT}; {paid}")).await;
    assert_eq!(root.cells(LIMITS).await, json!([[null], ["ann"]]));
    ann.ok("INSERT INTO app.asks (id) SELECT generate_series(1, 4)")
        .await;
    root.ok("ALTER TOPIC app.work DROP LIMIT FOR USER ann")
        .await;
    over_limit(&ann, &ask(5)).await;

    root.ok(&format!("{paid}; DROP USER ann")).await;
    assert_eq!(root.cells(LIMITS).await, json!([[null]]));
    root.ok("DROP USER ann PURGE").await;
    let ann = root.create("ann", "user").await;
    ann.ok("INSERT INTO app.asks (id) VALUES (1), (2), (3)")
        .await;
    over_limit(&ann, &ask(4)).await;
    root.ok("ALTER TOPIC app.work DROP LIMIT PER USER").await;
    ann.ok(&ask(4)).await;

    root.ok(LIMIT).await;
    ann.ok(&ask(5)).await;
    root.ok("DROP TOPIC app.work; CREATE TOPIC app.work").await;
    assert_eq!(root.cells(LIMITS).await, json!([]));
}
