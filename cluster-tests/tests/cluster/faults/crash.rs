//! Nodes are killed under load. Every node must have all acknowledged rows and their messages.

use cluster_tests::Cluster;
use cluster_tests::load::{Load, Table};

use crate::support::history::assert_history;

const WRITERS: u32 = 8;
/// Number of acknowledged writes before each crash. Clients write all the time, so other writes are
/// in flight then.
const BEFORE_CRASH: u64 = 500;

#[tokio::test]
async fn all_nodes_killed_at_once_under_load() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let client = cluster.client();
    let mut load = Load::start(&client, &table, WRITERS);
    for _ in 0..3 {
        load.progress(BEFORE_CRASH).await;
        cluster.kill_all();
        cluster.restart(&[0, 1, 2]).await;
    }
    load.progress(BEFORE_CRASH).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

#[tokio::test]
async fn one_node_after_the_other_killed_under_load() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let client = cluster.client();
    let mut load = Load::start(&client, &table, WRITERS);
    for node in 0..3 {
        load.progress(BEFORE_CRASH).await;
        cluster.nodes_mut()[node].kill9();
        load.progress(BEFORE_CRASH).await;
        cluster.restart(&[node]).await;
        cluster.wait_for_voters(3).await;
    }
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

#[tokio::test]
async fn the_same_load_without_a_crash() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let client = cluster.client();
    let mut load = Load::start(&client, &table, WRITERS);
    load.progress(BEFORE_CRASH).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}
