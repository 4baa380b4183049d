//! Stores the steps of a leased message, and lists them with its waits.

use storage::{Batch, Read, purges};
use types::command::{LeasedMessage, StoreStep};
use types::limits::{STEP_NAME_MAX_BYTES, STEP_NOTE_MAX_BYTES, STEP_RESULT_MAX_BYTES};
use types::outcome::CommandResult;
use types::steps::Step;
use types::{Error, ErrorCode, SqlState};

use super::held::Held;
use super::stored::{self, Stored};
use crate::ApplyContext;
use crate::groups::failure::{CommandFailure, into_result, invalid, lease_lost};

/// Returns the steps and waits of a message, in the order of [`Step::number`].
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
    check_size("result of a step", &command.result, STEP_RESULT_MAX_BYTES)?;
    check_size("note of a step", &command.note, STEP_NOTE_MAX_BYTES)?;
    let (held, mut stored, mut step) = begin_step(batch, at, &command.message, &command.name)?;
    step.result.clone_from(&command.result);
    stored.add(&step);
    finish(batch, at, &held, stored, &[step], &command.note)?;
    Ok(CommandResult::Done)
}

/// Same as [`open`], but also returns a new step without a result.
pub fn begin_step<'a>(
    read: &dyn Read,
    at: ApplyContext,
    message: &'a LeasedMessage,
    name: &str,
) -> Result<(Held<'a>, Stored, Step), CommandFailure> {
    check_name("step", name)?;
    let (held, stored) = open(read, at, message)?;
    if stored.step(read, name)?.is_some() {
        let message = format!("the message already has a step \"{name}\"; use its stored result");
        let error = SqlState::UniqueViolation.error(ErrorCode::Conflict, message);
        return Err(error.into());
    }
    let step = Step {
        name: name.to_owned(),
        at: at.wall_time,
        number: stored.head.next_number,
        ..Step::default()
    };
    Ok((held, stored, step))
}

/// Opens the records of a message whose lease is live.
pub(super) fn open<'a>(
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

/// Stores the records, and adds these steps or waits to the history, with a note.
pub fn finish(
    batch: &mut Batch,
    at: ApplyContext,
    held: &Held<'_>,
    stored: Stored,
    steps: &[Step],
    note: &str,
) -> Result<(), CommandFailure> {
    stored.check_limits()?;
    if stored.is_new {
        held.note_steps(batch, at)?;
    }
    stored.finish(batch);
    Ok(held.record(batch, at, steps, note)?)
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

/// Returns `VALUE_TOO_LARGE` if a text has more than `max` bytes.
pub fn check_size(what: &str, text: &str, max: usize) -> types::Result<()> {
    if text.len() <= max {
        return Ok(());
    }
    let message = format!(
        "the {what} has {} bytes, which exceeds the limit of {max} bytes; store it in a row",
        text.len()
    );
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}
