//! Tests of the RocksDB engine: damage, torn writes, wrong directories and deleted keys.

#![expect(clippy::unwrap_used, reason = "a panic makes the test fail")]

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use storage::keys::{Kind, meta, topics};
use storage::rocks::{RocksEngine, count_deleted_keys_read};
use storage::{Direction, Durability, Engine, Error, KeyRange, Op, Pair, Result};

/// Size of each value in bytes. A few records fill a block of the WAL (32 KiB), so that whole
/// blocks follow damage in the middle.
const VALUE_BYTES: usize = 8 << 10;
const RECORDS: u64 = 20;

fn put(index: u64) -> [Op; 1] {
    [Op::put(
        index.to_be_bytes().to_vec(),
        vec![index as u8; VALUE_BYTES],
    )]
}

/// Creates a log with [`RECORDS`] synced records and closes it. Returns the path of its WAL.
fn closed_log(dir: &Path) -> PathBuf {
    let log = RocksEngine::open_log(dir).unwrap();
    for index in 1..=RECORDS {
        log.write(&put(index), Durability::Synced).unwrap();
    }
    drop(log);
    let files = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let mut wals: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|e| e == "log"))
        .collect();
    wals.sort();
    wals.pop().unwrap()
}

/// Counts the records, and checks that no record is missing before the last one.
fn records(log: &RocksEngine) -> u64 {
    let exists = |index: u64| log.get(&index.to_be_bytes()).unwrap().is_some();
    let count = (1..=RECORDS).take_while(|index| exists(*index)).count() as u64;
    assert!(
        (count + 1..=RECORDS).all(|index| !exists(index)),
        "records after a gap at {count}"
    );
    count
}

/// Returns the message of the error, which must have one line.
fn message(result: Result<RocksEngine>) -> String {
    match result {
        Ok(_) => panic!("the database opened"),
        Err(e) => {
            let text = e.to_string();
            assert!(matches!(e, Error::Foreign { .. }), "{text}");
            assert_eq!(text.lines().count(), 1, "{text}");
            text
        }
    }
}

#[test]
fn a_reopened_log_has_all_synced_records() {
    let dir = tempfile::tempdir().unwrap();
    closed_log(dir.path());
    assert_eq!(
        records(&RocksEngine::open_log(dir.path()).unwrap()),
        RECORDS
    );
}

#[test]
fn a_log_with_a_changed_bit_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let wal = closed_log(dir.path());
    let mut bytes = fs::read(&wal).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&wal, bytes).unwrap();
    match RocksEngine::open_log(dir.path()) {
        Err(Error::Corrupt { what }) => {
            let place = format!("{}/*.log", dir.path().display());
            assert!(what.contains(&place), "{what}");
        }
        Err(e) => panic!("not reported as corruption: {e}"),
        Ok(log) => panic!("opened with {} of {RECORDS} records", records(&log)),
    }
}

/// A record that was only partly written at a power loss was never acknowledged.
#[test]
fn a_torn_last_record_is_dropped() {
    let dir = tempfile::tempdir().unwrap();
    let wal = closed_log(dir.path());
    let len = fs::metadata(&wal).unwrap().len();
    fs::OpenOptions::new()
        .write(true)
        .open(&wal)
        .unwrap()
        .set_len(len - 100)
        .unwrap();
    assert_eq!(
        records(&RocksEngine::open_log(dir.path()).unwrap()),
        RECORDS - 1
    );
}

/// RocksDB does not detect that its last WAL is missing. The log marker exists to detect this.
#[test]
fn a_log_without_its_last_wal_opens_with_fewer_records() {
    let dir = tempfile::tempdir().unwrap();
    let wal = closed_log(dir.path());
    fs::remove_file(&wal).unwrap();
    assert_eq!(records(&RocksEngine::open_log(dir.path()).unwrap()), 0);
}

#[test]
fn a_reopened_state_has_flushed_data_and_detects_damage() {
    let dir = tempfile::tempdir().unwrap();
    let state = RocksEngine::open_state(dir.path()).unwrap();
    let value = vec![7; VALUE_BYTES];
    let op = Op::put(meta::applied(), value.clone());
    state.write(&[op], Durability::Flushed).unwrap();
    state.flush().unwrap();
    drop(state);
    let state = RocksEngine::open_state(dir.path()).unwrap();
    assert_eq!(state.get(&meta::applied()).unwrap(), Some(value));
    drop(state);

    let files = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    for table in files.filter(|path| path.extension().is_some_and(|e| e == "sst")) {
        let mut bytes = fs::read(&table).unwrap();
        bytes[10] ^= 1;
        fs::write(&table, bytes).unwrap();
    }
    let read = RocksEngine::open_state(dir.path()).and_then(|state| state.get(&meta::applied()));
    let Err(Error::Damaged { what }) = read else {
        panic!("{read:?}")
    };
    assert!(
        what.contains(".sst"),
        "the error does not name the file: {what}"
    );
}

#[test]
fn a_log_takes_little_more_space_than_its_entries() {
    let dir = tempfile::tempdir().unwrap();
    let log = RocksEngine::open_log(dir.path()).unwrap();
    for index in 0..(10 << 20) / VALUE_BYTES as u64 {
        log.write(&put(index), Durability::Flushed).unwrap();
    }
    let files = fs::read_dir(dir.path()).unwrap();
    let blocks = files.map(|file| file.unwrap().metadata().unwrap().blocks());
    let bytes = 512 * blocks.sum::<u64>();
    assert!(bytes < 24 << 20, "{bytes} bytes");
    assert_eq!(log.usage().unwrap().table_bytes, 0);
}

#[cfg(target_os = "linux")]
#[test]
fn a_state_opens_few_of_its_tables_but_checks_the_size_of_all() {
    const TABLES: u8 = 150;
    let dir = tempfile::tempdir().unwrap();
    let state = RocksEngine::open_state(dir.path()).unwrap();
    // RocksDB does not merge files whose keys do not overlap.
    for number in 0..TABLES {
        let key = [&Kind::Row.prefix()[..], &[number]].concat();
        let value = Vec::new();
        state
            .write(&[Op::put(key, value)], Durability::Flushed)
            .unwrap();
        state.flush().unwrap();
    }
    drop(state);
    let state = RocksEngine::open_state(dir.path()).unwrap();
    let paths = |dir: &Path| {
        fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path())
    };
    let open: Vec<PathBuf> = paths("/proc/self/fd".as_ref())
        .flat_map(fs::read_link)
        .collect();
    let tables = paths(dir.path()).filter(|path| path.extension().is_some_and(|e| e == "sst"));
    let closed: Vec<PathBuf> = tables.filter(|path| !open.contains(path)).collect();
    assert!(closed.len() > usize::from(TABLES / 2), "{}", closed.len());
    drop(state);

    fs::write(&closed[0], "cut").unwrap();
    let error = RocksEngine::open_state(dir.path()).map(drop).unwrap_err();
    assert!(
        error.to_string().contains(closed[0].to_str().unwrap()),
        "{error}"
    );
}

#[test]
fn a_state_with_a_missing_table_does_not_open() {
    let dir = tempfile::tempdir().unwrap();
    let state = RocksEngine::open_state(dir.path()).unwrap();
    let op = Op::put(meta::applied(), Vec::new());
    state.write(&[op], Durability::Flushed).unwrap();
    state.flush().unwrap();
    drop(state);
    let files = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let tables: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|e| e == "sst"))
        .collect();
    assert!(!tables.is_empty());
    tables
        .iter()
        .for_each(|table| fs::remove_file(table).unwrap());
    let opened = RocksEngine::open_state(dir.path()).map(drop);
    assert!(
        matches!(opened, Err(Error::Corrupt { .. } | Error::Io { .. })),
        "{opened:?}"
    );
}

#[test]
fn the_state_refuses_synced_writes_and_unknown_keys() {
    let open = || {
        let dir = tempfile::tempdir().unwrap();
        let state = RocksEngine::open_state(dir.path()).unwrap();
        (dir, state)
    };
    let put = |key: Vec<u8>| [Op::put(key, Vec::new())];
    let (_dir, state) = open();
    let refused = state.write(&put(meta::applied().into()), Durability::Synced);
    assert!(refused.unwrap_err().to_string().contains("no WAL"));
    let (_dir, state) = open();
    let refused = state.write(&put(b"unknown".to_vec()), Durability::Flushed);
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("unknown kind of state key")
    );
}

#[test]
fn a_directory_in_use_or_of_another_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let log = RocksEngine::open_log(dir.path()).unwrap();
    let text = message(RocksEngine::open_log(dir.path()));
    assert!(text.contains("in use by another process"), "{text}");
    drop(log);

    let text = message(RocksEngine::open_state(dir.path()));
    assert!(
        text.contains("holds \"duet log 1\"") && text.contains("\"duet state 1\""),
        "{text}"
    );

    let format = dir.path().join("FORMAT");
    assert_eq!(
        fs::read(&format).unwrap(),
        b"duet log 1\n",
        "existing directories have this file"
    );
    fs::write(&format, "duet log 2\n").unwrap();
    let text = message(RocksEngine::open_log(dir.path()));
    assert!(
        text.contains("holds \"duet log 2\"; this version"),
        "{text}"
    );

    fs::remove_file(&format).unwrap();
    let text = message(RocksEngine::open_log(dir.path()));
    assert!(text.contains("a database without a FORMAT file"), "{text}");
}

/// The engine keeps the keys of consumer groups in memory too, and scans them there. Such a scan
/// reads no deleted keys, unlike a scan of rows. The copy is rebuilt when the database opens.
#[test]
fn a_scan_of_group_keys_reads_no_deleted_keys() {
    const DELETED: u64 = 100;
    let dir = tempfile::tempdir().unwrap();
    let mut state = RocksEngine::open_state(dir.path()).unwrap();
    let segment = |offset| topics::segment(1, "g", 0, offset);
    let row = |number: u64| [&Kind::Row.prefix()[..], &number.to_be_bytes()].concat();
    for number in 0..=DELETED {
        let put = |key| Op::put(key, vec![1]);
        let ops = [put(segment(number)), put(row(number).into())];
        state.write(&ops, Durability::Flushed).unwrap();
    }
    for number in 0..DELETED {
        let delete = |key| Op::delete(key);
        let ops = [delete(segment(number)), delete(row(number).into())];
        state.write(&ops, Durability::Flushed).unwrap();
    }
    for reopened in [false, true] {
        if reopened {
            state.flush().unwrap();
            drop(state);
            state = RocksEngine::open_state(dir.path()).unwrap();
        }
        let snapshot = state.snapshot();
        let read = |kind: Kind| {
            let range = KeyRange::prefix(&kind.prefix());
            let scan = || snapshot.scan(&range, Direction::Forward).collect();
            let (pairs, deleted): (Result<Vec<Pair>>, u64) = count_deleted_keys_read(scan);
            (pairs.unwrap(), deleted)
        };
        let (found, deleted) = read(Kind::Segment);
        assert_eq!(found, [(segment(DELETED).to_vec(), vec![1])]);
        assert_eq!(deleted, 0);
        let (found, deleted) = read(Kind::Row);
        assert_eq!(found, [(row(DELETED), vec![1])]);
        assert_eq!(deleted, DELETED);
    }
}

#[test]
fn writes_after_a_failure_name_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let log = RocksEngine::open_log(&dir.path().join("log")).unwrap();
    // A checkpoint needs a directory that does not exist.
    let cause = log.checkpoint(dir.path()).unwrap_err().to_string();
    for _ in 0..2 {
        let error = log.write(&put(1), Durability::Synced).unwrap_err();
        let error = error.to_string();
        assert!(error.ends_with(&format!("failed: {cause}")), "{error}");
        assert_eq!(error.matches("an earlier write failed").count(), 1);
    }
}
