//! Tests TRUNCATE.

use storage::keys::rows as keys;
use types::ErrorCode;

use crate::plan::tests::fixture::{Database, assert_error};

fn shared() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT UNIQUE)",
        "CREATE TABLE u (id INT PRIMARY KEY)",
        "INSERT INTO t VALUES (1, 'x'), (2, 'y')",
        "INSERT INTO u VALUES (1)",
    ])
}

fn count(database: &Database, table: &str) -> String {
    let query = format!("SELECT count(*) FROM {table}");
    database.texts("root", &query).remove(0)
}

#[test]
fn several_tables_are_truncated_together() {
    let database = shared();
    let update = database
        .plan("root", "UPDATE t SET a = 'z' WHERE id = 1")
        .unwrap();
    let insert = database
        .plan("root", "INSERT INTO t VALUES (3, 'z')")
        .unwrap();
    assert_eq!(
        database.done("root", "TRUNCATE TABLE t, demo.u, t RESTRICT"),
        "Tables demo.t, demo.u truncated"
    );
    assert_eq!(
        (count(&database, "t"), count(&database, "u")),
        ("0".into(), "0".into())
    );
    for table in 1..=2 {
        assert_eq!(database.under(&keys::table_prefix(table)), []);
    }
    // Statements that were planned before TRUNCATE are rejected, and must be planned again.
    for late in [update, insert] {
        assert!(database.apply(&late.expectations, &late.commands).is_err());
    }
    database.ok("root", "INSERT INTO t VALUES (1, 'x')");
    assert_eq!(
        database.texts("root", "SELECT id FROM t WHERE a = 'x'"),
        ["1"]
    );
    database.ok("root", "TRUNCATE t");
    assert!(
        !database.plan("root", "TRUNCATE t").unwrap().writes,
        "it is empty"
    );
    // The new keys of t do not collide with those of a new table.
    database.ok(
        "root",
        "CREATE TABLE w (id INT PRIMARY KEY); INSERT INTO w VALUES (7)",
    );
    assert_eq!(
        (count(&database, "t"), count(&database, "w")),
        ("0".into(), "1".into())
    );
}

#[test]
fn a_transaction_sees_an_empty_table() {
    let database = shared();
    let text = "BEGIN; INSERT INTO t VALUES (3, 'z'); TRUNCATE t; INSERT INTO t VALUES (1, 'x');
                UPDATE t SET a = 'new'; COMMIT";
    database.ok("root", text);
    assert_eq!(database.texts("root", "SELECT * FROM t"), ["1|new"]);
}

#[test]
fn only_the_callers_rows_of_a_user_table_are_deleted() {
    let database = shared();
    database.ok(
        "root",
        "CREATE USER TABLE own (id INT PRIMARY KEY, a INT UNIQUE)",
    );
    for user in ["ann", "bob"] {
        database.ok(user, "INSERT INTO own VALUES (1, 1), (2, 2)");
    }
    database.ok("ann", "TRUNCATE own");
    let ids = |user: &str| database.texts(user, "SELECT id FROM own");
    assert_eq!((ids("ann").len(), ids("bob").len()), (0, 2));
    database.ok("ann", "INSERT INTO own VALUES (3, 1)");
    let error = database.refused("ann", "TRUNCATE t");
    assert_error(
        &error,
        ErrorCode::PermissionDenied,
        "permission denied for table t",
    );
}

#[test]
fn topics_receive_a_message_for_every_row() {
    let database = shared();
    for text in [
        "CREATE TOPIC gone",
        "ALTER TOPIC gone ADD SOURCE t ON DELETE",
        "CREATE VIEW v AS SELECT id FROM t",
    ] {
        database.ok("root", text);
    }
    database.ok("root", "TRUNCATE u, t");
    assert_eq!(database.event_keys(), ["delete 1", "delete 2"]);
    assert_eq!(
        (count(&database, "t"), count(&database, "u")),
        ("0".into(), "0".into())
    );
    for (statement, part) in [
        ("TRUNCATE v", "\"v\" is not a table"),
        ("TRUNCATE nope", "relation \"nope\" does not exist"),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
}

#[test]
fn cascade_also_truncates_referencing_tables() {
    let database = shared();
    for text in [
        "CREATE TABLE child (id INT PRIMARY KEY, t INT REFERENCES t)",
        "CREATE USER TABLE own (id INT PRIMARY KEY, u INT REFERENCES u)",
        "INSERT INTO child VALUES (1, 1)",
    ] {
        database.ok("root", text);
    }
    let part = "cannot truncate a table referenced in a foreign key constraint";
    for statement in ["TRUNCATE t", "TRUNCATE u CASCADE"] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    database.ok("root", "TRUNCATE t, child");
    database.ok(
        "root",
        "INSERT INTO t VALUES (1, 'x'); INSERT INTO child VALUES (1, 1)",
    );
    assert_eq!(
        database.done("root", "TRUNCATE t CASCADE"),
        "Tables demo.t, demo.child truncated"
    );
    assert_eq!(count(&database, "child"), "0");
}

#[test]
fn a_row_inserted_in_the_meantime_cannot_reference_a_deleted_one() {
    let database = shared();
    database.ok(
        "root",
        "CREATE TABLE child (id INT PRIMARY KEY, t INT REFERENCES t)",
    );
    let truncate = database.plan("root", "TRUNCATE t, child").unwrap();
    database.ok("root", "INSERT INTO child VALUES (1, 1)");
    database
        .apply(&truncate.expectations, &truncate.commands)
        .expect("it also deletes the new row");
    assert_eq!(count(&database, "child"), "0");
    assert!(!database.plan("root", "TRUNCATE t, child").unwrap().writes);
}
