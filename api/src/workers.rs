//! The full bodies of the requests and responses of workers.
//!
//! They are supersets of the bodies in [`crate::sql`] and [`crate::topics`]. Those have exactly the
//! fields with which Rust programs of earlier releases construct them.

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::error::SqlError;
use crate::sql::{Param, ResultSet, Status};
use crate::topics::{ConsumeRequest, NackRequest, Op};

/// Body with SQL statements: either `sql` or `statements`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = SqlRequest)]
pub struct SqlBody {
    /// SQL text, at most 1 MiB. Statements are separated by `;`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<String>,
    /// Values of `$1`, `$2` and so on: null, boolean, number, string, or an array, which can also
    /// contain objects. Allowed with a single statement in `sql` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub params: Option<Vec<Param>>,
    /// Types of the parameters, such as `NUMERIC` or `DATE`, or null. A parameter without a type
    /// gets the type that its place in the statement requires. An integer becomes INT if it fits,
    /// or else BIGINT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub param_types: Vec<Option<String>>,
    /// Statements that each have their own parameters. They are committed together or not at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statements: Option<Vec<SqlStatement>>,
    /// Namespace for unqualified names in the statements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_id: Option<String>,
    /// If `statements` ends with an ACK: messages of its group to lease in the same commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<NextMessages>,
}

/// The messages that a worker wants after those that it acknowledges. It does not wait for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, expecting = "an object for `next`")]
pub struct NextMessages {
    /// Largest number of messages. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 10_000)]
    pub limit: Option<u32>,
    /// Partition to read. Default: any partition with messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_id: Option<u32>,
    /// Duration of the lease, in seconds. Default: the group's, or 60.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 3_600)]
    pub lease_seconds: Option<u64>,
    /// Form of the payloads in the response. Default: `base64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_format: Option<PayloadFormat>,
}

/// Response to SQL statements.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = SqlResponse)]
pub struct SqlReply {
    /// `success` or `error`.
    pub status: Status,
    /// One result per statement, in order. Empty if a statement failed.
    pub results: Vec<ResultSet>,
    /// Time spent in the server, in milliseconds.
    pub took: f64,
    /// The error, if a statement failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<SqlError>,
    /// The messages that were leased for `next`. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Deliveries>,
}

/// One statement of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SqlStatement {
    /// SQL text of a single statement.
    pub sql: String,
    /// Values of its `$1`, `$2` and so on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub params: Option<Vec<Param>>,
    /// Types of its parameters, or null.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub param_types: Vec<Option<String>>,
}

/// Body of `POST /v1/api/topics/consume`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ConsumeBody {
    /// The messages to read.
    #[serde(flatten)]
    pub request: ConsumeRequest,
    /// Form of the payloads in the response. Default: `base64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_format: Option<PayloadFormat>,
    /// Messages of the group to acknowledge first. If that fails, nothing is read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ack: Option<EarlierAck>,
}

/// Further fields of a consume, with which a consumer gets back the messages of responses that it
/// never received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ClaimIds {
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

/// Further fields of [`SqlBody`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct NextClaimId {
    /// With `next`: a unique text of at most 255 bytes, by which a later consume can abandon these
    /// messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_id: Option<String>,
    /// With `next`: the name of the consumer that gets these messages, as in a consume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consumer_id: Option<String>,
}

/// Further fields of [`ResultSet`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct ResultFlags {
    /// True for a COMMIT that has rolled back instead, because a statement had failed. Otherwise
    /// absent.
    #[serde(default)]
    pub rolled_back: bool,
    /// True for a repeated write whose first result was too large to be stored. The write is
    /// committed, but its rows and its `row_count` are unknown. Otherwise absent.
    #[serde(default)]
    pub result_lost: bool,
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

/// Body of `POST /v1/api/topics/nack`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NackBody {
    /// The messages to release.
    #[serde(flatten)]
    pub request: NackRequest,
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

/// Response with messages of one partition, in offset order.
#[derive(Clone, Debug, Default, Serialize, ToSchema)]
#[schema(as = ConsumeResponse)]
pub struct Deliveries {
    /// The messages.
    pub messages: Vec<Delivery>,
    /// Offset at which a read without a group continues.
    pub next_offset: u64,
    /// True if more messages are available now.
    pub has_more: bool,
    /// With a group: id of the lease on these messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// With a group: end of the lease, in milliseconds since 1970 by the server's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease_expires_ms: Option<u64>,
}

/// A message.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = Message)]
pub struct Delivery {
    /// Name of the topic.
    pub topic_id: String,
    /// Partition number.
    pub partition_id: u32,
    /// Offset in the partition.
    pub offset: u64,
    /// Payload, in the `payload_format` of the request: by default a string in base64.
    #[schema(value_type = Value)]
    pub payload: Payload,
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
    /// Log index of the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// For a dead letter: where it came from, and why.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dead_letter: Option<DeadLetter>,
}

/// A further field of [`Delivery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MessageWriter {
    /// For a row of a SHARED table: the user whose statement has changed it. Absent for the
    /// system's own work, such as a backfill or a scheduled message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
}

/// A further field of [`Delivery`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct MessageTrace {
    /// The `traceparent` of the write that has created the message, in version 00 of W3C Trace
    /// Context. Absent if the write had none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
}

/// A payload in a response.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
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
}

/// The origin of a dead letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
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
