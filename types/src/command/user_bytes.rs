//! The commands behind `user_max_bytes`. `docs/adr/0054-bytes-per-user.md` has the reasons.

use prost::Message;

use crate::ids::TableId;
use crate::limits::{BYTE_COUNT_STEP_BYTES, BYTE_COUNT_STEP_RECORDS};

/// States by how much a statement changes the bytes of a user. Before any command of an Envelope
/// runs, apply adds these up, and refuses the Envelope if it grows beyond the limit.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UseBytes {
    /// The owner of the rows, or the creator of their temporary table.
    #[prost(string, tag = "1")]
    pub user: String,
    /// The size of the new rows minus that of the old ones.
    #[prost(sint64, tag = "2")]
    pub growth: i64,
    /// The user's limit. `None` if none binds the writer.
    #[prost(uint64, optional, tag = "3")]
    pub max_bytes: Option<u64>,
    /// The storage id of a temporary table. The keys of its rows name no owner, so this command
    /// adds `growth` to the user's count.
    #[prost(uint32, optional, tag = "4")]
    pub temporary: Option<TableId>,
}

/// Counts the next files and rows that are older than the first limit.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CountBytes {
    /// The step ends after this many records.
    #[prost(uint32, tag = "1")]
    pub records: u32,
    /// The step ends after it has read this many bytes.
    #[prost(uint32, tag = "2")]
    pub bytes: u32,
}

impl CountBytes {
    /// A step of the usual size.
    pub const STEP: CountBytes = CountBytes {
        records: BYTE_COUNT_STEP_RECORDS,
        bytes: BYTE_COUNT_STEP_BYTES,
    };
}
