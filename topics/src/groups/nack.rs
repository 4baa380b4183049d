//! Returns messages for another delivery (negative acknowledgement).

use storage::Batch;
use types::command::Nack;
use types::limits;
use types::outcome::CommandResult;

use super::failure::{CommandFailure, into_result, invalid};
use super::lease::{self, Lease, Selection};
use super::releaser::Releaser;
use super::segment::SegmentState;
use crate::ApplyContext;

/// Returns offsets that a lease holds, so that they can be granted again after `delay_ms`. The
/// current delivery still counts. An expired lease can return the offsets that were not granted to
/// another consumer.
///
/// # Refusals
/// The same as for [`super::ack()`] by lease. In addition `INVALID_INPUT` if the delay is too long,
/// and `LEASE_LOST` for an offset that is already done.
pub fn nack(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Nack,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Nack,
) -> Result<CommandResult, CommandFailure> {
    if command.delay_ms > limits::NACK_DELAY_MAX_MS {
        let max = limits::NACK_DELAY_MAX_MS;
        return Err(invalid(format!(
            "delay_ms must be at most {max}, not {}",
            command.delay_ms
        )));
    }
    let lease = Lease::find(batch, command.topic_id, &command.group, &command.lease_id)?;
    let mut work = lease.open(batch, at, command.topic_id, &command.group)?;
    let selection = Selection {
        offsets: &command.offsets,
        strict: command.strict,
        accept_done: false,
    };
    let held = lease::held_by(&work, &lease, &selection)?;
    let not_before = at.lease_time.saturating_add(command.delay_ms);
    work.rewrite(&held, |piece| SegmentState::Ready {
        not_before,
        deliveries: piece.state.deliveries(),
        releaser: Releaser::of(at, Some(&lease.record.consumer_id)),
    })?;
    work.finish()?;
    Ok(CommandResult::Done)
}
