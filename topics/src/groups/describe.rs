//! Reads the positions of groups, for system tables, the CLI and metrics.

use std::collections::BTreeSet;

use storage::keys::{self, Kind};
use storage::{Direction, KeyRange, Read};
use types::ids::{LeaseTimeMs, Offset, PartitionId, TopicId, WallTimeUs};

use super::missed;
use super::queue::records::Summary;
use super::record::{self, Cursor, LeaseRecord};
use super::segment::Segment;
use crate::{Tail, fetch};

/// The position of a group in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPosition {
    /// The topic.
    pub topic_id: TopicId,
    /// The group.
    pub group: String,
    /// The partition.
    pub partition: PartitionId,
    /// The first offset that is not done.
    pub committed: Offset,
    /// The first offset that was never granted, or that is not in the group's index.
    pub next: Offset,
    /// Number of offsets from `committed` to before `next` that are not done.
    pub in_flight: u64,
    /// Time of the last change of `committed`, in µs since 1970.
    pub updated_at: WallTimeUs,
    /// The counters of the partition.
    pub report: GroupReport,
}

/// The counters of a group's partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupReport {
    /// Number of leased messages.
    pub leased: u64,
    /// Number of deliveries of messages that had been delivered before.
    pub redelivered: u64,
    /// Number of messages that were moved to a dead-letter topic.
    pub dead_lettered: u64,
    /// The part of [`GroupPosition::dropped`] that the group has stored.
    pub dropped: u64,
    /// Number of the unfinished messages of which the group has a copy.
    pub copies: u64,
    /// Number of those that its index has yet to reach.
    copies_ahead: u64,
    /// See [`Cursor::copies_end`].
    copies_end: Offset,
    /// For a group with options, a lease time before which none of its delays ends.
    pub first_delay: Option<LeaseTimeMs>,
}

impl GroupPosition {
    /// Number of existing messages that are not done.
    pub fn lag(&self, tail: Tail) -> u64 {
        let fresh = tail.next.saturating_sub(self.next.max(tail.earliest));
        let kept = tail.next.saturating_sub(self.committed.max(tail.earliest));
        // Some messages in flight may have been removed by retention. Do not count them.
        (self.in_flight + self.report.copies_ahead + fresh).min(kept + self.report.copies)
    }

    /// Returns the number of messages that were given up without a dead-letter topic, or removed
    /// before they were done.
    pub fn dropped(&self, read: &dyn Read, tail: Tail) -> storage::Result<u64> {
        let place = (self.topic_id, self.group.as_str(), self.partition);
        let window = self.committed..self.next.max(self.report.copies_end);
        Ok(self.report.dropped + missed::uncounted(read, place, window, tail.earliest, false)?)
    }

    /// Returns the age at `now` of the oldest message that is not done, in ms.
    pub fn oldest_waiting_ms(
        &self,
        read: &dyn Read,
        tail: Tail,
        now: WallTimeUs,
    ) -> storage::Result<Option<u64>> {
        if self.lag(tail) == 0 {
            return Ok(None);
        }
        for offset in [self.committed, tail.earliest] {
            let group = (self.topic_id, self.group.as_str());
            if let Some(oldest) = fetch::fetch_one(read, group, self.partition, offset)? {
                let age_us = now.saturating_sub(oldest.message()?.wall_time);
                return Ok(Some(u64::try_from(age_us / 1_000).unwrap_or(0)));
            }
        }
        Ok(None)
    }
}

/// The positions of all groups, or of the groups of one topic, ordered by topic, group and
/// partition.
pub fn positions<'a>(
    read: &'a dyn Read,
    topic: Option<TopicId>,
) -> impl Iterator<Item = storage::Result<GroupPosition>> + 'a {
    let prefix = topic.map_or_else(
        || Kind::Cursor.prefix(),
        |topic| keys::topics::topic_prefix(Kind::Cursor, topic),
    );
    read.scan(&KeyRange::prefix(&prefix), Direction::Forward)
        .map(|pair| {
            let (key, stored) = pair?;
            let (topic_id, group, partition) = keys::topics::split_cursor(&key)
                .map_err(|e| record::corrupt(&key, &e.to_string()))?;
            let cursor: Cursor = record::decode(&key, &stored)?;
            Ok(described(topic_id, group, partition, &cursor))
        })
}

/// Counts the leases of all groups that hold at least one message. Reads at most `max` segments and
/// `max` leases, so the result may be too low.
pub fn leases(read: &dyn Read, max: usize) -> storage::Result<usize> {
    let all = KeyRange::prefix(&Kind::Segment.prefix());
    let mut leases = BTreeSet::new();
    for pair in read.scan(&all, Direction::Forward).take(max) {
        let (key, stored) = pair?;
        leases.extend(Segment::decode(&key, &stored)?.state.lease());
    }
    let mut count = leases.len();
    let mut left = max;
    for pair in read.scan(&KeyRange::prefix(&Kind::Queue.prefix()), Direction::Forward) {
        let (key, _) = pair?;
        let (topic, group) =
            keys::queues::split_options(&key).map_err(|e| record::corrupt(&key, &e.to_string()))?;
        let own = KeyRange::prefix(&keys::topics::group_prefix(Kind::Lease, topic, &group));
        for pair in read.scan(&own, Direction::Reverse).take(left) {
            let (key, stored) = pair?;
            count += usize::from(record::decode::<LeaseRecord>(&key, &stored)?.held > 0);
            left -= 1;
        }
    }
    Ok(count)
}

/// The position of one group in one partition, if it has one.
pub fn position(
    read: &dyn Read,
    topic: TopicId,
    group: &str,
    partition: PartitionId,
) -> storage::Result<Option<GroupPosition>> {
    let cursor: Option<Cursor> =
        record::load(read, &keys::topics::cursor(topic, group, partition))?;
    Ok(cursor.map(|cursor| described(topic, group.to_owned(), partition, &cursor)))
}

fn described(
    topic_id: TopicId,
    group: String,
    partition: PartitionId,
    cursor: &Cursor,
) -> GroupPosition {
    GroupPosition {
        topic_id,
        group,
        partition,
        committed: cursor.committed,
        next: cursor.next,
        in_flight: cursor.open,
        updated_at: cursor.updated_at,
        report: GroupReport {
            leased: match cursor.queue {
                Some(Summary { leased, .. }) => leased,
                None => cursor.open.saturating_sub(cursor.released),
            },
            redelivered: cursor.redelivered,
            dead_lettered: cursor.dead_lettered,
            dropped: cursor.dropped,
            copies: cursor.queue.map_or(0, |summary| summary.copies) + cursor.copies_ahead(),
            copies_ahead: cursor.copies_ahead(),
            copies_end: cursor.copies_end,
            first_delay: cursor
                .queue
                .filter(|summary| summary.delayed > 0)
                .map(|summary| summary.first_delay),
        },
    }
}
