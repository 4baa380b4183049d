//! Tests transactions. Each statement sees the changes of those before it, and all of them are one
//! envelope.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Failure;
use sql_catalog::work;
use storage::keys::{Kind, rows};
use storage::{Durability, Engine, KeyRange, Op};
use types::ErrorCode;
use types::command::{CommandKind, DeleteRange, Expectation, ExpectationKind, Write};
use types::ids::Version;
use types::limits::{ROWS_PER_STATEMENT_MAX, STATEMENT_INLINE_STEPS};

use crate::plan::tests::fixture::{Database, assert_error};
use crate::plan::{Plan, Transaction};

fn shared() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE demo.t (id INT PRIMARY KEY, email TEXT UNIQUE)",
    );
    database.ok("root", "CREATE TOPIC demo.e");
    database.ok("root", "INSERT INTO demo.t VALUES (1, 'a'), (2, 'b')");
    database
}

#[test]
fn statements_see_earlier_ones_of_the_transaction() {
    for (inner, rows) in [
        (
            "INSERT INTO t VALUES (3, 'c'); UPDATE t SET email = 'cc' WHERE id = 3",
            "1|a 2|b 3|cc",
        ),
        (
            "INSERT INTO t VALUES (3, 'c'); DELETE FROM t WHERE id = 3",
            "1|a 2|b",
        ),
        (
            "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, 'a')",
            "1|a 2|b",
        ),
        (
            "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (9, 'a')",
            "2|b 9|a",
        ),
        (
            "UPDATE t SET email = 'x' WHERE id = 1; INSERT INTO t VALUES (9, 'a')",
            "1|x 2|b 9|a",
        ),
        (
            "UPDATE t SET id = 5 WHERE id = 1; INSERT INTO t VALUES (1, 'z')",
            "1|z 2|b 5|a",
        ),
        (
            "UPDATE t SET email = 'x' WHERE id = 1; UPDATE t SET email = 'y' WHERE id = 1",
            "1|y 2|b",
        ),
        (
            "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, 'q') ON CONFLICT DO NOTHING",
            "1|q 2|b",
        ),
        (
            "INSERT INTO t VALUES (3, 'c'); INSERT INTO t VALUES (3, 'd') ON CONFLICT DO NOTHING;
             INSERT INTO t VALUES (3, 'd'), (4, 'd') ON CONFLICT (id) DO NOTHING",
            "1|a 2|b 3|c 4|d",
        ),
        (
            "DROP TABLE t; CREATE TABLE t (id INT PRIMARY KEY, email TEXT UNIQUE);
          INSERT INTO t VALUES (7, 'a')",
            "7|a",
        ),
    ] {
        let database = shared();
        database.ok("root", &format!("BEGIN; {inner}; COMMIT"));
        let found = database.texts("root", "SELECT id, email FROM t ORDER BY id");
        assert_eq!(found.join(" "), rows, "{inner}");
    }
}

#[test]
fn apply_reads_a_locked_table_only_once() {
    let database = shared();
    let whole_tables = |expectations: Vec<Expectation>| {
        let kind = i32::from(ExpectationKind::PrefixUnchanged);
        let about_all = expectations.iter().filter(|about| about.kind == kind);
        about_all.count()
    };
    for text in ["LOCK TABLE t", "LOCK TABLE t, t; LOCK TABLE t"] {
        let (expectations, _) = database.plan_transaction("root", text);
        assert_eq!(whole_tables(expectations), 1, "{text}");
    }

    // A rollback removes the expectation, so that the next LOCK TABLE adds it again.
    let snapshot = database.storage.snapshot();
    let lock = sql_syntax::parse("LOCK TABLE t").unwrap().remove(0);
    let plan = || database.plan_on(Arc::clone(&snapshot), "root", &lock, &[], true);
    let mut transaction = Transaction::new(Arc::clone(&snapshot));
    let mark = transaction.mark();
    transaction.push(plan().unwrap()).unwrap();
    transaction.rollback(mark);
    transaction.push(plan().unwrap()).unwrap();
    assert_eq!(whole_tables(transaction.into_parts().0), 1);
}

#[test]
fn a_plan_that_fails_halfway_hides_no_later_expectation() {
    let database = shared();
    let snapshot = database.storage.snapshot();
    let delete = sql_syntax::parse("DELETE FROM t WHERE id = 1")
        .unwrap()
        .remove(0);
    let deleted = database.plan_on(Arc::clone(&snapshot), "root", &delete, &[], true);
    let mut transaction = Transaction::new(snapshot);
    transaction.push(deleted.unwrap()).unwrap();
    let [untouched, written] =
        [Kind::Segment, Kind::Row].map(|kind| Expectation::prefix_empty(kind.prefix().to_vec()));
    let expecting = |expectations| Plan {
        expectations,
        ..Plan::nothing(Answer::done(""))
    };

    // The second expectation needs a scan, which exceeds the steps.
    let (mark, both) = (
        transaction.mark(),
        expecting(vec![untouched.clone(), written]),
    );
    work::briefly(1, || assert!(transaction.push(both).is_err()));
    transaction.rollback(mark);
    transaction
        .push(expecting(vec![untouched.clone()]))
        .unwrap();
    assert!(transaction.into_parts().0.contains(&untouched));
}

#[test]
fn the_rows_of_locked_tables_count_as_work() {
    let database = shared();
    let is_brief = |tables: usize| {
        let text = format!("LOCK TABLE {}", vec!["t"; tables].join(", "));
        let lock = sql_syntax::parse(&text).unwrap().remove(0);
        let plan = || database.plan_on(database.storage.snapshot(), "root", &lock, &[], true);
        work::briefly(STATEMENT_INLINE_STEPS, plan).is_some()
    };
    assert!(is_brief(1) && !is_brief(STATEMENT_INLINE_STEPS / 2));
}

#[test]
fn a_transaction_cannot_depend_on_too_many_rows_that_it_has_removed() {
    let database = Database::new();
    let prefix = rows::table_prefix(7);
    let put = |id: usize| {
        Op::put(
            [prefix.as_slice(), &id.to_be_bytes()].concat(),
            vec![0; Version::LEN],
        )
    };
    let all: Vec<Op> = (0..=ROWS_PER_STATEMENT_MAX).map(put).collect();
    for (ops, is_allowed) in [(&all[1..], true), (&all[..1], false)] {
        let written = database.storage.write(ops, Durability::Flushed);
        written.expect("memory");
        let mut transaction = Transaction::new(database.storage.snapshot());
        let range = KeyRange::prefix(&prefix);
        let truncate = Write {
            delete_ranges: vec![DeleteRange {
                start: range.start.into(),
                end: range.end.expect("has an end").into(),
            }],
            changes: Vec::new(),
        };
        let truncate = Plan {
            commands: vec![CommandKind::Write(truncate).into()],
            ..Plan::nothing(Answer::done(""))
        };
        transaction.push(truncate).expect("has no expectations");
        let reads_all = Plan {
            expectations: vec![Expectation::prefix_unchanged(prefix.clone(), 0, 0)],
            ..Plan::nothing(Answer::done(""))
        };
        match transaction.push(reads_all) {
            Ok(()) => assert!(is_allowed),
            Err(Failure::Refused(error)) => {
                assert!(!is_allowed, "{error}");
                assert_error(&error, ErrorCode::ValueTooLarge, "50000 rows");
            }
            Err(failure) => panic!("{failure}"),
        }
    }
}

#[test]
fn a_serializable_transaction_conflicts_with_changes_of_what_it_has_read() {
    for (read, other, conflicts) in [
        (
            "SELECT email FROM t WHERE id = 1",
            "UPDATE t SET email = 'x' WHERE id = 1",
            true,
        ),
        (
            "SELECT email FROM t WHERE id = 1",
            "UPDATE t SET email = 'x' WHERE id = 2",
            false,
        ),
        (
            "SELECT email FROM t WHERE id = 7",
            "INSERT INTO t VALUES (7, 'g')",
            true,
        ),
        (
            "SELECT id FROM t WHERE email = 'g'",
            "INSERT INTO t VALUES (7, 'g')",
            true,
        ),
        (
            "SELECT count(*) FROM t",
            "INSERT INTO t VALUES (7, 'g')",
            true,
        ),
        ("SELECT count(*) FROM t", "DELETE FROM t WHERE id = 1", true),
        ("SELECT count(*) FROM t", "TRUNCATE t", true),
        (
            "SELECT id FROM t WHERE id > 1 AND id < 5",
            "INSERT INTO t VALUES (3, 'g')",
            true,
        ),
        (
            "SELECT id FROM t WHERE id > 1 AND id < 5",
            "INSERT INTO t VALUES (7, 'g')",
            false,
        ),
        (
            "INSERT INTO t VALUES (8, 'h'); SELECT email FROM t WHERE id = 8",
            "INSERT INTO t VALUES (7, 'g')",
            false,
        ),
    ] {
        let database = shared();
        let text = format!("{read}; INSERT INTO t VALUES (100, 'own')");
        let (expectations, commands) = database.plan_serializable("root", &text);
        database.ok("root", other);
        let applied = database.apply(&expectations, &commands);
        assert_eq!(applied.is_err(), conflicts, "{read}; {other}: {applied:?}");
    }
    let database = shared();
    let (expectations, _) = database.plan_serializable("root", "SELECT count(*) FROM t");
    assert!(expectations.is_empty(), "it only reads, so it cannot fail");
}

#[test]
fn apply_reads_no_row_of_a_serializable_transaction_twice() {
    let database = shared();
    let text = "SELECT id FROM t WHERE id > 0 AND id < 5; \
                SELECT id FROM t WHERE id > 1 AND id < 9; \
                SELECT id FROM t WHERE id > 2 AND id < 4; \
                INSERT INTO t VALUES (20, 'x')";
    let (expectations, commands) = database.plan_serializable("root", text);
    let is_range = |expectation: &&Expectation| {
        expectation.kind == i32::from(ExpectationKind::RangeUnchanged)
            && Kind::of(&expectation.key) == Some(Kind::Row)
    };
    let ranges: Vec<u64> = expectations
        .iter()
        .filter(is_range)
        .map(|e| e.count)
        .collect();
    assert_eq!(ranges, [2], "{expectations:?}");
    database.apply(&expectations, &commands).unwrap();
}

#[test]
fn a_serializable_transaction_reads_only_the_rows_that_an_index_finds() {
    let database = shared();
    database.ok("root", "CREATE TABLE demo.n (id INT PRIMARY KEY, v INT)");
    database.ok("root", "CREATE INDEX by_v ON demo.n (v)");
    // There are so many rows that the index is used for a tenth of them.
    let rows = "INSERT INTO demo.n SELECT i, i % 10 FROM generate_series(1, 10100) i";
    database.ok("root", rows);
    let text = "SELECT count(*) FROM demo.n WHERE v = 0; INSERT INTO t VALUES (3, 'c')";
    let (expectations, commands) = database.plan_serializable("root", text);
    database.ok("root", "INSERT INTO demo.n VALUES (0, 1)");
    database.apply(&expectations, &commands).unwrap();
}

#[test]
fn one_transaction_can_create_route_and_fill_a_table() {
    let database = Database::new();
    database.ok(
        "root",
        "BEGIN; CREATE NAMESPACE demo; CREATE TABLE demo.t (id INT PRIMARY KEY); \
         CREATE TABLE demo.u (id INT PRIMARY KEY); CREATE TOPIC demo.e; \
         ALTER TOPIC demo.e ADD SOURCE t ON INSERT WHERE id > 1; \
         INSERT INTO demo.t VALUES (1), (2); SELECT * FROM demo.t; COMMIT",
    );
    assert_eq!(database.event_keys(), ["insert 2"]);
    assert_eq!(
        database.texts("root", "SELECT id FROM demo.t ORDER BY id"),
        ["1", "2"]
    );
    // Records that were cached in the open transaction must not be visible to later ones.
    database.ok(
        "root",
        "BEGIN; DROP TABLE demo.u; CREATE TABLE demo.u (x TEXT PRIMARY KEY); COMMIT",
    );
    database.ok("root", "INSERT INTO demo.u VALUES ('x')");
}

#[test]
fn a_failed_transaction_changes_nothing() {
    let database = shared();
    let error = database.refused(
        "root",
        "BEGIN; INSERT INTO t VALUES (3, 'c'), (4, 'a'); COMMIT",
    );
    assert_error(&error, ErrorCode::UniqueViolation, "(email)=(a)");
    let error = database.refused(
        "root",
        "BEGIN; INSERT INTO t VALUES (3, 'c'); INSERT INTO t VALUES (3, 'd'); COMMIT",
    );
    assert_error(&error, ErrorCode::UniqueViolation, "(id)=(3)");
}

#[test]
fn acks_are_strict_in_a_transaction() {
    let database = shared();
    let (_, mut commands) = database.plan_transaction(
        "root",
        "INSERT INTO t VALUES (3, 'c'); ACK e GROUP 'g' LEASE 'l' OFFSETS (4, 5); \
         NACK e GROUP 'g' LEASE 'l' OFFSETS (6) DELAY 10",
    );
    let alone = database.plan("root", "ACK e GROUP 'g' UPTO OFFSET 3");
    commands.extend(alone.unwrap().commands);
    let kinds = commands.into_iter().filter_map(|command| command.kind);
    let others: Vec<_> = kinds
        .filter(|kind| !matches!(kind, CommandKind::Write(_)))
        .collect();
    let [
        CommandKind::Ack(by_lease),
        CommandKind::Nack(nack),
        CommandKind::Ack(upto),
    ] = others.as_slice()
    else {
        panic!("{others:?}");
    };
    assert!(by_lease.strict && nack.strict && !upto.strict);
    assert_eq!(
        (by_lease.lease_id.as_str(), by_lease.offsets.as_slice()),
        ("l", &[4, 5][..])
    );
    assert_eq!((nack.offsets.as_slice(), nack.delay_ms), (&[6][..], 10));
    assert_eq!(
        (upto.upto_offset, upto.partition, upto.group.as_str()),
        (Some(3), 0, "g")
    );
}
