//! The time of a state, which determines the rows that have expired in it.
//!
//! It is the time stamp of the last log entry that the state includes. All nodes therefore return
//! the same rows at the same log index.

use prost::Message;

use crate::ids::WallTimeUs;

/// The part of the state's record `applied` that planners need. The crate `raft` writes the whole
/// record.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StateTime {
    /// Wall time of the last entry that has a time stamp, in µs since 1970.
    #[prost(int64, tag = "4")]
    pub wall_time: WallTimeUs,
    /// The version of apply of the last entry. Later entries have no lower one.
    #[prost(uint32, tag = "6")]
    pub apply_version: u32,
}

impl StateTime {
    /// Reads the time from the record `applied`.
    ///
    /// # Errors
    /// If the record is damaged.
    pub fn of_record(record: &[u8]) -> Result<StateTime, prost::DecodeError> {
        StateTime::decode(record)
    }
}
