//! Builds the index of a group that gets options, or another order or fairness.
//!
//! Messages that were delivered keep their leases, delays, deliveries and steps. The index gets
//! those after them as it does for a new group.

use storage::keys::{self, Kind};
use storage::{Batch, Read};
use types::Feature;
use types::command::ArrangeGroup;
use types::ids::Offset;
use types::outcome::CommandResult;
use types::queue::GroupOptions;

use super::index::Index;
use super::options::options;
use super::records::{Item, Place, Status, Summary};
use super::{removal, shares};
use crate::groups::dead::adoption;
use crate::groups::failure::{CommandFailure, into_result, invalid};
use crate::groups::partition::{self, GroupPartition};
use crate::groups::record::{self, Cursor, Group};
use crate::groups::segment::SegmentState;
use crate::groups::steps::stored::head_key;
use crate::limits::{ARRANGE_MAX, TEND_MAX};
use crate::{ApplyContext, Tail, fetch};

/// Creates the group and its missing positions, and builds its index in all partitions.
///
/// # Refusals
/// `INVALID_INPUT` if the group has no options, or more than [`ARRANGE_MAX`] messages to keep. The
/// caller has to undo the changes then.
pub fn arrange(
    batch: &mut Batch,
    at: ApplyContext,
    command: &ArrangeGroup,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &ArrangeGroup,
) -> Result<CommandResult, CommandFailure> {
    let (topic, group) = (command.topic_id, command.group.as_str());
    let options = options(batch, topic, group)?;
    let options = options.ok_or_else(|| invalid("the group has no options"))?;
    // A child that the new index delivers again must find its parent, even if that is dead.
    if Feature::DeadJobs.is_in(at.apply_version) {
        adoption::check_near_end(batch)??;
        adoption::finish(batch, at)?;
    }
    let key = keys::topics::group(topic, group);
    let record = record::load(batch, &key)?.unwrap_or_else(|| Group {
        created_at: at.wall_time,
        ..Group::default()
    });
    let complete = true;
    record::store(batch, key, &Group { complete, ..record });
    shares::follow_cap(batch, (topic, group), &options)?;
    let mut left = ARRANGE_MAX;
    for partition in 0..command.partitions {
        let place = (topic, group, partition);
        let key = keys::topics::cursor(topic, group, partition);
        let tail = Tail::load(batch, topic, partition)?;
        let cursor: Option<Cursor> = record::load(batch, &key)?;
        let (end, mut items) = match &cursor {
            None if command.starts_at_end => (tail.next, Vec::new()),
            None => (tail.earliest, Vec::new()),
            Some(cursor) if cursor.queue.is_some() => of_index(batch, at, place, &options, left)?,
            Some(_) => of_segments(batch, at, place, left)?,
        };
        left = left.checked_sub(items.len()).ok_or_else(too_many)?;
        let cursor = Cursor {
            consumed: true,
            updated_at: at.wall_time,
            queue: Some(Summary {
                granted_end: end,
                ..Summary::default()
            }),
            ..cursor.unwrap_or_default().moved_to(end)
        };
        record::store(batch, key, &cursor);
        let mut index = Index::open(batch, at, place, &options)?;
        if Feature::LeasedFirst.is_in(at.apply_version) {
            // After REDRIVE, or in a group without order, an earlier message of a key may wait
            // while a later one is leased.
            items.sort_by_key(|(_, item)| item.status() != Status::Leased);
        } else {
            for (_, item) in &mut items {
                item.chain = None;
            }
        }
        for (offset, item) in items {
            add(&mut index, offset, item)?;
        }
        index.tend(TEND_MAX.div_ceil(command.partitions as usize))?;
        index.finish()?;
    }
    Ok(CommandResult::Done)
}

fn too_many() -> CommandFailure {
    invalid(format!(
        "the group has more than {ARRANGE_MAX} unfinished messages that retention has removed, or \
         that are older than its last delivery; let its consumers catch up first"
    ))
}

fn add(index: &mut Index<'_>, offset: Offset, item: Item) -> storage::Result<()> {
    let (topic, group, partition) = index.place;
    if let Some(fetched) = fetch::fetch_one(index.batch, (topic, group), partition, offset)? {
        return index.add(offset, Some(&fetched.message()?), item);
    }
    // Retention has removed the message. Add it anyway, so that its lease learns of the removal.
    let is_leased = item.status() == Status::Leased;
    // Only a leased item keeps its share, because any other one enters the lane of nobody.
    let share = item.share.filter(|_| is_leased);
    index.add(offset, None, Item { share, ..item })?;
    match is_leased {
        true => Ok(()),
        false => index.remove_missed(offset),
    }
}

/// The offset at which the new index ends, and its items with their offsets.
type Kept = (Offset, Vec<(Offset, Item)>);

/// Removes a partition's index. Returns its items up to the last one that was granted, or more than
/// `max` of them.
fn of_index(
    batch: &mut Batch,
    at: ApplyContext,
    place: Place<'_>,
    options: &GroupOptions,
    max: usize,
) -> storage::Result<Kept> {
    let mut index = Index::open(batch, at, place, options)?;
    let committed = index.cursor.committed;
    let mut end = index.summary.granted_end.max(committed);
    if Feature::MissedMessages.is_in(at.apply_version) {
        // The new index must not count the removed messages that this one has counted.
        let floor = Tail::load(index.batch, place.0, place.2)?.earliest;
        end = end.max(floor.min(index.cursor.next));
    }
    let keeps_places = Feature::KeptPlaces.is_in(at.apply_version);
    if keeps_places {
        // If REDRIVE has returned a message below the position of a reset, those between are done.
        let next = index.cursor.next;
        end = index.offsets(end..next, 1)?.pop().unwrap_or(next);
    }
    let (mut items, mut behind) = (Vec::new(), Vec::new());
    for offset in index.offsets(committed..end, max + 1)? {
        match index.get(offset)? {
            Some(item) if keeps_places && !index.is_first(offset, &item)? => {
                behind.push((offset, item));
            }
            item => items.extend(item.map(|item| (offset, item))),
        }
    }
    items.append(&mut behind);
    removal::forget_items(batch, place)?;
    Ok((end, items))
}

/// Removes a partition's interval map. Returns its open offsets as items, or more than `max` of
/// them.
fn of_segments(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, group, partition): Place<'_>,
    max: usize,
) -> storage::Result<Kept> {
    let Some(work) = GroupPartition::open(batch, at, topic, group, partition)? else {
        return Ok(Kept::default());
    };
    let (committed, end) = (work.cursor().committed, work.cursor().next);
    let has_steps = work.cursor().with_steps > 0;
    let segments = work.segments(&(committed..end))?;
    let items = segments.iter().flat_map(|segment| {
        let mut item = Item {
            until: segment.state.claimable_at().unwrap_or(0),
            deliveries: segment.state.deliveries(),
            has_waited: segment.state.has_waited(),
            ..Item::default()
        };
        item.set_lease(segment.state.lease());
        item.set_status(match segment.state {
            SegmentState::Leased { .. } => Status::Leased,
            SegmentState::Ready { .. } | SegmentState::Done => Status::Delayed,
        });
        let open = segment.start..segment.start + segment.open();
        open.map(move |offset| (offset, item.clone()))
    });
    let mut items: Vec<(Offset, Item)> = items.take(max + 1).collect();
    if has_steps {
        for (offset, item) in &mut items {
            let head = head_key((topic, group, partition), *offset);
            item.has_steps = batch.get(&head)?.is_some();
        }
    }
    if !segments.is_empty() {
        for kind in [Kind::Segment, Kind::Deadline] {
            batch.delete_range(partition::all(kind, topic, group, partition));
        }
    }
    Ok((end, items))
}
