//! Messages about claims between the node that the consumer is connected to and the leader.

use api::topics::AckRequest;
use serde::{Deserialize, Serialize};
use types::ids::TopicId;
use types::outcome::{Grant, GrantedRange};

/// A validated claim, with all defaults filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRequest {
    /// The topic's name: `namespace.name`.
    pub topic: String,
    /// The consumer group.
    pub group: String,
    /// The partition, or none for any partition with messages.
    pub partition: Option<u32>,
    /// Start position of a group that has no position yet.
    pub start: Start,
    /// Name of the consumer, or empty.
    pub consumer_id: String,
    /// Maximum number of messages.
    pub limit: u32,
    /// Length of the lease, in milliseconds.
    pub lease_ms: u64,
    /// True if the consumer has named no length, so that the group's applies.
    #[serde(default)]
    pub has_default_lease: bool,
    /// Maximum stored size of the messages, if it is not the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// The id by which the consumer can abandon this claim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The ids of earlier claims whose leases are released first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned: Vec<String>,
}

/// An acknowledgement, and a claim in the same group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AckAndClaimRequest {
    /// The acknowledgement.
    pub ack: AckRequest,
    /// The claim.
    pub claim: ClaimRequest,
}

/// A start position with a parsed time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Start {
    /// After the last message.
    Latest,
    /// At the earliest message that is kept.
    Earliest,
    /// At this offset.
    Offset(u64),
    /// At the first message with this timestamp or a later one, in microseconds since 1970.
    Timestamp(i64),
}

/// The leader's response to a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimReply {
    /// Log index at which the messages can be read.
    pub index: u64,
    /// The granted messages, or none if the wait ended without any.
    pub grant: Option<GrantWire>,
    /// End of the partition, for an empty response.
    pub next_offset: u64,
}

/// A grant. It contains the remaining time of the lease, because only the leader's clock measures
/// leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GrantWire {
    /// Id of the lease.
    pub lease_id: String,
    /// The partition.
    pub partition: u32,
    /// Ranges of messages: first offset, offset after the last one, number of deliveries.
    pub ranges: Vec<(u64, u64, u32)>,
    /// Remaining time of the lease, in milliseconds.
    pub remaining_ms: u64,
    /// True if more messages are available.
    pub has_more: bool,
}

impl GrantWire {
    /// Converts a grant, given the leader's current lease time.
    pub fn new(grant: &Grant, lease_now: u64) -> GrantWire {
        GrantWire {
            lease_id: grant.lease_id.clone(),
            partition: grant.partition,
            ranges: grant
                .ranges
                .iter()
                .map(|r| (r.start, r.end, r.deliveries))
                .collect(),
            remaining_ms: grant.expires.saturating_sub(lease_now),
            has_more: grant.has_more,
        }
    }

    /// Converts back to the type of the `topics` crate.
    pub fn grant(&self) -> Grant {
        let range = |&(start, end, deliveries): &(u64, u64, u32)| GrantedRange {
            start,
            end,
            deliveries,
        };
        Grant {
            lease_id: self.lease_id.clone(),
            partition: self.partition,
            ranges: self.ranges.iter().map(range).collect(),
            expires: 0,
            has_more: self.has_more,
        }
    }
}

/// A lease, or the part of a lease from an offset on, that is released because its messages did not
/// reach the client.
#[derive(Clone, PartialEq, Eq, prost::Message, Serialize, Deserialize)]
pub struct ReleaseRequest {
    /// The topic's id, because its name may belong to another topic by now.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The consumer group.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Id of the lease.
    #[prost(string, tag = "3")]
    pub lease_id: String,
    /// First offset to release, or 0 for the whole lease.
    #[prost(uint64, tag = "4")]
    pub from_offset: u64,
}
