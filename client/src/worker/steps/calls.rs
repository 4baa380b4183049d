//! The pending steps and waits of a run, which their futures share with the scheduler.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use tokio::sync::{Notify, oneshot};
use tokio::task;
use tokio::time::Instant;

use super::names::{Names, WaitNames};
use super::records::{Commit, Record, Records, WaitOptions};
use crate::Error;
use crate::lock::lock;
use crate::worker::children::ChildFailed;

/// The reason why a wait of a job has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WaitError {
    /// The timeout has passed without the signal of this name. For a join, the name is `join`.
    #[error("the wait for `{0}` has timed out")]
    TimedOut(String),
    /// The message is cancelled.
    #[error("the job was cancelled")]
    Cancelled,
    /// The request has failed, the value has another type, or the job cannot wait here.
    #[error(transparent)]
    Failed(#[from] Error),
    /// A child of a join has ended without success. If the handler returns this error, the message
    /// is rejected.
    #[error(transparent)]
    ChildFailed(ChildFailed),
}

pub fn handler_ended() -> WaitError {
    Error::Configuration("the handler has already ended".into()).into()
}

/// The finished record of a call. Without one, a step may begin its work or return its failure.
pub type Reply = Result<Option<Record>, WaitError>;

/// The kind of a call, with the events that end it.
#[derive(Debug)]
pub enum Kind {
    Step,
    Wait(WaitOptions),
    /// The names and the waits of the members.
    Race(Vec<(String, WaitOptions)>),
}

/// The progress of a call.
#[derive(Debug)]
pub enum Stage {
    /// The call has no result yet, and no work has begun.
    New,
    /// The work of the step runs.
    Running,
    /// The work has succeeded, and waits for its commit.
    Succeeded(Commit),
    /// The work has failed, and the step waits for its turn to return.
    Failed,
    /// The commit has been sent.
    Committing,
    /// The call has its last reply.
    Returning,
}

/// Whether the handler still polls a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interest {
    Awaited,
    /// The call has been woken to find that out.
    Unknown,
    /// The call was woken, and has not been polled since.
    Ignored,
}

/// A step or wait that has not returned.
#[derive(Debug)]
pub struct Call {
    /// The stored name of a step, or the name of a wait without its prefix and its number.
    pub name: String,
    /// A wait gets its names once the records are read.
    pub wait_names: WaitNames,
    /// The number of calls that had returned when it began.
    pub round: u64,
    /// The task that has polled it last.
    pub task: Option<task::Id>,
    pub kind: Kind,
    pub stage: Stage,
    pub interest: Interest,
    /// True if another task than that of the handler has polled it last.
    pub is_spawned: bool,
    /// True if no later call of this run may get its name.
    pub keeps_name: bool,
    /// Orders the steps by the end of their work.
    pub end_number: u64,
    pub waker: Waker,
    reply: Option<Reply>,
}

impl Call {
    pub fn is_awaited(&self) -> bool {
        self.interest == Interest::Awaited
    }

    pub fn is_wait(&self) -> bool {
        !matches!(self.kind, Kind::Step)
    }

    /// Returns the stored names and the options of its waits.
    pub fn waits(&self) -> impl Iterator<Item = (&String, &WaitOptions)> {
        let options = match &self.kind {
            Kind::Step => Vec::new(),
            Kind::Wait(options) => vec![options],
            Kind::Race(members) => members.iter().map(|(_, options)| options).collect(),
        };
        self.wait_names.records.iter().zip(options)
    }

    /// Returns the position and the record of its result. In a race, the earliest one counts.
    pub fn finished<'r>(&self, records: &'r Records) -> Option<&'r (usize, Record)> {
        if !self.is_wait() {
            return records.finished(&self.name, false);
        }
        let members = self.wait_names.records.iter();
        let finished = members.filter_map(|name| records.finished(name, true));
        finished.min_by_key(|(position, _)| *position)
    }

    fn name_waits(&mut self, names: &mut Names, records: &Records) {
        self.wait_names = match &self.kind {
            Kind::Step => return,
            Kind::Wait(_) => names.take_for_wait(&self.name, records),
            Kind::Race(members) => names.take_for_race(&self.name, members, records),
        };
    }

    /// Lets a step begin its work. The next probe wakes it.
    pub fn begin(&mut self) {
        (self.stage, self.reply) = (Stage::Running, Some(Ok(None)));
    }

    /// Lets the call return. The next probe wakes it.
    pub fn finish(&mut self, reply: Reply) {
        (self.stage, self.reply) = (Stage::Returning, Some(reply));
    }
}

#[derive(Debug, Default)]
pub struct State {
    /// The calls by their ids, which are in the order of their first polls.
    pub pending: BTreeMap<u64, Call>,
    pub names: Names,
    /// None until the first call needs them, unless the delivery says that none is stored.
    pub records: Option<Records>,
    /// True if the calls have changed since the last probe began.
    pub is_changed: bool,
    /// True from the return of a result until the handler is idle.
    pub is_reacting: bool,
    /// True if the handler has ended with a failure.
    pub has_failed: bool,
    /// The number of calls that have returned.
    pub round: u64,
    /// The task of the call that has returned last.
    pub returned_to: Option<task::Id>,
    pub handler_task: Option<task::Id>,
    /// The last time at which a spawned task has made a call or got a result.
    pub spawned_active_at: Option<Instant>,
    /// Gets a message when the task of the handler is idle.
    pub on_idle: Option<oneshot::Sender<()>>,
    /// The number of polls of the handler.
    pub handler_polls: u64,
    /// The number of polls of calls that wait for a reply.
    pub reply_polls: u64,
    last_number: u64,
}

impl State {
    /// Sets the records of earlier runs, and names the pending waits in the order of their calls.
    pub fn set_records(&mut self, records: Records) {
        for call in self.pending.values_mut() {
            call.name_waits(&mut self.names, &records);
        }
        self.records = Some(records);
    }

    fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn note_activity(&mut self) {
        if task::try_id() != self.handler_task {
            self.spawned_active_at = Some(Instant::now());
        }
    }
}

#[derive(Debug, Default)]
pub struct Calls {
    state: Mutex<State>,
    /// Wakes the scheduler.
    pub changed: Notify,
    /// Tells the task of the handler that [`State::on_idle`] is set.
    pub probed: Notify,
}

impl Calls {
    pub fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub fn note_change(&self, state: &mut State) {
        state.is_changed = true;
        self.changed.notify_one();
    }

    /// Adds a call under the first free name.
    pub fn register(&self, base: &str, kind: Kind) -> Handle<'_> {
        let state = &mut *self.lock();
        let name = match kind {
            Kind::Step => state.names.take_for_step(base),
            Kind::Wait(_) | Kind::Race(_) => base.to_owned(),
        };
        let mut call = Call {
            name: name.clone(),
            wait_names: WaitNames::default(),
            round: state.round,
            task: task::try_id(),
            kind,
            stage: Stage::New,
            interest: Interest::Awaited,
            is_spawned: task::try_id() != state.handler_task,
            keeps_name: false,
            end_number: 0,
            waker: Waker::noop().clone(),
            reply: None,
        };
        if let Some(records) = &state.records {
            call.name_waits(&mut state.names, records);
        }
        let id = state.next_number();
        state.pending.insert(id, call);
        state.note_activity();
        self.note_change(state);
        Handle {
            calls: self,
            id,
            name,
        }
    }
}

/// The access of a future to its call. Dropping it removes the call.
pub struct Handle<'a> {
    calls: &'a Calls,
    id: u64,
    pub name: String,
}

impl Handle<'_> {
    /// Notes that the call is still awaited.
    pub fn note_poll(&self, context: &Context<'_>) {
        let state = &mut *self.calls.lock();
        let is_spawned = task::try_id() != state.handler_task;
        let call = self.call(state);
        call.waker.clone_from(context.waker());
        (call.is_spawned, call.task) = (is_spawned, task::try_id());
        match std::mem::replace(&mut call.interest, Interest::Awaited) {
            Interest::Ignored => self.calls.note_change(state),
            Interest::Unknown if is_spawned => self.calls.changed.notify_one(),
            Interest::Unknown | Interest::Awaited => {}
        }
    }

    pub fn poll_reply(&self, context: &Context<'_>) -> Poll<Reply> {
        self.note_poll(context);
        let state = &mut *self.calls.lock();
        state.reply_polls += 1;
        let reply = self.call(state).reply.take();
        state.is_reacting |= matches!(reply, Some(Ok(Some(_))));
        reply.map_or(Poll::Pending, Poll::Ready)
    }

    /// Returns the position of the member of a race that has this record.
    pub fn member_with(&self, record: &Record) -> usize {
        let state = &mut *self.calls.lock();
        let mut names = self.call(state).wait_names.records.iter();
        let position = names.position(|name| *name == record.name);
        position.expect("a race gets the record of one of its members")
    }

    /// Queues a step whose work has ended.
    pub fn end_work(&self, stage: Stage) {
        let state = &mut *self.calls.lock();
        let number = state.next_number();
        let call = self.call(state);
        (call.stage, call.end_number) = (stage, number);
        self.calls.note_change(state);
    }

    fn call<'s>(&self, state: &'s mut State) -> &'s mut Call {
        let call = state.pending.get_mut(&self.id);
        call.expect("only its handle removes a call")
    }
}

impl Drop for Handle<'_> {
    fn drop(&mut self) {
        let state = &mut *self.calls.lock();
        let Some(call) = state.pending.remove(&self.id) else {
            return;
        };
        // A step that loses to a stored result does so in each run. One that is dropped for another
        // reason, such as a timer, may succeed in the next run, like a failed one.
        let has_lost = !matches!(call.stage, Stage::Returning)
            && (state.is_reacting || call.interest == Interest::Ignored);
        if call.is_wait() {
            if !call.keeps_name {
                let taken = call.wait_names.taken.iter();
                taken.for_each(|name| state.names.free(name));
            }
        } else if call.keeps_name {
            state.names.keep(&call.name);
        } else if has_lost {
            state.names.free_lost(&call.name);
        } else {
            state.names.free_failed(&call.name);
        }
        state.note_activity();
        self.calls.note_change(state);
    }
}
