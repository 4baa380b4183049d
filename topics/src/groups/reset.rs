//! Resets a group to another position.

use std::collections::BTreeSet;

use storage::keys::{self, Kind};
use storage::{Batch, Direction, KeyRange, Read};
use types::Feature;
use types::command::{ResetGroup, StartAt};
use types::ids::{Offset, PartitionId};
use types::limits;
use types::outcome::CommandResult;

use super::children::revival;
use super::dead::adoption;
use super::failure::{CommandFailure, into_result, invalid};
use super::queue::{self, index::Index, options::options};
use super::record::{self, Cursor, Group};
use super::segment::Segment;
use super::steps::kept::{self};
use super::steps::stored::forget_under;
use super::{missed, partition, position};
use crate::ApplyContext;
use crate::limits::TEND_MAX;

/// Sets a group's position in one partition or in all, forwards or backwards, and cancels the
/// leases there. Dead jobs, and unfinished ones from the position on, keep their steps and cancels.
/// If the group does not exist, it is created; only the leaders of earlier releases ask for that.
///
/// # Refusals
/// `OFFSET_OUT_OF_RANGE` for an offset outside of a partition. `NOT_FOUND` if the topic does not
/// have the partition. `INVALID_INPUT` for a group name that is empty or too long.
pub fn reset(
    batch: &mut Batch,
    at: ApplyContext,
    command: &ResetGroup,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &ResetGroup,
) -> Result<CommandResult, CommandFailure> {
    let ResetGroup {
        topic_id,
        partition,
        partitions,
        ..
    } = *command;
    if command.group.is_empty() || command.group.len() > limits::NAME_MAX_BYTES {
        let max = limits::NAME_MAX_BYTES;
        return Err(invalid(format!(
            "the group name must have 1 to {max} bytes"
        )));
    }
    let to = command
        .to
        .as_ref()
        .map_or_else(|| StartAt::default().get(), StartAt::get);
    let mut targets = Vec::new();
    for partition in position::addressed(partition, partitions)? {
        targets.push((
            partition,
            position::resolve(batch, topic_id, partition, to)?,
        ));
    }

    let group_key = keys::topics::group(topic_id, &command.group);
    let mut group: Group = record::load(batch, &group_key)?.unwrap_or_else(|| Group {
        created_at: at.wall_time,
        ..Group::default()
    });
    group.generation += 1;
    group.complete |= partition.is_none() || partitions == 1;
    record::store(batch, group_key, &group);

    let mut is_queue = options(batch, topic_id, &command.group)?.is_some();
    for (partition, _) in &targets {
        let cursor = keys::topics::cursor(topic_id, &command.group, *partition);
        if is_queue && batch.get(&cursor)?.is_none() {
            is_queue = !queue::repair::remove_unindexed(batch, topic_id, &command.group)?;
        }
        missed::count_before_reset(batch, at, (topic_id, &command.group, *partition))?;
    }
    let options = options(batch, topic_id, &command.group)?;
    let keeps_dead_jobs = Feature::DeadJobs.is_in(at.apply_version);
    match (options.as_ref().filter(|_| is_queue), partition) {
        (Some(options), _) => {
            if keeps_dead_jobs {
                adoption::check_near_end(batch)??;
                adoption::finish(batch, at)?;
            }
            for (partition, offset) in &mut targets {
                let place = (topic_id, command.group.as_str(), *partition);
                if Feature::JobCopies.is_in(at.apply_version) {
                    let mut index = Index::open(batch, at, place, options)?;
                    *offset = index.skip_copies(to, *offset)?;
                    index.finish()?;
                }
                queue::removal::forget_all(batch, at, place, "the group was reset")?;
            }
        }
        (None, None) => cancel_all_leases(batch, command),
        (None, Some(one)) => cancel_leases(batch, command, one)?,
    }
    let take = |options| {
        queue::dead_letters::take_steps(batch, at, (topic_id, &command.group), options, &targets)
    };
    let children = options.as_ref().filter(|_| !keeps_dead_jobs).map(take);
    let children = children.transpose()?.unwrap_or_default();
    for &(partition, offset) in &targets {
        let has_kept = set(batch, at, command, partition, offset)?;
        // Signals and cancels reach only the messages in the index.
        if let Some(options) = options.as_ref().filter(|_| has_kept || keeps_dead_jobs) {
            let mut index = Index::open(batch, at, (topic_id, &command.group, partition), options)?;
            index.tend(TEND_MAX.div_ceil(targets.len()))?;
            index.finish()?;
        }
    }
    revival::revive(batch, children)?;
    Ok(CommandResult::Done)
}

fn cancel_all_leases(batch: &mut Batch, command: &ResetGroup) {
    for kind in [Kind::Segment, Kind::Deadline, Kind::Lease, Kind::LeaseEnd] {
        let prefix = keys::topics::group_prefix(kind, command.topic_id, &command.group);
        batch.delete_range(KeyRange::prefix(&prefix));
    }
}

/// Cancels the leases that hold offsets of one partition. Their keys are not ordered by partition,
/// so the segments are read to find them. Records of fully acknowledged leases stay. If the reset
/// opens the offsets of such a lease again, a repeated acknowledgement is refused, because the
/// lease does not hold them.
fn cancel_leases(
    batch: &mut Batch,
    command: &ResetGroup,
    partition: PartitionId,
) -> storage::Result<()> {
    let ResetGroup {
        topic_id,
        ref group,
        ..
    } = *command;
    let segments = partition::all(Kind::Segment, topic_id, group, partition);
    let mut leases = BTreeSet::new();
    for pair in batch.scan(&segments, Direction::Forward) {
        let (key, stored) = pair?;
        leases.extend(Segment::decode(&key, &stored)?.state.lease());
    }
    for lease in leases {
        batch.delete(keys::topics::lease(topic_id, group, &lease.text()));
    }
    batch.delete_range(segments);
    batch.delete_range(partition::all(Kind::Deadline, topic_id, group, partition));
    Ok(())
}

/// Moves the cursor. Returns true if it belongs to an index, and some messages have kept steps.
fn set(
    batch: &mut Batch,
    at: ApplyContext,
    command: &ResetGroup,
    partition: PartitionId,
    offset: Offset,
) -> storage::Result<bool> {
    let place = (command.topic_id, command.group.as_str(), partition);
    let key = keys::topics::cursor(place.0, place.1, place.2);
    let before: Cursor = record::load(batch, &key)?.unwrap_or_default();
    let mut cursor = if Feature::KeptSteps.is_in(at.apply_version) {
        kept::move_to(batch, place, &before, offset)?
    } else {
        forget_under(batch, &key)?;
        before.moved_to(offset)
    };
    cursor.updated_at = at.wall_time;
    record::store(batch, key, &cursor);
    Ok(cursor.queue.is_some() && cursor.kept_end > 0)
}
