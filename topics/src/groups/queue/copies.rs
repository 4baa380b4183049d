//! The copies of messages that retention has removed before a queue was done with them.
//!
//! A queue reads a partition as its copies below the floor, and the messages from there on. So an
//! index that is behind, as after a reset, catches up through the copies.

use std::ops::Range;

use storage::keys::queues::job_copy;
use storage::keys::{self, Kind};
use storage::{Batch, Direction, Key, KeyRange, Read, Result, purges};
use types::command::Position;
use types::ids::{Offset, PartitionId, TopicId, WallTimeUs};

use super::index::Index;
use super::records::Status;
use super::{options, unfinished};
use crate::append::index_files;
use crate::groups::partition;
use crate::groups::record::{self, Cursor};
use crate::groups::steps::stored::offset_in;
use crate::limits::{COPIES_DROP_MAX, COPIES_DROP_MAX_BYTES};
use crate::message::{self, Message};
use crate::{ApplyContext, Tail, fetch, owners};

/// Returns the names of a topic's queues, each with its cursor in a partition.
pub fn cursors(
    read: &dyn Read,
    (topic, partition): (TopicId, PartitionId),
) -> Result<Vec<(String, Cursor)>> {
    let mut all = Vec::new();
    for (_, group, _) in options::all(read, Some(topic))? {
        let cursor = record::load(read, &keys::topics::cursor(topic, &group, partition))?;
        let cursor = cursor.filter(|cursor: &Cursor| cursor.queue.is_some());
        all.extend(cursor.map(|cursor| (group, cursor)));
    }
    Ok(all)
}

/// Returns the number of copies that the [`cursors`] need for all messages of their partition.
pub fn needed(queues: &[(String, Cursor)], tail: Tail) -> u64 {
    let of_queue = |(_, cursor): &(String, Cursor)| {
        let copied = cursor.queue.map_or(0, |summary| summary.copies);
        let fresh = tail.next.saturating_sub(cursor.next.max(tail.earliest));
        cursor.open.saturating_sub(copied) + fresh
    };
    queues.iter().map(of_queue).sum()
}

/// Returns the approximate size of a partition after retention has removed all finished messages.
pub fn unfinished_bytes(read: &dyn Read, partition: (TopicId, PartitionId)) -> Result<u64> {
    let (queues, tail) = (
        cursors(read, partition)?,
        Tail::load(read, partition.0, partition.1)?,
    );
    let copies: u64 = queues.iter().map(|(_, cursor)| cursor.copy_bytes).sum();
    let messages = needed(&queues, tail).min(tail.len());
    Ok(copies + messages * tail.bytes.div_ceil(tail.len().max(1)))
}

/// Returns the number of the [`cursors`] whose queues have not finished a message.
pub fn count_unfinished(
    read: &dyn Read,
    (topic, partition): (TopicId, PartitionId),
    queues: &[(String, Cursor)],
    offset: Offset,
) -> Result<u64> {
    let mut count = 0;
    for (group, cursor) in queues.iter().filter(|(_, of)| offset >= of.committed) {
        let item = || unfinished::item(read, (topic, group, partition), offset);
        count += u64::from(offset >= cursor.next || item()?.is_some());
    }
    Ok(count)
}

/// Calls `change` with the index of each queue in a partition.
fn for_each_index(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, partition): (TopicId, PartitionId),
    mut change: impl FnMut(&mut Index<'_>) -> Result<()>,
) -> Result<()> {
    for (group, _) in cursors(batch, (topic, partition))? {
        let options = options::options(batch, topic, &group)?.unwrap_or_default();
        let mut index = Index::open(batch, at, (topic, &group, partition), &options)?;
        change(&mut index)?;
        index.finish()?;
    }
    Ok(())
}

/// Gives each queue copies of its unfinished messages below `floor`, before that becomes the floor.
/// `room` is the size to which [`limit`] will reduce the copies.
pub fn keep_unfinished(
    batch: &mut Batch,
    at: ApplyContext,
    partition: (TopicId, PartitionId),
    (floor, room): (Offset, u64),
) -> Result<()> {
    let tail = Tail::load(batch, partition.0, partition.1)?;
    for_each_index(batch, at, partition, |index| {
        index.skip_removed(tail)?;
        index.copy_unfinished(tail.earliest..floor.min(tail.next), room)
    })
}

/// Removes the oldest copies of a partition until the others have at most `max_bytes`. Stops at
/// [`COPIES_DROP_MAX`] and [`COPIES_DROP_MAX_BYTES`] in each queue.
pub fn limit(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, partition): (TopicId, PartitionId),
    max_bytes: u64,
) -> Result<()> {
    let queues = cursors(batch, (topic, partition))?;
    let bytes: u64 = queues.iter().map(|(_, cursor)| cursor.copy_bytes).sum();
    let excess = bytes.saturating_sub(max_bytes).min(COPIES_DROP_MAX_BYTES);
    let mut oldest = Vec::new();
    for (group, cursor) in &queues {
        let key = |offset| job_copy(topic, group, partition, offset);
        let copies = KeyRange::new(key(cursor.committed), key(Offset::MAX));
        let mut sum = 0;
        for pair in batch
            .scan(&copies, Direction::Forward)
            .take(COPIES_DROP_MAX)
        {
            if sum >= excess {
                break;
            }
            let (key, stored) = pair?;
            sum += stored.len() as u64;
            oldest.push((offset_in(&key)?, group, stored.len() as u64));
        }
    }
    oldest.sort_unstable();
    let mut sum = 0;
    oldest.retain(|(_, _, bytes)| {
        sum += bytes;
        sum - bytes < excess
    });
    let tail = Tail::load(batch, topic, partition)?;
    for_each_index(batch, at, (topic, partition), |index| {
        let own = index.place.1;
        let mut own = oldest.iter().filter(|(_, group, _)| *group == own);
        own.try_for_each(|(offset, ..)| index.drop_copy(*offset, tail))
    })
}

impl Index<'_> {
    fn copy_key(&self, offset: Offset) -> Key {
        job_copy(self.place.0, self.place.1, self.place.2, offset)
    }

    fn all_copies(&self) -> KeyRange {
        partition::all(Kind::JobCopy, self.place.0, self.place.1, self.place.2)
    }

    /// Counts the copies in the cursor. Entries before version 15 of apply have not done that.
    pub(super) fn count_copies(&mut self) -> Result<()> {
        let (mut count, mut bytes) = (0, 0);
        for pair in self.batch.scan(&self.all_copies(), Direction::Forward) {
            (count, bytes) = (count + 1, bytes + pair?.1.len() as u64);
        }
        (self.cursor.copies, self.cursor.copy_bytes) = (count, bytes);
        Ok(())
    }

    /// Returns the first offset in a range whose copy the index has yet to reach.
    pub(super) fn first_copy_ahead(&self, range: Range<Offset>) -> Result<Option<Offset>> {
        if range.is_empty() || self.cursor.copies <= self.summary.copies {
            return Ok(None);
        }
        let copies = KeyRange::new(self.copy_key(range.start), self.copy_key(range.end));
        let first = self.batch.scan(&copies, Direction::Forward).next();
        first.map(|pair| offset_in(&pair?.0)).transpose()
    }

    /// Stores the copy of a message that has none. The caller notes it in the item, if any.
    pub fn store_copy(&mut self, offset: Offset, message: &Message<'_>) -> Result<()> {
        let key = self.copy_key(offset);
        let stored = message.encode(&key);
        index_files(self.batch, self.at, &key, message)?;
        if !message.user.is_empty() {
            owners::mark_copy(self.batch, (self.place.0, self.place.2), offset)?;
        }
        self.cursor.copies += 1;
        self.cursor.copy_bytes += stored.len() as u64;
        self.batch.put(key, stored);
        Ok(())
    }

    /// Removes the copy of a message, if it has one. The caller corrects its item.
    pub fn forget_copy(&mut self, offset: Offset) -> Result<()> {
        let key = self.copy_key(offset);
        if let Some(stored) = self.batch.get(&key)? {
            let cursor = &mut self.cursor;
            cursor.copies = cursor.copies.saturating_sub(1);
            cursor.copy_bytes = cursor.copy_bytes.saturating_sub(stored.len() as u64);
            self.batch.delete(key);
        }
        Ok(())
    }

    fn copy_unfinished(&mut self, removed: Range<Offset>, room: u64) -> Result<()> {
        let ((topic, group, partition), next) = (self.place, self.cursor.next);
        let indexed = removed.start.max(self.cursor.committed)..removed.end.min(next);
        let indexed = self.offsets(indexed, usize::MAX)?;
        for offset in indexed
            .into_iter()
            .chain(removed.start.max(next)..removed.end)
        {
            let Some(fetched) = fetch::fetch_one(self.batch, (topic, group), partition, offset)?
            else {
                continue;
            };
            let (message, has_item) = (fetched.message()?, offset < next);
            // The purge may have passed the copies already.
            let is_wanted = !message.is_erased()
                && !purges::is_unfinished(self.batch, &message.author()?)?
                && (!has_item || fetched.raw().len() as u64 <= room);
            if is_wanted && self.batch.get(&self.copy_key(offset))?.is_none() {
                self.store_copy(offset, &message)?;
                if has_item {
                    self.item(offset)?.has_copy = true;
                    self.summary.copies += 1;
                }
            }
        }
        if next < removed.end {
            self.cursor.copies_end = removed.end;
        }
        Ok(())
    }

    /// Removes the oldest copy. Its job is lost, unless a worker has it or its message exists.
    fn drop_copy(&mut self, offset: Offset, tail: Tail) -> Result<()> {
        if (self.cursor.next..tail.earliest).contains(&offset) {
            self.add_next_copy(tail)?;
        }
        self.forget_copy(offset)?;
        if let Some(item) = self.get(offset)? {
            self.item(offset)?.has_copy = false;
            self.summary.copies -= u64::from(item.has_copy);
            if offset < tail.earliest && item.status() != Status::Leased {
                self.remove_missed(offset)?;
            }
        }
        Ok(())
    }

    /// Removes the copies that a reset skips. `target` is the offset of `to` among the messages.
    /// Returns the offset at which the group continues. The caller must then remove all items.
    pub fn skip_copies(&mut self, to: Position, target: Offset) -> Result<Offset> {
        if self.cursor.copies == 0 {
            return Ok(target);
        }
        let floor = Tail::load(self.batch, self.place.0, self.place.2)?.earliest;
        let since = match to {
            Position::Earliest(_) => WallTimeUs::MIN,
            Position::Timestamp(time) if target == floor => time,
            Position::Timestamp(_) | Position::Offset(_) | Position::Latest(_) => {
                let all = self.all_copies();
                self.batch.delete_range(all);
                (self.cursor.copies, self.cursor.copy_bytes) = (0, 0);
                return Ok(target);
            }
        };
        let (mut skipped, mut first) = (Vec::new(), target);
        for pair in self.batch.scan(&self.all_copies(), Direction::Forward) {
            let (key, stored) = pair?;
            let offset = offset_in(&key)?;
            if offset >= floor || message::decode(&key, &stored)?.wall_time >= since {
                first = offset.min(target);
                break;
            }
            skipped.push(offset);
        }
        (skipped.into_iter()).try_for_each(|offset| self.forget_copy(offset))?;
        self.cursor.copies_end = floor;
        Ok(first)
    }
}
