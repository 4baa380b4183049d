//! The rules of groups, their cursors and leases, and of the interval map ([`crate::check`]).

use std::ops::Range;

use storage::check::{Fields, under, violation};
use storage::keys::{Kind, topics as keys};
use storage::{Direction, KeyRange, Result, ensure};
use types::ids::Offset;

use super::history::check as history;
use super::lease::Lease;
use super::lease_id::LeaseId;
use super::queue::check as queue;
use super::queue::options::options;
use super::queue::records::{Place, Status};
use super::record::{self, Cursor, Group, LeaseRecord};
use super::segment::{Segment, SegmentState};
use super::steps::check as steps;
use crate::Tail;
use crate::check::state::State;

pub(crate) fn group(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, name) = (fields.u32()?, fields.name()?);
    let (group, partitions): (Group, _) = (record::decode(key, stored)?, state.partitions(topic)?);
    let all = |kind| under(state.read, &keys::group_prefix(kind, topic, &name));
    let (mut cursors, mut leased) = (0, 0);
    for pair in all(Kind::Cursor) {
        let (key, stored) = pair?;
        let cursor: Cursor = record::decode(&key, &stored)?;
        cursors += 1;
        leased += cursor.queue.map_or(0, |summary| summary.leased);
    }
    ensure!(
        cursors > 0 && (cursors == partitions || !group.complete),
        "group {name:?} has positions in only {cursors} of {partitions} partitions"
    );
    let turn = group.next_partition;
    ensure!(
        turn < partitions,
        "group {name:?} continues at partition {turn}"
    );
    ensure!(
        group.leased == leased,
        "group {name:?} counts {} leased messages, but its partitions have {leased}",
        group.leased
    );
    history::counted(state, (topic, &name), &group.history.unwrap_or_default())?;
    let mut done = 0;
    for pair in all(Kind::Lease) {
        let (key, stored) = pair?;
        done += usize::from(record::decode::<LeaseRecord>(&key, &stored)?.held == 0);
    }
    let ends = all(Kind::LeaseEnd).try_fold(0, |ends, pair| pair.map(|_| ends + 1))?;
    ensure!(
        done == ends,
        "group {name:?} has {done} leases without offsets, but {ends} times to remove one"
    );
    Ok(())
}

pub(crate) fn cursor(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    state.partition(topic, partition)?;
    let exists = state.has(&keys::group(topic, &group))?;
    ensure!(exists, "group {group:?} does not exist");
    let cursor: Cursor = record::decode(key, stored)?;
    let (committed, next) = (cursor.committed, cursor.next);
    let end = Tail::load(state.read, topic, partition)?.next;
    ensure!(
        committed <= next && next <= end,
        "group {group:?} is at {committed}..{next}, and the partition ends at {end}"
    );
    let place = (topic, group.as_str(), partition);
    steps::counted(state, place, &cursor)?;
    match (options(state.read, topic, &group)?, cursor.queue) {
        (None, None) => cover(state, place, &cursor),
        (Some(_), Some(_)) => queue::summary(state, place, &cursor),
        (Some(_), None) => Err(violation(format!("group {group:?} has no index"))),
        (None, Some(_)) => Err(violation(format!("group {group:?} has lost its options"))),
    }
}

/// The segments cover exactly the offsets from `committed` to `next`, as the cursor counts them.
fn cover(state: &State<'_>, (topic, group, partition): Place<'_>, cursor: &Cursor) -> Result<()> {
    let (mut at, mut open, mut released) = (cursor.committed, 0, 0);
    // The offsets below `committed` are done.
    let mut follows_done = true;
    let segments = keys::group_partition_prefix(Kind::Segment, topic, group, partition);
    for pair in under(state.read, &segments) {
        let (key, stored) = pair?;
        let segment = Segment::decode(&key, &stored)?;
        ensure!(segment.start == at, "no segment starts at offset {at}");
        let is_done = segment.state == SegmentState::Done;
        let is_joined = !(is_done && follows_done);
        ensure!(
            is_joined,
            "the done offsets before and from {at} are not joined"
        );
        (at, follows_done) = (segment.end, is_done);
        open += segment.open();
        released += segment.released();
    }
    let (found, counted) = (
        (at, open, released),
        (cursor.next, cursor.open, cursor.released),
    );
    ensure!(
        found == counted,
        "its end, open and released offsets are {counted:?}, but the segments have {found:?}"
    );
    Ok(())
}

pub(crate) fn segment(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let place = (topic, group.as_str(), partition);
    let has_index = queue::cursor_at(state, place)?.queue.is_some();
    ensure!(!has_index, "group {group:?} has an index and segments");
    let segment = Segment::decode(key, stored)?;
    if let Some(at) = segment.state.claimable_at() {
        let deadline = keys::deadline(topic, &group, partition, at, segment.start);
        ensure!(state.has(&deadline)?, "the segment has no deadline");
    }
    match segment.state {
        SegmentState::Leased { lease, expires, .. } => {
            let offsets = segment.start..segment.end;
            queue::held_by(state, place, lease, offsets, Some(expires))
        }
        SegmentState::Ready { .. } | SegmentState::Done => Ok(()),
    }
}

pub(crate) fn deadline(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let (place, at, offset) = ((topic, &*group, partition), fields.u64()?, fields.u64()?);
    if queue::cursor_at(state, place)?.queue.is_some() {
        return queue::waits_until(state, place, offset, Status::Leased, at);
    }
    let key = keys::segment(topic, &group, partition, offset);
    let segment = state.read.get(&key)?;
    let segment = segment.map(|stored| Segment::decode(&key, &stored));
    let time = segment.transpose()?.and_then(|of| of.state.claimable_at());
    ensure!(
        time == Some(at),
        "no segment at offset {offset} has this deadline"
    );
    Ok(())
}

pub(crate) fn lease(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, text) = (fields.u32()?, fields.name()?, fields.name()?);
    let lease = Lease {
        id: LeaseId::parse(&text).ok_or_else(|| violation("the key has no lease id"))?,
        record: record::decode(key, stored)?,
    };
    let place = (topic, group.as_str(), lease.record.partition);
    let has_index = queue::cursor_at(state, place)?.queue.is_some();
    let (mut held, mut end) = (0, 0);
    for granted in lease.granted() {
        let ascends = end <= granted.start && granted.start < granted.end;
        ensure!(ascends, "the offsets of lease {text} are out of order");
        end = granted.end;
        held += match has_index {
            true => queue::count_held(state, place, lease.id, granted)?,
            false => count_held(state, place, lease.id, granted)?,
        };
    }
    let counted = lease.record.held;
    ensure!(
        held == counted,
        "lease {text} counts {counted} offsets, but holds {held}"
    );
    Ok(())
}

/// Returns the number of offsets in the segments of a lease that start in a range.
fn count_held(
    state: &State<'_>,
    (topic, group, partition): Place<'_>,
    lease: LeaseId,
    starts: Range<Offset>,
) -> Result<u64> {
    let key = |start| keys::segment(topic, group, partition, start);
    let (range, mut held) = (KeyRange::new(key(starts.start), key(starts.end)), 0);
    for pair in state.read.scan(&range, Direction::Forward) {
        let (key, stored) = pair?;
        let segment = Segment::decode(&key, &stored)?;
        if segment.state.lease() == Some(lease) {
            held += segment.len();
        }
    }
    Ok(held)
}

pub(crate) fn lease_end(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, _, id) = (fields.u32()?, fields.name()?, fields.u64()?, fields.name()?);
    let lease: Option<LeaseRecord> = record::load(state.read, &keys::lease(topic, &group, &id))?;
    let is_done = lease.is_some_and(|lease| lease.held == 0 && !lease.lost);
    ensure!(is_done, "lease {id} is missing, or not fully acknowledged");
    Ok(())
}
