//! Nodes keep the log that a member needs to catch up, within a limit.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::api::SqlRequest;
use client::{Client, RequestOptions};
use cluster_tests::cluster::Ask;
use cluster_tests::{Cluster, Metrics, wait};
use rand::RngExt;
use serde_json::json;

const MIB: f64 = 1_048_576.0;
/// Number of random bytes in a row, which has 64 KiB as text.
const ROW_BYTES: usize = 48 * 1024;
/// Time limit for each step.
const STEP_MAX: Duration = Duration::from_secs(90);

/// Without a member that needs them, nodes keep about four rows in their logs.
const LITTLE_LOG: [(&str, &str); 2] = [
    ("DUET_SNAPSHOT_LOG_BYTES", "262144"),
    ("DUET_LOG_KEEP_BYTES", "262144"),
];

/// The limit of the log for members.
const TWO_MIB: (&str, &str) = ("DUET_LOG_CATCH_UP_BYTES", "2097152");
/// Rate of a link that is slower than the writes, but lets no request time out.
const SLOW_KBIT: u32 = 4_000;

const APPLIED: &str = "duet_raft_applied_index";
const LOG_BYTES: &str = "duet_raft_log_bytes";
const BUILT: &str = "duet_raft_snapshots_built_total";
const INSTALLED: &str = "duet_raft_snapshots_installed_total";
const PURGED: &str = "duet_raft_purged_index";

async fn start(nodes: usize, setting: (&str, &str)) -> Cluster {
    let cluster = Cluster::start_with(nodes, &[LITTLE_LOG[0], LITTLE_LOG[1], setting]).await;
    create_table(&cluster).await;
    cluster
}

async fn create_table(cluster: &Cluster) {
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE c").await;
    root.ok("CREATE TABLE c.rows (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), body TEXT)")
        .await;
}

/// Inserts a row that cannot be compressed, and returns its log index.
async fn write(client: &Client) -> u64 {
    let mut body = vec![0; ROW_BYTES];
    rand::rng().fill(&mut body[..]);
    let body = STANDARD.encode(body);
    let options = RequestOptions::idempotent(body[..32].to_owned());
    let sql = "INSERT INTO c.rows (body) VALUES ($1)";
    let request = SqlRequest::with_params(sql, vec![json!(body)]);
    let response = client.execute(&request, &options).await.unwrap();
    response.results[0].receipt.as_ref().unwrap().index
}

/// Writes rows through the node `through` until the metrics of `node` fulfil a condition.
async fn write_until(
    cluster: &Cluster,
    (through, node): (usize, usize),
    what: &str,
    mut is_met: impl FnMut(&Metrics) -> bool,
) -> Metrics {
    let client = cluster.client().pinned_to(through);
    let (api, url) = (cluster.api(), cluster.nodes()[node].url());
    wait::until(what, STEP_MAX, async || {
        write(&client).await;
        Metrics::of(&api, &url).await.filter(&mut is_met)
    })
    .await
}

fn is_ready(metrics: &Metrics) -> bool {
    metrics.find("duet_ready") == Some(1.0)
}

/// Waits until the log of a node is within [`TWO_MIB`], and returns its size.
async fn limited_log(cluster: &Cluster, node: usize) -> f64 {
    wait::until("the log is purged", STEP_MAX, async || {
        let bytes = cluster.metrics(node).await.get(LOG_BYTES);
        (bytes < 2.5 * MIB).then_some(bytes)
    })
    .await
}

async fn assert_same_rows(cluster: &Cluster) {
    let index = write(&cluster.client()).await;
    let rows = Ask::Rows("SELECT count(*), max(md5(body)) FROM c.rows".into());
    let root = cluster.root().await;
    cluster.same_everywhere(&root, index, &rows).await;
}

#[tokio::test]
async fn a_node_that_joins_under_writes_needs_one_snapshot() {
    let mut cluster = start(1, ("DUET_SNAPSHOT_BYTES_PER_SECOND", "1048576")).await;
    let client = cluster.client();
    for _ in 0..100 {
        write(&client).await;
    }
    cluster.duet_ok(&["cluster", "snapshot"]).await;
    let is_purged = |metrics: &Metrics| metrics.get(PURGED) > 0.0;
    let before = write_until(&cluster, (0, 0), "the log is purged", is_purged).await;

    let new = cluster.invite(0, &["--learner"]);
    let joined = write_until(&cluster, (0, new), "the node is ready", is_ready).await;
    assert_eq!(joined.get(INSTALLED), 1.0);
    let replaced = cluster.metrics(0).await.get(BUILT) - before.get(BUILT);
    assert!(
        replaced >= 3.0,
        "only {replaced} snapshots during the transfer"
    );
    assert_same_rows(&cluster).await;
}

/// The node that stops is the leader, so the others have never replicated to it.
#[tokio::test]
async fn a_voter_that_was_stopped_needs_no_snapshot_and_then_the_log_shrinks() {
    let mut cluster = start(3, ("DUET_LOG_KEEP_ENTRIES", "100")).await;
    let away = cluster.leader().await;
    cluster.nodes_mut()[away].kill9();
    let others = [(away + 1) % 3, (away + 2) % 3];
    for node in others {
        let is_large = |now: &Metrics| now.get(BUILT) >= 4.0 && now.get(LOG_BYTES) > 4.0 * MIB;
        write_until(&cluster, (node, node), "the log is kept", is_large).await;
    }

    cluster.nodes_mut()[away].spawn(&[]);
    write_until(&cluster, (others[0], away), "the node is ready", is_ready).await;
    assert_same_rows(&cluster).await;
    assert_eq!(cluster.metrics(away).await.get(INSTALLED), 0.0);
    for node in 0..3 {
        let is_small = async || (cluster.metrics(node).await.get(LOG_BYTES) < MIB).then_some(());
        wait::until("the log is purged", STEP_MAX, is_small).await;
    }
}

/// The member hangs, so the leader's requests to it stay in flight.
#[tokio::test]
async fn the_log_for_a_member_that_never_returns_has_a_limit() {
    let mut cluster = start(3, TWO_MIB).await;
    let leader = cluster.leader().await;
    let (away, follower) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.nodes()[away].pause();
    let client = cluster.client().pinned_to(leader);
    for _ in 0..160 {
        write(&client).await;
    }
    for node in [leader, follower] {
        let bytes = limited_log(&cluster, node).await;
        assert!(bytes > 1.5 * MIB, "only {bytes} bytes are kept");
    }

    cluster.nodes()[away].resume();
    assert_same_rows(&cluster).await;
    // The leader may have offered a snapshot during the pause, and purged the log after it since.
    let installed = cluster.metrics(away).await.get(INSTALLED);
    assert!((1.0..=2.0).contains(&installed), "{installed} snapshots");
}

#[tokio::test]
async fn the_log_for_a_member_that_is_slower_than_the_writes_has_a_limit() {
    let env = [LITTLE_LOG[0], LITTLE_LOG[1], TWO_MIB];
    let mut cluster = Cluster::start_with_relays(1, &env).await;
    create_table(&cluster).await;
    let slow = cluster.invite(0, &["--learner"]);
    cluster.nodes_mut()[slow].ready().await;
    cluster.network().slow(0, SLOW_KBIT);
    let client = cluster.client().pinned_to(0);
    let mut last = 0;
    for _ in 0..200 {
        last = write(&client).await;
    }
    limited_log(&cluster, 0).await;
    let applied = cluster.metrics(slow).await.get(APPLIED);
    assert!(
        applied < last as f64 - 50.0,
        "the leader has waited for entry {applied}"
    );

    cluster.network().repair_links();
    assert_same_rows(&cluster).await;
}
