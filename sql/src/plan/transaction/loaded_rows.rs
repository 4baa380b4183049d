//! Lets a transaction read the rows that it has written to the log before its commit.
//!
//! All other data comes from its snapshot. [`super::loads`] explains why there are such rows.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storage::keys::rows;
use storage::{Direction, KeyRange, Pair, Read, Scan, Snapshot};
use types::ids::TableId;

/// Number of pairs that a scan of loaded rows copies at once.
const COPIED_PAIRS: usize = 1_000;

/// The snapshot of a transaction, together with the rows of loads.
pub struct LoadedRows {
    base: Arc<dyn Snapshot>,
    loaded: Mutex<Loaded>,
}

#[derive(Default)]
struct Loaded {
    /// A later state, which contains the rows. `None` if there was no load.
    state: Option<Arc<dyn Snapshot>>,
    storage_ids: BTreeSet<TableId>,
}

impl LoadedRows {
    /// Creates a snapshot with the data of `base` and without loads.
    pub fn new(base: Arc<dyn Snapshot>) -> LoadedRows {
        LoadedRows {
            base,
            loaded: Mutex::default(),
        }
    }

    /// Adds the rows under a storage id. `state` must contain them, and also the rows of earlier
    /// calls.
    pub fn add(&self, storage_id: TableId, state: Arc<dyn Snapshot>) {
        let mut loaded = self.loaded();
        loaded.storage_ids.insert(storage_id);
        loaded.state = Some(state);
    }

    /// Returns the later state if the key belongs to a load.
    fn state_of(&self, key: &[u8]) -> Option<Arc<dyn Snapshot>> {
        let loaded = self.loaded();
        let state = loaded.state.as_ref()?;
        let is_loaded = loaded.storage_ids.contains(&rows::storage_id(key)?);
        is_loaded.then(|| Arc::clone(state))
    }

    /// Ignores a poisoned lock. The loads are consistent after every step, even if another thread
    /// has panicked.
    fn loaded(&self) -> MutexGuard<'_, Loaded> {
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Read for LoadedRows {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        match self.state_of(key) {
            Some(state) => Ok(state.get(key)?.map(Cow::Owned)),
            None => self.base.lookup(key),
        }
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        match self.state_of(&range.start) {
            Some(state) => Box::new(LoadedScan {
                state,
                rest: Some(range.clone()),
                direction,
                copied: Vec::new().into_iter(),
            }),
            None => self.base.scan(range, direction),
        }
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.base.file_bytes(range)
    }
}

/// A scan that owns its state. It copies some pairs at a time.
struct LoadedScan {
    state: Arc<dyn Snapshot>,
    /// The range after the copied pairs. `None` if there are no more.
    rest: Option<KeyRange>,
    direction: Direction,
    copied: std::vec::IntoIter<storage::Result<Pair>>,
}

impl Iterator for LoadedScan {
    type Item = storage::Result<Pair>;

    fn next(&mut self) -> Option<storage::Result<Pair>> {
        if let Some(pair) = self.copied.next() {
            return Some(pair);
        }
        let mut range = self.rest.take()?;
        let pairs = self.state.scan(&range, self.direction);
        let pairs: Vec<_> = pairs.take(COPIED_PAIRS).collect();
        if let (COPIED_PAIRS, Some(Ok((last, _)))) = (pairs.len(), pairs.last()) {
            match self.direction {
                Direction::Forward => range.start = [last.as_slice(), &[0]].concat().into(),
                Direction::Reverse => range.end = Some(last.clone().into()),
            }
            self.rest = Some(range);
        }
        self.copied = pairs.into_iter();
        self.copied.next()
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use storage::memory::MemoryEngine;
    use storage::{Durability, Engine, Op};

    use super::*;

    fn key(table: TableId, row: u32) -> Vec<u8> {
        [rows::table_prefix(table).as_slice(), &row.to_be_bytes()].concat()
    }

    #[test]
    fn only_the_rows_of_loads_come_from_the_later_state() {
        let storage = MemoryEngine::new();
        let write = |table: TableId, rows: Range<u32>| {
            let put = |row| Op::put(key(table, row), vec![1]);
            let ops: Vec<Op> = rows.map(put).collect();
            storage.write(&ops, Durability::Flushed).expect("memory");
        };
        write(1, 0..1);
        let read = LoadedRows::new(storage.snapshot());
        write(1, 1..9);
        write(2, 0..2_500);
        assert_eq!(read.get(&key(2, 0)).expect("memory"), None);
        read.add(2, storage.snapshot());
        assert_eq!(read.get(&key(2, 0)).expect("memory"), Some(vec![1]));
        for direction in [Direction::Forward, Direction::Reverse] {
            let found = |table: TableId| -> Vec<Vec<u8>> {
                let range = KeyRange::prefix(&rows::table_prefix(table));
                let pairs = read.scan(&range, direction);
                pairs.map(|pair| pair.expect("memory").0).collect()
            };
            let mut all: Vec<Vec<u8>> = (0..2_500).map(|row| key(2, row)).collect();
            if direction == Direction::Reverse {
                all.reverse();
            }
            assert!(found(2) == all);
            assert_eq!(found(1), [key(1, 0)]);
        }
    }
}
