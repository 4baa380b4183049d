//! F11 and F12: a node lacks log entries that the others have already deleted, so it needs a
//! snapshot. F11 also kills a node or changes a byte during the transfer.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{Kind, Seen, hold, other_than};
use crate::chaos::Step;
use crate::{Cluster, Metrics, wait};

/// The faults in this file.
pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "F11-kill-receiver",
        changes_leader: false,
        repair_time: Duration::from_secs(15),
        play: |cluster, step| Box::pin(kill_receiver(cluster, step)),
    },
    Kind {
        name: "F11-kill-sender",
        changes_leader: false,
        repair_time: Duration::from_secs(15),
        play: |cluster, step| Box::pin(kill_sender(cluster, step)),
    },
    Kind {
        name: "F11-corrupt",
        changes_leader: false,
        repair_time: Duration::from_secs(10),
        play: |cluster, step| Box::pin(corrupt(cluster, step)),
    },
    Kind {
        name: "F11-kill-builder",
        changes_leader: false,
        repair_time: Duration::from_secs(3),
        play: |cluster, step| Box::pin(kill_builder(cluster, step)),
    },
    Kind {
        name: "F12-install",
        changes_leader: false,
        repair_time: Duration::from_secs(10),
        play: |cluster, step| Box::pin(install(cluster, step)),
    },
];

/// Longest time until the others have purged the entries that a node lacks.
const DROP_MAX: Duration = Duration::from_secs(60);
/// Time limit for a transfer or the creation of a snapshot to start.
const BEGIN_MAX: Duration = Duration::from_secs(30);
/// Longest time that a node may need to start and catch up. A longer time is a violation.
const CATCH_UP_MAX: Duration = Duration::from_secs(60);
/// Time after which the test panics if the node has still not caught up.
const GIVE_UP: Duration = Duration::from_secs(180);
/// Longest time until an installed snapshot appears in the metrics.
const COUNTED_MAX: Duration = Duration::from_secs(5);
/// Upper bound for the random time between the start of a snapshot or its transfer and the fault,
/// in ms.
const MOMENTS_MS: usize = 80;
/// Interval between two checks of a directory or a log file.
const LOOK: Duration = Duration::from_millis(1);
/// Log message at the start of a transfer.
const RECEIVING: &str = "receiving a snapshot";
/// Log message at the end of a transfer.
const RECEIVED: &str = "received a snapshot";
/// Number of attempts to change a byte before the transfer is complete.
const TRIES: usize = 5;
/// Directory of the files that a node has received.
const INCOMING: &str = "new-incoming";
/// File with the record of a complete snapshot.
const MANIFEST: &str = "SNAPSHOT";

const APPLIED: &str = "duet_raft_applied_index";
const LAST: &str = "duet_raft_last_log_index";
const PURGED: &str = "duet_raft_purged_index";
const INSTALLED: &str = "duet_raft_snapshots_installed_total";

/// F12: lets a node receive a snapshot while clients write.
async fn install(cluster: &mut Cluster, step: &Step) -> Seen {
    let away = leave_behind(cluster, step).await;
    cluster.nodes_mut()[away].spawn(&[]);
    catch_up(cluster, away, 1).await
}

/// F11: kills the node that receives or installs the snapshot, and restarts it.
async fn kill_receiver(cluster: &mut Cluster, step: &Step) -> Seen {
    let away = leave_behind(cluster, step).await;
    begin(cluster, away).await;
    moment(step).await;
    cluster.nodes_mut()[away].kill9();
    hold(step).await;
    cluster.nodes_mut()[away].spawn(&[]);
    // The node may have installed the snapshot just before it was killed.
    catch_up(cluster, away, 0).await
}

/// F11: kills the leader while it sends the snapshot. The third node then becomes leader and sends
/// its own snapshot.
async fn kill_sender(cluster: &mut Cluster, step: &Step) -> Seen {
    let away = leave_behind(cluster, step).await;
    let sender = cluster.leader().await;
    begin(cluster, away).await;
    moment(step).await;
    cluster.nodes_mut()[sender].kill9();
    hold(step).await;
    cluster.restart(&[sender]).await;
    catch_up(cluster, away, 1).await
}

/// F11: kills the node during the transfer, and changes a byte of a file that it has kept. The node
/// must not use that file. If a transfer completes first, another one is tried.
async fn corrupt(cluster: &mut Cluster, step: &Step) -> Seen {
    for _ in 0..TRIES {
        let away = leave_behind(cluster, step).await;
        let log = cluster.nodes()[away].log();
        let whole = count(&log, RECEIVED);
        let incoming = snapshots_of(cluster, away).join(INCOMING);
        begin(cluster, away).await;
        // The first file is complete when the second one has begun.
        look(|| (new_files(&incoming).len() > 1 || count(&log, RECEIVED) > whole).then_some(()))
            .await;
        cluster.nodes_mut()[away].kill9();
        let first = new_files(&incoming).into_iter().min();
        let changed = first.and_then(|path| Some((change_a_byte(&path, step)?, path)));
        cluster.nodes_mut()[away].spawn(&[]);
        let mut seen = catch_up(cluster, away, changed.is_some().into()).await;
        if let Some((file, path)) = changed {
            if file.metadata().is_ok_and(|file| file.nlink() > 0) {
                let path = path.display();
                seen.violations.push(format!(
                    "a byte of {path} was changed during the transfer, and the node has kept it"
                ));
            }
            return seen;
        }
    }
    panic!("all {TRIES} snapshots were complete before a byte could be changed")
}

/// F11: kills a node while it takes a snapshot of its state.
async fn kill_builder(cluster: &mut Cluster, step: &Step) -> Seen {
    let which = step.pick(cluster.nodes().len());
    let asked = cluster.client().pinned_to(which);
    // The node is killed before it can respond.
    let asking = tokio::spawn(async move { asked.snapshot().await.is_ok() });
    let snapshots = snapshots_of(cluster, which);
    look(|| unfinished(&snapshots))
        .await
        .expect("a snapshot starts");
    cluster.nodes_mut()[which].kill9();
    asking.abort();
    hold(step).await;
    cluster.restart(&[which]).await;
    Seen::default()
}

/// Kills a follower. Waits for the duration of the step, and until the others have purged the
/// entries that it lacks.
async fn leave_behind(cluster: &mut Cluster, step: &Step) -> usize {
    let leader = cluster.leader().await;
    let away = other_than(leader, cluster, step);
    cluster.nodes_mut()[away].kill9();
    // Include entries that the follower received just before it was killed.
    let had = cluster.metrics(leader).await.get(LAST);
    hold(step).await;
    let (api, mut others) = (cluster.api(), cluster.urls());
    others.remove(away);
    wait::until(
        "the others have purged the missing entries",
        DROP_MAX,
        async || {
            for url in &others {
                let purged = Metrics::of(&api, url).await?.find(PURGED)?;
                if purged < had {
                    return None;
                }
            }
            Some(())
        },
    )
    .await;
    away
}

/// Restarts the follower and waits until the leader starts to send it a snapshot.
async fn begin(cluster: &mut Cluster, away: usize) {
    let log = cluster.nodes()[away].log();
    let before = count(&log, RECEIVING);
    cluster.nodes_mut()[away].spawn(&[]);
    let begun = || (count(&log, RECEIVING) > before).then_some(());
    look(begun).await.expect("a snapshot transfer starts");
}

/// Waits until the node has applied everything that the leader had applied at the start of this
/// call, and until it has installed at least `least` snapshots since it was started.
async fn catch_up(cluster: &mut Cluster, away: usize, least: u64) -> Seen {
    let began = Instant::now();
    let api = cluster.api();
    let leader = cluster.leader().await;
    let aim = cluster.metrics(leader).await.get(APPLIED);
    let url = cluster.nodes()[away].url();
    wait::until("the node has caught up", GIVE_UP, async || {
        let metrics = Metrics::of(&api, &url).await?;
        metrics.find(APPLIED).filter(|applied| *applied >= aim)
    })
    .await;
    cluster.nodes_mut()[away].ready().await;
    let took = began.elapsed();
    let late = (took > CATCH_UP_MAX).then(|| format!("a node needed {took:?} to catch up"));
    // The counter changes shortly after the new state becomes visible.
    let installed = wait::until("the node installed a snapshot", COUNTED_MAX, async || {
        let installed = Metrics::of(&api, &url).await?.find(INSTALLED)? as u64;
        (installed >= least).then_some(installed)
    })
    .await;
    Seen {
        counted: vec![("snapshots installed", installed)],
        violations: late.into_iter().collect(),
    }
}

/// Calls `find` repeatedly until it returns a value, but for at most [`BEGIN_MAX`].
async fn look<T>(mut find: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    while began.elapsed() < BEGIN_MAX {
        if let Some(found) = find() {
            return Some(found);
        }
        // sleep: there is no event to wait for, and the state to find lasts only milliseconds
        tokio::time::sleep(LOOK).await;
    }
    None
}

/// Waits for a random time that the seed determines.
async fn moment(step: &Step) {
    let ms = u64::try_from(step.pick(MOMENTS_MS)).unwrap_or_default();
    // sleep: the time of the fault is part of the plan
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

fn snapshots_of(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.nodes()[node].data_dir().join("raft/snapshots")
}

/// Returns the number of log lines with this text.
fn count(log: &Path, what: &str) -> usize {
    let text = fs::read_to_string(log).unwrap_or_default();
    text.matches(what).count()
}

/// Returns the directory of a snapshot that the node has begun and not completed.
fn unfinished(snapshots: &Path) -> Option<PathBuf> {
    let entries = fs::read_dir(snapshots).ok()?;
    let mut paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
    paths.find(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with("new-") && name != INCOMING && !path.join(MANIFEST).exists()
    })
}

/// Returns the received files that have content, and that no snapshot or state shares.
fn new_files(incoming: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(incoming).into_iter().flatten().flatten();
    let is_new = |file: fs::Metadata| file.len() > 0 && file.nlink() == 1;
    let new = entries.filter(|entry| entry.metadata().is_ok_and(is_new));
    new.map(|entry| entry.path()).collect()
}

/// Changes a byte in a file that is not empty, and returns the open file.
fn change_a_byte(path: &Path, step: &Step) -> Option<File> {
    let file = OpenOptions::new().read(true).write(true).open(path).ok()?;
    let (size, mut byte) = (file.metadata().ok()?.len(), [0]);
    let at = u64::from(step.choice) % size;
    file.read_exact_at(&mut byte, at).ok()?;
    file.write_all_at(&[!byte[0]], at).ok()?;
    Some(file)
}
