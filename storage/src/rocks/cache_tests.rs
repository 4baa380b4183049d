//! Tests how much of the cache a scan fills.

use super::{RocksEngine, continue_scan};
use crate::keys::Kind;
use crate::{Direction, Durability, Engine, KeyRange, Op};

const CACHE_BYTES: usize = 16 << 20;
const VALUE_BYTES: usize = 3_000;

fn key(number: usize) -> Vec<u8> {
    [&Kind::Row.prefix()[..], &number.to_be_bytes()].concat()
}

/// Returns a state whose rows are only in files. A newer file deletes every third row of an older
/// one. Also returns the keys that are left.
fn state(dir: &tempfile::TempDir, rows: usize) -> (RocksEngine, Vec<Vec<u8>>) {
    let state = RocksEngine::open_state_with(dir.path(), CACHE_BYTES).unwrap();
    let puts = (0..rows).map(|number| Op::put(key(number), vec![7; VALUE_BYTES]));
    let deletes = (0..rows).step_by(3).map(|number| Op::delete(key(number)));
    for ops in [Vec::from_iter(puts), Vec::from_iter(deletes)] {
        state.write(&ops, Durability::Flushed).unwrap();
        state.flush().unwrap();
    }
    (
        state,
        (0..rows)
            .filter(|number| number % 3 != 0)
            .map(key)
            .collect(),
    )
}

/// Returns all keys in ascending order.
fn scanned(state: &RocksEngine, direction: Direction) -> Vec<Vec<u8>> {
    let snapshot = state.snapshot();
    let pairs = snapshot.scan(&KeyRange::prefix(&Kind::Row.prefix()), direction);
    let mut keys = Vec::from_iter(pairs.map(|pair| pair.unwrap().0));
    if direction == Direction::Reverse {
        keys.reverse();
    }
    keys
}

#[test]
fn a_long_scan_caches_only_its_beginning() {
    for direction in [Direction::Forward, Direction::Reverse] {
        let dir = tempfile::tempdir().unwrap();
        let (state, keys) = state(&dir, CACHE_BYTES / VALUE_BYTES);
        assert!(continue_scan(CACHE_BYTES / 4, || scanned(&state, direction)) == keys);
        assert!(state.usage().unwrap().cache_bytes < CACHE_BYTES as u64 / 16);
        assert!(scanned(&state, direction) == keys);
        // The blocks also contain the deleted rows.
        let cached = state.usage().unwrap().cache_bytes;
        assert_eq!(4 * cached / CACHE_BYTES as u64, 1, "{cached} bytes");
    }
}
