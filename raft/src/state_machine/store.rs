//! Holds the state for readers. They always see it as of one entry, never half applied.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError, RwLock};
use std::{fs, io};

use storage::{Batch, Engine, Op, Snapshot};
use tokio::sync::watch;
use types::ids::LogIndex;
use types::planted::{self, CrashPoint};

use super::digests::Digests;
use super::generation::{Generation, PinnedSnapshot};
use super::key_watch::KeyWatches;
use super::recent::RecentRequests;
use super::topic_watch::TopicWatches;
use crate::applied::AppliedState;
use crate::engines::OpenEngine;
use crate::log_store::LogHandle;
use crate::snapshot::{
    Result, Snapshot as RaftSnapshot, SnapshotDir, SnapshotError, SnapshotStore,
};
use crate::type_config::{LogId, SnapshotMeta};

/// Number of responses to the leader after which it can report commits later, if nobody has waited
/// for an entry to be applied meanwhile. So very few of the late reports can delay anybody.
const RESPONSES_WITHOUT_WAIT: u64 = if cfg!(test) { 10 } else { 1_000 };

/// The state database. One thread writes to it; any number of threads read.
pub struct StateStore {
    dir: PathBuf,
    open: OpenEngine,
    current: RwLock<Current>,
    applied_index: watch::Sender<LogIndex>,
    topics: TopicWatches,
    keys: KeyWatches,
    snapshots: SnapshotStore,
    recent: RecentRequests,
    digests: Digests,
    /// Number of responses to the leader since somebody last waited for an entry to be applied.
    responses_since_wait: AtomicU64,
    #[cfg(test)]
    pub(crate) corruption: AtomicU64,
}

/// Exists while the engine has a part of a run's changes. No snapshot is built meanwhile.
pub(super) struct EarlyWrites<'a> {
    _exclusive: MutexGuard<'a, ()>,
}

/// A copy of the state that shares its table files. It does not outlive a crash, and is removed
/// when it is dropped.
pub(crate) struct StateCopy(Generation);

impl StateCopy {
    /// The engine of the copy. It must not be used after the copy was dropped.
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.0.engine)
    }
}

struct Current {
    generation: Arc<Generation>,
    applied: Arc<AppliedState>,
    /// A snapshot of the state after the entry `applied`.
    snapshot: Arc<dyn Snapshot>,
}

impl StateStore {
    /// Opens the state and the snapshots in `data_dir`, or creates them. After a crash, the state
    /// has the content of its last flush.
    ///
    /// # Errors
    /// [`storage::Error::Corrupt`] if files are damaged, or if this state was marked as diverged.
    pub fn open(data_dir: &Path, open: OpenEngine) -> Result<StateStore> {
        let dir = data_dir.join("state");
        if let Ok(what) = fs::read_to_string(diverged_file(&dir)) {
            return Err(storage::Error::Corrupt { what }.into());
        }
        let current = Current::of(Generation::open_current(&dir, &open)?)?;
        let (applied_index, _) = watch::channel(current.applied.index());
        let recent = RecentRequests::new(current.applied.index());
        let snapshots = SnapshotStore::open(&data_dir.join("snapshots"))?;
        Ok(StateStore {
            dir,
            open,
            current: RwLock::new(current),
            applied_index,
            topics: TopicWatches::default(),
            keys: KeyWatches::default(),
            snapshots,
            recent,
            digests: Digests::default(),
            responses_since_wait: AtomicU64::new(0),
            #[cfg(test)]
            corruption: AtomicU64::new(0),
        })
    }

    /// Checks that `log` begins where the state ends or earlier, and that the state is not ahead of
    /// the log.
    ///
    /// # Errors
    /// [`storage::Error::Corrupt`] if entries were purged that neither the state nor the current
    /// snapshot contains, or if the log ends before the state and so has lost its end.
    pub fn check_reaches(&self, log: &LogHandle) -> Result<()> {
        let applied = self.applied().last;
        if let Some(applied) = applied {
            self.check_log_end(applied, log)?;
        }
        let Some(purged) = log.purged() else {
            return Ok(());
        };
        let snapshot = self
            .snapshots
            .current()
            .map(|snapshot| snapshot.meta())
            .transpose()?;
        let reached = applied.max(snapshot.and_then(|meta| meta.last_log_id));
        if reached.is_some_and(|reached| reached.index >= purged.index) {
            return Ok(());
        }
        let ends = reached.map_or("is empty".into(), |id| {
            format!("ends at entry {}", id.index)
        });
        let what = format!(
            "the log begins after entry {} but the state {ends}: the state was lost",
            purged.index
        );
        Err(storage::Error::Corrupt { what }.into())
    }

    /// Checks that the log has not lost its end. Entries are applied only once they are durable in
    /// the log, so the state is never ahead of it. The exception is a state that was just installed
    /// from a snapshot: after a crash, its log may not be purged yet. Then no entry was applied to
    /// that state.
    fn check_log_end(&self, applied: LogId, log: &LogHandle) -> Result<()> {
        let installed = self.read(|current| current.generation.installed);
        let ends = match (log.vote(), log.last()) {
            // A node stores a vote before it applies an entry or accepts a snapshot.
            (None, _) => "is gone, and with it the votes of this node".into(),
            (_, Some(last)) if last.index >= applied.index => return Ok(()),
            _ if installed == Some(applied) => return Ok(()),
            (_, Some(last)) => format!("ends at entry {}", last.index),
            (_, None) => "has no entries".into(),
        };
        let what = format!(
            "the state holds entry {} but the log {ends}: the log lost its end. This node must \
             not vote again",
            applied.index
        );
        Err(storage::Error::Corrupt { what }.into())
    }

    /// The index of the last applied entry, and a snapshot of the state after it. The snapshot
    /// stays valid when the state is replaced.
    pub fn snapshot(&self) -> (LogIndex, Arc<dyn Snapshot>) {
        self.read(|current| (current.applied.index(), Arc::clone(&current.snapshot)))
    }

    /// The position of the state in the log.
    pub fn applied(&self) -> Arc<AppliedState> {
        self.read(|current| Arc::clone(&current.applied))
    }

    /// Follows the index of the last applied entry. [`StateStore::snapshot`] includes the entry by
    /// then.
    pub fn applied_index(&self) -> watch::Receiver<LogIndex> {
        self.applied_index.subscribe()
    }

    /// Notifications about topics. They are sent once [`StateStore::snapshot`] shows the change.
    pub fn topics(&self) -> &TopicWatches {
        &self.topics
    }

    /// Notifications about keys. They are sent once [`StateStore::snapshot`] shows the change.
    pub fn keys(&self) -> &KeyWatches {
        &self.keys
    }

    /// Records that somebody waits for an entry to be applied.
    pub(crate) fn record_wait(&self) {
        self.responses_since_wait.store(0, Ordering::Relaxed);
    }

    /// Returns true if probably nobody waits for the next entries to be applied on this node. Must
    /// be called once for each response to the leader.
    pub(crate) fn commits_can_wait(&self) -> bool {
        let responses = self.responses_since_wait.fetch_add(1, Ordering::Relaxed);
        responses >= RESPONSES_WITHOUT_WAIT
            && !self.topics.has_receivers()
            && !self.keys.has_receivers()
    }

    /// The requests that were applied recently.
    pub fn recent(&self) -> &RecentRequests {
        &self.recent
    }

    /// The digests of the state at the latest marked entries.
    pub fn digests(&self) -> &Digests {
        &self.digests
    }

    /// The digest of the state after the entry `index`. Known for the last applied entry and for
    /// the latest marked ones.
    pub fn digest_at(&self, index: LogIndex) -> Option<u64> {
        let applied = self.applied();
        let last = (applied.index() == index).then_some(applied.digest);
        last.or_else(|| self.digests.at(index))
    }

    /// Marks this state as diverged from the majority's, for the reason `why`. Later starts refuse
    /// to open it.
    pub(super) fn mark_diverged(&self, why: &str) -> io::Result<()> {
        let mut file = fs::File::create(diverged_file(&self.dir))?;
        file.write_all(why.as_bytes())?;
        file.sync_all()
    }

    /// The node's snapshots.
    pub fn snapshots(&self) -> &SnapshotStore {
        &self.snapshots
    }

    /// Memory and files of the state's engine.
    pub(crate) fn usage(&self) -> storage::Result<storage::Usage> {
        let generation = self.read(|current| Arc::clone(&current.generation));
        generation.engine.usage()
    }

    /// The state's engine. Only a restore writes to it directly; all other changes are log entries.
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        self.read(|current| Arc::clone(&current.generation.engine))
    }

    /// The data directory, which also holds the log and the snapshots.
    pub(crate) fn data_dir(&self) -> &Path {
        self.dir.parent().unwrap_or(&self.dir)
    }

    /// Flushes the state to the disk. Blocks on the disk.
    pub fn flush(&self) -> storage::Result<()> {
        let generation = self.read(|current| Arc::clone(&current.generation));
        generation.engine.flush()
    }

    /// Takes a snapshot of the current state. Blocks on the disk.
    pub fn build_snapshot(&self) -> Result<RaftSnapshot> {
        let _exclusive = self.snapshots.exclusive();
        let generation = self.read(|current| Arc::clone(&current.generation));
        self.snapshots
            .build_exclusively(generation.engine.as_ref(), &self.open)
    }

    /// Copies the state of a stopped node. Blocks on the disk.
    pub(crate) fn copy(&self) -> Result<StateCopy> {
        let generation = self.read(|current| Arc::clone(&current.generation));
        generation.copy(&self.dir, &self.open).map(StateCopy)
    }

    /// Makes a copy the state and the snapshot of a stopped node. The copy must be at a later
    /// entry than both. A crash leaves either the old or the new state. Blocks on the disk.
    pub(crate) fn replace_with(&self, copy: StateCopy) -> Result<()> {
        self.snapshots.build(copy.0.engine.as_ref(), &self.open)?;
        // The new state gets the directory of the copy.
        drop(copy);
        self.reach_snapshot()
    }

    /// Installs the snapshot of a stopped node if it is ahead of the state, as the node's start
    /// would. Blocks on the disk.
    pub(crate) fn reach_snapshot(&self) -> Result<()> {
        let Some(snapshot) = self.snapshots.current() else {
            return Ok(());
        };
        let meta = snapshot.meta()?;
        if meta.last_log_id > self.applied().last {
            self.install(&meta, &snapshot)?;
        }
        Ok(())
    }

    /// Writes the changes of a run before its end. Readers do not see them, and a crash undoes
    /// them, until [`StateStore::commit`] gets `early`.
    pub(super) fn write_early<'a>(
        &'a self,
        early: &mut Option<EarlyWrites<'a>>,
        batch: &mut Batch,
    ) -> storage::Result<()> {
        let generation = self.read(|current| Arc::clone(&current.generation));
        if early.is_none() {
            let _exclusive = self.snapshots.exclusive();
            generation.point_to_copy(&self.dir).map_err(of_storage)?;
            *early = Some(EarlyWrites { _exclusive });
        }
        let engine = &generation.engine;
        engine.write(&batch.take_ops(), storage::Durability::Flushed)?;
        batch.rebase(engine.snapshot());
        Ok(())
    }

    /// Writes the changes of a run, which ends at `applied`, in one batch, and shows them to
    /// readers.
    pub(super) fn commit(
        &self,
        ops: &[Op],
        applied: AppliedState,
        early: Option<EarlyWrites<'_>>,
    ) -> storage::Result<()> {
        let generation = self.read(|current| Arc::clone(&current.generation));
        #[cfg(not(feature = "planted"))]
        generation.engine.write(ops, storage::Durability::Flushed)?;
        #[cfg(feature = "planted")]
        crate::planted::write(generation.engine.as_ref(), ops)?;
        if early.is_some() {
            generation.point_back(&self.dir).map_err(of_storage)?;
        }
        let index = applied.index();
        self.show(Current::at(generation, applied));
        if early.is_some() {
            self.topics.notify_all(index);
            self.keys.notify_all();
        } else {
            self.topics.notify(ops, index);
            self.keys.notify(ops);
        }
        Ok(())
    }

    /// Replaces the state with a snapshot, which also becomes the current snapshot. Both changes
    /// are durable when this returns. It is fast even for a large snapshot: its tables are
    /// hard-linked, and its bytes were checked against the manifest when they arrived.
    ///
    /// A crash in the middle leaves either the old or the new state. The current snapshot is
    /// replaced first: when a node starts with a snapshot ahead of its state, openraft installs it.
    /// In the other order, the node could be left with a snapshot that ends before its log begins,
    /// which helps no follower.
    pub(super) fn install(&self, meta: &SnapshotMeta, snapshot: &SnapshotDir) -> Result<()> {
        let _exclusive = self.snapshots.exclusive();
        snapshot.verify()?;
        let old = self.read(|current| Arc::clone(&current.generation));
        let generation =
            Generation::from_snapshot(&self.dir, old.number + 1, snapshot, &self.open)?;
        #[cfg(feature = "planted")]
        crate::planted::leave_out(generation.engine.as_ref())?;
        let current = Current::of(generation)?;
        if current.applied.last != meta.last_log_id
            || current.applied.membership != meta.last_membership
        {
            let what = format!("it ends at entry {:?}, not at {meta}", current.applied.last);
            return Err(SnapshotError::Damaged(what));
        }
        self.snapshots.adopt(snapshot)?;
        planted::crash_at(CrashPoint::MidInstall);
        current.generation.point_to(&self.dir)?;
        planted::crash_at(CrashPoint::AfterInstall);
        let index = current.applied.index();
        self.show(current);
        self.topics.notify_all(index);
        self.keys.notify_all();
        old.mark_replaced();
        Ok(())
    }

    fn show(&self, current: Current) {
        let index = current.applied.index();
        let old = {
            let mut shown = self.current.write().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *shown, current)
        };
        self.applied_index.send_replace(index);
        // Drop it outside of the lock, because closing an engine takes time.
        drop(old);
    }

    fn read<T>(&self, look: impl FnOnce(&Current) -> T) -> T {
        // Poisoning can be ignored, because the value is replaced in one step.
        look(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }
}

fn of_storage(error: SnapshotError) -> storage::Error {
    storage::Error::Io {
        operation: "write",
        message: error.to_string(),
    }
}

/// A file that exists if the state next to it has diverged. It holds the reason.
fn diverged_file(state: &Path) -> PathBuf {
    state.with_file_name("diverged")
}

impl Current {
    /// The current state in an engine that was just opened.
    fn of(generation: Generation) -> storage::Result<Current> {
        let applied = AppliedState::load(generation.engine.snapshot().as_ref())?;
        Ok(Current::at(Arc::new(generation), applied))
    }

    /// The current state in an engine, which ends at `applied`.
    fn at(generation: Arc<Generation>, applied: AppliedState) -> Current {
        let snapshot = Arc::new(PinnedSnapshot {
            snapshot: generation.engine.snapshot(),
            _generation: Arc::clone(&generation),
        });
        Current {
            generation,
            applied: Arc::new(applied),
            snapshot,
        }
    }
}
