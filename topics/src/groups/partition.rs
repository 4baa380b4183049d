//! Changes a group's cursor and segments in one partition.

use std::ops::Range;

use storage::keys::{self, Kind};
use storage::{Batch, Direction, Key, KeyRange, Read};
use types::Feature;
use types::ids::{LeaseTimeMs, Offset, PartitionId, TopicId, WallTimeUs};

use super::holdings::Holdings;
use super::lease_id::LeaseId;
use super::missed;
use super::record::{self, Cursor};
use super::releaser::Releaser;
use super::segment::{self, Segment, SegmentState};
use super::steps::{kept, stored};
use crate::ApplyContext;

/// A group's cursor and segments in one partition, open for changes. Changes of segments and
/// deadlines are put into the batch at once. [`GroupPartition::finish`] adds those of the cursor
/// and the leases. It must be called, or the records are inconsistent.
pub struct GroupPartition<'b> {
    batch: &'b mut Batch,
    topic: TopicId,
    group: &'b str,
    partition: PartitionId,
    now: LeaseTimeMs,
    wall_time: WallTimeUs,
    cursor: Cursor,
    stored: Cursor,
    holdings: Holdings,
    apply_version: u32,
}

impl<'b> GroupPartition<'b> {
    /// Opens the partition. Returns none if the group has no position there.
    pub fn open(
        batch: &'b mut Batch,
        at: ApplyContext,
        topic: TopicId,
        group: &'b str,
        partition: PartitionId,
    ) -> storage::Result<Option<GroupPartition<'b>>> {
        let cursor: Option<Cursor> =
            record::load(batch, &keys::topics::cursor(topic, group, partition))?;
        Ok(cursor.map(|cursor| GroupPartition {
            batch,
            topic,
            group,
            partition,
            now: at.lease_time,
            wall_time: at.wall_time,
            stored: cursor.clone(),
            cursor,
            holdings: Holdings::default(),
            apply_version: at.apply_version,
        }))
    }

    /// The cursor, with all changes so far.
    pub fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// The current lease time.
    pub fn now(&self) -> LeaseTimeMs {
        self.now
    }

    /// The batch, for reading other records.
    pub fn read(&self) -> &dyn Read {
        self.batch
    }

    /// The segments that overlap with `range`, in order.
    pub fn segments(&self, range: &Range<Offset>) -> storage::Result<Vec<Segment>> {
        let mut found = Vec::new();
        // Segments exist only between these two offsets. A scan of other offsets would only read
        // tombstones.
        let Cursor {
            committed, next, ..
        } = self.cursor;
        let range = range.start.max(committed)..range.end.min(next);
        if range.is_empty() {
            return Ok(found);
        }
        // The first segment may start before `range`.
        let up_to_start = KeyRange::new(
            self.segment_key(committed),
            self.segment_key(range.start + 1),
        );
        if let Some(pair) = self.batch.scan(&up_to_start, Direction::Reverse).next() {
            let (key, stored) = pair?;
            let first = Segment::decode(&key, &stored)?;
            if first.end > range.start {
                found.push(first);
            }
        }
        let rest = KeyRange::new(
            self.segment_key(range.start + 1),
            self.segment_key(range.end),
        );
        for pair in self.batch.scan(&rest, Direction::Forward) {
            let (key, stored) = pair?;
            found.push(Segment::decode(&key, &stored)?);
        }
        Ok(found)
    }

    /// The segments that can be granted now, starting with those that have waited longest. Stops
    /// once they have `limit` offsets, or after `scan_max` segments.
    pub fn claimable(&self, limit: u64, scan_max: usize) -> storage::Result<Vec<Segment>> {
        let due = KeyRange::new(
            self.deadline_key(0, 0),
            self.deadline_key(self.now.saturating_add(1), 0),
        );
        let mut found = Vec::new();
        let mut left = limit;
        for pair in self.batch.scan(&due, Direction::Forward).take(scan_max) {
            if left == 0 {
                break;
            }
            let (key, _) = pair?;
            let (_, start) = keys::topics::split_deadline(&key)
                .map_err(|e| record::corrupt(&key, &e.to_string()))?;
            let segment_key = self.segment_key(start);
            let stored = self
                .batch
                .get(&segment_key)?
                .ok_or_else(|| record::corrupt(&key, "the segment of a deadline is missing"))?;
            let segment = Segment::decode(&segment_key, &stored)?;
            left = left.saturating_sub(segment.len());
            found.push(segment);
        }
        Ok(found)
    }

    /// Changes the states of the offsets in `ranges` to the results of `change`. The ranges must be
    /// ascending and disjoint, and between `committed` and `next`. Removes the steps of the offsets
    /// that become done.
    pub fn rewrite(
        &mut self,
        ranges: &[Range<Offset>],
        mut change: impl FnMut(&Segment) -> SegmentState,
    ) -> storage::Result<()> {
        for window in segment::windows(ranges) {
            let (Some(first), Some(last)) = (window.first(), window.last()) else {
                continue;
            };
            // Include one more offset on each side, to join segments that get equal states.
            let around = first.start.saturating_sub(1)..last.end.saturating_add(1);
            let old = self.segments(&around)?;
            let holdings = &mut self.holdings;
            let (has_steps, mut ended) = (self.cursor.with_steps > 0, Vec::new());
            let new = segment::rewrite(&old, window, |piece| {
                let state = change(piece);
                if let Some(lease) = piece.state.lease().filter(|l| state.lease() != Some(*l)) {
                    holdings.free(lease, piece.len(), state == SegmentState::Done);
                }
                if has_steps && state == SegmentState::Done && piece.state != state {
                    ended.push(piece.start..piece.end);
                }
                state
            });
            self.replace(&old, &new);
            for range in ended {
                let place = (self.topic, self.group, self.partition);
                let count = stored::forget_range(self.batch, place, range)?;
                self.cursor.with_steps = self.cursor.with_steps.saturating_sub(count);
            }
        }
        Ok(())
    }

    /// Adds the next `len` fresh offsets as a segment with this state. The state must not be
    /// `Done`.
    pub fn append(&mut self, len: u64, state: SegmentState) -> Segment {
        let (start, end) = (self.cursor.next, self.cursor.next + len);
        let segment = Segment { start, end, state };
        self.put(&segment);
        self.cursor.open += len;
        self.cursor.next = end;
        self.cursor.consumed = true;
        segment
    }

    /// Marks the next `len` fresh offsets as done, because their messages were erased.
    pub fn skip(&mut self, len: u64) -> storage::Result<()> {
        let state = SegmentState::Ready {
            not_before: self.now,
            deliveries: 0,
            releaser: Releaser::ANYBODY,
        };
        let Segment { start, end, .. } = self.append(len, state);
        self.rewrite(std::slice::from_ref(&(start..end)), |_| SegmentState::Done)
    }

    /// Makes offsets at the end fresh again if they were granted but never delivered.
    pub fn shrink(&mut self) -> storage::Result<()> {
        // A message that has waited may count no delivery, but a fresh one cannot have steps.
        while self.cursor.with_steps == 0 && self.cursor.committed < self.cursor.next {
            let last = self.cursor.next - 1..self.cursor.next;
            match self.segments(&last)?.as_slice() {
                [last] if self.is_fresh(last.state) => {
                    self.replace(&[*last], &[]);
                    self.cursor.next = last.start;
                }
                _ => break,
            }
        }
        Ok(())
    }

    fn is_fresh(&self, state: SegmentState) -> bool {
        matches!(state, SegmentState::Ready { deliveries: 0, not_before, .. }
            if not_before <= self.now || !Feature::Queues.is_in(self.apply_version))
    }

    /// Counts deliveries of messages that had been delivered before.
    pub fn count_redelivered(&mut self, count: u64) {
        if Feature::Queues.is_in(self.apply_version) {
            self.cursor.redelivered += count;
        }
    }

    /// Counts messages that a consumer has rejected.
    pub fn count_dropped(&mut self, count: u64) {
        self.cursor.dropped += count;
    }

    /// Moves the position up to the floor. Offsets below it no longer exist, even if they were
    /// leased. Counts those that were not done.
    pub fn trim(&mut self, floor: Offset) -> storage::Result<()> {
        if floor <= self.cursor.committed {
            return Ok(());
        }
        if Feature::MissedMessages.is_in(self.apply_version) {
            let place = (self.topic, self.group, self.partition);
            let window = self.cursor.committed..self.cursor.next;
            self.cursor.dropped += missed::uncounted(self.batch, place, window, floor, true)?;
        }
        let removed = self.cursor.committed..floor.min(self.cursor.next);
        if !removed.is_empty() {
            self.rewrite(&[removed], |_| SegmentState::Done)?;
            self.advance()?;
        }
        if self.cursor.next < floor {
            let place = (self.topic, self.group, self.partition);
            kept::forget(self.batch, place, &mut self.cursor, 0..floor)?;
            self.cursor.next = floor;
            self.cursor.committed = floor;
        }
        Ok(())
    }

    /// Sets the position of a group that has never claimed in this partition. Never moves it back.
    pub fn set_position(&mut self, to: Offset) {
        if to > self.cursor.committed {
            self.cursor.committed = to;
            self.cursor.next = to;
        }
    }

    /// Records that these leases have lost offsets to another consumer.
    pub fn note_lost(&mut self, leases: impl IntoIterator<Item = LeaseId>) {
        self.holdings.note_lost(leases);
    }

    /// Moves the position past the done offsets, writes the cursor and the leases, and returns the
    /// cursor.
    pub fn finish(mut self) -> storage::Result<Cursor> {
        self.advance()?;
        if self.cursor != self.stored {
            if self.cursor.committed != self.stored.committed {
                self.cursor.updated_at = self.wall_time;
            }
            let key = keys::topics::cursor(self.topic, self.group, self.partition);
            record::store(self.batch, key, &self.cursor);
        }
        self.holdings
            .store(self.batch, self.topic, self.group, self.now)?;
        Ok(self.cursor)
    }

    /// Moves `committed` past the first segment if that is done. One step is enough: adjacent done
    /// segments are joined, so the next segment is not done.
    fn advance(&mut self) -> storage::Result<()> {
        let committed = self.cursor.committed;
        if committed == self.cursor.next {
            return Ok(());
        }
        let key = self.segment_key(committed);
        let stored = self
            .batch
            .get(&key)?
            .ok_or_else(|| record::corrupt(&key, "no segment starts at the committed position"))?;
        let first = Segment::decode(&key, &stored)?;
        if first.state == SegmentState::Done {
            self.batch.delete(key);
            self.cursor.committed = first.end;
        }
        Ok(())
    }

    /// Replaces the segments in one range. Writes only the differences. Both lists are ascending.
    fn replace(&mut self, old: &[Segment], new: &[Segment]) {
        let find = |list: &[Segment], start| {
            list.binary_search_by_key(&start, |s| s.start)
                .ok()
                .map(|at| list[at])
        };
        for segment in old {
            self.cursor.open -= segment.open();
            self.cursor.released = self.cursor.released.saturating_sub(segment.released());
            let successor = find(new, segment.start);
            if successor == Some(*segment) {
                continue;
            }
            if let Some(at) = segment.state.claimable_at() {
                self.batch.delete(self.deadline_key(at, segment.start));
            }
            if successor.is_none() {
                self.batch.delete(self.segment_key(segment.start));
            }
        }
        for segment in new {
            self.cursor.open += segment.open();
            self.cursor.released += segment.released();
            if find(old, segment.start) != Some(*segment) {
                self.put(segment);
            }
        }
    }

    fn put(&mut self, segment: &Segment) {
        let key = self.segment_key(segment.start);
        record::store(self.batch, key, &segment.record());
        if let Some(at) = segment.state.claimable_at() {
            self.batch
                .put(self.deadline_key(at, segment.start), Vec::new());
        }
    }

    fn segment_key(&self, start: Offset) -> Key {
        keys::topics::segment(self.topic, self.group, self.partition, start)
    }

    fn deadline_key(&self, at: LeaseTimeMs, start: Offset) -> Key {
        keys::topics::deadline(self.topic, self.group, self.partition, at, start)
    }
}

/// The key range of all records of one kind in a group's partition.
pub fn all(kind: Kind, topic: TopicId, group: &str, partition: PartitionId) -> KeyRange {
    KeyRange::prefix(&keys::topics::group_partition_prefix(
        kind, topic, group, partition,
    ))
}
