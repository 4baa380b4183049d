//! F12: a node was down until the others had purged the log entries that it lacks. It then gets a
//! snapshot, which must contain the whole state.

use std::time::Duration;

use client::RequestOptions;
use client::api::SqlRequest;
use serde_json::{Value, json};

use super::{Scenario, examine};
use crate::{Cluster, User, wait};

/// Keeps few log entries, so that a node that misses [`WRITES`] needs a snapshot.
const KEEP: [(&str, &str); 2] = [
    ("DUET_LOG_KEEP_ENTRIES", "100"),
    ("DUET_LOG_CATCH_UP_BYTES", "0"),
];
const WRITES: u32 = 300;
/// Index of the node that is down for a while.
const AWAY: usize = 2;
/// Number of idempotency keys that are used twice.
const KEYS: u32 = 10;
const INSTALLED: &str = "duet_raft_snapshots_installed_total";
const LAST: &str = "duet_raft_last_log_index";
const PURGED: &str = "duet_raft_purged_index";
/// Time limit for each step.
const STEP_MAX: Duration = Duration::from_secs(60);

/// Checks that a consumer group has the same position on every node.
pub(super) async fn positions(scenario: Scenario) -> Vec<String> {
    let mut cluster = scenario.plain(&KEEP).await;
    let root = prepared(&cluster).await;
    for number in 0..KEYS {
        root.ok(&insert(&format!("job-{number}"))).await;
    }
    let body = json!({
        "topic_id": "planted.tokens", "group_id": "workers", "start": "Earliest", "limit": KEYS,
        "timeout_seconds": 5, "lease_seconds": 60,
    });
    let lease = root.consume(body).await.lease();
    let ack = json!({"topic_id": "planted.tokens", "group_id": "workers", "lease_id": lease});
    assert_eq!(root.ack(ack).await.status, 200);
    let index = away(&mut cluster, &root).await;
    let sql = "SELECT group_id, partition_id, last_acked_offset FROM system.topic_offsets";
    let mut held: Vec<Option<Value>> = Vec::new();
    for url in cluster.urls() {
        let body = json!({"sql": sql});
        let answer = examine::ask(&root, &url, index, "/v1/api/sql", &body).await;
        held.push(answer.map(|answer| answer["results"][0]["rows"].clone()));
    }
    let mut wrong = installed(&cluster).await;
    if held.iter().any(|rows| rows != &held[0]) || held[0] == Some(json!([])) {
        wrong.push(format!("positions: the nodes have {held:?}"));
    }
    examine::end(cluster, wrong)
}

/// Checks that a repeated request with the same idempotency key gets the same response as at first,
/// even from a leader that got the keys in a snapshot.
pub(super) async fn answers(scenario: Scenario) -> Vec<String> {
    let mut cluster = scenario.plain(&KEEP).await;
    let root = prepared(&cluster).await;
    let mut first = Vec::new();
    for number in 0..KEYS {
        first.push(keyed(&cluster, number).await);
    }
    away(&mut cluster, &root).await;
    let mut wrong = installed(&cluster).await;
    let id = cluster.ids().await[AWAY];
    wait::until("the node with the snapshot leads", STEP_MAX, async || {
        cluster.client().transfer_leader(id).await.ok()
    })
    .await;
    for (number, first) in (0..).zip(first) {
        let again = keyed(&cluster, number).await;
        if again != first {
            wrong.push(format!(
                "once: key {number} returned {first:?}, then {again:?}"
            ));
        }
    }
    let sql = "SELECT token, COUNT(*) FROM planted.once WHERE token LIKE 'key-%' GROUP BY token \
               HAVING COUNT(*) <> 1";
    let twice = root.cells(sql).await;
    if twice != json!([]) {
        wrong.push(format!("once: rows per key: {twice}"));
    }
    examine::end(cluster, wrong)
}

async fn prepared(cluster: &Cluster) -> User {
    let root = cluster.root().await;
    for sql in [
        "CREATE NAMESPACE planted",
        "CREATE TABLE planted.once (id TEXT PRIMARY KEY DEFAULT ULID(), token TEXT NOT NULL)",
        "CREATE TOPIC planted.tokens PARTITIONS 1",
        "ALTER TOPIC planted.tokens ADD SOURCE planted.once ON INSERT",
    ] {
        root.ok(sql).await;
    }
    root
}

fn insert(token: &str) -> String {
    format!("INSERT INTO planted.once (token) VALUES ('{token}')")
}

/// Inserts a row with the idempotency key of this number. Returns the log index.
async fn keyed(cluster: &Cluster, number: u32) -> Option<u64> {
    let request = SqlRequest::new(insert(&format!("key-{number}")));
    let options = RequestOptions::idempotent(format!("key-{number}")).timeout(STEP_MAX);
    let answer = cluster.client().execute(&request, &options).await.ok()?;
    let receipt = answer.results.first()?.receipt.as_ref()?;
    Some(receipt.index)
}

/// Stops a node until the others have purged entries that it lacks, and restarts it. Returns the
/// log index of a write after that.
async fn away(cluster: &mut Cluster, root: &User) -> u64 {
    let had = cluster.metrics(AWAY).await.get(LAST);
    cluster.nodes_mut()[AWAY].kill9();
    let client = cluster.client();
    for number in 0..WRITES {
        let request = SqlRequest::new(insert(&format!("later-{number}")));
        let options = RequestOptions::default().timeout(STEP_MAX);
        client.execute(&request, &options).await.ok();
    }
    for node in 0..AWAY {
        // A leader keeps entries that it is trying to send to a follower, so several snapshots may
        // be necessary.
        wait::until(
            "the others have purged the missing entries",
            STEP_MAX,
            async || {
                let request = SqlRequest::new(insert("more"));
                client
                    .execute(&request, &RequestOptions::default())
                    .await
                    .ok()?;
                client.pinned_to(node).snapshot().await.ok()?;
                let purged = cluster.metrics(node).await.find(PURGED)?;
                // Include entries that the node received just before it stopped.
                (purged > had + 20.0).then_some(())
            },
        )
        .await;
    }
    cluster.restart(&[AWAY]).await;
    let reply = root.sql_on(&cluster.urls()[0], &insert("last"), &[]).await;
    reply.index()
}

/// Returns a violation if the node has received no snapshot, because then the scenario has tested
/// nothing.
async fn installed(cluster: &Cluster) -> Vec<String> {
    match cluster.metrics(AWAY).await.find(INSTALLED) {
        Some(1.0..) => Vec::new(),
        _ => vec!["invalid: the node received no snapshot".into()],
    }
}
