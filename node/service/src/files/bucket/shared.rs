//! The memory that the tasks and the requests of a node share.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use storage::file_copies::FileCopy;
use types::file::ChunkName;
use types::ids::LogIndex;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    /// Checks that this node reaches the bucket. Only the leader runs the other tasks.
    Check,
    Walk,
    Count,
    Move,
    Delete,
    DeleteAgain,
    List,
    FindLost,
}

#[derive(Default)]
pub(in crate::files) struct Shared {
    /// The last error of each task, and its time. A round without errors removes it.
    pub(super) failures: Mutex<BTreeMap<Task, (Instant, String)>>,
    /// The copy, number and name of a chunk that may be lost. [`Task::Check`] reads it.
    pub(super) unread: Mutex<Option<(FileCopy, u32, ChunkName)>>,
    /// Held from the decision to move a chunk to the cache until it is there.
    pub(super) releasing: Mutex<()>,
    /// The log indexes at which the running backups began.
    backups: Mutex<Vec<Weak<LogIndex>>>,
}

impl Shared {
    /// Registers a backup until the result is dropped.
    pub(super) fn begin_backup(&self, at: LogIndex) -> Arc<LogIndex> {
        let (at, mut all) = (Arc::new(at), self.backups.lock());
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&at));
        at
    }

    pub fn oldest_backup(&self) -> Option<LogIndex> {
        let all = self.backups.lock();
        all.iter().filter_map(Weak::upgrade).map(|at| *at).min()
    }
}
