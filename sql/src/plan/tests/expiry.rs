//! Tests the expiry of rows in STREAM tables and in tables with a TTL.

use std::borrow::Cow;
use std::sync::{Arc, Mutex};

use storage::keys::{Kind, rows as keys};
use storage::{Direction, Engine, KeyRange, Read, Scan, Snapshot};
use types::ErrorCode;

use super::fixture::{Database, NOW, assert_error};
use crate::limits::{EXPIRED_ROWS_AT_ONCE_MAX, ROWS_WITH_TIMES_MAX_BYTES};
use crate::plan::{LeftTimes, NextExpiry};

/// Returns a database in which the rows of `t` expire after 60 seconds, and send messages.
fn cache() -> Database {
    let database = Database::new();
    database.set_time(0);
    for text in [
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, name TEXT UNIQUE, n INT) WITH (TTL_SECONDS = 60)",
        "CREATE INDEX by_n ON t (n)",
        "CREATE TOPIC e",
        "ALTER TOPIC e ADD SOURCE t ON INSERT",
        "ALTER TOPIC e ADD SOURCE t ON UPDATE",
        "ALTER TOPIC e ADD SOURCE t ON DELETE",
        "INSERT INTO t VALUES (1, 'a', 1), (2, 'b', 2)",
    ] {
        database.ok("root", text);
    }
    database.take_events();
    database
}

fn rows(database: &Database) -> String {
    database
        .texts("root", "SELECT id, name, n FROM t ORDER BY id")
        .join(" ")
}

/// Plans and applies the removal of expired rows of the first table. Returns the time in seconds
/// after which the next row expires, if there is one.
fn remove_expired(database: &Database, seconds: i64) -> Option<i64> {
    let mut reached = Vec::new();
    loop {
        let state = database.storage.snapshot();
        match search(database, &state, seconds, &mut reached) {
            NextExpiry::Now { plan, .. } => {
                database.apply(&plan.expectations, &plan.commands).unwrap();
            }
            NextExpiry::At(time) => return Some((time - NOW) / 1_000_000),
            NextExpiry::Never => return None,
        }
    }
}

/// Searches the first table for expired rows. Begins where the last search ended.
fn search(
    database: &Database,
    state: &Arc<dyn Snapshot>,
    seconds: i64,
    reached: &mut Vec<u8>,
) -> NextExpiry {
    let now = NOW + seconds * 1_000_000;
    let catalog = database.planner.engine().catalog();
    let table = catalog.table_by_id(&**state, 1).expect("memory").unwrap();
    let found = database
        .planner
        .next_expiry(state, &table, now, reached)
        .unwrap();
    *reached = found.reached;
    found.next
}

/// A snapshot that records the keys at which scans of row times begin.
struct Watched {
    state: Arc<dyn Snapshot>,
    starts: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Read for Watched {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.state.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        if Kind::of(&range.start) == Some(Kind::RowTime) {
            self.starts.lock().unwrap().push(range.start.to_vec());
        }
        self.state.scan(range, direction)
    }
}

/// Returns the number of stored rows, index entries and row times.
fn stored(database: &Database) -> usize {
    let kinds = [Kind::Row, Kind::Index, Kind::UniqueIndex, Kind::RowTime];
    kinds
        .iter()
        .map(|kind| database.under(&kind.prefix()).len())
        .sum()
}

#[test]
fn a_row_expires_after_its_last_write() {
    let database = cache();
    database.set_time(50);
    assert_eq!(rows(&database), "1|a|1 2|b|2");
    database.ok("root", "UPDATE t SET n = 5 WHERE id = 2");
    database.set_time(61);
    assert_eq!(rows(&database), "2|b|5");
    for query in [
        "SELECT id FROM t WHERE id = 1",
        "SELECT id FROM t WHERE n = 1",
        "SELECT id FROM t WHERE name = 'a'",
    ] {
        assert_eq!(database.texts("root", query), [""; 0], "{query}");
    }
    for change in [
        "UPDATE t SET n = 7 WHERE id = 1",
        "DELETE FROM t WHERE id = 1",
    ] {
        assert!(!database.plan("root", change).unwrap().writes, "{change}");
    }
    // Writing the same values again also postpones the expiry.
    database.take_events();
    database.ok("root", "UPDATE t SET n = 5 WHERE id = 2");
    assert_eq!(database.event_keys(), [""; 0]);
    database.set_time(115);
    assert_eq!(rows(&database), "2|b|5");
    database.set_time(122);
    assert_eq!(rows(&database), "");
}

#[test]
fn expired_rows_are_removed_without_messages() {
    let database = cache();
    assert_eq!(remove_expired(&database, 59), Some(60));
    assert_eq!(stored(&database), 2 * 4);
    database.ok("root", "UPDATE t SET n = 5 WHERE id = 2");
    database.set_time(30);
    database.ok("root", "INSERT INTO t VALUES (3, NULL, NULL)");
    database.take_events();
    assert_eq!(remove_expired(&database, 61), Some(90));
    assert_eq!(stored(&database), 4);
    assert_eq!(remove_expired(&database, 91), None);
    assert_eq!(stored(&database), 0);
    assert_eq!(database.event_keys(), [""; 0]);
}

#[test]
fn a_search_does_not_read_what_was_removed_before() {
    let database = cache();
    database.set_time(30);
    database.ok("root", "INSERT INTO t VALUES (3, NULL, NULL)");
    let starts = Arc::new(Mutex::new(Vec::new()));
    let mut reached = Vec::new();
    let mut search_at = |seconds| {
        let state: Arc<dyn Snapshot> = Arc::new(Watched {
            state: database.storage.snapshot(),
            starts: Arc::clone(&starts),
        });
        let next = search(&database, &state, seconds, &mut reached);
        (next, starts.lock().unwrap().pop().unwrap())
    };
    let times = || database.under(&keys::row_time_prefix(1));
    let removed = times()[1].0.clone();
    let NextExpiry::Now { plan, .. } = search_at(61).0 else {
        panic!("two rows have expired");
    };
    database.apply(&plan.expectations, &plan.commands).unwrap();
    let left = times()[0].0.clone();
    let (next, start) = search_at(61);
    assert!(matches!(next, NextExpiry::At(_)), "{next:?}");
    assert!(removed < start && start <= left, "{start:?}");
    // If no rows are left, the next search begins at a later time.
    let NextExpiry::Now { plan, .. } = search_at(91).0 else {
        panic!("the last row has expired");
    };
    database.apply(&plan.expectations, &plan.commands).unwrap();
    assert!(matches!(search_at(3_000).0, NextExpiry::Never));
    let (_, start) = search_at(3_000);
    let (at, _) = keys::split_row_time(&start).unwrap();
    assert!(at > NOW + 91 * 1_000_000, "{at}");

    // The next search begins after a row that was written long before its commit. Only a search
    // from the beginning finds it.
    database.set_time(100);
    database.ok("root", "INSERT INTO t VALUES (4, NULL, NULL)");
    assert!(matches!(search_at(3_000).0, NextExpiry::Never));
    assert_eq!(remove_expired(&database, 3_000), None);
    assert_eq!(stored(&database), 0);
}

#[test]
fn the_keys_of_an_expired_row_are_free() {
    let database = cache();
    database.set_time(61);
    database.ok("root", "INSERT INTO t VALUES (1, 'b', 9)");
    assert_eq!(database.event_keys(), ["insert 1"]);
    assert_eq!(rows(&database), "1|b|9");
    assert_eq!(stored(&database), 4);
    let taken = database.refused("root", "INSERT INTO t VALUES (2, 'b', 9)");
    assert_error(&taken, ErrorCode::UniqueViolation, "(name)=(b)");

    database.set_time(122);
    let upsert = "INSERT INTO t VALUES (1, 'c', 1) ON CONFLICT (id) DO UPDATE SET n = t.n + 1";
    database.ok("root", upsert);
    assert_eq!(rows(&database), "1|c|1");
    database.ok("root", upsert);
    assert_eq!(rows(&database), "1|c|2");
    assert_eq!(stored(&database), 4);
}

#[test]
fn definitions_apply_only_to_rows_that_have_not_expired() {
    let database = cache();
    database.ok("root", "INSERT INTO t VALUES (3, NULL, 1)");
    database.set_time(61);
    database.ok("root", "INSERT INTO t VALUES (4, 'd', 1)");
    // The expired rows 1 and 3 have the same value.
    database.ok("root", "CREATE UNIQUE INDEX once ON t (n)");
    database.ok("root", "ALTER TABLE t ALTER COLUMN name SET NOT NULL");
    assert_eq!(remove_expired(&database, 61), Some(121));
    assert_eq!(
        database.texts("root", "SELECT id FROM t WHERE n = 1"),
        ["4"]
    );
    let taken = database.refused("root", "INSERT INTO t VALUES (5, 'e', 1)");
    assert_error(&taken, ErrorCode::UniqueViolation, "(n)=(1)");

    // Changing the type of a column rewrites all rows. They still expire at the same time as
    // before.
    database.set_time(90);
    database.ok("root", "ALTER TABLE t ALTER COLUMN n TYPE BIGINT");
    assert_eq!(remove_expired(&database, 90), Some(121));
    database.set_time(122);
    assert_eq!(rows(&database), "");
    database.ok("root", "DROP TABLE t CASCADE");
    assert_eq!(stored(&database), 0);
}

/// Returns a database in which `ann` and `bob` each have a row that expires after 60 seconds.
fn owned() -> Database {
    let database = Database::new();
    database.set_time(0);
    for text in [
        "CREATE NAMESPACE demo",
        "CREATE USER TABLE t (id INT PRIMARY KEY, note TEXT) WITH (TTL_SECONDS = 60)",
        "CREATE USER ann WITH PASSWORD 'long enough'",
    ] {
        database.ok("root", text);
    }
    for user in ["ann", "bob"] {
        database.ok(user, "INSERT INTO t VALUES (0, NULL)");
    }
    database
}

/// Deletes the rows of `ann` when they are too large for the statement to delete their times.
fn truncate_large(database: &Database) {
    let note = "x".repeat(ROWS_WITH_TIMES_MAX_BYTES);
    database.ok("ann", &format!("INSERT INTO t VALUES (1, '{note}')"));
    database.ok("ann", "TRUNCATE t");
}

/// Takes a step of the search for times without a row. Returns `None` if there is no work.
fn remove_left_times(database: &Database, from: &LeftTimes) -> Option<LeftTimes> {
    let state: Arc<dyn Snapshot> = database.storage.snapshot();
    let catalog = database.planner.engine().catalog();
    let table = catalog.table_by_id(&*state, 1).unwrap().unwrap();
    let (plan, next) = from.step(&*state, &table.record).unwrap()?;
    if plan.writes {
        database.apply(&plan.expectations, &plan.commands).unwrap();
    }
    Some(next)
}

#[test]
fn the_times_of_an_owner_go_with_the_rows() {
    for (user, text) in [("ann", "TRUNCATE t"), ("root", "DROP USER ann")] {
        let database = owned();
        let early = database.plan(user, text).unwrap();
        database.ok("ann", "INSERT INTO t VALUES (1, NULL)");
        let applied = database.apply(&early.expectations, &early.commands);
        assert!(applied.is_err(), "{text}");
        database.ok(user, text);
        assert_eq!(stored(&database), 2, "{text}");
    }
}

#[test]
fn the_leader_removes_the_times_that_a_statement_leaves() {
    let database = owned();
    database.set_time(10);
    let rows = (1..=EXPIRED_ROWS_AT_ONCE_MAX).map(|id| format!("({id}, NULL)"));
    let rows = rows.collect::<Vec<_>>().join(", ");
    database.ok("bob", &format!("INSERT INTO t VALUES {rows}"));
    truncate_large(&database);
    // The search for expired rows leaves the mark alone.
    assert_eq!(remove_expired(&database, 10), Some(60));
    let mut position = remove_left_times(&database, &LeftTimes::default());
    // This leaves a time that the search has already passed.
    database.set_time(5);
    truncate_large(&database);
    database.set_time(20);
    database.ok("ann", "INSERT INTO t VALUES (1, NULL)");
    while let Some(from) = position {
        position = remove_left_times(&database, &from);
    }
    assert_eq!(stored(&database), 2 * (EXPIRED_ROWS_AT_ONCE_MAX + 2));
}

#[test]
fn times_without_rows_are_removed_when_they_are_due() {
    let database = owned();
    truncate_large(&database);
    database.set_time(10);
    database.ok("ann", "INSERT INTO t VALUES (1, NULL)");
    assert_eq!(database.under(&keys::row_time_prefix(1)).len(), 5);
    assert_eq!(remove_expired(&database, 61), Some(70));
    // The row, its time, and the mark.
    assert_eq!(stored(&database), 3);
    assert_eq!(database.texts("ann", "SELECT id FROM t"), ["1"]);
}

#[test]
fn rows_of_stream_tables_never_change() {
    let database = Database::new();
    database.set_time(0);
    for text in [
        "CREATE NAMESPACE demo",
        "CREATE STREAM TABLE typing (chat INT, sent TIMESTAMP DEFAULT NOW()) WITH (TTL_SECONDS = 5)",
        "CREATE TABLE seen (id INT PRIMARY KEY) WITH (TYPE = 'STREAM', TTL_SECONDS = 5)",
    ] {
        database.ok("root", text);
    }
    database.ok("ann", "INSERT INTO typing (chat) VALUES (1), (2)");
    database.ok("ann", "INSERT INTO seen VALUES (1)");
    assert_eq!(database.texts("ann", "SELECT chat FROM typing"), ["1", "2"]);
    assert_eq!(database.texts("bob", "SELECT chat FROM typing"), [""; 0]);
    for change in [
        "UPDATE typing SET chat = 3",
        "EXPLAIN UPDATE typing SET chat = 3",
        "INSERT INTO seen VALUES (1) ON CONFLICT (id) DO UPDATE SET id = 2",
        "MERGE INTO seen USING (SELECT 1 AS id) s ON seen.id = s.id \
         WHEN MATCHED THEN UPDATE SET id = 2",
    ] {
        let error = database.refused("ann", change);
        assert_error(&error, ErrorCode::SqlExecutionError, "can only be inserted");
    }
    database.ok("ann", "DELETE FROM typing WHERE chat = 1");
    assert_eq!(database.texts("ann", "SELECT chat FROM typing"), ["2"]);
    let referencing = "CREATE USER TABLE r (id INT REFERENCES seen)";
    let error = database.refused("root", referencing);
    assert_error(&error, ErrorCode::InvalidInput, "its rows expire");
}
