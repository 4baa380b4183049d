//! A failing disk stops only its own node, which reports the reason.

use std::time::{Duration, Instant};

use cluster_tests::lab::syncs::FailingSyncs;
use cluster_tests::load::{Load, Table};
use cluster_tests::{Cluster, lab, wait};

use crate::support::history::assert_history;

const DISK_MIB: u32 = 512;
const WRITERS: u32 = 6;
/// Number of acknowledged writes between two failures.
const BETWEEN: u64 = 100;
/// Longest time until a node with a failed disk has stopped.
const STOP_MAX: Duration = Duration::from_secs(20);

/// Longest time until another node leads after the leader's disk stalls.
const ANOTHER_LEADS_MAX: Duration = Duration::from_secs(10);

/// The way in which a disk fails.
#[derive(Clone, Copy, Debug)]
enum Failure {
    /// Every access fails.
    Dead,
    /// Every write fails.
    ReadOnly,
    /// Every sync fails.
    Syncs,
}

impl Failure {
    fn says(self) -> &'static str {
        match self {
            Failure::Dead | Failure::Syncs => "Input/output error",
            Failure::ReadOnly => "Read-only file system",
        }
    }
}

#[tokio::test]
async fn a_failed_disk_stops_only_its_own_node() {
    lab::require();
    let mut cluster = Cluster::start_in_lab(3, DISK_MIB, &[]).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let mut load = Load::start(&cluster.client(), &table, WRITERS);
    let ids = cluster.ids().await;
    for (is_leader, failure) in [
        (true, Failure::Dead),
        (false, Failure::ReadOnly),
        (true, Failure::Syncs),
        (false, Failure::Dead),
    ] {
        load.progress(BETWEEN).await;
        let leader = cluster.leader().await;
        let which = if is_leader { leader } else { (leader + 1) % 3 };
        fails(&mut cluster, which, ids[which], failure).await;
        // Continue without the node, and then with it.
        load.progress(BETWEEN).await;
        cluster.nodes()[which].disk().power_on().await;
        cluster.restart(&[which]).await;
        cluster.wait_for_voters(3).await;
    }
    load.progress(BETWEEN).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

#[tokio::test]
async fn another_node_leads_when_the_leaders_disk_stalls() {
    lab::require();
    let mut cluster = Cluster::start_in_lab(3, DISK_MIB, &[]).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let mut load = Load::start(&cluster.client(), &table, WRITERS);
    load.progress(BETWEEN).await;
    let (ids, leader) = (cluster.ids().await, cluster.leader().await);
    let frozen = cluster.nodes()[leader].disk().freeze();
    let began = Instant::now();
    // The stalled node still sends heartbeats, so it must give up leadership itself.
    wait::until("another node leads", ANOTHER_LEADS_MAX, async || {
        let client = cluster.client().pinned_to((leader + 1) % 3);
        let leads = client.cluster_status().await.ok()?.leader_id?;
        (leads != ids[leader]).then_some(())
    })
    .await;
    load.progress(BETWEEN).await;
    println!("writes continue after {:?}", began.elapsed());
    drop(frozen);
    cluster.wait_for_voters(3).await;
    load.progress(BETWEEN).await;
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
}

/// Makes the disk of a node fail. The node must stop by itself and report the reason.
async fn fails(cluster: &mut Cluster, which: usize, id: u64, failure: Failure) {
    let node = &mut cluster.nodes_mut()[which];
    node.expect_failure(failure.says());
    let mut failing = None;
    match failure {
        Failure::Dead => node.disk().break_down(),
        Failure::ReadOnly => node.turn_disk_read_only().await,
        Failure::Syncs => failing = Some(FailingSyncs::of(node)),
    }
    let status = node.ends(STOP_MAX).await;
    drop(failing);
    let last = node.last_log_line();
    assert_eq!(status.code(), Some(1), "{failure:?}: {last}");
    let command = format!("`duet cluster replace {id}`");
    for says in ["duet: this node had to stop", failure.says(), &command] {
        assert!(last.contains(says), "{failure:?}: {last}");
    }
}
