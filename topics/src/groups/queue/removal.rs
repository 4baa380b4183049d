//! Removes the index of a queue's partition, and the records of dead letters that no longer exist.

use std::ops::Range;

use storage::keys::encoding::take_name;
use storage::keys::queues::Part;
use storage::keys::{self, Kind};
use storage::{Batch, Direction, KeyRange, Read};
use types::Feature;
use types::history::DeliveryOutcome;
use types::ids::{Offset, PartitionId, TopicId};

use super::index::Index;
use super::lists::Records;
use super::records::{Item, Place};
use super::shares::Loads;
use super::{due, options};
use crate::groups::children::links;
use crate::groups::dead::sweep;
use crate::groups::lease::Lease;
use crate::groups::lease_id::LeaseId;
use crate::groups::partition;
use crate::groups::record::{self, Cursor, Group, LeaseRecord};
use crate::{ApplyContext, Tail};

/// Returns the leases that hold offsets of a partition, including expired ones.
pub fn leases(
    read: &dyn Read,
    (topic, group, partition): Place<'_>,
) -> storage::Result<Vec<Lease>> {
    let prefix = keys::topics::group_prefix(Kind::Lease, topic, group);
    let mut leases = Vec::new();
    for pair in read.scan(&KeyRange::prefix(&prefix), Direction::Forward) {
        let (key, stored) = pair?;
        let record: LeaseRecord = record::decode(&key, &stored)?;
        if record.partition == partition && record.held > 0 {
            let text = take_name(&mut &key[prefix.len()..]).unwrap_or_default();
            let id = LeaseId::parse(&text);
            let id = id.ok_or_else(|| record::corrupt(&key, "the key has no lease id"))?;
            leases.push(Lease { id, record });
        }
    }
    Ok(leases)
}

/// Removes the items of a partition, but neither their leases nor the copies of messages. Moves the
/// cursor to the end of the index, and returns it as it was before.
pub fn forget_items(batch: &mut Batch, place: Place<'_>) -> storage::Result<Cursor> {
    let (topic, group, partition) = place;
    let key = keys::topics::cursor(topic, group, partition);
    let cursor: Cursor = record::required(batch, &key)?;
    if cursor.open == 0 {
        return Ok(cursor);
    }
    let mut loads = Loads::new(
        place,
        &options::options(batch, topic, group)?.unwrap_or_default(),
    );
    let items = Records::<Item>::new(place, Part::Item);
    for (_, offset) in due::leased(batch, place, usize::MAX)? {
        // All items of a partition have a share, or none has.
        match items.get(batch, offset)?.and_then(|item| item.share) {
            Some(user) => loads.add(batch, user, -1)?,
            None => break,
        }
    }
    for kind in [Kind::QueueIndex, Kind::Deadline] {
        batch.delete_range(partition::all(kind, topic, group, partition));
    }
    record::store(batch, key, &cursor.moved_to(cursor.next));
    loads.store(batch)?;
    let key = keys::topics::group(topic, group);
    let mut record: Group = record::required(batch, &key)?;
    let leased = cursor.queue.map_or(0, |summary| summary.leased);
    record.leased = record.leased.saturating_sub(leased);
    record::store(batch, key, &record);
    Ok(cursor)
}

/// Same as [`forget_items`], but also ends the leases. The attempts that run and the children that
/// are lost get `reason` as their error. Since version 15 of apply, the caller removes the copies.
pub fn forget_all(
    batch: &mut Batch,
    at: ApplyContext,
    place: Place<'_>,
    reason: &str,
) -> storage::Result<()> {
    let (topic, group, partition) = place;
    end_attempts(batch, at, place, reason)?;
    links::review(
        batch,
        &keys::topics::cursor(topic, group, partition),
        reason,
    )?;
    let before = forget_items(batch, place)?;
    if before.open == 0 {
        return Ok(());
    }
    for lease in leases(batch, place)? {
        batch.delete(keys::topics::lease(topic, group, &lease.id.text()));
    }
    let has_copies = before.queue.is_some_and(|summary| summary.copies > 0);
    if has_copies && !Feature::JobCopies.is_in(at.apply_version) {
        batch.delete_range(partition::all(Kind::JobCopy, topic, group, partition));
    }
    Ok(())
}

fn end_attempts(
    batch: &mut Batch,
    at: ApplyContext,
    place: Place<'_>,
    reason: &str,
) -> storage::Result<()> {
    let key = keys::topics::cursor(place.0, place.1, place.2);
    let summary = record::required::<Cursor>(batch, &key)?.queue;
    if Feature::History.is_in(at.apply_version)
        && summary.is_some_and(|summary| summary.leased > 0)
        && let Some(options) = options::options(batch, place.0, place.1)?
    {
        let mut index = Index::open(batch, at, place, &options)?;
        for (_, offset) in due::leased(index.batch, place, usize::MAX)? {
            index.end_attempt(offset, DeliveryOutcome::Released, reason)?;
        }
        index.finish()?;
    }
    Ok(())
}

/// Empties all queues of a partition whose messages CLEAR TOPIC has removed.
pub fn clear(
    batch: &mut Batch,
    at: ApplyContext,
    topic: TopicId,
    partition: PartitionId,
) -> storage::Result<()> {
    for (_, group, _) in options::all(batch, Some(topic))? {
        let key = keys::topics::cursor(topic, &group, partition);
        let Some(mut cursor) = record::load::<Cursor>(batch, &key)? else {
            continue;
        };
        forget_all(
            batch,
            at,
            (topic, &group, partition),
            "the topic was cleared",
        )?;
        let end = Tail::load(batch, topic, partition)?.next;
        if Feature::MissedMessages.is_in(at.apply_version) {
            let ahead = end.saturating_sub(cursor.next.max(cursor.copies_end));
            cursor.dropped += cursor.open + cursor.copies_ahead() + ahead;
        }
        if Feature::JobCopies.is_in(at.apply_version) {
            record::forget_kinds(batch, &[Kind::JobCopy], &key)?;
            (cursor.copies, cursor.copy_bytes) = (0, 0);
        }
        record::store(batch, key, &cursor.moved_to(end));
    }
    Ok(())
}

/// Removes the records of the dead letters at these offsets, whose messages are removed.
pub fn forget_dead_letters(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, partition): (TopicId, PartitionId),
    offsets: Range<Offset>,
) -> storage::Result<()> {
    let key = |offset| keys::queues::dead_letter(topic, partition, offset);
    let marks = KeyRange::new(key(offsets.start), key(offsets.end));
    // Older builds make no such change, so make it only if there are records.
    let first = batch.scan(&marks, Direction::Forward).next().transpose()?;
    if first.is_some() {
        sweep::remove_letters(batch, at, marks)?;
    }
    Ok(())
}
