//! Keeps the rows that were looked up last. RocksDB needs microseconds to find a row, even in its
//! cache of blocks, and its own cache of rows does not work with range deletes. It also keeps
//! that a key is absent, because apply repeats the lookup of each new row. Keys of
//! [`Kind::Counter`], among which every request looks for a logout, have shards of their own.
//!
//! Writes are numbered, and a snapshot knows the number of its last one. A slot remembers the last
//! write to any of its keys. Only snapshots that contain this write use the slot, so all of them
//! see the same row.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use xxhash_rust::xxh64::xxh64;

use crate::engine::Op;
use crate::error::Result;
use crate::keys::Kind;
use crate::limits::{RECENT_COUNTERS_MAX_BYTES, RECENT_ROW_MAX_BYTES};

/// Number of parts with a lock of their own.
const SHARDS: usize = 8;
/// A shard has a slot for this many bytes of rows.
const BYTES_PER_SLOT: usize = 128;

type Shards = [Mutex<Shard>; SHARDS];

pub(super) struct RecentRows {
    rows: Shards,
    counters: Shards,
    /// The number of the last write.
    writes: AtomicU64,
}

struct Shard {
    slots: Vec<Slot>,
    /// Keys, each followed by its value. New ones overwrite the oldest. The memory is reserved at
    /// the start, because a later allocation would count towards the memory of a statement.
    ring: Vec<u8>,
    ring_bytes: u64,
    /// The position of the next key. Positions keep growing when the ring begins again.
    end: u64,
    /// The number of the last write that has deleted a range of its kind.
    cleared: u64,
}

#[derive(Clone, Copy, Default)]
struct Slot {
    /// The number of the last write to one of its keys.
    written: u64,
    start: u64,
    /// 0 if the slot has no key.
    key_bytes: u16,
    /// None if the key is absent.
    value_bytes: Option<u16>,
}

impl RecentRows {
    /// Creates a cache for this many bytes of keys and values.
    pub(super) fn new(bytes: usize) -> RecentRows {
        let shards = |bytes: usize| {
            let ring_bytes = (bytes / SHARDS).max(RECENT_ROW_MAX_BYTES);
            std::array::from_fn(|_| {
                Mutex::new(Shard {
                    slots: vec![Slot::default(); ring_bytes / BYTES_PER_SLOT],
                    ring: Vec::with_capacity(ring_bytes),
                    ring_bytes: ring_bytes as u64,
                    end: 0,
                    cleared: 0,
                })
            })
        };
        RecentRows {
            rows: shards(bytes),
            counters: shards(bytes.min(RECENT_COUNTERS_MAX_BYTES)),
            writes: AtomicU64::new(0),
        }
    }

    /// Returns the number for a new snapshot. No write may be in progress.
    pub(super) fn last_write(&self) -> u64 {
        self.writes.load(Ordering::Relaxed)
    }

    /// Forgets the rows that the next write changes. No snapshot may be taken until it has ended.
    pub(super) fn forget(&self, ops: &[Op]) {
        let write = self.writes.fetch_add(1, Ordering::Relaxed) + 1;
        for op in ops {
            match op {
                Op::Put { key, .. } | Op::Delete { key }
                    if let Some(shards) = self.shards_of(key) =>
                {
                    let (mut shard, at) = place(shards, key);
                    shard.slots[at] = Slot {
                        written: write,
                        ..Slot::default()
                    };
                }
                Op::DeleteRange { range } if let Some(shards) = self.shards_of(&range.start) => {
                    for mut shard in shards.iter().map(lock) {
                        shard.cleared = write;
                        // Skip a round, as if all rows had been overwritten.
                        shard.end += shard.ring_bytes;
                    }
                }
                Op::Put { .. } | Op::Delete { .. } | Op::DeleteRange { .. } => {}
            }
        }
    }

    /// Returns the value of a key in a snapshot whose last write has this number. `read` looks it
    /// up in that snapshot.
    pub(super) fn get(
        &self,
        last_write: u64,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Vec<u8>>>,
    ) -> Result<Option<Vec<u8>>> {
        let Some(shards) = self.shards_of(key) else {
            return read();
        };
        let usable = || {
            let (shard, at) = place(shards, key);
            (shard.slots[at].written.max(shard.cleared) <= last_write).then_some((shard, at))
        };
        if let Some((shard, at)) = usable()
            && let Some(value) = shard.value(at, key)
        {
            return Ok(value.map(<[u8]>::to_vec));
        }
        let found = read()?;
        if key.len() + found.as_ref().map_or(0, Vec::len) <= RECENT_ROW_MAX_BYTES
            && let Some((mut shard, at)) = usable()
        {
            shard.add(at, key, found.as_deref());
        }
        Ok(found)
    }

    /// Returns the shards for a key, if its kind is kept.
    fn shards_of(&self, key: &[u8]) -> Option<&Shards> {
        match Kind::of(key)? {
            Kind::Row => Some(&self.rows),
            Kind::Counter => Some(&self.counters),
            _ => None,
        }
    }
}

impl Shard {
    /// Returns the result of a lookup of the key, if the slot has it.
    fn value(&self, at: usize, key: &[u8]) -> Option<Option<&[u8]>> {
        let slot = self.slots[at];
        if usize::from(slot.key_bytes) != key.len() || slot.start + self.ring_bytes < self.end {
            return None;
        }
        let stored = &self.ring[(slot.start % self.ring_bytes) as usize..];
        let rest = stored.strip_prefix(key)?;
        Some(slot.value_bytes.map(|bytes| &rest[..usize::from(bytes)]))
    }

    fn add(&mut self, at: usize, key: &[u8], found: Option<&[u8]>) {
        let value = found.unwrap_or_default();
        let bytes = key.len() + value.len();
        if self.end % self.ring_bytes + bytes as u64 > self.ring_bytes {
            self.end = self.end.next_multiple_of(self.ring_bytes);
        }
        let from = (self.end % self.ring_bytes) as usize;
        self.ring.resize(self.ring.len().max(from + bytes), 0);
        self.ring[from..][..key.len()].copy_from_slice(key);
        self.ring[from + key.len()..][..value.len()].copy_from_slice(value);
        self.slots[at] = Slot {
            start: self.end,
            key_bytes: key.len() as u16,
            value_bytes: found.map(|value| value.len() as u16),
            ..self.slots[at]
        };
        self.end += bytes as u64;
    }
}

/// Returns the shard of a key, and the position of its slot there.
fn place<'s>(shards: &'s Shards, key: &[u8]) -> (MutexGuard<'s, Shard>, usize) {
    let hash = xxh64(key, 0) as usize;
    let shard = lock(&shards[hash % SHARDS]);
    let at = hash / SHARDS % shard.slots.len();
    (shard, at)
}

fn lock(shard: &Mutex<Shard>) -> MutexGuard<'_, Shard> {
    shard.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::engine::{Durability, Engine, KeyRange};
    use crate::rocks::RocksEngine;

    fn key_of(kind: Kind, number: u64) -> Vec<u8> {
        [&kind.prefix()[..], &number.to_be_bytes()].concat()
    }

    #[test]
    fn a_key_is_read_once_for_each_write() {
        for (kind, value) in [
            (Kind::Row, Some(vec![7])),
            (Kind::Row, None),
            (Kind::Counter, Some(Vec::new())),
            (Kind::Counter, None),
        ] {
            let (rows, key) = (RecentRows::new(0), key_of(kind, 1));
            let is_read = |last_write| {
                let mut is_read = false;
                let read = || {
                    is_read = true;
                    Ok(value.clone())
                };
                assert_eq!(rows.get(last_write, &key, read).unwrap(), value);
                is_read
            };
            assert_eq!([0, 0].map(is_read), [true, false]);
            rows.forget(&[Op::delete(key.clone())]);
            assert_eq!([0, 1, 1, 0].map(is_read), [true, true, false, true]);
        }
    }

    #[test]
    fn old_and_new_snapshots_see_their_own_rows_in_a_small_cache() {
        let dir = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open_state_with(dir.path(), 0).unwrap();
        let mut drawn = 0_u64;
        let mut below = |end: u64| {
            drawn += 1;
            xxh64(&drawn.to_be_bytes(), 0) % end
        };
        let (mut rows, mut snapshots) = (BTreeMap::new(), Vec::new());
        for round in 0..2_000_u64 {
            let (number, kind) = (below(200), [Kind::Row, Kind::Counter][below(2) as usize]);
            let row = |number| key_of(kind, number);
            let (key, end) = (row(number), row(number + 3));
            let op = match below(50) {
                0 => {
                    rows.retain(|known, _| !(&key..&end).contains(&known));
                    let range = KeyRange {
                        start: key.into(),
                        end: Some(end.into()),
                    };
                    Op::DeleteRange { range }
                }
                1..5 => {
                    rows.remove(&key);
                    Op::delete(key)
                }
                _ => {
                    let value = round.to_be_bytes().repeat(below(17).pow(2) as usize);
                    rows.insert(key.clone(), std::sync::Arc::new(value.clone()));
                    Op::put(key, value)
                }
            };
            engine.write(&[op], Durability::Flushed).unwrap();
            snapshots.insert(0, (engine.snapshot(), rows.clone()));
            snapshots.truncate(4);
            for _ in 0..20 {
                let (snapshot, expected) = &snapshots[below(snapshots.len() as u64) as usize];
                let key = row((number + below(6)).saturating_sub(2));
                let found = snapshot.get(&key).unwrap();
                assert_eq!(found.as_ref(), expected.get(&key).map(|value| &**value));
            }
        }
    }
}
