//! A handle through which the rest of the node looks at the log.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use types::ids::LogIndex;

use super::reader::{IfPurged, LogReader};
use super::shared::{LogCounters, Shared};
use crate::type_config::{LogEntry, LogId, Vote};

/// Reads the log's positions and counters. Cheap to clone.
#[derive(Clone)]
pub struct LogHandle {
    pub(super) shared: Arc<Shared>,
    pub(super) durable_end: watch::Receiver<LogIndex>,
    pub(super) is_dropped: watch::Receiver<bool>,
}

impl LogHandle {
    /// The entries after `index` that are in memory, committed or not.
    #[cfg(feature = "planted")]
    pub(crate) fn entries_after(&self, index: LogIndex) -> Vec<LogEntry> {
        let memory = self.shared.memory();
        memory.plan(index + 1, u64::MAX, usize::MAX).tail
    }

    /// Returns the first entries from index `start` to before `end`, up to about `max_bytes`.
    /// Returns nothing if the entry at `start` was purged. Blocks on the disk.
    pub(crate) fn entries(
        &self,
        start: LogIndex,
        end: LogIndex,
        max_bytes: usize,
    ) -> io::Result<Vec<LogEntry>> {
        let shared = Arc::clone(&self.shared);
        LogReader { shared }.read(start, end, max_bytes, IfPurged::ReturnNothing)
    }

    /// Follows the first index that is not durable on this node. The channel closes when the log's
    /// writer ends: with the store, or after a failed write.
    pub fn durable_end(&self) -> watch::Receiver<LogIndex> {
        self.durable_end.clone()
    }

    /// Waits until the drop of the store begins. The writer thread may still be running then.
    pub async fn dropped(&self) {
        let mut is_dropped = self.is_dropped.clone();
        // An error means that the store does not exist any more.
        drop(is_dropped.wait_for(|is_dropped| *is_dropped).await);
    }

    /// Duration of the current write so far; zero while nothing is written.
    pub(crate) fn current_write_duration(&self) -> Duration {
        self.shared.write_timer.elapsed()
    }

    /// Writes since the process started.
    pub fn counters(&self) -> LogCounters {
        self.shared.counters.read()
    }

    /// Memory and files of the log's engine.
    pub(crate) fn usage(&self) -> storage::Result<storage::Usage> {
        self.shared.engine.usage()
    }

    /// Frees the disk space of purged entries. Blocks on the disk.
    pub(crate) fn reclaim(&self) -> storage::Result<()> {
        self.shared.engine.reclaim()
    }

    /// Bytes of the entries after `index`, or of all entries without an index. Overestimated by up
    /// to 64 KiB.
    pub fn bytes_after(&self, index: Option<LogIndex>) -> u64 {
        self.shared.memory().bytes_after(index)
    }

    /// The last entry that can be purged if about `bytes` of the entries after it must stay. Up to
    /// 64 KiB less may stay. None if the whole log is not larger than `bytes`.
    pub fn last_before(&self, bytes: u64) -> Option<LogIndex> {
        self.shared.memory().last_before(bytes)
    }

    /// The last entry, durable or not. If the log is empty, the last purged entry.
    pub fn last(&self) -> Option<LogId> {
        self.shared.memory().last
    }

    /// The last vote of this node.
    pub fn vote(&self) -> Option<Vote> {
        self.shared.memory().vote
    }

    /// The last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.shared.memory().purged
    }

    /// The reason why the log can no longer be written, if so.
    pub fn failure(&self) -> Option<&str> {
        self.shared.failure()
    }
}
