//! The rows of tables in memory. Nodes relay them to each other, and they never enter the log.

use bytes::Bytes;
use prost::Message;

use crate::ids::WallTimeUs;

/// Adds rows to a table in memory. The node that has planned the command executes it. No version of
/// apply supports it, so the leader refuses to propose it.
#[derive(Clone, PartialEq, Message)]
pub struct Relay {
    /// The rows, in order. Their keys were free when they were planned.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<RelayedRow>,
}

/// A row of a table in memory.
#[derive(Clone, PartialEq, Message)]
pub struct RelayedRow {
    /// The key that the row would have in the state.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The encoded row, with the time of its write and without a version.
    #[prost(bytes = "bytes", tag = "2")]
    pub row: Bytes,
    /// The owner of the row. In a SHARED table, the effective user of the INSERT.
    #[prost(string, tag = "3")]
    pub writer: String,
    /// Wall time at which the row expires, in µs since 1970.
    #[prost(int64, tag = "4")]
    pub expires_at: WallTimeUs,
}
