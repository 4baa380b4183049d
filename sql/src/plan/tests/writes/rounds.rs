//! Tests that an UPDATE in rounds has the same effect as in one plan.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Failure;
use sql_catalog::rounds::{Round, Rounds};
use sql_catalog::session::Session;
use storage::keys::Kind;
use storage::{Batch, Engine, Pair, Snapshot};
use types::{Error, ErrorCode};

use crate::plan::tests::fixture::{Database, block_on};
use crate::plan::{Plan, Transaction, overlay};

const TABLE: &str = "CREATE USER TABLE t (id INT PRIMARY KEY, pos INT UNIQUE DEFERRABLE, \
                     code INT UNIQUE, n INT)";
const SOURCES: &str = "CREATE INDEX ON t (n); CREATE TOPIC changes;
    ALTER TOPIC changes ADD SOURCE t ON UPDATE; ALTER TOPIC changes ADD SOURCE t ON DELETE";
const CHILD: &str = "CREATE USER TABLE child (code INT REFERENCES t (code) ON UPDATE CASCADE);
    INSERT INTO child VALUES (3), (4), (5)";

/// Returns a database in which `t` has the rows `(id, id, id, 0)` with the ids 1 to 10.
fn database(more: &str) -> Database {
    let database = Database::new();
    let rows = "INSERT INTO t SELECT i, i, i, 0 FROM generate_series(1, 10) i";
    for text in ["CREATE NAMESPACE demo", TABLE, rows, more] {
        database.ok("root", text);
    }
    database
}

fn plan(
    database: &Database,
    state: Arc<dyn Snapshot>,
    text: &str,
    rounds: &Rounds,
) -> Result<Plan, Error> {
    let statement = sql_syntax::parse(text)?.remove(0);
    let session = Session {
        rounds: Some(rounds),
        ..database.session("root", None)
    };
    let planner = &database.planner;
    let planned = block_on(planner.plan(state, &statement, &session, &[], false));
    planned.map_err(|failure| match failure {
        Failure::Refused(error) => error,
        Failure::Storage(error) => panic!("{text}: {error}"),
    })
}

/// Runs a statement in rounds of three rows, and commits it.
fn in_rounds(database: &Database, text: &str) -> Result<Answer, Error> {
    let before = database.storage.snapshot();
    let mut transaction = Transaction::new(Arc::clone(&before));
    let (mut state, mut ordinal) = (Arc::clone(&before), 0);
    let mut round = Round {
        rows: 3,
        ..Round::default()
    };
    loop {
        let before = Arc::clone(&before);
        let rounds = Rounds::Running { before, round };
        let mut plan = plan(database, Arc::clone(&state), text, &rounds)?;
        let (next, answer) = (plan.next_round.take(), plan.answer.clone());
        let mut changed = Batch::new(state);
        overlay(&mut changed, &plan, &mut ordinal).expect("memory");
        state = Arc::new(changed);
        transaction.push(plan).expect("memory");
        let Some(next) = next else {
            let (expectations, commands) = transaction.into_parts();
            database.apply(&expectations, &commands).expect(text);
            return Ok(answer);
        };
        round = *next;
    }
}

/// Returns the rows, the index entries, and the messages of each key in their order.
fn effects(database: &Database) -> (Vec<Pair>, Vec<String>) {
    let kinds = [Kind::Row, Kind::Index, Kind::UniqueIndex];
    let pairs = kinds.iter().flat_map(|kind| database.under(&kind.prefix()));
    let mut events = database.take_events();
    events.sort_by(|a, b| a.event.message_key.cmp(&b.event.message_key));
    let events = events.iter().map(|e| format!("{:?}", (&e.event, &e.after)));
    (pairs.collect(), events.collect())
}

#[test]
fn rows_take_the_unique_keys_of_later_rounds() {
    for (more, set, is_valid) in [
        (SOURCES, "pos = pos + 1", true),
        (SOURCES, "pos = 11 - pos, n = 1", true),
        (SOURCES, "pos = pos + 4, code = code + 1 WHERE id > 2", true),
        (
            SOURCES,
            "pos = CASE id WHEN 5 THEN 9 WHEN 9 THEN 5 ELSE pos END",
            true,
        ),
        (SOURCES, "pos = nullif(pos + 1, 8)", true),
        (SOURCES, "id = id + 1", true),
        (SOURCES, "id = 11 - id, pos = pos + 5", true),
        (
            SOURCES,
            "id = CASE WHEN id % 2 = 0 THEN 12 - id ELSE id END, n = 1",
            true,
        ),
        (CHILD, "pos = pos + 1", true),
        (SOURCES, "pos = pos + 1 WHERE id < 10", false),
        (SOURCES, "pos = CASE id WHEN 1 THEN 10 ELSE pos END", false),
        (
            SOURCES,
            "pos = CASE WHEN id IN (1, 5) THEN 10 ELSE -id END",
            false,
        ),
        (SOURCES, "id = least(id + 1, 10)", false),
    ] {
        let text = format!("UPDATE t SET {set}");
        let (whole, parts) = (database(more), database(more));
        let expected = whole.run("root", &text).map_err(|error| error.code);
        assert_eq!(expected.is_ok(), is_valid, "{text}");
        let found = in_rounds(&parts, &text).map_err(|error| error.code);
        assert_eq!(found, expected, "{text}");
        assert_eq!(effects(&parts), effects(&whole), "{text}");
    }
}

#[test]
fn a_row_gets_its_keys_back_if_a_volatile_value_leaves_it_unchanged() {
    let (untouched, parts) = (database("SELECT 1"), database("CREATE SEQUENCE s"));
    // The first attempt takes three numbers, and the first pass ten.
    let text = "UPDATE t SET pos = pos + (nextval('s') <= 13)::INT";
    in_rounds(&parts, text).unwrap();
    assert_eq!(effects(&parts), effects(&untouched));
}

#[test]
fn keys_are_not_released_if_that_could_corrupt_rows() {
    for text in [
        "UPDATE t SET code = code + 1",
        "UPDATE t SET id = id + 1",
        "UPDATE t SET pos = pos + 1 WHERE random() < 2",
    ] {
        let error = in_rounds(&database(CHILD), text).unwrap_err();
        assert_eq!(error.code, ErrorCode::UniqueViolation, "{text}");
    }
}

#[test]
fn a_large_delete_copies_rows_only_after_its_rounds_were_given_up() {
    let database = database("CREATE TABLE wide (k TEXT PRIMARY KEY)");
    for part in 0..4 {
        let rows = format!("SELECT repeat('{part}', 1000) || i FROM generate_series(1, 600) i");
        database.ok("root", &format!("INSERT INTO wide {rows}"));
    }
    let text = "DELETE FROM wide WHERE k > ''";
    for (rounds, has_job) in [
        (Rounds::Possible, false),
        (Rounds::GivenUp, true),
        (Rounds::OnFullDisks, false),
    ] {
        let plan = plan(&database, database.storage.snapshot(), text, &rounds).unwrap();
        assert_eq!(plan.job.is_some(), has_job);
        assert_eq!(plan.next_round.is_none(), has_job);
    }
}

#[test]
fn rounds_find_their_rows_by_keys_and_indexes() {
    for condition in [
        "id > 1 AND id < 9",
        "id < 5 OR id > 6",
        "code IN (1, 2, 4, 5, 7, 8, 10)",
        "code > 2 AND id <> 6",
        "code > 10",
    ] {
        for write in ["DELETE FROM t", "UPDATE t SET code = code + 100"] {
            let (whole, parts) = (database(SOURCES), database(SOURCES));
            let text = format!("{write} WHERE {condition}");
            whole.ok("root", &text);
            in_rounds(&parts, &text).unwrap();
            assert_eq!(effects(&parts), effects(&whole), "{text}");
        }
    }
}
