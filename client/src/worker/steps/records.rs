//! The stored steps and waits of a message, and the statements that read and write them.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use api::SqlRequest;
use api::sql::SqlStatement;
use serde_json::Value;
use types::ErrorCode;

use crate::send::Commits;
use crate::trace::Span;
use crate::worker::children::Child;
use crate::worker::commit::commit;
use crate::worker::failure::Failure;
use crate::worker::lease::Lease;
use crate::worker::results::rows;
use crate::worker::write::{Write, literal, qualified};
use crate::{Error, RequestOptions};

/// The name of the wait of a join.
pub const JOIN: &str = "join";
const DONE: &str = "done";
pub const SIGNALLED: &str = "signalled";
pub const JOINED: &str = "joined";
pub const TIMED_OUT: &str = "timed_out";
pub const WAITING: &str = "waiting";
/// The `reason` of the error of a SPAWN in a family with too many unfinished jobs.
const UNFINISHED_DESCENDANTS: &str = "UNFINISHED_DESCENDANTS";
/// The server refuses a larger result of a step or child, and a larger payload of a child.
pub const RESULT_MAX_BYTES: usize = 1024 * 1024;

/// A stored step or wait.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Record {
    pub name: String,
    pub state: String,
    /// JSON text.
    pub result: String,
    pub sender: String,
}

/// The records that a run knows.
#[derive(Debug, Default)]
pub struct Records {
    /// Each record with its position in the stored order.
    by_name: HashMap<String, (usize, Record)>,
    next_position: usize,
    /// The waits that have ended the previous run, until a wait finishes.
    pub undecided: Vec<String>,
}

impl Records {
    /// Reads the records of earlier runs.
    pub async fn read(lease: &Lease) -> Result<Records, Error> {
        let mut records = Records::default();
        for record in run(lease, lease.own("SHOW STEPS"), &RequestOptions::read()).await? {
            records.push(record);
        }
        Ok(records)
    }

    /// Adds the record that was stored last.
    pub fn push(&mut self, record: Record) {
        match record.state.as_str() {
            DONE => {}
            WAITING => self.undecided.push(record.name.clone()),
            _ => self.undecided.clear(),
        }
        self.by_name
            .insert(record.name.clone(), (self.next_position, record));
        self.next_position += 1;
    }

    pub fn contains(&self, name: &str) -> bool {
        self.by_name.contains_key(name)
    }

    /// Returns the position and the record of a finished step or wait.
    pub fn finished(&self, name: &str, is_wait: bool) -> Option<&(usize, Record)> {
        self.by_name.get(name).filter(|(_, record)| match is_wait {
            true => record.state != WAITING,
            false => record.state == DONE,
        })
    }
}

/// The outcome of a step's work, which is not stored yet.
#[derive(Debug)]
pub struct Commit {
    /// The result, or the payload of the child.
    pub json: String,
    /// The topic and the group, if the step spawns a child.
    pub child: Option<(String, String)>,
    pub writes: Vec<Write>,
    pub span: Span,
}

/// Commits a step with its writes, and returns its record.
pub async fn store(
    lease: &Lease,
    commits: &Commits,
    name: String,
    step: Commit,
) -> Result<Record, Error> {
    let Commit {
        json,
        child,
        writes,
        span,
    } = step;
    let (is_too_large, has_writes) = (json.len() > RESULT_MAX_BYTES, !writes.is_empty());
    let params = vec![name.as_str().into(), json.as_str().into()];
    let (step, result) = match &child {
        None => (lease.own_with("STEP", " NAME $2 RESULT $3", params), json),
        Some((topic, group)) => {
            let (topic, group) = (qualified(topic), literal(group));
            let rest = format!(" NAME $2 INTO {topic} GROUP {group} PAYLOAD $3");
            (lease.own_with("SPAWN", &rest, params), "null".to_owned())
        }
    };
    let Err(error) = commit(lease, commits, step, writes, false).await else {
        return Ok(Record {
            name,
            state: DONE.to_owned(),
            result,
            sender: String::new(),
        });
    };
    // A try whose response was lost may have committed.
    let records = Records::read(lease).await.unwrap_or_default();
    if let Some((_, record)) = records.finished(&name, false) {
        return Ok(record.clone());
    }
    let text = format!("the commit of the step `{name}` failed: {error}");
    let failure = Failure::Error(text.clone());
    lease.fail_span(&span, &failure);
    // Writes can exceed a quota, which has the same code but can be cured.
    let exceeds_limit = error.code() == Some(ErrorCode::ValueTooLarge) && !has_writes;
    let reason = error.received().and_then(|error| error.reason.as_deref());
    if reason == Some(UNFINISHED_DESCENDANTS) {
        lease.note_full_family(text.clone());
    } else if is_too_large || exceeds_limit {
        match child {
            Some(_) => lease.note_rejection(text.clone()),
            None => lease.note_incurable(&failure),
        }
    }
    Err(Error::Configuration(text))
}

/// The events that end a wait.
#[derive(Clone, Debug)]
pub struct WaitOptions {
    pub signal: Option<String>,
    /// The names of the children of a join.
    pub children: Option<Vec<String>>,
    pub timeout: Option<Duration>,
}

impl WaitOptions {
    /// Returns the name of such a wait, without its prefix and its number.
    pub fn base_name(&self) -> String {
        match (&self.signal, &self.children) {
            (Some(signal), _) => format!("wait:{signal}"),
            (None, Some(_)) => JOIN.to_owned(),
            (None, None) => "sleep".to_owned(),
        }
    }

    pub fn of_signal(signal: &str, timeout: Option<Duration>) -> WaitOptions {
        WaitOptions {
            signal: Some(signal.to_owned()),
            children: None,
            timeout,
        }
    }

    pub fn of_join(children: &[Child], timeout: Option<Duration>) -> WaitOptions {
        let mut seen = HashSet::new();
        let distinct = children.iter().filter(|child| seen.insert(&child.name));
        WaitOptions {
            signal: None,
            children: Some(distinct.map(|child| child.name.clone()).collect()),
            timeout,
        }
    }

    pub fn of_sleep(time: Duration) -> WaitOptions {
        WaitOptions {
            signal: None,
            children: None,
            timeout: Some(time),
        }
    }
}

/// One of the waits in a WAIT.
pub struct Wait {
    pub name: String,
    pub options: WaitOptions,
}

/// Returns the record of the wait that has finished first, or else one that is still waiting.
pub async fn wait(lease: &Lease, waits: &[Wait]) -> Result<Record, Error> {
    let (mut clauses, mut params) = (Vec::new(), Vec::new());
    let mut bind = |value: Value| {
        params.push(value);
        format!("${}", params.len() + 1)
    };
    for Wait { name, options } in waits {
        let name = bind(name.as_str().into());
        let (option, value) = match options.children.clone() {
            Some(names) => ("children", bind(Value::from(names).to_string().into())),
            None => ("signal", bind(options.signal.clone().into())),
        };
        let timeout = bind(options.timeout.map(milliseconds).into());
        clauses.push(format!(
            " NAME {name} WITH ({option} = {value}, timeout_ms = {timeout})"
        ));
    }
    let wait = lease.own_with("WAIT", &clauses.join(","), params);
    // A repeated WAIT has no further effect.
    let repeatable = RequestOptions::read().timeout(lease.short_timeout());
    let record = run(lease, wait, &repeatable).await?.pop();
    record.ok_or_else(|| Error::Configuration("the server has returned no record of a wait".into()))
}

fn milliseconds(time: Duration) -> i64 {
    i64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX)
}

/// Runs a statement that returns records.
async fn run(
    lease: &Lease,
    statement: SqlStatement,
    options: &RequestOptions,
) -> Result<Vec<Record>, Error> {
    let request = SqlRequest::from(statement);
    let client = &lease.group.client;
    let response = lease.repeat(|| client.execute(&request, options)).await;
    let response = response.inspect_err(|error| lease.note(error))?;
    let record = |row: Vec<Value>| {
        let text = |column: usize| row.get(column).and_then(Value::as_str).map(str::to_owned);
        Some(Record {
            name: text(0)?,
            state: text(1)?,
            result: text(2).unwrap_or_else(|| "null".to_owned()),
            sender: text(3).unwrap_or_default(),
        })
    };
    Ok(rows(response.body).into_iter().filter_map(record).collect())
}
