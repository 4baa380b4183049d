//! The steps and waits of a job, whose results the cluster stores with its message.
//!
//! A handler can drop a future, or stop polling it, at any time. The future of a step or wait
//! therefore holds no lock and sends no request. It registers in [`calls`], and the [`scheduler`]
//! replies to it.

mod calls;
mod family;
mod leftovers;
mod names;
mod polling;
mod race;
mod records;
mod scheduler;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::sync::watch;
use types::ErrorCode;

pub use self::calls::WaitError;
use self::calls::{Calls, Handle, Kind, Reply, Stage, handler_ended};
pub use self::race::{RaceMember, RaceWinner};
pub use self::records::RESULT_MAX_BYTES;
use self::records::{Commit, JOIN, Record, Records, TIMED_OUT, WaitOptions};
use self::scheduler::Scheduler;
use super::answer::Answer;
use super::children::{Child, ChildFailed, ChildOutcome};
use super::failure::Failure;
use super::lease::Lease;
use super::write::Write;
use crate::Error;
use crate::lock::lock;
use crate::send::Commits;
use crate::trace::{Scope, Span};

tokio::task_local! {
    /// The writes of the step whose future is being polled.
    static CURRENT: Arc<StepWrites>;
}

/// A signal that a job has received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signal<T> {
    /// The value of the signal.
    pub value: T,
    /// The user who has sent it.
    pub sender: String,
}

/// The outcome of a child that is done.
#[derive(Deserialize)]
struct Done {
    result: Box<RawValue>,
}

/// The statements that commit with a step.
pub struct StepWrites {
    lease_id: String,
    pub writes: Mutex<Vec<Write>>,
    /// The answers that it has streamed. They become void unless it commits.
    pub answers: Mutex<Vec<Arc<Answer>>>,
}

impl Drop for StepWrites {
    fn drop(&mut self) {
        lock(&self.answers).iter().for_each(|answer| answer.void());
    }
}

impl StepWrites {
    /// Returns the writes of the step of this lease in which the caller runs, if there is one.
    pub fn current(lease: &Lease) -> Option<Arc<StepWrites>> {
        let current = CURRENT.try_with(Arc::clone).ok();
        current.filter(|step| step.lease_id == lease.id)
    }
}

/// The steps and waits of one run of a handler.
#[derive(Debug)]
pub struct Steps {
    lease: Arc<Lease>,
    /// The span of the job.
    scope: Scope,
    calls: Calls,
    /// The attempt and the future of its handler hold the only receivers.
    pub handler: watch::Sender<()>,
}

impl Steps {
    pub fn new(lease: Arc<Lease>, scope: Scope) -> Steps {
        let calls = Calls::default();
        if lease.message.has_steps == Some(false) {
            calls.lock().records = Some(Records::default());
        }
        Steps {
            lease,
            scope,
            calls,
            handler: watch::Sender::new(()),
        }
    }

    /// Runs the future of the handler, which must have a task of its own.
    pub async fn run_handler<F: Future>(&self, handler: F) -> F::Output {
        polling::observe(&self.calls, handler).await
    }

    /// Serves the calls of the handler. Returns once no step runs, if the handler has failed or
    /// `is_stopping` has held back a new step.
    pub async fn serve(&self, commits: &Commits, is_stopping: impl Fn() -> bool) {
        let scheduler = Scheduler::new(&self.lease, &self.calls, commits);
        scheduler.run(is_stopping).await;
    }

    /// Notes that the handler has failed, after which no step or wait begins.
    pub fn fail(&self) {
        let mut state = self.calls.lock();
        (state.has_failed, state.on_idle) = (true, None);
        self.calls.note_change(&mut state);
    }

    /// See [`crate::Job::step`].
    pub async fn step<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let call = self.call(name, Kind::Step)?;
        if let Some(record) = self.reply(&call).await? {
            return Ok(parse(&call.name, &record.result)?);
        }
        let step = Arc::new(StepWrites {
            lease_id: self.lease.id.clone(),
            writes: Mutex::default(),
            answers: Mutex::default(),
        });
        let span = self.scope.step(&call.name);
        let result = {
            let mut work = pin!(span.scope().run(CURRENT.scope(Arc::clone(&step), work)));
            let work = poll_fn(|context| {
                call.note_poll(context);
                work.as_mut().poll(context)
            });
            work.await.and_then(|result| {
                to_json(&call.name, &result).inspect_err(|error| self.lease.note_incurable(error))
            })
        };
        let result = match result {
            Ok(result) => result,
            Err(failure) => return Err(self.fail_step(&call, &span, failure).await),
        };
        let writes = std::mem::take(&mut *lock(&step.writes));
        call.end_work(Stage::Succeeded(Commit {
            json: result,
            child: None,
            writes,
            span,
        }));
        let record = self.record(&call).await?;
        lock(&step.answers).clear();
        Ok(parse(&call.name, &record.result)?)
    }

    /// See [`crate::Job::wait_for_signal`].
    pub async fn signal<T: DeserializeOwned>(
        &self,
        signal: &str,
        timeout: Option<Duration>,
    ) -> Result<Signal<T>, WaitError> {
        let call = self.wait(WaitOptions::of_signal(signal, timeout))?;
        let record = self.record(&call).await?;
        if record.state == TIMED_OUT {
            return Err(WaitError::TimedOut(signal.to_owned()));
        }
        Ok(Signal {
            value: parse(&call.name, &record.result)?,
            sender: record.sender,
        })
    }

    /// See [`crate::Job::sleep`].
    pub async fn sleep(&self, time: Duration) -> Result<(), WaitError> {
        let call = self.wait(WaitOptions::of_sleep(time))?;
        self.record(&call).await.map(drop)
    }

    /// See [`crate::Job::spawn`].
    pub async fn spawn(
        &self,
        name: &str,
        topic: &str,
        group: &str,
        payload: impl Serialize,
    ) -> Result<Child, Failure> {
        let call = self.call(name, Kind::Step)?;
        let name = call.name.clone();
        if self.reply(&call).await?.is_some() {
            return Ok(Child { name });
        }
        let span = self.scope.step(&name);
        let json = match serde_json::to_string(&payload) {
            Ok(json) => json,
            Err(error) => {
                let text = format!("the payload of `{name}` is not JSON: {error}");
                return Err(self.fail_step(&call, &span, Failure::Reject(text)).await);
            }
        };
        call.end_work(Stage::Succeeded(Commit {
            json,
            child: Some((topic.to_owned(), group.to_owned())),
            writes: Vec::new(),
            span,
        }));
        self.record(&call).await?;
        Ok(Child { name })
    }

    /// See [`crate::Job::join`].
    pub async fn join<T: DeserializeOwned>(
        &self,
        children: &[Child],
        timeout: Option<Duration>,
    ) -> Result<Vec<T>, WaitError> {
        if children.is_empty() {
            return Ok(Vec::new());
        }
        let call = self.wait(WaitOptions::of_join(children, timeout))?;
        let record = self.record(&call).await;
        let results = record.and_then(|record| results_of(children, &record));
        results.inspect_err(|error| self.note_join_error(error))
    }

    /// Notes that the message is rejected if the handler returns an error that no attempt can cure.
    fn note_join_error(&self, error: &WaitError) {
        let is_final = match error {
            WaitError::ChildFailed(_) => true,
            WaitError::Failed(error) => error.code() == Some(ErrorCode::ValueTooLarge),
            WaitError::TimedOut(_) | WaitError::Cancelled => false,
        };
        if is_final {
            self.lease.note_rejection(error.to_string());
        }
    }

    /// Returns the failure of a step's work when its turn has come.
    async fn fail_step(&self, call: &Handle<'_>, span: &Span, failure: Failure) -> Failure {
        self.lease.fail_span(span, &failure);
        call.end_work(Stage::Failed);
        // The steps that have ended earlier commit first. No reply changes the failure.
        drop(self.reply(call).await);
        failure
    }

    fn wait(&self, options: WaitOptions) -> Result<Handle<'_>, Error> {
        self.call(&options.base_name(), Kind::Wait(options))
    }

    /// Registers a call, unless it is inside a step.
    fn call(&self, name: &str, kind: Kind) -> Result<Handle<'_>, Error> {
        if StepWrites::current(&self.lease).is_some() {
            return Err(Error::Configuration(format!(
                "`{name}` is inside a step, which can contain no step or wait; move it out"
            )));
        }
        Ok(self.calls.register(name, kind))
    }

    async fn reply(&self, call: &Handle<'_>) -> Reply {
        tokio::select! {
            biased;
            reply = poll_fn(|context| call.poll_reply(context)) => reply,
            // Only a task that has outlived the handler gets here.
            () = self.handler.closed() => Err(handler_ended()),
        }
    }

    async fn record(&self, call: &Handle<'_>) -> Result<Record, WaitError> {
        let record = self.reply(call).await?;
        Ok(record.expect("the reply to a wait or a commit has a record"))
    }
}

/// Reads the results of these children from the record of their join.
fn results_of<T: DeserializeOwned>(children: &[Child], join: &Record) -> Result<Vec<T>, WaitError> {
    if join.state == TIMED_OUT {
        return Err(WaitError::TimedOut(JOIN.to_owned()));
    }
    let stored: Vec<ChildOutcome> = parse(&join.name, &join.result)?;
    let names: Vec<&String> = children.iter().map(|child| &child.name).collect();
    let position = |name: &&String| stored.iter().position(|outcome| outcome.name == **name);
    let positions: Vec<usize> = names.iter().filter_map(position).collect();
    if positions.len() < names.len() || stored.iter().any(|child| !names.contains(&&child.name)) {
        return Err(WaitError::Failed(Error::Configuration(format!(
            "`{}` had other children in an earlier run; join the same ones in each run",
            join.name
        ))));
    }
    let outcomes = positions.iter().map(|&at| stored[at].clone());
    if let Some(failed) = ChildFailed::among(outcomes.collect()) {
        return Err(WaitError::ChildFailed(failed));
    }
    // The results are read from the text again, because a `Value` rounds very large integers.
    let done: Vec<Done> = parse(&join.name, &join.result)?;
    let result = |at: usize| parse::<T>(&stored[at].name, done[at].result.get());
    Ok(positions
        .into_iter()
        .map(result)
        .collect::<Result<Vec<T>, Error>>()?)
}

/// Returns the result of a step as JSON.
fn to_json<T: Serialize + DeserializeOwned>(name: &str, result: &T) -> Result<String, Failure> {
    let json = serde_json::to_string(result)
        .map_err(|error| format!("the result of `{name}` is not JSON: {error}"))?;
    // A stored result that cannot be read would fail every later attempt.
    parse::<T>(name, &json)?;
    Ok(json)
}

/// Reads the result of a step or wait.
fn parse<T: DeserializeOwned>(name: &str, result: &str) -> Result<T, Error> {
    serde_json::from_str(result).map_err(|error| {
        Error::Configuration(format!(
            "the result of `{name}` cannot be read from JSON: {error}"
        ))
    })
}
