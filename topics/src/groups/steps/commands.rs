//! Stores and lists the steps and waits of a leased message.

use storage::{Batch, Read, purges};
use types::command::{LeasedMessage, StoreStep, Wait};
use types::ids::LeaseTimeMs;
use types::limits::{STEP_NAME_MAX_BYTES, STEP_RESULT_MAX_BYTES, WAIT_MAX_MS};
use types::outcome::CommandResult;
use types::steps::{Step, StepState};
use types::{Error, ErrorCode, Feature, SqlState};

use super::held::Held;
use super::stored::{self, Stored};
use crate::ApplyContext;
use crate::groups::failure::{CommandFailure, into_result, invalid, lease_lost};

/// Returns the steps and waits of a message, in the order in which they were first stored.
///
/// # Refusals
/// `LEASE_LOST` if the lease no longer holds the message; it may have expired. `INVALID_INPUT` for
/// an invalid lease id, and unless the offset or else the lease names one message.
pub fn steps(
    read: &dyn Read,
    message: &LeasedMessage,
) -> storage::Result<types::Result<Vec<Step>>> {
    into_result(Held::find(read, 0, message).and_then(|held| {
        let mut steps = stored::all(read, held.place, held.offset)?;
        steps.retain(|step| !step.is_unused);
        Ok(steps)
    }))
}

/// Stores the result of a step.
///
/// # Refusals
/// Those of [`steps`], and `LEASE_LOST` if the lease has expired. `CONFLICT` if the message has a
/// step or wait of this name. `INVALID_INPUT` for an invalid name, and `VALUE_TOO_LARGE` beyond the
/// other limits.
pub fn store_step(
    batch: &mut Batch,
    at: ApplyContext,
    command: &StoreStep,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run_step(batch, at, command))
}

fn run_step(
    batch: &mut Batch,
    at: ApplyContext,
    command: &StoreStep,
) -> Result<CommandResult, CommandFailure> {
    let name = &command.name;
    check_name("step", name)?;
    check_size("result of a step", &command.result, STEP_RESULT_MAX_BYTES)?;
    let (held, stored) = open(batch, at, &command.message)?;
    if stored.step(batch, name)?.is_some() {
        let message = format!("the message already has a step \"{name}\"; use its stored result");
        let error = SqlState::UniqueViolation.error(ErrorCode::Conflict, message);
        return Err(error.into());
    }
    let step = Step {
        name: name.clone(),
        result: command.result.clone(),
        at: at.wall_time,
        number: stored.head.next_number,
        ..Step::default()
    };
    finish(batch, at, &held, stored, &step)?;
    Ok(CommandResult::Done)
}

/// Returns the record of a wait. It gets the oldest unused signal of its name that has arrived by
/// the deadline, or else times out at the deadline. Until then, the lease lets the message go.
/// A cancelled message gets no result, so that its worker does not act on one, and ends.
///
/// # Refusals
/// Those of [`store_step`], except `CONFLICT`. `INVALID_INPUT` for an invalid timeout, and for a
/// wait that no signal could reach.
pub fn wait(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Wait,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run_wait(batch, at, command).map(CommandResult::Step))
}

fn run_wait(batch: &mut Batch, at: ApplyContext, command: &Wait) -> Result<Step, CommandFailure> {
    check_wait(command)?;
    let (held, mut stored) = open(batch, at, &command.message)?;
    let mut step = match stored.step(batch, &command.name)? {
        Some(finished) if finished.state() != StepState::Waiting => return Ok(finished),
        Some(waiting) => {
            stored.remove(&waiting);
            waiting
        }
        None if command.signal.is_some() && !held.has_chain => {
            return Err(invalid(
                "a wait for a signal needs a group with ordered_by_key = true, and a message with \
                 a key",
            ));
        }
        None => Step {
            name: command.name.clone(),
            state: StepState::Waiting.into(),
            at: at.wall_time,
            number: stored.head.next_number,
            lease_time: at
                .lease_time
                .saturating_add(command.timeout_ms.unwrap_or(LeaseTimeMs::MAX)),
            signal: command.signal.clone().unwrap_or_default(),
            ..Step::default()
        },
    };
    if Feature::KeptSteps.is_in(at.apply_version) {
        stored.head.awaited.clear();
    }
    let deadline = step.lease_time;
    // No signal has an empty name, so a sleep finds none.
    let signal = stored.signal(batch, &step.signal)?;
    let signal = signal.filter(|signal| signal.lease_time <= deadline);
    if let Some(signal) = signal.filter(|_| !held.is_cancelled) {
        stored.remove(&signal);
        step.set_state(StepState::Signalled);
        (step.result, step.sender, step.at) = (signal.result, signal.sender, signal.at);
    } else if deadline <= at.lease_time && !held.is_cancelled {
        step.set_state(StepState::TimedOut);
        step.at = at.wall_time;
    } else {
        stored.head.awaited.clone_from(&step.signal);
    }
    finish(batch, at, &held, stored, &step)?;
    if step.state() == StepState::Waiting {
        held.wait_until(batch, at, deadline)?;
    }
    Ok(step)
}

fn check_wait(command: &Wait) -> Result<(), CommandFailure> {
    check_name("wait", &command.name)?;
    match (&command.signal, command.timeout_ms) {
        (_, Some(ms)) if ms > WAIT_MAX_MS => Err(invalid(format!(
            "timeout_ms must be at most {WAIT_MAX_MS}, not {ms}"
        ))),
        (Some(signal), _) => check_name("signal", signal),
        (None, Some(_)) => Ok(()),
        (None, None) => Err(invalid("a wait needs a signal, a timeout_ms or both")),
    }
}

/// Opens the records of a message whose lease is live.
fn open<'a>(
    read: &dyn Read,
    at: ApplyContext,
    message: &'a LeasedMessage,
) -> Result<(Held<'a>, Stored), CommandFailure> {
    let held = Held::find(read, at.lease_time, message)?;
    let stored = Stored::open(read, held.place, held.offset)?;
    // The purge may have passed the steps already.
    if stored.is_new && purges::is_unfinished(read, &stored.head.author)? {
        return Err(lease_lost("the user of the message is being purged"));
    }
    Ok((held, stored))
}

/// Adds a step or a wait to the records, and stores them.
fn finish(
    batch: &mut Batch,
    at: ApplyContext,
    held: &Held<'_>,
    mut stored: Stored,
    step: &Step,
) -> Result<(), CommandFailure> {
    stored.add(step);
    stored.check_limits()?;
    if stored.is_new {
        held.note_steps(batch, at)?;
    }
    stored.finish(batch);
    Ok(held.record(batch, at, step)?)
}

/// Returns `INVALID_INPUT` if the name of a step, a wait or a signal is empty or too long.
pub fn check_name(what: &str, name: &str) -> Result<(), CommandFailure> {
    match name.len() {
        1..=STEP_NAME_MAX_BYTES => Ok(()),
        bytes => Err(invalid(format!(
            "the name of a {what} must have 1 to {STEP_NAME_MAX_BYTES} bytes, not {bytes}"
        ))),
    }
}

/// Returns `VALUE_TOO_LARGE` if a JSON text has more than `max` bytes.
pub fn check_size(what: &str, json: &str, max: usize) -> types::Result<()> {
    if json.len() <= max {
        return Ok(());
    }
    let message = format!(
        "the {what} has {} bytes, which exceeds the limit of {max} bytes; store it in a row",
        json.len()
    );
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}
