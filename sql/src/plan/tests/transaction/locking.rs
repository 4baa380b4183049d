//! Tests the locks of FOR UPDATE and FOR SHARE.

use std::sync::{Arc, Mutex};

use sql_catalog::locks::{IfLocked, OtherLocks, RowLock, RowLocks};
use types::ErrorCode;
use types::ids::Version;

use crate::plan::tests::fixture::{Database, assert_error};

/// The keys that other transactions have locked.
#[derive(Debug, Default)]
struct Others(Mutex<Vec<Vec<u8>>>);

impl OtherLocks for Others {
    fn is_free(&self, key: &[u8], _version: Version, _is_shared: bool) -> bool {
        !self.0.lock().unwrap().iter().any(|locked| locked == key)
    }
}

impl Others {
    /// Locks rows for another transaction.
    fn lock(&self, rows: &[RowLock]) {
        let keys = rows.iter().map(|row| row.key.clone());
        self.0.lock().unwrap().extend(keys);
    }
}

struct Jobs {
    database: Database,
    locks: Arc<RowLocks>,
    others: Arc<Others>,
}

impl Jobs {
    fn new() -> Jobs {
        let mut database = Database::new();
        for statement in [
            "CREATE NAMESPACE demo",
            "CREATE TABLE workers (name TEXT PRIMARY KEY)",
            "CREATE TABLE jobs (id INT, part INT, worker TEXT, PRIMARY KEY (id, part))",
            "INSERT INTO workers VALUES ('ann'), ('bob')",
            "INSERT INTO jobs VALUES (1, 1, 'ann'), (1, 2, NULL), (2, 1, 'bob'), (3, 1, NULL)",
        ] {
            database.ok("root", statement);
        }
        let others = Arc::<Others>::default();
        let locks = Arc::new(RowLocks::new(Arc::clone(&others) as Arc<dyn OtherLocks>));
        database.locking = Some(Arc::clone(&locks));
        Jobs {
            database,
            locks,
            others,
        }
    }

    /// Returns the rows of a statement, and the rows that it locks.
    fn run(&self, text: &str) -> (String, Vec<RowLock>) {
        let rows = self.database.texts("root", text).join(" ");
        (rows, self.locks.take())
    }
}

#[test]
fn the_rows_of_the_result_are_locked_and_expected_to_stay() {
    let jobs = Jobs::new();
    for (text, rows, locked) in [
        (
            "SELECT * FROM jobs WHERE id = 1 AND part = 2 FOR UPDATE",
            "1|2|",
            1,
        ),
        (
            "SELECT part FROM jobs ORDER BY id DESC LIMIT 1 FOR SHARE",
            "1",
            1,
        ),
        (
            "SELECT id FROM jobs WHERE worker IS NULL ORDER BY id FOR UPDATE",
            "1 3",
            2,
        ),
        ("SELECT id FROM jobs WHERE id = 9 FOR UPDATE", "", 0),
        (
            "SELECT j.id, w.name FROM jobs j JOIN workers w ON w.name = j.worker ORDER BY 1
             FOR UPDATE",
            "1|ann 2|bob",
            4,
        ),
        (
            "SELECT j.id, name FROM jobs j LEFT JOIN workers ON name = worker ORDER BY j.id, part
             FOR NO KEY UPDATE OF j",
            "1|ann 1| 2|bob 3|",
            4,
        ),
    ] {
        let plan = jobs.database.plan("root", text).expect(text);
        assert_eq!(plan.expectations.len(), locked, "{text}");
        assert_eq!(jobs.run(text).0, rows, "{text}");
    }
}

#[test]
fn a_changed_row_is_a_conflict() {
    let jobs = Jobs::new();
    let plan = jobs
        .database
        .plan("root", "SELECT id FROM jobs WHERE id = 2 FOR UPDATE")
        .unwrap();
    let apply = || jobs.database.apply(&plan.expectations, &[]);
    jobs.database
        .ok("root", "UPDATE jobs SET worker = 'x' WHERE id = 1");
    assert!(apply().is_ok(), "the transaction changes another row");
    jobs.database
        .ok("root", "UPDATE jobs SET worker = 'x' WHERE id = 2");
    assert!(apply().is_err());
}

#[test]
fn skip_locked_selects_other_rows() {
    let jobs = Jobs::new();
    let next = "SELECT id, part FROM jobs ORDER BY id, part LIMIT 1 FOR UPDATE SKIP LOCKED";
    for expected in ["1|1", "1|2", "2|1", "3|1", ""] {
        let (row, locked) = jobs.run(next);
        assert_eq!(row, expected);
        assert!(locked.iter().all(|lock| lock.if_locked == IfLocked::Skip));
        jobs.others.lock(&locked);
    }
    assert_eq!(jobs.run("SELECT count(*) FROM jobs").0, "4");
}

#[test]
fn limit_and_offset_do_not_count_skipped_rows() {
    let jobs = Jobs::new();
    let (_, first) = jobs.run("SELECT 1 FROM jobs WHERE id = 1 AND part = 1 FOR UPDATE");
    jobs.others.lock(&first);
    for (text, rows) in [
        (
            "SELECT id FROM jobs ORDER BY id LIMIT 2 FOR UPDATE SKIP LOCKED",
            "1 2",
        ),
        (
            "SELECT id FROM jobs ORDER BY id OFFSET 1 FOR UPDATE SKIP LOCKED",
            "2 3",
        ),
        (
            "SELECT id FROM jobs ORDER BY id OFFSET 2 FETCH FIRST 1 ROWS ONLY
             FOR UPDATE SKIP LOCKED",
            "3",
        ),
        (
            "SELECT id FROM jobs ORDER BY id LIMIT 0 FOR UPDATE SKIP LOCKED",
            "",
        ),
    ] {
        assert_eq!(jobs.run(text).0, rows, "{text}");
    }
}

#[test]
fn a_subquery_runs_once_and_its_rows_are_those_that_change() {
    let jobs = Jobs::new();
    let (_, first) = jobs.run("SELECT 1 FROM jobs WHERE id = 1 FOR UPDATE");
    jobs.others.lock(&first);
    for (text, rows, locked) in [
        (
            "UPDATE jobs SET worker = 'cid' WHERE id = (SELECT id FROM jobs ORDER BY id LIMIT 1
             FOR UPDATE SKIP LOCKED) RETURNING id",
            "2",
            1,
        ),
        (
            "UPDATE jobs SET worker = 'dan' FROM (SELECT id AS chosen FROM jobs
             WHERE worker IS NULL FOR UPDATE SKIP LOCKED) free WHERE id = chosen
             RETURNING id, worker",
            "3|dan",
            1,
        ),
        (
            "DELETE FROM jobs WHERE id IN (SELECT id FROM jobs WHERE id > 3 FOR UPDATE)
             RETURNING 1",
            "",
            0,
        ),
        (
            "DELETE FROM workers WHERE name IN (SELECT name FROM workers ORDER BY name LIMIT 1
             FOR UPDATE SKIP LOCKED) RETURNING name",
            "ann",
            1,
        ),
        (
            "WITH chosen AS (SELECT id FROM jobs ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
             SELECT id FROM chosen",
            "2",
            1,
        ),
        (
            "INSERT INTO workers SELECT worker FROM jobs WHERE id = 3 FOR SHARE RETURNING name",
            "dan",
            1,
        ),
    ] {
        let (found, locks) = jobs.run(text);
        assert_eq!((found.as_str(), locks.len()), (rows, locked), "{text}");
    }
}

#[test]
fn exists_locks_only_its_first_row() {
    let jobs = Jobs::new();
    let exists = |query: &str| {
        let (found, locks) = jobs.run(&format!("SELECT 1 WHERE EXISTS ({query})"));
        assert_eq!(found.is_empty(), locks.is_empty(), "{query}");
        Vec::from_iter(locks.into_iter().map(|lock| lock.key))
    };
    let row = |id: i32| {
        jobs.run(&format!("SELECT 1 FROM jobs WHERE id = {id} FOR UPDATE"))
            .1
    };
    for (query, id) in [
        ("SELECT FROM jobs WHERE id > 1 FOR UPDATE", 2),
        ("(SELECT * FROM jobs WHERE id > 1 FOR SHARE)", 2),
        ("SELECT 1 FROM jobs ORDER BY id DESC LIMIT 3 FOR UPDATE", 3),
        ("SELECT 1 FROM jobs WHERE id > 1 LIMIT NULL FOR UPDATE", 2),
    ] {
        assert_eq!(exists(query), [row(id).remove(0).key], "{query}");
    }
    assert!(exists("SELECT 1 FROM jobs LIMIT 0 FOR UPDATE").is_empty());
    jobs.others.lock(&row(1));
    for limit in ["", "LIMIT 2"] {
        let query = format!("SELECT 1 FROM jobs {limit} FOR UPDATE SKIP LOCKED");
        assert_eq!(exists(&query), [row(2).remove(0).key], "{query}");
    }
}

#[test]
fn queries_that_cannot_lock_rows_are_refused() {
    let jobs = Jobs::new();
    let refused = [
        ("SELECT DISTINCT id FROM jobs FOR UPDATE", "DISTINCT"),
        ("SELECT id FROM jobs GROUP BY id FOR UPDATE", "GROUP BY"),
        (
            "SELECT max(id) FROM jobs FOR SHARE",
            "FOR SHARE is not allowed with aggregate",
        ),
        (
            "SELECT rank() OVER () FROM jobs FOR UPDATE",
            "window functions",
        ),
        ("SELECT 1 UNION SELECT id FROM jobs FOR UPDATE", "UNION"),
        (
            "SELECT 1 FROM workers LEFT JOIN jobs ON worker = name FOR UPDATE",
            "the nullable side of an outer join",
        ),
        (
            "SELECT 1 FROM (SELECT * FROM jobs) j FOR UPDATE",
            "a subquery",
        ),
        (
            "DELETE FROM jobs WHERE id IN (SELECT id FROM jobs OFFSET 1 FOR UPDATE)",
            "OFFSET",
        ),
    ];
    for (text, part) in refused {
        let error = jobs.database.refused("root", text);
        assert_error(&error, ErrorCode::InvalidSql, part);
    }
    let unknown = jobs
        .database
        .refused("root", "SELECT 1 FROM jobs FOR UPDATE OF workers");
    let message = "relation \"workers\" in FOR UPDATE clause not found in FROM clause";
    assert_error(&unknown, ErrorCode::TableNotFound, message);
}
