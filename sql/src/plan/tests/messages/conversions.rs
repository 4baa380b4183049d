//! Tests that a consumer's copy stays correct when types or keys change.

use types::ErrorCode;
use types::limits::ROWS_AT_ONCE_MAX;

use crate::plan::tests::fixture::{Database, assert_error};

const ALL: [&str; 3] = ["INSERT", "UPDATE", "DELETE"];

fn with_sources(sources: &[&str]) -> Database {
    let database = Database::new();
    let schema = "CREATE NAMESPACE demo; CREATE TOPIC e;
        CREATE TABLE t (id INT PRIMARY KEY, price NUMERIC); INSERT INTO t VALUES (1, 1.5), (2, 0)";
    database.ok("root", schema);
    for source in sources {
        database.ok("root", &format!("ALTER TOPIC e ADD SOURCE t ON {source}"));
    }
    database
}

fn sent(database: &Database, sql: &str) -> String {
    database.ok("root", sql);
    database.event_keys().join(", ")
}

#[test]
fn changed_values_and_keys_send_the_messages_of_an_update() {
    for (change, messages) in [
        ("ALTER price TYPE INT USING price * 100", "update 1"),
        ("ALTER id TYPE BIGINT", ""),
        (
            "ALTER id TYPE BIGINT USING id + 1",
            "delete 1, delete 2, insert 2, insert 3",
        ),
        (
            "DROP CONSTRAINT t_pkey, ADD PRIMARY KEY (price)",
            "delete 1, delete 2, insert 1.5, insert 0",
        ),
    ] {
        let sql = format!("ALTER TABLE t {change}");
        assert_eq!(sent(&with_sources(&ALL), &sql), messages, "{sql}");
        assert_eq!(sent(&with_sources(&["INSERT"]), &sql), "", "{sql}");
    }
}

#[test]
fn a_table_that_is_large_enough_for_a_job_sends_them_too() {
    let database = with_sources(&["UPDATE"]);
    let fill =
        format!("INSERT INTO t SELECT n + 2, 1 FROM generate_series(1, {ROWS_AT_ONCE_MAX}) n");
    database.ok("root", &fill);
    database.ok(
        "root",
        "ALTER TABLE t ALTER price TYPE INT USING price * 100",
    );
    assert_eq!(database.take_events().len(), ROWS_AT_ONCE_MAX + 1);
}

#[test]
fn an_equal_key_with_another_text_is_a_new_message_key() {
    let database = with_sources(&ALL);
    sent(&database, "ALTER TABLE t ALTER id TYPE NUMERIC");
    let update = "UPDATE t SET id = 1.00, price = 7 WHERE id = 1";
    assert_eq!(sent(&database, update), "delete 1, insert 1.00");
}

#[test]
fn a_label_in_message_keys_keeps_its_name() {
    let database = with_sources(&[]);
    let schema = "CREATE TYPE mood AS ENUM ('sad'); CREATE TABLE m (id mood PRIMARY KEY);
                  ALTER TOPIC e ADD SOURCE m ON DELETE";
    database.ok("root", schema);
    let error = database.refused("root", "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'");
    assert_error(&error, ErrorCode::SqlExecutionError, "message keys");
}

#[test]
fn the_condition_of_a_source_keeps_its_meaning() {
    let database = with_sources(&["INSERT WHERE price > 1 AND id > '9'"]);
    for change in ["price TYPE INT USING price * 100", "id TYPE TEXT"] {
        let error = database.refused("root", &format!("ALTER TABLE t ALTER {change}"));
        assert_error(&error, ErrorCode::SqlExecutionError, "DROP SOURCE first");
    }
    database.ok(
        "root",
        "ALTER TABLE t ALTER id TYPE BIGINT USING id::bigint",
    );
}
