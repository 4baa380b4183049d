//! Tests tables without a PRIMARY KEY.

use types::ErrorCode;
use types::partition::partition_of;
use types::schema::RowOp;

use crate::plan::tests::fixture::{Database, assert_error, rows_of};

fn log() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok("root", "CREATE TABLE log (line TEXT, n INT)");
    database
}

#[test]
fn the_row_id_is_not_a_column() {
    let database = log();
    let inserted = database.ok(
        "root",
        "INSERT INTO log VALUES ('b', 2), ('a', 1), ('b', 2) RETURNING *",
    );
    let names = |answer| -> Vec<String> {
        let columns = rows_of(answer).columns;
        columns.iter().map(|column| column.name.clone()).collect()
    };
    assert_eq!(names(inserted), ["line", "n"]);
    assert_eq!(
        names(database.ok("root", "SELECT * FROM log")),
        ["line", "n"]
    );
    assert_eq!(
        database.texts("root", "SELECT * FROM log"),
        ["b|2", "a|1", "b|2"],
        "rows are in the order of their insertion"
    );
    assert_eq!(
        database.texts("root", "DESCRIBE log"),
        ["line|TEXT|true|false|", "n|INT|true|false|"]
    );
    let columns = "SELECT count(*) FROM system.columns WHERE table_name = 'log'";
    assert_eq!(database.texts("root", columns), ["2"]);
}

#[test]
fn rows_are_found_by_any_column() {
    let database = log();
    database.ok(
        "root",
        "INSERT INTO log VALUES ('a', 1), ('a', 1), ('b', 2), (NULL, 3)",
    );
    assert_eq!(
        database.done("root", "UPDATE log SET n = n + 10 WHERE line = 'a'"),
        "Updated 2 row(s)"
    );
    // A subquery makes the planner look for the rows with a query.
    assert_eq!(
        database.done(
            "root",
            "UPDATE log SET n = 0 WHERE demo.log.line = 'b' AND log.n IN (SELECT l.n FROM log l)"
        ),
        "Updated 1 row(s)"
    );
    assert_eq!(
        database.done("root", "DELETE FROM log WHERE n = (SELECT max(n) FROM log)"),
        "Deleted 2 row(s)"
    );
    assert_eq!(database.texts("root", "SELECT * FROM log"), ["b|0", "|3"]);
    assert_eq!(database.done("root", "DELETE FROM log"), "Deleted 2 row(s)");
}

#[test]
fn unique_constraints_work_without_a_primary_key() {
    let database = log();
    database.ok("root", "CREATE TABLE u (email TEXT UNIQUE, n INT)");
    database.ok(
        "root",
        "INSERT INTO u VALUES ('a', 1), (NULL, 2), (NULL, 2)",
    );
    let error = database.refused("root", "INSERT INTO u VALUES ('a', 3)");
    assert_error(&error, ErrorCode::UniqueViolation, "(email)=(a)");
    let upsert = "INSERT INTO u VALUES ('a', 5) ON CONFLICT (email) DO UPDATE SET n = EXCLUDED.n";
    database.ok("root", upsert);
    assert_eq!(
        database.texts("root", "SELECT * FROM u"),
        ["a|5", "|2", "|2"]
    );

    let insert = "INSERT INTO log VALUES ('a', 1) ON CONFLICT";
    let error = database.refused("root", &format!("{insert} (line) DO NOTHING"));
    assert_error(
        &error,
        ErrorCode::InvalidSql,
        "no unique or exclusion constraint",
    );
    let done = database.done("root", &format!("{insert} DO NOTHING"));
    assert_eq!(done, "Inserted 1 row(s)", "nothing can conflict");
}

#[test]
fn tables_without_a_primary_key_can_be_altered_and_indexed() {
    let database = log();
    database.ok("root", "INSERT INTO log VALUES ('a', 1), ('b', 1)");
    database.ok("root", "ALTER TABLE log ADD COLUMN more INT DEFAULT 7");
    database.ok("root", "ALTER TABLE log DROP COLUMN line");
    database.ok("root", "CREATE INDEX by_n ON log (n)");
    database.ok("root", "INSERT INTO log VALUES (1, 8)");
    let found = database.texts("root", "SELECT * FROM log WHERE n = 1");
    assert_eq!(found, ["1|7", "1|7", "1|8"]);
    let error = database.refused("root", "CREATE UNIQUE INDEX once ON log (n)");
    assert_eq!(error.code, ErrorCode::UniqueViolation);
}

#[test]
fn large_updates_keep_all_duplicates() {
    let database = log();
    let row = format!("('{}', 1)", "x".repeat(3_000));
    let rows = vec![row; 320].join(", ");
    database.ok("root", &format!("INSERT INTO log VALUES {rows}"));
    for _ in 0..3 {
        database.ok("root", "INSERT INTO log SELECT * FROM log");
    }
    let plan = database.plan("root", "UPDATE log SET n = n + 1").unwrap();
    assert!(plan.job.is_some(), "too large for one log entry");
    database.ok("root", "UPDATE log SET n = n + 1");
    let counts = "SELECT n, count(*) FROM log GROUP BY n";
    assert_eq!(database.texts("root", counts), ["2|2560"]);
}

#[test]
fn messages_have_no_key_but_those_of_a_row_stay_in_order() {
    let database = log();
    database.ok("root", "CREATE TOPIC e PARTITIONS 64");
    let keys_only = "ALTER TOPIC e ADD SOURCE log ON INSERT WITH (payload = 'key')";
    let error = database.refused("root", keys_only);
    assert_error(&error, ErrorCode::InvalidInput, "PRIMARY KEY");
    for op in ["INSERT", "UPDATE", "DELETE"] {
        database.ok("root", &format!("ALTER TOPIC e ADD SOURCE log ON {op}"));
    }
    database.ok(
        "root",
        "INSERT INTO log VALUES ('a', 1), ('a', 1), ('a', 1)",
    );
    database.ok("root", "UPDATE log SET line = 'b'");
    database.ok("root", "DELETE FROM log");
    let events = database.take_events();
    assert!(
        events
            .iter()
            .all(|recorded| recorded.event.message_key.is_empty())
    );
    let partitions = |op: RowOp| -> Vec<u32> {
        let of_op = events.iter().filter(|r| r.event.op == i32::from(op));
        of_op.map(|r| r.event.targets[0].partition).collect()
    };
    let inserted = partitions(RowOp::Insert);
    assert_eq!(inserted.len(), 3);
    assert_eq!(inserted, partitions(RowOp::Update));
    assert_eq!(inserted, partitions(RowOp::Delete));
    let of_empty_key = partition_of("", "", 64);
    assert!(inserted.iter().any(|partition| *partition != of_empty_key));
}
