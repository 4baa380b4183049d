//! Tests statements with WITH that change rows, where PostgreSQL cannot be compared. The others are
//! in `sql/tests/with.slt`.

use types::ErrorCode;

use crate::plan::tests::fixture::{Database, assert_error};

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
        "CREATE TABLE u (id INT PRIMARY KEY, n INT)",
        "INSERT INTO t VALUES (1, 10), (2, 20)",
    ])
}

const MOVE: &str = "WITH moved AS (DELETE FROM t WHERE id = 1 RETURNING *)
                    INSERT INTO u SELECT * FROM moved";

#[test]
fn all_parts_send_messages_in_their_order() {
    let database = database();
    database.ok("root", "CREATE TOPIC e");
    database.ok("root", "ALTER TOPIC e ADD SOURCE u ON INSERT");
    database.ok("root", "ALTER TOPIC e ADD SOURCE t ON DELETE");
    assert_eq!(database.done("root", MOVE), "Inserted 1 row(s)");
    assert_eq!(database.event_keys(), ["delete 1", "insert 1"]);
    assert_eq!(database.done("root", MOVE), "Inserted 0 row(s)");
    assert_eq!(database.event_keys(), [""; 0]);
}

#[test]
fn a_concurrent_change_of_one_part_is_a_conflict() {
    let database = database();
    let plan = database.plan("root", MOVE).unwrap();
    database.ok("root", "UPDATE t SET n = 0 WHERE id = 1");
    assert!(database.apply(&plan.expectations, &plan.commands).is_err());
    database.ok("root", MOVE);
    assert_eq!(database.texts("root", "SELECT * FROM u"), ["1|0"]);
}

#[test]
fn a_row_is_changed_only_once() {
    let database = database();
    for text in [
        "WITH a AS (UPDATE t SET n = 1 WHERE id = 1) DELETE FROM t",
        "WITH a AS (DELETE FROM t WHERE id = 1) UPDATE t SET n = 2",
        "WITH a AS (INSERT INTO t VALUES (3, 0))
         INSERT INTO t VALUES (3, 1) ON CONFLICT (id) DO UPDATE SET n = 2",
    ] {
        let error = database.refused("root", text);
        assert_error(&error, ErrorCode::SqlExecutionError, "twice");
        let transaction = format!("BEGIN; UPDATE t SET n = 5 WHERE id = 1; {text}; COMMIT");
        let error = database.refused("root", &transaction);
        assert_error(&error, ErrorCode::SqlExecutionError, "twice");
    }
}

#[test]
fn each_part_needs_its_privileges_and_sees_the_rows_of_the_user() {
    let database = database();
    for text in [
        "CREATE TABLE secret (id INT PRIMARY KEY, n INT) WITH (ACCESS_LEVEL = 'PRIVATE')",
        "CREATE USER TABLE notes (id INT PRIMARY KEY, n INT)",
        "CREATE USER TABLE old (id INT PRIMARY KEY, n INT)",
    ] {
        database.ok("root", text);
    }
    database.ok("alice", "INSERT INTO notes VALUES (1, 1)");
    database.ok("bob", "INSERT INTO notes VALUES (1, 2), (2, 2)");
    let moves = "WITH moved AS (DELETE FROM notes RETURNING *)
                 INSERT INTO old SELECT * FROM moved RETURNING id, n";
    assert_eq!(database.texts("bob", moves), ["1|2", "2|2"]);
    assert_eq!(database.texts("alice", "SELECT * FROM notes"), ["1|1"]);
    let error = database.refused(
        "alice",
        "WITH a AS (DELETE FROM notes RETURNING *), b AS (DELETE FROM secret) SELECT * FROM a",
    );
    assert_error(&error, ErrorCode::PermissionDenied, "secret");
}

#[test]
fn the_limits_apply_to_all_parts_together() {
    let database = database();
    database.ok("root", "CREATE TABLE texts (id INT PRIMARY KEY, a TEXT)");
    let insert = |first: usize| {
        let last = first + 2;
        format!(
            "INSERT INTO texts SELECT i, repeat('x', 700000) FROM generate_series({first}, {last}) i"
        )
    };
    database.ok("root", &insert(1));
    let both = format!("WITH a AS ({}) {}", insert(4), insert(7));
    let error = database.refused("root", &both);
    assert_error(&error, ErrorCode::ValueTooLarge, "split it");
}
