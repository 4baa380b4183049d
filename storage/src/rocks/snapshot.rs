//! Snapshots of a RocksDB database, and scans.

use std::sync::Arc;

use rocksdb::{
    ColumnFamily, DB, DBRawIteratorWithThreadMode, Range, ReadOptions, SnapshotWithThreadMode,
};

use self::cell::Cell;
use super::copies::CopiesView;
use super::{Database, database_error};
use crate::engine::{Direction, KeyRange, Pair, Read, Scan, Visitor, visit_scan};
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
    /// The in-memory copies of some keys; none for the log's database.
    copies: Option<CopiesView>,
}

impl OwnedSnapshot {
    pub(super) fn of(database: &Arc<Database>) -> OwnedSnapshot {
        let take = || Cell::new(Arc::clone(database), |database| database.db.snapshot());
        let (cell, copies) = match &database.copies {
            Some(copies) => {
                let (cell, view) = copies.with_snapshot(take);
                (cell, Some(view))
            }
            None => (take(), None),
        };
        OwnedSnapshot { cell, copies }
    }

    /// Returns the copy in memory that contains `key` and all keys of its kind, if there is one.
    fn copy_of(&self, key: &[u8]) -> Option<&Map> {
        self.copies.as_ref()?.of(key)
    }
}

impl Read for OwnedSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        if let Some(copy) = self.copy_of(key) {
            return Read::get(copy, key);
        }
        let family = self.cell.borrow_owner().family_of(key)?;
        self.cell
            .borrow_dependent()
            .get_cf(family, key)
            .map_err(|e| database_error("read", &e))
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
        let database = self.cell.borrow_owner();
        scan(database, range, direction, |family, options| {
            let view = self.cell.borrow_dependent();
            view.raw_iterator_cf_opt(family, options)
        })
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visitor: Visitor<'_>) -> Result<()> {
        if range.is_empty() || range.only_key().is_some() || self.copy_of(&range.start).is_some() {
            return visit_scan(self.scan(range, direction), visitor);
        }
        let database = self.cell.borrow_owner();
        let mut pairs = pairs(database, range, direction, |family, options| {
            let view = self.cell.borrow_dependent();
            view.raw_iterator_cf_opt(family, options)
        })?;
        while let Some((key, value)) = pairs.iterator.item() {
            if visitor(key, value).is_break() {
                return Ok(());
            }
            pairs.advance();
        }
        pairs.status()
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

/// Scans a range of `database`. `open` creates the iterator.
pub(super) fn scan<'a>(
    database: &Database,
    range: &KeyRange,
    direction: Direction,
    open: impl FnOnce(&ColumnFamily, ReadOptions) -> DBRawIteratorWithThreadMode<'a, DB>,
) -> Scan<'a> {
    if range.is_empty() {
        return Box::new(std::iter::empty());
    }
    match pairs(database, range, direction, open) {
        Ok(pairs) => Box::new(pairs),
        Err(e) => Box::new(std::iter::once(Err(e))),
    }
}

/// Opens a scan of a range that is not empty.
fn pairs<'a>(
    database: &Database,
    range: &KeyRange,
    direction: Direction,
    open: impl FnOnce(&ColumnFamily, ReadOptions) -> DBRawIteratorWithThreadMode<'a, DB>,
) -> Result<Pairs<'a>> {
    let family = database.family_of_range(range)?;
    let mut options = ReadOptions::default();
    options.set_iterate_lower_bound(range.start.as_slice());
    if let Some(end) = &range.end {
        options.set_iterate_upper_bound(end.as_slice());
    }
    let mut iterator = open(family, options);
    match direction {
        Direction::Forward => iterator.seek_to_first(),
        Direction::Reverse => iterator.seek_to_last(),
    }
    Ok(Pairs {
        iterator,
        direction,
        ended: false,
    })
}

/// An open scan. The iterator is at the pair that is returned next.
struct Pairs<'a> {
    iterator: DBRawIteratorWithThreadMode<'a, DB>,
    direction: Direction,
    ended: bool,
}

impl Pairs<'_> {
    fn advance(&mut self) {
        match self.direction {
            Direction::Forward => self.iterator.next(),
            Direction::Reverse => self.iterator.prev(),
        }
    }

    /// Returns the error that has ended the scan, if any. RocksDB stops both at the end of the
    /// range and after an error.
    fn status(&self) -> Result<()> {
        let status = self.iterator.status();
        status.map_err(|e| database_error("scan", &e))
    }
}

impl Iterator for Pairs<'_> {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Result<Pair>> {
        if self.ended {
            return None;
        }
        let Some((key, value)) = self.iterator.item() else {
            self.ended = true;
            return self.status().err().map(Err);
        };
        let pair = (key.to_vec(), value.to_vec());
        self.advance();
        Some(Ok(pair))
    }
}
