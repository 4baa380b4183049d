//! A batch of changes on top of a snapshot. Reads from the batch include its own changes, because a
//! log entry must see the effects of earlier entries in the same batch.
//!
//! The batch stores the last change of each key, and separately the deleted ranges. Deleting a
//! range removes the earlier changes inside it. So if a key has a change, that change is newer than
//! any deleted range around it. Reads therefore look for a change first, then for a deleted range,
//! and then into the snapshot. And [`Batch::into_ops`] can return all deleted ranges first,
//! followed by one operation for each key.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use crate::chain;
use crate::engine::{Direction, KeyRange, Op, Pair, Read, Scan, Snapshot};
use crate::engine::{Visitor, visit_scan};
use crate::error::Result;
use crate::small_bytes::{Key, SmallBytes};

/// The last change of a key: its new value, or none if it was deleted.
type Change = Option<SmallBytes>;

/// Changes on top of a snapshot, which are written atomically.
///
/// Invariants:
/// - Deleted ranges are not empty and do not overlap. They can be adjacent, since the ranges of two
///   key kinds must not be merged.
/// - The change of a key is newer than every deleted range that contains the key.
/// - While a savepoint is open, undoing the journal from its end restores each earlier state.
pub struct Batch {
    base: Arc<dyn Snapshot>,
    /// The last change of each key.
    entries: BTreeMap<Key, Change>,
    /// The start and the end of each deleted range.
    deleted: BTreeMap<Key, Option<Key>>,
    journal: Vec<Undo>,
    open_savepoints: usize,
    size_bytes: usize,
    digest: u64,
}

/// The kinds of changes in the digest's hash chain. These numbers must never change, since all
/// nodes compare their digests.
mod change_kind {
    pub const PUT: u8 = 1;
    pub const DELETE: u8 = 2;
    pub const DELETE_RANGE: u8 = 3;
}

/// A point to which a batch can be rolled back. It is open until it, or an older savepoint, is
/// passed to [`Batch::rollback`] or [`Batch::release`].
#[derive(Debug)]
#[must_use = "the batch keeps a journal until the savepoint is rolled back or released"]
pub struct Savepoint {
    journal_len: usize,
    /// Number of open savepoints, including this one.
    depth: usize,
}

/// The information for undoing one change.
enum Undo {
    /// A key was changed. `before` is its previous change in the batch, if it had one.
    Entry { key: Key, before: Option<Change> },
    /// A range was deleted.
    Range {
        /// Start of the range that was added to `deleted`.
        start: Key,
        /// The deleted ranges that were merged into the new one.
        ranges: Vec<(Key, Option<Key>)>,
        /// The changes inside the range, which were removed from `entries`.
        entries: Vec<(Key, Change)>,
    },
}

impl Batch {
    /// Creates an empty batch on top of `base`.
    pub fn new(base: Arc<dyn Snapshot>) -> Batch {
        Batch {
            base,
            entries: BTreeMap::new(),
            deleted: BTreeMap::new(),
            journal: Vec::new(),
            open_savepoints: 0,
            size_bytes: 0,
            digest: 0,
        }
    }

    /// Creates an empty batch on top of `base` that continues the [digest](Batch::digest) of an
    /// earlier batch.
    pub fn with_digest(base: Arc<dyn Snapshot>, digest: u64) -> Batch {
        Batch {
            digest,
            ..Batch::new(base)
        }
    }

    /// Puts the changes and savepoints on top of another snapshot.
    pub fn rebase(&mut self, base: Arc<dyn Snapshot>) {
        self.base = base;
    }

    /// Returns the hash chain over all requested changes, including those that were rolled back.
    /// The same calls in the same order always give the same digest, even if they are distributed
    /// over several batches.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    fn chain(&mut self, kind: u8, key: &[u8], rest: &[u8]) {
        // Include the length of the key, so that different pairs never have the same bytes.
        let mut head = [kind; 9];
        head[1..].copy_from_slice(&(key.len() as u64).to_be_bytes());
        self.digest = chain::link(self.digest, &[&head, key, rest]);
    }

    /// Sets the value of a key.
    pub fn put(&mut self, key: impl Into<Key>, value: impl Into<SmallBytes>) {
        self.change(key.into(), Some(value.into()));
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: impl Into<Key>) {
        self.change(key.into(), None);
    }

    fn change(&mut self, key: Key, change: Change) {
        match &change {
            Some(value) => self.chain(change_kind::PUT, &key, value),
            None => self.chain(change_kind::DELETE, &key, &[]),
        }
        let added = entry_bytes(&key, &change);
        let journal_key = (self.open_savepoints > 0).then(|| key.clone());
        let before = match self.entries.entry(key) {
            btree_map::Entry::Vacant(entry) => {
                entry.insert(change);
                None
            }
            btree_map::Entry::Occupied(mut entry) => {
                let before = entry.insert(change);
                self.size_bytes -= entry_bytes(entry.key(), &before);
                Some(before)
            }
        };
        self.size_bytes += added;
        if let Some(key) = journal_key {
            self.journal.push(Undo::Entry { key, before });
        }
    }

    /// Deletes all keys in a range. The range must be inside one key kind and have an end, or the
    /// engine refuses the batch. An empty range has no effect.
    pub fn delete_range(&mut self, range: KeyRange) {
        if range.is_empty() {
            return;
        }
        self.chain(
            change_kind::DELETE_RANGE,
            &range.start,
            range.end.as_deref().unwrap_or_default(),
        );
        let bounds = (Bound::Included(&range.start), end_bound(range.end.as_ref()));
        let entries: Vec<_> = self.entries.extract_if(bounds, |_, _| true).collect();
        for (key, change) in &entries {
            self.size_bytes -= entry_bytes(key, change);
        }
        let ranges = self.take_overlapping(&range);
        let mut merged = range;
        for (start, end) in &ranges {
            if *start < merged.start {
                merged.start.clone_from(start);
            }
            if is_end_before(merged.end.as_deref(), end.as_deref()) {
                merged.end.clone_from(end);
            }
        }
        self.insert_deleted(merged.start.clone(), merged.end);
        if self.open_savepoints > 0 {
            self.journal.push(Undo::Range {
                start: merged.start,
                ranges,
                entries,
            });
        }
    }

    /// Removes and returns the deleted ranges that overlap with `range`.
    fn take_overlapping(&mut self, range: &KeyRange) -> Vec<(Key, Option<Key>)> {
        let starts: Vec<Key> = self
            .deleted_over(range)
            .map(|(start, _)| start.clone())
            .collect();
        starts
            .into_iter()
            .filter_map(|start| self.remove_deleted(&start))
            .collect()
    }

    /// Returns the deleted ranges that overlap with `range`, in descending order.
    fn deleted_over<'a>(
        &'a self,
        range: &'a KeyRange,
    ) -> impl Iterator<Item = (&'a Key, &'a Option<Key>)> + 'a {
        self.deleted
            .range::<[u8], _>((Bound::Unbounded, end_bound(range.end.as_deref())))
            .rev()
            .take_while(|(_, end)| {
                end.as_deref()
                    .is_none_or(|end| end > range.start.as_slice())
            })
    }

    fn insert_deleted(&mut self, start: Key, end: Option<Key>) {
        self.size_bytes += range_bytes(&start, end.as_deref());
        self.deleted.insert(start, end);
    }

    fn remove_deleted(&mut self, start: &[u8]) -> Option<(Key, Option<Key>)> {
        let (start, end) = self.deleted.remove_entry(start)?;
        self.size_bytes -= range_bytes(&start, end.as_deref());
        Some((start, end))
    }

    fn is_deleted(&self, key: &[u8]) -> bool {
        // Most batches have no deleted ranges, so avoid the search.
        !self.deleted.is_empty()
            && self
                .deleted
                .range::<[u8], _>((Bound::Unbounded, Bound::Included(key)))
                .next_back()
                .is_some_and(|(_, end)| end.as_deref().is_none_or(|end| key < end))
    }

    /// Creates a savepoint at the current state.
    pub fn savepoint(&mut self) -> Savepoint {
        self.open_savepoints += 1;
        Savepoint {
            journal_len: self.journal.len(),
            depth: self.open_savepoints,
        }
    }

    /// Undoes all changes since the savepoint.
    ///
    /// # Panics
    /// If the savepoint is not open any more.
    pub fn rollback(&mut self, savepoint: Savepoint) {
        self.check_open(&savepoint);
        while self.journal.len() > savepoint.journal_len {
            if let Some(undo) = self.journal.pop() {
                self.undo(undo);
            }
        }
        self.end(&savepoint);
    }

    /// Closes the savepoint, and keeps all changes.
    ///
    /// # Panics
    /// If the savepoint is not open any more.
    pub fn release(&mut self, savepoint: Savepoint) {
        self.check_open(&savepoint);
        self.end(&savepoint);
    }

    fn check_open(&self, savepoint: &Savepoint) {
        assert!(
            savepoint.depth <= self.open_savepoints && savepoint.journal_len <= self.journal.len(),
            "the savepoint is not open any more"
        );
    }

    fn end(&mut self, savepoint: &Savepoint) {
        self.open_savepoints = savepoint.depth - 1;
        if self.open_savepoints == 0 {
            self.journal.clear();
        }
    }

    fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Entry { key, before } => {
                let key_len = key.len();
                let added = before
                    .as_ref()
                    .map_or(0, |change| entry_bytes(&key, change));
                let undone = match before {
                    Some(change) => self.entries.insert(key, change),
                    None => self.entries.remove(&key),
                };
                if let Some(change) = undone {
                    self.size_bytes -= key_len + change.map_or(0, |value| value.len());
                }
                self.size_bytes += added;
            }
            Undo::Range {
                start,
                ranges,
                entries,
            } => {
                self.remove_deleted(&start);
                for (start, end) in ranges {
                    self.insert_deleted(start, end);
                }
                for (key, change) in entries {
                    self.size_bytes += entry_bytes(&key, &change);
                    self.entries.insert(key, change);
                }
            }
        }
    }

    /// Returns the size of all keys and values that [`Batch::into_ops`] would return, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Returns true if the batch has no changes.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.deleted.is_empty()
    }

    /// Returns the changes for [`Engine::write`](crate::engine::Engine::write): first the deleted
    /// ranges, then the last change of each key, both in ascending order.
    ///
    /// In this order they have the same effect as the original calls. Only the last change of a key
    /// matters, and changes that were made before their range was deleted are no longer in the
    /// batch.
    pub fn into_ops(self) -> Vec<Op> {
        let mut ops = Vec::with_capacity(self.deleted.len() + self.entries.len());
        for (start, end) in self.deleted {
            ops.push(Op::DeleteRange {
                range: KeyRange { start, end },
            });
        }
        for (key, change) in self.entries {
            ops.push(match change {
                Some(value) => Op::Put { key, value },
                None => Op::Delete { key },
            });
        }
        ops
    }

    /// Removes the changes, and returns them as [`Batch::into_ops`] does. The digest continues. The
    /// caller writes them, and calls [`Batch::rebase`] with the result.
    ///
    /// # Panics
    /// If a savepoint is open.
    pub fn take_ops(&mut self) -> Vec<Op> {
        assert_eq!(self.open_savepoints, 0, "a savepoint is open");
        let empty = Batch::with_digest(Arc::clone(&self.base), self.digest);
        std::mem::replace(self, empty).into_ops()
    }

    /// Scans `range` in the snapshot, but skips the deleted ranges without reading their keys. A
    /// topic that was just cleared can have millions of deleted messages.
    fn scan_base<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        // The parts of `range` that are not deleted, highest first.
        let mut gaps = vec![range.clone()];
        for (start, end) in self.deleted_over(range) {
            // The deleted ranges are in descending order, so each one splits the lowest remaining
            // part, which is the last in `gaps`.
            let Some(lowest) = gaps.pop() else { break };
            if let Some(end) = end {
                gaps.push(KeyRange {
                    start: end.clone(),
                    end: lowest.end,
                });
            }
            gaps.push(KeyRange {
                start: lowest.start,
                end: Some(start.clone()),
            });
        }
        gaps.retain(|gap| !gap.is_empty());
        match direction {
            Direction::Forward => gaps.reverse(),
            Direction::Reverse => {}
        }
        match gaps.as_slice() {
            [] => Box::new(std::iter::empty()),
            [gap] => self.base.scan(gap, direction),
            _ => Box::new(
                gaps.into_iter()
                    .flat_map(move |gap| self.base.scan(&gap, direction)),
            ),
        }
    }
}

impl Read for Batch {
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        match self.entries.get(key) {
            Some(change) => Ok(change.as_deref().map(Cow::Borrowed)),
            None if self.is_deleted(key) => Ok(None),
            None => self.base.lookup(key),
        }
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let mut own = entries_in(&self.entries, range, direction).peekable();
        let base = self.scan_base(range, direction);
        if own.peek().is_none() {
            return base;
        }
        Box::new(Merged {
            direction,
            own,
            base: base.peekable(),
            failed: false,
        })
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visitor: Visitor<'_>) -> Result<()> {
        let has_own = entries_in(&self.entries, range, direction).next().is_some();
        match has_own || self.deleted_over(range).next().is_some() {
            true => visit_scan(self.scan(range, direction), visitor),
            false => self.base.visit(range, direction, visitor),
        }
    }

    fn file_bytes(&self, range: &KeyRange) -> Result<u64> {
        self.base.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.base.is_serializable()
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.base.unrecorded()
    }
}

/// Merges the batch's changes with the pairs of the snapshot.
struct Merged<'a> {
    direction: Direction,
    own: Peekable<OwnChanges<'a>>,
    base: Peekable<Scan<'a>>,
    failed: bool,
}

impl Iterator for Merged<'_> {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Result<Pair>> {
        while !self.failed {
            let order = match (self.own.peek(), self.base.peek()) {
                (None, None) => return None,
                (_, Some(Err(_))) => {
                    self.failed = true;
                    return self.base.next();
                }
                (Some(_), None) => Ordering::Less,
                (None, Some(Ok(_))) => Ordering::Greater,
                (Some((own, _)), Some(Ok((base, _)))) => match self.direction {
                    Direction::Forward => own.as_slice().cmp(base),
                    Direction::Reverse => base.as_slice().cmp(own),
                },
            };
            if order == Ordering::Greater {
                return self.base.next();
            }
            if order == Ordering::Equal {
                // The change replaces the pair of the snapshot.
                self.base.next();
            }
            if let Some((key, Some(value))) = self.own.next() {
                return Some(Ok((key.to_vec(), value.to_vec())));
            }
        }
        None
    }
}

/// The batch's changes in a range, in order.
struct OwnChanges<'a> {
    entries: Option<btree_map::Range<'a, Key, Change>>,
    direction: Direction,
}

impl<'a> Iterator for OwnChanges<'a> {
    type Item = (&'a Key, &'a Change);

    fn next(&mut self) -> Option<Self::Item> {
        let entries = self.entries.as_mut()?;
        match self.direction {
            Direction::Forward => entries.next(),
            Direction::Reverse => entries.next_back(),
        }
    }
}

fn entries_in<'a>(
    entries: &'a BTreeMap<Key, Change>,
    range: &KeyRange,
    direction: Direction,
) -> OwnChanges<'a> {
    // BTreeMap::range panics if the end is before the start.
    let entries = (!range.is_empty()).then(|| {
        let start = Bound::Included(range.start.as_slice());
        entries.range::<[u8], _>((start, end_bound(range.end.as_deref())))
    });
    OwnChanges { entries, direction }
}

/// Converts the end of a [`KeyRange`] into a bound.
fn end_bound<T>(end: Option<T>) -> Bound<T> {
    end.map_or(Bound::Unbounded, Bound::Excluded)
}

/// Returns true if the range end `a` is before `b`. None is the end of the database.
fn is_end_before(a: Option<&[u8]>, b: Option<&[u8]>) -> bool {
    match (a, b) {
        (None, _) => false,
        (Some(_), None) => true,
        (Some(a), Some(b)) => a < b,
    }
}

fn entry_bytes(key: &[u8], change: &Change) -> usize {
    key.len() + change.as_deref().map_or(0, <[u8]>::len)
}

fn range_bytes(start: &[u8], end: Option<&[u8]>) -> usize {
    start.len() + end.map_or(0, <[u8]>::len)
}
