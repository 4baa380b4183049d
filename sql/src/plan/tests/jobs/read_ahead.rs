//! Tests steps that were prepared before the last step was applied.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rand::SeedableRng;
use rand::rngs::StdRng;
use storage::keys::Kind;
use storage::{Direction, Engine, KeyRange, Read, Scan, Snapshot};
use types::ErrorCode;
use types::command::CommandKind;
use types::ids::{JobId, LogIndex};
use types::job::JobState;

use super::{ROWS, assert_indexed, entries, large, start, write};
use crate::limits::{JOB_BUILD_ROWS, JOB_CHECK_ROWS};
use crate::plan::tests::fixture::Database;
use crate::plan::{JobPlan, ReadAhead, StepInput};

/// A state that counts the scans of rows.
struct Counted {
    state: Arc<dyn Snapshot>,
    scans: AtomicUsize,
}

impl Read for Counted {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.state.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        if Kind::of(&range.start) == Some(Kind::Row) {
            self.scans.fetch_add(1, Ordering::Relaxed);
        }
        self.state.scan(range, direction)
    }
}

/// Plans the steps of a job as the leader does.
struct Leader<'a> {
    database: &'a Database,
    job: JobId,
    ahead: Option<ReadAhead>,
    /// Number of steps that had to read their rows themselves.
    unprepared: usize,
}

impl<'a> Leader<'a> {
    fn start(database: &'a Database, statement: &str) -> Leader<'a> {
        Leader {
            database,
            job: start(database, statement),
            ahead: None,
            unprepared: 0,
        }
    }

    /// Plans a step as if the state were at `index`, and prepares the next one.
    fn plan(&mut self, index: LogIndex, is_idle: bool) -> Option<JobPlan> {
        let (planner, state) = (&self.database.planner, self.database.storage.snapshot());
        let counted = Arc::new(Counted {
            state: Arc::clone(&state),
            scans: AtomicUsize::new(0),
        });
        let input = StepInput {
            index,
            is_idle,
            ahead: self.ahead.take(),
            ..StepInput::default()
        };
        let read = Arc::clone(&counted) as Arc<dyn Snapshot>;
        let planned = planner.job_step(&read, self.job, input).unwrap()?;
        self.unprepared += usize::from(counted.scans.load(Ordering::Relaxed) > 0);
        let ahead = planner.read_ahead(&state, &planned.job, index, is_idle);
        self.ahead = ahead.unwrap();
        Some(planned)
    }

    /// Runs a step while others write. Returns whether it was applied, or `None` after the last.
    fn step(&mut self) -> Option<bool> {
        let plan = self.plan(0, false)?.plan;
        let applied = self.database.try_apply(&plan.expectations, &plan.commands);
        Some(applied.is_ok())
    }

    fn state(&self) -> JobState {
        self.database.job(self.job).unwrap().state
    }
}

/// Returns the database of [`large`], with more rows.
fn with_rows(rows: usize) -> Database {
    let database = large();
    let ids = format!("generate_series({ROWS}, {})", rows - 1);
    let insert = format!("INSERT INTO t (id, b) SELECT n, 0 FROM {ids} n");
    database.ok("root", &insert);
    database
}

#[test]
fn only_the_first_step_reads_its_own_rows_while_others_write() {
    let rows = JOB_CHECK_ROWS + 500;
    let database = with_rows(rows);
    for (statement, rows_per_step) in [
        ("ALTER TABLE t ALTER b SET NOT NULL", JOB_CHECK_ROWS),
        ("ALTER TABLE t ADD CHECK (b >= 0)", JOB_CHECK_ROWS),
        ("CREATE INDEX by_b ON t (b)", JOB_BUILD_ROWS),
    ] {
        let mut leader = Leader::start(&database, statement);
        let mut steps = 0;
        while let Some(is_applied) = leader.step() {
            assert!(is_applied, "{statement}");
            steps += 1;
            let change = format!("UPDATE t SET b = b + 1 WHERE id = {}", rows - steps);
            database.ok("root", &change);
        }
        assert_eq!(leader.state(), JobState::Done, "{statement}");
        let expected = (rows.div_ceil(rows_per_step), 1);
        assert_eq!((steps, leader.unprepared), expected, "{statement}");
    }
    assert_eq!(entries(&database), rows);
}

#[test]
fn an_index_contains_the_writes_after_its_rows_were_read_ahead() {
    for seed in 0..4 {
        let database = large();
        let (mut random, mut next_id) = (StdRng::seed_from_u64(seed), ROWS);
        for create in ["CREATE INDEX ON t (b)", "CREATE UNIQUE INDEX ON t (a)"] {
            let mut leader = Leader::start(&database, create);
            while leader.step().is_some() {
                for _ in 0..6 {
                    write(&database, &mut random, &mut next_id);
                }
            }
            assert_eq!(leader.state(), JobState::Done, "seed {seed}");
        }
        assert_indexed(&database, seed);
    }
}

/// Apply compares no versions if a step is in the entry after its `read_at`.
#[test]
fn a_step_names_the_index_up_to_which_its_rows_are_unchanged() {
    for (index, is_idle, expected) in [(11, true, 11), (11, false, 10), (12, true, 10)] {
        let database = large();
        let mut leader = Leader::start(&database, "CREATE INDEX by_b ON t (b)");
        let first = leader.plan(10, false).unwrap().plan;
        (database.apply(&first.expectations, &first.commands)).unwrap();
        let commands = leader.plan(index, is_idle).unwrap().plan.commands;
        let read_at = commands.iter().find_map(|command| match &command.kind {
            Some(CommandKind::JobStep(step)) => step.read_at,
            _ => None,
        });
        assert_eq!(read_at, Some(expected), "{index}, {is_idle}");
    }
}

#[test]
fn a_prepared_step_is_discarded_if_it_does_not_fit() {
    let database = with_rows(10 * JOB_BUILD_ROWS);
    let mut leader = Leader::start(&database, "CREATE INDEX by_b ON t (b)");
    // This step is lost, so the prepared one begins too late.
    leader.plan(0, false).unwrap();
    assert_eq!((leader.step(), leader.unprepared), (Some(true), 2));
    database.ok("root", "ALTER TABLE t DROP COLUMN c");
    assert_eq!((leader.step(), leader.unprepared), (Some(true), 3));
    // A large step is prepared, but then others write again.
    let plan = leader.plan(0, true).unwrap().plan;
    database.apply(&plan.expectations, &plan.commands).unwrap();
    assert_eq!((leader.step(), leader.unprepared), (Some(true), 4));
    database.end_job(leader.job).unwrap();
    assert_eq!(entries(&database), 10 * JOB_BUILD_ROWS);
}

#[test]
fn a_duplicate_of_a_row_of_the_last_step_makes_the_job_fail() {
    let database = large();
    let duplicate = format!("UPDATE t SET a = 'a5' WHERE id = {}", ROWS - 1);
    database.ok("root", &duplicate);
    let mut leader = Leader::start(&database, "CREATE UNIQUE INDEX u ON t (a)");
    let applied: Vec<bool> = std::iter::from_fn(|| leader.step()).collect();
    assert_eq!(applied, [true, false, true]);
    let error = leader.state().error().unwrap();
    assert_eq!(error.code, ErrorCode::UniqueViolation);
    assert_eq!(entries(&database), 0);
}

#[test]
fn a_row_that_was_corrected_meanwhile_does_not_fail_the_job() {
    let database = with_rows(JOB_CHECK_ROWS + 500);
    let set = |b: &str| format!("UPDATE t SET b = {b} WHERE id = {}", JOB_CHECK_ROWS + 1);
    database.ok("root", &set("NULL"));
    let mut leader = Leader::start(&database, "ALTER TABLE t ALTER b SET NOT NULL");
    assert_eq!(leader.step(), Some(true));
    database.ok("root", &set("1"));
    assert_eq!(leader.step(), Some(true));
    assert_eq!(leader.state(), JobState::Done);
}
