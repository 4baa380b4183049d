//! Tests background jobs with writes between their steps.

mod read_ahead;

use std::collections::BTreeSet;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::Engine;
use storage::keys::Kind;
use types::ErrorCode;
use types::command::CommandKind;
use types::ids::JobId;
use types::job::JobState;
use types::limits::{ROWS_AT_ONCE_MAX, ROWS_PER_STATEMENT_MAX};

use super::fixture::{Database, assert_error};
use crate::limits::JOBS_ENDED_MAX;
use crate::plan::{JobPlan, StepInput};

/// More rows than a statement processes itself, so that a job is started and takes several steps.
const ROWS: usize = ROWS_AT_ONCE_MAX + 700;

/// Returns a database in which `t` has rows of the form `(7, 'a7', 7, NULL)`. The third value is
/// the id modulo 10.
fn large() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b INT, c INT)",
    );
    insert(&database, "root", 0..ROWS);
    database
}

fn insert(database: &Database, who: &str, ids: std::ops::Range<usize>) {
    let rows: Vec<String> = ids
        .map(|id| format!("({id}, 'a{id}', {}, NULL)", id % 10))
        .collect();
    database.ok(who, &format!("INSERT INTO t VALUES {}", rows.join(", ")));
}

/// Starts the job of a statement without executing any of its steps.
fn start(database: &Database, statement: &str) -> JobId {
    let plan = database.plan("root", statement).unwrap();
    database.apply(&plan.expectations, &plan.commands).unwrap();
    plan.job.expect("a job")
}

fn step(database: &Database, id: JobId) {
    let plan = database.plan_job(id).expect("the job runs").plan;
    database.apply(&plan.expectations, &plan.commands).unwrap();
}

fn entries(database: &Database) -> usize {
    let kinds = [Kind::Index, Kind::UniqueIndex];
    kinds
        .iter()
        .map(|kind| database.under(&kind.prefix()).len())
        .sum()
}

fn uses_index(database: &Database, condition: &str) -> bool {
    let sql = format!("EXPLAIN SELECT id FROM t WHERE {condition}");
    let plan = database.texts("root", &sql).join(" ");
    plan.contains("index=")
}

#[test]
fn an_index_is_used_only_when_it_is_complete() {
    let database = large();
    let job = start(&database, "CREATE INDEX by_b ON t (b)");
    assert_eq!(entries(&database), 0);
    assert!(!uses_index(&database, "b = 3"));
    step(&database, job);
    let added = entries(&database);
    assert!((1..ROWS).contains(&added), "{added}");
    let found = database.texts("root", "SELECT COUNT(*) FROM t WHERE b = 3");
    assert_eq!(found, [(ROWS / 10).to_string()]);
    assert_eq!(database.job(job).unwrap().rows_done, added as u64);
    // The same statement waits for the same job.
    let again = database
        .plan("root", "CREATE INDEX IF NOT EXISTS by_b ON t (b)")
        .unwrap();
    assert_eq!((again.job, again.writes), (Some(job), false));
    let error = database.refused("root", "CREATE INDEX by_b ON t (b)");
    assert_error(&error, ErrorCode::SqlExecutionError, "already");

    database.end_job(job).unwrap();
    assert_eq!(entries(&database), ROWS);
    assert!(uses_index(&database, "b = 3"));
    assert_eq!(database.job(job).unwrap().state, JobState::Done);
    let again = database
        .plan("root", "CREATE INDEX IF NOT EXISTS by_b ON t (b)")
        .unwrap();
    assert_eq!(again.job, None);
    let shown = database.texts(
        "root",
        "SELECT statement, status, rows_done FROM system.jobs",
    );
    assert_eq!(
        shown,
        [format!("CREATE INDEX by_b ON demo.t (b)|done|{ROWS}")]
    );
}

/// Writes of all kinds happen before each step, between its planning and its application, and after
/// it. At the end, both indexes contain exactly the rows that a scan finds.
#[test]
fn an_index_contains_all_writes_during_its_build() {
    for seed in 0..8 {
        let database = large();
        let mut random = StdRng::seed_from_u64(seed);
        let jobs = [
            start(&database, "CREATE INDEX by_b ON t (b)"),
            start(&database, "CREATE UNIQUE INDEX by_a ON t (a)"),
        ];
        let mut next_id = ROWS;
        let mut running = true;
        while running {
            running = false;
            for job in jobs {
                let Some(planned) = database.plan_job(job) else {
                    continue;
                };
                running = true;
                for _ in 0..random.random_range(0..8) {
                    write(&database, &mut random, &mut next_id);
                }
                // A step that is rejected because of a concurrent write is planned again.
                let plan = planned.plan;
                let _rejected = database
                    .try_apply(&plan.expectations, &plan.commands)
                    .is_err();
            }
        }
        for job in jobs {
            assert_eq!(
                database.job(job).unwrap().state,
                JobState::Done,
                "seed {seed}"
            );
        }
        assert_indexed(&database, seed);
    }
}

fn write(database: &Database, random: &mut StdRng, next_id: &mut usize) {
    let id = random.random_range(0..ROWS);
    let sql = match random.random_range(0..7) {
        0 => {
            *next_id += 1;
            format!("INSERT INTO t VALUES ({next_id}, 'new{next_id}', 3, 1)")
        }
        1 => format!("DELETE FROM t WHERE id = {id}"),
        2 => format!("UPDATE t SET b = b + 1 WHERE id = {id}"),
        // The indexed values do not change, but the row gets a new version.
        3 => format!("UPDATE t SET c = 7 WHERE id BETWEEN {id} AND {id} + 20"),
        4 => format!("UPDATE t SET a = a || 'x' WHERE id = {id}"),
        5 => {
            // Two rows swap their values in the UNIQUE index.
            let (even, odd) = (id & !1, id | 1);
            format!(
                "UPDATE t SET a = CASE id WHEN {even} THEN 'a{odd}' ELSE 'a{even}' END \
                 WHERE id IN ({even}, {odd})"
            )
        }
        _ => format!("UPDATE t SET a = NULL WHERE id = {id}"),
    };
    database.ok("root", &sql);
}

/// Asserts that an index lookup finds every row, and that the indexes contain no other entries.
fn assert_indexed(database: &Database, seed: u64) {
    let rows = database.texts("root", "SELECT id, a, b FROM t ORDER BY id");
    assert_eq!(entries(database), 2 * rows.len(), "seed {seed}");
    let by_scan = |b: &str| -> BTreeSet<String> {
        let rows = rows.iter().map(|row| row.split('|').collect::<Vec<_>>());
        rows.filter(|row| row[2] == b)
            .map(|row| row[0].to_owned())
            .collect()
    };
    for b in 0..12 {
        let sql = format!("SELECT id FROM t WHERE b = {b}");
        let found: BTreeSet<String> = database.texts("root", &sql).into_iter().collect();
        assert_eq!(found, by_scan(&b.to_string()), "seed {seed}, b = {b}");
    }
    for row in rows.iter().step_by(17) {
        let row: Vec<&str> = row.split('|').collect();
        if !row[1].is_empty() {
            let sql = format!("SELECT id FROM t WHERE a = '{}'", row[1]);
            assert_eq!(database.texts("root", &sql), [row[0]], "seed {seed}");
        }
    }
}

#[test]
fn a_step_skips_rows_that_changed_since_it_was_planned() {
    let database = large();
    let job = start(&database, "CREATE INDEX by_b ON t (b)");
    let planned = database.plan_job(job).unwrap().plan;
    database.ok(
        "root",
        "UPDATE t SET b = 77 WHERE id = 0; DELETE FROM t WHERE id = 1",
    );
    database
        .apply(&planned.expectations, &planned.commands)
        .expect("the step skips changed rows");
    database.end_job(job).unwrap();
    assert_eq!(entries(&database), ROWS - 1);
    assert_eq!(
        database.texts("root", "SELECT id FROM t WHERE b = 77"),
        ["0"]
    );
}

#[test]
fn a_large_step_evaluates_expressions_for_few_rows_at_once() {
    let database = large();
    // The texts of all rows together exceed the limit for the results of a function.
    let create = "CREATE INDEX by_length ON t (length(repeat(a, 15000)))";
    let id = start(&database, create);
    let input = StepInput {
        is_idle: true,
        ..StepInput::default()
    };
    let state = database.storage.snapshot();
    let planned = database.planner.job_step(&state, id, input).unwrap();
    let JobPlan { job, .. } = planned.expect("the job runs");
    assert_eq!((job.state, job.rows_done), (JobState::Done, ROWS as u64));
}

#[test]
fn a_block_does_not_ignore_that_a_statement_needs_a_job() {
    let database = large();
    let block = "DO $$ BEGIN DELETE FROM t WHERE id = 1; \
                 CREATE INDEX wide ON t (repeat(a, 600)); EXCEPTION WHEN OTHERS THEN NULL; END $$";
    let error = database.refused("root", block);
    assert_error(&error, ErrorCode::InvalidInput, "a transaction block");
}

#[test]
fn a_new_generated_column_waits_until_an_index_is_complete() {
    let database = large();
    let job = start(&database, "CREATE INDEX by_b ON t (b)");
    let planned = database.plan_job(job).unwrap().plan;
    database.ok("root", "DELETE FROM t WHERE id >= 100");
    let add = "ALTER TABLE t ADD d INT GENERATED ALWAYS AS (b) STORED";
    assert_eq!(database.plan("root", add).unwrap().job, Some(job));
    database
        .apply(&planned.expectations, &planned.commands)
        .expect("nothing conflicts with the step");
    database.ok("root", add);
    assert_eq!(entries(&database), 100);
}

#[test]
fn a_new_column_that_fails_changes_nothing() {
    let database = large();
    database.ok("root", "CREATE TABLE p (id INT PRIMARY KEY)");
    for (column, part) in [
        ("d INT DEFAULT 0 CHECK (d > 0)", "violated by some row"),
        ("d INT DEFAULT 5 CHECK (d > b)", "violated by some row"),
        ("d INT DEFAULT 1 UNIQUE", "duplicate key"),
        ("d INT DEFAULT 1 REFERENCES p", "is not present"),
        ("d INT PRIMARY KEY", "contains null values"),
    ] {
        let error = database.refused("root", &format!("ALTER TABLE t ADD {column}"));
        assert!(error.message.contains(part), "{column}: {error}");
    }
    database.ok("root", "ALTER TABLE t ADD d INT UNIQUE");
}

#[test]
fn a_duplicate_makes_the_job_fail_and_removes_the_index() {
    let database = large();
    let last = ROWS - 1;
    database.ok("root", &format!("UPDATE t SET a = 'a5' WHERE id = {last}"));
    let error = database
        .run("root", "CREATE UNIQUE INDEX u ON t (a)")
        .unwrap_err();
    assert_error(&error, ErrorCode::UniqueViolation, "(a)=(a5)");
    assert_eq!(entries(&database), 0);
    assert!(database.under(&Kind::IndexName.prefix()).is_empty());
    assert_eq!(
        database.texts("root", "SELECT status, error FROM system.jobs"),
        [format!("failed|{}", error.message)]
    );
    database.ok(
        "root",
        &format!("UPDATE t SET a = 'once' WHERE id = {last}"),
    );
    database.ok("root", "CREATE UNIQUE INDEX u ON t (a)");
    let error = database.refused("root", "INSERT INTO t VALUES (-1, 'once', 1, 1)");
    assert_eq!(error.code, ErrorCode::UniqueViolation);
}

#[test]
fn a_duplicate_written_during_the_build_makes_the_job_fail() {
    let database = large();
    let job = start(&database, "CREATE UNIQUE INDEX u ON t (a)");
    let last = format!("a{}", ROWS - 1);
    // The existing row has no index entry yet, so the insert succeeds.
    database.ok(
        "root",
        &format!("INSERT INTO t VALUES (-1, '{last}', 1, 1)"),
    );
    let error = database.refused(
        "root",
        &format!("INSERT INTO t VALUES (-2, '{last}', 1, 1)"),
    );
    assert_eq!(error.code, ErrorCode::UniqueViolation);
    // ON CONFLICT cannot use an incomplete index.
    let upsert = format!("INSERT INTO t VALUES (-2, '{last}', 1, 1) ON CONFLICT (a) DO NOTHING");
    assert_eq!(
        database.refused("root", &upsert).code,
        ErrorCode::InvalidSql
    );
    let error = database.end_job(job).unwrap_err();
    assert_error(&error, ErrorCode::UniqueViolation, &last);
    assert_eq!(entries(&database), 0);
}

#[test]
fn a_row_without_an_entry_does_not_delete_that_of_another_row() {
    let database = large();
    let job = start(&database, "CREATE UNIQUE INDEX u ON t (a)");
    let last = ROWS - 1;
    // The job has already passed the key of the new row, so no step processes it.
    step(&database, job);
    database.ok(
        "root",
        &format!("INSERT INTO t VALUES (-1, 'a{last}', 1, 1)"),
    );
    database.ok(
        "root",
        &format!("UPDATE t SET a = 'free' WHERE id = {last}"),
    );
    database.end_job(job).unwrap();
    assert_eq!(entries(&database), ROWS + 1);
    let found = database.texts("root", &format!("SELECT id FROM t WHERE a = 'a{last}'"));
    assert_eq!(found, ["-1"]);
}

#[test]
fn not_null_applies_to_writes_immediately_and_to_all_rows_at_the_end() {
    let database = large();
    let set = "ALTER TABLE t ALTER COLUMN b SET NOT NULL";
    let job = start(&database, set);
    for sql in [
        "INSERT INTO t VALUES (-1, 'x', NULL, 1)",
        "UPDATE t SET b = NULL WHERE id = 1",
    ] {
        assert_eq!(
            database.refused("root", sql).code,
            ErrorCode::NotNullViolation
        );
    }
    let nullable = || database.texts("root", "DESCRIBE t")[2].clone();
    assert_eq!(nullable(), "b|INT|true|false|");
    assert_eq!(database.plan("root", set).unwrap().job, Some(job));
    database.end_job(job).unwrap();
    assert_eq!(nullable(), "b|INT|false|false|");
}

#[test]
fn a_null_in_the_last_row_keeps_the_column_nullable() {
    let database = large();
    database.ok(
        "root",
        &format!("UPDATE t SET b = NULL WHERE id = {}", ROWS - 1),
    );
    let set = "ALTER TABLE t ALTER b SET NOT NULL";
    let error = database.run("root", set).unwrap_err();
    assert_error(&error, ErrorCode::NotNullViolation, "\"b\"");
    database.ok("root", "INSERT INTO t VALUES (-1, 'x', NULL, 1)");
    database.ok("root", "UPDATE t SET b = 0 WHERE b IS NULL");
    database.ok("root", set);
    assert_eq!(
        database.texts("root", "DESCRIBE t")[2],
        "b|INT|false|false|"
    );
}

#[test]
fn a_row_cannot_escape_a_check_by_moving() {
    let database = large();
    // The rows are so large that each check takes two steps.
    let wide = "x".repeat(3_000);
    for half in ["id < 850", "id >= 850"] {
        let widen = format!("UPDATE t SET a = '{wide}' WHERE {half}");
        database.ok("root", &widen);
    }
    database.ok("root", "CREATE TABLE p (id INT PRIMARY KEY)");
    database.ok("root", "CREATE INDEX by_c ON t (c)");
    let last = ROWS - 1;
    let violate = format!("UPDATE t SET b = NULL, c = 7 WHERE id = {last}");
    database.ok("root", &violate);
    for (check, code) in [
        (
            "ALTER TABLE t ALTER b SET NOT NULL",
            ErrorCode::NotNullViolation,
        ),
        (
            "ALTER TABLE t ADD FOREIGN KEY (c) REFERENCES p",
            ErrorCode::ForeignKeyViolation,
        ),
    ] {
        let job = start(&database, check);
        step(&database, job);
        let change = format!("UPDATE t SET a = a || 'y' WHERE id = {last}");
        database.ok("root", &change);
        // The job has already passed the new key, so the statement itself must check the row.
        let error = database.refused("root", &format!("UPDATE t SET id = -1 WHERE id = {last}"));
        assert_eq!(error.code, code);
        assert_eq!(database.end_job(job).unwrap_err().code, code);
    }
}

#[test]
fn only_a_job_processes_more_rows_than_a_statement_can_change() {
    let database = large();
    database.ok("root", "BEGIN; CREATE INDEX by_b ON t (b); COMMIT");
    assert_eq!(entries(&database), ROWS);
    database.ok("root", "CREATE TABLE u (a INT)");
    let half = ROWS_PER_STATEMENT_MAX / 2 + 1;
    for _ in 0..2 {
        database.ok(
            "root",
            &format!("INSERT INTO u SELECT generate_series(1, {half})"),
        );
    }
    for statement in [
        "BEGIN; CREATE INDEX ON u (a); COMMIT",
        "ALTER TABLE u ALTER a SET NOT NULL, ALTER a SET DEFAULT 1",
        "ALTER TABLE u ADD b SERIAL",
        "ALTER TABLE u ADD b INT CHECK (b > a)",
        "ALTER TABLE t ADD d TEXT GENERATED ALWAYS AS (repeat(a, 600)) STORED",
    ] {
        let error = database.refused("root", statement);
        assert_error(&error, ErrorCode::InvalidInput, "current with a trigger");
        let advises_to_leave = error.message.contains("outside a transaction block");
        assert_eq!(advises_to_leave, statement.starts_with("BEGIN"), "{error}");
    }
    database.ok("root", "ALTER TABLE u ADD b INT DEFAULT 1 CHECK (b > 0)");
    start(&database, "ALTER TABLE u ADD c INT UNIQUE");
}

#[test]
fn a_constraint_applies_to_writes_immediately_and_is_dropped_if_a_row_violates_it() {
    let database = large();
    let add = "ALTER TABLE t ADD CONSTRAINT positive CHECK (b >= 0)";
    let job = start(&database, add);
    let insert = "INSERT INTO t VALUES (-1, 'x', -1, 1)";
    let violates = || database.refused("root", insert).code;
    assert_eq!(violates(), ErrorCode::CheckViolation);
    database.end_job(job).unwrap();
    assert_eq!(violates(), ErrorCode::CheckViolation);
    database.ok("root", "ALTER TABLE t DROP CONSTRAINT positive");
    database.ok("root", insert);
    let error = database.run("root", add).unwrap_err();
    let text = "check constraint \"positive\" of relation \"t\" is violated by some row";
    assert_error(&error, ErrorCode::CheckViolation, text);
    database.ok("root", "UPDATE t SET b = -2 WHERE id = -1");
}

#[test]
fn a_constraint_that_was_not_valid_stays_if_a_row_violates_it() {
    let database = large();
    database.ok("root", "INSERT INTO t VALUES (-1, 'x', -1, 1)");
    let add = "ALTER TABLE t ADD CONSTRAINT positive CHECK (b >= 0) NOT VALID";
    database.ok("root", add);
    let validate = "ALTER TABLE t VALIDATE CONSTRAINT positive";
    let error = database.run("root", validate).unwrap_err();
    assert_eq!(error.code, ErrorCode::CheckViolation);
    let error = database.refused("root", "INSERT INTO t VALUES (-2, 'x', -1, 1)");
    assert_eq!(error.code, ErrorCode::CheckViolation);
    database.ok("root", "DELETE FROM t WHERE id = -1");
    database.ok("root", validate);
    assert_eq!(database.plan("root", validate).unwrap().job, None);
}

#[test]
fn dropping_the_target_of_a_job_cancels_it() {
    let index = "CREATE INDEX by_b ON t (b)";
    let check = "ALTER TABLE t ALTER b SET NOT NULL";
    let constraint = "ALTER TABLE t ADD CONSTRAINT c CHECK (b < 1000000)";
    for (statement, drop) in [
        (index, "DROP INDEX by_b"),
        (index, "ALTER TABLE t DROP COLUMN b"),
        (index, "DROP TABLE t"),
        (index, "DROP NAMESPACE demo CASCADE"),
        (check, "ALTER TABLE t ALTER b DROP NOT NULL"),
        (check, "ALTER TABLE t DROP COLUMN b"),
        (check, "DROP TABLE t"),
        (constraint, "ALTER TABLE t DROP CONSTRAINT c"),
        (constraint, "ALTER TABLE t DROP COLUMN b"),
        (constraint, "DROP TABLE t"),
    ] {
        let database = large();
        let job = start(&database, statement);
        step_if_any(&database, job);
        let planned = database.plan_job(job);
        database.ok("root", drop);
        assert_eq!(database.job(job), None, "{drop}");
        assert!(database.plan_job(job).is_none());
        if let Some(planned) = planned {
            let plan = planned.plan;
            assert!(
                database.apply(&plan.expectations, &plan.commands).is_err(),
                "{drop}"
            );
        }
        assert_eq!(entries(&database), 0, "{drop}");
    }
}

fn step_if_any(database: &Database, job: JobId) {
    // The check of NOT NULL has a single step, which must not be applied before the drop.
    let is_last = |job: &types::job::Job| !job.is_running();
    if database
        .plan_job(job)
        .is_some_and(|planned| !is_last(&planned.job))
    {
        step(database, job);
    }
}

#[test]
fn an_index_contains_the_rows_of_all_owners() {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE USER TABLE t (id INT PRIMARY KEY, a TEXT, b INT, c INT)",
    );
    for who in ["alice", "bob"] {
        insert(&database, who, 0..ROWS_AT_ONCE_MAX);
    }
    database.ok("root", "CREATE UNIQUE INDEX u ON t (a)");
    assert_eq!(entries(&database), 2 * ROWS_AT_ONCE_MAX);
    for who in ["alice", "bob"] {
        assert_eq!(
            database.texts(who, "SELECT id FROM t WHERE a = 'a7'"),
            ["7"]
        );
    }
}

#[test]
fn the_oldest_finished_jobs_are_deleted() {
    let database = large();
    for _ in 0..=JOBS_ENDED_MAX {
        database.ok("root", "ALTER TABLE t ALTER b SET NOT NULL");
        database.ok("root", "ALTER TABLE t ALTER b DROP NOT NULL");
    }
    let jobs = database.texts("root", "SELECT job_id FROM system.jobs ORDER BY job_id");
    assert_eq!((jobs.len(), jobs[0].as_str()), (JOBS_ENDED_MAX, "2"));
}

#[test]
fn a_job_stores_the_idempotency_key_of_its_request() {
    let database = large();
    let once = types::command::Idempotency {
        key: "k".to_owned(),
        ordinal: 1,
        request_hash: vec![1, 2].into(),
        answer: "done".into(),
    };
    let mut plan = database.plan("root", "CREATE INDEX by_b ON t (b)").unwrap();
    assert!(crate::plan::attach_request(&mut plan.commands, Some(&once), 0).unwrap());
    database.apply(&plan.expectations, &plan.commands).unwrap();
    let request = database.job(plan.job.unwrap()).unwrap().request.unwrap();
    assert_eq!(
        (request.key.as_str(), request.answer.as_str()),
        ("k", "done")
    );
    let mut others = vec![CommandKind::Write(types::command::Write::default()).into()];
    assert!(!crate::plan::attach_request(&mut others, Some(&once), 0).unwrap());
}

#[test]
fn a_backfill_sends_nothing_until_it_has_checked_its_rows() {
    let database = large();
    database.ok("root", "CREATE TOPIC out");
    let add = "ALTER TOPIC out ADD SOURCE t ON INSERT KEY (1 / (b + 1)) WITH (backfill = true)";
    let job = start(&database, add);
    database.ok("root", "INSERT INTO t VALUES (-1, 'new', 0, NULL)");
    database.ok("root", "UPDATE t SET b = 1 WHERE id = 7");
    // The job may be past these rows.
    database.refused("root", "INSERT INTO t VALUES (-2, 'new', -1, NULL)");
    database.refused("root", "UPDATE t SET b = -1 WHERE id = 7");
    assert!(database.take_events().is_empty());
    assert!(database.under(&Kind::Schedule.prefix()).is_empty());
    step(&database, job);
    database.ok("root", "INSERT INTO t VALUES (-2, 'new', 0, NULL)");
    assert_eq!(database.take_events().len(), 1);
    database.end_job(job).unwrap();
    assert_eq!(database.job(job).unwrap().rows_done, ROWS as u64 + 2);
}

#[test]
fn a_rebuild_restores_missing_entries_and_removes_stray_ones() {
    let database = large();
    database.ok(
        "root",
        "CREATE INDEX by_b ON t (b); CREATE UNIQUE INDEX by_a ON t (a)",
    );
    let entries = || {
        let all = [Kind::Index, Kind::UniqueIndex].map(|kind| database.under(&kind.prefix()));
        all.concat()
    };
    let whole = entries();
    let mut damage = crate::plan::draft::Draft::default();
    damage.delete(whole[0].0.clone());
    damage.put([&whole[ROWS - 1].0[..], b"stray"].concat(), Vec::new());
    damage.put(whole[ROWS].0.clone(), whole[ROWS + 1].1.clone());
    let damage = damage.into_plan(crate::Answer::done("")).unwrap();
    database.apply(&[], &damage.commands).unwrap();

    let job = start(&database, "REINDEX TABLE t");
    let refused = database.run("root", "INSERT INTO t VALUES (-1, 'a7')");
    assert_eq!(refused.unwrap_err().code, ErrorCode::UniqueViolation);
    database.end_job(job).unwrap();
    assert!(entries() == whole);
}
