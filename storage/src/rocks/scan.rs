//! Scans of a RocksDB database. A long scan does not displace other blocks from the cache.

use std::cell::Cell;

use rocksdb::{ColumnFamily, DBRawIterator, ReadOptions, Snapshot};
use types::limits::CACHE_PARTS_PER_SCAN;

use super::{Database, database_error, misses};
use crate::engine::{Direction, KeyRange, Pair, Scan, Visitor};
use crate::error::Result;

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

/// Scans a range in a snapshot of `database`.
pub(super) fn scan<'a>(
    (database, snapshot): (&'a Database, &'a Snapshot<'a>),
    range: &KeyRange,
    direction: Direction,
) -> Scan<'a> {
    if range.is_empty() {
        return Box::new(std::iter::empty());
    }
    match Pairs::open((database, snapshot), range, direction) {
        Ok(pairs) => Box::new(pairs),
        Err(e) => Box::new(std::iter::once(Err(e))),
    }
}

/// How an iterator treats blocks that are not in the cache. A scan only moves down this list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Uncached {
    Fail,
    ReadAndCache,
    Read,
}

/// The pairs that a scan reads.
struct Source<'a> {
    snapshot: &'a Snapshot<'a>,
    family: &'a ColumnFamily,
    range: KeyRange,
    direction: Direction,
}

/// An open scan. The iterator is at the pair that is returned next.
pub(super) struct Pairs<'a> {
    source: Source<'a>,
    iterator: DBRawIterator<'a>,
    uncached: Uncached,
    /// With [`Uncached::Fail`], the key before the iterator's.
    previous: Vec<u8>,
    /// Size of the pairs that may still be added to the cache.
    room: usize,
    ended: bool,
}

impl<'a> Source<'a> {
    /// Returns an iterator at the first pair, or at the existing key `at`.
    fn iterator(&self, uncached: Uncached, at: Option<&[u8]>) -> DBRawIterator<'a> {
        let mut options = match uncached {
            Uncached::Fail => misses::only_memory(),
            Uncached::ReadAndCache | Uncached::Read => ReadOptions::default(),
        };
        options.fill_cache(uncached != Uncached::Read);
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
    /// Opens a scan of a range that is not empty.
    pub(super) fn open(
        (database, snapshot): (&'a Database, &'a Snapshot<'a>),
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Pairs<'a>> {
        let source = Source {
            snapshot,
            family: database.family_of_range(range)?,
            range: range.clone(),
            direction,
        };
        let room =
            (database.cache_bytes / CACHE_PARTS_PER_SCAN).saturating_sub(SCANNED_BYTES.get());
        let uncached = match misses::are_reported() {
            true => Uncached::Fail,
            false if room == 0 => Uncached::Read,
            false => Uncached::ReadAndCache,
        };
        let mut pairs = Pairs {
            iterator: source.iterator(uncached, None),
            source,
            uncached,
            previous: Vec::new(),
            room,
            ended: false,
        };
        if pairs.has_missed() {
            pairs.reopen(Uncached::ReadAndCache, None);
        }
        Ok(pairs)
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
        self.room = self.room.saturating_sub(bytes);
        if self.uncached == Uncached::Fail {
            self.previous.clear();
            self.previous
                .extend(self.iterator.key().unwrap_or_default());
            self.step();
            if !self.has_missed() {
                return;
            }
            let previous = std::mem::take(&mut self.previous);
            self.reopen(Uncached::ReadAndCache, Some(&previous));
        } else if self.uncached == Uncached::ReadAndCache && self.room == 0 {
            let current = self.iterator.key().map(<[u8]>::to_vec);
            self.reopen(Uncached::Read, current.as_deref());
        }
        misses::on_disk(|| self.step());
    }

    /// Does nothing after an error.
    fn step(&mut self) {
        match self.source.direction {
            Direction::Forward => self.iterator.next(),
            Direction::Reverse => self.iterator.prev(),
        }
    }

    fn has_missed(&self) -> bool {
        !self.iterator.valid() && misses::is_miss(&self.iterator.status())
    }

    fn reopen(&mut self, uncached: Uncached, at: Option<&[u8]>) {
        self.iterator = misses::on_disk(|| self.source.iterator(uncached, at));
        self.uncached = uncached;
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
        self.advance(pair.0.len() + pair.1.len());
        Some(Ok(pair))
    }
}
