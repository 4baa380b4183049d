//! F16: processes crash at chosen points of the server's code while clients write, and restart.
//! Afterwards all checks must pass. This needs a build with the feature `planted`, which contains
//! the crash points. No bug is planted.

use std::time::Duration;

use super::{Scenario, examine, reads, scenario};
use crate::load::Load;
use crate::{Cluster, wait};

const VARIABLE: &str = "DUET_CRASH";
/// Keeps few log entries, so that a node needs a snapshot after a short absence.
const KEEP: [(&str, &str); 2] = [
    ("DUET_LOG_KEEP_ENTRIES", "100"),
    ("DUET_LOG_CATCH_UP_BYTES", "0"),
];
/// A process crashes when it reaches the crash point for the n-th time. Each repetition of the test
/// uses the next n of this list.
const PASSES: [u32; 5] = [1, 6, 25, 2, 60];
/// Time limit for a process to crash.
const CRASH_MAX: Duration = Duration::from_secs(40);
/// Time for which a leader is disconnected. The others elect a new leader, and the old one must
/// discard entries.
const CUT: Duration = Duration::from_secs(4);
/// Number of times that a leader is disconnected. One may not be enough, because a leader without
/// uncommitted entries has nothing to discard.
const ISOLATIONS: usize = 3;
/// Number of writes after which a disconnected node needs a snapshot.
const MISSED: u64 = 500;
/// Time limit for the other nodes to purge these entries from their logs.
const DROP_MAX: Duration = Duration::from_secs(60);
const LAST: &str = "duet_raft_last_log_index";
const PURGED: &str = "duet_raft_purged_index";

/// The activity that makes a process reach a crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Drive {
    /// Clients write rows and consume messages, as always.
    Load,
    /// The node takes a snapshot.
    Build,
    /// The node receives a snapshot.
    Install,
    /// The leader is disconnected, and later discards entries that were not committed.
    Isolate,
}

/// The crash points, by their names for `DUET_CRASH`.
const POINTS: [(&str, Drive); 13] = [
    ("before-append", Drive::Load),
    ("after-append", Drive::Load),
    ("before-sync", Drive::Load),
    ("after-sync", Drive::Load),
    ("before-committed", Drive::Load),
    ("between-runs", Drive::Load),
    ("before-position", Drive::Load),
    ("after-position", Drive::Load),
    ("mid-build", Drive::Build),
    ("mid-purge", Drive::Build),
    ("mid-install", Drive::Install),
    ("after-install", Drive::Install),
    ("mid-truncate", Drive::Isolate),
];

/// Crashes a process `times` times at each point. Returns the violations and the number of crashes.
pub async fn all(times: u32, mut tell: impl FnMut(String)) -> (Vec<String>, u32) {
    let mut cluster = Scenario::clean().lab_with(&KEEP).await;
    let root = cluster.root().await;
    let (table, mut load) = scenario::write(&cluster, &root).await;
    let groups = scenario::start("W2-groups", &cluster, &root).await;
    let (mut wrong, mut crashes) = (Vec::new(), 0);
    for time in 0..times as usize {
        for (number, (point, drive)) in POINTS.into_iter().enumerate() {
            let pass = if drive == Drive::Load {
                PASSES[time % PASSES.len()]
            } else {
                1
            };
            let planted = format!("{point}:{pass}");
            let node = (number + time) % cluster.nodes().len();
            if end_at(&mut cluster, &mut load, node, &planted, drive).await {
                crashes += 1;
            } else {
                wrong.push(format!("invalid: no process crashed at {planted}"));
            }
            tell(planted);
            load.progress(20).await;
        }
    }
    wrong.extend(groups.finish(&cluster, &root).await.violations);
    let ops = load.finish().await;
    wrong.extend(examine::all(&mut cluster, &root, &table, ops).await);
    (examine::end(cluster, wrong), crashes)
}

/// Crashes a process at a point and restarts it. Returns false if it did not reach the point.
async fn end_at(
    cluster: &mut Cluster,
    load: &mut Load,
    node: usize,
    planted: &str,
    drive: Drive,
) -> bool {
    // The node that is the leader when it is disconnected will discard entries. Nobody knows yet
    // which node this is, so all nodes get the crash point.
    let armed: Vec<usize> = match drive {
        Drive::Isolate => (0..cluster.nodes().len()).collect(),
        _ => vec![node],
    };
    for node in &armed {
        cluster.nodes_mut()[*node].kill9();
    }
    if drive == Drive::Install {
        let leader = cluster.leader().await;
        let had = cluster.metrics(leader).await.get(LAST);
        load.progress(MISSED).await;
        drop_from_logs(cluster, node, had).await;
    }
    for node in &armed {
        cluster.nodes_mut()[*node].set_variable(VARIABLE, Some(planted));
        cluster.nodes_mut()[*node].spawn(&[]);
    }
    let ended = match drive {
        Drive::Load | Drive::Install => ends(cluster, &armed).await,
        Drive::Build => {
            cluster.nodes_mut()[node].ready().await;
            load.progress(MISSED).await;
            // The request fails, because the node crashes before it can respond.
            drop(cluster.client().pinned_to(node).snapshot().await);
            ends(cluster, &armed).await
        }
        // A node may also crash during its start, if it has entries to discard then.
        Drive::Isolate => {
            let mut ended = !all_come_back(cluster, &armed).await;
            for _ in 0..ISOLATIONS {
                ended = ended || isolated(cluster, load).await;
            }
            ended
        }
    };
    for node in &armed {
        cluster.nodes_mut()[*node].kill9();
        cluster.nodes_mut()[*node].set_variable(VARIABLE, None);
    }
    cluster.restart(&armed).await;
    cluster.wait_for_voters(cluster.nodes().len()).await;
    ended
}

/// Waits until all nodes are ready. Returns false as soon as one has crashed instead.
async fn all_come_back(cluster: &mut Cluster, nodes: &[usize]) -> bool {
    for node in nodes {
        if cluster.nodes_mut()[*node].ready_or_ended().await.is_some() {
            return false;
        }
    }
    true
}

/// Disconnects the leader for a while. Returns true if a node crashes.
async fn isolated(cluster: &mut Cluster, load: &mut Load) -> bool {
    load.progress(20).await;
    let leader = cluster.leader().await;
    cluster
        .network()
        .isolate(u8::try_from(leader).expect("the number of hosts is small"));
    reads::hold(CUT).await;
    cluster.network().heal();
    let all: Vec<usize> = (0..cluster.nodes().len()).collect();
    ends(cluster, &all).await
}

/// Takes snapshots on all nodes except one until they have purged the entries that this one lacks.
/// One snapshot may not be enough, because a leader keeps entries that it is still sending.
async fn drop_from_logs(cluster: &Cluster, except: usize, had: f64) {
    for node in (0..cluster.nodes().len()).filter(|node| *node != except) {
        let client = cluster.client().pinned_to(node);
        wait::until(
            "the others have purged the missing entries",
            DROP_MAX,
            async || {
                client.snapshot().await.ok()?;
                let purged = cluster.metrics(node).await.find(PURGED)?;
                (purged >= had).then_some(())
            },
        )
        .await;
    }
}

/// Returns true as soon as one of the nodes has crashed, and false if none does within the time
/// limit.
pub(super) async fn ends(cluster: &mut Cluster, nodes: &[usize]) -> bool {
    let begun = std::time::Instant::now();
    while begun.elapsed() < CRASH_MAX {
        let gone = |node: &usize| !cluster.nodes_mut()[*node].is_running();
        if nodes.iter().any(gone) {
            return true;
        }
        // sleep: interval between two checks of other processes
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    false
}
