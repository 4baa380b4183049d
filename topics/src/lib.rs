//! Topics: messages that are created by row changes, and the consumer groups that process them.
//!
//! Everything here is synchronous and deterministic. Commands change a [`storage::Batch`], and
//! reads use any [`storage::Read`]. Time comes from [`ApplyContext`] only. This crate knows no Raft
//! and runs no SQL: the planner has already decided which messages a row change creates.
//!
//! # Life of a message
//!
//! 1. The planner evaluates the routes of a table, and adds a [`types::command::RowEvent`] to the
//!    row change. It names the topic, the partition, the message key and the payload mode.
//! 2. Apply calls [`append::append`], in the same batch as the row change. The partition's [`Tail`]
//!    provides the offset. The [`message`] holds the image of the row, not its JSON.
//! 3. A consumer without a group reads the message with [`fetch::fetch`].
//! 4. For a group, the leader asks [`groups::demand`] whether there are messages to grant, and then
//!    proposes a claim. [`groups::claim`] selects the offsets during apply. The node with the
//!    consumer's connection reads them with [`fetch::fetch_granted`].
//! 5. [`render`] creates the JSON payload when the message is read. It uses the renderer version
//!    and the table definition that the message names, so the payload never changes.
//! 6. [`groups::ack`] acknowledges the message, and the group's committed position moves past it.
//!    Messages that are not acknowledged in time are granted again.
//! 7. [`retention`] raises the partition's floor (its first existing offset), and removes the
//!    message. Offsets are never reused.
//!
//! [`changes`] keeps the changes of tables whose rows clients follow.
//!
//! A [`types::Error`] refuses a command of a client. A [`storage::Error`] stops the node. Functions
//! that can return both have the type `storage::Result<types::Result<T>>`.

use types::ids::{LeaseTimeMs, Version, WallTimeUs};

pub mod append;
pub mod chain;
pub mod changes;
pub mod check;
pub mod fetch;
pub mod groups;
pub mod limits;
pub mod message;
pub mod message_limits;
mod owners;
pub mod purge;
pub mod render;
pub mod retention;
mod tail;

pub use tail::Tail;

/// The position and the time of a command in the log. They are the same on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyContext {
    /// Index of the log entry, and the number of the command or change in it. It is unique, so
    /// lease ids are made from it.
    pub version: Version,
    /// Lease time of the entry, in ms.
    pub lease_time: LeaseTimeMs,
    /// Wall time of the entry, in µs since 1970.
    pub wall_time: WallTimeUs,
    /// The version of apply of the entry.
    pub apply_version: u32,
}

impl ApplyContext {
    /// Returns the wall time of a lease time, if both clocks run at the same speed.
    pub(crate) fn wall_time_of(&self, lease_time: LeaseTimeMs) -> WallTimeUs {
        let us = lease_time.abs_diff(self.lease_time).saturating_mul(1_000);
        match lease_time > self.lease_time {
            true => self.wall_time.saturating_add_unsigned(us),
            false => self.wall_time.saturating_sub_unsigned(us),
        }
    }
}
