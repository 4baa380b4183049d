//! Applies committed entries to the state.
//!
//! - [`machine`] is the only thread that changes the state.
//! - [`store`] holds the state for readers, in the directories of [`generation`].
//! - [`digests`] are compared between nodes.
//! - [`recent`] remembers the latest requests.
//! - [`topic_watch`] notifies consumers.
//!
//! Rules:
//! - Entries are applied in runs of at most [`APPLY_RUN_MAX_ENTRIES`] and [`APPLY_RUN_MAX_BYTES`].
//!   Each run is one batch, which also stores the position of the state in the log.
//! - A run is applied once this node's own log is durable up to its end. Other nodes can commit an
//!   entry earlier, but after a crash the state must not be ahead of the log.
//!
//! The state has no write-ahead log. After a crash it has the content of its last flush, and
//! openraft applies the later entries again, up to the committed position in the log. The log is
//! purged only below a snapshot, and a snapshot is taken of a flushed state.

mod counters;
mod digests;
mod generation;
mod key_watch;
mod machine;
mod recent;
mod store;
mod topic_watch;

use std::io;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use futures::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::{mpsc, oneshot, watch};
use types::ids::LogIndex;

use crate::limits::{APPLY_RUN_MAX_BYTES, APPLY_RUN_MAX_ENTRIES};

pub use self::counters::ApplyCounters;
pub use self::digests::{DigestMark, Digests};
pub use self::key_watch::KeyWatch;
pub use self::machine::StateMachineError;
pub use self::recent::RequestId;
pub(crate) use self::store::StateCopy;
pub use self::store::StateStore;

use self::counters::Counters;
use self::machine::{CommittedEntry, Job, Machine};
use crate::apply::ApplyFailure;
use crate::codec;
use crate::error::Fatal;
use crate::snapshot::{Snapshot, SnapshotDir};
use crate::type_config::{LogId, SnapshotMeta, StoredMembership, TypeConfig};

/// The state machine as openraft uses it. openraft makes one call at a time.
pub struct StateMachine {
    store: Arc<StateStore>,
    counters: Arc<Counters>,
    failure: Arc<OnceLock<Fatal>>,
    durable_end: watch::Receiver<LogIndex>,
    /// None only while the state machine is dropped.
    jobs: Option<mpsc::Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

/// A handle of the state machine for the rest of the node. Cheap to clone.
#[derive(Clone)]
pub struct StateHandle {
    store: Arc<StateStore>,
    counters: Arc<Counters>,
    failure: Arc<OnceLock<Fatal>>,
}

impl StateHandle {
    /// The state.
    pub fn store(&self) -> &Arc<StateStore> {
        &self.store
    }

    /// Applied entries and snapshots since the process started.
    pub fn counters(&self) -> ApplyCounters {
        self.counters.read()
    }

    /// The reason why an entry could not be applied or a snapshot could not be installed, if so.
    pub(crate) fn failure(&self) -> Option<Fatal> {
        self.failure.get().cloned()
    }

    /// Same as [`StateHandle::failure`], but only for an entry. The core would blame the storage
    /// for it, and name the last entry of the run.
    pub(crate) fn poisoned(&self) -> Option<Fatal> {
        self.failure()
            .filter(|fatal| matches!(fatal, Fatal::Poisoned { .. }))
    }
}

impl StateMachine {
    /// Starts the thread that applies to `store`. `durable_end` is the log's
    /// [`crate::log_store::LogHandle::durable_end`].
    pub fn start(
        store: Arc<StateStore>,
        durable_end: watch::Receiver<LogIndex>,
    ) -> io::Result<StateMachine> {
        let counters = Arc::new(Counters::default());
        let machine = Machine::new(Arc::clone(&store), Arc::clone(&counters));
        let (jobs, queue) = mpsc::channel(1);
        let thread = std::thread::Builder::new()
            .name("apply".into())
            .spawn(move || machine.run(queue))?;
        Ok(StateMachine {
            store,
            counters,
            failure: Arc::default(),
            durable_end,
            jobs: Some(jobs),
            thread: Some(thread),
        })
    }

    /// A handle through which the rest of the node reads the state.
    pub fn handle(&self) -> StateHandle {
        StateHandle {
            store: Arc::clone(&self.store),
            counters: Arc::clone(&self.counters),
            failure: Arc::clone(&self.failure),
        }
    }

    /// Waits until the log is durable up to the end of the run, and applies it.
    async fn apply_run(&mut self, run: Vec<CommittedEntry>) -> Result<(), StateMachineError> {
        let Some((last, _)) = run.last() else {
            return Ok(());
        };
        let last = last.log_id.index;
        self.durable_end
            .wait_for(|end| *end > last)
            .await
            .map_err(|_closed| StateMachineError::LogStopped(last))?;
        self.send(|done| Job::Apply { run, done }).await
    }

    /// Sends a job to the thread, and waits for its result.
    async fn send(&self, job: impl FnOnce(machine::Done) -> Job) -> Result<(), StateMachineError> {
        let (done, finished) = oneshot::channel();
        let jobs = self.jobs.as_ref().ok_or(StateMachineError::Stopped)?;
        jobs.send(job(done))
            .await
            .map_err(|_closed| StateMachineError::Stopped)?;
        let result = finished.await.unwrap_or(Err(StateMachineError::Stopped));
        result.inspect_err(|error| {
            self.failure.get_or_init(|| match *error {
                StateMachineError::Apply(ApplyFailure::Poisoned { index, .. }) => {
                    let message = error.to_string();
                    Fatal::Poisoned { index, message }
                }
                _ => Fatal::Storage(error.to_string()),
            });
        })
    }
}

impl Drop for StateMachine {
    /// Waits until the thread has ended, so that the engine can be opened again.
    fn drop(&mut self) {
        self.jobs = None;
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("apply thread panicked");
        }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let applied = self.store.applied();
        Ok((applied.last, applied.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let (mut run, mut bytes) = (Vec::new(), 0);
        while let Some(item) = entries.next().await {
            let item = item?;
            let item_bytes = codec::encoded_len(&item.0);
            let full =
                run.len() >= APPLY_RUN_MAX_ENTRIES || bytes + item_bytes > APPLY_RUN_MAX_BYTES;
            if full {
                self.apply_run(std::mem::take(&mut run))
                    .await
                    .map_err(io::Error::other)?;
                bytes = 0;
            }
            bytes += item_bytes;
            run.push(item);
        }
        self.apply_run(run).await.map_err(io::Error::other)
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<SnapshotBuilder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            store: Arc::clone(&self.store),
            counters: Arc::clone(&self.counters),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotDir,
    ) -> io::Result<()> {
        let meta = meta.clone();
        self.send(|done| Job::Install {
            meta,
            snapshot,
            done,
        })
        .await
        .map_err(io::Error::other)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let Some(snapshot) = self.store.snapshots().current() else {
            return Ok(None);
        };
        let meta = snapshot.meta().map_err(io::Error::other)?;
        Ok(Some(Snapshot { meta, snapshot }))
    }
}

/// Takes a snapshot on a separate thread, while entries continue to be applied.
pub struct SnapshotBuilder {
    store: Arc<StateStore>,
    counters: Arc<Counters>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotDir;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let store = Arc::clone(&self.store);
        let snapshot = tokio::task::spawn_blocking(move || store.build_snapshot())
            .await
            .map_err(io::Error::other)?
            .map_err(io::Error::other)?;
        self.counters.count_snapshot_built();
        Ok(snapshot)
    }
}
