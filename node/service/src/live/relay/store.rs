//! The rows in the memory of one node, in the orders in which they are read, sent and removed.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use storage::keys::rows;
use storage::{Direction, KeyRange};
use types::ids::{LogIndex, TableId, Version, WallTimeUs};

use super::feeds::Feeds;
use super::held::{Epoch, Row};
use super::wire::{Arrival, Pull};

/// Number of rows that are read, sent or removed while the store is locked once.
pub const STEP_ROWS: usize = 256;
/// Size after which no further rows are sent in one frame.
const FRAME_BYTES: usize = 256 << 10;
/// Removed rows that subscribers have yet to read can take one part in this many of the limit.
const REMOVED_PART: usize = 16;

/// The size of the rows in the memory of a node, and how many it has dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The memory of the rows.
    pub bytes: usize,
    /// Number of rows that were dropped before their time, because the memory was full.
    pub dropped: u64,
}

/// The rows of all tables in memory.
#[derive(Default)]
pub struct Store {
    max_bytes: usize,
    pub usage: Usage,
    /// The version of the last change.
    pub last: Version,
    /// The tables that have had rows, until they are dropped. Snapshots share the set.
    pub tables: Arc<BTreeSet<TableId>>,
    pub feeds: Feeds,
    by_key: BTreeMap<Arc<[u8]>, Arc<Row>>,
    by_expiry: BTreeMap<(WallTimeUs, Version), Arc<Row>>,
    origins: BTreeMap<Epoch, Origin>,
    writers: HashMap<Arc<str>, Writer>,
    by_size: BTreeSet<(usize, Arc<str>)>,
    /// Removed rows to which feeds refer, oldest first, and their memory.
    removed: (VecDeque<Arc<Row>>, usize),
}

#[derive(Default)]
struct Origin {
    /// The number of the last row that has arrived, even if it was not kept.
    known: u64,
    rows: BTreeMap<u64, Arc<Row>>,
}

#[derive(Default)]
struct Writer {
    bytes: usize,
    rows: BTreeMap<Version, Arc<Row>>,
}

impl Store {
    pub fn new(max_bytes: usize) -> Store {
        Store {
            max_bytes,
            ..Store::default()
        }
    }

    /// Returns the number of the last row of each origin.
    pub fn known(&self) -> BTreeMap<Epoch, u64> {
        let origins = self.origins.iter();
        origins.map(|(epoch, of)| (*epoch, of.known)).collect()
    }

    /// Notes that a row has arrived. Returns false if it has arrived before.
    pub fn is_new(&mut self, arrival: &Arrival) -> bool {
        let origin = self.origins.entry(arrival.origin).or_default();
        let is_new = arrival.number > origin.known;
        origin.known = origin.known.max(arrival.number);
        is_new
    }

    /// Adds a row on a node that has applied the log up to `applied`. It replaces a row with the
    /// same key.
    pub fn insert(&mut self, arrival: &Arrival, applied: LogIndex) {
        let new = &arrival.row;
        let Some(table) = rows::storage_id(&new.key) else {
            return;
        };
        if let Some(old) = self.by_key.get(&*new.key).cloned() {
            self.remove(&old);
        }
        if !self.tables.contains(&table) {
            Arc::make_mut(&mut self.tables).insert(table);
        }
        let version = self.next_version(applied);
        let writer = self.writers.get_key_value(new.writer.as_str());
        let row = Arc::new(Row {
            key: Arc::from(&*new.key),
            stored: [&version.to_bytes()[..], &new.row].concat().into(),
            writer: writer.map_or_else(|| new.writer.as_str().into(), |(name, _)| Arc::clone(name)),
            version,
            checked_at: arrival.checked_at,
            origin: (arrival.origin, arrival.number),
            expires_at: new.expires_at,
        });
        let held = || Arc::clone(&row);
        self.by_key.insert(Arc::clone(&row.key), held());
        self.by_expiry.insert((row.expires_at, version), held());
        let origin = self.origins.entry(arrival.origin).or_default();
        origin.rows.insert(arrival.number, held());
        self.change_writer(&row.writer, |writer| {
            writer.bytes += row.bytes();
            writer.rows.insert(version, held());
        });
        self.usage.bytes += row.bytes();
        self.feeds.deliver(version, &row);
        self.make_room();
    }

    /// Drops the oldest rows of the largest writers until the rest fits.
    fn make_room(&mut self) {
        while self.usage.bytes > self.max_bytes
            && let Some((_, largest)) = self.by_size.last()
            && let Some(row) = self.oldest_of(largest)
        {
            self.remove(&row);
            self.usage.dropped += 1;
        }
    }

    fn next_version(&mut self, applied: LogIndex) -> Version {
        self.last = match (applied > self.last.index, self.last.ordinal.checked_add(1)) {
            (false, Some(ordinal)) => Version {
                ordinal,
                ..self.last
            },
            _ => Version {
                index: applied.max(self.last.index + 1),
                ordinal: 0,
            },
        };
        self.last
    }

    fn change_writer(&mut self, name: &Arc<str>, change: impl FnOnce(&mut Writer)) {
        let writer = self.writers.entry(Arc::clone(name)).or_default();
        self.by_size.remove(&(writer.bytes, Arc::clone(name)));
        change(writer);
        if writer.rows.is_empty() {
            self.writers.remove(name);
        } else {
            self.by_size.insert((writer.bytes, Arc::clone(name)));
        }
    }

    /// Removes a row that the store has, and tells its subscribers.
    fn remove(&mut self, row: &Arc<Row>) {
        self.by_key.remove(&row.key);
        self.by_expiry.remove(&(row.expires_at, row.version));
        if let Some(origin) = self.origins.get_mut(&row.origin.0) {
            origin.rows.remove(&row.origin.1);
        }
        self.change_writer(&row.writer, |writer| {
            writer.bytes -= row.bytes();
            writer.rows.remove(&row.version);
        });
        self.usage.bytes -= row.bytes();
        let at = self.next_version(self.last.index);
        self.feeds.deliver(at, row);
        if Arc::weak_count(row) > 0 {
            self.removed.0.push_back(Arc::clone(row));
            self.removed.1 += row.bytes();
            self.release();
        }
    }

    /// Frees the oldest removed rows if no feed needs them, or if they take too much memory.
    fn release(&mut self) {
        let (rows, bytes) = &mut self.removed;
        while let Some(row) = rows.front()
            && (Arc::weak_count(row) == 0 || *bytes > self.max_bytes / REMOVED_PART)
        {
            *bytes -= row.bytes();
            rows.pop_front();
        }
    }

    /// Removes up to [`STEP_ROWS`] rows that `next` finds. Returns true if it may find more.
    fn remove_some(&mut self, next: impl Fn(&Store) -> Option<Arc<Row>>) -> bool {
        (0..STEP_ROWS).all(|_| next(self).map(|row| self.remove(&row)).is_some())
    }

    /// Removes some rows that have expired. Returns true if there may be more.
    pub fn expire(&mut self, now: WallTimeUs) -> bool {
        self.release();
        self.origins.retain(|_, origin| !origin.rows.is_empty());
        self.remove_some(|store| {
            let first = store.by_expiry.values().next();
            first.filter(|row| row.expires_at <= now).cloned()
        })
    }

    /// Removes some rows of a writer that arrived before a log index. Returns true if there may be
    /// more.
    pub fn remove_writer(&mut self, name: &str, before: LogIndex) -> bool {
        self.remove_some(|store| {
            let oldest = store.oldest_of(name);
            oldest.filter(|row| row.version.index < before)
        })
    }

    /// Removes some rows of a dropped table. Returns true if there may be more.
    pub fn remove_table(&mut self, table: TableId) -> bool {
        let range = KeyRange::prefix(&rows::table_prefix(table));
        let has_more = self.remove_some(|store| store.range(&range).next().cloned());
        if !has_more {
            Arc::make_mut(&mut self.tables).remove(&table);
        }
        has_more
    }

    fn oldest_of(&self, writer: &str) -> Option<Arc<Row>> {
        self.writers.get(writer)?.rows.values().next().cloned()
    }

    /// Returns the names that have rows.
    pub fn writers(&self) -> Vec<Arc<str>> {
        self.writers.keys().cloned().collect()
    }

    pub fn get(&self, key: &[u8]) -> Option<Arc<Row>> {
        self.by_key.get(key).cloned()
    }

    fn range(&self, range: &KeyRange) -> impl DoubleEndedIterator<Item = &Arc<Row>> {
        let end = (range.end.as_deref()).map_or(Bound::Unbounded, Bound::Excluded);
        let bounds = (Bound::Included(range.start.as_slice()), end);
        let rows = (!range.is_empty()).then(|| self.by_key.range::<[u8], _>(bounds));
        rows.into_iter().flatten().map(|(_, row)| row)
    }

    /// Returns the first [`STEP_ROWS`] rows of a range.
    pub fn scan(&self, range: &KeyRange, direction: Direction) -> Vec<Arc<Row>> {
        let rows = self.range(range);
        match direction {
            Direction::Forward => rows.take(STEP_ROWS).cloned().collect(),
            Direction::Reverse => rows.rev().take(STEP_ROWS).cloned().collect(),
        }
    }

    /// Returns the rows that arrived after this node had applied more than `index`, in order.
    pub fn later_than(&self, index: LogIndex) -> Vec<&Arc<Row>> {
        let is_later = |row: &&Arc<Row>| row.version.index > index;
        let origins = self.origins.values();
        let later = origins.flat_map(|origin| origin.rows.values().rev().take_while(is_later));
        let mut later: Vec<_> = later.collect();
        later.sort_by_key(|row| row.version);
        later
    }

    /// Returns the next rows that another node lacks, and notes in `pull` that it has them.
    pub fn unsent(&self, pull: &mut Pull) -> Vec<Arc<Row>> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for (epoch, origin) in &self.origins {
            if pull.except.contains(epoch) {
                continue;
            }
            let known = pull.known.entry(*epoch).or_default();
            let after = (Bound::Excluded(*known), Bound::Unbounded);
            for (number, row) in origin.rows.range(after) {
                if rows.len() == STEP_ROWS || bytes >= FRAME_BYTES {
                    return rows;
                }
                (*known, bytes) = (*number, bytes + row.bytes());
                rows.push(Arc::clone(row));
            }
        }
        rows
    }
}
