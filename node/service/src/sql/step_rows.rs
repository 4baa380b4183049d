//! The rows of SHOW STEPS, WAIT, SHOW CANCELLED, SHOW JOBS, SIGNAL and CANCEL.

use sql::answer::step_columns;
use sql::{Answer, Rows, ShownJobs, Statement};
use storage::Read;
use topics::groups::Cancelled;
use topics::render::{Definitions, Renderer};
use types::command::LeasedMessage;
use types::ids::LeaseTimeMs;
use types::steps::Step;
use types::value::Value;

/// Returns the result of one of these statements.
pub(super) fn answer(statement: &Statement, rows: Vec<Vec<Value>>) -> Answer {
    let columns = step_columns(statement).unwrap_or_default();
    Answer::Rows(Rows {
        columns: columns.into(),
        rows,
    })
}

/// Returns the result of SHOW STEPS.
pub(super) fn stored(
    state: &dyn Read,
    statement: &Statement,
    message: &LeasedMessage,
) -> sql::Result<Answer> {
    let steps = topics::groups::steps(state, message)??;
    sql::work::step_over(steps.iter().map(|step| step.result.len()).sum())?;
    Ok(answer(statement, steps.into_iter().map(of_step).collect()))
}

/// Returns the result of SHOW JOBS.
pub(super) fn jobs(
    state: &dyn Read,
    statement: &Statement,
    mut shown: ShownJobs<'_>,
) -> sql::Result<Answer> {
    // The search may read thousands of messages.
    sql::work::long()?;
    let definitions = Definitions::default();
    let (mut renderer, mut rows) = (Renderer::new(state, &definitions), Vec::new());
    for job in topics::groups::jobs(state, &shown.cancel)?? {
        let mut row_key = Value::Null;
        if let Some(fetched) = job.message(state, shown.cancel.topic_id)? {
            sql::work::step_over(fetched.raw().len())?;
            let message = fetched.message()?;
            let key = renderer.primary_key(&message)?;
            row_key = shown.row_key(message.table_id, message.user, &key)?;
        }
        rows.push(vec![
            Value::Text(job.group),
            Value::Int(i32::try_from(job.partition).unwrap_or(i32::MAX)),
            big_int(job.offset),
            Value::Text(job.state.to_owned()),
            row_key,
        ]);
    }
    Ok(answer(statement, rows))
}

/// Returns the row of a step or a wait.
pub(super) fn of_step(step: Step) -> Vec<Value> {
    let or_null = |text: String, value: fn(String) -> Value| match text.is_empty() {
        true => Value::Null,
        false => value(text),
    };
    let state = step.state().as_str().to_owned();
    vec![
        Value::Text(step.name),
        Value::Text(state),
        or_null(step.result, Value::Json),
        or_null(step.sender, Value::Text),
        Value::DateTime(step.at),
    ]
}

/// Returns the row of a cancelled message at the lease time `now`.
pub(super) fn of_cancelled(cancelled: Cancelled, now: LeaseTimeMs) -> Vec<Value> {
    vec![
        Value::Text(cancelled.lease_id),
        Value::Int(i32::try_from(cancelled.partition).unwrap_or(i32::MAX)),
        big_int(cancelled.offset),
        big_int(cancelled.position),
        big_int(cancelled.expires.saturating_sub(now)),
    ]
}

/// Returns the row of a SIGNAL or CANCEL that reaches this many messages.
pub(super) fn of_count(messages: u64) -> Vec<Value> {
    vec![big_int(messages)]
}

fn big_int(number: u64) -> Value {
    Value::BigInt(i64::try_from(number).unwrap_or(i64::MAX))
}
