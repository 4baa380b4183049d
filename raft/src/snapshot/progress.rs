//! Tracks the attempts to receive a snapshot. Only the latest one may continue, so a new leader
//! never waits for the connection of an old one to time out.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prost::Message;

use super::{Result, SnapshotError};

/// The progress of a node that receives a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SnapshotProgress {
    /// Bytes of the snapshot that the node has, including the files that it had before.
    #[prost(uint64, tag = "1")]
    pub bytes: u64,
    /// Size of the snapshot.
    #[prost(uint64, tag = "2")]
    pub total_bytes: u64,
    /// True once all files have arrived.
    #[prost(bool, tag = "3")]
    pub installing: bool,
    /// Number of disk operations so far. It also grows while files are checked or removed.
    #[prost(uint64, tag = "4")]
    pub steps: u64,
}

/// The latest attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latest {
    pub number: u64,
    /// None after its end.
    pub progress: Option<SnapshotProgress>,
}

/// The attempts of one node. Cheap to clone, and never waits for the disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Attempts(Arc<Mutex<Latest>>);

impl Attempts {
    /// Begins an attempt, which interrupts all earlier ones.
    pub(super) fn begin(&self, total_bytes: u64) -> Attempt {
        let mut latest = self.lock();
        latest.number += 1;
        latest.progress = Some(SnapshotProgress {
            total_bytes,
            ..SnapshotProgress::default()
        });
        Attempt {
            attempts: self.clone(),
            number: latest.number,
        }
    }

    pub(super) fn latest(&self) -> Latest {
        *self.lock()
    }

    fn lock(&self) -> MutexGuard<'_, Latest> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One attempt. The node's status shows it until it is dropped.
#[derive(Debug)]
pub(crate) struct Attempt {
    attempts: Attempts,
    number: u64,
}

impl Attempt {
    /// Counts a step that adds `bytes` of the snapshot.
    ///
    /// # Errors
    /// [`SnapshotError::Interrupted`] if a later attempt has begun.
    pub(super) fn step(&self, bytes: u64) -> Result<()> {
        self.update(|progress| {
            progress.bytes += bytes;
            progress.steps += 1;
        })
    }

    /// Records that all files have arrived. Fails as [`Attempt::step`] does.
    pub(super) fn begin_install(&self) -> Result<()> {
        self.update(|progress| progress.installing = true)
    }

    fn update(&self, change: impl FnOnce(&mut SnapshotProgress)) -> Result<()> {
        let mut latest = self.attempts.lock();
        let is_latest = latest.number == self.number;
        let progress = latest.progress.as_mut().filter(|_| is_latest);
        progress.map(change).ok_or(SnapshotError::Interrupted)
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        let mut latest = self.attempts.lock();
        if latest.number == self.number {
            latest.progress = None;
        }
    }
}
