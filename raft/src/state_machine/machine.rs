//! The thread that applies entries to the state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Instant;

use openraft::storage::ApplyResponder;
use raft_apply::limits::APPLY_MEMORY_MAX_BYTES;
use storage::Batch;
use storage::keys::meta;
use tokio::sync::{mpsc, oneshot};
use types::command::{CommandKind, CompareDigest, Entry};
use types::ids::{LogIndex, NodeId};
use types::outcome::Outcome;

use super::counters::Counters;
use super::digests::{DigestMark, Digests};
use super::recent::RequestId;
use super::store::StateStore;
use crate::applied::AppliedState;
use crate::apply::{self, ApplyFailure, WriteEarly};
use crate::snapshot::{SnapshotDir, SnapshotError};
use crate::type_config::{
    LogEntry, LogId, Outcomes, Payload, SnapshotMeta, StoredMembership, TypeConfig,
};

/// The error that stopped the state machine. The process has to exit.
#[derive(Debug, thiserror::Error)]
pub enum StateMachineError {
    /// This node cannot apply an entry.
    #[error(transparent)]
    Apply(#[from] ApplyFailure),
    /// The state's engine failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// A snapshot could not be built or installed.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The log has stopped, so this entry will never be durable.
    #[error("the log has stopped before entry {0} was durable")]
    LogStopped(LogIndex),
    /// The thread ended because of an earlier error.
    #[error("the state machine has stopped")]
    Stopped,
}

/// An entry, with the channel for its outcomes if a caller on this node waits for them.
pub(super) type CommittedEntry = (LogEntry, Option<ApplyResponder<TypeConfig>>);

/// A job for the thread that applies entries.
pub(super) enum Job {
    /// Apply these entries in one batch.
    Apply {
        run: Vec<CommittedEntry>,
        done: Done,
    },
    /// Replace the state with a snapshot.
    Install {
        meta: SnapshotMeta,
        snapshot: SnapshotDir,
        done: Done,
    },
}

/// Receives the result of a job.
pub(super) type Done = oneshot::Sender<Result<(), StateMachineError>>;

/// The state of the thread that applies entries.
pub(super) struct Machine {
    store: Arc<StateStore>,
    counters: Arc<Counters>,
    applied: AppliedState,
    members: BTreeSet<NodeId>,
    /// Digest marks of the run that is being applied.
    marks: Vec<DigestMark>,
}

impl Machine {
    pub(super) fn new(store: Arc<StateStore>, counters: Arc<Counters>) -> Machine {
        let applied = AppliedState::clone(&store.applied());
        let members = applied.members();
        Machine {
            store,
            counters,
            applied,
            members,
            marks: Vec::new(),
        }
    }

    /// Runs until the state machine is dropped, or until a job fails. After a failure, the values
    /// in memory may differ from those in the state, so the thread must not continue.
    pub(super) fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        while let Some(job) = jobs.blocking_recv() {
            let (result, done) = match job {
                Job::Apply { run, done } => (self.apply(run), done),
                Job::Install {
                    meta,
                    snapshot,
                    done,
                } => (self.install(&meta, &snapshot), done),
            };
            let failed = result.is_err();
            if let Err(StateMachineError::Apply(diverged @ ApplyFailure::Diverged { .. })) = &result
                && let Err(error) = self.store.mark_diverged(&diverged.to_string())
            {
                tracing::error!(%error, "could not mark the state as diverged");
            }
            // The receiver is gone only if the core has ended; ignore the error.
            drop(done.send(result));
            if failed {
                return;
            }
        }
    }

    /// Applies a run of entries in one batch, and sends the outcomes once the batch is written.
    fn apply(&mut self, run: Vec<CommittedEntry>) -> Result<(), StateMachineError> {
        let mut run = run.into_iter();
        while run.len() > 0 {
            self.apply_batch(&mut run)?;
        }
        Ok(())
    }

    /// Applies entries until the batch is large. A small entry can change many postings.
    fn apply_batch(
        &mut self,
        run: &mut std::vec::IntoIter<CommittedEntry>,
    ) -> Result<(), StateMachineError> {
        let started = Instant::now();
        let entries = run.len();
        let (_, state) = self.store.snapshot();
        #[cfg(test)]
        self.corrupt();
        self.marks.clear();
        let mut batch = Batch::with_digest(state, self.applied.digest);
        let mut responses = Vec::with_capacity(run.len());
        let mut requests = Vec::new();
        let store = Arc::clone(&self.store);
        let mut early = None;
        while batch.size_bytes() <= APPLY_MEMORY_MAX_BYTES
            && let Some((entry, responder)) = run.next()
        {
            let index = entry.log_id.index;
            let mut write_early = |batch: &mut Batch| store.write_early(&mut early, batch);
            let outcomes = self.apply_entry(&mut batch, entry, &mut requests, &mut write_early)?;
            if Digests::is_marked(index) {
                self.marks.push((index, batch.digest()));
            }
            responses.extend(responder.map(|responder| (responder, outcomes)));
        }
        self.applied.digest = batch.digest();
        batch.put(meta::applied(), self.applied.encode());
        // Add the requests before the state shows the run, so that a reader of the new state finds
        // them.
        self.store.recent().add(requests);
        store.commit(&batch.into_ops(), self.applied.clone(), early)?;
        self.store.digests().add(self.marks.drain(..));
        for (responder, outcomes) in responses {
            responder.send(outcomes);
        }
        self.counters
            .count_run(entries - run.len(), started.elapsed());
        Ok(())
    }

    fn apply_entry(
        &mut self,
        batch: &mut Batch,
        entry: LogEntry,
        requests: &mut Vec<(LogIndex, RequestId)>,
        write_early: WriteEarly<'_>,
    ) -> Result<Outcomes, ApplyFailure> {
        let LogEntry { log_id, payload } = entry;
        // An empty state accepts any first entry: openraft starts at 0, but its conformance suite
        // does not.
        if let Some(LogId { index: last, .. }) = self.applied.last
            && log_id.index != last + 1
        {
            let index = log_id.index;
            return Err(ApplyFailure::OutOfOrder { index, last });
        }
        let outcomes = match payload {
            Payload::Blank => {
                apply::begin_term(batch)?;
                Outcomes::default()
            }
            Payload::Normal(proposal) => {
                let index = log_id.index;
                let entry = proposal.into_entry();
                let entry = entry.map_err(|source| ApplyFailure::Undecodable { index, source })?;
                let outcomes = self.apply_proposal(batch, index, &entry, write_early)?;
                requests.extend(applied_requests(&entry, index, &outcomes));
                outcomes
            }
            Payload::Membership(membership) => {
                self.applied.membership = StoredMembership::new(Some(log_id), membership);
                self.members = self.applied.members();
                Outcomes::default()
            }
        };
        self.applied.last = Some(log_id);
        Ok(outcomes)
    }

    fn apply_proposal(
        &mut self,
        batch: &mut Batch,
        index: LogIndex,
        entry: &Entry,
        write_early: WriteEarly<'_>,
    ) -> Result<Outcomes, ApplyFailure> {
        let outcomes = apply::apply_entry_writing(batch, index, entry, &self.members, write_early)?;
        self.check_digests(entry)?;
        self.applied.lease_time = self.applied.lease_time.max(entry.lease_time);
        self.applied.wall_time = entry.wall_time;
        self.applied.stamped = index;
        self.applied.apply_version = self.applied.apply_version.max(entry.apply_version);
        Ok(Outcomes(outcomes))
    }

    /// Compares this node's digest with the majority's, if the entry holds one. This decides only
    /// whether this node continues. A node that no longer knows its own digest continues.
    fn check_digests(&self, entry: &Entry) -> Result<(), ApplyFailure> {
        let commands = entry
            .envelopes
            .iter()
            .flat_map(|envelope| &envelope.commands);
        for command in commands {
            let Some(CommandKind::CompareDigest(compare)) = &command.kind else {
                continue;
            };
            let CompareDigest { index, digest } = *compare;
            let in_run = self.marks.iter().find(|(marked, _)| *marked == index);
            let own = in_run.map(|(_, digest)| *digest);
            let own = own.or_else(|| self.store.digests().at(index));
            if let Some(own) = own.filter(|own| *own != digest) {
                return Err(ApplyFailure::Diverged { index, own, digest });
            }
        }
        Ok(())
    }

    /// Makes this node's state diverge if a test has requested it.
    #[cfg(test)]
    fn corrupt(&mut self) {
        self.applied.digest ^= self
            .store
            .corruption
            .swap(0, std::sync::atomic::Ordering::SeqCst);
    }

    fn install(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: &SnapshotDir,
    ) -> Result<(), StateMachineError> {
        self.store.install(meta, snapshot)?;
        self.applied = AppliedState::clone(&self.store.applied());
        self.members = self.applied.members();
        self.store.recent().reset(self.applied.index());
        self.store.digests().reset();
        self.counters.count_snapshot_installed();
        Ok(())
    }
}

/// The ids of the requests in an entry that were applied, each with the entry's index.
fn applied_requests<'a>(
    entry: &'a Entry,
    index: LogIndex,
    outcomes: &'a Outcomes,
) -> impl Iterator<Item = (LogIndex, RequestId)> + 'a {
    entry
        .envelopes
        .iter()
        .zip(&outcomes.0)
        .filter_map(move |(envelope, outcome)| {
            let request = RequestId::try_from(&envelope.request_id[..]).ok()?;
            matches!(outcome, Outcome::Applied(_)).then_some((index, request))
        })
}
