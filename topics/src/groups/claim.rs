//! Leases messages to a consumer.

use std::ops::Range;

use storage::{Batch, Read, keys};
use types::Feature;
use types::command::{Claim, StartAt};
use types::ids::{Offset, PartitionId};
use types::limits::{CONSUME_LIMIT_MAX, LEASE_MAX_MS, NAME_MAX_BYTES};
use types::outcome::{CommandResult, Grant, GrantedRange};

use super::budget::Budget;
use super::demand::{self, Demand};
use super::failure::{CommandFailure, into_result, invalid};
use super::lease;
use super::lease_id::LeaseId;
use super::partition::GroupPartition;
use super::position;
use super::queue;
use super::record::{self, Cursor, Group, LeaseRecord, RangeRecord};
use super::segment::SegmentState;
use crate::limits;
use crate::{ApplyContext, Tail};

/// Grants a lease on messages of one partition. Selects first the messages that have to be
/// delivered again, starting with those that have waited longest, and then fresh messages. The
/// result is in offset order. It ends before the first message that exceeds [`Claim::max_bytes`].
///
/// The first claim creates the group, and sets its position in every partition that the claim
/// addresses. If there are no messages to grant, a claim changes nothing else, except that a
/// position whose message no longer exists moves up to the first existing one.
///
/// # Refusals
/// `NOT_FOUND` if the topic does not have the partition. `OFFSET_OUT_OF_RANGE` if the start is
/// outside of a partition. `INVALID_INPUT` if a name or a number is out of its limits.
pub fn claim(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command))
}

fn run(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
) -> Result<CommandResult, CommandFailure> {
    check(command)?;
    ensure_positions(batch, at, command)?;
    let Some((partition, ranges)) = grant_somewhere(batch, at, command)? else {
        return Ok(CommandResult::NothingToClaim);
    };
    let Claim {
        topic_id,
        partitions,
        ..
    } = *command;
    let left = demand::demand(
        batch,
        topic_id,
        partitions,
        &command.group,
        command.partition,
        at.lease_time,
    )?;
    Ok(CommandResult::Granted(Grant {
        lease_id: LeaseId::of(at.version).text(),
        partition,
        ranges,
        expires: expires(at, command),
        has_more: left == Demand::Ready,
    }))
}

fn check(command: &Claim) -> Result<(), CommandFailure> {
    check_name("group", &command.group)?;
    if command.group.is_empty() {
        return Err(invalid("the group name must not be empty"));
    }
    check_name("consumer", &command.consumer_id)?;
    if command.partitions == 0 {
        return Err(invalid("the topic must have at least one partition"));
    }
    if !(1..=CONSUME_LIMIT_MAX).contains(&command.limit) {
        let max = CONSUME_LIMIT_MAX;
        return Err(invalid(format!(
            "limit must be from 1 to {max}, not {}",
            command.limit
        )));
    }
    if !(1..=LEASE_MAX_MS).contains(&command.lease_ms) {
        let (max, ms) = (LEASE_MAX_MS, command.lease_ms);
        return Err(invalid(format!(
            "the lease duration must be from 1 to {max} ms, not {ms}"
        )));
    }
    Ok(())
}

fn check_name(what: &str, name: &str) -> Result<(), CommandFailure> {
    if name.len() > NAME_MAX_BYTES {
        let max = NAME_MAX_BYTES;
        return Err(invalid(format!(
            "the {what} name must have at most {max} bytes"
        )));
    }
    Ok(())
}

/// Creates the group and its missing positions in the addressed partitions. A claim that names no
/// partition addresses all of them, so that LATEST means the same moment for all partitions.
fn ensure_positions(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
) -> Result<(), CommandFailure> {
    let Claim {
        topic_id,
        partitions,
        partition,
        ..
    } = *command;
    let addressed = position::addressed(partition, partitions)?;
    let group_key = keys::topics::group(topic_id, &command.group);
    let group: Option<Group> = record::load(batch, &group_key)?;
    if group.as_ref().is_some_and(|group| group.complete) {
        return Ok(());
    }
    let start = command
        .start
        .as_ref()
        .map_or_else(|| StartAt::default().get(), StartAt::get);
    let mut missing = Vec::new();
    for partition in addressed {
        let key = keys::topics::cursor(topic_id, &command.group, partition);
        if batch.get(&key)?.is_none() {
            missing.push((key, position::resolve(batch, topic_id, partition, start)?));
        }
    }
    let complete = partition.is_none() || partitions == 1;
    if missing.is_empty() && !complete {
        return Ok(());
    }
    for (key, offset) in missing {
        let cursor = Cursor {
            committed: offset,
            next: offset,
            open: 0,
            consumed: true,
            updated_at: at.wall_time,
            ..Cursor::default()
        };
        record::store(batch, key, &cursor);
    }
    let new = || Group {
        created_at: at.wall_time,
        ..Group::default()
    };
    let group = Group {
        complete,
        ..group.unwrap_or_else(new)
    };
    record::store(batch, group_key, &group);
    Ok(())
}

/// Grants messages of the requested partition. If none was requested, tries the partitions in
/// round-robin order until one has messages to grant. A queue first tries the partition whose turn
/// it is.
fn grant_somewhere(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
) -> storage::Result<Option<(PartitionId, Vec<GrantedRange>)>> {
    let Claim {
        topic_id,
        partitions,
        partition,
        ..
    } = *command;
    if let Some(one) = partition.or((partitions == 1).then_some(0)) {
        let ranges = grant(batch, at, command, one)?;
        return Ok((!ranges.is_empty()).then_some((one, ranges)));
    }
    let group_key = keys::topics::group(topic_id, &command.group);
    let first_partition = record::required::<Group>(batch, &group_key)?.next_partition;
    let positions = demand::positions(batch, topic_id, partitions, &command.group, None)?
        .ok_or_else(|| {
            record::corrupt(&group_key, "the group has no position in some partition")
        })?;
    let (last, first): (Vec<_>, Vec<_>) = positions
        .into_iter()
        .partition(|(partition, _)| *partition < first_partition);
    let mut positions = Vec::from_iter(first.into_iter().chain(last));
    if Feature::SharedTurns.is_in(at.apply_version)
        && let Some(options) = queue::repair::indexed_options(batch, topic_id, &command.group)?
        && options.pause_end(at.wall_time).is_none()
    {
        let work = (&positions[..], queue::claim::tended_max(command));
        let chosen = queue::turns::choose(batch, at, (command, &options), work)?;
        let Some(first) = positions.iter().position(|(of, _)| Some(*of) == chosen) else {
            return Ok(None);
        };
        positions.rotate_left(first);
    }
    for (partition, position) in positions {
        let found = demand::of_partition(
            batch,
            topic_id,
            &command.group,
            partition,
            &position,
            at.lease_time,
        )?;
        if found != Demand::Ready {
            continue;
        }
        let ranges = grant(batch, at, command, partition)?;
        if !ranges.is_empty() {
            let mut group: Group = record::required(batch, &group_key)?;
            group.next_partition = (partition + 1) % partitions;
            record::store(batch, group_key, &group);
            return Ok(Some((partition, ranges)));
        }
    }
    Ok(None)
}

/// Grants messages of one partition. Returns an empty list if there are none.
fn grant(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
    partition: PartitionId,
) -> storage::Result<Vec<GrantedRange>> {
    let Claim { topic_id, .. } = *command;
    let granted = match queue::options::options(batch, topic_id, &command.group)? {
        Some(options) if options.pause_end(at.wall_time).is_some() => Vec::new(),
        Some(options) if !queue::repair::remove_unindexed(batch, topic_id, &command.group)? => {
            queue::claim::grant(batch, at, command, &options, partition)?
        }
        _ => grant_segments(batch, at, command, partition)?,
    };
    if !granted.is_empty() {
        lease::remove_expired_done(batch, topic_id, &command.group, at.lease_time)?;
        store_lease(batch, at, command, partition, &granted)?;
    }
    Ok(granted)
}

/// Same as [`grant`] for a group without options, but does not store the lease.
fn grant_segments(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
    partition: PartitionId,
) -> storage::Result<Vec<GrantedRange>> {
    let Claim { topic_id, .. } = *command;
    let tail = Tail::load(batch, topic_id, partition)?;
    let mut work = GroupPartition::open(batch, at, topic_id, &command.group, partition)?
        .ok_or_else(|| {
            record::corrupt(
                &keys::topics::group(topic_id, &command.group),
                "the group has no position in this partition",
            )
        })?;
    work.trim(tail.earliest)?;
    let leased = |deliveries| SegmentState::Leased {
        lease: LeaseId::of(at.version),
        expires: expires(at, command),
        deliveries,
    };
    let limit = u64::from(command.limit);

    let mut budget = Budget::new(at, command, partition);
    let mut granted = grant_again(&mut work, (limit, &mut budget), leased)?;
    let taken: u64 = granted.iter().map(|range| range.end - range.start).sum();
    let next = work.cursor().next;
    let wanted = (limit - taken).min(work.cursor().room());
    for (len, is_erased) in budget.take_runs(work.read(), next..tail.next, wanted)? {
        if is_erased {
            work.skip(len)?;
            continue;
        }
        let segment = work.append(len, leased(1));
        granted.push(GrantedRange {
            start: segment.start,
            end: segment.end,
            deliveries: 1,
        });
    }
    work.finish()?;
    Ok(granted)
}

/// Leases messages that have to be delivered again, up to `limit` offsets.
fn grant_again(
    work: &mut GroupPartition<'_>,
    (limit, budget): (u64, &mut Budget<'_>),
    leased: impl Fn(u32) -> SegmentState,
) -> storage::Result<Vec<GrantedRange>> {
    let mut granted = Vec::new();
    let mut left = limit;
    for segment in work.claimable(limit, limits::CLAIM_SCAN_MAX)? {
        let wanted = segment.start..segment.end.min(segment.start + left);
        let end = segment.start + budget.take_range(work.read(), wanted)?;
        if end == segment.start {
            break;
        }
        left -= end - segment.start;
        let deliveries = segment.state.deliveries().saturating_add(1);
        granted.push(GrantedRange {
            start: segment.start,
            end,
            deliveries,
        });
        work.note_lost(segment.state.lease());
        if deliveries > 1 && !segment.state.has_waited() {
            work.count_redelivered(end - segment.start);
        }
    }
    granted.sort_unstable_by_key(|range| range.start);
    let cuts: Vec<Range<Offset>> = granted.iter().map(|range| range.start..range.end).collect();
    work.rewrite(&cuts, |piece| {
        leased(piece.state.deliveries().saturating_add(1))
    })?;
    Ok(granted)
}

fn store_lease(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Claim,
    partition: PartitionId,
    granted: &[GrantedRange],
) -> storage::Result<()> {
    let key = keys::topics::lease(
        command.topic_id,
        &command.group,
        &LeaseId::of(at.version).text(),
    );
    if batch.get(&key)?.is_some() {
        return Err(record::corrupt(
            &key,
            "two claims have the same position in the log",
        ));
    }
    let record = LeaseRecord {
        partition,
        consumer_id: command.consumer_id.clone(),
        expires: expires(at, command),
        held: granted.iter().map(|range| range.end - range.start).sum(),
        lost: false,
        claim_hash: match Feature::ClaimHashes.is_in(at.apply_version) {
            true => command.hash,
            false => 0,
        },
        granted: granted
            .iter()
            .map(|range| RangeRecord {
                start: range.start,
                end: range.end,
            })
            .collect(),
    };
    record::store(batch, key, &record);
    Ok(())
}

fn expires(at: ApplyContext, command: &Claim) -> u64 {
    at.lease_time.saturating_add(command.lease_ms)
}
