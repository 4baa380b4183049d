//! Tests the limits and permissions of comments. `sql/tests/comments.slt` compares the rest with
//! PostgreSQL.

use types::ErrorCode;
use types::limits::COMMENT_MAX_BYTES;

use super::fixture::Database;

fn database() -> Database {
    let database = Database::new();
    for text in [
        "CREATE NAMESPACE demo",
        "CREATE USER alice WITH PASSWORD 'password' ROLE 'user'",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'DBA')",
    ] {
        database.ok("root", text);
    }
    database
}

#[test]
fn the_length_of_a_comment_is_limited() {
    let database = database();
    let comment = |bytes| format!("COMMENT ON TABLE secret IS '{}'", "x".repeat(bytes));
    database.ok("root", &comment(COMMENT_MAX_BYTES));
    let refused = database.plan_or_read("root", &comment(COMMENT_MAX_BYTES + 1));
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
        "CREATE TABLE open (id INT); COMMENT ON TABLE open IS 'prices'",
    );
    let all = "SELECT description FROM pg_description";
    assert_eq!(database.rows("root", all).len(), 4);
    assert_eq!(database.texts("alice", all), ["prices"]);
}
