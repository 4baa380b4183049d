//! A row in memory.

use std::sync::Arc;

use storage::Read;
use storage::keys::catalog;
use types::ids::{LogIndex, Version, WallTimeUs};

/// Memory of a row beside its key and its value, with its entries in the maps of the store.
const OVERHEAD_BYTES: usize = 352;

/// The random number that names one process of a node.
pub type Epoch = u64;

/// A row with what its node must know about it. It never changes.
#[derive(Debug)]
pub struct Row {
    /// The key that it would have in the state.
    pub key: Arc<[u8]>,
    /// The value that it would have in the state: `version`, and then the encoded row.
    pub stored: Box<[u8]>,
    /// Its owner, or else the user who wrote it.
    pub writer: Arc<str>,
    /// The log index that this node had applied when the row arrived, with a number that rises.
    pub version: Version,
    /// The log index of the state in which the write was checked.
    pub checked_at: LogIndex,
    /// The process that has accepted the write, and the number of the row among those of it.
    pub origin: (Epoch, u64),
    /// The time at which it is removed.
    pub expires_at: WallTimeUs,
}

impl Row {
    /// Returns the memory that the row takes.
    pub fn bytes(&self) -> usize {
        self.key.len() + self.stored.len() + OVERHEAD_BYTES
    }
}

/// Returns the log index at which a name was last dropped, or 0. Its rows from before are void.
pub fn last_drop(state: &dyn Read, name: &str) -> storage::Result<LogIndex> {
    let stored = state.get(&catalog::last_drop(name))?;
    let version = stored.as_deref().and_then(Version::split);
    Ok(version.map_or(0, |(version, _)| version.index))
}
