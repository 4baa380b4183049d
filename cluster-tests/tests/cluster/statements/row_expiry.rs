//! Rows of tables with a TTL expire at the same log index on all nodes.

use std::time::{Duration, Instant};

use cluster_tests::digests::assert_same_state;
use cluster_tests::{Cluster, User, wait};
use serde_json::json;

const TTL: Duration = Duration::from_secs(3);
/// Time limit for expired rows to be removed, which is long enough for a busy machine and an
/// election.
const SOON: Duration = Duration::from_secs(40);

async fn count(user: &User, url: &str, table: &str) -> u64 {
    let sql = format!("SELECT count(*) AS n FROM {table}");
    let reply = user.sql_on(url, &sql, &[]).await;
    let count = reply.rows()[0]["n"].as_str().map(str::parse);
    count.unwrap().unwrap()
}

#[tokio::test]
async fn rows_expire_on_all_nodes_also_after_the_leader_was_killed() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    for sql in [
        "CREATE NAMESPACE t",
        "CREATE TABLE t.cache (id INT PRIMARY KEY, tag INT) WITH (TTL_SECONDS = 3)",
        "CREATE INDEX by_tag ON t.cache (tag)",
        "CREATE STREAM TABLE t.typing (id INT PRIMARY KEY) WITH (TTL_SECONDS = 3)",
        "CREATE TABLE t.kept (id INT PRIMARY KEY)",
        "CREATE TOPIC t.events",
        "ALTER TOPIC t.events ADD SOURCE t.cache ON INSERT",
        "ALTER TOPIC t.events ADD SOURCE t.cache ON DELETE",
    ] {
        root.ok(sql).await;
    }
    let alice = root.create("alice", "user").await;
    let began = Instant::now();
    let rows: Vec<String> = (0..5_000)
        .map(|id| format!("({id}, {})", id % 10))
        .collect();
    root.ok(&format!("INSERT INTO t.cache VALUES {}", rows.join(", ")))
        .await;
    root.ok("INSERT INTO t.kept VALUES (1)").await;
    alice.ok("INSERT INTO t.typing VALUES (1)").await;
    let url = cluster.urls()[0].clone();
    let seen = count(&root, &url, "t.cache").await;
    assert!(seen == 5_000 || began.elapsed() >= TTL, "{seen}");

    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    cluster.restart(&[leader]).await;
    for url in cluster.urls() {
        for (user, table) in [(&root, "t.cache"), (&alice, "t.typing")] {
            let what = format!("{table} is empty on {url}");
            wait::until(&what, SOON, async || {
                (count(user, &url, table).await == 0).then_some(())
            })
            .await;
        }
        assert_eq!(count(&root, &url, "t.kept").await, 1);
    }
    assert_same_state(&cluster).await;

    // The ids of expired rows can be used again, and their expiry creates no messages.
    root.ok("INSERT INTO t.cache VALUES (1, 1)").await;
    let body = json!({
        "topic_id": "t.events", "start": {"Offset": 5_000}, "timeout_seconds": 30, "limit": 10,
    });
    let reply = root.consume(body).await;
    let ops: Vec<_> = reply.messages().iter().map(|m| m["op"].clone()).collect();
    assert_eq!(ops, ["Insert"], "{reply:?}");
}
