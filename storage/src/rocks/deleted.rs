//! Remembers deleted ranges, so that their disk space can be freed on request.
//!
//! A range delete only writes a tombstone to the memtable. RocksDB frees the space in a compaction
//! after the next flush, which never comes while a full disk stops most writes.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rocksdb::{ColumnFamily, DB, Range};
use types::limits::RECLAIM_MIN_BYTES;

use crate::limits::DELETED_RANGES_MAX;

/// The first key of a range, and the first key after it.
pub(super) type Bounds = (Vec<u8>, Vec<u8>);

/// The latest deleted ranges, the oldest first.
#[derive(Default)]
pub(super) struct DeletedRanges(Mutex<VecDeque<Bounds>>);

impl DeletedRanges {
    /// Adds a range. It is merged with those that it touches, because retention deletes the start
    /// of a partition again and again.
    pub(super) fn add(&self, start: &[u8], end: &[u8]) {
        let mut ranges = self.lock();
        let mut new = (start.to_vec(), end.to_vec());
        ranges.retain_mut(|(old_start, old_end)| {
            let is_apart = old_end.as_slice() < start || end < old_start.as_slice();
            if !is_apart {
                new.0 = std::mem::take(old_start).min(std::mem::take(&mut new.0));
                new.1 = std::mem::take(old_end).max(std::mem::take(&mut new.1));
            }
            is_apart
        });
        if ranges.len() == DELETED_RANGES_MAX {
            ranges.pop_front();
        }
        ranges.push_back(new);
    }

    /// Returns the ranges and forgets them.
    pub(super) fn take(&self) -> VecDeque<Bounds> {
        std::mem::take(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Bounds>> {
        // A panic leaves a valid list.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Compacts a deleted range if that frees space. Skips it if it has keys again, because a full disk
/// has no room for rewriting them.
pub(super) fn compact(db: &DB, family: &ColumnFamily, (start, end): &Bounds) {
    let sizes = db.get_approximate_sizes_cf(family, &[Range::new(start, end)]);
    if sizes.iter().sum::<u64>() < RECLAIM_MIN_BYTES {
        return;
    }
    let is_used = {
        let mut keys = db.raw_iterator_cf(family);
        keys.seek(start);
        keys.key().is_some_and(|key| key < end.as_slice())
    };
    if !is_used {
        db.compact_range_cf(family, Some(start), Some(end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_touch_are_merged() {
        let ranges = DeletedRanges::default();
        for (start, end) in [(b"a", b"c"), (b"x", b"y"), (b"c", b"e"), (b"b", b"d")] {
            ranges.add(start, end);
        }
        let merged =
            [(b"x", b"y"), (b"a", b"e")].map(|(start, end)| (start.to_vec(), end.to_vec()));
        assert_eq!(ranges.take(), merged);
        assert!(ranges.take().is_empty());
    }
}
