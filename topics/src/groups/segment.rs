//! Segments: runs of offsets in the same state.

use std::ops::Range;

use storage::keys;
use types::ids::{LeaseTimeMs, Offset};

use super::lease_id::LeaseId;
use super::record::{self, SegmentKind, SegmentRecord};
use super::releaser::Releaser;

/// The state of the offsets in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentState {
    /// Held by a lease. The offsets can be granted again once the lease has expired.
    Leased {
        /// The lease.
        lease: LeaseId,
        /// Lease time at which the lease expires.
        expires: LeaseTimeMs,
        /// Number of deliveries, including the current one.
        deliveries: u32,
    },
    /// Not held by any lease.
    Ready {
        /// Lease time from which the offsets can be granted.
        not_before: LeaseTimeMs,
        /// Number of deliveries; 0 if every grant was released.
        deliveries: u32,
        /// The consumer that has released the offsets.
        releaser: Releaser,
    },
    /// Acknowledged.
    Done,
}

impl SegmentState {
    /// Lease time from which the offsets can be granted to a consumer. None if the offsets are
    /// done.
    pub fn claimable_at(self) -> Option<LeaseTimeMs> {
        match self {
            SegmentState::Leased { expires, .. } => Some(expires),
            SegmentState::Ready { not_before, .. } => Some(not_before),
            SegmentState::Done => None,
        }
    }

    /// Number of deliveries; 0 if the offsets are done.
    pub fn deliveries(self) -> u32 {
        match self {
            SegmentState::Leased { deliveries, .. } | SegmentState::Ready { deliveries, .. } => {
                deliveries
            }
            SegmentState::Done => 0,
        }
    }

    /// Returns true if the last delivery of the offsets has ended with a wait.
    pub fn has_waited(self) -> bool {
        matches!(self, SegmentState::Ready { releaser, .. } if releaser == Releaser::WAIT)
    }

    /// The lease that holds the offsets, if any.
    pub fn lease(self) -> Option<LeaseId> {
        match self {
            SegmentState::Leased { lease, .. } => Some(lease),
            SegmentState::Ready { .. } | SegmentState::Done => None,
        }
    }
}

/// The offsets from `start` to before `end`, all in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    /// The first offset.
    pub start: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// Their state.
    pub state: SegmentState,
}

impl Segment {
    /// Number of offsets.
    pub fn len(&self) -> u64 {
        self.end - self.start
    }

    /// Number of offsets that are not done.
    pub fn open(&self) -> u64 {
        if self.state == SegmentState::Done {
            0
        } else {
            self.len()
        }
    }

    /// Number of offsets that have a releaser.
    pub fn released(&self) -> u64 {
        match self.state {
            SegmentState::Ready { releaser, .. } if releaser != Releaser::ANYBODY => self.len(),
            _ => 0,
        }
    }

    pub fn decode(key: &[u8], stored: &[u8]) -> storage::Result<Segment> {
        let start =
            keys::topics::split_segment(key).map_err(|e| record::corrupt(key, &e.to_string()))?;
        let stored: SegmentRecord = record::decode(key, stored)?;
        let kind = SegmentKind::try_from(stored.kind)
            .map_err(|_| record::corrupt(key, "the segment has an unknown kind"))?;
        if stored.end <= start {
            return Err(record::corrupt(
                key,
                "the segment is empty or ends before its start",
            ));
        }
        let deliveries = stored.deliveries;
        let state = match kind {
            SegmentKind::Leased => SegmentState::Leased {
                lease: LeaseId {
                    index: stored.lease_index,
                    ordinal: stored.lease_ordinal,
                },
                expires: stored.claimable_at,
                deliveries,
            },
            SegmentKind::Ready => SegmentState::Ready {
                not_before: stored.claimable_at,
                deliveries,
                releaser: Releaser(stored.releaser),
            },
            SegmentKind::Done => SegmentState::Done,
        };
        Ok(Segment {
            start,
            end: stored.end,
            state,
        })
    }

    pub fn record(&self) -> SegmentRecord {
        let kind = match self.state {
            SegmentState::Leased { .. } => SegmentKind::Leased,
            SegmentState::Ready { .. } => SegmentKind::Ready,
            SegmentState::Done => SegmentKind::Done,
        };
        let lease = self.state.lease().unwrap_or_default();
        SegmentRecord {
            end: self.end,
            kind: kind.into(),
            deliveries: self.state.deliveries(),
            claimable_at: self.state.claimable_at().unwrap_or(0),
            lease_index: lease.index,
            lease_ordinal: lease.ordinal,
            releaser: match self.state {
                SegmentState::Ready { releaser, .. } => releaser.0,
                _ => 0,
            },
        }
    }
}

/// Changes the states of the offsets in the ranges `cuts`. Splits the segments at the ends of the
/// ranges, sets the result of `change` as the new state of each part inside, and joins adjacent
/// parts with equal states. Both lists must be ascending, and the ranges disjoint.
pub fn rewrite(
    segments: &[Segment],
    cuts: &[Range<Offset>],
    mut change: impl FnMut(&Segment) -> SegmentState,
) -> Vec<Segment> {
    let mut out: Vec<Segment> = Vec::with_capacity(segments.len() + 2);
    let mut cuts = cuts.iter().peekable();
    for segment in segments {
        let mut at = segment.start;
        while at < segment.end {
            while cuts.next_if(|cut| cut.end <= at).is_some() {}
            let (end, inside) = match cuts.peek() {
                Some(cut) if cut.start <= at => (cut.end.min(segment.end), true),
                Some(cut) => (cut.start.min(segment.end), false),
                None => (segment.end, false),
            };
            let mut piece = Segment {
                start: at,
                end,
                state: segment.state,
            };
            if inside {
                piece.state = change(&piece);
            }
            push_joined(&mut out, piece);
            at = end;
        }
    }
    out
}

fn push_joined(out: &mut Vec<Segment>, piece: Segment) {
    match out.last_mut() {
        Some(last) if last.end == piece.start && last.state == piece.state => last.end = piece.end,
        _ => out.push(piece),
    }
}

/// Largest distance between two ranges that are read with one scan, in offsets. Without this limit,
/// a change at both ends of a long partition would read all segments in between.
const WINDOW_GAP: u64 = 256;

/// Groups ranges that are close together, so that one read covers each group. The ranges must be
/// ascending and disjoint.
pub fn windows(ranges: &[Range<Offset>]) -> impl Iterator<Item = &[Range<Offset>]> {
    ranges.chunk_by(|a, b| b.start - a.end <= WINDOW_GAP)
}

/// Converts offsets into ranges. The offsets may be in any order and contain duplicates, but not
/// [`Offset::MAX`], which no half-open range can contain.
pub fn to_ranges(offsets: &[Offset]) -> Vec<Range<Offset>> {
    let mut sorted = offsets.to_vec();
    sorted.sort_unstable();
    sorted.dedup();
    sorted
        .chunk_by(|a, b| a.checked_add(1) == Some(*b))
        .filter_map(|run| Some(*run.first()?..run.last()?.saturating_add(1)))
        .collect()
}

#[cfg(test)]
#[expect(
    clippy::single_range_in_vec_init,
    reason = "these lists contain one range"
)]
mod tests {
    use super::*;

    fn ready(start: Offset, end: Offset, not_before: LeaseTimeMs) -> Segment {
        Segment {
            start,
            end,
            state: SegmentState::Ready {
                not_before,
                deliveries: 1,
                releaser: Releaser::ANYBODY,
            },
        }
    }

    fn done(start: Offset, end: Offset) -> Segment {
        Segment {
            start,
            end,
            state: SegmentState::Done,
        }
    }

    #[test]
    fn a_change_inside_a_segment_splits_it_in_three() {
        let out = rewrite(&[ready(0, 10, 7)], &[3..5], |_| SegmentState::Done);
        assert_eq!(out, [ready(0, 3, 7), done(3, 5), ready(5, 10, 7)]);
    }

    #[test]
    fn adjacent_segments_with_equal_states_are_joined() {
        let segments = [done(0, 2), ready(2, 4, 7), done(4, 6), ready(6, 8, 9)];
        assert_eq!(
            rewrite(&segments, &[2..4], |_| SegmentState::Done),
            [done(0, 6), ready(6, 8, 9)]
        );
        assert_eq!(
            rewrite(&segments, &[0..8], |_| SegmentState::Done),
            [done(0, 8)]
        );
    }

    #[test]
    fn a_changed_range_can_span_several_segments_or_none() {
        let segments = [ready(5, 8, 1), ready(8, 10, 2)];
        let out = rewrite(&segments, &[0..2, 7..9, 20..30], |_| SegmentState::Done);
        assert_eq!(out, [ready(5, 7, 1), done(7, 9), ready(9, 10, 2)]);
    }

    #[test]
    fn offsets_become_ranges_and_close_ranges_share_a_window() {
        let ranges = to_ranges(&[9, 3, 4, 3, 5, 1_000]);
        assert_eq!(ranges, [3..6, 9..10, 1_000..1_001]);
        let windows: Vec<_> = windows(&ranges).collect();
        assert_eq!(windows, [&[3..6, 9..10][..], &[1_000..1_001][..]]);
    }
}
