//! Bodies of the routes under `/v1/api/topics`.

use std::fmt;
use std::mem::discriminant;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::results::SchemaField;

/// Start position of a group without a position, or of a read without a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, ToSchema)]
pub enum StartPosition {
    /// Only messages that arrive after the request.
    #[default]
    Latest,
    /// The oldest retained message.
    Earliest,
    /// The message with this offset.
    Offset(u64),
    /// The first message at or after this time, in RFC 3339.
    Timestamp(String),
}

impl Serialize for StartPosition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = match self {
            StartPosition::Latest => return serializer.serialize_str("Latest"),
            StartPosition::Earliest => return serializer.serialize_str("Earliest"),
            StartPosition::Offset(_) | StartPosition::Timestamp(_) => {
                serializer.serialize_map(Some(1))?
            }
        };
        match self {
            StartPosition::Offset(offset) => map.serialize_entry("Offset", offset)?,
            StartPosition::Timestamp(time) => map.serialize_entry("Timestamp", time)?,
            StartPosition::Latest | StartPosition::Earliest => {}
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for StartPosition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<StartPosition, D::Error> {
        deserializer.deserialize_any(StartVisitor)
    }
}

/// Accepts the words in any case, because existing clients spell them differently.
struct StartVisitor;

impl<'de> Visitor<'de> for StartVisitor {
    type Value = StartPosition;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#""Latest", "Earliest", {"Offset": n} or {"Timestamp": "RFC 3339"}"#)
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<StartPosition, E> {
        if text.eq_ignore_ascii_case("latest") {
            Ok(StartPosition::Latest)
        } else if text.eq_ignore_ascii_case("earliest") {
            Ok(StartPosition::Earliest)
        } else {
            Err(E::invalid_value(serde::de::Unexpected::Str(text), &self))
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<StartPosition, A::Error> {
        let Some(key) = map.next_key::<String>()? else {
            return Err(A::Error::invalid_length(0, &self));
        };
        let start = match key.to_ascii_lowercase().as_str() {
            "offset" => StartPosition::Offset(map.next_value()?),
            "timestamp" => StartPosition::Timestamp(map.next_value()?),
            _ => return Err(A::Error::unknown_field(&key, &["Offset", "Timestamp"])),
        };
        match map.next_key::<String>()? {
            None => Ok(start),
            Some(_) => Err(A::Error::invalid_length(2, &self)),
        }
    }
}

/// Body of `POST /v1/api/topics/consume`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ConsumeRequest {
    /// Name of the topic.
    pub topic_id: String,
    /// Consumer group. Without it the server keeps no position for the reader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_id: Option<String>,
    /// Start position, ignored if the group already has a position. Default: earliest with a
    /// group, and else latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<StartPosition>,
    /// Largest number of messages to return. Default: 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 10_000)]
    pub limit: Option<u32>,
    /// Partition to read. Default: any partition with messages for a group, 0 without a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
    /// Longest time to wait for a message, in seconds. Default: 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_seconds: Option<u64>,
    /// Name of the consumer within the group. Its leased messages are not acknowledged by the
    /// cumulative ack of another consumer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_id: Option<String>,
    /// Duration of the lease on the returned messages, in seconds. Default: 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3_600)]
    pub lease_seconds: Option<u64>,
    /// Limit for the payload bytes of the response. The first message is returned even if it is
    /// larger.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    /// Form of the payloads in the response. Default: `base64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_format: Option<PayloadFormat>,
    /// True if the response should have `schemas`, the types of the payloads' columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column_types: Option<bool>,
    /// Messages of the group to acknowledge first. If that fails, nothing is read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<EarlierAck>,
    /// With a group: a unique text of at most 255 bytes, by which a later consume can abandon this
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_id: Option<String>,
    /// The `claim_id` of earlier requests of this user whose responses were lost. Their leases are
    /// released first, and do not count as deliveries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 64)]
    pub abandoned_claims: Vec<String>,
}

/// Form of a payload in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum PayloadFormat {
    /// A string in standard base64 with padding.
    #[default]
    Base64,
    /// The JSON value itself. A published text that is not JSON becomes a string.
    Json,
}

/// An ack inside a consume, with either `lease_id` or `upto_offset`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct EarlierAck {
    /// Acknowledges the messages of this lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// Limits the ack to these offsets of the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsets: Option<Vec<u64>>,
    /// Acknowledges every delivered message up to and including this offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upto_offset: Option<u64>,
    /// Partition of `upto_offset`. Default: that of the consume, or 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
}

/// Response with messages of one partition, in offset order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ConsumeResponse {
    /// The messages.
    pub messages: Vec<Message>,
    /// With `column_types`: the columns that the rows of the messages had when they were written.
    /// Messages with the same columns share an entry. Absent if no message has a row.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<Vec<SchemaField>>,
    /// Offset at which a read without a group continues.
    #[serde(default)]
    #[schema(required)]
    pub next_offset: u64,
    /// True if more messages are available now.
    #[serde(default)]
    #[schema(required)]
    pub has_more: bool,
    /// With a group: id of the lease on these messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// With a group: end of the lease, in milliseconds since 1970 by the server's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_expires_ms: Option<u64>,
}

/// A message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Message {
    /// Name of the topic.
    pub topic_id: String,
    /// Partition number.
    pub partition_id: u32,
    /// Offset in the partition.
    pub offset: u64,
    /// Payload, in the `payload_format` of the request: by default a string in base64.
    #[schema(value_type = Value)]
    pub payload: Payload,
    /// With `column_types`: the position of the payload's columns in `schemas`, from 0. Absent for
    /// a published message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema: Option<usize>,
    /// Message key: by default the primary key of the row, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Time of the commit, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Owner of the row. Absent if the table has no owners.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Change of the row.
    pub op: Op,
    /// With a group: number of deliveries of this message, including this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deliveries: Option<u32>,
    /// With a group: false if no step, wait or signal is stored for this message, so that a worker
    /// need not run SHOW STEPS.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_steps: Option<bool>,
    /// With a group: true if all nodes support the NOTE of a STEP. Absent otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step_notes: Option<bool>,
    /// Log index of the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// For a dead letter: where it came from, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
    /// For a row of a SHARED table: the user whose statement has changed it. Absent for the
    /// system's own work, such as a backfill or a scheduled message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
    /// The `traceparent` of the write that has created the message, in version 00 of W3C Trace
    /// Context. Absent if the write had none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// The job that has spawned the message. Present only for the group whose outcome it gets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Parent>,
}

/// The parent of a child job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Parent {
    /// Name of the parent's topic.
    pub topic: String,
    /// The parent's consumer group.
    pub group: String,
    /// Partition of the parent's message.
    pub partition_id: u32,
    /// Offset of the parent's message.
    pub offset: u64,
    /// The name of the step that has spawned the child.
    pub name: String,
}

/// A payload in a response.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged, from = "Box<RawValue>")]
pub enum Payload {
    /// A string: base64, or a published text that is not JSON.
    Text(String),
    /// JSON, exactly as the message has it.
    Json(Box<RawValue>),
}

impl Payload {
    /// Returns a text as JSON: itself if it is JSON, and else as a string.
    pub fn json(text: String) -> Payload {
        match serde_json::from_str(&text) {
            Ok(json) => Payload::Json(json),
            Err(_) => Payload::Text(text),
        }
    }

    /// Returns the string, or the text of the JSON.
    pub fn as_str(&self) -> &str {
        match self {
            Payload::Text(text) => text,
            Payload::Json(json) => json.get(),
        }
    }
}

// JSON stays unparsed, so that a payload which no `Value` can hold does not spoil its response.
impl From<Box<RawValue>> for Payload {
    fn from(json: Box<RawValue>) -> Payload {
        serde_json::from_str(json.get()).map_or(Payload::Json(json), Payload::Text)
    }
}

impl PartialEq for Payload {
    fn eq(&self, other: &Payload) -> bool {
        discriminant(self) == discriminant(other) && self.as_str() == other.as_str()
    }
}

impl Eq for Payload {}

/// The origin of a dead letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct DeadLetter {
    /// Name of the topic that the message came from.
    pub topic_id: String,
    /// The consumer group that failed.
    pub group_id: String,
    /// Partition of the message in that topic.
    pub partition_id: u32,
    /// Offset of the message in that partition.
    pub offset: u64,
    /// Time at which the message was first appended, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Number of its deliveries to the group.
    pub deliveries: u32,
    /// The last error, or null if no consumer gave one.
    #[schema(required)]
    pub error: Option<String>,
}

/// Change of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
pub enum Op {
    /// The row was inserted.
    Insert,
    /// The row was updated.
    Update,
    /// The row was deleted.
    Delete,
}

/// Body of `POST /v1/api/topics/ack`, with either `upto_offset` or `lease_id`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AckRequest {
    /// Name of the topic.
    pub topic_id: String,
    /// Name of the consumer group.
    pub group_id: String,
    /// Partition number. Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
    /// Acknowledges every delivered message up to and including this offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upto_offset: Option<u64>,
    /// Name of the consumer. Messages leased to other consumers are not acknowledged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_id: Option<String>,
    /// Acknowledges the messages of this lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// Limits the ack to these offsets of the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsets: Option<Vec<u64>>,
}

/// Response of an ack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct AckResponse {
    /// Always true.
    pub success: bool,
    /// The `upto_offset` of the request or, for a lease, the highest acknowledged offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acknowledged_offset: Option<u64>,
}

/// Body of `POST /v1/api/topics/nack`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NackRequest {
    /// Name of the topic.
    pub topic_id: String,
    /// Name of the consumer group.
    pub group_id: String,
    /// Partition number. Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
    /// Id of the lease.
    pub lease_id: String,
    /// Offsets to release. Default: all of the lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offsets: Option<Vec<u64>>,
    /// Delay before the messages are delivered again, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
    /// Reason of the failure, which a dead letter shows. Its first 4 KiB are kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// False if this delivery does not count towards `max_deliveries`. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count_attempt: Option<bool>,
    /// True if the messages become dead letters at once. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reject: Option<bool>,
}

/// Response of a nack.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NackResponse {
    /// Always true.
    pub success: bool,
}

/// Body of `POST /v1/api/topics/extend`, which extends a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ExtendRequest {
    /// Name of the topic.
    pub topic_id: String,
    /// Name of the consumer group.
    pub group_id: String,
    /// Partition number. Default: 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
    /// Id of the lease.
    pub lease_id: String,
    /// New duration of the lease in seconds, from now.
    #[schema(maximum = 3_600)]
    pub lease_seconds: u64,
}

/// Response of an extension.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ExtendResponse {
    /// Always true.
    pub success: bool,
    /// New end of the lease, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_expires_ms: Option<u64>,
}

/// Body of `POST /v1/api/topics/latest-offsets`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LatestOffsetsRequest {
    /// The partitions to look up.
    pub partitions: Vec<TopicPartition>,
}

/// One partition of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct TopicPartition {
    /// Name of the topic.
    pub topic_id: String,
    /// Partition number. Default: 0.
    #[serde(default)]
    pub partition_id: u32,
}

/// Response of `POST /v1/api/topics/latest-offsets`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct LatestOffsetsResponse {
    /// The offsets, in the order of the request.
    pub offsets: Vec<PartitionEnd>,
}

/// The first, last and next offset of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PartitionEnd {
    /// Name of the topic.
    pub topic_id: String,
    /// Partition number.
    pub partition_id: u32,
    /// Offset of the next message.
    pub next_offset: u64,
    /// Offset of the last message; null if the partition never had one.
    #[schema(required)]
    pub last_offset: Option<u64>,
    /// First retained offset. Absent if nothing was removed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub earliest_offset: u64,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(offset: &u64) -> bool {
    *offset == 0
}

#[cfg(test)]
#[path = "topics_tests.rs"]
mod tests;
