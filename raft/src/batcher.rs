//! Packs envelopes that wait into as few log entries as possible, and proposes these entries.
//!
//! - At most [`ENTRIES_IN_FLIGHT_MAX`] entries are in flight. Envelopes that arrive meanwhile share
//!   the next entry. While nothing is in flight, an envelope is proposed without delay.
//! - While entries are in flight, the next one is proposed only once it has as many envelopes as
//!   they have. An entry takes about ten times as much CPU time as an envelope, so a small entry
//!   would delay the others more than it gains.
//! - All envelopes of an entry were planned in one term: at most [`ENTRY_ENVELOPES_MAX`] of them,
//!   with about [`ENTRY_MAX_BYTES`]. The entry is proposed in that term or not at all.
//! - An entry gets its time stamps just before it is proposed, so they are in log order.
//! - An entry that appends messages ends with the claims that wait for them.
//! - The queue is bounded by count and bytes.
//! - An entry also contains the highest version of apply that all members support, and at least
//!   [`APPLY_VERSION_MIN`]. An envelope that needs a higher version is refused, because some member
//!   would stop at it.
//!
//! A `ForwardToLeader` error of openraft means that the entry was not appended. After any other
//! error, the entry may still be committed.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use prost::Message;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::Instant;
use types::command::{APPLY_VERSION_MIN, Claim, Entry, Envelope};
use types::ids::{LogIndex, NodeId};
use types::limits::ENTRY_ENVELOPES_MAX;
use types::outcome::Outcome;

use crate::clock::{Clock, Stamps};
use crate::consensus::{Core, common_apply_version};
use crate::error::{ProposeError, Stopped};
use crate::leadership::Leadership;
use crate::limits::{
    BATCHER_QUEUE_MAX, BATCHER_QUEUE_MAX_BYTES, ENTRIES_IN_FLIGHT_MAX, ENTRY_MAX_BYTES,
};
use crate::state_machine::StateStore;
use crate::type_config::{LeaderId, OnComplete, Proposal, TypeConfig};
use crate::waiting_claims::{Place, WaitingClaims};

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposed {
    /// Index of the log entry that holds the envelope.
    pub index: LogIndex,
    /// The outcome of applying the envelope.
    pub outcome: Outcome,
    /// True if the log entry holds no other envelope.
    pub is_alone: bool,
}

type ProposeResult = Result<Proposed, ProposeError>;
/// The channel to a caller that waits for its result.
type Caller = oneshot::Sender<ProposeResult>;

/// An envelope in the queue, with the channel on which its caller waits for the result.
struct QueuedEnvelope {
    envelope: Envelope,
    /// Encoded size.
    bytes: usize,
    result: Caller,
    /// Decides a race: the task sets it when it proposes the envelope, and the caller sets it when
    /// it withdraws the envelope. The first to set it wins.
    claimed: Arc<AtomicBool>,
}

/// A handle of the batcher. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Batcher {
    core: Core,
    queue: mpsc::Sender<QueuedEnvelope>,
    /// Encoded bytes of the queued envelopes.
    queued_bytes: Arc<AtomicUsize>,
    /// One permit for each entry that may be in flight. Holding all of them pauses proposals.
    in_flight: Arc<Semaphore>,
    envelopes_in_flight: Arc<EnvelopesInFlight>,
    claims: Arc<Mutex<WaitingClaims<QueuedEnvelope>>>,
}

/// A claim that waits for an entry with a message. Dropping this withdraws it, if it still waits.
pub struct WaitingClaim {
    batcher: Batcher,
    place: Place,
}

/// While this guard exists, no entry is in flight and none is proposed.
pub(crate) struct PausedProposals {
    _permits: OwnedSemaphorePermit,
}

/// Decides whether the waiting envelopes are enough for the next entry.
#[derive(Default)]
struct EnvelopesInFlight {
    /// Number of envelopes in the entries in flight.
    count: AtomicUsize,
    /// Wakes the task when the waiting envelopes may be enough.
    may_be_enough: Notify,
}

/// An entry in flight, until its outcomes are sent.
struct EntryInFlight {
    envelopes: usize,
    all: Arc<EnvelopesInFlight>,
    _permit: OwnedSemaphorePermit,
}

struct BatcherTask {
    node_id: NodeId,
    core: Core,
    clock: Arc<Clock>,
    leadership: watch::Receiver<Leadership>,
    queue: mpsc::Receiver<QueuedEnvelope>,
    queued_bytes: Arc<AtomicUsize>,
    in_flight: Arc<Semaphore>,
    envelopes_in_flight: Arc<EnvelopesInFlight>,
    claims: Arc<Mutex<WaitingClaims<QueuedEnvelope>>>,
    store: Arc<StateStore>,
    /// The highest version of apply that this task has written into an entry.
    apply_version: u32,
}

impl QueuedEnvelope {
    fn new(envelope: Envelope) -> (QueuedEnvelope, oneshot::Receiver<ProposeResult>) {
        let (result, receiver) = oneshot::channel();
        let queued = QueuedEnvelope {
            bytes: envelope.encoded_len(),
            envelope,
            result,
            claimed: Arc::default(),
        };
        (queued, receiver)
    }

    fn fail(self, error: ProposeError) {
        // The receiver may be gone; ignore the error.
        drop(self.result.send(Err(error)));
    }
}

impl WaitingClaim {
    /// Proposes the claim, and up to `others` that wait for the same messages. Returns false if it
    /// has already been proposed.
    pub fn propose_now(&self, others: usize) -> bool {
        let claims = lock(&self.batcher.claims).take(&self.place, others);
        let was_waiting = !claims.is_empty();
        for claim in claims {
            self.batcher.send(claim);
        }
        was_waiting
    }

    /// Withdraws the claim. Returns false if it has already been proposed.
    pub fn withdraw(&self) -> bool {
        let Some(claim) = lock(&self.batcher.claims).take(&self.place, 0).pop() else {
            return false;
        };
        claim.fail(ProposeError::Withdrawn);
        true
    }
}

impl Drop for WaitingClaim {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl EnvelopesInFlight {
    /// Returns true if an entry with `waiting` envelopes, which have `bytes`, is large enough to be
    /// proposed now.
    fn allow(&self, waiting: usize, bytes: usize) -> bool {
        let in_flight = self.count.load(Ordering::Acquire);
        waiting >= in_flight.min(ENTRY_ENVELOPES_MAX) || bytes >= ENTRY_MAX_BYTES
    }

    /// Counts the envelopes of an entry until the returned value is dropped.
    fn add(self: &Arc<Self>, envelopes: usize, permit: OwnedSemaphorePermit) -> EntryInFlight {
        self.count.fetch_add(envelopes, Ordering::AcqRel);
        EntryInFlight {
            envelopes,
            all: Arc::clone(self),
            _permit: permit,
        }
    }
}

impl Drop for EntryInFlight {
    fn drop(&mut self) {
        self.all.count.fetch_sub(self.envelopes, Ordering::AcqRel);
        self.all.may_be_enough.notify_one();
    }
}

impl Batcher {
    /// Starts the task, which ends when the last handle is dropped.
    pub(crate) fn start(
        node_id: NodeId,
        core: &Core,
        clock: &Arc<Clock>,
        leadership: &watch::Receiver<Leadership>,
        store: &Arc<StateStore>,
    ) -> Batcher {
        let (sender, queue) = mpsc::channel(BATCHER_QUEUE_MAX);
        let batcher = Batcher {
            core: core.clone(),
            queue: sender,
            queued_bytes: Arc::default(),
            in_flight: Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT_MAX)),
            envelopes_in_flight: Arc::default(),
            claims: Arc::new(Mutex::new(WaitingClaims::new())),
        };
        let queued_bytes = batcher.queued_bytes.clone();
        let in_flight = batcher.in_flight.clone();
        let task = BatcherTask {
            node_id,
            core: core.clone(),
            clock: clock.clone(),
            leadership: leadership.clone(),
            queue,
            queued_bytes,
            in_flight,
            envelopes_in_flight: batcher.envelopes_in_flight.clone(),
            claims: batcher.claims.clone(),
            store: store.clone(),
            apply_version: APPLY_VERSION_MIN,
        };
        tokio::spawn(task.run());
        batcher
    }

    /// Queues an envelope and waits for its outcome.
    pub(crate) async fn propose(&self, envelope: Envelope) -> ProposeResult {
        let (result, _claimed) = self.enqueue(envelope)?;
        // A task that ended without a result may have proposed the envelope before.
        result.await.unwrap_or(Err(ProposeError::Unknown))
    }

    /// Queues an envelope and waits for its outcome, but never longer than until `deadline`. An
    /// envelope that is still queued then is withdrawn. One that was proposed may still be applied.
    pub(crate) async fn propose_before(
        &self,
        envelope: Envelope,
        deadline: Instant,
    ) -> ProposeResult {
        let (result, claimed) = self.enqueue(envelope)?;
        match tokio::time::timeout_at(deadline, result).await {
            Ok(result) => result.unwrap_or(Err(ProposeError::Unknown)),
            Err(_) if claimed.swap(true, Ordering::AcqRel) => Err(ProposeError::TimedOut),
            Err(_) => Err(ProposeError::Withdrawn),
        }
    }

    /// Queues an envelope. Withdraws it if it is still queued at `deadline`. Otherwise waits for
    /// its outcome, however long that takes.
    pub(crate) async fn propose_or_withdraw(
        &self,
        envelope: Envelope,
        deadline: Instant,
    ) -> ProposeResult {
        let (mut result, claimed) = self.enqueue(envelope)?;
        match tokio::time::timeout_at(deadline, &mut result).await {
            Ok(result) => result.unwrap_or(Err(ProposeError::Unknown)),
            Err(_) if claimed.swap(true, Ordering::AcqRel) => {
                result.await.unwrap_or(Err(ProposeError::Unknown))
            }
            Err(_) => Err(ProposeError::Withdrawn),
        }
    }

    /// Lets the envelope of a claim wait. Also returns its future outcome.
    pub(crate) fn wait_to_claim(
        &self,
        claim: &Claim,
        envelope: Envelope,
        since: std::time::Instant,
    ) -> (WaitingClaim, impl Future<Output = ProposeResult> + use<>) {
        let term = envelope.term;
        let (queued, result) = QueuedEnvelope::new(envelope);
        let place = lock(&self.claims).add(term, claim, since, queued);
        let batcher = self.clone();
        let outcome = async { result.await.unwrap_or(Err(ProposeError::Unknown)) };
        (WaitingClaim { batcher, place }, outcome)
    }

    fn enqueue(
        &self,
        envelope: Envelope,
    ) -> Result<(oneshot::Receiver<ProposeResult>, Arc<AtomicBool>), ProposeError> {
        self.check_apply_version(envelope.apply_version())?;
        crate::apply::check_form(&envelope)?;
        #[cfg(feature = "planted")]
        let envelope = crate::planted::poisoned(envelope);
        let (queued, receiver) = QueuedEnvelope::new(envelope);
        let claimed = Arc::clone(&queued.claimed);
        self.send(queued);
        Ok((receiver, claimed))
    }

    /// Queues an envelope, or sends its caller the reason why it cannot.
    fn send(&self, queued: QueuedEnvelope) {
        let bytes = queued.bytes;
        let queued_before = self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        // An empty queue accepts an envelope of any size.
        let slot = if queued_before > 0 && queued_before + bytes > BATCHER_QUEUE_MAX_BYTES {
            Err(ProposeError::Overloaded)
        } else {
            self.queue.try_reserve().map_err(|error| match error {
                mpsc::error::TrySendError::Full(()) => ProposeError::Overloaded,
                mpsc::error::TrySendError::Closed(()) => Stopped.into(),
            })
        };
        match slot {
            Ok(slot) => slot.send(queued),
            Err(error) => {
                self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
                return queued.fail(error);
            }
        }
        // The task may be waiting with an envelope that has left the queue.
        let waiting = self.queue.max_capacity() - self.queue.capacity() + 1;
        let in_flight = &self.envelopes_in_flight;
        if in_flight.allow(waiting, queued_before + bytes) {
            in_flight.may_be_enough.notify_one();
        }
    }

    /// Refuses an envelope that some member's build could not apply.
    fn check_apply_version(&self, needs: u32) -> Result<(), ProposeError> {
        // Most envelopes need no look at the membership.
        if needs <= APPLY_VERSION_MIN {
            return Ok(());
        }
        match common_apply_version(&self.core) {
            Some(have) if have < needs => Err(ProposeError::NotAllCanApply { needs, have }),
            _ => Ok(()),
        }
    }

    /// Number of envelopes in the queue, without those that the task is packing.
    pub(crate) fn queued(&self) -> u64 {
        (self.queue.max_capacity() - self.queue.capacity()) as u64
    }

    /// Number of claims that wait for a message.
    pub(crate) fn waiting_claims(&self) -> u64 {
        lock(&self.claims).len() as u64
    }

    /// Encoded bytes of the queued envelopes.
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.queued_bytes.load(Ordering::Relaxed) as u64
    }

    /// Number of entries that are proposed and have no outcome yet. [`ENTRIES_IN_FLIGHT_MAX`] while
    /// proposals are paused.
    pub(crate) fn entries_in_flight(&self) -> u64 {
        ENTRIES_IN_FLIGHT_MAX.saturating_sub(self.in_flight.available_permits()) as u64
    }

    /// Stops proposing, and waits until no entry is in flight. Envelopes that arrive meanwhile wait
    /// in the queue until the returned guard is dropped.
    pub(crate) async fn pause(&self) -> PausedProposals {
        let all = ENTRIES_IN_FLIGHT_MAX as u32;
        let permits = self.in_flight.clone().acquire_many_owned(all).await;
        PausedProposals {
            _permits: permits.expect("the semaphore is never closed"),
        }
    }
}

impl BatcherTask {
    async fn run(mut self) {
        let mut next = None;
        loop {
            let first = match next.take() {
                Some(first) => first,
                None => match self.queue.recv().await {
                    Some(first) => first,
                    None => return,
                },
            };
            self.wait_for_envelopes().await;
            let permit = self.in_flight.clone().acquire_owned().await;
            let permit = permit.expect("the semaphore is never closed");
            let (packed, left) = self.pack(first);
            next = left;
            self.propose(packed, permit).await;
        }
    }

    /// Waits until the first envelope, which has left the queue, and those in the queue are enough
    /// for an entry. They always are when nothing is in flight.
    async fn wait_for_envelopes(&mut self) {
        while !self.envelopes_in_flight.allow(
            self.queue.len() + 1,
            self.queued_bytes.load(Ordering::Relaxed),
        ) {
            self.envelopes_in_flight.may_be_enough.notified().await;
        }
    }

    /// Packs `first` and the queued envelopes that fit into the same entry. The second value is an
    /// envelope that was taken from the queue and did not fit.
    fn pack(&mut self, first: QueuedEnvelope) -> (Vec<QueuedEnvelope>, Option<QueuedEnvelope>) {
        let (term, mut bytes) = (first.envelope.term, first.bytes);
        let mut packed = Vec::with_capacity((1 + self.queue.len()).min(ENTRY_ENVELOPES_MAX));
        packed.push(first);
        let mut left = None;
        while packed.len() < ENTRY_ENVELOPES_MAX && !packed.last().is_some_and(ends_entry) {
            let Ok(queued) = self.queue.try_recv() else {
                break;
            };
            if queued.envelope.term != term || bytes + queued.bytes > ENTRY_MAX_BYTES {
                left = Some(queued);
                break;
            }
            bytes += queued.bytes;
            packed.push(queued);
        }
        self.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
        // Skip envelopes whose caller has gone away or has withdrawn them.
        packed.retain(|queued| {
            !queued.result.is_closed() && !queued.claimed.swap(true, Ordering::AcqRel)
        });
        if bytes < ENTRY_MAX_BYTES {
            let entry = packed.iter().map(|queued| &queued.envelope);
            let room = ENTRY_ENVELOPES_MAX - packed.len();
            let claims = lock(&self.claims).take_for(term, entry, room);
            packed.extend(claims);
        }
        (packed, left)
    }

    /// Proposes one entry, and does not wait for its outcomes. The thread that applies the entry
    /// sends them to the callers.
    async fn propose(&mut self, packed: Vec<QueuedEnvelope>, permit: OwnedSemaphorePermit) {
        let Some(term) = packed.first().map(|queued| queued.envelope.term) else {
            return;
        };
        let (envelopes, callers): (Vec<_>, Vec<_>) = packed
            .into_iter()
            .map(|queued| (queued.envelope, queued.result))
            .unzip();
        let Stamps {
            lease_time,
            wall_time,
        } = match self.stamp(term) {
            Ok(stamps) => stamps,
            Err(error) => {
                fail_all(callers, &error);
                return;
            }
        };
        let entry = Entry {
            apply_version: self.apply_version(&envelopes),
            lease_time,
            wall_time,
            envelopes,
        };
        let entry_in_flight = self.envelopes_in_flight.add(callers.len(), permit);
        // Shared, because the callers still need a result if the core does not take the proposal.
        let callers = Arc::new(Mutex::new(callers));
        let responder = OnComplete::new({
            let callers = Arc::clone(&callers);
            move |result| {
                send_outcomes(take(&callers), result);
                drop(entry_in_flight);
            }
        });
        let leader = LeaderId {
            term,
            node_id: self.node_id,
        };
        let sent = self
            .core
            .write(Proposal::keeping(entry))
            .with_leader(leader)
            .responder(responder)
            .await;
        if sent.is_err() {
            // The core ended before it received the proposal.
            fail_all(take(&callers), &Stopped.into());
        }
    }

    /// The version of apply for a new entry: the highest that all members support, but never lower
    /// than in an earlier entry. If a member was restarted with an older build, the meaning of
    /// later entries does not change, and that member stops at the next entry.
    fn apply_version(&mut self, envelopes: &[Envelope]) -> u32 {
        // All members supported these versions when the envelopes were queued.
        let needed = envelopes.iter().map(Envelope::apply_version);
        let known = needed
            .chain([self.store.applied().apply_version])
            .chain(common_apply_version(&self.core));
        self.apply_version = known.fold(self.apply_version, u32::max);
        self.apply_version
    }

    /// The time stamps for an entry, if this node leads in `term` and may propose entries.
    fn stamp(&self, term: u64) -> Result<Stamps, ProposeError> {
        let leadership = self.leadership.borrow();
        let current = leadership.ready_to_propose && leadership.term == term;
        let stamps = self.clock.stamp(term).filter(|_| current);
        stamps.ok_or(ProposeError::NotLeader {
            leader: leadership.leader,
        })
    }
}

/// Returns true if no other write may follow an envelope in its entry. The record of a table's last
/// write has only the log index, and a session that expects it must recognise its own write there.
fn ends_entry(QueuedEnvelope { envelope, .. }: &QueuedEnvelope) -> bool {
    let mut expected = envelope.expectations.iter();
    envelope.staged.is_some() || expected.any(|of| storage::keys::meta::is_last_write(&of.key))
}

fn take(callers: &Mutex<Vec<Caller>>) -> Vec<Caller> {
    std::mem::take(&mut *lock(callers))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn fail_all(callers: Vec<Caller>, error: &ProposeError) {
    for caller in callers {
        // The receiver may be gone; ignore the error.
        drop(caller.send(Err(error.clone())));
    }
}

/// Sends each caller the outcome of its envelope. Outcomes are in the order of the envelopes.
fn send_outcomes(callers: Vec<Caller>, result: ClientWriteResult<TypeConfig>) {
    let response = match result {
        Ok(response) => response,
        Err(ClientWriteError::ForwardToLeader(forward)) => {
            let leader = forward.leader_id;
            fail_all(callers, &ProposeError::NotLeader { leader });
            return;
        }
        Err(_) => {
            fail_all(callers, &ProposeError::Unknown);
            return;
        }
    };
    let (index, outcomes) = (response.log_id.index, response.data.0);
    if outcomes.len() != callers.len() {
        tracing::error!(
            index,
            envelopes = callers.len(),
            outcomes = outcomes.len(),
            "apply returned a wrong number of outcomes for an entry"
        );
        fail_all(callers, &ProposeError::Unknown);
        return;
    }
    let is_alone = callers.len() == 1;
    for (caller, outcome) in callers.into_iter().zip(outcomes) {
        let proposed = Proposed {
            index,
            outcome,
            is_alone,
        };
        drop(caller.send(Ok(proposed)));
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn an_entry_waits_until_it_is_as_large_as_those_in_flight() {
        let permits = Arc::new(Semaphore::new(ENTRIES_IN_FLIGHT_MAX));
        let in_flight = Arc::<EnvelopesInFlight>::default();
        assert!(in_flight.allow(1, 100), "nothing is in flight");
        let permit = permits.clone().try_acquire_owned().unwrap();
        let entry = in_flight.add(3, permit);
        assert!(!in_flight.allow(2, 200));
        assert!(in_flight.allow(3, 300));
        assert!(in_flight.allow(1, ENTRY_MAX_BYTES));

        let woken = in_flight.may_be_enough.notified();
        drop(entry);
        assert!(woken.now_or_never().is_some());
        assert!(in_flight.allow(1, 100));
        assert_eq!(permits.available_permits(), ENTRIES_IN_FLIGHT_MAX);
    }
}
