//! Decides which of the awaited calls goes on, so that each run sees results in the same order.
//!
//! The scheduler does the first of these that is possible, lets the handler react, and repeats:
//!
//! 1. It returns the result that was stored first.
//! 2. It lets the new steps begin.
//! 3. It commits the step whose work has ended first, or returns its failure. The loser of a race
//!    is dropped before its turn, so it is not stored, and its name is free again in each run.
//! 4. If no step runs, it sends all waits in one WAIT, unless one conflicts with a leftover wait.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::timeout;
use types::ErrorCode;

use super::calls::{Call, Calls, Stage, State, WaitError, handler_ended};
use super::leftovers;
use super::polling::probe;
use super::records::{self, Commit, Record, Records, WAITING, Wait, WaitOptions};
use crate::Error;
use crate::lock::lock;
use crate::send::Commits;
use crate::worker::failure::Failure;
use crate::worker::lease::{Lease, Writes};

/// Time between two probes while steps hold up another call. No event shows that a handler has
/// stopped polling a step.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The next thing to do. The number in a variant is the id of the call that gets an error.
enum Action {
    Probe,
    Read(u64),
    Commit(u64, String, Commit),
    Wait(u64, Vec<Wait>),
    /// Nothing can happen until the calls change, or this time has passed.
    Pause(Duration),
    End,
}

pub struct Scheduler<'a> {
    lease: &'a Arc<Lease>,
    calls: &'a Calls,
    commits: &'a Commits,
}

impl<'a> Scheduler<'a> {
    pub fn new(lease: &'a Arc<Lease>, calls: &'a Calls, commits: &'a Commits) -> Scheduler<'a> {
        Scheduler {
            lease,
            calls,
            commits,
        }
    }

    pub async fn run(&self, is_stopping: impl Fn() -> bool) {
        self.calls.changed.notified().await;
        loop {
            probe(self.calls).await;
            match self.decide(is_stopping()) {
                Action::Probe => {}
                Action::Read(id) => match Records::read(self.lease).await {
                    Ok(records) => self.calls.lock().set_records(records),
                    Err(error) => self.fail(id, error),
                },
                Action::Commit(id, name, step) => self.commit(id, name, step).await,
                Action::Wait(id, waits) => self.wait(id, &waits).await,
                // Both outcomes end the pause.
                Action::Pause(time) => drop(timeout(time, self.change()).await),
                Action::End => return,
            }
        }
    }

    async fn change(&self) {
        while !self.calls.lock().is_changed {
            self.calls.changed.notified().await;
        }
    }

    fn decide(&self, is_stopping: bool) -> Action {
        let state = &mut *self.calls.lock();
        if state.is_changed {
            return Action::Probe;
        }
        state.is_reacting = false;
        let first_new = new_calls(state).next().map(|(id, _)| id);
        if let (Some(id), None) = (first_new, &state.records) {
            return Action::Read(id);
        }
        if return_stored(state) {
            return Action::Probe;
        }
        if let Some(refusal) = self.refusal(state)
            && let Some((_, call)) = new_calls(state).next()
        {
            call.finish(Err(refusal));
            return Action::Probe;
        }
        let has_new_step = new_calls(state).any(|(_, call)| !call.is_wait());
        if has_new_step && !is_stopping {
            let steps = new_calls(state).filter(|(_, call)| !call.is_wait());
            steps.for_each(|(_, call)| call.begin());
            return Action::Probe;
        }
        if let Some(action) = take_ended_step(state) {
            return action;
        }
        let is_running = awaited(state).any(|(_, call)| matches!(call.stage, Stage::Running));
        match first_new {
            None if !state.has_failed => Action::Pause(Duration::MAX),
            _ if is_running => Action::Pause(PROBE_INTERVAL),
            Some(id) if !has_new_step => self.wait_or_fail(id, state),
            _ => Action::End,
        }
    }

    fn wait_or_fail(&self, id: u64, state: &mut State) -> Action {
        if let Some((later, error)) = leftovers::conflict(state) {
            self.lease
                .note_incurable(&Failure::Error(error.to_string()));
            if let Some(call) = state.pending.get_mut(&later) {
                call.finish(Err(error.into()));
            }
            return Action::Probe;
        }
        if leftovers::only_other_tasks_wait(state) {
            tracing::warn!(
                lease = self.lease.id,
                "job waits only for spawned tasks; if they have lost a race, use `job.race`"
            );
        }
        Action::Wait(id, waits(state))
    }

    /// Returns the error for a new step or wait of a job that is cancelled or over.
    fn refusal(&self, state: &State) -> Option<WaitError> {
        if *self.lease.is_cancelled.borrow() {
            return Some(WaitError::Cancelled);
        }
        let is_open = matches!(*lock(&self.lease.writes), Writes::Open(_));
        (state.has_failed || !is_open).then(handler_ended)
    }

    async fn commit(&self, id: u64, name: String, step: Commit) {
        let (lease, own_name, scope) = (Arc::clone(self.lease), name.clone(), step.span.scope());
        let commits = self.commits.clone();
        // The attempt may drop this future, which must not leave a transaction open.
        let store = async move { records::store(&lease, &commits, own_name, step).await };
        let error = match tokio::spawn(scope.run(store)).await {
            Ok(Ok(record)) => {
                self.lease.has_new_step.store(true, Ordering::Relaxed);
                return self.add(record);
            }
            Ok(Err(error)) => error,
            Err(error) => Error::Configuration(error.to_string()),
        };
        let state = &mut *self.calls.lock();
        match state.pending.get_mut(&id) {
            Some(call) => {
                call.keeps_name = false;
                call.finish(Err(error.into()));
            }
            None => state.names.free_failed(&name),
        }
    }

    /// Stores the result of one of the waits, or ends the handler.
    async fn wait(&self, id: u64, waits: &[Wait]) {
        // An extension can be refused before the response to WAIT arrives.
        self.lease.may_wait.store(true, Ordering::Relaxed);
        match records::wait(self.lease, waits).await {
            Ok(record) if record.state != WAITING => self.add(record),
            Err(error) if error.code() != Some(ErrorCode::LeaseLost) => self.fail(id, error),
            // This try has ended the lease, or perhaps an earlier one whose response was lost.
            _ => {
                self.lease.lose();
                return pending().await;
            }
        }
        self.lease.may_wait.store(false, Ordering::Relaxed);
    }

    fn add(&self, record: Record) {
        self.calls
            .lock()
            .records
            .get_or_insert_default()
            .push(record);
    }

    fn fail(&self, id: u64, error: Error) {
        if let Some(call) = self.calls.lock().pending.get_mut(&id) {
            call.finish(Err(error.into()));
        }
    }
}

fn awaited(state: &mut State) -> impl Iterator<Item = (u64, &mut Call)> {
    let calls = state.pending.iter_mut().map(|(id, call)| (*id, call));
    calls.filter(|(_, call)| call.is_awaited())
}

fn new_calls(state: &mut State) -> impl Iterator<Item = (u64, &mut Call)> {
    awaited(state).filter(|(_, call)| matches!(call.stage, Stage::New))
}

/// Gives the result that was stored first to its call. Returns false if no call has one.
fn return_stored(state: &mut State) -> bool {
    let Some(records) = &state.records else {
        return false;
    };
    let stored = state.pending.values_mut().filter_map(|call| {
        let is_due = call.is_awaited() && matches!(call.stage, Stage::New | Stage::Committing);
        let (position, record) = call.finished(records)?;
        is_due.then_some((*position, record, call))
    });
    let Some((_, record, call)) = stored.min_by_key(|(position, ..)| *position) else {
        return false;
    };
    call.keeps_name = true;
    call.finish(Ok(Some(record.clone())));
    (state.round, state.returned_to) = (state.round + 1, call.task);
    if call.is_wait() {
        // The same WAIT has stored the other waits. A later one must not get their deadlines.
        awaited(state).for_each(|(_, call)| call.keeps_name |= call.is_wait());
    }
    true
}

/// Gives the turn to the step whose work has ended first.
fn take_ended_step(state: &mut State) -> Option<Action> {
    let has_ended = |call: &Call| matches!(call.stage, Stage::Succeeded(_) | Stage::Failed);
    let ended = awaited(state).filter(|(_, call)| has_ended(call));
    let (id, call) = ended.min_by_key(|(_, call)| call.end_number)?;
    let Stage::Succeeded(step) = std::mem::replace(&mut call.stage, Stage::Committing) else {
        call.finish(Ok(None));
        return Some(Action::Probe);
    };
    call.keeps_name = true;
    Some(Action::Commit(id, call.name.clone(), step))
}

/// Lists the awaited waits. Those that have ended the previous run and that this run has skipped
/// come first, so that they use up their own signal.
fn waits(state: &State) -> Vec<Wait> {
    let records = state.records.as_ref();
    let undecided = records.into_iter().flat_map(|records| &records.undecided);
    let skipped = undecided.filter(|name| state.names.is_skipped(name));
    // A stored wait keeps its signal, its children and its deadline, whatever the options are.
    let any_options = WaitOptions::of_sleep(Duration::ZERO);
    let skipped = skipped.map(|name| (name, &any_options));
    let is_due = |call: &&Call| call.is_awaited() && matches!(call.stage, Stage::New);
    let called = state.pending.values().filter(is_due).flat_map(Call::waits);
    let wait = |(name, options): (&String, &WaitOptions)| Wait {
        name: name.clone(),
        options: options.clone(),
    };
    skipped.chain(called).map(wait).collect()
}
