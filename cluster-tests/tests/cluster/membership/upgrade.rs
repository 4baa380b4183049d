//! A rolling upgrade from the latest release to this build, under load.
//!
//! The effect of log entries on the state has a version number, the version of apply. The tests of
//! `raft` run a single build that pretends to have an older version. This test runs two different
//! builds, so it also finds an effect that was changed without a new version number.

use client::api::SqlRequest;
use client::api::cluster::DigestQuery;
use client::{Client, RequestOptions};
use cluster_tests::digests::{assert_same_state, clients, same};
use cluster_tests::load::{Load, Table};
use cluster_tests::release::Release;
use cluster_tests::{Cluster, binary};
use serde_json::json;

use crate::support::history::assert_history;

/// Variable with the path of the older server. The full tier sets it to the latest release.
const OLD: &str = "DUET_OLD_BIN";
/// The latest release, whose scripts use everything that it can store.
const LATEST: &str = "27dd1a1a";
const WRITERS: u32 = 6;
/// Number of acknowledged writes between two steps. They need more than [`MARK`] log entries.
const BETWEEN_STEPS: u64 = 600;
/// Nodes remember their digest at every log index that is a multiple of this.
const MARK: u64 = 256;

#[tokio::test]
async fn a_rolling_upgrade_from_an_older_build_under_load() {
    let mut cluster = Cluster::describe(3, &[]);
    cluster.set_server(binary::of_full_tier(OLD));
    cluster.bootstrap().await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    root.ok("CREATE TABLE shop.once (id INT PRIMARY KEY)").await;
    let (client, clients) = (cluster.client(), clients(&cluster));
    let mut load = Load::start(&client, &table, WRITERS);

    let leader = cluster.leader().await;
    let mut first = Vec::new();
    for (step, node) in [(leader + 1) % 3, (leader + 2) % 3, leader]
        .into_iter()
        .enumerate()
    {
        load.progress(BETWEEN_STEPS).await;
        same_under_load(&clients).await;
        first.push(insert_once(&client, step).await);
        let status = cluster.nodes_mut()[node].terminate().await;
        assert!(status.success(), "{status}");
        cluster.nodes_mut()[node].set_server(None);
        cluster.restart(&[node]).await;
        println!("{} of 3 nodes run this build", step + 1);
    }
    load.progress(BETWEEN_STEPS).await;
    same_under_load(&clients).await;
    for (step, first) in first.into_iter().enumerate() {
        let again = insert_once(&client, step).await;
        assert_eq!(again, first, "the key of step {step} keeps its response");
    }

    root.ok("CREATE INDEX by_writer ON shop.events (writer)")
        .await;
    let jobs = root.rows("SELECT status FROM system.jobs").await;
    assert_eq!(jobs, [json!({"status": "done"})]);
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
    assert_same_state(&cluster).await;
}

#[tokio::test]
async fn two_builds_agree_on_everything_that_the_older_one_stores() {
    // Each build leads in turn, and the other one must compute the same state from its entries.
    let mut cluster = Cluster::describe(2, &[]);
    cluster.nodes_mut()[0].set_server(Some(binary::of_full_tier(OLD)));
    cluster.bootstrap().await;
    let release = Release(crate::releases::directory().join(LATEST));
    let ids = cluster.ids().await;
    cluster.client().transfer_leader(ids[0]).await.unwrap();
    release.run(&cluster, "write.txt").await;
    assert_same_state(&cluster).await;
    cluster.client().transfer_leader(ids[1]).await.unwrap();
    release.run_during_upgrade(&cluster, "read.txt").await;
    assert_same_state(&cluster).await;
}

/// Inserts a row with the idempotency key of a step. Returns the log index of the first insert with
/// this key.
async fn insert_once(client: &Client, step: usize) -> u64 {
    let insert = SqlRequest::new(format!("INSERT INTO shop.once VALUES ({step})"));
    let once = RequestOptions::idempotent(format!("step {step}"));
    let answer = client.execute(&insert, &once).await.unwrap();
    answer.results[0].receipt.as_ref().unwrap().index
}

/// Asserts that all nodes had the same state at the last multiple of [`MARK`].
async fn same_under_load(clients: &[Client]) {
    let now = clients[0].digest(&DigestQuery::default()).await.unwrap();
    let marked = DigestQuery {
        index: Some(now.body.index / MARK * MARK),
        ..DigestQuery::default()
    };
    same(clients, &marked).await;
}
