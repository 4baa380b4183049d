//! Lets an envelope commit only while a lease lasts.

use storage::Read;
use types::command::Fence;
use types::ids::{LeaseTimeMs, TopicId};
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
    let group = (command.topic_id, command.group.as_str());
    let lease = lasting(read, at.lease_time, group, &command.lease_id);
    into_result(lease.map(|_| CommandResult::Done))
}

/// Returns the lease with this id, if [`fence`] accepts it at the lease time `now`.
pub fn lasting(
    read: &dyn Read,
    now: LeaseTimeMs,
    (topic, group): (TopicId, &str),
    id: &str,
) -> Result<Lease, CommandFailure> {
    let lease = Lease::find(read, topic, group, id)?;
    if lease.record.held == 0 {
        return Err(lease_lost("the lease no longer holds messages"));
    }
    match lease.is_live(now) {
        true => Ok(lease),
        false => Err(lease_lost("the lease has expired")),
    }
}
