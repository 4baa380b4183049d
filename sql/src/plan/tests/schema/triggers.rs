//! Tests the parts of triggers that PostgreSQL does not have: roles, limits, concurrent
//! plans and restores.

use types::ErrorCode;
use types::limits::FUNCTION_MAX_BYTES;

use crate::limits::{NAMESPACE_FUNCTIONS_MAX_BYTES, TRIGGERS_MAX};
use crate::plan::tests::fixture::{Database, assert_error};

/// Returns the statement for a function that stores a number in the column `n`.
fn function(name: &str, number: u32) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql
         AS 'BEGIN NEW.n := {number}; RETURN NEW; END'"
    )
}

fn trigger(name: &str, table: &str) -> String {
    format!("CREATE TRIGGER {name} BEFORE INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION f()")
}

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE USER worker WITH PASSWORD 'a long secret' ROLE service",
        "CREATE TABLE t (id INT PRIMARY KEY, n INT)",
        "CREATE TABLE other (id INT PRIMARY KEY, n INT)",
        &function("f", 1),
        &trigger("g", "t"),
    ])
}

#[test]
fn only_a_dba_changes_triggers_and_functions() {
    let database = database();
    for statement in [
        function("f", 2).as_str(),
        trigger("h", "t").as_str(),
        "DROP TRIGGER IF EXISTS g ON t",
        "DROP FUNCTION IF EXISTS f CASCADE",
        "ALTER TABLE t DISABLE TRIGGER g",
        "INSERT INTO t WITHOUT MESSAGES OR TRIGGERS VALUES (1, 7)",
    ] {
        let error = database.refused("worker", statement);
        assert_error(&error, ErrorCode::PermissionDenied, "requires role dba");
    }
    database.ok("worker", "DROP TRIGGER IF EXISTS h ON t");
    database.ok("worker", "DROP FUNCTION IF EXISTS h");
    let line = database.audited().pop().unwrap();
    let expected = ["CREATE TRIGGER", "demo.t", "g"];
    assert_eq!([line.action, line.target, line.details], expected);
}

#[test]
fn no_plan_commits_with_an_outdated_function() {
    let (same, new, added) = (function("f", 1), function("f", 2), trigger("h", "other"));
    for (planned, between, commits) in [
        ("INSERT INTO t VALUES (1)", new.as_str(), false),
        ("INSERT INTO t VALUES (1)", same.as_str(), true),
        ("INSERT INTO other VALUES (1)", new.as_str(), true),
        (added.as_str(), new.as_str(), false),
        (new.as_str(), added.as_str(), false),
        ("DROP FUNCTION f CASCADE", added.as_str(), false),
    ] {
        let database = database();
        let plan = database.plan("root", planned).unwrap();
        database.ok("root", between);
        let applied = database.apply(&plan.expectations, &plan.commands);
        assert_eq!(applied.is_ok(), commits, "{planned} after {between}");
    }
}

#[test]
fn restored_rows_keep_their_values() {
    let database = database();
    database.ok("root", "INSERT INTO t WITHOUT MESSAGES VALUES (1, 7)");
    let restored = "INSERT INTO t WITHOUT MESSAGES OR TRIGGERS VALUES (2, 7)";
    database.ok("root", restored);
    let rows = database.texts("root", "SELECT * FROM t ORDER BY id");
    assert_eq!(rows, ["1|1", "2|7"]);
}

#[test]
fn triggers_and_functions_have_limits() {
    let database = database();
    for number in 1..TRIGGERS_MAX {
        database.ok("root", &trigger(&format!("g{number}"), "t"));
    }
    let error = database.refused("root", &trigger("last", "t"));
    assert_error(&error, ErrorCode::InvalidInput, "at most 16 triggers");

    let padded = |number: usize, spaces: usize| {
        let end = format!("{}END", " ".repeat(spaces));
        function(&format!("f{number}"), 1).replace("END", &end)
    };
    let error = sql_syntax::parse(&padded(0, FUNCTION_MAX_BYTES)).unwrap_err();
    assert_error(&error, ErrorCode::InvalidSql, "the body of a function");
    for number in 0..NAMESPACE_FUNCTIONS_MAX_BYTES / FUNCTION_MAX_BYTES {
        database.ok("root", &padded(number, FUNCTION_MAX_BYTES - 100));
    }
    let error = database.refused("root", &padded(99, FUNCTION_MAX_BYTES - 100));
    assert_error(&error, ErrorCode::InvalidInput, "functions of a namespace");
}
