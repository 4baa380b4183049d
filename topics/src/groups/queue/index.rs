//! Changes the index of a queue's partition: moves items between their states.

use std::ops::Range;

use storage::keys::queues::Part;
use storage::{Batch, Direction, KeyRange, Read, keys};
use types::Feature;
use types::children::ChildState;
use types::ids::{LeaseTimeMs, Offset};
use types::queue::GroupOptions;

use super::lists::{LinksOf, Records};
use super::numbers::{lists_of, with_priority};
use super::records::{Item, Lane, List, Place, Share, Status, Summary};
use super::shares::{Loads, seat};
use crate::ApplyContext;
use crate::groups::children::links::Outcome;
use crate::groups::history::Recorder;
use crate::groups::holdings::Holdings;
use crate::groups::lease::{HoldsLeases, LeasedOffsets};
use crate::groups::lease_id::LeaseId;
use crate::groups::record::{self, Cursor, Group};
use crate::groups::steps::kept;
use crate::message::Message;

/// The error of a child that retention has removed.
pub const RETAINED: &str = "retention has removed its message";

/// Adds a lane to a list, takes it out, or moves it.
type LaneChange =
    fn(&mut Records<Lane>, &dyn Read, (&mut List, LinksOf<Lane>), u64) -> storage::Result<()>;

/// The reason why a lease stops holding an item.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum LetGo {
    /// Its consumer has acknowledged the item.
    Done,
    /// Its consumer has returned the item.
    Returned,
    /// The item was taken from it.
    Lost,
}

/// A queue's partition, open for changes. [`Index::finish`] must be called, or the records are
/// inconsistent.
pub struct Index<'b> {
    pub batch: &'b mut Batch,
    pub at: ApplyContext,
    pub place: Place<'b>,
    pub options: &'b GroupOptions,
    pub cursor: Cursor,
    pub summary: Summary,
    /// Size of the steps that were moved to dead letters, in bytes.
    pub moved_bytes: usize,
    /// The history, if this command has used it.
    pub recorder: Option<Recorder>,
    /// The children that this command has ended, whose parents [`Index::finish`] tells.
    pub ended: Vec<(Offset, Outcome)>,
    stored: Cursor,
    items: Records<Item>,
    chains: Records<List>,
    pub(super) lanes: Records<Lane>,
    pub(super) shares: Records<Share>,
    loads: Loads<'b>,
    holdings: Holdings,
    /// True if the item at `committed` was removed.
    has_lost_first: bool,
}

impl<'b> Index<'b> {
    /// Opens the partition. A queue has a position in all partitions of its topic.
    pub fn open(
        batch: &'b mut Batch,
        at: ApplyContext,
        place: Place<'b>,
        options: &'b GroupOptions,
    ) -> storage::Result<Index<'b>> {
        let key = keys::topics::cursor(place.0, place.1, place.2);
        let cursor: Cursor = record::required(batch, &key)?;
        let summary = cursor.queue;
        let mut index = Index {
            batch,
            at,
            place,
            options,
            summary: summary.ok_or_else(|| record::corrupt(&key, "the group has no index"))?,
            moved_bytes: 0,
            recorder: None,
            ended: Vec::new(),
            stored: cursor.clone(),
            cursor,
            items: Records::new(place, Part::Item),
            chains: Records::new(place, Part::Chain),
            lanes: Records::new(place, Part::Lane),
            shares: Records::new(place, Part::Share),
            loads: Loads::new(place, options),
            holdings: Holdings::default(),
            has_lost_first: false,
        };
        if index.summary.copies > index.cursor.copies && Feature::JobCopies.is_in(at.apply_version)
        {
            index.count_copies()?;
        }
        Ok(index)
    }

    /// Returns true if this entry keeps the times of attempts.
    pub fn keeps_times(&self) -> bool {
        Feature::History.is_in(self.at.apply_version)
    }

    /// Returns a copy of an item, or none if the message is done or not indexed.
    pub fn get(&self, offset: Offset) -> storage::Result<Option<Item>> {
        self.items.get(self.batch, offset)
    }

    /// Returns an existing item for changes that do not affect its lists.
    pub fn item(&mut self, offset: Offset) -> storage::Result<&mut Item> {
        self.items.change(self.batch, offset)
    }

    /// Returns the offsets of the first items in a range, at most `max`.
    pub fn offsets(&mut self, range: Range<Offset>, max: usize) -> storage::Result<Vec<Offset>> {
        if range.is_empty() {
            return Ok(Vec::new());
        }
        self.items.store(self.batch);
        let keys = KeyRange::new(self.items.key(range.start), self.items.key(range.end));
        let pairs = self.batch.scan(&keys, Direction::Forward).take(max);
        pairs
            .map(|pair| {
                let (key, _) = pair?;
                keys::topics::split_segment(&key).map_err(|e| record::corrupt(&key, &e.to_string()))
            })
            .collect()
    }

    /// Returns true unless an item is behind another one in its chain.
    pub fn is_first(&self, offset: Offset, item: &Item) -> storage::Result<bool> {
        let Some(number) = item.chain else {
            return Ok(true);
        };
        let chain = self.chains.get(self.batch, number)?;
        Ok(chain.is_some_and(|chain| chain.first == Some(offset)))
    }

    /// Adds the message at [`Cursor::next`] with the steps that a reset has kept. Skips it if it
    /// was erased or cancelled.
    pub fn add_next(&mut self, message: &Message<'_>) -> storage::Result<()> {
        let (offset, head) = (
            self.cursor.next,
            kept::next_head(self.batch, self.place, &self.cursor)?,
        );
        let has_copy = self.first_copy_ahead(offset..offset + 1)?.is_some();
        self.cursor.next += 1;
        if head.is_some() {
            self.keep_in_new_index(offset);
        }
        if head.as_ref().is_some_and(|head| head.is_cancelled) {
            self.forget_steps(offset, LetGo::Done)?;
        } else if !message.is_erased() {
            let is_child = match (message.key, Feature::DeadJobs.is_in(self.at.apply_version)) {
                ("", true) => self.link_child(offset, message)?,
                ("", false) => message.notes()?.lineage_in(self.place.1).is_some(),
                _ => false,
            };
            let item = Item {
                has_steps: head.is_some(),
                is_child,
                has_copy,
                ..Item::default()
            };
            return self.add(offset, Some(message), item);
        }
        if has_copy {
            self.forget_copy(offset)?;
        }
        if self.cursor.open == 0 {
            self.cursor.committed = self.cursor.next;
        }
        Ok(())
    }

    /// Adds a message below [`Cursor::next`] at the end of its chain. `item` is its history. It
    /// stays leased or delayed if it is, and otherwise becomes ready in its turn. If it names a
    /// chain, it keeps that one, so the message can be gone.
    pub fn add(
        &mut self,
        offset: Offset,
        message: Option<&Message<'_>>,
        item: Item,
    ) -> storage::Result<()> {
        let (status, until) = (item.status(), item.until);
        let lists = lists_of(self.options, message)?;
        let chain = (item.chain.filter(|_| self.options.ordered_by_key)).or(lists.chain);
        // Only the item remembers the holder of a message that is gone.
        let holder = item
            .share
            .filter(|_| message.is_none_or(Message::is_erased));
        let item = Item {
            status: Status::Blocked.into(),
            lane: lists.lane,
            chain,
            share: lists.holder.map(|new| holder.unwrap_or(new)),
            priority: lists.priority,
            ..item
        };
        self.cursor.open += 1;
        self.cursor.committed = self.cursor.committed.min(offset);
        self.summary.copies += u64::from(item.has_copy);
        self.items.set(offset, Some(item));
        if let Some(number) = chain {
            let mut chain = self.chains.get(self.batch, number)?.unwrap_or_default();
            self.items
                .push(self.batch, (&mut chain, |item| &mut item.in_chain), offset)?;
            self.chains.set(number, Some(chain));
        }
        match status {
            Status::Leased => self.lease_until(offset, until),
            Status::Delayed => self.delay(offset, until),
            Status::Blocked | Status::Fresh | Status::Retry => self.wake(offset),
        }
    }

    /// Makes an item ready, unless an earlier one of its chain is not done. The item must be
    /// blocked or detached.
    pub fn wake(&mut self, offset: Offset) -> storage::Result<()> {
        let item = self.items.change(self.batch, offset)?;
        if let Some(number) = item.chain {
            let chain = self.chains.get(self.batch, number)?.unwrap_or_default();
            if chain.first != Some(offset) {
                return Ok(());
            }
        }
        // An item has an end of a lease or delay only if it was granted before.
        let status = match item.until {
            0 => Status::Fresh,
            _ => Status::Retry,
        };
        item.set_status(status);
        let (number, share) = (item.lane, (item.share, item.priority));
        let known = self.lanes.get(self.batch, number)?;
        let mut lane = known.unwrap_or_default();
        if known.is_none() && share.0.is_none() {
            lane.pace = self.new_pace(share.1)?;
        }
        let list = lane.list(status);
        self.items
            .push(self.batch, (list, |item| &mut item.in_lane), offset)?;
        self.lanes.set(number, Some(lane));
        if known.is_none() {
            self.change_turns(share, number, Records::push)?;
        }
        Ok(())
    }

    /// Changes the place of a lane in its share, or else in the turns.
    fn change_turns(
        &mut self,
        (share, priority): (Option<u64>, u32),
        lane: u64,
        how: LaneChange,
    ) -> storage::Result<()> {
        let links: LinksOf<Lane> = |lane| &mut lane.in_turns;
        // This also creates the turns of a new priority, which `seat` needs.
        let turns = self.summary.turns_of(priority);
        let Some(holder) = share else {
            return how(&mut self.lanes, self.batch, (turns, links), lane);
        };
        let number = with_priority(holder, priority);
        let known = self.shares.get(self.batch, number)?;
        let mut share = known.unwrap_or_default();
        if known.is_none() {
            share.pace = self.new_pace(priority)?;
        }
        how(&mut self.lanes, self.batch, (&mut share.lanes, links), lane)?;
        self.shares.set(number, Some(Share { priority, ..share }));
        self.seat(holder)
    }

    /// Counts a lease of an item with this share, or its end.
    fn add_load(&mut self, share: Option<u64>, change: i64) -> storage::Result<()> {
        let Some(user) = share else {
            return Ok(());
        };
        self.loads.add(self.batch, user, change)?;
        self.seat(user)
    }

    fn seat(&mut self, user: u64) -> storage::Result<()> {
        let user = (user, self.loads.has_room(self.batch, user)?);
        seat(self.batch, &mut self.shares, &mut self.summary, user)
    }

    /// Lets a detached item wait until a lease time.
    pub fn delay(&mut self, offset: Offset, until: LeaseTimeMs) -> storage::Result<()> {
        let queued_at = self.keeps_times().then(|| self.at.wall_time_of(until));
        let item = self.items.change(self.batch, offset)?;
        (item.until, item.queued_at) = (until.max(1), queued_at);
        if until <= self.at.lease_time {
            return self.wake(offset);
        }
        item.set_status(Status::Delayed);
        let summary = &mut self.summary;
        if summary.delayed == 0 {
            (summary.first_delay, summary.last_delay) = (until, until);
        }
        summary.first_delay = summary.first_delay.min(until);
        summary.last_delay = summary.last_delay.max(until);
        summary.delayed += 1;
        let (topic, group, partition) = self.place;
        let key = keys::queues::delay(topic, group, partition, until, offset);
        self.batch.put(key, Vec::new());
        Ok(())
    }

    /// Marks a detached item as leased until a lease time.
    pub fn lease_until(&mut self, offset: Offset, until: LeaseTimeMs) -> storage::Result<()> {
        let item = self.items.change(self.batch, offset)?;
        item.set_status(Status::Leased);
        item.until = until;
        let share = item.share;
        self.add_load(share, 1)?;
        self.summary.leased += 1;
        let (topic, group, partition) = self.place;
        let key = keys::topics::deadline(topic, group, partition, until, offset);
        self.batch.put(key, Vec::new());
        Ok(())
    }

    /// Moves the end of the lease of leased items.
    pub fn expire_at(
        &mut self,
        held: Vec<Range<Offset>>,
        until: LeaseTimeMs,
    ) -> storage::Result<()> {
        for offset in held.into_iter().flatten() {
            self.detach(offset)?;
            self.lease_until(offset, until)?;
        }
        Ok(())
    }

    /// Returns true if all of these items are cancelled.
    pub fn are_cancelled(&mut self, held: &[Range<Offset>]) -> storage::Result<bool> {
        for offset in held.iter().cloned().flatten() {
            if !self.item(offset)?.is_cancelled() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Notes that a message has a history, so that an index for other options does not add it anew.
    pub fn keep_in_new_index(&mut self, offset: Offset) {
        self.summary.granted_end = self.summary.granted_end.max(offset + 1);
    }

    /// Notes that a message has a head, unless its group is done with it.
    pub fn note_head(&mut self, offset: Offset) -> storage::Result<()> {
        if offset >= self.cursor.next {
            self.cursor.kept_end = self.cursor.kept_end.max(offset + 1);
        } else if self.get(offset)?.is_some() {
            self.item(offset)?.has_steps = true;
            self.keep_in_new_index(offset);
        }
        Ok(())
    }

    /// Takes an item out of its lane, its lease's deadline or its delay. It stays in its chain, and
    /// is blocked until the caller gives it another state.
    pub fn detach(&mut self, offset: Offset) -> storage::Result<()> {
        let (topic, group, partition) = self.place;
        let item = self.items.change(self.batch, offset)?;
        let (status, until, number, share) = (item.status(), item.until, item.lane, item.share);
        let priority = item.priority;
        item.set_status(Status::Blocked);
        match status {
            Status::Blocked => {}
            Status::Leased => {
                self.summary.leased -= 1;
                self.add_load(share, -1)?;
                self.batch.delete(keys::topics::deadline(
                    topic, group, partition, until, offset,
                ));
            }
            Status::Delayed => {
                self.summary.delayed -= 1;
                let key = keys::queues::delay(topic, group, partition, until, offset);
                self.batch.delete(key);
            }
            Status::Fresh | Status::Retry => {
                let lane = self.lanes.change(self.batch, number)?;
                let list = lane.list(status);
                self.items
                    .unlink(self.batch, (list, |item| &mut item.in_lane), offset)?;
                if lane.first().is_none() {
                    self.change_turns((share, priority), number, Records::unlink)?;
                    self.lanes.set(number, None);
                }
            }
        }
        Ok(())
    }

    /// Returns the offset of the item whose turn it is.
    pub fn next_turn(&mut self) -> storage::Result<Option<Offset>> {
        let mut next = self.summary.first_turn().map(|(_, number)| number);
        if let (Some(share), Some(_)) = (next, self.options.cap()) {
            next = self.shares.change(self.batch, share)?.lanes.first;
        }
        let Some(number) = next else {
            return Ok(None);
        };
        let first = self.lanes.change(self.batch, number)?.first();
        let empty = || record::corrupt(&self.lanes.key(number), "an empty lane has a turn");
        first.ok_or_else(empty).map(Some)
    }

    /// Detaches the item of [`Index::next_turn`], and moves its lane and its share to the end.
    pub fn take_turn(&mut self, offset: Offset) -> storage::Result<()> {
        let Item {
            lane,
            share,
            priority,
            ..
        } = *self.item(offset)?;
        self.detach(offset)?;
        self.change_turns((share, priority), lane, Records::rotate)?;
        if let Some(number) = share.map(|holder| with_priority(holder, priority)) {
            let turns = self.summary.turns_of(priority);
            self.shares
                .rotate(self.batch, (turns, |share| &mut share.in_turns), number)?;
        }
        Ok(())
    }

    /// Ends the hold of an item's lease, if it has one.
    pub fn let_go(&mut self, offset: Offset, reason: LetGo) -> storage::Result<()> {
        let item = self.items.change(self.batch, offset)?;
        if let Some(lease) = item.lease() {
            item.set_lease(None);
            self.holdings.free(lease, 1, reason == LetGo::Done);
            self.holdings
                .note_lost((reason == LetGo::Lost).then_some(lease));
        }
        Ok(())
    }

    /// Removes an item in any state with its steps, and wakes the next one of its chain. A child
    /// that has no other outcome is done without a result, or else was lost to retention.
    pub fn remove(&mut self, offset: Offset, reason: LetGo) -> storage::Result<()> {
        match reason {
            LetGo::Done => self.end_child(offset, Outcome::new(ChildState::Done, ""))?,
            LetGo::Returned | LetGo::Lost => {
                self.end_child(offset, Outcome::new(ChildState::Lost, RETAINED))?;
            }
        }
        self.detach(offset)?;
        self.let_go(offset, reason)?;
        let item = self.items.change(self.batch, offset)?;
        let (chain, has_copy) = (item.chain, item.has_copy);
        let (topic, group, partition) = self.place;
        if item.is_cancelled() {
            self.batch
                .delete(keys::steps::cancel(topic, group, partition, offset));
        }
        if item.has_steps {
            self.forget_steps(offset, reason)?;
        }
        if let Some(number) = chain {
            let chain = self.chains.change(self.batch, number)?;
            self.items
                .unlink(self.batch, (chain, |item| &mut item.in_chain), offset)?;
            if let Some(first) = chain.first {
                if self.item(first)?.status() == Status::Blocked {
                    self.wake(first)?;
                }
            } else {
                self.chains.set(number, None);
            }
        }
        if has_copy {
            self.summary.copies -= 1;
            self.forget_copy(offset)?;
        }
        self.items.set(offset, None);
        self.cursor.open -= 1;
        self.has_lost_first |= offset == self.cursor.committed;
        Ok(())
    }

    /// Moves the position to the first item, writes all records, and returns the cursor.
    pub fn finish(mut self) -> storage::Result<Cursor> {
        let (topic, group, partition) = self.place;
        self.items.store(self.batch);
        self.chains.store(self.batch);
        self.lanes.store(self.batch);
        self.shares.store(self.batch);
        let Cursor {
            committed, next, ..
        } = self.cursor;
        if self.cursor.open == 0 {
            self.cursor.committed = next;
        } else if self.has_lost_first {
            let first = self.offsets(committed..next, 1)?.pop();
            self.cursor.committed = first.unwrap_or(next);
        }
        if self.cursor.committed != self.stored.committed {
            self.cursor.updated_at = self.at.wall_time;
        }
        self.cursor.queue = Some(self.summary);
        if self.cursor != self.stored {
            let key = keys::topics::cursor(topic, group, partition);
            record::store(self.batch, key, &self.cursor);
        }
        let leased_before = self.stored.queue.map_or(0, |summary| summary.leased);
        if self.summary.leased != leased_before || self.recorder.is_some() {
            let key = keys::topics::group(topic, group);
            let mut record: Group = record::required(self.batch, &key)?;
            record.leased = (record.leased + self.summary.leased).saturating_sub(leased_before);
            if let Some(mut recorder) = self.recorder.take() {
                recorder.trim(self.batch, self.at.wall_time, self.options)?;
                record.history = Some(recorder.history);
            }
            record::store(self.batch, key, &record);
        }
        std::mem::take(&mut self.holdings).store(self.batch, topic, group, self.at.lease_time)?;
        self.loads.store(self.batch)?;
        self.tell_parents()?;
        Ok(self.cursor)
    }
}

impl HoldsLeases for Index<'_> {
    fn find_offsets(
        &self,
        lease: LeaseId,
        ranges: &[Range<Offset>],
    ) -> storage::Result<LeasedOffsets> {
        let mut found = LeasedOffsets::default();
        for offset in ranges.iter().cloned().flatten() {
            match self.get(offset)? {
                Some(item) if item.lease() == Some(lease) => found.held.push(offset..offset + 1),
                None if offset < self.cursor.next => found.done += 1,
                _ => found.lost += 1,
            }
        }
        Ok(found)
    }
}
