//! Kills a process that writes to both databases, at random moments.
//!
//! Each time the log must have all acknowledged writes, and the state must equal the first entries
//! of the log, without partial entries. The next process applies the missing entries, like a node
//! does, and continues.
//!
//! A killed process loses nothing from the page cache. So this tests atomicity and recovery, but
//! not whether synced writes survive a power loss.

#![expect(clippy::unwrap_used, reason = "a panic makes the test fail")]

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use storage::keys::{Kind, log, meta, rows, topics};
use storage::rocks::RocksEngine;
use storage::{Batch, Direction, Durability, Engine, KeyRange, Op, Snapshot};
use types::value::Value;

const ROUNDS: u64 = 30;
/// Maximum number of acknowledged writes in a round.
const WRITES_MAX: u64 = 40;
/// Number of writes of the test with large messages. Together, these messages exceed all four
/// memtables of a column family, so the last writes have waited for a flush.
const LARGE_WRITES: u64 = 2_200;
/// Size of each large message in bytes.
const LARGE_BYTES: usize = 64 << 10;
/// Each test starts itself again with this environment variable, and that process is its writer.
const IS_WRITER: &str = "CRASH_TEST_IS_WRITER";
/// Number of entries that a purge of the log keeps. The state is never further behind the log than
/// that.
const KEEP: u64 = 100;

/// The writing process. It applies the missing entries to the state, then writes numbered entries
/// and prints each on stderr once it is synced.
fn writer() {
    let log = RocksEngine::open_log(Path::new("log")).unwrap();
    let state = RocksEngine::open_state(Path::new("state")).unwrap();
    let last = last_entry(&*log.snapshot());
    for index in applied(&state) + 1..=last {
        assert_eq!(
            log.get(&log::entry(index)).unwrap(),
            Some(payload(index)),
            "the entry to apply is missing or wrong"
        );
        apply(&state, index);
    }
    // No round waits for this many writes, so the loop ends only if the parent process is gone.
    for index in last + 1..last + 100 * WRITES_MAX {
        log.write(&log_ops(index), Durability::Synced).unwrap();
        eprintln!("acknowledged {index}");
        apply(&state, index);
    }
}

/// The writing process of the test with large messages. It fills the memtables of the state, so
/// that RocksDB flushes them by itself.
fn writer_of_large_messages() {
    let state = RocksEngine::open_state(Path::new("state")).unwrap();
    for index in 1..100 * LARGE_WRITES {
        state.write(&large_ops(index), Durability::Flushed).unwrap();
        eprintln!("acknowledged {index}");
    }
}

/// The memtable of one column family fills up long before the others. RocksDB must still flush all
/// families up to the same entry.
#[test]
fn automatic_flushes_keep_all_column_families_at_the_same_entry() {
    if std::env::var_os(IS_WRITER).is_some() {
        return writer_of_large_messages();
    }
    let test = "automatic_flushes_keep_all_column_families_at_the_same_entry";
    let dir = tempfile::tempdir().unwrap();
    killed_after(test, LARGE_WRITES, dir.path());
    let state = RocksEngine::open_state(&dir.path().join("state")).unwrap();
    let applied = applied(&state);
    assert!(
        applied > 0,
        "RocksDB flushed none of the {} MiB",
        (LARGE_WRITES * LARGE_BYTES as u64) >> 20
    );
    let snapshot = state.snapshot();
    let count = |kind: Kind| {
        snapshot
            .scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward)
            .count() as u64
    };
    assert_eq!(
        count(Kind::Message),
        applied,
        "messages and applied index differ"
    );
    assert_eq!(count(Kind::Row), applied, "rows and applied index differ");
}

#[test]
fn after_a_kill_the_state_equals_a_prefix_of_the_log() {
    if std::env::var_os(IS_WRITER).is_some() {
        return writer();
    }
    let test = "after_a_kill_the_state_equals_a_prefix_of_the_log";
    let seed = u64::from(std::process::id());
    println!("seed {seed}");
    let mut random = Random(seed);
    let dir = tempfile::tempdir().unwrap();
    let mut acknowledged = 0;
    let mut prefixes = Vec::new();
    for round in 0..ROUNDS {
        acknowledged =
            killed_after(test, random.below(WRITES_MAX), dir.path()).unwrap_or(acknowledged);
        let last = check_log(dir.path(), acknowledged);
        let applied = check_state(dir.path(), last);
        println!("round {round}: acknowledged {acknowledged}, log {last}, state {applied}");
        acknowledged = last;
        prefixes.push((applied, last));
    }
    assert!(acknowledged > ROUNDS, "the writers wrote too little");
    assert!(
        prefixes.iter().any(|(applied, last)| applied < last),
        "the state was never behind the log"
    );
    assert!(
        prefixes.iter().any(|(applied, _)| *applied > 0),
        "the state was never flushed"
    );
}

/// Starts a writer and kills it after this many acknowledged writes. Returns the last one.
fn killed_after(test: &str, writes: u64, dir: &Path) -> Option<u64> {
    let mut writer = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(IS_WRITER, "1")
        .current_dir(dir)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let lines = BufReader::new(writer.stderr.take().unwrap()).lines();
    let mut seen = 0;
    let mut last = None;
    if writes == 0 {
        kill(&mut writer);
    }
    // Lines printed before the kill count too, so the output is read to its end.
    for line in lines.map(Result::unwrap) {
        let Some(index) = line.strip_prefix("acknowledged ") else {
            panic!("writer: {line}")
        };
        last = Some(index.parse().unwrap());
        seen += 1;
        if seen == writes {
            kill(&mut writer);
        }
    }
    let status = writer.wait().unwrap();
    assert!(!status.success(), "the writer ended before it was killed");
    last
}

/// Sends SIGKILL.
fn kill(writer: &mut Child) {
    writer.kill().unwrap();
}

/// Checks that the log has exactly its first entries, including all acknowledged ones. Returns the
/// index of the last one.
fn check_log(dir: &Path, acknowledged: u64) -> u64 {
    let log = RocksEngine::open_log(&dir.join("log")).unwrap();
    let snapshot = log.snapshot();
    let last = last_entry(&*snapshot);
    assert!(
        last >= acknowledged,
        "the log ends at entry {last}, but {acknowledged} was acknowledged"
    );
    assert!(
        last <= acknowledged + 1,
        "the log has more than one entry that was not acknowledged"
    );
    let mut model = Model::new();
    (1..=last).for_each(|index| write(&mut model, &log_ops(index)));
    let all = KeyRange {
        start: Vec::new().into(),
        end: None,
    };
    let found: Model = snapshot
        .scan(&all, Direction::Forward)
        .collect::<storage::Result<_>>()
        .unwrap();
    assert!(
        found == model,
        "the log differs from the first {last} writes"
    );
    last
}

/// Checks that the state equals a prefix of the log. Returns the index of its last entry.
fn check_state(dir: &Path, last: u64) -> u64 {
    let state = RocksEngine::open_state(&dir.join("state")).unwrap();
    let applied = applied(&state);
    assert!(
        applied <= last,
        "the state is ahead of the log: {applied} of {last}"
    );
    let mut model = Model::new();
    (1..=applied).for_each(|index| write(&mut model, &state_ops(index)));
    let snapshot = state.snapshot();
    let mut found = Model::new();
    for kind in Kind::ALL {
        let range = KeyRange::prefix(&kind.prefix());
        let pairs = snapshot.scan(&range, Direction::Forward);
        found.append(&mut pairs.collect::<storage::Result<_>>().unwrap());
    }
    assert!(found == model, "the state differs from entry {applied}'s");
    applied
}

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn write(model: &mut Model, ops: &[Op]) {
    for op in ops {
        match op {
            Op::Put { key, value } => {
                model.insert(key.to_vec(), value.to_vec());
            }
            Op::Delete { key } => {
                model.remove(&**key);
            }
            Op::DeleteRange { range } => model.retain(|key, _| !range.contains(key)),
        }
    }
}

fn last_entry(log: &dyn Snapshot) -> u64 {
    let last = log.scan(&log::all_entries(), Direction::Reverse).next();
    last.map_or(0, |pair| log::split_entry(&pair.unwrap().0).unwrap())
}

fn applied(state: &RocksEngine) -> u64 {
    let value = state.get(&meta::applied()).unwrap();
    value.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().unwrap()))
}

fn apply(state: &RocksEngine, index: u64) {
    let mut batch = Batch::new(state.snapshot());
    let ops = state_ops(index);
    for (i, op) in ops.into_iter().enumerate() {
        if i == 2 {
            let savepoint = batch.savepoint();
            batch.delete_range(KeyRange::prefix(&Kind::Message.prefix()));
            batch.put(meta::applied(), b"undone".to_vec());
            batch.rollback(savepoint);
        }
        match op {
            Op::Put { key, value } => batch.put(key, value),
            Op::Delete { key } => batch.delete(key),
            Op::DeleteRange { range } => batch.delete_range(range),
        }
    }
    state.write(&batch.into_ops(), Durability::Flushed).unwrap();
    if Random(index).below(20) == 0 || index.is_multiple_of(60) {
        state.flush().unwrap();
    }
}

/// The changes of the log for an entry: the entry and the committed index, and sometimes a purge.
fn log_ops(index: u64) -> Vec<Op> {
    let mut ops = vec![
        Op::put(log::entry(index), payload(index)),
        Op::put(log::committed(), index.to_be_bytes().to_vec()),
    ];
    if index.is_multiple_of(50) && index > KEEP {
        ops.push(Op::DeleteRange {
            range: log::entries(0, index - KEEP),
        });
        ops.push(Op::put(
            log::purged(),
            (index - KEEP).to_be_bytes().to_vec(),
        ));
    }
    ops
}

/// A large message, with small values in the other column families.
fn large_ops(index: u64) -> Vec<Op> {
    let mut random = Random(index);
    let words = LARGE_BYTES / size_of::<u64>();
    let message: Vec<u8> = (0..words)
        .flat_map(|_| random.next().to_be_bytes())
        .collect();
    let stamp = index.to_be_bytes().to_vec();
    let row = rows::row(1, None, [&Value::BigInt(index.cast_signed())]);
    vec![
        Op::put(meta::applied(), stamp.clone()),
        Op::put(row, stamp),
        Op::put(topics::message(1, 0, index), message),
    ]
}

/// The changes of the state for an entry, in all column families.
fn state_ops(index: u64) -> Vec<Op> {
    let mut random = Random(index);
    let stamp = index.to_be_bytes().to_vec();
    let mut ops = vec![
        Op::put(meta::applied(), stamp.clone()),
        Op::put(topics::message(1, 0, index), payload(index)),
        Op::put(topics::tail(1, 0), stamp.clone()),
    ];
    for _ in 0..random.below(8) {
        let id = Value::BigInt(random.below(40).cast_signed());
        let key = rows::row(1, None, [&id]);
        ops.push(match random.below(3) {
            0 => Op::delete(key),
            _ => Op::put(key, stamp.clone()),
        });
    }
    if index.is_multiple_of(20) {
        let range = KeyRange::new(topics::message(1, 0, 0), topics::message(1, 0, index - 15));
        ops.push(Op::DeleteRange { range });
    }
    ops
}

/// Up to 16 KB of pseudorandom bytes, different for each entry.
fn payload(index: u64) -> Vec<u8> {
    let mut random = Random(index ^ 0x5eed);
    let words = random.below(2_000);
    (0..words)
        .flat_map(|_| random.next().to_be_bytes())
        .collect()
}

/// SplitMix64 (Steele, Lea, Flood: Fast splittable pseudorandom number generators, 2014).
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }
}
