//! The limit on the messages that one user can create in a topic, and the command that counts them.

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;

/// The limit of a topic for every user, or for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageLimit {
    /// The highest number of messages in any span of `per_seconds`.
    pub messages: u32,
    /// The length of the span, in seconds of lease time. At least 1.
    pub per_seconds: u32,
}

/// Counts the messages that a statement creates or schedules in a topic. Apply compares the sum of
/// these commands with the user's limit before it runs any command of the Envelope.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CountMessages {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The user who has sent the statement.
    #[prost(string, tag = "2")]
    pub user: String,
    /// Number of messages.
    #[prost(uint64, tag = "3")]
    pub messages: u64,
}
