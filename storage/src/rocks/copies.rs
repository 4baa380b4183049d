//! Copies in memory of keys that are read often. These keys are also in the database, and the
//! copies are loaded from there when the database is opened.
//!
//! - **The keys that consumer groups scan** ([`Kind::is_churned`]): RocksDB keeps the tombstones of
//!   deleted keys until compaction, and a scan reads all of them. Every acknowledgement deletes
//!   some keys of a group, and then scans the same range. Without this copy, each acknowledgement
//!   would take longer than the one before.
//! - **Definitions** ([`Kind::is_definition`]): every statement reads several of them, and a read
//!   takes RocksDB some microseconds.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::engine::{Op, Pair};
use crate::error::Result;
use crate::keys::Kind;
use crate::limits::{DEFINITIONS_MEMORY_MAX_BYTES, GROUP_KEYS_MEMORY_MAX_BYTES};
use crate::memory::map::Map;

/// The in-memory copies of the keys that are read often.
pub(super) struct Copies {
    churned: KeysCopy,
    definitions: KeysCopy,
}

/// The in-memory copies as they were when a snapshot was taken. A copy that has exceeded its limit
/// is None, and its keys have to be read from the database.
pub(super) struct CopiesView {
    churned: Option<Map>,
    definitions: Option<Map>,
}

impl Copies {
    /// Loads the copies. `read` returns all pairs of a kind in the database.
    ///
    /// # Errors
    /// The first error of `read`.
    pub(super) fn load<P>(read: impl Fn(Kind) -> P) -> Result<Copies>
    where
        P: Iterator<Item = Result<Pair>>,
    {
        let load = |covers: fn(Kind) -> bool, max_bytes| {
            let kinds = Kind::ALL.into_iter().filter(|kind| covers(*kind));
            KeysCopy::load(covers, kinds.flat_map(&read), max_bytes)
        };
        Ok(Copies {
            churned: load(Kind::is_churned, GROUP_KEYS_MEMORY_MAX_BYTES)?,
            definitions: load(Kind::is_definition, DEFINITIONS_MEMORY_MAX_BYTES)?,
        })
    }

    /// Runs `commit`, which writes `ops` to the database. If it succeeds, applies `ops` to the
    /// copies too.
    pub(super) fn write(&self, ops: &[Op], commit: impl FnOnce() -> Result<()>) -> Result<()> {
        self.churned
            .write(ops, || self.definitions.write(ops, commit))
    }

    /// Takes a snapshot of the database with `take`. Returns it with the copies, which contain the
    /// same writes.
    pub(super) fn with_snapshot<T>(&self, take: impl FnOnce() -> T) -> (T, CopiesView) {
        let ((taken, definitions), churned) = self
            .churned
            .with_snapshot(|| self.definitions.with_snapshot(take));
        let view = CopiesView {
            churned,
            definitions,
        };
        (taken, view)
    }
}

impl CopiesView {
    /// Returns the copy that contains all keys of the same kind as `key`, if there is one.
    pub(super) fn of(&self, key: &[u8]) -> Option<&Map> {
        match Kind::of(key)? {
            kind if kind.is_definition() => self.definitions.as_ref(),
            kind if kind.is_churned() => self.churned.as_ref(),
            _ => None,
        }
    }
}

/// A copy of the keys of some kinds. Every write changes it together with the database.
struct KeysCopy {
    /// Returns true for the kinds in the copy.
    covers: fn(Kind) -> bool,
    /// None once the copy has exceeded `max_bytes`. Reads then use the database, until it is opened
    /// again.
    live: Mutex<Option<Map>>,
    max_bytes: usize,
}

impl KeysCopy {
    /// Creates the copy from `pairs`, which are all pairs of its kinds in the database.
    fn load(
        covers: fn(Kind) -> bool,
        pairs: impl Iterator<Item = Result<Pair>>,
        max_bytes: usize,
    ) -> Result<KeysCopy> {
        let mut live = Map::default();
        for pair in pairs {
            let (key, value) = pair?;
            live.insert(&key, &value);
            if live.size_bytes() > max_bytes {
                break;
            }
        }
        let live = Some(live).filter(|live| live.size_bytes() <= max_bytes);
        Ok(KeysCopy {
            covers,
            live: Mutex::new(live),
            max_bytes,
        })
    }

    fn write(&self, ops: &[Op], commit: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut live = self.lock();
        // Take the copy out first. If `commit` panics, there is then no copy instead of a wrong
        // one.
        let mut next = live.take();
        let written = commit();
        if let (Ok(()), Some(next)) = (&written, &mut next) {
            ops.iter().for_each(|op| self.apply(next, op));
        }
        *live = next.filter(|next| next.size_bytes() <= self.max_bytes);
        written
    }

    fn with_snapshot<T>(&self, take: impl FnOnce() -> T) -> (T, Option<Map>) {
        let live = self.lock();
        (take(), live.clone())
    }

    fn apply(&self, live: &mut Map, op: &Op) {
        let covers = |key: &[u8]| Kind::of(key).is_some_and(self.covers);
        match op {
            Op::Put { key, value } if covers(key) => live.insert(key, value),
            Op::Delete { key } if covers(key) => live.remove(key),
            Op::DeleteRange { range } if covers(&range.start) && !range.is_empty() => {
                live.remove_range(range);
            }
            Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Map>> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;
    use crate::keys::topics;

    fn put(offset: u64) -> Op {
        Op::put(topics::segment(1, "g", 0, offset), Vec::new())
    }

    fn len(keys: &KeysCopy) -> Option<usize> {
        let ((), live) = keys.with_snapshot(|| ());
        live.map(|live| live.size_bytes() / pair_bytes())
    }

    fn pair_bytes() -> usize {
        let mut one = Map::default();
        one.insert(&topics::segment(1, "g", 0, 0), &[]);
        one.size_bytes()
    }

    #[test]
    fn a_failed_write_does_not_change_the_copy() {
        let keys = KeysCopy::load(Kind::is_churned, std::iter::empty(), 1_000).unwrap();
        keys.write(&[put(1)], || Ok(())).unwrap();
        let failed = keys.write(&[put(2)], || Err(Error::range_without_end()));
        assert!(failed.is_err());
        assert_eq!(len(&keys), Some(1));
    }

    #[test]
    fn a_copy_that_exceeds_its_limit_is_dropped() {
        let pair = |offset| Ok((topics::segment(1, "g", 0, offset).into(), Vec::new()));
        let max_bytes = 3 * pair_bytes();
        assert_eq!(
            len(&KeysCopy::load(Kind::is_churned, (0..4).map(pair), max_bytes).unwrap()),
            None
        );
        let keys = KeysCopy::load(Kind::is_churned, (0..3).map(pair), max_bytes).unwrap();
        assert_eq!(len(&keys), Some(3));
        keys.write(&[put(3)], || Ok(())).unwrap();
        assert_eq!(len(&keys), None);
        let all = crate::KeyRange::prefix(&Kind::Segment.prefix());
        keys.write(&[Op::DeleteRange { range: all }], || Ok(()))
            .unwrap();
        assert_eq!(len(&keys), None, "a dropped copy stays dropped");
    }
}
