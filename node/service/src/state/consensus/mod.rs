//! Access to the raft crate for services: snapshots of the state with the required freshness, and
//! proposals whose errors tell whether they may have been applied.

mod hourly_bytes;
mod log_limit;
mod staging;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::{ProposeError, Proposed, Raft, ReadIndexError};
use sql::{Catalog, Spill};
use storage::Snapshot;
use types::command::Envelope;
use types::ids::{LogIndex, Term, TopicId};
use types::limits::DEADLINE_MAX_MS;
use types::outcome::Outcome;
use types::planted::{self, Bug};
use types::{Error, ErrorCode};

use self::hourly_bytes::HourlyBytes;
use self::log_limit::Admission;
use crate::requests::call::{Call, CallFailure};
use crate::state::fatal::{Fatal, FatalReporter};

/// Time between two attempts to learn the outcome of earlier writes.
const BARRIER_PAUSE: Duration = Duration::from_millis(100);

/// A snapshot of the applied state, with its log index.
#[derive(Clone)]
pub struct View {
    /// The last applied log index.
    pub index: LogIndex,
    /// A snapshot of the state at that index.
    pub state: Arc<dyn Snapshot>,
}

/// Reads the state and proposes entries. Clones are cheap.
#[derive(Clone)]
pub struct Consensus {
    raft: Raft,
    fatal: FatalReporter,
    catalog: Arc<Catalog>,
    log_bytes: Arc<Mutex<HourlyBytes>>,
}

impl Consensus {
    /// Creates the access to this node's raft.
    pub fn new(raft: Raft, fatal: FatalReporter) -> Consensus {
        Consensus {
            raft,
            fatal,
            catalog: Arc::default(),
            log_bytes: Arc::default(),
        }
    }

    /// Returns the raft handle, for membership and status.
    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    /// Returns the current state of this node without waiting.
    pub fn local_view(&self) -> View {
        let view = self.raft.snapshot();
        // If the disk fails, this stops the node.
        drop(self.stored(sql::ZoneData::follow(&*view.state)));
        View {
            index: view.applied,
            state: view.state,
        }
    }

    /// Returns a snapshot that includes every write that was acknowledged before this call.
    pub async fn linearizable_view(&self, deadline: Instant) -> Result<View, Error> {
        let index = self.read_index(deadline).await?;
        self.view_at(index, deadline).await
    }

    /// Returns a snapshot with the freshness that the call requires.
    pub async fn view_for(&self, call: &Call) -> Result<View, Error> {
        let index = match call.consistency {
            api::headers::Consistency::Linearizable => self.read_index(call.deadline.at()).await?,
            api::headers::Consistency::Local => 0,
        };
        self.view_at(index.max(call.min_index), call.deadline.at())
            .await
    }

    /// Waits until this node has applied `index`, then returns a snapshot.
    pub async fn view_at(&self, index: LogIndex, deadline: Instant) -> Result<View, Error> {
        if self.raft.applied() < index {
            match tokio::time::timeout_at(deadline.into(), self.raft.wait_applied(index)).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(stopping()),
                Err(_) => {
                    return Err(too_late(
                        "timed out while this node was catching up with the log",
                    ));
                }
            }
        }
        Ok(self.local_view())
    }

    /// Returns a log index that covers every write that was acknowledged before this call.
    pub async fn read_index(&self, deadline: Instant) -> Result<LogIndex, Error> {
        let remaining = deadline.saturating_duration_since(Instant::now());
        match self.raft.read_index(remaining).await {
            Ok(index) => Ok(index),
            Err(ReadIndexError::Stopped(_)) => Err(stopping()),
            Err(ReadIndexError::Unavailable) => Err(no_leader()),
            Err(ReadIndexError::TimedOut) => Err(too_late("the leader did not respond in time")),
        }
    }

    /// Returns a snapshot for planning a write, with the term to propose the plan in. Returns
    /// [`CallFailure::NotLeader`] on a follower.
    pub async fn planning_view(&self, deadline: Instant) -> Result<(View, Term), CallFailure> {
        let mut leadership = self.raft.leadership_watch();
        loop {
            let now = leadership.borrow_and_update().clone();
            if !now.is_leader {
                return Err(CallFailure::NotLeader);
            }
            if now.ready_to_plan {
                return Ok((self.local_view(), now.term));
            }
            match tokio::time::timeout_at(deadline.into(), leadership.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(stopping().into()),
                Err(_) => return Err(no_leader().into()),
            }
        }
    }

    /// Like [`Consensus::planning_view`], but also returns [`CallFailure::NotLeader`] in two cases:
    /// - The call is bound to another term.
    /// - The session of the call has advisory locks, and the call is bound to no term. Such a call
    ///   began while this node was a follower. It must begin again, because the session may have
    ///   lost its locks.
    pub async fn planning_view_for(&self, call: &Call) -> Result<(View, Term), CallFailure> {
        let (view, term) = self.planning_view(call.deadline.at()).await?;
        match call.term {
            Some(wanted) if wanted != term => Err(CallFailure::NotLeader),
            None if call.session.locks.is_some() => Err(CallFailure::NotLeader),
            _ => Ok((view, term)),
        }
    }

    /// Proposes an envelope and waits for its outcome.
    pub async fn propose(
        &self,
        envelope: Envelope,
        deadline: Instant,
    ) -> Result<(LogIndex, Outcome), CallFailure> {
        self.propose_after(None, envelope, deadline, || Ok(()))
            .await
    }

    /// Same as [`Consensus::propose`]. The plans in `spill` come before those of the envelope.
    /// `confirm` can still refuse the proposal after a large envelope was staged. Until then,
    /// dropping the future has no effect either.
    pub async fn propose_after(
        &self,
        spill: Option<Box<Spill>>,
        mut envelope: Envelope,
        deadline: Instant,
        confirm: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(LogIndex, Outcome), CallFailure> {
        let charge = match self.admit(spill.as_deref(), &envelope, deadline).await? {
            Admission::Propose(charge) => charge,
            Admission::Skip(applied) => return Ok((applied.index, Outcome::Applied(applied))),
        };
        let staging = self.stage(spill, &mut envelope, deadline).await?;
        confirm()?;
        let refundable = charge.filter(|_| envelope.staged.is_none());
        let proposed = self.raft.propose_before(envelope, deadline).await;
        self.settle(refundable, &proposed);
        self.outcome(staging.end(proposed))
    }

    /// Proposes an envelope of a background job that was planned on the state at the log index
    /// `planned_at`, and waits for its outcome. Also returns the index of its log entry if nobody
    /// else has written to the log since then, and `None` otherwise.
    pub async fn propose_step(
        &self,
        mut envelope: Envelope,
        planned_at: LogIndex,
        deadline: Instant,
    ) -> Result<(Outcome, Option<LogIndex>), CallFailure> {
        // A job has to end, so its steps are never refused.
        self.charge_anyway(&envelope)?;
        let staging = self.stage(None, &mut envelope, deadline).await?;
        let proposed = staging.end(self.raft.propose_before(envelope, deadline).await);
        let is_alone = proposed.as_ref().is_ok_and(|proposed| proposed.is_alone);
        let (index, outcome) = self.outcome(proposed)?;
        let last = self.raft.log().last().map(|last| last.index);
        let is_only = is_alone && index == planned_at + 1 && last == Some(index);
        Ok((outcome, is_only.then_some(index)))
    }

    /// Proposes an envelope before `deadline`, and then waits for its outcome for as long as it
    /// takes. Without a quorum, that may be hours.
    pub async fn propose_until_known(
        &self,
        envelope: Envelope,
        deadline: Instant,
    ) -> Result<(LogIndex, Outcome), CallFailure> {
        self.propose_until_known_after(None, envelope, deadline)
            .await
    }

    /// Same as [`Consensus::propose_until_known`], with `spill` as in [`Consensus::propose_after`].
    pub async fn propose_until_known_after(
        &self,
        spill: Option<Box<Spill>>,
        mut envelope: Envelope,
        deadline: Instant,
    ) -> Result<(LogIndex, Outcome), CallFailure> {
        let charge = match self.admit(spill.as_deref(), &envelope, deadline).await? {
            Admission::Propose(charge) => charge,
            Admission::Skip(applied) => return Ok((applied.index, Outcome::Applied(applied))),
        };
        let staging = self.stage(spill, &mut envelope, deadline).await?;
        let refundable = charge.filter(|_| envelope.staged.is_none());
        let proposed = self.raft.propose_or_withdraw(envelope, deadline).await;
        self.settle(refundable, &proposed);
        self.outcome(staging.end(proposed))
    }

    /// Waits until each earlier proposal has been applied or has failed for good. Entries are
    /// applied in order, so it is enough to propose an empty one and to wait for that.
    pub async fn wait_for_earlier_writes(&self, term: Term) {
        loop {
            let empty = Envelope {
                term,
                ..Envelope::default()
            };
            let deadline = Instant::now() + Duration::from_millis(DEADLINE_MAX_MS);
            match self.propose_until_known(empty, deadline).await {
                Err(CallFailure::Error(error)) if error.retryable() => {}
                // All other errors mean that this node does not lead any more.
                _ => return,
            }
            tokio::time::sleep(BARRIER_PAUSE).await;
        }
    }

    /// Converts the error of a proposal to that of its call.
    pub(crate) fn outcome(
        &self,
        proposed: Result<Proposed, ProposeError>,
    ) -> Result<(LogIndex, Outcome), CallFailure> {
        match proposed {
            Ok(proposed) => Ok((proposed.index, proposed.outcome)),
            Err(ProposeError::NotLeader { .. }) => Err(CallFailure::NotLeader),
            Err(ProposeError::Overloaded) => Err(CallFailure::new(
                ErrorCode::Overloaded,
                "this node has too many waiting writes; try again later",
            )),
            Err(ProposeError::DiskFull) => Err(CallFailure::Error(disk_full())),
            Err(error @ ProposeError::NotAllCanApply { .. }) => {
                let error = Error::new(ErrorCode::Conflict, error.to_string());
                Err(error.because(types::ErrorReason::UpgradePending).into())
            }
            Err(error @ ProposeError::Malformed(_)) => Err(malformed(&error)),
            Err(ProposeError::Unknown) => Err(CallFailure::Lost(lost())),
            Err(ProposeError::Stopped(_)) => Err(stopping().into()),
            Err(ProposeError::Withdrawn) => Err(CallFailure::Error(self.outcome_too_late())),
            // The planted bug reports a timeout as a certain failure, although the entry may still
            // be committed.
            Err(ProposeError::TimedOut) if planted::has(Bug::TimeoutIsFailure) => {
                Err(CallFailure::Error(self.outcome_too_late()))
            }
            Err(ProposeError::TimedOut) => {
                Err(CallFailure::Error(self.outcome_too_late().maybe_applied()))
            }
        }
    }

    /// Returns the error for a write whose outcome is not known at its deadline. If the leader has
    /// no quorum, this is CLUSTER_UNAVAILABLE, as without a leader.
    pub(crate) fn outcome_too_late(&self) -> Error {
        if self.raft.quorum_answers() {
            too_late("the write timed out")
        } else {
            let message = "the leader has no quorum, so the write could not be confirmed";
            Error::new(ErrorCode::ClusterUnavailable, message)
        }
    }

    /// Checks that an earlier attempt of the call was not applied, so that the call may run now.
    /// Returns CLUSTER_UNAVAILABLE, maybe applied, if the attempt was applied or if this node
    /// cannot tell.
    pub async fn must_not_have_happened(&self, call: &Call) -> Result<(), CallFailure> {
        let Some(after) = call.lost_after else {
            return Ok(());
        };
        // The planted bug repeats a call that may have been applied.
        if planted::has(Bug::BlindRetry) {
            return Ok(());
        }
        // A leader that is ready to plan has applied everything that earlier leaders committed.
        self.planning_view_for(call)
            .await
            .map_err(CallFailure::maybe_applied)?;
        match self.raft.was_applied(&call.request, after) {
            Some(false) => Ok(()),
            Some(true) | None => Err(CallFailure::Error(lost())),
        }
    }

    /// Reports the current leadership and its changes.
    pub fn leadership_watch(&self) -> tokio::sync::watch::Receiver<raft::Leadership> {
        self.raft.leadership_watch()
    }

    /// Reports the last applied log index and its changes.
    pub fn applied_watch(&self) -> tokio::sync::watch::Receiver<LogIndex> {
        self.raft.applied_watch()
    }

    /// Reports the index of each applied entry that may create work for consumers of the topic, or
    /// for those of one group.
    pub fn topic_watch(
        &self,
        topic: TopicId,
        group: Option<&str>,
    ) -> tokio::sync::watch::Receiver<LogIndex> {
        self.raft.topic_watch(topic, group)
    }

    /// See [`FatalReporter::inconsistencies`].
    pub fn inconsistencies(&self) -> u64 {
        self.fatal.inconsistencies()
    }

    /// Reports the error of a result; see [`FatalReporter::report`].
    pub fn checked<T>(&self, result: Result<T, Fatal>) -> Result<T, Error> {
        result.map_err(|fatal| self.fatal.report(fatal))
    }

    /// Like [`Consensus::checked`], for a result of the storage crate.
    pub fn stored<T>(&self, result: storage::Result<T>) -> Result<T, Error> {
        self.checked(result.map_err(Fatal::from))
    }

    /// Reads the state on a thread that may block.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> storage::Result<T> + Send + 'static,
    ) -> Result<T, Error> {
        let read = tokio::task::spawn_blocking(read).await;
        self.stored(read.map_err(|_| stopping())?)
    }

    /// Like [`Consensus::stored`], for a result of the sql crate. Returns the error of a statement
    /// that was refused.
    pub fn planned<T>(&self, result: sql::Result<T>) -> Result<T, Error> {
        match result {
            Ok(value) => Ok(value),
            Err(sql::Failure::Refused(error)) => Err(error),
            Err(sql::Failure::Storage(error)) => self.stored(Err(error)),
        }
    }
}

fn malformed(error: &ProposeError) -> CallFailure {
    tracing::error!(%error, "malformed plan refused");
    CallFailure::new(ErrorCode::InternalError, error.to_string())
}

/// Returns CLUSTER_UNAVAILABLE for a request that changed nothing.
pub fn no_leader() -> Error {
    Error::new(ErrorCode::ClusterUnavailable, "the cluster has no leader")
}

/// Returns CLUSTER_UNAVAILABLE for a request that may have been applied.
pub fn lost() -> Error {
    let message = "the connection to the leader was lost; the request may have been applied";
    Error::new(ErrorCode::ClusterUnavailable, message).maybe_applied()
}

/// Returns DISK_FULL.
pub fn disk_full() -> Error {
    Error::new(
        ErrorCode::DiskFull,
        "the cluster's disks are nearly full, so writes that need space are rejected; reads, DELETE, \
         DROP, CLEAR TOPIC and acks still work. Free some space, and writes resume",
    )
}

/// Returns CLUSTER_UNAVAILABLE for a node that is stopping.
pub fn stopping() -> Error {
    Error::new(ErrorCode::ClusterUnavailable, "this node is stopping")
}

/// Returns DEADLINE_EXCEEDED with this message.
pub fn too_late(message: &str) -> Error {
    Error::new(ErrorCode::DeadlineExceeded, message)
}
