//! Keys of the log database. It is separate from the state database, so its kinds are not in
//! [`super::Kind`].
//!
//! ```text
//! key := raft group (u16) kind (u8) fields of the kind
//! ```
//! | kind | number | fields | value |
//! |---|---|---|---|
//! | Entry | 1 | log index (u64) | see `raft::codec` |
//! | Vote | 2 | | see `raft::log_store::records` |
//! | Committed | 3 | | see `raft::log_store::records` |
//! | Purged | 4 | | see `raft::log_store::records` |

use types::ids::LogIndex;

use super::RAFT_GROUP;
use super::encoding::{MalformedKey, take_u64};
use crate::Key;
use crate::engine::KeyRange;

const ENTRY: u8 = 1;
const VOTE: u8 = 2;
const COMMITTED: u8 = 3;
const PURGED: u8 = 4;

/// The key of a log entry.
pub fn entry(index: LogIndex) -> Key {
    let mut key = of_kind(ENTRY);
    key.extend_from_slice(&index.to_be_bytes());
    key
}

/// The keys of the log entries from `start` to before `end`.
pub fn entries(start: LogIndex, end: LogIndex) -> KeyRange {
    KeyRange::new(entry(start), entry(end))
}

/// The keys of all log entries.
pub fn all_entries() -> KeyRange {
    KeyRange::prefix(&of_kind(ENTRY))
}

/// Returns the index in an [`entry`] key.
pub fn split_entry(key: &[u8]) -> Result<LogIndex, MalformedKey> {
    let mut rest = key
        .strip_prefix(of_kind(ENTRY).as_slice())
        .ok_or(MalformedKey)?;
    let index = take_u64(&mut rest)?;
    if rest.is_empty() {
        Ok(index)
    } else {
        Err(MalformedKey)
    }
}

/// The key of this node's last vote.
pub fn vote() -> Key {
    of_kind(VOTE)
}

/// The key of the id of the last entry that this node knew to be committed. Later entries may be
/// committed too.
pub fn committed() -> Key {
    of_kind(COMMITTED)
}

/// The key of the id of the last purged entry.
pub fn purged() -> Key {
    of_kind(PURGED)
}

fn of_kind(kind: u8) -> Key {
    let mut key = Vec::with_capacity(11);
    key.extend_from_slice(&RAFT_GROUP.to_be_bytes());
    key.push(kind);
    key.into()
}
