//! Applies the commands of topics and consumer groups, which the crate `topics` implements.

pub(super) use topics::groups::{ack, arrange, claim, extend, nack, release, reset};

use storage::Batch;
use topics::ApplyContext;
use types::command::{ClearTopic, GroupId, Redrive, Retain, TendGroup};
use types::outcome::CommandResult;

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
