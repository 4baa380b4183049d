//! Finds the time at which a queue's partition has work.

use storage::keys::{self, Kind};
use storage::{Direction, KeyRange, Read};
use types::ids::{LeaseTimeMs, Offset};

use super::records::Place;
use crate::Tail;
use crate::groups::partition;
use crate::groups::record::{self, Cursor};
use crate::limits::GROUP_IN_FLIGHT_MAX;

/// Returns true if the partition has a message to grant.
pub fn has_turn(cursor: &Cursor) -> bool {
    (cursor.queue).is_some_and(|of| of.first_turn().is_some() && of.leased < GROUP_IN_FLIGHT_MAX)
}

/// Returns the lease time from which a claim would grant messages or tend the partition.
pub fn claimable_at(
    read: &dyn Read,
    place: Place<'_>,
    cursor: &Cursor,
    tail: Tail,
) -> storage::Result<Option<LeaseTimeMs>> {
    if has_turn(cursor) {
        return Ok(Some(0));
    }
    tending_at(read, place, cursor, tail)
}

/// Returns the lease time from which the partition has to be tended.
pub fn tending_at(
    read: &dyn Read,
    place: Place<'_>,
    cursor: &Cursor,
    tail: Tail,
) -> storage::Result<Option<LeaseTimeMs>> {
    let summary = cursor.queue.unwrap_or_default();
    let has_removed = summary.trimmed.max(cursor.committed) < tail.earliest;
    if cursor.next < tail.next || has_removed {
        return Ok(Some(0));
    }
    let delay = (summary.delayed > 0).then_some(summary.first_delay);
    let lease = match summary.leased {
        0 => None,
        _ => leased(read, place, 1)?.pop().map(|(at, _)| at),
    };
    Ok(delay.into_iter().chain(lease).min())
}

/// Returns at most `max` leased offsets with the ends of their leases, the earliest end first.
pub fn leased(
    read: &dyn Read,
    (topic, group, partition): Place<'_>,
    max: usize,
) -> storage::Result<Vec<(LeaseTimeMs, Offset)>> {
    let all = partition::all(Kind::Deadline, topic, group, partition);
    timers(read, &all).take(max).collect()
}

/// Returns the times and offsets in a range of deadlines or delays.
pub fn timers<'a>(
    read: &'a dyn Read,
    range: &KeyRange,
) -> impl Iterator<Item = storage::Result<(LeaseTimeMs, Offset)>> + use<'a> {
    read.scan(range, Direction::Forward).map(|pair| {
        let (key, _) = pair?;
        keys::topics::split_deadline(&key).map_err(|e| record::corrupt(&key, &e.to_string()))
    })
}
