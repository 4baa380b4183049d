//! Returns messages for another delivery (negative acknowledgement).

use storage::Batch;
use types::command::Nack;
use types::limits;
use types::outcome::CommandResult;

use super::failure::{CommandFailure, into_result, invalid};
use super::lease::{self, Lease, Selection};
use super::queue::{self, repair::indexed_options};
use super::releaser::Releaser;
use super::segment::SegmentState;
use crate::ApplyContext;

/// Returns offsets that a lease holds, so that they can be granted again after `delay_ms`. The
/// current delivery still counts, unless the command is free. Rejected offsets are given up. An
/// expired lease can return the offsets that were not granted to another consumer.
///
/// # Refusals
/// The same as for [`super::ack()`] by lease. In addition `INVALID_INPUT` if the delay is too long,
/// or if the dead letters have too many steps, and `LEASE_LOST` for an offset that is already done.
/// The caller has to undo the changes then.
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
    let selection = Selection {
        offsets: &command.offsets,
        strict: command.strict,
        accept_done: false,
    };
    if let Some(options) = indexed_options(batch, command.topic_id, &command.group)? {
        queue::settle::nack(batch, at, &options, command, (&lease, &selection))?;
        return Ok(CommandResult::Done);
    }
    let mut work = lease.open(batch, at, command.topic_id, &command.group)?;
    let held = lease::held_by(&work, &lease, &selection)?;
    if command.rejects {
        work.count_dropped(held.iter().map(|range| range.end - range.start).sum());
    }
    let not_before = at.lease_time.saturating_add(command.delay_ms);
    let refund = u32::from(command.is_free);
    work.rewrite(&held, |piece| match command.rejects {
        true => SegmentState::Done,
        false => SegmentState::Ready {
            not_before,
            deliveries: piece.state.deliveries().saturating_sub(refund),
            releaser: Releaser::of(at, Some(&lease.record.consumer_id)),
        },
    })?;
    work.finish()?;
    Ok(CommandResult::Done)
}
