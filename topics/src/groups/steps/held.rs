//! Finds the message of a step or a wait, and changes it in either kind of group.

use std::ops::Range;

use storage::keys::queues::Part;
use storage::{Batch, Direction, KeyRange, Read, keys};
use types::command::LeasedMessage;
use types::history::DeliveryOutcome;
use types::ids::{LeaseTimeMs, Offset};
use types::queue::GroupOptions;
use types::steps::Step;

use crate::ApplyContext;
use crate::groups::failure::{CommandFailure, invalid, lease_lost};
use crate::groups::fence::lasting;
use crate::groups::lease::Lease;
use crate::groups::lease_id::LeaseId;
use crate::groups::queue::index::{Index, LetGo};
use crate::groups::queue::options::options;
use crate::groups::queue::records::{Item, Place};
use crate::groups::record::{self, Cursor};
use crate::groups::releaser::Releaser;
use crate::groups::segment::{Segment, SegmentState};

/// A message that a lease holds.
pub struct Held<'a> {
    pub place: Place<'a>,
    pub offset: Offset,
    /// True if the message keeps the order of its key. Only then can a signal reach it.
    pub has_chain: bool,
    /// True if the message ends with its lease.
    pub is_cancelled: bool,
    lease: Lease,
    /// The options, if the group has an index.
    options: Option<GroupOptions>,
}

impl<'a> Held<'a> {
    /// Finds a message whose lease is live at the lease time `now`.
    ///
    /// # Refusals
    /// `LEASE_LOST` if the lease has expired or no longer holds the message. `INVALID_INPUT` for an
    /// invalid lease id, for an offset that the lease was never granted, and if the offset is left
    /// out although the lease holds several messages.
    pub fn find(
        read: &dyn Read,
        now: LeaseTimeMs,
        message: &'a LeasedMessage,
    ) -> Result<Held<'a>, CommandFailure> {
        let (topic, group) = (message.topic_id, message.group.as_str());
        let lease = lasting(read, now, (topic, group), &message.lease_id)?;
        let place = (topic, group, lease.record.partition);
        let cursor: Cursor = record::required(read, &keys::topics::cursor(topic, group, place.2))?;
        let options = match cursor.queue {
            Some(_) => options(read, topic, group)?,
            None => None,
        };
        for range in candidates(&lease, message.offset)? {
            let found = match options {
                Some(_) => in_index(read, place, lease.id, range)?,
                None => in_segments(read, place, lease.id, cursor.committed, range)?,
            };
            if let Some((offset, item)) = found {
                return Ok(Held {
                    place,
                    offset,
                    has_chain: item.chain.is_some(),
                    is_cancelled: item.is_cancelled(),
                    lease,
                    options,
                });
            }
        }
        Err(lease_lost("the lease no longer holds this message"))
    }

    /// Notes in the group that the message has got its first record.
    pub fn note_steps(&self, batch: &mut Batch, at: ApplyContext) -> storage::Result<()> {
        if let Some(options) = &self.options {
            let mut index = Index::open(batch, at, self.place, options)?;
            index.item(self.offset)?.has_steps = true;
            return index.finish().map(drop);
        }
        let key = keys::topics::cursor(self.place.0, self.place.1, self.place.2);
        let mut cursor: Cursor = record::required(batch, &key)?;
        cursor.with_steps += 1;
        record::store(batch, key, &cursor);
        Ok(())
    }

    /// Adds the times of steps or waits to the history, if the group has one.
    pub fn record(
        &self,
        batch: &mut Batch,
        at: ApplyContext,
        steps: &[Step],
        note: &str,
    ) -> storage::Result<()> {
        let Some(options) = self.options.as_ref().filter(|of| of.keeps_history()) else {
            return Ok(());
        };
        let mut index = Index::open(batch, at, self.place, options)?;
        index.record_steps(self.offset, steps, note)?;
        index.finish().map(drop)
    }

    /// Takes the message from its lease, and delays it until a lease time. The delivery does not
    /// count.
    pub fn wait_until(
        &self,
        batch: &mut Batch,
        at: ApplyContext,
        until: LeaseTimeMs,
    ) -> storage::Result<()> {
        if let Some(options) = &self.options {
            let mut index = Index::open(batch, at, self.place, options)?;
            index.let_go(self.offset, LetGo::Returned)?;
            index.end_attempt(self.offset, DeliveryOutcome::Waiting, "")?;
            let item = index.item(self.offset)?;
            item.deliveries = item.deliveries.saturating_sub(1);
            item.has_waited = true;
            index.retry_at(self.offset, until)?;
            return index.finish().map(drop);
        }
        let mut work = self.lease.open(batch, at, self.place.0, self.place.1)?;
        let range = self.offset..self.offset + 1;
        work.rewrite(&[range], |piece| SegmentState::Ready {
            not_before: until,
            deliveries: piece.state.deliveries().saturating_sub(1),
            releaser: Releaser::WAIT,
        })?;
        work.finish().map(drop)
    }
}

/// Returns the ranges in which the lease holds the message and no other one, if it still does.
fn candidates(lease: &Lease, offset: Option<Offset>) -> Result<Vec<Range<Offset>>, CommandFailure> {
    match (offset, lease.record.held) {
        (None, 1) => Ok(lease.granted()),
        (None, held) => Err(invalid(format!(
            "the lease holds {held} messages; name one with OFFSET"
        ))),
        (Some(offset), _) if lease.was_granted(offset) => {
            let range = offset..offset + 1;
            Ok(vec![range])
        }
        (Some(offset), _) => Err(invalid(format!(
            "offset {offset} was never part of the lease"
        ))),
    }
}

/// An offset with its item, which is empty in a group without options.
type Found = Option<(Offset, Item)>;

/// Returns an offset in a range that a lease of a queue holds.
fn in_index(
    read: &dyn Read,
    (topic, group, partition): Place<'_>,
    lease: LeaseId,
    range: Range<Offset>,
) -> storage::Result<Found> {
    let items = keys::queues::part_prefix(topic, group, partition, Part::Item);
    for offset in range {
        let item: Option<Item> = record::load(read, &keys::queues::numbered(&items, offset))?;
        if let Some(item) = item.filter(|item| item.lease() == Some(lease)) {
            return Ok(Some((offset, item)));
        }
    }
    Ok(None)
}

/// Same as [`in_index`] for a group without options, whose segments start at `committed`.
fn in_segments(
    read: &dyn Read,
    (topic, group, partition): Place<'_>,
    lease: LeaseId,
    committed: Offset,
    range: Range<Offset>,
) -> storage::Result<Found> {
    if range.end <= committed {
        return Ok(None);
    }
    let key = |start| keys::topics::segment(topic, group, partition, start);
    let earlier = KeyRange::new(key(committed), key(range.end));
    for pair in read.scan(&earlier, Direction::Reverse) {
        let (key, stored) = pair?;
        let segment = Segment::decode(&key, &stored)?;
        if segment.end <= range.start {
            break;
        }
        if segment.state.lease() == Some(lease) {
            return Ok(Some((segment.start.max(range.start), Item::default())));
        }
    }
    Ok(None)
}
