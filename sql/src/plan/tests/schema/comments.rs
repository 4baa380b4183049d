//! Tests the limits and permissions of comments. `sql/tests/comments.slt` compares the rest with
//! PostgreSQL.

use types::ErrorCode;

use crate::limits::{COMMENT_MAX_BYTES, COMMENTED_RECORD_MAX_BYTES};
use crate::plan::tests::fixture::Database;

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER alice WITH PASSWORD 'password' ROLE 'user'",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
    ])
}

#[test]
fn the_length_of_a_comment_is_limited() {
    let database = database();
    let comment = |bytes| format!("COMMENT ON TABLE secret IS '{}'", "x".repeat(bytes));
    database.ok("root", &comment(COMMENT_MAX_BYTES));
    let refused = database.plan_or_read("root", &comment(COMMENT_MAX_BYTES + 1));
    assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidInput);
}

/// Creates a table, and adds comments to its columns until one is refused. Returns their number.
fn fill_with_comments(database: &Database, table: &str) -> usize {
    let columns: Vec<String> = (0..20).map(|at| format!("{table}{at} INT")).collect();
    database.ok(
        "root",
        &format!("CREATE TABLE {table} ({})", columns.join(", ")),
    );
    // JSON needs six bytes for a control character.
    let text = "\u{1}".repeat(COMMENT_MAX_BYTES);
    let count = COMMENTED_RECORD_MAX_BYTES / (6 * COMMENT_MAX_BYTES);
    let comment = |at| format!("COMMENT ON COLUMN {table}.{table}{at} IS '{text}'");
    for at in 0..count {
        database.ok("root", &comment(at));
    }
    let refused = database.plan_or_read("root", &comment(count)).unwrap_err();
    assert!(
        refused.message.contains("remove other comments"),
        "{refused}"
    );
    count
}

#[test]
fn comments_leave_room_for_changes_of_the_table() {
    let database = database();
    let count = fill_with_comments(&database, "a");
    database.ok("root", "ALTER TABLE a ADD COLUMN added INT");
    database.ok("root", "COMMENT ON COLUMN a.a0 IS NULL");
    database.ok("root", &format!("COMMENT ON COLUMN a.a{count} IS 'fits'"));
}

#[test]
fn like_cannot_copy_more_comments_than_a_table_may_have() {
    let database = database();
    fill_with_comments(&database, "a");
    fill_with_comments(&database, "b");
    database.ok("root", "CREATE TABLE one (LIKE a INCLUDING ALL, LIKE b)");
    let both = "CREATE TABLE two (LIKE a INCLUDING ALL, LIKE b INCLUDING ALL)";
    let refused = database.plan_or_read("root", both);
    assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidInput);
}

#[test]
fn users_see_only_the_comments_of_tables_that_they_may_read() {
    let database = database();
    database.ok("root", "COMMENT ON TABLE secret IS 'salaries'");
    database.ok("root", "COMMENT ON COLUMN secret.id IS 'employee'");
    database.ok("root", "COMMENT ON INDEX secret_pkey IS 'by employee'");
    database.ok(
        "root",
        "CREATE TABLE open (id INT) WITH (ACCESS_LEVEL = 'PUBLIC');
         COMMENT ON TABLE open IS 'prices'",
    );
    let all = "SELECT description FROM pg_description";
    assert_eq!(database.rows("root", all).len(), 4);
    assert_eq!(database.texts("alice", all), ["prices"]);
}
