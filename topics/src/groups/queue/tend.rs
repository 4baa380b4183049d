//! The work of a queue that no consumer asks for. Claims do a little of it, and the leader proposes
//! the rest.

use storage::keys::queues::Part;
use storage::{Batch, KeyRange, Read, keys};
use types::Feature;
use types::command::TendGroup;
use types::history::DeliveryOutcome::Expired;
use types::ids::{LeaseTimeMs, Offset};

use super::index::{Index, LetGo, RETAINED};
use super::records::Status;
use super::{due, options, repair, shares};
use crate::groups::children::{links, losses};
use crate::groups::dead::{adoption, sweep};
use crate::groups::steps::kept;
use crate::groups::{demand, history};
use crate::limits::{TEND_MAX, TEND_MAX_BYTES};
use crate::{ApplyContext, Tail, fetch};

const EXPIRED: &str = "the lease expired";

/// Tells parents about a partition's lost children. If the group has options and this partition,
/// also tends that, and trims the group's history. A command without a group tends the marks of
/// dead letters instead.
pub fn tend(batch: &mut Batch, at: ApplyContext, command: &TendGroup) -> storage::Result<()> {
    if command.group.is_empty() && Feature::DeadJobs.is_in(at.apply_version) {
        sweep::step(batch, at)?;
        return adoption::step(batch, at).map(drop);
    }
    let place = (command.topic_id, command.group.as_str(), command.partition);
    repair::repair(batch, at, place.0, place.1)?;
    losses::review_next(batch, at, place)?;
    let cursor = keys::topics::cursor(place.0, place.1, place.2);
    if batch.get(&cursor)?.is_some()
        && let Some(options) = repair::indexed_options(batch, place.0, place.1)?
    {
        shares::follow_cap(batch, (place.0, place.1), &options)?;
        let mut index = Index::open(batch, at, place, &options)?;
        index.tend(TEND_MAX)?;
        index.finish()?;
        history::trim(batch, at.wall_time, (place.0, place.1), &options)?;
    }
    Ok(())
}

/// Returns the commands that bring the records of older versions of apply up to this version.
pub fn unrepaired(read: &dyn Read, apply_version: u32) -> storage::Result<Vec<TendGroup>> {
    let mut commands = repair::commands(read)?;
    if Feature::DeadJobs.is_in(apply_version) && !adoption::is_complete(read)? {
        commands.push(TendGroup::default());
    }
    Ok(commands)
}

/// Returns the commands for all partitions that have to be tended at the lease time `now`.
pub fn untended(read: &dyn Read, now: LeaseTimeMs) -> storage::Result<Vec<TendGroup>> {
    let mut commands = losses::unreviewed(read)?;
    let marks = sweep::ranges(read).next().transpose()?;
    commands.extend(marks.map(|_| TendGroup::default()));
    for (topic_id, group, _) in options::all(read, None)? {
        // A number of partitions of 0 asks for all positions that exist.
        let positions = demand::positions(read, topic_id, 0, &group, None)?;
        for (partition, view) in positions.unwrap_or_default() {
            let place = (topic_id, group.as_str(), partition);
            if due::tending_at(read, place, &view.cursor, view.tail)?.is_some_and(|at| at <= now) {
                commands.push(TendGroup {
                    topic_id,
                    group: group.clone(),
                    partition,
                });
            }
        }
    }
    Ok(commands)
}

impl Index<'_> {
    /// Does each kind of work for at most `max` messages. Returns the tail of the partition.
    pub fn tend(&mut self, max: usize) -> storage::Result<Tail> {
        let tail = Tail::load(self.batch, self.place.0, self.place.2)?;
        self.trim(tail, max)?;
        self.end_expired_leases(max)?;
        self.end_delays(max)?;
        self.catch_up(tail, max)?;
        Ok(tail)
    }

    /// Removes the items that retention has left neither a message nor a copy. A leased one stays,
    /// so that its consumer can still acknowledge it.
    fn trim(&mut self, tail: Tail, max: usize) -> storage::Result<()> {
        let from = self.summary.trimmed.max(self.cursor.committed);
        if from >= tail.earliest {
            return Ok(());
        }
        let offsets = self.offsets(from..tail.earliest, max)?;
        self.summary.trimmed = match offsets.last() {
            Some(last) if offsets.len() == max => last + 1,
            _ => tail.earliest,
        };
        for offset in offsets {
            if self.item(offset)?.status() != Status::Leased && self.is_removed(offset, tail)? {
                self.remove_missed(offset)?;
            }
        }
        Ok(())
    }

    /// Counts the deliveries of expired leases as failed. The leases keep their items until these
    /// are granted again or given up.
    fn end_expired_leases(&mut self, max: usize) -> storage::Result<()> {
        if self.summary.leased == 0 {
            return Ok(());
        }
        let (topic, group, partition) = self.place;
        let key = |at| keys::topics::deadline(topic, group, partition, at, 0);
        let expired = KeyRange::new(key(0), key(self.at.lease_time.saturating_add(1)));
        let expired = due::timers(self.batch, &expired).take(max);
        let mut bytes = 0;
        for (until, offset) in expired.collect::<storage::Result<Vec<_>>>()? {
            if bytes >= TEND_MAX_BYTES {
                break;
            }
            self.end_attempt_at(offset, Expired, EXPIRED, self.at.wall_time_of(until))?;
            bytes += self.fail(offset, until, None, |before| match before {
                "" => EXPIRED.to_owned(),
                before => format!("{EXPIRED}; an earlier delivery failed with: {before}"),
            })?;
        }
        Ok(())
    }

    fn end_delays(&mut self, max: usize) -> storage::Result<()> {
        let (first, now) = (self.summary.first_delay, self.at.lease_time);
        if self.summary.delayed == 0 || first > now {
            return Ok(());
        }
        let (topic, group, partition) = self.place;
        let prefix = keys::queues::part_prefix(topic, group, partition, Part::Delay);
        let delays = KeyRange {
            start: keys::queues::numbered(&prefix, first),
            ..KeyRange::prefix(&prefix)
        };
        let mut ended = Vec::new();
        // The tombstones of waits that a signal has ended early may follow the last delay.
        let count = usize::try_from(self.summary.delayed).unwrap_or(usize::MAX);
        for delay in due::timers(self.batch, &delays).take(count) {
            let (until, offset) = delay?;
            self.summary.first_delay = until;
            if until > now || ended.len() == max {
                break;
            }
            ended.push(offset);
        }
        for offset in ended {
            self.detach(offset)?;
            self.wake(offset)?;
        }
        Ok(())
    }

    /// Indexes messages that were appended while the index was behind.
    fn catch_up(&mut self, tail: Tail, max: usize) -> storage::Result<()> {
        self.skip_removed(tail)?;
        let (mut left, mut bytes) = (max, 0);
        while self.cursor.next < tail.earliest && left > 0 && bytes < TEND_MAX_BYTES {
            (left, bytes) = (left - 1, bytes + self.add_next_copy(tail)?);
        }
        if !(tail.earliest..tail.next).contains(&self.cursor.next) {
            return Ok(());
        }
        let (topic, _, partition) = self.place;
        let (from, limit) = (self.cursor.next, u32::try_from(left).unwrap_or(u32::MAX));
        for fetched in fetch::fetch(self.batch, topic, partition, from, limit, TEND_MAX_BYTES)? {
            self.add_next(&fetched.message()?)?;
        }
        Ok(())
    }

    /// Indexes the first copy that the index has not reached. Returns its size.
    pub fn add_next_copy(&mut self, tail: Tail) -> storage::Result<usize> {
        self.skip_removed(tail)?;
        let (topic, group, partition) = self.place;
        let copy = fetch::fetch_one(self.batch, (topic, group), partition, self.cursor.next)?;
        if let Some(copy) = &copy {
            self.add_next(&copy.message()?)?;
            self.skip_removed(tail)?;
        }
        Ok(copy.map_or(0, |copy| copy.raw().len()))
    }

    /// Moves the end of the index to the next message or copy that exists.
    pub fn skip_removed(&mut self, tail: Tail) -> storage::Result<()> {
        let copy = self.first_copy_ahead(self.cursor.next..tail.earliest)?;
        let end = copy.unwrap_or(tail.earliest);
        kept::forget(self.batch, self.place, &mut self.cursor, 0..end)?;
        let missed = end.saturating_sub(self.cursor.next.max(self.cursor.copies_end));
        if missed > 0 {
            let cursor = keys::topics::cursor(self.place.0, self.place.1, self.place.2);
            links::review(self.batch, &cursor, RETAINED)?;
        }
        self.count_missed(missed);
        self.cursor.next = self.cursor.next.max(end);
        if self.cursor.open == 0 {
            self.cursor.committed = self.cursor.next;
        }
        Ok(())
    }

    /// Removes and counts an item whose message retention has removed.
    pub fn remove_missed(&mut self, offset: Offset) -> storage::Result<()> {
        self.count_missed(1);
        self.remove(offset, LetGo::Lost)
    }

    fn count_missed(&mut self, count: u64) {
        if Feature::MissedMessages.is_in(self.at.apply_version) {
            self.cursor.dropped += count;
        }
    }
}
