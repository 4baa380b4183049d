//! Tells how far the log is archived, so that nodes keep what the archiver still needs.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use storage::keys::meta;
use types::ids::{LogIndex, Version};
use types::schema::BackupRecord;

use crate::clock::Clock;
use crate::limits::ARCHIVER_SILENCE_MAX_MS;
use crate::state_machine::StateStore;

const SILENCE_MAX: Duration = Duration::from_millis(ARCHIVER_SILENCE_MAX_MS);

/// This node's knowledge about the archiver of the log.
pub(crate) struct ArchiverNeeds {
    store: Arc<StateStore>,
    clock: Arc<Clock>,
    /// The entry after which an archiver last asked this node for the log, and when.
    requested: Mutex<Option<(LogIndex, Instant)>>,
}

impl ArchiverNeeds {
    pub(crate) fn new(store: Arc<StateStore>, clock: Arc<Clock>) -> ArchiverNeeds {
        ArchiverNeeds {
            store,
            clock,
            requested: Mutex::new(None),
        }
    }

    /// Records that an archiver asks for the entries after this one.
    pub(crate) fn request(&self, after: LogIndex) {
        let mut requested = self
            .requested
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *requested = Some((after, Instant::now()));
    }

    /// Returns the last entry that is known to be archived, or none if no archiver is active.
    pub(crate) fn archived(&self) -> Option<LogIndex> {
        let requested = *self
            .requested
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let requested = requested.filter(|(_, at)| at.elapsed() < SILENCE_MAX);
        requested
            .map(|(index, _)| index)
            .or_else(|| self.recorded())
    }

    /// Returns the archiver's last report in the state. The archiver may turn to any node next, and
    /// nodes that it has not asked yet have only this record.
    fn recorded(&self) -> Option<LogIndex> {
        let (_, state) = self.store.snapshot();
        // If the state is unreadable, the next write stops this node.
        let stored = state.get(&meta::archive()).ok()??;
        let record: BackupRecord = serde_json::from_slice(Version::split(&stored)?.1).ok()?;
        let age_us = self.clock.wall().saturating_sub(record.finished_at);
        let age = Duration::from_micros(u64::try_from(age_us).unwrap_or(0));
        (age < SILENCE_MAX).then_some(record.log_index)
    }
}
