//! Limits the instructions that a small join takes, so that a change cannot make it slower
//! unnoticed. Unlike times, such counts hardly depend on the machine and its load.
//!
//! One test runs another under callgrind, a tool of valgrind, which counts the instructions inside
//! a function such as [`join_by_keys`]. `cargo xtask bench --quick` runs them in optimised code.

#![cfg(test)]
// The budget is for this platform.
#![cfg(all(target_os = "linux", target_arch = "x86_64"))]

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use raft::apply::apply_entry;
use raft::codec;
use raft::type_config::{LeaderId, LogEntry, LogId, Payload, Proposal};
use service::auth::passwords::{Hasher, PasswordWork};
use service::sql::inject::{ClusterFacts, Ids};
use sql::Param;
use sql::{Catalog, Entropy, Inject, Planner, QueryEngine, Session, Statement, Transaction};
use storage::rocks::RocksEngine;
use storage::{Batch, Durability, Engine, Snapshot};
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use types::command::{APPLY_VERSION, Entry, Envelope};
use types::ids::{LogIndex, WallTimeUs};
use types::outcome::Outcome;
use types::schema::Role;
use types::value::Value;

/// Number of times that each function runs its query.
const QUERIES: u32 = 200;

const SETUP: [&str; 5] = [
    "CREATE NAMESPACE demo",
    "CREATE TABLE demo.messages (id BIGINT PRIMARY KEY, author TEXT NOT NULL, body TEXT, \
     created TIMESTAMP NOT NULL DEFAULT NOW())",
    "CREATE TOPIC demo.events PARTITIONS 1",
    "ALTER TOPIC demo.events ADD SOURCE demo.messages ON INSERT",
    "INSERT INTO demo.messages (id, author, body) VALUES (0, 'ann', 'first')",
];
/// The test that runs under callgrind.
const READING: &str = "rows_are_read_and_joined";
const NOW: WallTimeUs = 1_776_513_600_000_000;

#[test]
#[ignore = "needs the quick build"]
fn a_join_by_keys_takes_at_most_four_reads_by_key() {
    let [read, join] = ["read_by_key", "join_by_keys"].map(|of| count_instructions(READING, of));
    println!("instructions for a read by key: {read}, and for a join by keys: {join}");
    assert!(
        read > 0 && join > read && join <= 4 * read,
        "{read}, {join}"
    );
}

/// Returns the instructions that a function takes for one statement while a test runs.
fn count_instructions(test: &str, function: &str) -> u64 {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("counts");
    let mut valgrind = Command::new("valgrind");
    valgrind.arg("--tool=callgrind");
    valgrind.arg(format!("--callgrind-out-file={}", file.display()));
    // Count only inside the function.
    valgrind.arg(format!("--toggle-collect={}::{function}", module_path!()));
    valgrind.arg(std::env::current_exe().unwrap());
    valgrind.args(["--exact", test, "--test-threads=1"]);
    let output = valgrind.output();
    let output = output.expect("valgrind must be installed: run `cargo xtask bench --quick`");
    assert!(output.status.success(), "{valgrind:?}: {output:#?}");

    let written = fs::read_to_string(file).unwrap();
    let mut lines = written.lines();
    let total = lines
        .find_map(|line| line.strip_prefix("totals: "))
        .unwrap();
    total.parse::<u64>().unwrap() / u64::from(QUERIES)
}

#[test]
fn rows_are_read_and_joined() {
    let authors = [
        "CREATE TABLE demo.authors (name TEXT PRIMARY KEY, city TEXT)",
        "INSERT INTO demo.authors VALUES ('ann', 'Oslo')",
    ];
    let database = Database::with(&[&SETUP[..], &authors[..]].concat());
    let [read, join] = [
        "SELECT id, body FROM demo.messages WHERE id = $1",
        "SELECT m.id, m.body, a.city FROM demo.messages m JOIN demo.authors a \
         ON a.name = m.author WHERE m.id = $1",
    ]
    .map(|text| sql::parse(text).unwrap().remove(0));
    // Fill the caches.
    database.select(&join, 1);
    read_by_key(&database, &read);
    join_by_keys(&database, &join);
}

// The compiler would merge these two functions if they had the same code.
#[inline(never)]
fn read_by_key(database: &Database, query: &Statement) {
    assert_eq!(database.select(query, QUERIES), 2);
}

#[inline(never)]
fn join_by_keys(database: &Database, query: &Statement) {
    assert_eq!(database.select(query, QUERIES), 3);
}

fn encode_one(index: LogIndex, envelope: Envelope) -> Bytes {
    let entry = Entry {
        apply_version: APPLY_VERSION,
        lease_time: index,
        wall_time: NOW,
        envelopes: vec![envelope],
    };
    let leader = LeaderId {
        term: 1,
        node_id: 1,
    };
    let entry = LogEntry {
        log_id: LogId::new(leader, index),
        payload: Payload::Normal(Proposal::new(&entry)),
    };
    codec::encode(&entry).into()
}

/// The parts of a node that a write passes through, without threads.
struct Database {
    planner: Planner,
    runtime: Runtime,
    storage: RocksEngine,
    _directory: TempDir,
}

impl Database {
    fn new() -> Database {
        let directory = tempfile::tempdir().unwrap();
        let entropy: Arc<dyn Entropy> = Arc::new(Ids::new(1));
        let facts = Arc::new(ClusterFacts::new(Catalog::new()));
        let engine = QueryEngine::new(facts, Arc::clone(&entropy));
        let passwords = Arc::new(Hasher {
            work: PasswordWork::default(),
            has_scram: false,
        });
        Database {
            planner: Planner::new(engine, Inject { entropy, passwords }),
            runtime: Builder::new_current_thread().build().unwrap(),
            storage: RocksEngine::open_state(directory.path()).unwrap(),
            _directory: directory,
        }
    }

    fn with(statements: &[&str]) -> Database {
        let database = Database::new();
        for (index, text) in (1..).zip(statements) {
            let statement = sql::parse(text).unwrap().remove(0);
            let envelope = database.plan(&database.storage.snapshot(), &statement, &[]);
            let outcome = database.apply(&encode_one(index, envelope));
            assert!(
                matches!(outcome, Outcome::Applied(_)),
                "{text}: {outcome:?}"
            );
        }
        database
    }

    /// Runs a prepared query for the row 0 several times. Returns the number of its values.
    fn select(&self, query: &Statement, times: u32) -> usize {
        let (state, session) = (
            self.storage.snapshot(),
            Session::new("root", Role::System, NOW),
        );
        let (params, mut values) = ([Param::from(Value::BigInt(0))], 0);
        for _ in 0..times {
            let answer = self
                .planner
                .read(Arc::clone(&state), query, &session, &params);
            if let sql::Answer::Rows(rows) = self.runtime.block_on(answer).unwrap() {
                values = rows.rows.iter().map(Vec::len).sum();
            }
        }
        values
    }

    fn plan(&self, state: &Arc<dyn Snapshot>, statement: &Statement, params: &[Param]) -> Envelope {
        let session = Session::new("root", Role::System, NOW);
        let planner = &self.planner;
        let plan = planner.plan(Arc::clone(state), statement, &session, params, false);
        let plan = self.runtime.block_on(plan).unwrap();
        let mut transaction = Transaction::new(Arc::clone(state));
        transaction.push(plan).unwrap();
        let (expectations, commands) = transaction.into_parts();
        Envelope {
            actor: session.user.into(),
            expectations,
            commands,
            ..Envelope::default()
        }
    }

    fn apply(&self, record: &Bytes) -> Outcome {
        let entry = codec::decode(record).unwrap();
        let Payload::Normal(proposal) = &entry.payload else {
            panic!("{entry:?}")
        };
        let mut batch = Batch::new(self.storage.snapshot());
        let (index, members) = (entry.log_id.index, BTreeSet::new());
        let outcomes = apply_entry(&mut batch, index, &proposal.decode().unwrap(), &members);
        let ops = batch.into_ops();
        self.storage.write(&ops, Durability::Flushed).unwrap();
        outcomes.unwrap().remove(0)
    }
}
