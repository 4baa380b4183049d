//! The steps and waits of a job, whose results the cluster stores with its message.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::SqlRequest;
use api::workers::SqlStatement;
use released::ErrorCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{OnceCell, RwLock, watch};

use super::commit::commit;
use super::failure::Failure;
use super::lease::{Lease, Writes};
use super::results::rows;
use super::write::Write;
use crate::lock::lock;
use crate::trace::Scope;
use crate::{Error, RequestOptions};

const DONE: &str = "done";
const TIMED_OUT: &str = "timed_out";
const WAITING: &str = "waiting";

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

/// The reason why a wait of a job has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WaitError {
    /// The timeout has passed without the signal of this name.
    #[error("the wait for the signal `{0}` has timed out")]
    TimedOut(String),
    /// The message is cancelled.
    #[error("the job was cancelled")]
    Cancelled,
    /// The request has failed, the value has another type, or the job cannot wait here.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// The statements that commit with a step.
pub struct StepWrites {
    lease_id: String,
    pub writes: Mutex<Vec<Write>>,
}

impl StepWrites {
    /// Returns the writes of the step of this lease in which the caller runs, if there is one.
    pub fn current(lease: &Lease) -> Option<Arc<StepWrites>> {
        let current = CURRENT.try_with(Arc::clone).ok();
        current.filter(|step| step.lease_id == lease.id)
    }
}

/// A stored step or wait.
#[derive(Clone, Debug)]
struct Record {
    state: String,
    /// JSON text.
    result: String,
    sender: String,
}

type Records = HashMap<String, Record>;

/// The name of a step or wait in this run. Dropping it frees the name, unless it is stored.
struct Name {
    steps: Arc<Steps>,
    text: String,
    is_step: bool,
    is_stored: bool,
}

impl Name {
    fn keep(&mut self) {
        self.is_stored = true;
    }
}

impl Drop for Name {
    fn drop(&mut self) {
        if self.is_step {
            let mut failed = lock(&self.steps.failed);
            failed.retain(|name| *name != self.text);
            if !self.is_stored {
                failed.push(self.text.clone());
            }
        }
        if !self.is_stored {
            lock(&self.steps.names).remove(&self.text);
        }
    }
}

/// The steps and waits of one run of a handler.
#[derive(Debug)]
pub struct Steps {
    lease: Arc<Lease>,
    /// The span of the job.
    scope: Scope,
    /// The records of earlier runs.
    earlier: OnceCell<Records>,
    names: Mutex<HashSet<String>>,
    /// The steps that have failed and have not succeeded since, the latest last.
    failed: Mutex<Vec<String>>,
    /// Running steps share this lock. A wait has it alone, because it may end the lease.
    turn: Arc<RwLock<()>>,
    /// The future of the handler holds the only receiver.
    pub handler: watch::Sender<()>,
}

impl Steps {
    pub fn new(lease: Arc<Lease>, scope: Scope) -> Steps {
        Steps {
            lease,
            scope,
            earlier: OnceCell::new(),
            names: Mutex::default(),
            failed: Mutex::default(),
            turn: Arc::default(),
            handler: watch::Sender::new(()),
        }
    }

    /// See [`crate::Job::step`].
    pub async fn step<T: Serialize + DeserializeOwned>(
        self: &Arc<Self>,
        name: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let mut name = self.take_name(name)?;
        name.is_step = true;
        let text = name.text.clone();
        let turn = Arc::clone(&self.turn).read_owned().await;
        let earlier = self.earlier(&text).await?;
        if let Some(record) = earlier.filter(|record| record.state == DONE) {
            name.keep();
            return Ok(parse(&text, &record.result)?);
        }
        self.may_begin()?;
        let step = Arc::new(StepWrites {
            lease_id: self.lease.id.clone(),
            writes: Mutex::default(),
        });
        let (span, lease) = (self.scope.step(&text), Arc::clone(&self.lease));
        let work = span.scope().run(CURRENT.scope(Arc::clone(&step), work));
        let result = work.await.and_then(|result| to_json(&text, &result));
        let result = result.inspect_err(|failure| lease.fail_span(&span, failure))?;
        let writes = std::mem::take(&mut *lock(&step.writes));
        // The handler may drop this future, which must not leave a transaction open.
        let stored = tokio::spawn(async move {
            let _turn = turn;
            let stored = span.scope().run(store(name, result, writes)).await;
            stored.inspect_err(|failure| lease.fail_span(&span, failure))
        });
        let result = stored.await??;
        Ok(parse(&text, &result)?)
    }

    /// See [`crate::Job::wait_for_signal`].
    pub async fn signal<T: DeserializeOwned>(
        self: &Arc<Self>,
        signal: &str,
        timeout: Option<Duration>,
    ) -> Result<Signal<T>, WaitError> {
        let name = format!("wait:{signal}");
        let mut options = vec![("signal", Value::from(signal))];
        options.extend(timeout.map(timeout_option));
        let record = self.wait(&name, options).await?;
        if record.state == TIMED_OUT {
            return Err(WaitError::TimedOut(signal.to_owned()));
        }
        Ok(Signal {
            value: parse(&name, &record.result)?,
            sender: record.sender,
        })
    }

    /// See [`crate::Job::sleep`].
    pub async fn sleep(self: &Arc<Self>, time: Duration) -> Result<(), WaitError> {
        let options = vec![timeout_option(time)];
        self.wait("sleep", options).await.map(drop)
    }

    /// Returns the finished record of a wait, or ends the handler.
    async fn wait(
        self: &Arc<Self>,
        name: &str,
        options: Vec<(&'static str, Value)>,
    ) -> Result<Record, WaitError> {
        let mut name = self.take_name(&self.wait_name(name))?;
        let earlier = self.earlier(&name.text).await?;
        if let Some(record) = earlier.filter(|record| record.state != WAITING) {
            name.keep();
            return Ok(record.clone());
        }
        // Steps that are joined with this wait begin first.
        tokio::task::yield_now().await;
        let _turn = self.turn.write().await;
        self.may_begin()?;
        let lease = &self.lease;
        // An extension can be refused before the response to WAIT arrives.
        lease.may_wait.store(true, Ordering::Relaxed);
        match self.send_waits(&name.text, options).await {
            Ok(record) if record.state == WAITING => {}
            // An earlier try, whose response was lost, may have ended the lease.
            Err(error) if error.code() == Some(ErrorCode::LeaseLost) => {}
            ended => {
                lease.may_wait.store(false, Ordering::Relaxed);
                let record = ended?;
                name.keep();
                return Ok(record);
            }
        }
        lease.lose();
        self.handler.closed().await;
        // Only a task that has outlived the handler gets here.
        let message = "the job waits, or has lost its lease";
        Err(Error::Configuration(message.into()).into())
    }

    /// Puts the latest failed step in front, because a run in which it succeeds may skip the wait.
    fn wait_name(&self, name: &str) -> String {
        let step = lock(&self.failed).last().cloned();
        step.map_or_else(|| name.to_owned(), |step| format!("{step}/{name}"))
    }

    /// Sends a wait. One that this run has skipped ends first, so that it uses up its own signal.
    async fn send_waits(
        &self,
        name: &str,
        options: Vec<(&'static str, Value)>,
    ) -> Result<Record, Error> {
        if let Some(skipped) = self.skipped_wait() {
            // A stored wait keeps its signal and its deadline, whatever the options are.
            let any = vec![timeout_option(Duration::ZERO)];
            let record = send_wait(&self.lease, &skipped, any).await?;
            if record.state == WAITING {
                return Ok(record);
            }
        }
        send_wait(&self.lease, name, options).await
    }

    /// Returns the wait that has ended an earlier run, if this run has not called it.
    fn skipped_wait(&self) -> Option<String> {
        let mut records = self.earlier.get()?.iter();
        let (name, _) = records.find(|(_, record)| record.state == WAITING)?;
        let is_called = lock(&self.names).contains(name);
        (!is_called).then(|| name.clone())
    }

    /// Takes the first free one of `name`, `name#2`, `name#3` and so on.
    fn take_name(self: &Arc<Self>, name: &str) -> Result<Name, Error> {
        if StepWrites::current(&self.lease).is_some() {
            return Err(Error::Configuration(format!(
                "`{name}` is inside a step, which can contain no step or wait; move it out"
            )));
        }
        let (mut names, mut text, mut number) = (lock(&self.names), name.to_owned(), 1);
        while !names.insert(text.clone()) {
            number += 1;
            text = format!("{name}#{number}");
        }
        Ok(Name {
            steps: Arc::clone(self),
            text,
            is_step: false,
            is_stored: false,
        })
    }

    /// Returns the record that an earlier run has stored under this name.
    async fn earlier(&self, name: &str) -> Result<Option<&Record>, Error> {
        let records = self.earlier.get_or_try_init(|| show_steps(&self.lease));
        Ok(records.await?.get(name))
    }

    /// Refuses a new step or wait of a job that is cancelled or over.
    fn may_begin(&self) -> Result<(), WaitError> {
        if *self.lease.is_cancelled.borrow() {
            return Err(WaitError::Cancelled);
        }
        match *lock(&self.lease.writes) {
            Writes::Open(_) => Ok(()),
            Writes::Taken | Writes::Discarded => {
                Err(Error::Configuration("the handler has already ended".into()).into())
            }
        }
    }
}

/// Commits a step with its writes, and returns its stored result.
async fn store(mut name: Name, result: String, writes: Vec<Write>) -> Result<String, Failure> {
    let lease = Arc::clone(&name.steps.lease);
    let params = vec![name.text.as_str().into(), result.as_str().into()];
    let step = lease.own_with("STEP", " NAME $2 RESULT $3", params);
    let Err(error) = commit(&lease, step, writes, false).await else {
        name.keep();
        return Ok(result);
    };
    // A try whose response was lost may have committed.
    let mut records = show_steps(&lease).await.unwrap_or_default();
    match records.remove(&name.text) {
        Some(record) if record.state == DONE => {
            name.keep();
            Ok(record.result)
        }
        _ => Err(format!("the commit of the step `{}` failed: {error}", name.text).into()),
    }
}

async fn send_wait(
    lease: &Lease,
    name: &str,
    options: Vec<(&'static str, Value)>,
) -> Result<Record, Error> {
    let (mut settings, mut params) = (Vec::new(), vec![Value::from(name)]);
    for (option, value) in options {
        params.push(value);
        settings.push(format!("{option} = ${}", params.len() + 1));
    }
    let rest = format!(" NAME $2 WITH ({})", settings.join(", "));
    let wait = lease.own_with("WAIT", &rest, params);
    // A repeated WAIT has no further effect.
    let repeatable = RequestOptions::read().timeout(lease.short_timeout());
    let mut found = records(lease, wait, &repeatable).await?;
    let missing = || Error::Configuration(format!("the server has no record of `{name}`"));
    found.remove(name).ok_or_else(missing)
}

async fn show_steps(lease: &Lease) -> Result<Records, Error> {
    records(lease, lease.own("SHOW STEPS"), &RequestOptions::read()).await
}

/// Runs a statement that returns records.
async fn records(
    lease: &Lease,
    statement: SqlStatement,
    options: &RequestOptions,
) -> Result<Records, Error> {
    let request = SqlRequest {
        params: statement.params,
        ..SqlRequest::new(statement.sql)
    };
    let client = &lease.group.client;
    let response = lease.repeat(|| client.execute(&request, options)).await;
    let response = response.inspect_err(|error| lease.note(error))?;
    let record = |row: Vec<Value>| {
        let text = |column: usize| row.get(column).and_then(Value::as_str).map(str::to_owned);
        let record = Record {
            state: text(1)?,
            result: text(2).unwrap_or_else(|| "null".to_owned()),
            sender: text(3).unwrap_or_default(),
        };
        Some((text(0)?, record))
    };
    Ok(rows(response.body).into_iter().filter_map(record).collect())
}

fn timeout_option(time: Duration) -> (&'static str, Value) {
    let ms = i64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX);
    ("timeout_ms", ms.into())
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
