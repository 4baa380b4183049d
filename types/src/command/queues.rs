//! The commands of groups with options ([`crate::queue`]).

use prost::Message;

use crate::ids::{Offset, PartitionId, TopicId};

/// Builds the index of a group for the options that an earlier command of the Envelope has stored.
/// Creates the group if it does not exist. An existing one keeps its positions and leases.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ArrangeGroup {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Number of partitions of the topic.
    #[prost(uint32, tag = "3")]
    pub partitions: u32,
    /// In partitions in which the group has no position, it starts after the last message if this
    /// is true, and else at the first.
    #[prost(bool, tag = "4")]
    pub starts_at_end: bool,
}

/// Does a limited amount of the work that is due in a group's partition: it ends expired leases and
/// delays, adds older messages to the index, and removes those that retention has deleted.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TendGroup {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// The partition.
    #[prost(uint32, tag = "3")]
    pub partition: PartitionId,
}

/// Returns dead letters to the groups that failed. Skips those that were returned before. It is
/// refused if an earlier command of its Envelope has ended the job of a letter.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Redrive {
    /// The topic of the dead letters.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The dead letters, in order.
    #[prost(message, repeated, tag = "2")]
    pub letters: Vec<DeadLetterId>,
}

/// The position of a dead letter in its topic.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeadLetterId {
    /// The partition.
    #[prost(uint32, tag = "1")]
    pub partition: PartitionId,
    /// The offset.
    #[prost(uint64, tag = "2")]
    pub offset: Offset,
}

/// Refuses its Envelope unless a lease is live and holds messages. It works in every group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Fence {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Id of the lease.
    #[prost(string, tag = "3")]
    pub lease_id: String,
}
