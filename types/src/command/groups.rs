//! The commands of consumer groups and of the partitions that they read.

use prost::{Message, Oneof};

use crate::ids::{Offset, PartitionId, TopicId, WallTimeUs};
use crate::limits::NACK_ERROR_MAX_BYTES;

/// The position at which a group starts, or continues after a reset.
#[derive(Clone, Copy, PartialEq, Eq, Oneof)]
pub enum Position {
    /// After the last message.
    #[prost(bool, tag = "1")]
    Latest(bool),
    /// At the first existing message.
    #[prost(bool, tag = "2")]
    Earliest(bool),
    /// At this offset.
    #[prost(uint64, tag = "3")]
    Offset(Offset),
    /// At the first message with this time or a later one, in µs since 1970.
    #[prost(int64, tag = "4")]
    Timestamp(WallTimeUs),
}

/// An optional [`Position`], since prost cannot store a `oneof` alone.
#[derive(Clone, PartialEq, Message)]
pub struct StartAt {
    /// The position. None means Latest.
    #[prost(oneof = "Position", tags = "1, 2, 3, 4")]
    pub position: Option<Position>,
}

impl StartAt {
    /// Returns the position, or Latest if there is none.
    pub fn get(&self) -> Position {
        self.position.unwrap_or(Position::Latest(true))
    }
}

impl From<Position> for StartAt {
    fn from(position: Position) -> StartAt {
        StartAt {
            position: Some(position),
        }
    }
}

/// Leases messages to a consumer. Creates the group and its positions if they do not exist.
#[derive(Clone, PartialEq, Message)]
pub struct Claim {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// The partition. None for any partition with messages.
    #[prost(uint32, optional, tag = "3")]
    pub partition: Option<PartitionId>,
    /// Number of partitions of the topic.
    #[prost(uint32, tag = "4")]
    pub partitions: u32,
    /// The start position in partitions in which the group has none.
    #[prost(message, optional, tag = "5")]
    pub start: Option<StartAt>,
    /// Name of the consumer. All consumers without a name count as one.
    #[prost(string, tag = "6")]
    pub consumer_id: String,
    /// Maximum number of messages to lease.
    #[prost(uint32, tag = "7")]
    pub limit: u32,
    /// Duration of the lease, in ms.
    #[prost(uint64, tag = "8")]
    pub lease_ms: u64,
    /// Maximum stored size of the leased messages, in bytes. The first one can be larger. 0 for no
    /// limit. Versions of apply before 12 ignore it.
    #[prost(uint64, tag = "9")]
    pub max_bytes: u64,
    /// The hash of the caller and the request's id, or 0. Versions of apply before 14 ignore it.
    #[prost(fixed64, tag = "10")]
    pub hash: u64,
}

/// Acknowledges messages of a group, either cumulatively or by lease.
#[derive(Clone, PartialEq, Message)]
pub struct Ack {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// The partition.
    #[prost(uint32, tag = "3")]
    pub partition: PartitionId,
    /// For a cumulative acknowledgement, the last offset. None to acknowledge by lease.
    #[prost(uint64, optional, tag = "4")]
    pub upto_offset: Option<Offset>,
    /// For an acknowledgement by lease, the id of the lease.
    #[prost(string, tag = "5")]
    pub lease_id: String,
    /// For an acknowledgement by lease, the offsets. Empty for all offsets that the lease still
    /// holds.
    #[prost(uint64, repeated, tag = "6")]
    pub offsets: Vec<Offset>,
    /// Name of the consumer; see [`Claim::consumer_id`].
    #[prost(string, tag = "7")]
    pub consumer_id: String,
    /// True in a transaction. The command is then refused with LEASE_LOST if a given offset is
    /// already acknowledged, or if another consumer holds it.
    #[prost(bool, tag = "8")]
    pub strict: bool,
    /// The result of one leased message, as JSON. Only that of a child is stored.
    #[prost(string, optional, tag = "9")]
    pub result: Option<String>,
}

/// Returns leased messages for another delivery.
#[derive(Clone, PartialEq, Message)]
pub struct Nack {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Id of the lease.
    #[prost(string, tag = "3")]
    pub lease_id: String,
    /// The offsets to return. Empty for all offsets that the lease still holds.
    #[prost(uint64, repeated, tag = "4")]
    pub offsets: Vec<Offset>,
    /// Time before the messages can be delivered again, in ms. 0 for the backoff of the group.
    #[prost(uint64, tag = "5")]
    pub delay_ms: u64,
    /// True in a transaction; see [`Ack::strict`].
    #[prost(bool, tag = "6")]
    pub strict: bool,
    /// The reason of the failure, for a dead letter. Empty if there is none.
    #[prost(string, tag = "7")]
    pub error: String,
    /// True if the delivery does not count.
    #[prost(bool, tag = "8")]
    pub is_free: bool,
    /// True if the messages are given up, and not delivered again.
    #[prost(bool, tag = "9")]
    pub rejects: bool,
}

impl Nack {
    /// Returns the part of an error's text that is stored: at most [`NACK_ERROR_MAX_BYTES`].
    pub fn kept_error(error: &str) -> String {
        error[..error.floor_char_boundary(NACK_ERROR_MAX_BYTES)].to_owned()
    }
}

/// Extends a lease.
#[derive(Clone, PartialEq, Message)]
pub struct Extend {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Id of the lease.
    #[prost(string, tag = "3")]
    pub lease_id: String,
    /// Time until the lease expires, in ms.
    #[prost(uint64, tag = "4")]
    pub lease_ms: u64,
}

/// Releases leased messages that never reached the consumer. This does not count as a delivery.
#[derive(Clone, PartialEq, Message)]
pub struct Release {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Id of the lease.
    #[prost(string, tag = "3")]
    pub lease_id: String,
    /// The first offset to release. 0 for all offsets that the lease holds.
    #[prost(uint64, tag = "4")]
    pub from_offset: Offset,
    /// Set if the first of these messages fits into no response. Its delivery then counts as
    /// failed. Versions of apply before 12 ignore it.
    #[prost(message, optional, tag = "5")]
    pub undeliverable: Option<Undeliverable>,
}

/// The failure of a message that the server cannot deliver.
#[derive(Clone, PartialEq, Message)]
pub struct Undeliverable {
    /// The reason, for a dead letter.
    #[prost(string, tag = "1")]
    pub error: String,
    /// Time before the next delivery, in ms. A group that limits the deliveries of a message uses
    /// its backoff instead.
    #[prost(uint64, tag = "2")]
    pub delay_ms: u64,
}

/// Moves a group to another position, and cancels its leases.
#[derive(Clone, PartialEq, Message)]
pub struct ResetGroup {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// The partition. None for all partitions.
    #[prost(uint32, optional, tag = "3")]
    pub partition: Option<PartitionId>,
    /// Number of partitions of the topic.
    #[prost(uint32, tag = "4")]
    pub partitions: u32,
    /// The new position.
    #[prost(message, optional, tag = "5")]
    pub to: Option<StartAt>,
}

/// Removes all messages of a topic. New messages continue with the next offsets.
#[derive(Clone, PartialEq, Message)]
pub struct ClearTopic {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// Number of partitions of the topic.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
}

/// Removes the messages of a partition below an offset.
#[derive(Clone, PartialEq, Message)]
pub struct Retain {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The partition.
    #[prost(uint32, tag = "2")]
    pub partition: PartitionId,
    /// The first offset to keep.
    #[prost(uint64, tag = "3")]
    pub earliest: Offset,
    /// The first existing offset when the command was proposed. If it has changed, the command does
    /// nothing, since `bytes` would be wrong.
    #[prost(uint64, tag = "4")]
    pub from: Offset,
    /// Size of the removed messages, in bytes.
    #[prost(uint64, tag = "5")]
    pub bytes: u64,
    /// The partition when the command was proposed. If a purge has changed the size of those
    /// messages, the command does nothing. Versions of apply before 13 ignore it.
    #[prost(message, optional, tag = "6")]
    pub seen: Option<PartitionSize>,
    /// The room that `retention_max_bytes` leaves for the partition's copies of unfinished jobs.
    /// The oldest copies beyond it are removed.
    #[prost(uint64, optional, tag = "7")]
    pub copies_max_bytes: Option<u64>,
}

/// The size of a partition's messages below an offset.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PartitionSize {
    /// That offset.
    #[prost(uint64, tag = "1")]
    pub end: Offset,
    /// The size, in stored bytes.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

/// A group of a topic.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GroupId {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
}
