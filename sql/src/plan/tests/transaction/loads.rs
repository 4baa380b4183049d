//! Tests COPY … WITH (FREEZE), which writes rows to the log before the transaction commits.

use std::sync::Arc;

use sql_catalog::session::Session;
use sql_syntax::names::QualifiedName;
use storage::keys::{Kind, rows};
use storage::{Batch, Engine, Snapshot};
use types::cell::to_text;
use types::ids::JobId;
use types::limits::TRANSACTION_MAX_MS;
use types::schema::Role;
use types::{Error, ErrorCode};

use crate::limits::JOBS_RUNNING_MAX;
use crate::plan::tests::fixture::{Database, NOW, assert_error, rows_of};
use crate::plan::{Load, LoadedRows, Plan, StepInput, Transaction, overlay};

/// An open transaction. After [`Open::load`], it writes rows to the log before it commits.
struct Open<'a> {
    database: &'a Database,
    loaded: Arc<LoadedRows>,
    state: Arc<dyn Snapshot>,
    transaction: Transaction,
    next_ordinal: u32,
    load: Option<Load>,
}

impl Open<'_> {
    fn new(database: &Database) -> Open<'_> {
        let loaded = Arc::new(LoadedRows::new(database.storage.snapshot()));
        let state = Arc::clone(&loaded) as Arc<dyn Snapshot>;
        Open {
            database,
            loaded,
            transaction: Transaction::new(Arc::clone(&state)),
            state,
            next_ordinal: 0,
            load: None,
        }
    }

    /// Begins to load a table. Returns false if the transaction itself must contain the rows.
    fn load(&mut self, table: &str) -> bool {
        let name = QualifiedName {
            namespace: None,
            name: table.to_owned(),
        };
        let session = Session {
            namespace: Some("demo"),
            ..Session::new("root", Role::System, NOW)
        };
        let database = self.database;
        let planner = &database.planner;
        let current = database.storage.snapshot();
        let begun = planner.begin_load(&self.state, &current, &name, &session);
        let Some((plan, load)) = begun.expect("the table exists") else {
            return false;
        };
        let applied = database.apply(&plan.expectations, &plan.commands);
        applied.expect("no concurrent writes");
        let current = database.storage.snapshot();
        let adopted = planner.adopt_load(&self.state, &current, &name, &session, load);
        self.push(adopted.expect("the load exists"));
        self.loaded.add(load.storage_id(), current);
        self.load = Some(load);
        true
    }

    fn plan(&self, text: &str) -> Result<Plan, Error> {
        let statement = sql_syntax::parse(text)?.remove(0);
        let state = Arc::clone(&self.state);
        self.database.plan_on(state, "root", &statement, &[], true)
    }

    fn run(&mut self, text: &str) {
        let mut plan = self.plan(text).expect(text);
        if let Some(load) = self.load
            && let Some(ahead) = load.take_rows(&mut plan)
        {
            let applied = self.database.apply(&ahead.expectations, &ahead.commands);
            applied.expect("the load exists");
            let current = self.database.storage.snapshot();
            self.loaded.add(load.storage_id(), current);
        }
        self.push(plan);
    }

    fn push(&mut self, plan: Plan) {
        let mut batch = Batch::new(Arc::clone(&self.state));
        overlay(&mut batch, &plan, &mut self.next_ordinal).expect("memory");
        self.state = Arc::new(batch);
        self.transaction.push(plan).expect("memory");
    }

    /// Returns the rows of a SELECT.
    fn texts(&self, text: &str) -> String {
        let rows = rows_of(self.plan(text).expect(text).answer).rows;
        let cells = |row: &Vec<_>| row.iter().map(to_text).collect::<Vec<_>>().join("|");
        rows.iter().map(cells).collect::<Vec<_>>().join(" ")
    }

    fn storage_id(&self) -> u32 {
        self.load.expect("has begun").storage_id()
    }
}

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT UNIQUE)",
        "INSERT INTO t VALUES (7, 'old')",
    ])
}

/// Returns the number of rows and index entries under a storage id.
fn stored(database: &Database, id: u32) -> usize {
    let of_index = |kind| rows::index_table_prefix(kind, id);
    [
        rows::table_prefix(id),
        of_index(Kind::Index),
        of_index(Kind::UniqueIndex),
    ]
    .iter()
    .map(|prefix| database.under(prefix).len())
    .sum()
}

const ALL: &str = "SELECT id, a FROM t ORDER BY id";

#[test]
fn loaded_rows_become_visible_together() {
    let database = database();
    let mut open = Open::new(&database);
    open.run("TRUNCATE t");
    assert!(open.load("t"));
    open.run("INSERT INTO t VALUES (1, 'a'), (2, 'b')");
    open.run("INSERT INTO t VALUES (3, 'c')");
    open.run("UPDATE t SET a = 'd' WHERE a = 'c'");
    open.run("DELETE FROM t WHERE id = 2");
    assert_eq!(open.texts(ALL), "1|a 3|d");
    assert_eq!(open.texts("SELECT id FROM t WHERE a = 'd'"), "3");
    let error = open
        .plan("INSERT INTO t VALUES (4, 'a')")
        .expect_err("duplicate");
    assert_error(&error, ErrorCode::UniqueViolation, "t_a_key");
    assert_eq!(database.texts("root", ALL), ["7|old"]);
    let id = open.storage_id();
    assert_eq!(stored(&database, id), 4, "two rows and their index entries");

    let (expectations, commands) = open.transaction.into_parts();
    let committed = database.apply(&expectations, &commands);
    committed.expect("no concurrent writes");
    assert_eq!(database.texts("root", ALL), ["1|a", "3|d"]);
    assert!(
        database
            .texts("root", "SELECT * FROM system.jobs")
            .is_empty()
    );
    database.ok("root", "INSERT INTO t VALUES (2, 'b')");
    assert_eq!(stored(&database, id), 6);
}

#[test]
fn a_later_change_can_end_writing_ahead() {
    let database = database();
    let mut open = Open::new(&database);
    open.run("TRUNCATE t");
    assert!(open.load("t"));
    open.run("INSERT INTO t VALUES (1, 'a')");
    open.run("TRUNCATE t");
    open.run("INSERT INTO t VALUES (1, 'b')");
    assert_eq!(open.texts(ALL), "1|b");
    let (expectations, commands) = open.transaction.into_parts();
    let committed = database.apply(&expectations, &commands);
    committed.expect("no concurrent writes");
    assert_eq!(database.texts("root", ALL), ["1|b"]);
}

#[test]
fn a_concurrent_insert_prevents_the_commit() {
    let database = database();
    database.ok("root", "TRUNCATE t");
    let mut open = Open::new(&database);
    assert!(open.load("t"));
    open.run("INSERT INTO t VALUES (1, 'a')");
    database.ok("root", "INSERT INTO t VALUES (1, 'b')");
    let (expectations, commands) = open.transaction.into_parts();
    assert!(database.apply(&expectations, &commands).is_err());
}

#[test]
fn rows_are_removed_unless_the_transaction_commits() {
    for is_lost in [false, true] {
        let database = database();
        let mut open = Open::new(&database);
        open.run("TRUNCATE t");
        assert!(open.load("t"));
        open.run("INSERT INTO t VALUES (1, 'a')");
        let load = open.load.expect("has begun");
        assert_eq!(stored(&database, load.storage_id()), 2);
        if is_lost {
            let job: JobId = u32::MAX - load.storage_id();
            let step = |now| {
                let state = database.storage.snapshot();
                let input = StepInput {
                    now,
                    ..StepInput::default()
                };
                database
                    .planner
                    .job_step(&state, job, input)
                    .expect("memory")
            };
            assert!(step(NOW).is_none(), "the transaction can still commit");
            let longest = i64::try_from(TRANSACTION_MAX_MS * 1_000).expect("is small");
            let plan = step(NOW + longest + 1).expect("is due").plan;
            let applied = database.apply(&plan.expectations, &plan.commands);
            applied.expect("no concurrent writes");
        } else {
            let removal = load.removal().expect("is small");
            database.apply(&[], &removal).expect("expects nothing");
        }
        assert_eq!(stored(&database, load.storage_id()), 0);
        assert!(
            database
                .texts("root", "SELECT * FROM system.jobs")
                .is_empty()
        );
        assert_eq!(database.texts("root", ALL), ["7|old"]);

        let mut late = open
            .plan("INSERT INTO t VALUES (2, 'b')")
            .expect("is valid");
        let ahead = load.take_rows(&mut late).expect("has only rows");
        assert!(
            database
                .apply(&ahead.expectations, &ahead.commands)
                .is_err()
        );
        let (expectations, commands) = open.transaction.into_parts();
        assert!(database.apply(&expectations, &commands).is_err());
    }
}

#[test]
fn loads_leave_room_for_other_jobs() {
    let database = database();
    database.ok("root", "TRUNCATE t");
    let begin = || Open::new(&database).load("t");
    // One user can have half of the jobs for COPY … WITH (FREEZE).
    assert!((0..JOBS_RUNNING_MAX / 2).all(|_| begin()));
    assert!(!begin());
    let create = "CREATE TABLE large AS SELECT n FROM generate_series(1, 1500) n";
    database.ok("root", create);
    // An index of this many rows needs another background job.
    database.ok("root", "CREATE INDEX ON large (n)");
}

#[test]
fn only_empty_tables_without_dependents_can_be_loaded() {
    let database = database();
    for text in [
        "CREATE TABLE parent (id INT PRIMARY KEY)",
        "CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent (id))",
        "CREATE USER TABLE own (id INT PRIMARY KEY)",
        "CREATE TABLE other (id INT PRIMARY KEY)",
    ] {
        database.ok("root", text);
    }
    let tables = ["t", "parent", "child", "own", "other"];
    let loaded = tables.map(|table| Open::new(&database).load(table));
    assert_eq!(loaded, [false, false, false, false, true]);
}
