//! Decides when to take a snapshot, and which log entries to purge after it.

mod leftovers;
mod members;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use types::ids::LogIndex;

use crate::archive::ArchiverNeeds;
use crate::consensus::{Core, read_metrics, wait_for};
use crate::disk::Disk;
use crate::error::Stopped;
use crate::limits::{ARCHIVER_LOG_MAX_BYTES, SNAPSHOT_MAX_AGE_MS};
use crate::log_store::LogHandle;
use crate::options::Retention;

pub(crate) use self::leftovers::discard_leftovers;
pub(crate) use self::members::MemberNeeds;

/// Time between two checks of the log.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which [`take_snapshot`] repeats its request.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Takes a snapshot when the log has grown enough since the last one, or when the last one is old.
/// Then purges log entries that the snapshot contains, down to the limits of `retention`, except
/// those that the archiver or a member still needs. While the disk is full, it takes a snapshot
/// only if that allows a purge, since a snapshot keeps old files on the disk. Returns when the core
/// ends.
///
/// openraft's own policies are switched off, because they count only entries.
pub(crate) async fn run(
    core: Core,
    log: LogHandle,
    disk: watch::Receiver<Disk>,
    (archiver, mut members): (Arc<ArchiverNeeds>, MemberNeeds),
    retention: Retention,
) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut schedule = SnapshotSchedule::new(Instant::now(), retention.snapshot_log_bytes);
    loop {
        interval.tick().await;
        let snapshot = read_metrics(&core, |metrics| metrics.snapshot.map(|log_id| log_id.index));
        let growth = LogGrowth {
            snapshot,
            last: log.last().map(|log_id| log_id.index),
            bytes: log.bytes_after(snapshot),
        };
        let allowed = !disk.borrow().full || snapshot_allows_purge(&core, &log, retention);
        if schedule.is_due(Instant::now(), growth)
            && allowed
            && core.trigger().snapshot().await.is_err()
        {
            return;
        }
        let purged = log.purged().map(|log_id| log_id.index);
        let beyond_bytes = log.last_before(retention.keep_bytes);
        let mut last = purge_to(snapshot, beyond_bytes, retention.keep_entries);
        if last > purged
            && let Some(archived) = archiver.archived()
            && !disk.borrow().full
        {
            last = last.min(log.last_before(ARCHIVER_LOG_MAX_BYTES).max(Some(archived)));
        }
        let max_bytes = members::max_bytes(retention.catch_up_bytes, *disk.borrow());
        if last > purged
            && max_bytes > 0
            && let Some(unneeded) = members.last_unneeded().await
        {
            last = last.min(log.last_before(max_bytes).max(Some(unneeded)));
        }
        if let Some(index) = last.filter(|_| last > purged) {
            if core.trigger().purge_log(index).await.is_err() {
                return;
            }
            members.give_up(index);
        }
    }
}

/// Takes a snapshot that contains at least the entries up to `wanted`, and returns its last entry.
pub(crate) async fn take_snapshot(core: &Core, wanted: LogIndex) -> Result<LogIndex, Stopped> {
    loop {
        trigger_snapshot(core).await?;
        let taken = wait_for(core, |metrics| {
            let snapshot = metrics.snapshot.map(|log_id| log_id.index);
            snapshot.filter(|index| *index >= wanted)
        });
        // The core ignores the request while it builds a snapshot, which may have started before
        // `wanted` was applied. So ask again after a while.
        if let Ok(taken) = tokio::time::timeout(SNAPSHOT_RETRY_INTERVAL, taken).await {
            return taken;
        }
    }
}

/// Requests a snapshot and returns at once. Has no effect while one is being built.
pub(crate) async fn trigger_snapshot(core: &Core) -> Result<(), Stopped> {
    core.trigger().snapshot().await.map_err(|_| Stopped)
}

/// The last entry to purge, which is always in the snapshot. An entry is purged if more than
/// `keep_entries` entries of the snapshot follow it, or if the log is too large with it.
/// `beyond_bytes` is the last entry that makes the log too large.
fn purge_to(
    snapshot: Option<LogIndex>,
    beyond_bytes: Option<LogIndex>,
    keep_entries: u64,
) -> Option<LogIndex> {
    let beyond_entries = snapshot.and_then(|snapshot| snapshot.checked_sub(keep_entries));
    beyond_entries.max(beyond_bytes.min(snapshot))
}

/// Returns true if log entries could be purged after a snapshot of the current state.
pub(crate) fn snapshot_allows_purge(core: &Core, log: &LogHandle, retention: Retention) -> bool {
    let applied = read_metrics(core, |metrics| {
        metrics.last_applied.map(|log_id| log_id.index)
    });
    let kept_from = applied.unwrap_or(0).saturating_sub(retention.keep_entries);
    kept_from > log.purged().map_or(0, |log_id| log_id.index)
}

/// The growth of the log since the last snapshot.
#[derive(Clone, Copy)]
struct LogGrowth {
    /// The last entry in the snapshot.
    snapshot: Option<LogIndex>,
    /// The last entry in the log.
    last: Option<LogIndex>,
    /// Bytes of the entries after the snapshot.
    bytes: u64,
}

/// Decides whether a snapshot is due.
struct SnapshotSchedule {
    /// Log growth that makes a snapshot due.
    max_bytes: u64,
    snapshot: Option<LogIndex>,
    /// Time at which `snapshot` was first seen, or at which the process started.
    since: Instant,
}

impl SnapshotSchedule {
    fn new(now: Instant, max_bytes: u64) -> SnapshotSchedule {
        SnapshotSchedule {
            max_bytes,
            snapshot: None,
            since: now,
        }
    }

    fn is_due(&mut self, now: Instant, growth: LogGrowth) -> bool {
        if self.snapshot != growth.snapshot {
            (self.snapshot, self.since) = (growth.snapshot, now);
        }
        let old = now.duration_since(self.since) >= Duration::from_millis(SNAPSHOT_MAX_AGE_MS);
        growth.bytes >= self.max_bytes || (old && growth.last > growth.snapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_BYTES: u64 = 1_000;

    #[test]
    fn entries_in_the_snapshot_are_purged_beyond_the_limits() {
        assert_eq!(purge_to(None, Some(50), 10), None);
        assert_eq!(purge_to(Some(100), None, 200), None);
        assert_eq!(purge_to(Some(100), None, 30), Some(70));
        assert_eq!(purge_to(Some(100), Some(50), 30), Some(70));
        assert_eq!(purge_to(Some(100), Some(80), 30), Some(80));
        assert_eq!(purge_to(Some(100), Some(180), 30), Some(100));
    }

    #[test]
    fn a_snapshot_is_due_by_bytes_or_by_age() {
        let start = Instant::now();
        let hours = |hours: u64| start + Duration::from_millis(hours * SNAPSHOT_MAX_AGE_MS);
        let mut schedule = SnapshotSchedule::new(start, MAX_BYTES);
        let growth = |snapshot, last, bytes| LogGrowth {
            snapshot,
            last,
            bytes,
        };
        assert!(!schedule.is_due(start, growth(None, Some(5), 100)));
        assert!(schedule.is_due(start, growth(None, Some(5), MAX_BYTES)));
        assert!(
            schedule.is_due(hours(1), growth(None, Some(5), 100)),
            "by age"
        );
        // After it was taken, the next one is due when it is old and new entries exist.
        assert!(!schedule.is_due(hours(1), growth(Some(5), Some(9), 100)));
        assert!(!schedule.is_due(hours(9), growth(Some(5), Some(5), 100)));
        assert!(schedule.is_due(hours(9), growth(Some(5), Some(6), 100)));
    }
}
