//! Scans of a RocksDB database. A long scan does not displace other blocks from the cache.

use std::cell::Cell;

use rocksdb::{ColumnFamily, DBRawIterator, ReadOptions, Snapshot};

use super::errors::database_error;
use crate::engine::{Direction, KeyRange, Pair, Scan, Visitor};
use crate::error::Result;
use crate::limits::CACHE_PARTS_PER_SCAN;

thread_local! {
    static SCANNED_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// Runs `part`, whose scans continue one that has already read `scanned_bytes`.
pub fn continue_scan<T>(scanned_bytes: usize, part: impl FnOnce() -> T) -> T {
    let before = SCANNED_BYTES.replace(scanned_bytes);
    let result = part();
    SCANNED_BYTES.set(before);
    result
}

/// Returns the pairs of a scan, or only the error with which it failed to open.
pub(super) fn boxed(opened: Result<Pairs<'_>>) -> Scan<'_> {
    match opened {
        Ok(pairs) => Box::new(pairs),
        Err(e) => Box::new(std::iter::once(Err(e))),
    }
}

/// The pairs that a scan reads.
pub(super) struct Source<'a> {
    pub snapshot: &'a Snapshot<'a>,
    pub family: &'a ColumnFamily,
    pub range: KeyRange,
    pub direction: Direction,
}

/// An open scan.
pub(super) struct Pairs<'a> {
    source: Source<'a>,
    iterator: DBRawIterator<'a>,
    /// Size of the pairs that may still be added to the cache.
    room: usize,
    /// Size of the pair at the iterator if it has been returned. Many scans never ask for the next.
    returned: Option<usize>,
    ended: bool,
}

impl<'a> Source<'a> {
    /// Returns an iterator at the first pair, or at the existing key `at`.
    fn iterator(&self, caches: bool, at: Option<&[u8]>) -> DBRawIterator<'a> {
        let mut options = ReadOptions::default();
        options.fill_cache(caches);
        options.set_iterate_lower_bound(self.range.start.as_slice());
        if let Some(end) = &self.range.end {
            options.set_iterate_upper_bound(end.as_slice());
        }
        let mut iterator = self.snapshot.raw_iterator_cf_opt(self.family, options);
        match (at, self.direction) {
            (Some(key), _) => iterator.seek(key),
            (None, Direction::Forward) => iterator.seek_to_first(),
            (None, Direction::Reverse) => iterator.seek_to_last(),
        }
        iterator
    }
}

impl<'a> Pairs<'a> {
    pub(super) fn open(source: Source<'a>, cache_bytes: usize) -> Pairs<'a> {
        let room = (cache_bytes / CACHE_PARTS_PER_SCAN).saturating_sub(SCANNED_BYTES.get());
        Pairs {
            iterator: source.iterator(room > 0, None),
            source,
            room,
            returned: None,
            ended: false,
        }
    }

    /// Implements [`crate::Read::visit`].
    pub(super) fn visit(mut self, visitor: Visitor<'_>) -> Result<()> {
        while let Some((key, value)) = self.iterator.item() {
            if visitor(key, value).is_break() {
                return Ok(());
            }
            self.advance(key.len() + value.len());
        }
        self.status()
    }

    /// Moves past the current pair, which has `bytes`.
    fn advance(&mut self, bytes: usize) {
        if (1..=bytes).contains(&self.room) {
            self.iterator = self.source.iterator(false, self.iterator.key());
        }
        self.room = self.room.saturating_sub(bytes);
        match self.source.direction {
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
        if let Some(bytes) = self.returned.take() {
            self.advance(bytes);
        }
        let Some((key, value)) = self.iterator.item() else {
            self.ended = true;
            return self.status().err().map(Err);
        };
        self.returned = Some(key.len() + value.len());
        Some(Ok((key.to_vec(), value.to_vec())))
    }
}
