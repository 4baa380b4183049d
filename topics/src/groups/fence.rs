//! Lets an envelope commit only while a lease lasts.

use storage::Read;
use types::command::Fence;
use types::outcome::CommandResult;

use super::failure::{CommandFailure, into_result, lease_lost};
use super::lease::Lease;
use crate::ApplyContext;

/// Checks that a lease has not expired and still holds messages. Changes nothing.
///
/// # Refusals
/// `LEASE_LOST` otherwise, and `INVALID_INPUT` for an invalid lease id.
pub fn fence(
    read: &dyn Read,
    at: ApplyContext,
    command: &Fence,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(read, at, command))
}

fn run(
    read: &dyn Read,
    at: ApplyContext,
    command: &Fence,
) -> Result<CommandResult, CommandFailure> {
    let lease = Lease::find(read, command.topic_id, &command.group, &command.lease_id)?;
    if lease.record.held == 0 {
        return Err(lease_lost("the lease no longer holds messages"));
    }
    match lease.is_live(at.lease_time) {
        true => Ok(CommandResult::Done),
        false => Err(lease_lost("the lease has expired")),
    }
}
