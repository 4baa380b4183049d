//! Extends a lease.

use storage::{Batch, keys};
use types::command::Extend;
use types::limits;
use types::outcome::CommandResult;

use super::failure::{CommandFailure, into_result, invalid, lease_lost};
use super::lease::{self, Lease, Selection};
use super::queue::{self, repair::indexed_options};
use super::record::{self, LeaseRecord};
use super::segment::SegmentState;
use crate::ApplyContext;

/// Lets a lease expire `lease_ms` from now, for all offsets that it still holds.
///
/// An expired lease cannot be extended, even if its offsets were not granted to another consumer.
/// SQS does the same for messages whose visibility timeout has passed. A lease that holds only
/// cancelled messages keeps its end.
///
/// # Refusals
/// `LEASE_LOST` if the lease has expired or holds no offsets. `INVALID_INPUT` for a duration out of
/// its limits, and for an invalid lease id.
pub fn extend(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Extend,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Extend,
) -> Result<CommandResult, CommandFailure> {
    let Extend {
        topic_id, lease_ms, ..
    } = *command;
    if !(1..=limits::LEASE_MAX_MS).contains(&lease_ms) {
        let max = limits::LEASE_MAX_MS;
        return Err(invalid(format!(
            "the lease duration must be from 1 to {max} ms, not {lease_ms}"
        )));
    }
    let lease = Lease::find(batch, topic_id, &command.group, &command.lease_id)?;
    if !lease.is_live(at.lease_time) {
        return Err(lease_lost("the lease has expired"));
    }
    let mut expires = at.lease_time.saturating_add(lease_ms);
    if let Some(options) = indexed_options(batch, topic_id, &command.group)? {
        let place = (topic_id, command.group.as_str(), lease.record.partition);
        expires = queue::settle::extend(batch, at, (place, &options), &lease, expires)?;
    } else {
        let mut work = lease.open(batch, at, topic_id, &command.group)?;
        let held = lease::held_by(&work, &lease, &Selection::default())?;
        work.rewrite(&held, |piece| SegmentState::Leased {
            lease: lease.id,
            expires,
            deliveries: piece.state.deliveries(),
        })?;
        work.finish()?;
    }
    let key = keys::topics::lease(topic_id, &command.group, &command.lease_id);
    record::store(
        batch,
        key,
        &LeaseRecord {
            expires,
            ..lease.record
        },
    );
    let lease_ms = expires - at.lease_time;
    Ok(CommandResult::Extended { expires, lease_ms })
}
