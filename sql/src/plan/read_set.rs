//! The part of the state that a SERIALIZABLE transaction has read.
//!
//! [`ReadSet`] is a snapshot that records its reads. The transaction's own changes are applied on
//! top of it and are not recorded. At COMMIT, apply checks that everything in the record is
//! unchanged. The transaction then has the same effect as if all its statements had run at the time
//! of COMMIT.
//!
//! Rows, index entries and the definitions of tables are recorded. Other records, such as users and
//! the positions of topics, are not.

use std::collections::{BTreeMap, btree_map};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storage::keys::Kind;
use storage::{Direction, KeyRange, Pair, Read, Scan, Snapshot};
use types::command::Expectation;
use types::ids::{LogIndex, Version};
use types::limits::{SERIALIZABLE_READS_MAX, SERIALIZABLE_READS_MAX_BYTES};
use types::{Error, ErrorCode, Result};

/// A snapshot that records what is read from it.
pub(super) struct ReadSet {
    base: Arc<dyn Snapshot>,
    reads: Mutex<Reads>,
}

#[derive(Default)]
struct Reads {
    /// The versions of single keys. `None` if a key had no value.
    keys: BTreeMap<Vec<u8>, Option<Version>>,
    /// The start and the end of each range. Ranges can overlap.
    ranges: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// All keys in the ranges, each with the log index of its value.
    found: BTreeMap<Vec<u8>, LogIndex>,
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
    pub fn new(base: Arc<dyn Snapshot>) -> ReadSet {
        ReadSet {
            base,
            reads: Mutex::default(),
        }
    }

    /// Returns `VALUE_TOO_LARGE` if there are more reads than apply may repeat for one transaction.
    pub fn check(&self) -> Result<()> {
        if self.reads().is_full() {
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
        let reads = self.reads();
        let keys = reads.keys.iter().map(|(key, version)| match version {
            Some(version) => Expectation::version(key.clone(), *version),
            None => Expectation::absent(key.clone()),
        });
        let ranges = reads.disjoint_ranges().into_iter().map(|(start, end)| {
            let until = end.map_or(Bound::Unbounded, Bound::Excluded);
            let found = reads
                .found
                .range::<[u8], _>((Bound::Included(start), until));
            let (mut count, mut newest) = (0, 0);
            for (_, index) in found {
                count += 1;
                newest = newest.max(*index);
            }
            let end = end.unwrap_or_default();
            Expectation::range_unchanged(start.to_vec(), end.to_vec(), newest, count)
        });
        Ok(keys.chain(ranges).collect())
    }

    /// Ignores a poisoned lock. The reads are consistent after every step, even if another thread
    /// has panicked.
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.reads.lock().unwrap_or_else(PoisonError::into_inner)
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

    /// Adds a range with all pairs in it.
    fn add_range(&mut self, start: Vec<u8>, end: Option<Vec<u8>>, pairs: Vec<FoundPair>) {
        let (mut count, mut bytes) = (0_usize, 0);
        for pair in pairs {
            if self.found.insert(pair.key, pair.index).is_none() {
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

    /// Counts a read. If there are too many reads, the transaction can no longer write, so the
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
    fn get(&self, key: &[u8]) -> storage::Result<Option<Vec<u8>>> {
        let value = self.base.get(key)?;
        if is_recorded(key) {
            let mut reads = self.reads();
            if !reads.is_full() && !reads.keys.contains_key(key) {
                let bytes = key.len() + value.as_ref().map_or(0, Vec::len);
                let version = value.as_deref().map(version_of);
                reads.keys.insert(key.to_vec(), version);
                reads.add(1, bytes);
            }
        }
        Ok(value)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let pairs = self.base.scan(range, direction);
        if range.is_empty() || !is_recorded(&range.start) || self.reads().is_full() {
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
        let mut reads = set.reads();
        if reads.is_full() {
            return;
        }
        if self.is_too_large {
            reads.add(SERIALIZABLE_READS_MAX + 1, 0);
            return;
        }
        let (mut start, mut end) = (self.range.start.clone(), self.range.end.clone());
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

/// Returns true if a concurrent change of this key is a conflict.
fn is_recorded(key: &[u8]) -> bool {
    let kinds = [
        Kind::Table,
        Kind::TableName,
        Kind::Row,
        Kind::Index,
        Kind::UniqueIndex,
    ];
    Kind::of(key).is_some_and(|kind| kinds.contains(&kind))
}

/// Returns the version of a value. Ignores a damaged value, because the code that reads it reports
/// the damage.
fn version_of(value: &[u8]) -> Version {
    let split = Version::split(value);
    split.map(|(version, _)| version).unwrap_or_default()
}
