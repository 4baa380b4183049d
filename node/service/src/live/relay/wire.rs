//! The messages with which nodes relay rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use types::command::RelayedRow;
use types::ids::{LogIndex, Version};

use super::held::{Epoch, Row};

/// Asks a node for the rows that it has, and for those that it gets later.
#[derive(Clone, PartialEq, Message)]
pub struct Pull {
    /// For each origin, the number of the last row that the caller has got.
    #[prost(btree_map = "fixed64, uint64", tag = "1")]
    pub known: BTreeMap<Epoch, u64>,
    /// The origins whose rows the caller gets from these origins themselves.
    #[prost(fixed64, repeated, tag = "2")]
    pub except: Vec<Epoch>,
}

/// Some rows. Those of one origin come in the order of their numbers. A frame without rows says
/// that the sender is alive.
#[derive(Clone, PartialEq, Message)]
pub struct Frame {
    /// The process of the sender.
    #[prost(fixed64, tag = "1")]
    pub sender: Epoch,
    /// The rows.
    #[prost(message, repeated, tag = "2")]
    pub rows: Vec<Arrival>,
}

/// A row on its way into the memory of a node. [`Row`] describes the fields.
#[derive(Clone, PartialEq, Message)]
pub struct Arrival {
    /// See [`Row::origin`].
    #[prost(fixed64, tag = "1")]
    pub origin: Epoch,
    /// See [`Row::origin`].
    #[prost(uint64, tag = "2")]
    pub number: u64,
    /// See [`Row::checked_at`].
    #[prost(uint64, tag = "3")]
    pub checked_at: LogIndex,
    /// The row.
    #[prost(message, required, tag = "4")]
    pub row: RelayedRow,
}

impl Arrival {
    /// Returns a row as it is sent to another node.
    pub fn of(row: &Row) -> Arrival {
        Arrival {
            origin: row.origin.0,
            number: row.origin.1,
            checked_at: row.checked_at,
            row: RelayedRow {
                key: Bytes::copy_from_slice(&row.key),
                row: Bytes::copy_from_slice(&row.stored[Version::LEN..]),
                writer: row.writer.to_string(),
                expires_at: row.expires_at,
            },
        }
    }
}
