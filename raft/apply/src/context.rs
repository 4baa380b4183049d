//! The context of the command that is being applied.

use topics::ApplyContext;
use types::command::Entry;
use types::ids::{LeaseTimeMs, LogIndex, Version, WallTimeUs};

use crate::limits::ENTRY_POSTINGS_BYTES;

/// The time stamps of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stamps {
    /// Lease time, in ms.
    pub lease_time: LeaseTimeMs,
    /// Wall time, in µs since 1970.
    pub wall_time: WallTimeUs,
}

/// The entry that is being applied, and the number of its next change.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryContext {
    pub index: LogIndex,
    /// The version of apply that the leader wrote into the entry.
    pub apply_version: u32,
    pub lease_time: LeaseTimeMs,
    pub wall_time: WallTimeUs,
    /// True once no expired idempotency key is left in the state.
    pub has_swept: bool,
    /// True in the first envelope of the entry.
    pub is_first_envelope: bool,
    /// Size of the postings that the entry may still change.
    pub posting_bytes: usize,
    /// Number of the next change or command in the entry. Those of rejected envelopes count too.
    ordinal: u32,
}

impl EntryContext {
    pub fn new(index: LogIndex, entry: &Entry) -> EntryContext {
        EntryContext {
            index,
            apply_version: entry.apply_version,
            lease_time: entry.lease_time,
            wall_time: entry.wall_time,
            has_swept: false,
            is_first_envelope: true,
            posting_bytes: ENTRY_POSTINGS_BYTES,
            ordinal: 0,
        }
    }

    /// The entry's time stamps.
    pub fn stamps(&self) -> Stamps {
        Stamps {
            lease_time: self.lease_time,
            wall_time: self.wall_time,
        }
    }

    /// Returns the context of the next change or command, and counts it.
    pub fn next(&mut self) -> ApplyContext {
        let next = self.peek();
        self.ordinal += 1;
        next
    }

    /// Same as [`EntryContext::next`], for a command that is not counted.
    pub fn peek(&self) -> ApplyContext {
        let version = Version {
            index: self.index,
            ordinal: self.ordinal,
        };
        ApplyContext {
            version,
            apply_version: self.apply_version,
            lease_time: self.lease_time,
            wall_time: self.wall_time,
        }
    }
}
