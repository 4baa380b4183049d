//! Predicts the result of a claim. The leader proposes only claims that will grant messages. If
//! there are none to grant, it waits until the next lease or delay ends.

use std::collections::BTreeMap;

use storage::keys::{self, Kind};
use storage::{Direction, KeyRange, Read};
use types::ids::{LeaseTimeMs, PartitionId, TopicId};

use super::record::{self, Cursor};
use super::segment::Segment;
use super::{partition, queue};
use crate::Tail;
use crate::limits;

/// The predicted result of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// The group has no position in a requested partition. A claim is needed to set it.
    NoPosition,
    /// There are messages to grant.
    Ready,
    /// No existing message can be granted before this lease time, at which a lease or a delay ends.
    NotBefore(LeaseTimeMs),
    /// No message can be granted until the topic or the group changes.
    Nothing,
}

/// Predicts the result of a claim by `group` on `partition` at the lease time `lease_now`. Without
/// a `partition`, the claim is on any of the topic's `partitions`. Reads two records and a few keys
/// for each partition. Does not consider a pause of the group, which depends on the wall time.
pub fn demand(
    read: &dyn Read,
    topic: TopicId,
    partitions: u32,
    group: &str,
    partition: Option<PartitionId>,
    lease_now: LeaseTimeMs,
) -> storage::Result<Demand> {
    let Some(positions) = positions(read, topic, partitions, group, partition)? else {
        return Ok(Demand::NoPosition);
    };
    let allowed_from = match queue::options::options(read, topic, group)? {
        Some(options) => {
            let record = record::required(read, &keys::topics::group(topic, group))?;
            queue::allowance::allowed_from(&options, &record, lease_now)
        }
        None => Some(lease_now),
    };
    let Some(allowed_from) = allowed_from else {
        return Ok(Demand::Nothing);
    };
    let mut earliest = Demand::Nothing;
    for (partition, position) in positions {
        earliest = match (
            of_partition(read, topic, group, partition, &position, lease_now)?,
            earliest,
        ) {
            (Demand::Ready, _) if allowed_from > lease_now => {
                return Ok(Demand::NotBefore(allowed_from));
            }
            (Demand::Ready, _) => return Ok(Demand::Ready),
            (Demand::NotBefore(a), Demand::NotBefore(b)) => Demand::NotBefore(a.min(b)),
            (Demand::NotBefore(at), _) => Demand::NotBefore(at),
            (Demand::NoPosition | Demand::Nothing, other) => other,
        };
    }
    Ok(earliest)
}

/// Returns true if a queue has a ready message. [`Demand::Ready`] can also mean that a claim would
/// only tend a partition.
pub fn has_turn(read: &dyn Read, topic: TopicId, group: &str) -> storage::Result<bool> {
    let positions = positions(read, topic, 0, group, None)?.unwrap_or_default();
    Ok(positions
        .iter()
        .any(|(_, of)| queue::due::has_turn(&of.cursor)))
}

/// A group's cursor in a partition, and the offsets that the partition has.
pub struct PartitionView {
    pub cursor: Cursor,
    pub tail: Tail,
}

/// The group's cursors in the requested partitions, in ascending order. None if one of them is
/// missing.
pub fn positions(
    read: &dyn Read,
    topic: TopicId,
    partitions: u32,
    group: &str,
    partition: Option<PartitionId>,
) -> storage::Result<Option<Vec<(PartitionId, PartitionView)>>> {
    if let Some(one) = partition.or((partitions == 1).then_some(0)) {
        let cursor = record::load(read, &keys::topics::cursor(topic, group, one))?;
        let Some(cursor) = cursor else {
            return Ok(None);
        };
        let tail = Tail::load(read, topic, one)?;
        return Ok(Some(vec![(one, PartitionView { cursor, tail })]));
    }
    let mut tails = BTreeMap::new();
    let prefix = KeyRange::prefix(&keys::topics::tails_prefix(topic));
    for pair in read.scan(&prefix, Direction::Forward) {
        let (key, stored) = pair?;
        tails.insert(last_u32(&key)?, Tail::decode(&stored)?);
    }
    let mut found = Vec::new();
    let prefix = KeyRange::prefix(&keys::topics::group_prefix(Kind::Cursor, topic, group));
    for pair in read.scan(&prefix, Direction::Forward) {
        let (key, stored) = pair?;
        let partition = last_u32(&key)?;
        let cursor: Cursor = record::decode(&key, &stored)?;
        let tail = tails.get(&partition).copied().unwrap_or_default();
        found.push((partition, PartitionView { cursor, tail }));
    }
    let complete = u32::try_from(found.len()).is_ok_and(|count| count >= partitions);
    Ok(complete.then_some(found))
}

/// Predicts the result of a claim on one partition.
pub fn of_partition(
    read: &dyn Read,
    topic: TopicId,
    group: &str,
    partition: PartitionId,
    view: &PartitionView,
    now: LeaseTimeMs,
) -> storage::Result<Demand> {
    let PartitionView { cursor, tail } = view;
    if cursor.queue.is_some() {
        let place = (topic, group, partition);
        return Ok(
            match queue::due::claimable_at(read, place, cursor, *tail)? {
                Some(at) if at <= now => Demand::Ready,
                Some(at) => Demand::NotBefore(at),
                None => Demand::Nothing,
            },
        );
    }
    let has_fresh = cursor.next.max(tail.earliest) < tail.next;
    let below_floor = cursor.committed < tail.earliest;
    // A claim first frees the offsets of removed messages, and then checks the limit of open
    // offsets.
    if has_fresh && (cursor.room() > 0 || below_floor) {
        return Ok(Demand::Ready);
    }
    if cursor.open == 0 {
        return Ok(Demand::Nothing);
    }
    let deadlines = partition::all(Kind::Deadline, topic, group, partition);
    let mut scanned = 0;
    for pair in read
        .scan(&deadlines, Direction::Forward)
        .take(limits::CLAIM_SCAN_MAX)
    {
        let (key, _) = pair?;
        scanned += 1;
        let (at, start) = keys::topics::split_deadline(&key)
            .map_err(|e| record::corrupt(&key, &e.to_string()))?;
        if start < tail.earliest {
            let key = keys::topics::segment(topic, group, partition, start);
            let stored = read
                .get(&key)?
                .ok_or_else(|| record::corrupt(&key, "the segment of a deadline is missing"))?;
            if Segment::decode(&key, &stored)?.end <= tail.earliest {
                continue;
            }
        }
        return Ok(if at <= now {
            Demand::Ready
        } else {
            Demand::NotBefore(at)
        });
    }
    // The messages of all scanned segments were removed by retention. The next claim removes these
    // segments, so that others can be reached.
    Ok(if scanned == limits::CLAIM_SCAN_MAX {
        Demand::Ready
    } else {
        Demand::Nothing
    })
}

/// Returns the partition, which is at the end of the keys of tails and cursors.
fn last_u32(key: &[u8]) -> storage::Result<PartitionId> {
    key.last_chunk::<4>()
        .map(|bytes| u32::from_be_bytes(*bytes))
        .ok_or_else(|| record::corrupt(key, "the key has no partition"))
}
