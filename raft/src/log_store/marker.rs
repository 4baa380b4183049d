//! Keeps the log's marker up to date. The marker is a small file with a lower bound of the durable
//! log and of the vote. It reveals a log that has lost its end.
//!
//! The marker needs an fsync of its own, so a separate thread writes it, at most once in
//! [`LOG_MARKER_INTERVAL_MS`]. It may be behind the log by that time, but never ahead: it is
//! lowered before the log is truncated.

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use storage::marker::{Durable, LogMarker};
use types::ids::{LogIndex, Term};
use types::planted::{self, Bug};

use super::shared::Shared;
use crate::limits::LOG_MARKER_INTERVAL_MS;
use crate::type_config::LogId;

/// The marker file and the thread that writes it. When this is dropped, the thread writes the
/// marker a last time and ends.
pub(super) struct MarkerKeeper {
    keeper: Arc<Keeper>,
    thread: Option<JoinHandle<()>>,
}

struct Keeper {
    /// If both are needed, this is locked before `target`.
    marker: Mutex<LogMarker>,
    target: Mutex<Target>,
    changed: Condvar,
}

/// The values that the marker should get next.
#[derive(Default)]
struct Target {
    durable: DurableEnd,
    /// True while the thread waits for new values, and not for the end of a pause.
    is_awaited: bool,
    stop: bool,
}

/// The last durable entry of the log, and the term of the durable vote.
#[derive(Clone, Copy, Default, PartialEq)]
struct DurableEnd {
    last: Option<LogId>,
    vote_term: Term,
}

/// Planted bugs that the marker would reveal at the next start. The cluster tests should find them
/// instead, so these bugs switch the marker off.
const HIDDEN_BUGS: [Bug; 4] = [
    Bug::AckBeforeSync,
    Bug::CallbackBeforeSync,
    Bug::PointInTimeRecovery,
    Bug::VoteNotSynced,
];

/// The minimum that the log must hold according to its marker.
pub(super) struct Required {
    /// The log must reach at least this entry. None if there is no marker yet, or if it is at entry
    /// 0, with which every log begins.
    pub entry: Option<RequiredEntry>,
    /// The vote's term must be at least this.
    pub vote_term: Term,
}

/// An entry that was durable when the marker was written.
pub(super) struct RequiredEntry {
    pub index: LogIndex,
    pub term: Term,
}

/// Opens the marker file, and returns what it requires of the log.
pub(super) fn open(path: &Path) -> storage::Result<(LogMarker, Required)> {
    let (marker, recorded) = LogMarker::open(path)?;
    let recorded = recorded.unwrap_or_default();
    let entry = (recorded.index > 0).then_some(RequiredEntry {
        index: recorded.index,
        term: recorded.term,
    });
    let vote_term = recorded.vote_term;
    Ok((marker, Required { entry, vote_term }))
}

impl MarkerKeeper {
    /// Starts the thread.
    pub(super) fn start(marker: LogMarker, shared: Arc<Shared>) -> std::io::Result<MarkerKeeper> {
        let keeper = Arc::new(Keeper {
            marker: Mutex::new(marker),
            target: Mutex::default(),
            changed: Condvar::new(),
        });
        let thread = std::thread::Builder::new()
            .name("log-marker".into())
            .spawn({
                let keeper = Arc::clone(&keeper);
                move || keeper.run(&shared)
            })?;
        Ok(MarkerKeeper {
            keeper,
            thread: Some(thread),
        })
    }

    /// Requests a higher marker, which the thread writes soon. The log is durable up to `last`, and
    /// so is a vote in `vote_term`, which is 0 if there was no vote.
    pub(super) fn raise(&self, last: Option<LogId>, vote_term: Term) {
        if HIDDEN_BUGS.into_iter().any(planted::has) {
            return;
        }
        let mut target = self.keeper.target();
        let durable = DurableEnd { last, vote_term };
        let wakes = target.is_awaited && target.durable != durable;
        target.durable = durable;
        drop(target);
        // Every write of the log calls this, so wake the thread only if it waits for a new value.
        if wakes {
            self.keeper.changed.notify_one();
        }
    }

    /// Lowers the marker before the log is truncated after `last`. When this returns, the marker on
    /// the disk is not above `last`. It may be below, because entries before `last` can be in the
    /// same write as the truncation.
    pub(super) fn lower(&self, last: Option<LogId>) -> storage::Result<()> {
        let mut marker = lock(&self.keeper.marker);
        let mut target = self.keeper.target();
        if target.durable.last.map(|id| id.index) > last.map(|id| id.index) {
            target.durable.last = last;
        }
        drop(target);
        let (index, term) = last.map_or((0, 0), |id| (id.index, id.leader_id.term));
        marker.lower(index, term)
    }
}

impl Drop for MarkerKeeper {
    fn drop(&mut self) {
        self.keeper.target().stop = true;
        self.keeper.changed.notify_one();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("log marker thread panicked");
        }
    }
}

impl Keeper {
    fn run(&self, shared: &Shared) {
        let mut recorded = DurableEnd::default();
        loop {
            let mut target = self.target();
            target.is_awaited = true;
            let waiting = |target: &mut Target| !target.stop && target.durable == recorded;
            let mut target = self
                .changed
                .wait_while(target, waiting)
                .unwrap_or_else(PoisonError::into_inner);
            target.is_awaited = false;
            let stop = target.stop;
            drop(target);
            match self.record() {
                Ok(durable) => recorded = durable,
                Err(error) => {
                    tracing::error!(%error, "log marker not written");
                    shared.fail(error.to_string());
                    return;
                }
            }
            if stop {
                return;
            }
            self.pause();
        }
    }

    /// Writes the current target. The marker stays locked from reading the target to writing it, so
    /// that no truncation can happen in between.
    fn record(&self) -> storage::Result<DurableEnd> {
        let mut marker = lock(&self.marker);
        let durable = self.target().durable;
        if durable == DurableEnd::default() {
            return Ok(durable);
        }
        let (index, term) = durable
            .last
            .map_or((0, 0), |id| (id.index, id.leader_id.term));
        marker.record(Durable {
            index,
            term,
            vote_term: durable.vote_term,
        })?;
        Ok(durable)
    }

    /// Waits for [`LOG_MARKER_INTERVAL_MS`], or until the thread has to stop.
    fn pause(&self) {
        let interval = Duration::from_millis(LOG_MARKER_INTERVAL_MS);
        let running = |target: &mut Target| !target.stop;
        drop(
            self.changed
                .wait_timeout_while(self.target(), interval, running)
                .unwrap_or_else(PoisonError::into_inner),
        );
    }

    fn target(&self) -> MutexGuard<'_, Target> {
        lock(&self.target)
    }
}

/// Locks a mutex. Poisoning can be ignored, because each value is changed in one step.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
