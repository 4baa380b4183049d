//! The history of a group's deliveries. `docs/adr/0062-history.md` has the reasons.

use prost::Message;

use crate::children::{DeadLetterPlace, JobPlace};
use crate::histogram::Distribution;
use crate::ids::{Offset, PartitionId, WallTimeUs};
use crate::steps::StepState;

/// The bounds of the buckets of [`Timings`], in µs. Their counts are on disks, so they must never
/// change.
pub const TIMING_BOUNDS_US: &[u64] = &[
    10_000,
    25_000,
    100_000,
    250_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    30_000_000,
    60_000_000,
    300_000_000,
    1_800_000_000,
];

/// One attempt at a message, or the cancel of a message that no consumer had.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Delivery {
    /// The partition of the message.
    #[prost(uint32, tag = "1")]
    pub partition: PartitionId,
    /// Its offset.
    #[prost(uint64, tag = "2")]
    pub offset: Offset,
    /// Its owner, or else its writer, or empty.
    #[prost(string, tag = "3")]
    pub user: String,
    /// Its key.
    #[prost(string, tag = "4")]
    pub key: String,
    /// The number of the attempt that its consumer has got. 0 if there was no lease.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    /// The id of the consumer, or empty.
    #[prost(string, tag = "6")]
    pub worker: String,
    /// The time of the append, of REDRIVE, or at which the last delay or wait has ended.
    #[prost(int64, tag = "7")]
    pub queued_at: WallTimeUs,
    /// The time of the claim, if there was one.
    #[prost(int64, optional, tag = "8")]
    pub leased_at: Option<WallTimeUs>,
    /// The time at which it got its outcome.
    #[prost(int64, optional, tag = "9")]
    pub ended_at: Option<WallTimeUs>,
    /// The outcome.
    #[prost(enumeration = "DeliveryOutcome", tag = "10")]
    pub outcome: i32,
    /// The reason of a failure, or empty.
    #[prost(string, tag = "11")]
    pub error: String,
    /// The first steps and waits that the attempt has stored, in order.
    #[prost(message, repeated, tag = "12")]
    pub steps: Vec<StepTime>,
    /// Number of further ones.
    #[prost(uint32, tag = "13")]
    pub steps_omitted: u32,
    /// The `traceparent` of the write that has created the message, or empty.
    #[prost(string, tag = "14")]
    pub traceparent: String,
    /// The dead letter that the message has become.
    #[prost(message, optional, tag = "15")]
    pub dead_letter: Option<DeadLetterPlace>,
    /// The time at which REDRIVE has returned that dead letter.
    #[prost(int64, optional, tag = "16")]
    pub redriven_at: Option<WallTimeUs>,
    /// The parent, if the message is a child.
    #[prost(message, optional, tag = "17")]
    pub parent: Option<JobPlace>,
}

impl Delivery {
    /// The time at which the record was created, from which its age counts.
    pub fn recorded_at(&self) -> WallTimeUs {
        self.leased_at.or(self.ended_at).unwrap_or_default()
    }
}

/// The ways in which a [`Delivery`] ends. The numbers are on disks and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum DeliveryOutcome {
    /// It has not ended.
    Running = 0,
    /// The consumer has acknowledged the message.
    Done = 1,
    /// The consumer has returned the message as failed, and the group tries again.
    Failed = 2,
    /// The lease has expired, and the group tries again.
    Expired = 3,
    /// The job has begun a wait or a sleep.
    Waiting = 4,
    /// The lease has ended without a failure.
    Released = 5,
    /// A cancel has ended the message.
    Cancelled = 6,
    /// The attempt has failed, and the message has become a dead letter.
    DeadLetter = 7,
    /// The attempt has failed, and the group has given up without a dead letter.
    Dropped = 8,
}

impl DeliveryOutcome {
    /// The value of the column `outcome`.
    pub fn as_str(self) -> Option<&'static str> {
        Some(match self {
            DeliveryOutcome::Running => return None,
            DeliveryOutcome::Done => "done",
            DeliveryOutcome::Failed => "failed",
            DeliveryOutcome::Expired => "expired",
            DeliveryOutcome::Waiting => "waiting",
            DeliveryOutcome::Released => "released",
            DeliveryOutcome::Cancelled => "cancelled",
            DeliveryOutcome::DeadLetter => "dead_letter",
            DeliveryOutcome::Dropped => "dropped",
        })
    }
}

/// The moment at which a step or a wait got a state.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StepTime {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The state.
    #[prost(enumeration = "StepState", tag = "2")]
    pub state: i32,
    /// The time at which it got the state, or at which its signal was sent.
    #[prost(int64, tag = "3")]
    pub at: WallTimeUs,
    /// The child, if the step has spawned one.
    #[prost(message, optional, tag = "4")]
    pub child: Option<JobPlace>,
    /// The note of a step, or empty.
    #[prost(string, tag = "5")]
    pub note: String,
}

/// A stored histogram of durations, with the buckets of [`TIMING_BOUNDS_US`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Timings {
    /// The counts of the first buckets. Those of the others are 0.
    #[prost(uint64, repeated, tag = "1")]
    pub counts: Vec<u64>,
    /// The sum of all durations, in µs.
    #[prost(uint64, tag = "2")]
    pub sum_us: u64,
}

impl Timings {
    /// Counts the duration between two times, which is 0 if the end is earlier.
    pub fn add(&mut self, from: WallTimeUs, to: WallTimeUs) {
        let us = u64::try_from(to.saturating_sub(from)).unwrap_or(0);
        let bucket = TIMING_BOUNDS_US.partition_point(|bound| *bound < us);
        self.counts.resize(self.counts.len().max(bucket + 1), 0);
        self.counts[bucket] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }

    /// Returns the counts of all buckets, in µs.
    pub fn distribution(&self) -> Distribution {
        let mut counts = self.counts.clone();
        counts.resize(TIMING_BOUNDS_US.len() + 1, 0);
        Distribution {
            bounds: TIMING_BOUNDS_US,
            counts,
            sum: self.sum_us,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_delivery_are_frozen() {
        let delivery = Delivery {
            partition: 1,
            offset: 2,
            user: "u".to_owned(),
            key: "k".to_owned(),
            attempt: 5,
            worker: "w".to_owned(),
            queued_at: 7,
            leased_at: Some(8),
            ended_at: Some(9),
            outcome: DeliveryOutcome::DeadLetter.into(),
            error: "x".to_owned(),
            steps: vec![StepTime {
                name: "s".to_owned(),
                state: StepState::Waiting.into(),
                at: 4,
                child: None,
                note: "n".to_owned(),
            }],
            steps_omitted: 13,
            traceparent: "t".to_owned(),
            dead_letter: Some(DeadLetterPlace {
                topic_id: 1,
                partition: 2,
                offset: 3,
            }),
            redriven_at: Some(16),
            parent: None,
        };
        let frozen = b"\x08\x01\x10\x02\x1a\x01u\x22\x01k\x28\x05\x32\x01w\x38\x07\x40\x08\x48\x09\
                       \x50\x07\x5a\x01x\x62\x0a\x0a\x01s\x10\x03\x18\x04\x2a\x01n\x68\x0d\x72\x01t\
                       \x7a\x06\x08\x01\x10\x02\x18\x03\x80\x01\x10";
        assert_eq!(delivery.encode_to_vec(), frozen);
        let name = |number| DeliveryOutcome::try_from(number).ok()?.as_str();
        let names: Vec<_> = (0..10).filter_map(name).collect();
        let frozen = "done failed expired waiting released cancelled dead_letter dropped";
        assert_eq!(names.join(" "), frozen);
    }

    #[test]
    fn a_duration_counts_in_the_first_bucket_that_holds_it() {
        let mut timings = Timings::default();
        for end in [-5, 10_000, 10_001, 7_200_000_000] {
            timings.add(0, end);
        }
        let Distribution { counts, sum, .. } = timings.distribution();
        assert_eq!(counts, [2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(sum, 7_200_020_001);
    }
}
