//! Tests the messages of sources with DELIVER AT.

use std::sync::Arc;

use storage::keys::Kind;
use storage::{Batch, Engine};
use types::ErrorCode;
use types::command::{CommandKind, Published};
use types::schema::RowOp;

use crate::plan::tests::fixture::{Database, NOW, assert_error};
use crate::plan::{DueMessages, DueSearch, overlay};

const ADD: &str = "ALTER TOPIC e ADD SOURCE t ON INSERT DELIVER AT (due)";
const DROP: &str = "ALTER TOPIC e DROP SOURCE t ON INSERT";
const ADD_UPDATE: &str = "ALTER TOPIC e ADD SOURCE t ON UPDATE DELIVER AT (due)";
const TWO_ROWS: &str = "INSERT INTO t VALUES (1, now() + interval '10 s', 1),
    (2, now() + interval '20 s', 2)";

fn database(statements: &str) -> Database {
    let database = Database::new();
    let schema = "CREATE NAMESPACE demo; CREATE TOPIC e;
        CREATE TABLE t (id INT PRIMARY KEY, due TIMESTAMPTZ, n BIGINT)";
    database.ok("root", &format!("{schema}; {statements}"));
    database
}

/// Plans the messages that are due at a time, in seconds.
fn plan_due(database: &Database, seconds: i64, is_contended: bool) -> DueMessages {
    let (state, catalog) = (
        database.storage.snapshot(),
        database.planner.engine().catalog(),
    );
    let topic = catalog.topic(&*state, "demo", "e").unwrap().unwrap();
    let search = DueSearch {
        table: catalog.table(&*state, "demo", "t").unwrap().unwrap(),
        topic: topic.record.id,
        now: NOW + seconds * 1_000_000,
        from: Vec::new(),
        is_contended,
    };
    database.planner.due_messages(&state, &search).unwrap()
}

/// Sends all messages that are due at a time. Returns the operation and the key of each.
fn send(database: &Database, seconds: i64) -> Vec<String> {
    while let Some(plan) = plan_due(database, seconds, false).plan {
        database.apply(&plan.expectations, &plan.commands).unwrap();
    }
    let shown = |Published { event, .. }: Published| {
        let op = RowOp::try_from(event.op).unwrap().as_lower_str();
        let key = event.targets[0].key.as_ref();
        format!("{op} {}", key.unwrap_or(&event.message_key))
    };
    let published = database.others().into_iter().flat_map(|kind| match kind {
        CommandKind::Publish(publish) => publish.messages,
        _ => Vec::new(),
    });
    published.map(shown).collect()
}

fn has_no_records(database: &Database) -> bool {
    database.under(&Kind::Schedule.prefix()).is_empty()
}

#[test]
fn an_update_that_commits_after_the_due_time_gets_its_own_message() {
    let of_update = format!("{TWO_ROWS}; {ADD_UPDATE}; UPDATE t SET n = 0 WHERE id = 1");
    let of_insert = format!("{ADD}; {ADD_UPDATE}; {TWO_ROWS}");
    for (setup, change, first) in [
        (&of_update, "n = 7", "update 1"),
        (&of_update, "due = due + interval '1 s'", "update 1"),
        (&of_insert, "n = 7", "insert 1"),
    ] {
        let database = database(setup);
        let update = format!("UPDATE t SET {change} WHERE id = 1");
        let (expectations, commands) = database.plan_serializable("root", &update);
        assert_eq!(send(&database, 10), [first]);
        database.apply(&expectations, &commands).expect(change);
        assert_eq!(send(&database, 11), ["update 1"], "{change}");
        send(&database, 20);
        assert!(has_no_records(&database));
    }
}

#[test]
fn a_transaction_moves_or_cancels_the_message_of_its_earlier_update() {
    let replace = "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, NULL, 1)";
    let postpone = "UPDATE t SET due = due + interval '1 hour' WHERE id = 1";
    for (changes, later) in [(postpone, &["update 1"][..]), (replace, &[])] {
        let database = database(&format!(
            "{TWO_ROWS}; {ADD_UPDATE}; UPDATE t SET n = 0 WHERE id = 1"
        ));
        let first = database.plan("root", "UPDATE t SET n = 7 WHERE id = 1");
        let mut plans = vec![first.unwrap()];
        assert_eq!(send(&database, 10), ["update 1"]);
        // The transaction moves to the latest state, as with READ COMMITTED.
        for statement in sql_syntax::parse(changes).unwrap() {
            let (mut state, mut ordinal) = (Batch::new(database.storage.snapshot()), 0);
            for plan in &plans {
                overlay(&mut state, plan, &mut ordinal).unwrap();
            }
            let plan = database.plan_on(Arc::new(state), "root", &statement, &[], true);
            plans.push(plan.unwrap());
        }
        let commands: Vec<_> = plans.into_iter().flat_map(|plan| plan.commands).collect();
        database.apply(&[], &commands).unwrap();
        assert!(send(&database, 11).is_empty(), "{changes}");
        assert_eq!(send(&database, 4_000), later);
    }
}

#[test]
fn rows_without_messages_get_none_now_or_later() {
    // TRUNCATE leaves the records of its rows behind, which the new rows must not inherit.
    let database = database(&format!("{ADD}; {TWO_ROWS}; TRUNCATE t"));
    database.audited();
    let silent = "INSERT INTO t WITHOUT MESSAGES
        VALUES (1, now() + interval '10 s', 1), (2, NULL, 2), (3, now() + interval '10 s', 3)";
    database.ok("root", silent);
    assert!(database.event_keys().is_empty());
    assert!(send(&database, 30).is_empty());
    let line = database.audited().remove(0);
    let expected = ["INSERT WITHOUT MESSAGES", "demo.t", "3 row(s)"];
    assert_eq!([line.action, line.target, line.details], expected);
    database.ok("root", "INSERT INTO t VALUES (4, NULL, 4)");
    assert_eq!(database.event_keys(), ["insert 4"]);
}

#[test]
fn only_a_dba_inserts_without_messages_and_nobody_updates() {
    let database = database(
        "CREATE USER worker WITH PASSWORD 'a long secret' ROLE service;
         CREATE USER admin WITH PASSWORD 'a long secret' ROLE dba",
    );
    let silent = "INSERT INTO t (id) WITHOUT MESSAGES VALUES (1)";
    for statement in [
        silent.to_owned(),
        format!("WITH new AS ({silent}) SELECT 1"),
    ] {
        let error = database.refused("worker", &statement);
        assert_error(&error, ErrorCode::PermissionDenied, "requires role dba");
    }
    database.ok("admin", silent);
    let upsert = format!("{silent} ON CONFLICT (id) DO UPDATE SET n = 1");
    let error = sql_syntax::parse(&upsert).unwrap_err();
    assert!(error.message.contains("WITHOUT MESSAGES with"), "{error}");
}

#[test]
fn a_backfill_replaces_the_messages_of_the_source_before_it() {
    let database = database(&format!("{ADD}; {TWO_ROWS}"));
    let earlier = "ALTER TOPIC e ADD SOURCE t ON INSERT DELIVER AT (due - interval '15 s')";
    let migration = format!("BEGIN; {DROP}; {earlier} WITH (backfill = true); COMMIT");
    database.ok("root", &migration);
    assert_eq!(send(&database, 30), ["insert 1", "insert 2"]);
}

#[test]
fn an_update_that_commits_before_the_due_time_shares_the_message() {
    let database = database(&format!("{ADD}; {ADD_UPDATE}; {TWO_ROWS}"));
    let outdated = plan_due(&database, 10, true).plan.unwrap();
    database.ok("root", "UPDATE t SET n = 7");
    let applied = database.apply(&outdated.expectations, &outdated.commands);
    assert!(applied.is_err(), "the message lacks the UPDATE");
    assert_eq!(send(&database, 10), ["insert 1"]);
    database.ok("root", DROP);
    assert_eq!(send(&database, 20), ["update 2"]);
}

#[test]
fn writers_do_not_conflict_with_a_message_that_they_leave_or_cancel() {
    for change in ["UPDATE t SET n = 7", "DELETE FROM t"] {
        let database = database(&format!("{ADD}; {TWO_ROWS}"));
        let (expectations, commands) = database.plan_transaction("root", change);
        assert_eq!(send(&database, 20), ["insert 1", "insert 2"]);
        database.apply(&expectations, &commands).expect(change);
        assert!(has_no_records(&database));
    }
}

#[test]
fn a_row_whose_expressions_fail_is_sent_and_stops_no_other() {
    for (clauses, messages) in [
        ("KEY (10 / (n - 1))", ["insert ", "insert 10"]),
        (
            "KEY (repeat('k', 9999 - n::int * 4999))",
            ["insert ", "insert k"],
        ),
        ("WHERE 10 / (n - 1) > 0", ["insert 1", "insert 2"]),
    ] {
        let add = format!("ALTER TOPIC e ADD SOURCE t ON INSERT {clauses} DELIVER AT (due)");
        let database = database(&format!("{ADD}; {TWO_ROWS}; BEGIN; {DROP}; {add}; COMMIT"));
        assert_eq!(plan_due(&database, 20, false).errors.len(), 1, "{clauses}");
        assert_eq!(send(&database, 20), messages);
    }
}

#[test]
fn an_update_can_correct_a_row_whose_time_fails() {
    let add = "ALTER TOPIC e ADD SOURCE t ON INSERT
        DELIVER AT (due + 10 / (n - 1) * interval '1 s')";
    let database = database(&format!("{ADD}; {TWO_ROWS}; BEGIN; {DROP}; {add}; COMMIT"));
    database.ok("root", "UPDATE t SET n = 6 WHERE id = 1");
    assert!(send(&database, 11).is_empty());
    assert_eq!(send(&database, 12), ["insert 1"]);
}

#[test]
fn the_defaults_of_new_columns_count_towards_the_size_of_a_step() {
    let rows = "INSERT INTO t SELECT n, now() + interval '1 s' FROM generate_series(1, 1000) n";
    let column = format!(
        "ALTER TABLE t ADD note TEXT DEFAULT '{}'",
        "x".repeat(5_000)
    );
    let database = database(&format!("{ADD}; {rows}; {column}"));
    assert_eq!(send(&database, 1).len(), 1_000);
}

#[test]
fn a_source_that_returns_in_its_transaction_keeps_its_messages() {
    let both = ["insert 1", "insert 2"];
    let later = "due + (15 - id * 10) * interval '2 s'";
    let cases: [(&str, &[&str], &[&str]); 7] = [
        ("", &both[..1], &both[1..]),
        ("ALTER TABLE t ALTER n TYPE TEXT;", &both[..1], &both[1..]),
        ("ALTER TABLE t ALTER id TYPE TEXT;", &both[..1], &both[1..]),
        ("UPDATE t SET id = 3 - id;", &both[1..], &both[..1]),
        (
            &format!("UPDATE t SET due = {later};"),
            &both[1..],
            &both[..1],
        ),
        (
            &format!("ALTER TABLE t ALTER due TYPE TIMESTAMP USING {later};"),
            &both[1..],
            &both[..1],
        ),
        (
            "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, now());",
            &[],
            &both[1..],
        ),
    ];
    for (between, at_10, at_20) in cases {
        for (begin, end) in [("BEGIN;", "COMMIT"), ("DO $$ BEGIN", "END $$")] {
            let database = database(&format!("{ADD}; {TWO_ROWS}"));
            database.ok("root", &format!("{begin} {DROP}; {between} {ADD}; {end}"));
            assert_eq!(send(&database, 10), at_10, "{begin} {between}");
            assert_eq!(send(&database, 20), at_20, "{begin} {between}");
            assert!(has_no_records(&database), "{begin} {between}");
        }
    }
}

#[test]
fn kept_messages_follow_rows_without_a_primary_key_and_obey_the_new_source() {
    let table = "DROP TABLE t; CREATE TABLE t (id INT, due TIMESTAMPTZ, n BIGINT)";
    let database = database(&format!("{table}; {ADD}; {ADD_UPDATE}; {TWO_ROWS}"));
    let change = format!(
        "BEGIN; {DROP}; UPDATE t SET n = n + 4; ALTER TOPIC e DROP SOURCE t ON UPDATE;
         ALTER TABLE t ALTER n TYPE TEXT;
         ALTER TOPIC e ADD SOURCE t ON INSERT WHERE id > 1 KEY (n) DELIVER AT (due); COMMIT"
    );
    database.ok("root", &change);
    assert_eq!(send(&database, 20), ["insert 6"]);
    assert!(has_no_records(&database));
}

#[test]
fn kept_messages_follow_new_keys_beside_another_source() {
    let soon = "DELIVER AT (now() + interval '5 s')";
    for (condition, end, sent) in [
        ("n > 0", ADD, ["insert 2", "insert 3"]),
        ("n < 0", ADD, ["insert 2", "insert 3"]),
        (
            "n > 0",
            "DELETE FROM t WHERE id = 9",
            ["update 2", "update 3"],
        ),
    ] {
        let database = database(&format!(
            "{ADD}; ALTER TOPIC e ADD SOURCE t ON UPDATE WHERE {condition} {soon}; {TWO_ROWS};
             BEGIN; {DROP}; UPDATE t SET id = id + 1; {end}; COMMIT"
        ));
        assert_eq!(send(&database, 20), sent, "{condition} {end}");
        assert!(has_no_records(&database));
    }
}

#[test]
fn a_source_that_does_not_return_cancels_its_messages() {
    for change in [
        DROP.to_owned(),
        format!("BEGIN; {DROP}; UPDATE t SET id = id + 1; COMMIT"),
        format!("BEGIN; {DROP}; {ADD}; {DROP}; COMMIT"),
        format!("BEGIN; {DROP}; ALTER TOPIC e ADD SOURCE t ON INSERT; COMMIT"),
        format!("BEGIN; {DROP}; DROP TABLE t; COMMIT"),
        format!("DO $$ BEGIN {DROP}; DROP TOPIC e; END $$"),
    ] {
        let database = database(&format!("{ADD}; {TWO_ROWS}; {change}"));
        assert!(has_no_records(&database), "{change}");
    }
}

#[test]
fn a_message_that_is_sent_during_the_change_of_its_source_is_not_sent_again() {
    let database = database(&format!("{ADD}; {TWO_ROWS}"));
    let (expectations, commands) = database.plan_transaction("root", &format!("{DROP}; {ADD}"));
    assert_eq!(send(&database, 10), ["insert 1"]);
    database.apply(&expectations, &commands).unwrap();
    assert_eq!(send(&database, 20), ["insert 2"]);
}

/// Sends all messages that are due at a time. Returns the key and the writer of each.
fn send_writers(database: &Database, seconds: i64) -> Vec<String> {
    while let Some(plan) = plan_due(database, seconds, false).plan {
        database.apply(&plan.expectations, &plan.commands).unwrap();
    }
    let published = database.others().into_iter().flat_map(|kind| match kind {
        CommandKind::Publish(publish) => publish.messages,
        _ => Vec::new(),
    });
    let shown = |Published { event, .. }| format!("{} {}", event.message_key, event.writer);
    published.map(shown).collect()
}

/// Returns a database in which ann has written two rows that refer to rows of `p`.
fn with_writers(sources: &str) -> Database {
    let database = database("SELECT 1").upgraded();
    let setup = format!(
        "CREATE TABLE p (n BIGINT PRIMARY KEY); INSERT INTO p VALUES (1), (2), (7);
        ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES p ON UPDATE CASCADE ON DELETE SET NULL;
        GRANT ALL ON t TO PUBLIC; GRANT ALL ON p TO PUBLIC;
        {sources}; EXECUTE AS USER 'ann' ({TWO_ROWS})"
    );
    database.ok("root", &setup);
    database
}

fn as_bob(statement: &str) -> String {
    format!("EXECUTE AS USER 'bob' ({statement})")
}

#[test]
fn the_writer_of_a_scheduled_message_is_the_user_who_last_changed_its_row() {
    let update = |set: &str| as_bob(&format!("UPDATE t SET {set} WHERE id = 1"));
    let without_source = |change: String| format!("BEGIN; {DROP}; {change}; {ADD}; COMMIT");
    let upsert = "INSERT INTO t (id) VALUES (1) ON CONFLICT (id) DO UPDATE SET n = 7";
    for (change, first) in [
        (update("n = n"), "1 ann"),
        (update("n = 7"), "1 bob"),
        (update("due = due + interval '1 s'"), "1 bob"),
        (update("id = 3"), "3 bob"),
        (as_bob(upsert), "1 bob"),
        (as_bob("UPDATE p SET n = 9 WHERE n = 1"), "1 bob"),
        (as_bob("DELETE FROM p WHERE n = 1"), "1 bob"),
        ("UPDATE t SET n = 7 WHERE id = 1".into(), "1 root"),
        ("ALTER TABLE t ADD note TEXT DEFAULT 'a'".into(), "1 ann"),
        (without_source(update("n = 7")), "1 bob"),
        (without_source(update("id = 3")), "3 bob"),
        (
            format!("CREATE USER bob; {}; DROP USER bob PURGE", update("n = 7")),
            "1 ",
        ),
    ] {
        let database = with_writers(ADD);
        database.ok("root", &change);
        assert_eq!(send_writers(&database, 30), [first, "2 ann"], "{change}");
        assert!(has_no_records(&database), "{change}");
    }
}

#[test]
fn an_update_beside_the_due_time_never_gets_the_writer_of_another_change() {
    let database = with_writers(&format!("{ADD}; {ADD_UPDATE}"));
    let update = as_bob("UPDATE t SET n = 7 WHERE id = 1");
    let plan = database.plan("root", &update).unwrap();
    assert_eq!(send_writers(&database, 10), ["1 ann"]);
    database.apply(&plan.expectations, &plan.commands).unwrap();
    assert_eq!(send_writers(&database, 10), ["1 bob"]);

    // Bob's message is late, and has the row of the UPDATE after his.
    let update = as_bob("UPDATE t SET n = 7 WHERE id = 2");
    let plan = database.plan("root", &update).unwrap();
    assert_eq!(send_writers(&database, 20), ["2 ann"]);
    database.apply(&plan.expectations, &plan.commands).unwrap();
    let later = "EXECUTE AS USER 'cy' (UPDATE t SET due = NULL WHERE id = 2)";
    database.ok("root", later);
    assert_eq!(send_writers(&database, 20), ["2 cy"]);
    assert!(has_no_records(&database));
}
