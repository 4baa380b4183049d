//! Snapshots of a RocksDB database.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use rocksdb::{DB, Range, ReadOptions, SnapshotWithThreadMode};

use self::cell::Cell;
use super::Database;
use super::copies::CopiesView;
use super::errors::database_error;
use super::scan::{self, Pairs};
use crate::engine::{Direction, KeyRange, Read, Scan, Visitor, visit_scan};
use crate::error::Result;
use crate::memory::map::Map;

mod cell {
    #![expect(clippy::mem_forget, reason = "the macro self_cell needs it")]

    use super::{Arc, DB, Database, SnapshotWithThreadMode};

    type View<'a> = SnapshotWithThreadMode<'a, DB>;

    self_cell::self_cell!(
        /// A snapshot, with the database that it borrows from.
        pub(super) struct Cell {
            owner: Arc<Database>,

            #[covariant]
            dependent: View,
        }
    );
}

/// A snapshot that keeps its database open.
pub(super) struct OwnedSnapshot {
    cell: Cell,
    /// The options of all lookups.
    options: OnceLock<ReadOptions>,
    /// The in-memory copies of some keys; none for the log's database.
    copies: Option<CopiesView>,
    /// The number of its last write, if it uses the cache of rows.
    last_write: Option<u64>,
}

impl OwnedSnapshot {
    pub(super) fn of(database: &Arc<Database>) -> OwnedSnapshot {
        let take = || Cell::new(Arc::clone(database), |database| database.db.snapshot());
        let (cell, copies, last_write) = match &database.copies {
            Some(copies) => {
                let numbered = || (take(), database.recent_rows.last_write());
                let ((cell, last_write), view) = copies.with_snapshot(numbered);
                (cell, Some(view), Some(last_write))
            }
            None => (take(), None, None),
        };
        OwnedSnapshot {
            cell,
            options: OnceLock::new(),
            copies,
            last_write,
        }
    }

    fn pairs(&self, range: &KeyRange, direction: Direction) -> Result<Pairs<'_>> {
        let (database, view) = (self.cell.borrow_owner(), self.cell.borrow_dependent());
        database.pairs(view, range, direction)
    }

    /// Returns the copy in memory that contains `key` and all keys of its kind, if there is one.
    fn copy_of(&self, key: &[u8]) -> Option<&Map> {
        self.copies.as_ref()?.of(key)
    }
}

impl Read for OwnedSnapshot {
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        if let Some(copy) = self.copy_of(key) {
            return copy.lookup(key);
        }
        let options = self.options.get_or_init(|| {
            let mut options = ReadOptions::default();
            options.set_snapshot(self.cell.borrow_dependent());
            options
        });
        let database = self.cell.borrow_owner();
        let read = || {
            let found = (database.db).get_cf_opt(database.family_of(key)?, key, options);
            found.map_err(|e| database_error("read", &e))
        };
        let found = match self.last_write {
            Some(last_write) => database.recent_rows.get(last_write, key, read)?,
            None => read()?,
        };
        Ok(found.map(Cow::Owned))
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        if let Some(copy) = self.copy_of(&range.start) {
            return copy.scan(range, direction);
        }
        if let Some(key) = range.only_key() {
            // A lookup is several times faster than an iterator.
            let found = self.get(key).map(|value| Some((key.to_vec(), value?)));
            return Box::new(found.transpose().into_iter());
        }
        if range.is_empty() {
            return Box::new(std::iter::empty());
        }
        scan::boxed(self.pairs(range, direction))
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visitor: Visitor<'_>) -> Result<()> {
        if let Some(copy) = self.copy_of(&range.start) {
            return copy.visit(range, direction, visitor);
        }
        if range.is_empty() || range.only_key().is_some() {
            return visit_scan(self.scan(range, direction), visitor);
        }
        self.pairs(range, direction)?.visit(visitor)
    }

    fn file_bytes(&self, range: &KeyRange) -> Result<u64> {
        let Some(end) = range.end.as_deref().filter(|_| !range.is_empty()) else {
            return Ok(0);
        };
        let database = self.cell.borrow_owner();
        let family = database.family_of_range(range)?;
        let sizes = database
            .db
            .get_approximate_sizes_cf(family, &[Range::new(&range.start, end)]);
        Ok(sizes.into_iter().sum())
    }
}
