//! The record of a table's change log.
//!
//! ```text
//! record := version, 1 if the log is on and else 0 (u8), [`Record`]
//! ```
//! Each write of the record begins a new period, at the version of that write.

use prost::Message;
use storage::keys::changes as keys;
use storage::{Error, Read, Result};
use types::ids::{LogIndex, TableId, Version, WallTimeUs};

const ON: u8 = 1;

/// The change log of a table.
#[derive(Clone, Debug)]
pub struct ChangeLog {
    /// The storage id of the table.
    pub table: TableId,
    /// False after the log was stopped.
    pub is_on: bool,
    /// The version of the record, at which the current period begins.
    pub(super) version: Version,
    pub(super) record: Record,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(super) struct Record {
    /// The version at which the log was started. None for that of the record.
    #[prost(message, optional, tag = "1")]
    pub started: Option<Place>,
    /// True if the table has had another log before this one.
    #[prost(bool, tag = "2")]
    pub was_stopped: bool,
    /// The last time at which the log was known to have a subscriber.
    #[prost(int64, tag = "3")]
    pub used_at: WallTimeUs,
    /// The time at which the current period began.
    #[prost(int64, tag = "4")]
    pub began_at: WallTimeUs,
    /// The earlier periods that have changes, oldest first.
    #[prost(message, repeated, tag = "5")]
    pub earlier: Vec<Period>,
}

/// A period that has ended.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Period {
    #[prost(message, required, tag = "1")]
    pub begins: Place,
    #[prost(int64, tag = "2")]
    pub ended_at: WallTimeUs,
}

/// The stored form of a [`Version`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(super) struct Place {
    #[prost(uint64, tag = "1")]
    index: LogIndex,
    #[prost(uint32, tag = "2")]
    ordinal: u32,
}

impl From<Version> for Place {
    fn from(Version { index, ordinal }: Version) -> Place {
        Place { index, ordinal }
    }
}

impl From<Place> for Version {
    fn from(Place { index, ordinal }: Place) -> Version {
        Version { index, ordinal }
    }
}

impl ChangeLog {
    /// Returns the log of a table, or none if nobody has followed the table yet.
    pub fn load(read: &dyn Read, table: TableId) -> Result<Option<ChangeLog>> {
        let key = keys::log(table);
        let Some(stored) = read.get(&key)? else {
            return Ok(None);
        };
        let Some((version, [state, record @ ..])) = Version::split(&stored) else {
            return Err(corrupt(&key));
        };
        Ok(Some(ChangeLog {
            table,
            is_on: *state == ON,
            version,
            record: Record::decode(record).map_err(|_| corrupt(&key))?,
        }))
    }

    /// Returns the version since which changes are recorded.
    pub fn started(&self) -> Version {
        self.record.started.map_or(self.version, Version::from)
    }

    /// Returns true if the table has had another log before this one.
    pub fn was_stopped(&self) -> bool {
        self.record.was_stopped
    }

    /// Returns the versions at which the periods begin, oldest first.
    pub(super) fn periods(&self) -> Vec<Version> {
        let earlier = self.record.earlier.iter();
        let earlier = earlier.map(|period| period.begins.into());
        earlier.chain([self.version]).collect()
    }
}

impl Record {
    /// Returns the value to store, without the version.
    pub fn stored(&self, is_on: bool) -> Vec<u8> {
        [vec![if is_on { ON } else { 0 }], self.encode_to_vec()].concat()
    }
}

/// Returns the version at which the current period of a table's log begins, if the log is on.
pub(super) fn current_period(read: &dyn Read, table: TableId) -> Result<Option<Version>> {
    let stored = read.lookup(&keys::log(table))?;
    Ok(match stored.as_deref().and_then(Version::split) {
        Some((version, [ON, ..])) => Some(version),
        _ => None,
    })
}

/// Returns the size of the changes in a period.
pub(super) fn period_bytes(read: &dyn Read, table: TableId, begins: Version) -> Result<u64> {
    let key = keys::period(table, begins);
    let Some(stored) = read.get(&key)? else {
        return Ok(0);
    };
    let bytes = stored.try_into().map_err(|_| corrupt(&key))?;
    Ok(u64::from_be_bytes(bytes))
}

pub(super) fn corrupt(key: &[u8]) -> Error {
    Error::Corrupt {
        what: format!("the change log of a table (key {key:02x?})"),
    }
}
