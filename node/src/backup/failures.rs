//! Counts the failures of scheduled backups, and reports those that last to `duet cluster doctor`.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::Report;
use tokio::sync::watch;

/// Work that is repeated after a failure.
#[derive(Clone, Copy, Debug)]
pub enum Task {
    Backup,
    Archive,
}

/// The failures since this process started.
#[derive(Debug, Default)]
pub struct Failures {
    count: AtomicU64,
    report: watch::Sender<Report>,
}

impl Failures {
    /// Creates a counter that writes the last failure of each task to `report`.
    pub fn new(report: watch::Sender<Report>) -> Failures {
        Failures {
            count: AtomicU64::new(0),
            report,
        }
    }

    /// Returns the number of failures.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Counts a failure, and reports it until [`Failures::clear`] is called.
    pub fn add(&self, task: Task, error: impl Display) {
        self.count.fetch_add(1, Ordering::Relaxed);
        self.set(task, Some(error.to_string()));
    }

    /// Ends the report of a failure, because the task has succeeded or another node runs it.
    pub fn clear(&self, task: Task) {
        self.set(task, None);
    }

    fn set(&self, task: Task, failure: Option<String>) {
        self.report.send_modify(|report| match task {
            Task::Backup => report.backup_failure = failure,
            Task::Archive => report.archive_failure = failure,
        });
    }
}
