//! A cluster with nodes of the latest release stores no expression that they cannot evaluate.

use sql_syntax::parse::has_new_expression;
use types::Feature;
use types::command::CommandKind;

use crate::plan::tests::fixture::Database;

/// Statements that store the expression `{}`, which can use the column `at`.
const STORING: [&str; 10] = [
    "ALTER TABLE t ADD CHECK ({} IS NULL)",
    "ALTER TABLE t ADD twin BOOLEAN GENERATED ALWAYS AS ({} IS NULL) STORED",
    "CREATE INDEX ON t (id) WHERE {} IS NULL",
    "CREATE VIEW v AS SELECT {} FROM t",
    "CREATE POLICY p ON t USING ({} IS NULL)",
    "ALTER TOPIC e ADD SOURCE t ON INSERT WHERE {} IS NULL",
    "DO $$ BEGIN CREATE VIEW v AS SELECT {} FROM t; END $$",
    "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.id := {}; END $$",
    "CREATE DOMAIN d AS TIMESTAMPTZ CHECK ({} IS NULL)",
    "CREATE TABLE other (b BOOLEAN DEFAULT ({} IS NULL))",
];

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TOPIC e",
        "CREATE TABLE t (id INT PRIMARY KEY, at TIMESTAMPTZ)",
        "CREATE USER TABLE u (id TEXT PRIMARY KEY)",
        "INSERT INTO u VALUES ('a')",
    ])
}

/// Returns true if a statement must wait until all members have the feature.
fn needs(database: &Database, sql: &str, feature: Feature) -> bool {
    let commands = database.plan("root", sql).expect(sql).commands;
    commands.iter().any(|command| match &command.kind {
        Some(CommandKind::RequireVersion(of)) => feature.is_in(of.apply_version),
        _ => false,
    })
}

#[test]
fn only_definitions_with_new_expressions_need_the_new_version() {
    let database = database();
    for statement in STORING {
        let time = match statement {
            _ if statement.contains("DOMAIN") => "VALUE",
            _ if statement.contains("DEFAULT") => "now()",
            _ => "at",
        };
        for (expr, is_new) in [
            ("ulid_at(@)", true),
            ("(@ - NULL)", true),
            ("(@ - @)", false),
        ] {
            let sql = statement.replace("{}", &expr.replace('@', time));
            let is_needed = needs(&database, &sql, Feature::NewExpressions);
            assert_eq!(is_needed, is_new, "{sql}");
        }
    }
    database.ok("root", "ALTER TABLE t ADD CHECK (id + NULL > 0)");
    for (sql, is_new) in [
        ("CREATE VIEW v AS SELECT id::\"text\" FROM t", true),
        // A constraint is stored without these quotes.
        ("ALTER TABLE t ADD CHECK (id::\"text\" > '')", false),
        ("ALTER TABLE t ADD n \"pg_catalog\".\"int4\"", false),
        ("INSERT INTO u VALUES (ulid_at(now()))", false),
        ("COMMENT ON COLUMN t.at IS 'end - NULL if open'", false),
        ("COMMENT ON CONSTRAINT t_pkey ON t IS 'id - NULL'", false),
        ("CREATE TYPE kind AS ENUM ('empty/null')", false),
    ] {
        let is_needed = needs(&database, sql, Feature::NewExpressions);
        assert_eq!(is_needed, is_new, "{sql}");
    }
}

#[test]
fn a_background_job_with_a_new_expression_needs_the_new_version() {
    let database = database();
    for (bound, is_new) in [("ulid_at(now())", true), ("'b'", false)] {
        let sql = format!("EXECUTE AS EVERY USER (DELETE FROM u WHERE id < {bound})");
        assert_eq!(needs(&database, &sql, Feature::NewExpressions), is_new);
    }
}

#[test]
fn only_a_function_that_raises_needs_the_new_version() {
    let database = database();
    for (step, is_new) in [("IF true THEN RAISE 'no'; END IF", true), ("NULL", false)] {
        let sql = format!(
            "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {step}; END $$"
        );
        assert_eq!(needs(&database, &sql, Feature::RaisingTriggers), is_new);
    }
}

#[test]
fn new_expressions_are_told_from_similar_ones() {
    for new in [
        "SELECT ((NULL)) + now()",
        "pg_catalog.\"ulid_at\" (a)",
        "CAST(a AS \"int4\")",
        "a::pg_catalog.varchar(3)",
        "SELECT * FROM \"generate_series\"(1, 2)",
        "a::\"tsvector\"",
        "\"date\" '2026-01-01'",
        "1 OPERATOR(\"pg_catalog\".+) 2",
    ] {
        assert!(has_new_expression(new), "{new}");
    }
    for old in [
        "coalesce(a, NULL) + abs(NULL) + NULL::int",
        "ulid_at || 'ulid_at(a)'",
        "a::\"vector\"(3) || CAST('t' AS \"regclass\")",
        "SELECT a AS \"text\", \"pg_catalog\".\"lower\"(\"name\")",
        "a::pg_catalog.int4::\"Name\"::\"char\"",
    ] {
        assert!(!has_new_expression(old), "{old}");
    }
}
