//! The part of the state that a transaction has read.
//!
//! [`ReadSet`] is a snapshot that records its reads. The transaction's own changes are applied on
//! top of it and are not recorded. If everything in the record is unchanged in a later state, the
//! statements would have had the same results there. The transaction can then move to that state.
//!
//! At the COMMIT of a SERIALIZABLE transaction, apply checks this for rows, index entries and the
//! definitions of tables, but not for other records, such as users and the positions of topics.

use std::borrow::Cow;
use std::collections::{BTreeMap, btree_map};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sql_syntax::statement::Isolation;
use storage::keys::{Kind, rows};
use storage::{Direction, KeyRange, Pair, Read, Scan, Snapshot};
use types::command::Expectation;
use types::ids::{LogIndex, TableId, Version};
use types::{Error, ErrorCode, Result};

use crate::limits::{SERIALIZABLE_READS_MAX, SERIALIZABLE_READS_MAX_BYTES};

/// A snapshot that records what is read from it.
pub(super) struct ReadSet {
    base: Arc<dyn Snapshot>,
    isolation: Isolation,
    /// The reads of the statements that have ended.
    earlier: Mutex<Record>,
    /// The reads of the current statement.
    current: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// Rows, index entries and the definitions of tables.
    data: Reads,
    /// Other values with a version.
    others: Reads,
    /// The storage ids of the tables whose rows were read, each with the state of the first read.
    tables: BTreeMap<TableId, Arc<dyn Snapshot>>,
    /// True after a read whose result cannot be compared, such as the time of the state.
    is_pinned: bool,
}

impl Record {
    /// Returns the reads to which a key has to be added, if any.
    fn reads_of(&mut self, key: &[u8]) -> Option<&mut Reads> {
        use Kind::*;
        let reads = match Kind::of(key)? {
            Search | Posting | Pending => &mut self.data,
            Table | TableName | Row | Index | UniqueIndex => &mut self.data,
            // These never belong to the snapshot of a transaction.
            Grant | SequencePosition | LastDrop => return None,
            // No plan expects the settings that it has only read.
            UserSettings | ByteLimit => return None,
            Counter | Job | File | RowTime | Schedule => &mut self.others,
            kind if kind.is_definition() => &mut self.others,
            _ => {
                self.is_pinned = true;
                return None;
            }
        };
        (!reads.is_full()).then_some(reads)
    }

    fn add_table(&mut self, key: &[u8], state: &Arc<dyn Snapshot>) {
        if let Some(table) = rows::storage_id(key) {
            self.tables
                .entry(table)
                .or_insert_with(|| Arc::clone(state));
        }
    }
}

#[derive(Default)]
struct Reads {
    /// The version and the size of single keys. There is no version if a key had no value.
    keys: BTreeMap<Vec<u8>, (Option<Version>, usize)>,
    /// The start and the end of each range. Ranges can overlap.
    ranges: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// All keys in the ranges, each with the log index of its value and its size.
    found: BTreeMap<Vec<u8>, (LogIndex, usize)>,
    /// Number of keys and ranges that apply has to read again.
    count: usize,
    /// Size of the keys and values that were read, in bytes.
    bytes: usize,
}

/// A pair that was found in a range.
struct FoundPair {
    key: Vec<u8>,
    index: LogIndex,
    /// Size of the key and the value.
    bytes: usize,
}

impl ReadSet {
    pub fn new(base: Arc<dyn Snapshot>, isolation: Isolation) -> ReadSet {
        ReadSet {
            base,
            isolation,
            earlier: Mutex::default(),
            current: Mutex::default(),
        }
    }

    /// Adds the reads of the current statement to those of the earlier ones.
    pub fn end_statement(&self) {
        let current = std::mem::take(&mut *lock(&self.current));
        let mut earlier = lock(&self.earlier);
        earlier.data.absorb(current.data);
        earlier.others.absorb(current.others);
        earlier.is_pinned |= current.is_pinned;
        for (table, state) in current.tables {
            earlier.tables.entry(table).or_insert(state);
        }
    }

    /// Returns the state in which rows of a table were first read. `with_current` is true if the
    /// current statement counts.
    pub fn first_read(&self, table: TableId, with_current: bool) -> Option<Arc<dyn Snapshot>> {
        let of = |record: &Mutex<Record>| lock(record).tables.get(&table).cloned();
        of(&self.earlier).or_else(|| of(&self.current).filter(|_| with_current))
    }

    /// Returns the conditions under which the earlier statements would have the same results in
    /// another state. Returns `None` if these are not known.
    pub fn same_results(&self) -> Option<Vec<Expectation>> {
        let earlier = lock(&self.earlier);
        if earlier.is_pinned || earlier.data.is_full() || earlier.others.is_full() {
            return None;
        }
        Some([earlier.data.expectations(), earlier.others.expectations()].concat())
    }

    /// Takes the reads of the earlier statements to another state. `has_same_results` is true if
    /// [`ReadSet::same_results`] holds there.
    pub fn moved_to(&self, base: Arc<dyn Snapshot>, has_same_results: bool) -> ReadSet {
        let mut earlier = std::mem::take(&mut *lock(&self.earlier));
        if has_same_results {
            for state in earlier.tables.values_mut() {
                *state = Arc::clone(&base);
            }
        } else {
            earlier = Record {
                tables: earlier.tables,
                ..Record::default()
            };
        }
        ReadSet {
            earlier: Mutex::new(earlier),
            ..ReadSet::new(base, self.isolation)
        }
    }

    /// Ends the current statement. Returns `VALUE_TOO_LARGE` if there are more reads than apply may
    /// repeat for one transaction.
    pub fn check(&self) -> Result<()> {
        self.end_statement();
        if lock(&self.earlier).data.is_full() {
            let message = format!(
                "a SERIALIZABLE transaction that writes can read at most {SERIALIZABLE_READS_MAX} \
                 rows and index entries, and {SERIALIZABLE_READS_MAX_BYTES} bytes; read less, or \
                 use REPEATABLE READ"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        Ok(())
    }

    /// Returns the expectations that everything that was read is unchanged.
    pub fn expectations(&self) -> Result<Vec<Expectation>> {
        self.check()?;
        Ok(lock(&self.earlier).data.expectations())
    }
}

/// Ignores a poisoned lock. The reads are consistent after every step, even if another thread has
/// panicked.
fn lock(record: &Mutex<Record>) -> MutexGuard<'_, Record> {
    record.lock().unwrap_or_else(PoisonError::into_inner)
}

fn expect_key(key: &[u8], version: Option<Version>) -> Expectation {
    match version {
        Some(version) => Expectation::version(key.to_vec(), version),
        None => Expectation::absent(key.to_vec()),
    }
}

/// Returns true if a transaction cannot have this number or size of reads, because apply has to
/// repeat them.
fn are_too_many(count: usize, bytes: usize) -> bool {
    count > SERIALIZABLE_READS_MAX || bytes > SERIALIZABLE_READS_MAX_BYTES
}

impl Reads {
    fn is_full(&self) -> bool {
        are_too_many(self.count, self.bytes)
    }

    fn expectations(&self) -> Vec<Expectation> {
        let keys = self
            .keys
            .iter()
            .map(|(key, (version, _))| expect_key(key, *version));
        let ranges = self.disjoint_ranges().into_iter().map(|(start, end)| {
            let until = end.map_or(Bound::Unbounded, Bound::Excluded);
            let found = self.found.range::<[u8], _>((Bound::Included(start), until));
            let (mut count, mut newest) = (0, 0);
            for (_, (index, _)) in found {
                count += 1;
                newest = newest.max(*index);
            }
            let end = end.unwrap_or_default();
            Expectation::range_unchanged(start.to_vec(), end.to_vec(), newest, count)
        });
        keys.chain(ranges).collect()
    }

    /// Adds other reads of the same state.
    fn absorb(&mut self, other: Reads) {
        if self.is_full() || other.is_full() {
            return self.add(other.count, other.bytes);
        }
        for (key, (version, bytes)) in other.keys {
            self.add_key(&key, version, bytes);
        }
        // Ranges and pairs are sorted, so each pair is added with the first range that has it.
        let found = other.found.into_iter();
        let found = found.map(|(key, (index, bytes))| FoundPair { key, index, bytes });
        let mut found = found.peekable();
        for (start, end) in other.ranges {
            let is_inside = |pair: &FoundPair| end.as_ref().is_none_or(|end| pair.key < *end);
            let pairs = std::iter::from_fn(|| found.next_if(is_inside)).collect();
            self.add_range(start, end, pairs);
        }
    }

    fn add_key(&mut self, key: &[u8], version: Option<Version>, bytes: usize) {
        if !self.keys.contains_key(key) {
            self.keys.insert(key.to_vec(), (version, bytes));
            self.add(1, bytes);
        }
    }

    /// Adds a range with all pairs in it.
    fn add_range(&mut self, start: Vec<u8>, end: Option<Vec<u8>>, pairs: Vec<FoundPair>) {
        let (mut count, mut bytes) = (0_usize, 0);
        for pair in pairs {
            if self
                .found
                .insert(pair.key, (pair.index, pair.bytes))
                .is_none()
            {
                count += 1;
                bytes += pair.bytes;
            }
        }
        match self.ranges.entry(start) {
            btree_map::Entry::Vacant(entry) => {
                // An empty range counts as one read.
                count = count.max(1);
                bytes += entry.key().len() + end.as_ref().map_or(0, Vec::len);
                entry.insert(end);
            }
            btree_map::Entry::Occupied(mut entry) => {
                let longer = later(entry.get().as_deref(), end.as_deref()).map(<[u8]>::to_vec);
                entry.insert(longer);
            }
        }
        self.add(count, bytes);
    }

    /// Returns the ranges without overlaps. With overlaps, a client could make apply read the same
    /// part of a table thousands of times, together with the tombstones of deleted rows.
    fn disjoint_ranges(&self) -> Vec<(&[u8], Option<&[u8]>)> {
        let mut disjoint: Vec<(&[u8], Option<&[u8]>)> = Vec::new();
        for (start, end) in &self.ranges {
            let (start, end) = (start.as_slice(), end.as_deref());
            match disjoint.last_mut() {
                Some((_, last)) if last.is_none_or(|last| start < last) => {
                    *last = later(*last, end);
                }
                _ => disjoint.push((start, end)),
            }
        }
        disjoint
    }

    /// Counts a read. If there are too many reads, they are of no use any more, so the
    /// recorded reads are deleted.
    fn add(&mut self, count: usize, bytes: usize) {
        self.count += count;
        self.bytes += bytes;
        if self.is_full() {
            self.keys.clear();
            self.ranges.clear();
            self.found.clear();
        }
    }
}

/// Returns the later one of two ends of ranges. `None` is the end of the database.
fn later<'a>(a: Option<&'a [u8]>, b: Option<&'a [u8]>) -> Option<&'a [u8]> {
    Some(a?.max(b?))
}

impl Read for ReadSet {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        let value = self.base.lookup(key)?;
        let mut current = lock(&self.current);
        if value.is_some() {
            current.add_table(key, &self.base);
        }
        if let Some(reads) = current.reads_of(key) {
            let bytes = key.len() + value.as_deref().map_or(0, <[u8]>::len);
            reads.add_key(key, value.as_deref().map(version_of), bytes);
        }
        Ok(value)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let pairs = self.base.scan(range, direction);
        let mut current = lock(&self.current);
        current.add_table(&range.start, &self.base);
        if range.is_empty() || current.reads_of(&range.start).is_none() {
            return pairs;
        }
        Box::new(RecordedScan {
            set: self,
            pairs,
            range: range.clone(),
            direction,
            has_ended: false,
            found: Vec::new(),
            bytes: 0,
            is_too_large: false,
        })
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.base.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.isolation == Isolation::Serializable
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        Some(&*self.base)
    }
}

/// A scan that is recorded when it is dropped. It may have read only a part of its range.
struct RecordedScan<'a> {
    set: &'a ReadSet,
    pairs: Scan<'a>,
    range: KeyRange,
    direction: Direction,
    has_ended: bool,
    /// The pairs that the scan has returned, in order.
    found: Vec<FoundPair>,
    /// Size of these pairs, in bytes.
    bytes: usize,
    /// True if there are too many pairs for one transaction. `found` is then empty.
    is_too_large: bool,
}

impl Iterator for RecordedScan<'_> {
    type Item = storage::Result<Pair>;

    fn next(&mut self) -> Option<storage::Result<Pair>> {
        let next = self.pairs.next();
        match &next {
            Some(Ok((key, value))) if !self.is_too_large => {
                let pair = FoundPair {
                    key: key.clone(),
                    index: version_of(value).index,
                    bytes: key.len() + value.len(),
                };
                self.bytes += pair.bytes;
                self.found.push(pair);
                if are_too_many(self.found.len(), self.bytes) {
                    self.is_too_large = true;
                    self.found = Vec::new();
                }
            }
            Some(_) => {}
            None => self.has_ended = true,
        }
        next
    }
}

impl Drop for RecordedScan<'_> {
    fn drop(&mut self) {
        let set = self.set;
        let mut current = lock(&set.current);
        let Some(reads) = current.reads_of(&self.range.start) else {
            return;
        };
        if self.is_too_large {
            reads.add(SERIALIZABLE_READS_MAX + 1, 0);
            return;
        }
        let (mut start, mut end) = (
            self.range.start.to_vec(),
            self.range.end.clone().map(Vec::from),
        );
        if !self.has_ended {
            let Some(last) = self.found.last() else {
                return;
            };
            match self.direction {
                // The end of a range is exclusive.
                Direction::Forward => end = Some([last.key.as_slice(), &[0]].concat()),
                Direction::Reverse => start = last.key.clone(),
            }
        }
        reads.add_range(start, end, std::mem::take(&mut self.found));
    }
}

/// Returns the version of a value. Ignores a damaged value, because the code that reads it reports
/// the damage.
fn version_of(value: &[u8]) -> Version {
    let split = Version::split(value);
    split.map(|(version, _)| version).unwrap_or_default()
}
