//! Enum types, and the definitions that depend on them.

use storage::keys::Kind;
use types::ErrorCode;

use crate::plan::tests::fixture::{Database, assert_error};

fn database() -> Database {
    let database = Database::new();
    database.ok(
        "root",
        "CREATE NAMESPACE demo; CREATE NAMESPACE other;
         CREATE TYPE mood AS ENUM ('sad', 'ok');
         CREATE TABLE people (id INT PRIMARY KEY, mood mood DEFAULT 'ok');
         INSERT INTO people VALUES (1, 'sad'), (2, 'ok')",
    );
    database
}

#[test]
fn a_column_needs_an_existing_type() {
    let database = database();
    let error = database.refused("root", "CREATE TABLE t (a INTT)");
    assert_error(
        &error,
        ErrorCode::InvalidSql,
        "type \"intt\" does not exist",
    );
    let error = database.refused("root", "CREATE TABLE t (a other.citext)");
    assert_error(
        &error,
        ErrorCode::InvalidSql,
        "not supported: citext (case-insensitive text); use TEXT",
    );
    let error = database.refused("root", "ALTER TABLE people ADD a other.mood");
    assert_error(&error, ErrorCode::InvalidSql, "\"other.mood\"");
    let error = database.refused("root", "CREATE TYPE text AS ENUM ('a')");
    assert_error(&error, ErrorCode::SqlExecutionError, "already exists");
}

#[test]
fn a_write_that_was_planned_with_the_old_labels_is_planned_again() {
    let database = database();
    let plan = database.plan("root", "INSERT INTO people VALUES (3, 'ok')");
    let plan = plan.expect("is valid");
    database.ok("root", "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'");
    let applied = database.apply(&plan.expectations, &plan.commands);
    assert!(applied.is_err());
    let error = database.refused("root", "INSERT INTO people VALUES (3, 'ok')");
    assert_error(&error, ErrorCode::TypeMismatch, "enum mood: \"ok\"");
    database.ok("root", "INSERT INTO people (id) VALUES (3)");
    let rows = database.texts("root", "SELECT id, mood FROM people ORDER BY id");
    assert_eq!(rows, ["1|sad", "2|fine", "3|fine"]);
}

#[test]
fn a_column_that_was_planned_with_the_old_labels_is_planned_again() {
    let database = database();
    database.ok("root", "ALTER TABLE people DROP COLUMN mood");
    let add = "ALTER TABLE people ADD COLUMN mood mood";
    for change in ["ALTER TYPE mood ADD VALUE 'happy'", "DROP TYPE mood"] {
        let plan = database.plan("root", add).expect("is valid");
        database.ok("root", change);
        let applied = database.apply(&plan.expectations, &plan.commands);
        assert!(applied.is_err(), "{change}");
    }
}

#[test]
fn a_label_that_a_definition_contains_is_not_renamed() {
    let database = database();
    let rename = "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'";
    for (create, drop) in [
        (
            "ALTER TABLE people ADD CONSTRAINT c CHECK (mood IN ('sad', 'ok'))",
            "ALTER TABLE people DROP CONSTRAINT c",
        ),
        (
            "CREATE INDEX i ON people (id) WHERE mood = 'sad'::mood",
            "DROP INDEX i",
        ),
        (
            "CREATE VIEW v AS SELECT id FROM people WHERE mood = 'sad'",
            "DROP VIEW v",
        ),
    ] {
        database.ok("root", create);
        let error = database.refused("root", rename);
        assert_error(&error, ErrorCode::SqlExecutionError, "contains it");
        database.ok("root", drop);
    }
    database.ok("root", rename);
}

#[test]
fn a_type_is_dropped_only_if_nothing_depends_on_it() {
    let database = database();
    database.ok("root", "CREATE VIEW v AS SELECT 'ok'::mood AS m");
    let refused = |text: &str, part: &str| {
        let error = database.refused("root", text);
        assert_error(&error, ErrorCode::SqlExecutionError, part);
    };
    refused("DROP TYPE mood", "column mood of table demo.people");
    database.ok("root", "ALTER TABLE people DROP COLUMN mood");
    refused("DROP TYPE mood", "view demo.v");
    database.ok("root", "DROP VIEW v; CREATE TABLE other.t (a demo.mood)");
    refused("DROP NAMESPACE demo", "1 type(s)");
    database.ok("root", "DROP NAMESPACE demo CASCADE");
    database.ok("root", "ALTER TABLE other.t ADD a INT");
    assert!(database.under(&Kind::Type.prefix()).is_empty());
}

#[test]
fn a_type_in_an_expression_is_not_dropped_or_renamed() {
    let database = database();
    database.ok(
        "root",
        "CREATE TYPE size AS ENUM ('s', 'm'); CREATE TOPIC sizes",
    );
    let refused = |text: &str, part: &str| {
        let error = database.refused("root", text);
        assert_error(&error, ErrorCode::SqlExecutionError, part);
    };
    for (create, part, drop) in [
        (
            "ALTER TABLE people ADD note TEXT DEFAULT 's'::size",
            "default value for column note of table demo.people",
            "ALTER TABLE people DROP COLUMN note",
        ),
        (
            "ALTER TABLE people ADD CONSTRAINT c CHECK (id > 0 AND 's'::size < 'm'::size)",
            "constraint c on table demo.people",
            "ALTER TABLE people DROP CONSTRAINT c",
        ),
        (
            "CREATE INDEX i ON people (id) WHERE id > 0 AND 's'::size < 'm'::size",
            "index i",
            "DROP INDEX i",
        ),
        (
            "ALTER TOPIC sizes ADD SOURCE people ON INSERT WHERE id > 0 AND 's'::size < 'm'::size",
            "a topic's source on table demo.people",
            "ALTER TOPIC sizes DROP SOURCE people ON INSERT",
        ),
    ] {
        database.ok("root", create);
        refused("DROP TYPE size", part);
        refused("ALTER TYPE size RENAME TO sizes", "contains a cast to it");
        refused("ALTER TYPE size RENAME VALUE 's' TO 'xs'", "contains it");
        database.ok("root", drop);
        // The type is not dropped either if both statements are planned at the same time.
        let plan = database.plan("root", create).expect("is valid");
        database.ok("root", "DROP TYPE size");
        let applied = database.apply(&plan.expectations, &plan.commands);
        assert!(applied.is_err(), "{create}");
        database.ok("root", "CREATE TYPE size AS ENUM ('s', 'm')");
        // After the first round, the record of the type already lists the table.
        for _round in 0..2 {
            let plan = database.plan("root", "DROP TYPE size").expect("is valid");
            database.ok("root", create);
            let applied = database.apply(&plan.expectations, &plan.commands);
            assert!(applied.is_err(), "{create}");
            database.ok("root", drop);
        }
    }
}

#[test]
fn types_in_a_definition_belong_to_the_namespace_of_the_table() {
    let database = database();
    database.ok(
        "root",
        "CREATE TYPE other.size AS ENUM ('s', 'm');
         CREATE TABLE other.shirts (id INT PRIMARY KEY, size other.size CHECK (size > 's'::size));
         CREATE INDEX ON other.shirts ((size = 'm'::size));
         INSERT INTO other.shirts VALUES (1, 'm')",
    );
    let error = database.refused("root", "INSERT INTO other.shirts VALUES (2, 's')");
    assert_error(&error, ErrorCode::CheckViolation, "shirts");
    let count = "SELECT count(*) FROM other.shirts WHERE size = 'm'";
    assert_eq!(database.texts("root", count), ["1"]);
}
