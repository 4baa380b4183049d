//! The outcomes of applying Envelopes. They are the same on every node.

use bytes::Bytes;

use crate::error::Error;
use crate::ids::{LeaseTimeMs, LogIndex, NodeId, Offset, PartitionId, TopicId};
use crate::steps::Step;

/// The outcome of one Envelope.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The Envelope was applied.
    Applied(Applied),
    /// The same request was applied before, under the same idempotency key.
    Replayed(Replayed),
    /// The Envelope was rejected, and changed nothing.
    Rejected(Rejection),
}

/// The results of an applied Envelope.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// Index of the Envelope's log entry.
    pub index: LogIndex,
    /// One result for each command, in order.
    pub results: Vec<CommandResult>,
}

/// The stored response of a request that was applied before.
#[derive(Clone, Debug, PartialEq)]
pub struct Replayed {
    /// Index of the log entry that applied the request.
    pub index: LogIndex,
    /// The stored response. Empty if it was too large to be stored.
    pub answer: Bytes,
    /// The messages that the request appended.
    pub messages: Vec<AppendedRange>,
    /// Each [`CommandResult::Reached`] of the request, if it was stored.
    pub reached: Vec<u64>,
}

/// The reason why an Envelope was rejected.
#[derive(Clone, Debug, PartialEq)]
pub enum Rejection {
    /// The state has changed since the Envelope was planned. It should be planned again.
    Stale {
        /// The key or prefix of the expectation that does not hold.
        key: Bytes,
    },
    /// The idempotency key was used for another request.
    KeyReused,
    /// A command was refused, and planning the Envelope again would not help.
    Refused {
        /// Number of the command in the Envelope, from 0.
        command: usize,
        /// The error for the client.
        error: Error,
    },
}

/// Consecutive messages that one Envelope has appended to a partition.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AppendedRange {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: PartitionId,
    /// The first offset.
    #[prost(uint64, tag = "3")]
    pub first_offset: Offset,
    /// Number of messages.
    #[prost(uint64, tag = "4")]
    pub count: u64,
}

impl AppendedRange {
    /// Adds ranges to `merged`. One that follows a range there extends it.
    pub fn merge<'a>(
        merged: &mut Vec<AppendedRange>,
        ranges: impl IntoIterator<Item = &'a AppendedRange>,
    ) {
        for range in ranges {
            let before = merged.iter_mut().find(|known| {
                (known.topic_id, known.partition) == (range.topic_id, range.partition)
                    && known.first_offset + known.count == range.first_offset
            });
            match before {
                Some(known) => known.count += range.count,
                None => merged.push(range.clone()),
            }
        }
    }
}

/// The result of one command.
#[derive(Clone, Debug, PartialEq)]
pub enum CommandResult {
    /// Result of [`crate::command::Write`]: the appended messages, in the order in which each
    /// partition got its first one.
    Written(Vec<AppendedRange>),
    /// Result of [`crate::command::Claim`] if there were no messages to grant. The group and its
    /// positions exist.
    NothingToClaim,
    /// Result of [`crate::command::Claim`] if messages were granted.
    Granted(Grant),
    /// Result of [`crate::command::Ack`].
    Acknowledged {
        /// The group's committed position in the partition: the first offset that is not done.
        committed: Offset,
    },
    /// Result of [`crate::command::Extend`].
    Extended {
        /// Lease time at which the lease expires.
        expires: LeaseTimeMs,
        /// Remaining duration, in ms.
        lease_ms: u64,
    },
    /// Result of [`crate::command::RegisterNode`]: the assigned node id.
    NodeRegistered(NodeId),
    /// Result of [`crate::command::Wait`]: the record of the wait.
    Step(Step),
    /// Result of [`crate::command::Notify`]: the number of messages, in all groups together.
    Reached(u64),
    /// Result of all other commands.
    Done,
}

impl CommandResult {
    /// Returns the number of messages that a signal or a cancel has reached.
    pub fn reached(&self) -> Option<u64> {
        match self {
            CommandResult::Reached(count) => Some(*count),
            _ => None,
        }
    }
}

/// A lease on messages of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// Id of the lease. It is unique, since it contains the position of the claim in the log.
    pub lease_id: String,
    /// The partition.
    pub partition: PartitionId,
    /// The granted offsets, as ascending, disjoint ranges.
    pub ranges: Vec<GrantedRange>,
    /// Lease time at which the lease expires.
    pub expires: LeaseTimeMs,
    /// True if more messages can be claimed now.
    pub has_more: bool,
}

/// Consecutive offsets of a grant with the same number of deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrantedRange {
    /// The first offset.
    pub start: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// Number of deliveries, including this one.
    pub deliveries: u32,
}
