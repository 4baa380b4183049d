//! The engine trait: an ordered map of bytes with atomic writes, snapshots and checkpoints.
//!
//! Two engines implement it. [`crate::rocks`] stores data on the disk. [`crate::memory`] is for
//! tests and simulation, and can simulate a crash, which loses all data that was not synced or
//! flushed. All calls are synchronous and may block.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::small_bytes::{Key, SmallBytes};

/// A key with its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// A half-open range of keys: from `start` to before `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// The first key in the range.
    pub start: Key,
    /// The first key after the range. None if it extends to the end of the database.
    pub end: Option<Key>,
}

impl KeyRange {
    /// The range of all keys that start with `prefix`.
    pub fn prefix(prefix: &[u8]) -> KeyRange {
        KeyRange {
            start: prefix.into(),
            end: prefix_end(prefix),
        }
    }

    /// The range from `start` to before `end`.
    pub fn new(start: impl Into<Key>, end: impl Into<Key>) -> KeyRange {
        KeyRange {
            start: start.into(),
            end: Some(end.into()),
        }
    }

    /// The range that contains only this key.
    pub fn only(key: impl Into<Key>) -> KeyRange {
        let key = key.into();
        KeyRange::new(key.clone(), key.with(&[0]))
    }

    /// Returns the only key that can be in the range. Returns None if there can be others.
    pub fn only_key(&self) -> Option<&[u8]> {
        let rest = self.end.as_deref()?.strip_prefix(self.start.as_slice())?;
        (rest == [0]).then_some(self.start.as_slice())
    }

    /// Returns true if the range is empty.
    pub fn is_empty(&self) -> bool {
        self.end
            .as_deref()
            .is_some_and(|end| end <= self.start.as_slice())
    }

    /// Returns true if each range starts before the other one ends.
    pub fn overlaps(&self, other: &KeyRange) -> bool {
        let starts_before =
            |a: &KeyRange, b: &KeyRange| b.end.as_ref().is_none_or(|end| a.start < *end);
        starts_before(self, other) && starts_before(other, self)
    }

    /// Returns true if `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start.as_slice() <= key && self.end.as_deref().is_none_or(|end| key < end)
    }
}

/// Returns the first key after all keys that start with `prefix`, or none if there is no such key.
pub fn prefix_end(prefix: &[u8]) -> Option<Key> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some(Key::from(&prefix[..last]).with(&[prefix[last] + 1]))
}

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Ascending keys.
    Forward,
    /// Descending keys.
    Reverse,
}

/// The pairs of a scan, in order. After an error there are no more items.
pub type Scan<'a> = Box<dyn Iterator<Item = Result<Pair>> + 'a>;

/// A function that is called with the key and the value of each pair of a scan.
pub type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Reads keys and values as they were at one point in time.
///
/// Snapshots implement it, and so does [`crate::batch::Batch`], which adds its own changes.
pub trait Read {
    /// Returns the value of a key. One that is in memory, such as a definition, is not copied.
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>>;

    /// Returns a copy of the value of a key.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.lookup(key)?.map(Cow::into_owned))
    }

    /// Returns the pairs in a range, ordered by key. The range must be inside one
    /// [key kind](crate::keys::Kind).
    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a>;

    /// Calls `visitor` with the pairs that [`Read::scan`] would return, until it returns
    /// [`ControlFlow::Break`]. This is faster for many pairs, because they need not be copied.
    fn visit(&self, range: &KeyRange, direction: Direction, visitor: Visitor<'_>) -> Result<()> {
        visit_scan(self.scan(range, direction), visitor)
    }

    /// Estimates how many bytes the pairs in a range take in files. Pairs that are only in memory
    /// do not count. Engines without files return 0.
    fn file_bytes(&self, _range: &KeyRange) -> Result<u64> {
        Ok(0)
    }

    /// Returns true if a commit fails unless everything that this reader returns is unchanged.
    fn is_serializable(&self) -> bool {
        false
    }

    /// Returns the underlying snapshot if this reader records what it reads, and otherwise `None`.
    /// A transaction records its reads, because it may depend on the condition that their results
    /// are still the same. The planner's estimates are not part of that, so they read the snapshot
    /// directly. It lacks the changes of the transaction itself.
    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        None
    }
}

/// Calls `visitor` with the pairs of a scan, until it returns [`ControlFlow::Break`].
pub(crate) fn visit_scan(scan: Scan<'_>, visitor: Visitor<'_>) -> Result<()> {
    for pair in scan {
        let (key, value) = pair?;
        if visitor(&key, &value).is_break() {
            break;
        }
    }
    Ok(())
}

/// The data at one point in time. A snapshot stays valid until it is dropped, even if its engine is
/// replaced meanwhile.
pub trait Snapshot: Read + Send + Sync {}

impl<T: Read + Send + Sync> Snapshot for T {}

/// One change of the stored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Sets the value of a key.
    Put {
        /// The key.
        key: Key,
        /// The value.
        value: SmallBytes,
    },
    /// Deletes a key.
    Delete {
        /// The key.
        key: Key,
    },
    /// Deletes all keys in a range. The range must be inside one key kind, and must have an end.
    DeleteRange {
        /// The range.
        range: KeyRange,
    },
}

impl Op {
    /// Returns the change that sets the value of a key.
    pub fn put(key: impl Into<Key>, value: impl Into<SmallBytes>) -> Op {
        let (key, value) = (key.into(), value.into());
        Op::Put { key, value }
    }

    /// Returns the change that deletes a key.
    pub fn delete(key: impl Into<Key>) -> Op {
        Op::Delete { key: key.into() }
    }
}

/// Determines when a write is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The write is durable when the call returns. The log needs this.
    Synced,
    /// The write is durable when [`Engine::flush`] returns. This is enough for the state, which can
    /// be rebuilt from the log.
    Flushed,
}

/// The memory and the files of an engine. All values are 0 for engines that do not report them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Size of writes that are not in a table file yet.
    pub memtable_bytes: u64,
    /// Size of cached blocks.
    pub cache_bytes: u64,
    /// Size of the table files.
    pub table_bytes: u64,
    /// Estimated size of the data that compaction has to rewrite.
    pub compaction_pending_bytes: u64,
    /// Estimated number of keys.
    pub keys: u64,
    /// True while writes have to wait for compaction or for a flush.
    pub writes_stopped: bool,
}

/// An ordered map of bytes.
///
/// - `write` is atomic: after a crash, either all of its changes exist or none.
/// - When `write` returns, later reads see its changes.
/// - After a crash, the first writes up to some point exist, and all later ones are lost. No
///   [`Durability::Synced`] write is lost, and no write before the last `flush`.
/// - After an error of `write` or `flush`, all later writes fail too, and the process has to exit.
pub trait Engine: Send + Sync {
    /// Applies `ops` in order, atomically.
    fn write(&self, ops: &[Op], durability: Durability) -> Result<()>;

    /// Returns a snapshot of the current data.
    fn snapshot(&self) -> Arc<dyn Snapshot>;

    /// Makes all earlier writes durable.
    fn flush(&self) -> Result<()>;

    /// Flushes the engine, and writes a copy of its data to the new directory `dir`. The copy can
    /// be opened as another engine. It shares files with this one where possible.
    fn checkpoint(&self, dir: &Path) -> Result<()>;

    /// Frees the disk space of ranges that were deleted since the engine was opened, without
    /// waiting for the next compaction. It rewrites little other data. Blocks on the disk.
    fn reclaim(&self) -> Result<()> {
        Ok(())
    }

    /// Returns the engine's memory and the size of its files. This is fast, and reads no files.
    fn usage(&self) -> Result<Usage> {
        Ok(Usage::default())
    }

    /// Returns the current value of a key. This is cheaper than a snapshot.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>>;
}
