//! Undoes the grant of messages that never reached the consumer.

use std::ops::Range;

use storage::{Batch, keys};
use types::command::Release;
use types::ids::Offset;
use types::outcome::CommandResult;
use types::{ErrorCode, Feature};

use super::failure::{CommandFailure, into_result};
use super::lease::{self, Lease, Selection};
use super::queue::{self, repair::indexed_options};
use super::record::{self, LeaseRecord, RangeRecord};
use super::releaser::Releaser;
use super::segment::SegmentState;
use crate::ApplyContext;

/// Releases the offsets of a lease from `from_offset` on. They can be granted again at once, and
/// the delivery does not count. Offsets at the end that were never delivered become fresh again.
/// Releasing a lease that holds no offsets succeeds and changes nothing.
///
/// The delivery of an undeliverable message counts, and the message is delayed. As for the others,
/// no cumulative acknowledgement covers it.
///
/// # Refusals
/// `INVALID_INPUT` for an invalid lease id.
pub fn release(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Release,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Release,
) -> Result<CommandResult, CommandFailure> {
    let lease = match Lease::find(batch, command.topic_id, &command.group, &command.lease_id) {
        Err(CommandFailure::Refused(refusal)) if refusal.code == ErrorCode::LeaseLost => {
            return Ok(CommandResult::Done);
        }
        found => found?,
    };
    if lease.record.held == 0 {
        return Ok(CommandResult::Done);
    }
    let failure = command.undeliverable.as_ref();
    let failure = failure.filter(|_| Feature::Undeliverable.is_in(at.apply_version));
    if let Some(options) = indexed_options(batch, command.topic_id, &command.group)? {
        let released = queue::settle::release(batch, at, &options, command, (&lease, failure))?;
        remove_from_lease(batch, command, &released)?;
        return Ok(CommandResult::Done);
    }
    let mut work = lease.open(batch, at, command.topic_id, &command.group)?;
    let released: Vec<Range<Offset>> = lease::held_by(&work, &lease, &Selection::default())?
        .into_iter()
        .map(|range| range.start.max(command.from_offset)..range.end)
        .filter(|range| !range.is_empty())
        .collect();
    work.rewrite(&released, |piece| SegmentState::Ready {
        not_before: at.lease_time,
        deliveries: piece.state.deliveries().saturating_sub(1),
        releaser: Releaser::of(at, None),
    })?;
    if let Some((failure, range)) = failure.zip(released.first()) {
        let first = range.start..range.start + 1;
        work.rewrite(&[first], |piece| SegmentState::Ready {
            not_before: at.lease_time.saturating_add(failure.delay_ms),
            deliveries: piece.state.deliveries() + 1,
            releaser: Releaser::of(at, None),
        })?;
    }
    work.shrink()?;
    work.finish()?;
    remove_from_lease(batch, command, &released)?;
    Ok(CommandResult::Done)
}

/// Removes the released offsets from the list of offsets that the lease was granted. So a consumer
/// that acknowledges everything it received has acknowledged the whole lease.
fn remove_from_lease(
    batch: &mut Batch,
    command: &Release,
    released: &[Range<Offset>],
) -> storage::Result<()> {
    let key = keys::topics::lease(command.topic_id, &command.group, &command.lease_id);
    let Some(mut record) = record::load::<LeaseRecord>(batch, &key)? else {
        return Ok(());
    };
    record.granted = subtract(&record.granted, released);
    record::store(batch, key, &record);
    Ok(())
}

/// Subtracts ranges from ranges. Both lists are ascending, and each range of `released` is inside
/// one of `granted`.
fn subtract(granted: &[RangeRecord], released: &[Range<Offset>]) -> Vec<RangeRecord> {
    let mut rest = Vec::with_capacity(granted.len());
    for range in granted {
        let mut start = range.start;
        let first = released.partition_point(|removed| removed.end <= range.start);
        for removed in &released[first..] {
            if removed.start >= range.end {
                break;
            }
            if start < removed.start {
                let end = removed.start;
                rest.push(RangeRecord { start, end });
            }
            start = removed.end;
        }
        if start < range.end {
            let end = range.end;
            rest.push(RangeRecord { start, end });
        }
    }
    rest
}
