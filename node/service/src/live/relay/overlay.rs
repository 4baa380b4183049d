//! Shows the rows in memory as a part of the state.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use parking_lot::RwLock;
use raft::AppliedState;
use storage::keys::{Kind, rows};
use storage::{Direction, KeyRange, Read, Result, Scan, Snapshot, Visitor};
use types::ids::{LogIndex, TableId, Version};

use super::held::{Row, last_drop};
use super::store::{STEP_ROWS, Store};

/// A state with the rows that were in memory when this was created. Removed rows vanish from it.
pub struct Overlay {
    state: Arc<dyn Snapshot>,
    store: Arc<RwLock<Store>>,
    tables: Arc<BTreeSet<TableId>>,
    last: Version,
    /// The log index of `state`, which is read when it is first needed.
    index: OnceLock<LogIndex>,
}

/// The writer of the previous row of a scan, with the result of [`last_drop`].
type Dropped = Option<(Arc<str>, LogIndex)>;

impl Overlay {
    /// Returns `state` with the rows of `store`. The caller has locked it as `locked`.
    pub fn over(
        state: Arc<dyn Snapshot>,
        store: &Arc<RwLock<Store>>,
        locked: &Store,
    ) -> Arc<dyn Snapshot> {
        if locked.tables.is_empty() {
            return state;
        }
        Arc::new(Overlay {
            state,
            store: Arc::clone(store),
            tables: Arc::clone(&locked.tables),
            last: locked.last,
            index: OnceLock::new(),
        })
    }

    fn is_in_memory(&self, key: &[u8]) -> bool {
        Kind::of(key) == Some(Kind::Row)
            && rows::storage_id(key).is_some_and(|table| self.tables.contains(&table))
    }

    /// Returns false for a row of a dropped user, and for one that is newer than the state, whose
    /// policies must not judge it.
    fn shows(&self, row: &Row, dropped: &mut Dropped) -> Result<bool> {
        let state = self.state.unrecorded().unwrap_or(&*self.state);
        let index = match self.index.get() {
            Some(index) => *index,
            None => {
                let index = AppliedState::load(state)?.index();
                *self.index.get_or_init(|| index)
            }
        };
        if row.version > self.last.min(Version::end_of(index)) {
            return Ok(false);
        }
        let dropped_at = match dropped {
            Some((writer, at)) if *writer == row.writer => *at,
            _ => {
                let at = last_drop(state, &row.writer)?;
                dropped.insert((Arc::clone(&row.writer), at)).1
            }
        };
        Ok(row.version.index >= dropped_at)
    }

    /// Returns the rows of a range. The store is locked only while some of them are listed.
    fn rows(&self, range: KeyRange, direction: Direction) -> impl Iterator<Item = Arc<Row>> {
        let mut left = Some(range);
        let steps = std::iter::from_fn(move || {
            let mut range = left.take()?;
            let rows = self.store.read().scan(&range, direction);
            if let Some(last) = rows.get(STEP_ROWS - 1) {
                match direction {
                    Direction::Forward => range.start = [&last.key[..], &[0]].concat().into(),
                    Direction::Reverse => range.end = Some(last.key.to_vec().into()),
                }
                left = Some(range);
            }
            Some(rows)
        });
        steps.flatten()
    }
}

impl Read for Overlay {
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        if !self.is_in_memory(key) {
            return self.state.lookup(key);
        }
        let row = self.store.read().get(key);
        match row {
            Some(row) if self.shows(&row, &mut None)? => Ok(Some(row.stored.to_vec().into())),
            _ => Ok(None),
        }
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        if !self.is_in_memory(&range.start) {
            return self.state.scan(range, direction);
        }
        let mut dropped = None;
        let pairs = self.rows(range.clone(), direction).filter_map(move |row| {
            let pair = |is_shown: bool| is_shown.then(|| (row.key.to_vec(), row.stored.to_vec()));
            self.shows(&row, &mut dropped).map(pair).transpose()
        });
        Box::new(pairs)
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visitor: Visitor<'_>) -> Result<()> {
        if !self.is_in_memory(&range.start) {
            return self.state.visit(range, direction, visitor);
        }
        let mut dropped = None;
        for row in self.rows(range.clone(), direction) {
            if self.shows(&row, &mut dropped)? && visitor(&row.key, &row.stored).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn file_bytes(&self, range: &KeyRange) -> Result<u64> {
        self.state.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.state.is_serializable()
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.state.unrecorded()
    }
}
