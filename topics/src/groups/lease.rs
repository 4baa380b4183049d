//! Finds the lease of a command, and the offsets that it holds.

use std::ops::Range;

use storage::keys::Kind;
use storage::{Batch, Direction, KeyRange, Read, keys};
use types::ids::{LeaseTimeMs, Offset, TopicId};
use types::limits::ACK_OFFSETS_MAX;

use super::failure::{CommandFailure, invalid, lease_lost};
use super::lease_id::LeaseId;
use super::partition::GroupPartition;
use super::record::{self, LeaseRecord};
use super::segment::{SegmentState, to_ranges, windows};
use crate::ApplyContext;
use crate::limits;

/// A lease. After all of its offsets are acknowledged, its record is kept for `LEASE_DONE_KEEP_MS`,
/// so that a client can repeat the acknowledgement.
pub struct Lease {
    /// Id of the lease.
    pub id: LeaseId,
    /// The stored record.
    pub record: LeaseRecord,
}

impl Lease {
    /// Finds a lease by the text form of its id.
    ///
    /// # Refusals
    /// `INVALID_INPUT` for an invalid id. `LEASE_LOST` if the lease does not exist any more,
    /// because its offsets were returned, released, granted to another consumer or acknowledged
    /// some time ago, or because the group was reset.
    pub fn find(
        read: &dyn Read,
        topic: TopicId,
        group: &str,
        text: &str,
    ) -> Result<Lease, CommandFailure> {
        let id = LeaseId::parse(text).ok_or_else(|| invalid("invalid lease id"))?;
        let record = record::load(read, &keys::topics::lease(topic, group, text))?;
        record
            .map(|record| Lease { id, record })
            .ok_or_else(holds_nothing)
    }

    /// Opens the group's partition that the lease belongs to.
    pub fn open<'b>(
        &self,
        batch: &'b mut Batch,
        at: ApplyContext,
        topic: TopicId,
        group: &'b str,
    ) -> storage::Result<GroupPartition<'b>> {
        let partition = self.record.partition;
        GroupPartition::open(batch, at, topic, group, partition)?.ok_or_else(|| {
            let key = keys::topics::cursor(topic, group, partition);
            record::corrupt(&key, "a lease holds offsets, but the group has no position")
        })
    }

    /// Returns true if the lease has not expired.
    pub fn is_live(&self, now: LeaseTimeMs) -> bool {
        now < self.record.expires
    }

    /// All offsets that the lease was granted, as ranges.
    pub fn granted(&self) -> Vec<Range<Offset>> {
        self.record
            .granted
            .iter()
            .map(|range| range.start..range.end)
            .collect()
    }

    /// Returns true if the lease was granted this offset.
    pub fn was_granted(&self, offset: Offset) -> bool {
        let granted = &self.record.granted;
        let at = granted.partition_point(|range| range.end <= offset);
        granted.get(at).is_some_and(|range| range.start <= offset)
    }
}

/// The offsets of a lease that a command selects.
#[derive(Default)]
pub struct Selection<'a> {
    /// The offsets. Empty for all offsets that the lease holds.
    pub offsets: &'a [Offset],
    /// True in a transaction: the lease must still hold every selected offset.
    pub strict: bool,
    /// True if offsets are accepted that the lease's own consumer has already acknowledged.
    pub accept_done: bool,
}

/// Returns the selected offsets that the lease holds, as ranges.
///
/// # Refusals
/// `INVALID_INPUT` for an offset that the lease was never granted. `LEASE_LOST` if the lease no
/// longer holds a selected offset. A selection without offsets is refused with `LEASE_LOST` if the
/// lease holds no offsets, and in a transaction also if another consumer got some of them. Outside
/// of transactions, offsets that were already acknowledged are accepted if `accept_done` is set.
pub fn held_by(
    work: &impl HoldsLeases,
    lease: &Lease,
    selection: &Selection<'_>,
) -> Result<Vec<Range<Offset>>, CommandFailure> {
    let Selection {
        offsets,
        strict,
        accept_done,
    } = *selection;
    if offsets.len() > ACK_OFFSETS_MAX {
        let max = ACK_OFFSETS_MAX;
        return Err(invalid(format!("a request can name at most {max} offsets")));
    }
    if offsets.is_empty() {
        if strict && lease.record.lost {
            return Err(lease_lost(
                "some messages of the lease were granted to another consumer",
            ));
        }
        let found = work.find_offsets(lease.id, &lease.granted())?;
        let done_before = accept_done && !strict && found.lost == 0;
        if lease.record.held == 0 && !done_before {
            return Err(holds_nothing());
        }
        return Ok(found.held);
    }
    // Check the offsets before they become half-open ranges, which cannot contain [`Offset::MAX`].
    if !offsets.iter().all(|offset| lease.was_granted(*offset)) {
        return Err(invalid(
            "some of these offsets were never part of the lease",
        ));
    }
    let selected = to_ranges(offsets);
    let found = work.find_offsets(lease.id, &selected)?;
    let accept_done = accept_done && !strict && !lease.record.lost;
    if found.lost > 0 || (found.done > 0 && !accept_done) {
        return Err(lease_lost(
            "the lease no longer holds some of these offsets",
        ));
    }
    Ok(found.held)
}

fn holds_nothing() -> CommandFailure {
    lease_lost(
        "the lease holds no messages: they were acknowledged, returned or granted to another \
         consumer, or the group was reset",
    )
}

/// Removes the records of leases whose offsets were all acknowledged more than
/// `LEASE_DONE_KEEP_MS` ago. Removes at most [`limits::LEASE_DONE_SWEEP_MAX`].
pub fn remove_expired_done(
    batch: &mut Batch,
    topic: TopicId,
    group: &str,
    now: LeaseTimeMs,
) -> storage::Result<()> {
    let ends = KeyRange::prefix(&keys::topics::group_prefix(Kind::LeaseEnd, topic, group));
    let oldest: Vec<_> = batch
        .scan(&ends, Direction::Forward)
        .take(limits::LEASE_DONE_SWEEP_MAX)
        .collect::<storage::Result<_>>()?;
    for (key, _) in oldest {
        let (at, lease) = keys::topics::split_lease_end(topic, group, &key)
            .map_err(|e| record::corrupt(&key, &e.to_string()))?;
        if at > now {
            break;
        }
        batch.delete(keys::topics::lease(topic, group, &lease));
        batch.delete(key);
    }
    Ok(())
}

/// The current states of offsets that a lease was granted.
#[derive(Default)]
pub struct LeasedOffsets {
    /// The offsets that the lease still holds.
    pub held: Vec<Range<Offset>>,
    /// Number of offsets that are done.
    pub done: u64,
    /// Number of offsets that are open but no longer held by the lease.
    pub lost: u64,
}

/// A group's partition, which knows the offsets that its leases hold.
pub trait HoldsLeases {
    /// Returns the current states of offsets that a lease was granted.
    fn find_offsets(
        &self,
        lease: LeaseId,
        ranges: &[Range<Offset>],
    ) -> storage::Result<LeasedOffsets>;
}

impl HoldsLeases for GroupPartition<'_> {
    fn find_offsets(
        &self,
        lease: LeaseId,
        ranges: &[Range<Offset>],
    ) -> storage::Result<LeasedOffsets> {
        find_in_segments(self, lease, ranges)
    }
}

fn find_in_segments(
    work: &GroupPartition<'_>,
    lease: LeaseId,
    ranges: &[Range<Offset>],
) -> storage::Result<LeasedOffsets> {
    let mut found = LeasedOffsets::default();
    for window in windows(ranges) {
        let (Some(first), Some(last)) = (window.first(), window.last()) else {
            continue;
        };
        let segments = work.segments(&(first.start..last.end))?;
        for range in window {
            // An offset without a segment is below the committed position, so it is done. The only
            // exception is a released offset that is fresh again.
            let mut without_segment = range.end - range.start;
            let first = segments.partition_point(|segment| segment.end <= range.start);
            for segment in &segments[first..] {
                let common = segment.start.max(range.start)..segment.end.min(range.end);
                if common.is_empty() {
                    break;
                }
                let count = common.end - common.start;
                without_segment -= count;
                match segment.state {
                    SegmentState::Leased { lease: holder, .. } if holder == lease => {
                        found.held.push(common);
                    }
                    SegmentState::Leased { .. } | SegmentState::Ready { .. } => found.lost += count,
                    SegmentState::Done => found.done += count,
                }
            }
            if range.end <= work.cursor().next {
                found.done += without_segment;
            } else {
                found.lost += without_segment;
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::super::record::RangeRecord;
    use super::*;

    #[test]
    fn only_granted_offsets_belong_to_a_lease() {
        let granted = [(2, 5), (5, 7), (9, 10)]
            .into_iter()
            .map(|(start, end)| RangeRecord { start, end })
            .collect();
        let lease = Lease {
            id: LeaseId::default(),
            record: LeaseRecord {
                granted,
                ..LeaseRecord::default()
            },
        };
        let found: Vec<Offset> = (0..12).filter(|o| lease.was_granted(*o)).collect();
        assert_eq!(found, [2, 3, 4, 5, 6, 9]);
        assert!(!lease.was_granted(Offset::MAX));
    }
}
