//! Tests the messages that changes of rows send to topics.

use storage::Engine;
use types::ErrorCode;
use types::partition::partition_of;
use types::row;
use types::schema::{PayloadMode, RowOp};
use types::value::Value;

use crate::plan::tests::fixture::{Database, assert_error};

fn shared() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE t (id INT PRIMARY KEY, author TEXT, n INT)",
    );
    database.ok("root", "CREATE TOPIC e PARTITIONS 8");
    database
}

#[test]
fn where_uses_the_new_row_and_for_a_delete_the_old_one() {
    let database = shared();
    for op in ["INSERT", "UPDATE", "DELETE"] {
        database.ok(
            "root",
            &format!("ALTER TOPIC e ADD SOURCE t ON {op} WHERE author = 'user'"),
        );
    }
    database.ok(
        "root",
        "INSERT INTO t VALUES (1, 'user', 0), (2, 'assistant', 0), (3, NULL, 0)",
    );
    assert_eq!(database.event_keys(), ["insert 1"]);
    database.ok(
        "root",
        "UPDATE t SET author = CASE id WHEN 1 THEN 'other' ELSE 'user' END",
    );
    assert_eq!(database.event_keys(), ["update 2", "update 3"]);
    database.ok("root", "DELETE FROM t");
    assert_eq!(database.event_keys(), ["delete 2", "delete 3"]);
}

#[test]
fn a_change_sends_one_message_per_topic() {
    let database = shared();
    database.ok("root", "CREATE TOPIC f PARTITIONS 3");
    database.ok(
        "root",
        "ALTER TOPIC e ADD SOURCE t ON UPDATE WITH (payload = 'key')",
    );
    database.ok(
        "root",
        "ALTER TOPIC f ADD SOURCE t ON UPDATE WHERE n > 0 WITH (payload = 'diff')",
    );
    database.ok("root", "INSERT INTO t VALUES (1, 'a', 0)");
    assert_eq!(database.take_events(), [], "no route ON INSERT");

    database.ok("root", "UPDATE t SET author = 'b'");
    let recorded = database.take_events().remove(0);
    assert_eq!(recorded.event.targets.len(), 1);
    assert_eq!(
        recorded.event.before, None,
        "no payload contains the old row"
    );

    database.ok("root", "UPDATE t SET n = 1");
    let recorded = database.take_events().remove(0);
    let targets: Vec<_> = recorded
        .event
        .targets
        .iter()
        .map(|t| (t.topic_id, t.partition, t.payload))
        .collect();
    let key_mode = i32::from(PayloadMode::Key);
    let diff_mode = i32::from(PayloadMode::Diff);
    assert_eq!(
        targets,
        [
            (1, partition_of("", "1", 8), key_mode),
            (2, partition_of("", "1", 3), diff_mode)
        ]
    );
    let before = recorded
        .event
        .before
        .expect("the payload diff needs the old row");
    let after = recorded.after.expect("an update leaves a row");
    assert!(row::decode(&before).unwrap().contains(&(3, Value::Int(0))));
    assert!(row::decode(&after).unwrap().contains(&(3, Value::Int(1))));
}

#[test]
fn message_keys_are_the_primary_key_as_text() {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE t (a TEXT, b BIGINT, c TEXT, PRIMARY KEY (b, a, c))",
    );
    database.ok("root", "CREATE TABLE s (a TEXT PRIMARY KEY)");
    database.ok("root", "CREATE TOPIC e");
    for table in ["t", "s"] {
        database.ok(
            "root",
            &format!("ALTER TOPIC e ADD SOURCE {table} ON INSERT"),
        );
    }
    database.ok("root", "INSERT INTO t VALUES ('x', -2, 'y')");
    assert_eq!(database.event_keys(), ["insert -2,x,y"]);
    // Different rows have different message keys, whatever characters their values contain.
    database.ok(
        "root",
        r"INSERT INTO t VALUES ('x,y', 1, 'z'), ('x', 1, 'y,z'), ('x\', 1, 'y,z'), ('x\,y', 1, 'z')",
    );
    assert_eq!(
        database.event_keys(),
        [
            r"insert 1,x\,y,z",
            r"insert 1,x,y\,z",
            r"insert 1,x\\,y\,z",
            r"insert 1,x\\\,y,z"
        ]
    );
    database.ok("root", r"INSERT INTO s VALUES ('x\,y')");
    assert_eq!(
        database.event_keys(),
        [r"insert x\,y"],
        "a single value is not escaped"
    );
}

/// Checks the messages of `UPDATE t SET id = id + 1` on the rows 1 and 2 for each set of routes.
#[test]
fn a_changed_primary_key_is_sent_as_a_delete_and_an_insert() {
    for (routes, expected) in [
        (
            &["INSERT", "UPDATE", "DELETE"][..],
            &["delete 1", "delete 2", "insert 2", "insert 3"][..],
        ),
        (&["INSERT", "UPDATE"], &["insert 2", "insert 3"]),
        (
            &["INSERT", "DELETE"],
            &["delete 1", "delete 2", "insert 2", "insert 3"],
        ),
        (
            &["UPDATE", "DELETE"],
            &["delete 1", "delete 2", "update 2", "update 3"],
        ),
        (&["INSERT"], &["insert 2", "insert 3"]),
        (&["UPDATE"], &["update 2", "update 3"]),
        (&["DELETE"], &["delete 1", "delete 2"]),
    ] {
        let database = shared();
        database.ok("root", "INSERT INTO t VALUES (1, 'a', 0), (2, 'b', 0)");
        for op in routes {
            database.ok("root", &format!("ALTER TOPIC e ADD SOURCE t ON {op}"));
        }
        database.ok("root", "UPDATE t SET id = id + 1");
        assert_eq!(database.event_keys(), expected, "{routes:?}");
        database.ok("root", "UPDATE t SET n = 1 WHERE id = 2");
        let stays = routes.contains(&"UPDATE").then_some("update 2");
        assert_eq!(database.event_keys(), Vec::from_iter(stays), "{routes:?}");
    }
}

#[test]
fn the_routes_of_each_topic_determine_the_message_for_a_changed_key() {
    let database = shared();
    database.ok("root", "INSERT INTO t VALUES (1, 'a', 0)");
    for topic in ["f", "g"] {
        database.ok("root", &format!("CREATE TOPIC {topic}"));
    }
    // For the new row, `e` uses its route ON INSERT, `f` its only route, and `g` the route ON
    // UPDATE, because the WHERE of its route ON INSERT does not match.
    for route in [
        "e ADD SOURCE t ON INSERT",
        "e ADD SOURCE t ON UPDATE",
        "f ADD SOURCE t ON UPDATE WITH (payload = 'diff')",
        "g ADD SOURCE t ON INSERT WHERE n > 0",
        "g ADD SOURCE t ON UPDATE WITH (payload = 'key')",
    ] {
        database.ok("root", &format!("ALTER TOPIC {route}"));
    }
    database.ok("root", "UPDATE t SET id = 7");
    let events = database.take_events();
    let topics = |at: usize| -> Vec<u32> {
        let targets = events[at].event.targets.iter();
        targets.map(|target| target.topic_id).collect()
    };
    assert_eq!(events.len(), 2);
    assert_eq!(
        (events[0].event.op, topics(0)),
        (RowOp::Update.into(), vec![2, 3])
    );
    assert_eq!(
        (events[1].event.op, topics(1)),
        (RowOp::Insert.into(), vec![1])
    );
    let before = events[0]
        .event
        .before
        .as_ref()
        .expect("the payload diff needs the old row");
    assert!(row::decode(before).unwrap().contains(&(1, Value::Int(1))));
}

#[test]
fn an_update_without_changes_sends_no_message() {
    let database = shared();
    database.ok("root", "ALTER TOPIC e ADD SOURCE t ON UPDATE");
    database.ok("root", "INSERT INTO t VALUES (1, 'a', 0), (2, 'b', 0)");
    let plan = database.plan("root", "UPDATE t SET n = n").unwrap();
    assert!(!plan.writes && plan.commands.is_empty());
    assert_eq!(
        database.done("root", "UPDATE t SET author = 'b'"),
        "Updated 2 row(s)"
    );
    assert_eq!(database.event_keys(), ["update 1"]);
}

#[test]
fn invalid_filters_are_refused_when_a_source_is_added() {
    let database = shared();
    for (filter, code) in [
        ("nope = 1", ErrorCode::InvalidSql),
        ("n", ErrorCode::InvalidSql),
        ("n > (SELECT 1)", ErrorCode::InvalidSql),
        ("n IN (SELECT n FROM t)", ErrorCode::InvalidSql),
        ("author = CURRENT_USER()", ErrorCode::InvalidSql),
        ("random() > 0.5", ErrorCode::InvalidSql),
        ("NOW() > '2026-01-01'", ErrorCode::InvalidSql),
        ("sum(n) > 1", ErrorCode::InvalidSql),
        ("n = $1", ErrorCode::InvalidParameter),
    ] {
        let text = format!("ALTER TOPIC e ADD SOURCE t ON INSERT WHERE {filter}");
        let error = database.run("root", &text).expect_err(filter);
        assert_eq!(error.code, code, "{filter}: {error}");
    }
    database.ok(
        "root",
        "ALTER TOPIC e ADD SOURCE t ON INSERT WHERE n BETWEEN 1 AND 2 OR author LIKE 'x%'",
    );
    let again = database.refused("root", "ALTER TOPIC e ADD SOURCE t ON INSERT");
    assert_error(&again, ErrorCode::SqlExecutionError, "already");
}

#[test]
fn sources_are_added_and_dropped() {
    let database = shared();
    database.ok("root", "ALTER TOPIC demo.e ADD SOURCE demo.t ON INSERT");
    database.ok("root", "ALTER TOPIC demo.e ADD SOURCE t ON DELETE");
    let catalog = database.planner.engine().catalog().clone();
    let sources = || {
        let topic = catalog
            .topic(&*database.storage.snapshot(), "demo", "e")
            .unwrap()
            .unwrap();
        topic.record.sources.clone()
    };
    database.ok("root", "ALTER TOPIC demo.e DROP SOURCE t ON INSERT");
    assert_eq!(sources(), [1]);
    database.ok("root", "ALTER TOPIC demo.e DROP SOURCE t ON DELETE");
    assert_eq!(sources(), [0; 0]);
    let error = database.refused("root", "ALTER TOPIC demo.e DROP SOURCE t ON DELETE");
    assert_error(&error, ErrorCode::SqlExecutionError, "does not exist");
    database.ok("root", "INSERT INTO t VALUES (1, 'a', 0)");
    assert_eq!(database.take_events(), []);
}

#[test]
fn the_number_of_routes_is_limited() {
    let database = shared();
    for number in 0..crate::limits::ROUTES_MAX {
        database.ok("root", &format!("CREATE TOPIC e{number}"));
        database.ok(
            "root",
            &format!("ALTER TOPIC e{number} ADD SOURCE t ON INSERT"),
        );
    }
    let error = database.refused("root", "ALTER TOPIC e ADD SOURCE t ON INSERT");
    assert_error(&error, ErrorCode::InvalidInput, "at most 16 times");
}

#[test]
fn string_literals_in_a_filter_are_preserved() {
    let database = shared();
    database.ok(
        "root",
        r"ALTER TOPIC e ADD SOURCE t ON INSERT WHERE author = 'it''''s \''s'",
    );
    database.ok(
        "root",
        r"INSERT INTO t VALUES (1, 'it''''s \''s', 0), (2, 'it''s \''s', 0)",
    );
    assert_eq!(database.event_keys(), ["insert 1"]);
}

#[test]
fn a_cast_in_a_filter_rounds() {
    let database = shared();
    database.ok(
        "root",
        "CREATE TABLE p (id INT PRIMARY KEY, price DECIMAL(6, 2))",
    );
    database.ok(
        "root",
        "ALTER TOPIC e ADD SOURCE p ON INSERT WHERE price::int = 1",
    );
    database.ok(
        "root",
        "INSERT INTO p VALUES (1, 1.40), (2, 1), (3, 1.50), (4, 0.50)",
    );
    assert_eq!(database.event_keys(), ["insert 1", "insert 2", "insert 4"]);
}
