//! Acknowledges messages.

use std::collections::BTreeMap;

use storage::{Batch, Read, keys};
use types::Feature;
use types::command::Ack;
use types::ids::Offset;
use types::limits;
use types::outcome::CommandResult;
use types::planted::{self, Bug};

use super::failure::{CommandFailure, into_result, invalid, lease_lost};
use super::lease::{self, Lease, Selection};
use super::lease_id::LeaseId;
use super::partition::GroupPartition;
use super::queue::{self, options::options, repair};
use super::record::{self, Cursor, Group, LeaseRecord};
use super::releaser::Releaser;
use super::segment::SegmentState;
use crate::{ApplyContext, Tail};

/// Marks messages as done, either cumulatively up to an offset, or by lease.
///
/// **Cumulative**: marks the consumer's messages up to and including the offset. These are the
/// messages that it holds or has released. Without a name, they are only those of the lease that
/// holds the offset, because the other leases may be those of other workers.
/// If the group has never claimed messages of the partition, the acknowledgement sets its
/// position there instead, but never moves it back. If the group does not exist, it is created.
/// With `strict`, which transactions set, the offset itself must still be open, and no other
/// consumer may hold it.
///
/// **By lease**: marks the given offsets, or all offsets that the lease still holds. An expired
/// lease still holds the offsets that were not granted to another consumer. Offsets that the
/// lease's own consumer has already acknowledged are accepted unless `strict` is set, so an
/// acknowledgement can be repeated for about a minute. The partition is that of the lease. If the
/// request names another one, it is refused; 0 means that none is named.
///
/// # Refusals
/// `INVALID_INPUT` for an offset that was not delivered or does not exist, for an offset that was
/// never part of the lease, and for an invalid lease id. `LEASE_LOST` for an offset that another
/// consumer holds now, and with `strict` also for one that is already done.
pub fn ack(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Ack,
) -> storage::Result<types::Result<CommandResult>> {
    let cursor = match command.upto_offset {
        Some(upto) => cumulative(batch, at, command, upto),
        None => by_lease(batch, at, command),
    };
    let committed = match cursor {
        // This bug is planted only in test builds, to check that the tests find it. It accepts an
        // acknowledgement although another consumer holds the messages.
        Err(CommandFailure::Refused(_)) if planted::has(Bug::LostLeaseAccepted) => Ok(0),
        cursor => cursor.map(|cursor| cursor.committed),
    };
    into_result(committed.map(|committed| CommandResult::Acknowledged { committed }))
}

fn by_lease(batch: &mut Batch, at: ApplyContext, command: &Ack) -> Result<Cursor, CommandFailure> {
    let lease = Lease::find(batch, command.topic_id, &command.group, &command.lease_id)?;
    let partition = lease.record.partition;
    if command.partition != 0 && command.partition != partition {
        return Err(invalid(format!(
            "the lease belongs to partition {partition}"
        )));
    }
    let selection = Selection {
        offsets: &command.offsets,
        strict: command.strict,
        accept_done: true,
    };
    if let Some(options) = repair::indexed_options(batch, command.topic_id, &command.group)? {
        let place = (command.topic_id, command.group.as_str(), partition);
        let result = command.result.as_deref();
        return queue::settle::ack(batch, at, (place, &options), &lease, &selection, result);
    }
    let mut work = lease.open(batch, at, command.topic_id, &command.group)?;
    let held = lease::held_by(&work, &lease, &selection)?;
    work.rewrite(&held, |_| SegmentState::Done)?;
    Ok(work.finish()?)
}

fn cumulative(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Ack,
    upto: Offset,
) -> Result<Cursor, CommandFailure> {
    let Ack {
        topic_id,
        partition,
        ..
    } = *command;
    if let Some(options) = options(batch, topic_id, &command.group)? {
        let cursor = keys::topics::cursor(topic_id, &command.group, partition);
        if batch.get(&cursor)?.is_none() {
            return Err(invalid(format!("partition {partition} does not exist")));
        }
        if !repair::remove_unindexed(batch, topic_id, &command.group)? {
            return queue::settle::ack_upto(batch, at, &options, command, upto);
        }
    }
    let tail = Tail::load(batch, topic_id, partition)?;
    let Some(mut work) = GroupPartition::open(batch, at, topic_id, &command.group, partition)?
    else {
        check_exists(upto, tail)?;
        return create_position(batch, at, command, upto + 1);
    };
    let cursor = work.cursor();
    if command.strict && upto < cursor.committed {
        return Err(lease_lost(format!("offset {upto} is already acknowledged")));
    }
    if !cursor.consumed {
        check_exists(upto, tail)?;
        work.set_position(upto + 1);
        return Ok(work.finish()?);
    }
    if upto >= cursor.next {
        return Err(invalid(format!(
            "offset {upto} was not delivered to the group yet; only offsets below {} were",
            cursor.next
        )));
    }
    if upto >= cursor.committed {
        mark_delivered(&mut work, at, command, upto)?;
    }
    Ok(work.finish()?)
}

fn check_exists(upto: Offset, tail: Tail) -> Result<(), CommandFailure> {
    if upto >= tail.next {
        return Err(invalid(format!(
            "offset {upto} does not exist yet; the next offset of the partition is {}",
            tail.next
        )));
    }
    Ok(())
}

/// Creates the position of a group that has never claimed in the partition.
fn create_position(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Ack,
    offset: Offset,
) -> Result<Cursor, CommandFailure> {
    let Ack {
        topic_id,
        partition,
        ..
    } = *command;
    if command.group.is_empty() || command.group.len() > limits::NAME_MAX_BYTES {
        let max = limits::NAME_MAX_BYTES;
        return Err(invalid(format!(
            "the group name must have 1 to {max} bytes"
        )));
    }
    let group_key = keys::topics::group(topic_id, &command.group);
    if record::load::<Group>(batch, &group_key)?.is_none() {
        let group = Group {
            created_at: at.wall_time,
            ..Group::default()
        };
        record::store(batch, group_key, &group);
    }
    let cursor = Cursor {
        committed: offset,
        next: offset,
        open: 0,
        consumed: false,
        updated_at: at.wall_time,
        ..Cursor::default()
    };
    record::store(
        batch,
        keys::topics::cursor(topic_id, &command.group, partition),
        &cursor,
    );
    Ok(cursor)
}

/// The effect of a cumulative acknowledgement on a segment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    /// The segment becomes done.
    Done,
    /// The segment becomes done, and this expired lease of another consumer loses it.
    TakenFrom(LeaseId),
    /// The segment stays as it is: another consumer holds or released it, or it was not delivered.
    Unchanged,
}

fn mark_delivered(
    work: &mut GroupPartition<'_>,
    at: ApplyContext,
    command: &Ack,
    upto: Offset,
) -> Result<(), CommandFailure> {
    let range = work.cursor().committed..upto + 1;
    let segments = work.segments(&range)?;
    let mut is_own = BTreeMap::new();
    for lease in segments.iter().filter_map(|segment| segment.state.lease()) {
        if let std::collections::btree_map::Entry::Vacant(entry) = is_own.entry(lease) {
            let key = keys::topics::lease(command.topic_id, &command.group, &lease.text());
            let record: LeaseRecord = record::load(work.read(), &key)?
                .ok_or_else(|| record::corrupt(&key, "a lease holds offsets, but has no record"))?;
            entry.insert(record.consumer_id == command.consumer_id);
        }
    }
    let (now, consumer) = (work.now(), command.consumer_id.as_str());
    let takes_own = Feature::OwnLeases.is_in(at.apply_version);
    let holder = segments.last().and_then(|segment| segment.state.lease());
    let is_foreign = |state: SegmentState| match state {
        SegmentState::Done => false,
        SegmentState::Ready { releaser, .. } => {
            consumer.is_empty() || releaser == Releaser::ANYBODY
        }
        SegmentState::Leased { lease, .. } => {
            is_own.get(&lease) != Some(&true) || (consumer.is_empty() && holder != Some(lease))
        }
    };
    let effect = |state| match state {
        _ if takes_own && is_foreign(state) => Effect::Unchanged,
        SegmentState::Done => Effect::Done,
        SegmentState::Ready { deliveries: 0, .. } => Effect::Unchanged,
        SegmentState::Ready { releaser, .. } if releaser.allows(&command.consumer_id) => {
            Effect::Done
        }
        SegmentState::Ready { .. } => Effect::Unchanged,
        SegmentState::Leased { lease, expires, .. } => match is_own.get(&lease) {
            Some(true) => Effect::Done,
            Some(false) | None if expires <= now => Effect::TakenFrom(lease),
            Some(false) | None => Effect::Unchanged,
        },
    };
    if command.strict {
        let last = segments.last().map(|segment| segment.state);
        if last
            .is_none_or(|state| state == SegmentState::Done || effect(state) == Effect::Unchanged)
        {
            return Err(lease_lost(format!(
                "offset {upto} is already acknowledged, or another consumer holds it"
            )));
        }
    }
    work.note_lost(
        segments
            .iter()
            .filter_map(|segment| match effect(segment.state) {
                Effect::TakenFrom(lease) => Some(lease),
                Effect::Done | Effect::Unchanged => None,
            }),
    );
    work.rewrite(&[range], |piece| match effect(piece.state) {
        Effect::Done | Effect::TakenFrom(_) => SegmentState::Done,
        Effect::Unchanged => piece.state,
    })?;
    Ok(())
}
