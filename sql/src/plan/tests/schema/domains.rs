//! Domains, and the definitions that depend on them.

use storage::keys::Kind;
use types::ErrorCode;
use types::limits::ROWS_AT_ONCE_MAX;

use crate::plan::tests::fixture::{Database, assert_error};

fn database() -> Database {
    let database = Database::new();
    database.ok(
        "root",
        "CREATE NAMESPACE demo; CREATE NAMESPACE other;
         CREATE DOMAIN positive AS INT DEFAULT 1 CHECK (VALUE > 0);
         CREATE TABLE items (id INT PRIMARY KEY, n positive)",
    );
    database
}

#[test]
fn statements_that_were_planned_with_the_old_domain_are_planned_again() {
    let database = database();
    for (statement, change) in [
        (
            "INSERT INTO items VALUES (1, 7)",
            "ALTER DOMAIN positive ADD CONSTRAINT c CHECK (VALUE < 7)",
        ),
        (
            "ALTER TABLE items ADD m positive",
            "ALTER DOMAIN positive DROP CONSTRAINT c",
        ),
        (
            "CREATE TABLE t (n positive)",
            "ALTER DOMAIN positive RENAME TO least_one",
        ),
    ] {
        let plan = database.plan("root", statement).expect("is valid");
        database.ok("root", change);
        let applied = database.apply(&plan.expectations, &plan.commands);
        assert!(applied.is_err(), "{change}");
    }
    database.ok("root", "INSERT INTO items (id) VALUES (1)");
    let row = database.texts("root", "SELECT * FROM items");
    assert_eq!(row, ["1|1"]);
    let described = database.texts("root", "DESCRIBE items");
    assert_eq!(described[1], "n|demo.least_one|true|false|");
}

#[test]
fn a_domain_cannot_depend_on_objects_that_change() {
    let database = database();
    database.ok(
        "root",
        "CREATE TYPE mood AS ENUM ('sad'); CREATE SEQUENCE numbers",
    );
    for (sql, part) in [
        ("CREATE DOMAIN d AS positive", "domains over"),
        ("CREATE DOMAIN d AS mood", "domains over"),
        (
            "CREATE DOMAIN d AS INT DEFAULT nextval('numbers')",
            "nextval",
        ),
        (
            "CREATE DOMAIN d AS INT CHECK (VALUE::positive < 7)",
            "in the expressions of a domain",
        ),
        (
            "ALTER DOMAIN positive ADD CHECK (VALUE::demo.positive < 7)",
            "in the expressions of a domain",
        ),
        ("CREATE TABLE t (a positive[])", "not supported"),
        ("CREATE DOMAIN d AS TIMESTAMP CHECK (VALUE < now())", "time"),
    ] {
        let error = database.refused("root", sql);
        assert!(error.message.contains(part), "{sql}: {error}");
    }
    let error = database.refused("root", "SELECT '{1}'::positive[]");
    assert_error(&error, ErrorCode::InvalidSql, "arrays of domains");
}

#[test]
fn a_domain_in_the_definition_of_a_table_does_not_change() {
    let database = database();
    let change = "ALTER DOMAIN positive ADD CHECK (VALUE < 100)";
    let rename = "ALTER DOMAIN positive RENAME TO natural_number";
    for (create, drop, refused) in [
        (
            "ALTER TABLE items ADD CONSTRAINT c CHECK (id::positive < 9)",
            "ALTER TABLE items DROP CONSTRAINT c",
            &[change, rename][..],
        ),
        (
            "CREATE VIEW v AS SELECT id::positive FROM items",
            "DROP VIEW v",
            &[rename][..],
        ),
    ] {
        database.ok("root", create);
        for sql in refused {
            let error = database.refused("root", sql);
            assert_error(&error, ErrorCode::SqlExecutionError, "a cast to it");
        }
        let error = database.refused("root", "DROP DOMAIN positive");
        assert_error(&error, ErrorCode::SqlExecutionError, "depend on it");
        database.ok("root", drop);
    }
    database.ok("root", "DROP TABLE items");
    database.ok("root", "DROP DOMAIN positive");
    assert!(database.under(&Kind::Type.prefix()).is_empty());
}

#[test]
fn the_rows_of_large_tables_are_checked_for_another_domain() {
    let database = database();
    let rows = 0..=ROWS_AT_ONCE_MAX;
    let rows: Vec<String> = rows.map(|id| format!("({id}, 5)")).collect();
    let insert = format!("INSERT INTO items VALUES {}", rows.join(", "));
    database.ok("root", &insert);
    let error = database.refused("root", "ALTER DOMAIN positive SET NOT NULL");
    assert_error(&error, ErrorCode::InvalidInput, "create another domain");
    database.ok("root", "ALTER DOMAIN positive SET DEFAULT 2");
    database.ok(
        "root",
        "CREATE DOMAIN small AS INT CHECK (VALUE < 5);
         CREATE DOMAIN required AS INT NOT NULL DEFAULT 3",
    );
    let error = database.run("root", "ALTER TABLE items ALTER n TYPE small");
    let error = error.expect_err("5 is not small");
    assert_error(&error, ErrorCode::CheckViolation, "small_check");
    let plan = database.plan("root", "ALTER TABLE items ALTER n TYPE required");
    let plan = plan.expect("is valid");
    let applied = database.apply(&plan.expectations, &plan.commands);
    applied.expect("no concurrent writes");
    let error = database.refused("root", "DROP DOMAIN required");
    assert_error(&error, ErrorCode::SqlExecutionError, "depend on it");
    database
        .end_job(plan.job.expect("a job"))
        .expect("5 is valid");
    database.ok("root", "INSERT INTO items (id) VALUES (-1)");
    let row = "SELECT n FROM items WHERE id = -1";
    assert_eq!(database.texts("root", row), ["3"]);
}

#[test]
fn only_administrators_change_domains() {
    let database = database();
    database.ok("root", "CREATE USER ann WITH PASSWORD 'password'");
    for sql in [
        "CREATE DOMAIN d AS INT",
        "ALTER DOMAIN positive DROP DEFAULT",
        "DROP DOMAIN positive",
    ] {
        let error = database.refused("ann", sql);
        assert_error(&error, ErrorCode::PermissionDenied, "requires role dba");
    }
}
