//! Tests UPDATE and DELETE of more rows than one log entry can change.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::shares::Shares;
use sql_catalog::work;
use sql_functions::time_zone::TimeZone;
use storage::keys::{Kind, rows as keys};
use storage::{Engine, Snapshot};
use types::ErrorCode;
use types::ids::JobId;
use types::job::JobState;
use types::limits::STATEMENT_MEMORY_MAX_BYTES;
use types::value::Value;

use super::fixture::{Database, NOW, assert_error, text};

/// Number of rows. Each has 3 kB, which is too much in total for one log entry.
const ROWS: usize = 1_600;
/// Stored keys per row: the row itself and its entries in three indexes.
const STORED: usize = 4;
/// Number of rows that fit into an SQL text of 1 MiB.
const ROWS_AT_ONCE: usize = 320;

/// Returns a database in which `t` has the rows `(id, wide, id % 10, id)`.
fn large() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE t (id INT PRIMARY KEY, wide TEXT, n INT NOT NULL, once INT UNIQUE)",
    );
    let wide = "x".repeat(3_000);
    for first in (0..ROWS).step_by(ROWS_AT_ONCE) {
        let row = |id| format!("({id}, '{wide}', {}, {id})", id % 10);
        let rows: Vec<String> = (first..first + ROWS_AT_ONCE).map(row).collect();
        database.ok("root", &format!("INSERT INTO t VALUES {}", rows.join(", ")));
    }
    database.ok("root", "CREATE INDEX by_n ON t (n)");
    // Deleting the entries of this index is also too much for one log entry.
    database.ok("root", "CREATE INDEX by_wide ON t (wide)");
    database
}

fn start(database: &Database, statement: &str) -> JobId {
    let plan = database.plan("root", statement).unwrap();
    database.apply(&plan.expectations, &plan.commands).unwrap();
    plan.job.expect("a job")
}

fn one(database: &Database, query: &str) -> String {
    database.texts("root", query).remove(0)
}

/// Returns the number of stored rows and index entries of all owners.
fn stored(database: &Database) -> usize {
    let kinds = [Kind::Row, Kind::Index, Kind::UniqueIndex];
    kinds
        .iter()
        .map(|kind| database.under(&kind.prefix()).len())
        .sum()
}

#[test]
fn the_job_of_an_update_runs_triggers_for_the_rows_that_it_changes() {
    let database = large();
    let triggers = "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN NEW.n := OLD.n + 100; RETURN NEW; END $$;
        CREATE TRIGGER g BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f()";
    database.ok("root", triggers);
    let job = start(&database, "UPDATE t SET n = NULL WHERE id > 0");
    let waiting = database.plan("root", "DROP FUNCTION f CASCADE").unwrap();
    assert_eq!((waiting.job, waiting.writes), (Some(job), false));
    database.end_job(job).unwrap();
    let first = database.texts("root", "SELECT n FROM t WHERE id < 3 ORDER BY id");
    assert_eq!(first, ["0", "101", "102"]);
}

#[test]
fn readers_see_all_of_a_large_update_or_nothing() {
    let database = large();
    let job = start(
        &database,
        "UPDATE t SET n = n + 100, wide = 'now ' || NOW()",
    );
    let sum = || one(&database, "SELECT SUM(n) FROM t");
    let before = sum();
    let mut steps = 0;
    while let Some(planned) = database.plan_job(job) {
        assert_eq!(sum(), before, "after {steps} steps");
        assert_eq!(one(&database, "SELECT COUNT(*) FROM t WHERE n = 3"), "160");
        let plan = planned.plan;
        database.apply(&plan.expectations, &plan.commands).unwrap();
        steps += 1;
    }
    assert!(steps > 1);
    assert_eq!(database.job(job).unwrap().state, JobState::Done);
    assert_eq!(
        one(&database, "SELECT COUNT(*) FROM t WHERE n >= 100"),
        ROWS.to_string()
    );
    assert_eq!(
        one(&database, "SELECT COUNT(*) FROM t WHERE n = 103"),
        "160"
    );
    assert_eq!(
        one(&database, "SELECT COUNT(DISTINCT wide) FROM t"),
        "1",
        "NOW() is evaluated once"
    );
    assert_eq!(one(&database, "SELECT n FROM t WHERE id = 7"), "107");
    assert_eq!(one(&database, "SELECT id FROM t WHERE once = 8"), "8");
    assert_eq!(
        stored(&database),
        STORED * ROWS,
        "nothing is left under the old keys"
    );
    // Later statements work as usual.
    database.ok("root", "UPDATE t SET n = 1 WHERE id = 7");
    let error = database.refused("root", "INSERT INTO t VALUES (-1, 'x', 1, 5)");
    assert_eq!(error.code, ErrorCode::UniqueViolation);
    database.ok("root", "DROP TABLE t");
    assert_eq!(stored(&database), 0);
}

#[test]
fn a_job_ends_when_its_user_is_locked_out() {
    let database = large();
    database.ok("root", "CREATE USER admin ROLE 'dba'");
    let plan = database.plan("admin", "UPDATE t SET n = -1").unwrap();
    database.apply(&plan.expectations, &plan.commands).unwrap();
    database.ok("root", "ALTER USER admin NOLOGIN");
    let error = database.end_job(plan.job.expect("a job")).unwrap_err();
    assert_error(&error, ErrorCode::PermissionDenied, "locked out");
    assert_eq!(one(&database, "SELECT COUNT(*) FROM t WHERE n = -1"), "0");
    assert_eq!(stored(&database), STORED * ROWS);
}

#[test]
fn the_answer_counts_the_affected_rows() {
    let database = large();
    let update = "UPDATE t SET wide = wide || $1 WHERE n <> $2";
    let answer = database.run_with("root", update, &[Value::Text("y".into()), Value::BigInt(3)]);
    let count = ROWS / 10 * 9;
    let updated = Answer::changed(format!("Updated {count} row(s)"), count as u64, None);
    assert_eq!(answer, Ok(updated));
    assert_eq!(
        one(&database, "SELECT COUNT(*) FROM t WHERE wide LIKE '%y'"),
        "1440"
    );
    let deleted = database.done("root", "DELETE FROM t WHERE n <> 3");
    assert_eq!(deleted, format!("Deleted {count} row(s)"));
    assert_eq!(one(&database, "SELECT COUNT(*) FROM t"), "160");
    assert_eq!(stored(&database), STORED * 160);
}

#[test]
fn a_job_keeps_the_types_that_parameters_carry() {
    let database = large();
    let params = [
        (Value::BigInt(1), "BIGINT"),
        (Value::Text("{7}".into()), "INT[]"),
    ];
    let params = params.map(|(value, of)| crate::Param {
        value,
        declared: Some(of.into()),
    });
    let update = "UPDATE t SET wide = wide || ($1 << 40) || $2[1]";
    database.run_typed("root", update, &params).unwrap();
    let changed = "SELECT COUNT(*) FROM t WHERE wide LIKE '%10995116277767'";
    assert_eq!(one(&database, changed), ROWS.to_string());
}

#[test]
fn a_job_uses_the_time_zone_of_the_session() {
    let database = large();
    let job = {
        let tokyo = TimeZone::parse("Asia/Tokyo").unwrap();
        let _tokyo = tokyo.enter();
        start(
            &database,
            "UPDATE t SET wide = wide || '2024-07-01'::timestamptz",
        )
    };
    database.end_job(job).unwrap();
    assert_eq!(
        one(&database, "SELECT right(wide, 22) FROM t WHERE id = 7"),
        "2024-07-01 00:00:00+09"
    );
}

#[test]
fn all_rows_are_deleted() {
    let database = large();
    let done = database.done("root", "DELETE FROM t");
    assert_eq!(done, format!("Deleted {ROWS} row(s)"));
    assert_eq!(stored(&database), 0);
    database.ok("root", "INSERT INTO t VALUES (1, 'x', 1, 1)");
    assert_eq!(one(&database, "SELECT COUNT(*) FROM t WHERE n = 1"), "1");
}

#[test]
fn a_large_update_can_change_all_primary_keys() {
    let database = large();
    database.ok("root", "UPDATE t SET id = id + 1, once = once + 1");
    assert_eq!(
        one(&database, "SELECT MIN(id) || ' ' || MAX(id) FROM t"),
        format!("1 {ROWS}")
    );
    assert_eq!(one(&database, "SELECT once FROM t WHERE id = 9"), "9");
}

#[test]
fn a_violated_constraint_leaves_all_rows_unchanged() {
    let database = large();
    let all = "SELECT SUM(id), SUM(n), SUM(once), COUNT(*) FROM t";
    let before = database.texts("root", all);
    for (set, code) in [
        ("id = id / 2", ErrorCode::UniqueViolation),
        (
            "once = id % 1500, wide = wide || 'x'",
            ErrorCode::UniqueViolation,
        ),
        (
            "n = NULLIF(id, 1599), wide = wide || 'x'",
            ErrorCode::NotNullViolation,
        ),
        (
            "n = 1 / (id - 1599), wide = wide || 'x'",
            ErrorCode::SqlExecutionError,
        ),
    ] {
        let error = database
            .run("root", &format!("UPDATE t SET {set}"))
            .unwrap_err();
        assert_eq!(error.code, code, "{set}: {error}");
        assert_eq!(database.texts("root", all), before, "{set}");
        assert_eq!(stored(&database), STORED * ROWS, "{set}");
    }
}

#[test]
fn other_writes_to_the_table_wait_for_the_job() {
    let database = large();
    database.ok("root", "CREATE TOPIC e");
    let before = database
        .plan("root", "INSERT INTO t VALUES (-1, 'x', 1, -1)")
        .unwrap();
    let job = start(&database, "DELETE FROM t WHERE n < 9");
    let missed = database.apply(&before.expectations, &before.commands);
    assert!(missed.is_err(), "planned before the job");
    for statement in [
        "INSERT INTO t VALUES (-1, 'x', 1, -1)",
        "UPDATE t SET n = 1 WHERE id = 1",
        "DELETE FROM t WHERE id = 1",
        "ALTER TABLE t ADD COLUMN c INT",
        "CREATE INDEX i ON t (wide)",
        "DROP INDEX by_n",
        "ALTER TOPIC e ADD SOURCE t ON DELETE",
    ] {
        let plan = database.plan("root", statement).unwrap();
        assert_eq!((plan.job, plan.writes), (Some(job), false), "{statement}");
    }
    let planned = database.plan_job(job).unwrap().plan;
    database
        .apply(&planned.expectations, &planned.commands)
        .unwrap();
    database.ok("root", "DROP TABLE t");
    assert_eq!((database.job(job), stored(&database)), (None, 0));
}

#[test]
fn a_large_delete_waits_for_an_index_build() {
    let database = large();
    let index = start(&database, "CREATE INDEX by_wide_n ON t (once, n)");
    let plan = database.plan("root", "DELETE FROM t").unwrap();
    assert_eq!((plan.job, plan.writes), (Some(index), false));
}

#[test]
fn the_job_fails_at_the_deadline_of_its_request() {
    let database = large();
    let mut plan = database.plan("root", "DELETE FROM t WHERE n < 9").unwrap();
    assert!(crate::plan::attach_request(&mut plan.commands, None, NOW - 1).unwrap());
    database.apply(&plan.expectations, &plan.commands).unwrap();
    let error = database.end_job(plan.job.unwrap()).unwrap_err();
    assert_error(&error, ErrorCode::DeadlineExceeded, "changed nothing");
    assert_eq!(stored(&database), STORED * ROWS);
    database.ok("root", "INSERT INTO t VALUES (-1, 'x', 1, -1)");
}

#[test]
fn errors_explain_why_no_job_can_run_a_statement() {
    let database = large();
    database.ok(
        "root",
        "CREATE TOPIC e; ALTER TOPIC e ADD SOURCE t ON DELETE",
    );
    for (statement, reason) in [
        ("DELETE FROM t", "topic sources"),
        (
            "UPDATE t SET id = id + 1, wide = wide || 'x'",
            "topic sources",
        ),
        ("UPDATE t SET wide = wide || 'x' RETURNING id", "RETURNING"),
        (
            "UPDATE t SET wide = wide || 'x' WHERE id IN (SELECT id FROM t)",
            "subquery",
        ),
        (
            "BEGIN; UPDATE t SET wide = wide || 'x'; COMMIT",
            "transaction",
        ),
    ] {
        let error = database.refused("root", statement);
        assert_error(&error, ErrorCode::ValueTooLarge, reason);
        assert!(error.message.contains("split it"), "{error}");
    }
    // This update changes no primary key, so the route ON DELETE does not prevent it.
    database.ok("root", "UPDATE t SET wide = wide || 'x'");
}

/// A reader with an older snapshot still sees the old rows.
#[test]
fn a_snapshot_from_before_keeps_its_rows() {
    let database = large();
    let before: Arc<dyn Snapshot> = database.storage.snapshot();
    database.ok("root", "DELETE FROM t");
    let range = storage::KeyRange::prefix(&keys::table_prefix(1));
    assert_eq!(
        before.scan(&range, storage::Direction::Forward).count(),
        ROWS
    );
}

#[test]
fn a_large_value_is_not_copied_for_each_row() {
    let database = large();
    let long = text(&"y".repeat(1_000_000));
    let update = || database.run_with("root", "UPDATE t SET wide = $1", &[long]);
    let share = Shares::new(STATEMENT_MEMORY_MAX_BYTES).of("root", types::schema::Role::Service);
    let updated = work::until_cancelled(Arc::default(), share, update);
    assert_error(&updated.unwrap_err(), ErrorCode::ValueTooLarge, "too long");
    let held = work::peak();
    assert!(held < STATEMENT_MEMORY_MAX_BYTES / 4, "held {held} bytes");
}

#[test]
fn a_large_table_gets_a_primary_key() {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE t (a INT, b INT); CREATE INDEX ON t (b);
         INSERT INTO t SELECT n, n % 7 FROM generate_series(1, 1500) n",
    );
    let job = start(&database, "ALTER TABLE t ADD PRIMARY KEY (a)");
    database.end_job(job).expect("there are no duplicates");
    assert_eq!(one(&database, "SELECT b FROM t WHERE a = 9"), "2");
    assert_eq!(one(&database, "SELECT COUNT(*) FROM t WHERE b = 3"), "214");
    assert_eq!(stored(&database), 2 * 1_500);
    let error = database.refused("root", "INSERT INTO t VALUES (7, 7)");
    assert_error(&error, ErrorCode::UniqueViolation, "t_pkey");

    // Two rows have the same value of `a`, and `b` of another one is NULL.
    database.ok("root", "CREATE TABLE u (a INT, b INT)");
    database.ok("root", "INSERT INTO u SELECT a, nullif(b, 0) FROM t");
    database.ok("root", "INSERT INTO u VALUES (1500, 1)");
    for (column, code) in [
        ("a", ErrorCode::UniqueViolation),
        ("b", ErrorCode::NotNullViolation),
    ] {
        let add = format!("ALTER TABLE u ADD PRIMARY KEY ({column})");
        let error = database.run("root", &add).expect_err(&add);
        assert_eq!(error.code, code, "{error}");
        assert_eq!(one(&database, "SELECT COUNT(*) FROM u"), "1501");
    }
    database.ok("root", "INSERT INTO u VALUES (1, 1)");
}
