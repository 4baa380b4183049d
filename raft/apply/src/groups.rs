//! Applies the commands of topics and consumer groups, which the crate `topics` implements.

pub(super) use topics::groups::{ack, arrange, claim, extend, nack, release, reset};

use storage::{Batch, Read};
use topics::ApplyContext;
use types::command::{ClearTopic, GroupId, Redrive, Retain, TendGroup};
use types::outcome::{CommandResult, Rejection};
use types::{Error, ErrorCode, Feature};

/// Removes all messages of a topic.
pub(super) fn clear(
    batch: &mut Batch,
    at: ApplyContext,
    command: &ClearTopic,
) -> storage::Result<CommandResult> {
    topics::retention::clear(batch, at, command).map(|()| CommandResult::Done)
}

/// Removes old messages of a partition.
pub(super) fn retain(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Retain,
) -> storage::Result<CommandResult> {
    topics::retention::retain(batch, at, command).map(|()| CommandResult::Done)
}

/// Records that a group is in use.
pub(super) fn record_use(
    batch: &mut Batch,
    at: ApplyContext,
    command: &GroupId,
) -> storage::Result<CommandResult> {
    topics::groups::record_use(batch, at, command).map(|()| CommandResult::Done)
}

/// Removes a group if it has been unused for long enough.
pub(super) fn expire(
    batch: &mut Batch,
    at: ApplyContext,
    command: &GroupId,
) -> storage::Result<CommandResult> {
    topics::groups::expire(batch, at, command).map(|()| CommandResult::Done)
}

/// Does the work of a group with options that is due.
pub(super) fn tend(
    batch: &mut Batch,
    at: ApplyContext,
    command: &TendGroup,
) -> storage::Result<CommandResult> {
    topics::groups::tend(batch, at, command).map(|()| CommandResult::Done)
}

/// Returns dead letters to their groups.
pub(super) fn redrive(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Redrive,
) -> storage::Result<CommandResult> {
    topics::groups::redrive(batch, at, command).map(|()| CommandResult::Done)
}

/// Returns the refusal of the `Redrive` with this number in its envelope, if an earlier command
/// has ended one of its letters. The client may have seen a count that includes that letter.
///
/// The plan expects that its letters can return, and only a command that may be refused can end
/// one. So the caller checks this only while it can undo the envelope anyway.
pub(super) fn redrive_refusal(
    read: &dyn Read,
    apply_version: u32,
    (command, redrive): (usize, &Redrive),
) -> storage::Result<Option<Rejection>> {
    if !Feature::EndedLetters.is_in(apply_version) {
        return Ok(None);
    }
    let letter = topics::groups::ended_letter(read, redrive)?;
    Ok(letter.map(|letter| {
        let message = format!(
            "REDRIVE cannot return the dead letter at offset {} in partition {}, because an \
             earlier statement of the transaction has ended its job; commit that statement first",
            letter.offset, letter.partition
        );
        let error = Error::new(ErrorCode::InvalidInput, message);
        Rejection::Refused { command, error }
    }))
}
