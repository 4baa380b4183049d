//! The messages on the stream of forwarded calls.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use prost::{Message, Oneof};
use types::sequence::TakenNumber;

use crate::limits::FORWARD_PART_BYTES;
use crate::topics::ReleaseRequest;

/// A message to the leader, from the node that the client is connected to.
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    /// The kind of message.
    #[prost(oneof = "RequestKind", tags = "1, 2")]
    pub kind: Option<RequestKind>,
}

/// The kinds of [`Request`].
#[expect(
    clippy::large_enum_variant,
    reason = "nearly all requests are calls, so boxing them would cost an allocation each"
)]
#[derive(Clone, PartialEq, Oneof)]
pub enum RequestKind {
    /// A client's call.
    #[prost(message, tag = "1")]
    Call(ForwardedCall),
    /// Cancels the call with this id, because its client is gone.
    #[prost(uint64, tag = "2")]
    Cancel(u64),
}

/// A forwarded call.
#[derive(Clone, PartialEq, Message)]
pub struct ForwardedCall {
    /// Id of the call on this stream.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Number of the operation.
    #[prost(int32, tag = "2")]
    pub operation: i32,
    /// The user, or empty if the operation needs no token.
    #[prost(string, tag = "3")]
    pub user: String,
    /// Time at which the user's token was issued, in seconds since 1970.
    #[prost(int64, tag = "4")]
    pub issued_at: i64,
    /// The client's address, or empty if unknown.
    #[prost(string, tag = "5")]
    pub ip: String,
    /// Time until the deadline, in milliseconds.
    #[prost(uint64, tag = "6")]
    pub remaining_ms: u64,
    /// Log index that the leader must have applied first.
    #[prost(uint64, tag = "7")]
    pub min_index: u64,
    /// Idempotency key, or empty if there is none.
    #[prost(string, tag = "8")]
    pub idempotency_key: String,
    /// The request body.
    #[prost(bytes = "bytes", tag = "9")]
    pub body: Bytes,
    /// Unique id of the request, 16 bytes.
    #[prost(bytes = "bytes", tag = "10")]
    pub request: Bytes,
    /// The term in which the call must be served.
    #[prost(uint64, optional, tag = "11")]
    pub term: Option<u64>,
    /// Set if an earlier attempt lost its response: it can only have been applied above this index.
    #[prost(uint64, optional, tag = "12")]
    pub lost_after: Option<u64>,
    /// Time that a consume still waits for messages, in milliseconds.
    #[prost(uint64, optional, tag = "13")]
    pub wait_ms: Option<u64>,
    /// The credentials that the caller's token was issued for.
    #[prost(fixed64, optional, tag = "14")]
    pub credentials: Option<u64>,
    /// See [`crate::requests::call::Credentials::login`].
    #[prost(fixed64, optional, tag = "29")]
    pub login: Option<u64>,
    /// The open transaction in which SQL statements run, or empty if there is none.
    #[prost(string, tag = "15")]
    pub transaction: String,
    /// The files that a SQL request contains; see [`crate::requests::call::Call::files`].
    #[prost(bytes = "bytes", tag = "16")]
    pub files: Bytes,
    /// The session of the client, if it can hold advisory locks, or empty.
    #[prost(string, tag = "17")]
    pub session: String,
    /// The namespace with the temporary tables of the client's session, or empty.
    #[prost(string, tag = "18")]
    pub temporary: String,
    /// The time zone of the client's session, or empty for UTC.
    #[prost(string, tag = "19")]
    pub time_zone: String,
    /// The numbers that the client's session has taken from sequences.
    #[prost(message, repeated, tag = "20")]
    pub numbers: Vec<TakenNumber>,
    /// The process id that a PostgreSQL client knows for its connection, or 0.
    #[prost(int32, tag = "21")]
    pub backend_pid: i32,
    /// The schemas in the search path of the client's session.
    #[prost(string, repeated, tag = "22")]
    pub schemas: Vec<String>,
    /// The settings that the client's session has changed.
    #[prost(btree_map = "string, string", tag = "23")]
    pub settings: BTreeMap<String, String>,
    /// See [`crate::requests::session::ClientSession::continues_statement`].
    #[prost(bool, tag = "24")]
    pub continues_statement: bool,
    /// See [`crate::requests::call::Caller::claims`].
    #[prost(string, optional, tag = "25")]
    pub claims: Option<String>,
    /// See [`crate::requests::call::Call::traceparent`].
    #[prost(string, optional, tag = "26")]
    pub traceparent: Option<String>,
    /// Time by which progress can extend the deadline, in milliseconds.
    #[prost(uint64, tag = "27")]
    pub extension_ms: u64,
    /// Time from each progress to the extended deadline, in milliseconds.
    #[prost(uint64, tag = "28")]
    pub stall_timeout_ms: u64,
}

/// A message from the leader, back to the node that the client is connected to.
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    /// Id of the call.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// HTTP status, or 0 if the node does not lead and has done nothing.
    #[prost(uint32, tag = "2")]
    pub status: u32,
    /// JSON.
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
    /// Log index that the response reflects.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// Delay before a retry makes sense, in seconds, or 0 if there is none.
    #[prost(uint32, tag = "5")]
    pub retry_after_seconds: u32,
    /// True if the call may have been appended and this node cannot find out. The status is then 0.
    #[prost(bool, tag = "6")]
    pub lost: bool,
    /// True if another part of the body follows. The other fields are set only in the last part.
    #[prost(bool, tag = "7")]
    pub more: bool,
    /// Leases on the messages in the body.
    #[prost(message, repeated, tag = "8")]
    pub leases: Vec<ReleaseRequest>,
    /// The numbers that the client's session has taken from sequences, if the call has taken some.
    #[prost(message, repeated, tag = "9")]
    pub numbers: Vec<TakenNumber>,
}

impl Response {
    /// Splits the response into parts that fit into a message. The last part has all fields.
    pub fn into_parts(mut self) -> impl Iterator<Item = Response> {
        let whole = self.body.len().div_ceil(FORWARD_PART_BYTES).max(1);
        (1..=whole).map(move |part| {
            if part == whole {
                return std::mem::take(&mut self);
            }
            Response {
                id: self.id,
                body: self.body.split_to(FORWARD_PART_BYTES),
                more: true,
                ..Response::default()
            }
        })
    }
}

/// Joins the parts of a response.
#[derive(Default)]
pub struct Parts(BytesMut);

impl Parts {
    /// Adds the next part. Returns the whole response after the last one.
    pub fn add(&mut self, mut part: Response) -> Option<Response> {
        if self.0.is_empty() && !part.more {
            return Some(part);
        }
        self.0.extend_from_slice(&part.body);
        if part.more {
            return None;
        }
        part.body = std::mem::take(&mut self.0).freeze();
        Some(part)
    }
}

#[cfg(test)]
mod tests {
    use types::limits::RPC_MESSAGE_MAX_BYTES;

    use super::*;

    fn answer(body: Bytes) -> Response {
        Response {
            id: 7,
            status: 200,
            body,
            index: 9,
            ..Response::default()
        }
    }

    #[test]
    fn large_responses_are_split_into_messages() {
        let bytes = |count: usize| -> Bytes { (0..count).map(|i| (i % 251) as u8).collect() };
        for size in [
            0,
            1,
            FORWARD_PART_BYTES,
            FORWARD_PART_BYTES + 1,
            RPC_MESSAGE_MAX_BYTES + 3,
        ] {
            let whole = answer(bytes(size));
            let mut parts = Parts::default();
            let mut joined = Vec::new();
            for part in whole.clone().into_parts() {
                assert!(part.id == 7 && part.encoded_len() < RPC_MESSAGE_MAX_BYTES / 2);
                joined.extend(parts.add(part));
            }
            assert!(joined == [whole], "{size} bytes");
        }
    }
}
