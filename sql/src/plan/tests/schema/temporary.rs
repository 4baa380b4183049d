//! Tests temporary tables and CREATE TABLE … AS.

use storage::{Engine, Pair};
use types::ErrorCode::{InvalidInput, InvalidSql, PermissionDenied, TableNotFound, ValueTooLarge};
use types::ids::Version;

use crate::limits::{INDEXES_MAX, TEMPORARY_TABLES_MAX};
use crate::plan::tests::fixture::{Database, NOW, assert_error};

/// Returns a database with a table that all users can read. Users without an account, such as
/// `ann`, have the lowest role.
fn database() -> Database {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT) WITH (ACCESS_LEVEL = 'PUBLIC')",
        "INSERT INTO t VALUES (1, 'shared')",
    ]);
    database.audited();
    database
}

/// Returns all records without their versions.
fn records(database: &Database) -> Vec<Pair> {
    let all = database.everything().into_iter();
    all.map(|(key, value)| (key, value[Version::LEN..].to_vec()))
        .collect()
}

#[test]
fn only_the_session_of_a_temporary_table_can_use_it() {
    let database = database();
    let own = database.begin_session("ann");
    database.begin_session("bob");
    for text in [
        "CREATE TEMP TABLE large AS SELECT n FROM generate_series(1, 2000) n",
        "CREATE INDEX ON large (n)",
        "CREATE TEMP TABLE t (id INT PRIMARY KEY, b TEXT)",
        "INSERT INTO t VALUES (1, 'x'), (2, 'y')",
        "ALTER TABLE t ADD COLUMN c INT DEFAULT 7",
        "CREATE INDEX by_b ON t (b)",
        "UPDATE t SET b = 'own' WHERE id = 1",
        "DELETE FROM t WHERE id = 2",
    ] {
        database.ok("ann", text);
    }
    for query in [
        "SELECT b, c FROM t",
        "SELECT b, c FROM t WHERE id = 1",
        "SELECT b, c FROM pg_temp.t",
    ] {
        assert_eq!(database.texts("ann", query), ["own|7"], "{query}");
    }
    assert_eq!(database.texts("ann", "SELECT a FROM demo.t"), ["shared"]);
    for who in ["bob", "root"] {
        assert_eq!(database.texts(who, "SELECT a FROM t"), ["shared"]);
        for text in [
            format!("SELECT * FROM {own}.t"),
            format!("SELECT * FROM {own}.t WHERE id = 1"),
            format!("INSERT INTO {own}.t VALUES (3, 'z', 1)"),
            format!("DROP TABLE {own}.t"),
            format!("CREATE TABLE {own}.u (id INT)"),
        ] {
            let error = database.refused(who, &text);
            assert_error(&error, PermissionDenied, "");
        }
        let listed = format!("SELECT table_name FROM system.tables WHERE namespace_id = '{own}'");
        assert!(database.texts(who, &listed).is_empty());
        let listed = "SELECT relname FROM pg_class WHERE relpersistence = 't'";
        assert!(database.texts(who, listed).is_empty());
    }
    // A background job has built the index of `large`, but nobody sees jobs on temporary tables.
    let jobs = "SELECT statement FROM system.jobs";
    assert!(database.texts("root", jobs).is_empty());
    let visible = "SELECT relname FROM pg_class WHERE relpersistence = 't' AND relkind = 'r'
                     AND pg_table_is_visible(oid) ORDER BY relname";
    assert_eq!(database.texts("ann", visible), ["large", "t"]);
    let error = database.refused("bob", "SELECT * FROM pg_temp.t");
    assert_error(&error, TableNotFound, "does not exist");
    database.ok("ann", "DROP INDEX by_b");
    database.ok("ann", "DROP TABLE t");
    assert_eq!(database.texts("ann", "SELECT a FROM t"), ["shared"]);
    assert!(database.audited().is_empty());
}

/// The names of tables, indexes and sequences are looked up separately. A temporary relation of one
/// kind must not allow changes of permanent ones of another kind.
#[test]
fn a_temporary_relation_gives_no_rights_to_a_permanent_one() {
    let database = database();
    for text in [
        "CREATE INDEX i ON t (a)",
        "CREATE SEQUENCE s",
        "CREATE VIEW v AS SELECT a FROM t",
    ] {
        database.ok("root", text);
    }
    database.begin_session("ann");
    for text in [
        "CREATE TEMP SEQUENCE t",
        "CREATE TEMP SEQUENCE v",
        "CREATE TEMP TABLE i (id INT)",
        "CREATE TEMP TABLE s (id INT)",
    ] {
        database.ok("ann", text);
    }
    for text in [
        "DROP TABLE t CASCADE",
        "DROP TABLE IF EXISTS t CASCADE",
        "DROP VIEW v",
        "ALTER TABLE t ADD COLUMN b INT",
        "CREATE INDEX j ON t (id)",
        "DROP INDEX i",
        "DROP SEQUENCE s",
        "ALTER SEQUENCE s RESTART",
    ] {
        let error = database.refused("ann", text);
        assert_error(&error, PermissionDenied, "requires role dba");
    }
}

#[test]
fn only_statements_about_temporary_relations_are_not_audited() {
    let database = database();
    let own = database.begin_session("root");
    database.ok("root", "CREATE TEMP TABLE u (id INT)");
    assert!(database.audited().is_empty());
    for text in [
        format!("CREATE USER \"{own}.u\" WITH PASSWORD '12345678'"),
        format!("CREATE INDEX \"{own}.u\" ON t (a)"),
    ] {
        database.ok("root", &text);
        assert_eq!(database.audited().len(), 1, "{text}");
    }
}

/// Tables are found by the id of their namespace, so two sessions must not have the same id. Both
/// can choose the same id if the second session begins before the plan of the first one is applied.
#[test]
fn two_sessions_never_get_the_same_id() {
    let database = database();
    let state = database.storage.snapshot();
    let plans = [("ann", 50), ("bob", 51)].map(|(who, index)| {
        let created = database
            .planner
            .create_temporary_namespace(&*state, index, who, NOW);
        created.expect("there are few sessions").1
    });
    let applied = plans.map(|plan| database.apply(&plan.expectations, &plan.commands).is_ok());
    assert_eq!(applied, [true, false]);
    // The id is free again when an administrator has dropped the namespace.
    let before = records(&database);
    let name = database.begin_session("cid");
    database.ok("cid", "CREATE TEMP TABLE u (id INT)");
    database.ok("root", &format!("DROP NAMESPACE {name} CASCADE"));
    assert!(records(&database) == before);
}

#[test]
fn a_session_leaves_nothing_behind() {
    let database = database();
    let before = records(&database);
    database.begin_session("ann");
    for text in [
        "CREATE TEMP TABLE p (id SERIAL PRIMARY KEY, a TEXT UNIQUE)",
        "CREATE TEMP TABLE c (p INT REFERENCES p, b INT)",
        "INSERT INTO p (a) VALUES ('x')",
        "INSERT INTO c VALUES (1, 2)",
        "ALTER TABLE c RENAME b TO d",
        "CREATE TEMP SEQUENCE s",
        "CREATE VIEW v AS SELECT a, d FROM p JOIN c ON id = p",
        "CREATE TEMP VIEW w AS SELECT a FROM demo.t",
    ] {
        database.ok("ann", text);
    }
    assert_eq!(database.texts("ann", "SELECT * FROM v"), ["x|2"]);
    assert_eq!(database.texts("ann", "SELECT * FROM w"), ["shared"]);
    database.end_session("ann");
    assert!(records(&database) == before);
}

#[test]
fn the_largest_session_can_be_dropped_in_one_log_entry() {
    let database = database();
    let before = records(&database);
    database.begin_session("ann");
    let long = "n".repeat(200);
    let columns = (0..INDEXES_MAX).map(|n| format!("{long}{n} INT UNIQUE"));
    let columns = columns.collect::<Vec<_>>().join(", ");
    for table in 0..TEMPORARY_TABLES_MAX {
        let create = format!("CREATE TEMP TABLE t{table} (id SERIAL PRIMARY KEY, {columns})");
        database.ok("ann", &create);
    }
    database.end_session("ann");
    assert!(records(&database) == before);
}

#[test]
fn on_commit_deletes_rows_or_drops_tables() {
    let database = database();
    database.begin_session("ann");
    database.ok(
        "ann",
        "BEGIN;
         CREATE TEMP TABLE dropped (id INT) ON COMMIT DROP;
         CREATE TEMP TABLE emptied (id INT) ON COMMIT DELETE ROWS;
         CREATE TEMP TABLE kept (id INT) ON COMMIT PRESERVE ROWS;
         INSERT INTO dropped VALUES (1);
         INSERT INTO emptied SELECT id FROM dropped;
         INSERT INTO kept SELECT id FROM emptied;
         COMMIT",
    );
    assert_eq!(database.texts("ann", "SELECT id FROM kept"), ["1"]);
    assert!(database.texts("ann", "SELECT id FROM emptied").is_empty());
    let error = database.refused("ann", "SELECT id FROM dropped");
    assert_error(&error, TableNotFound, "does not exist");
}

#[test]
fn transactions_with_temporary_tables_do_not_conflict() {
    let database = database();
    let before = database.storage.snapshot();
    let text = "CREATE TEMP TABLE u (id INT); INSERT INTO u VALUES (1)";
    let plans = ["ann", "bob"].map(|who| {
        database.begin_session(who);
        database.plan_transaction(who, text)
    });
    for (expectations, commands) in plans {
        assert_eq!(database.apply(&expectations, &commands), Ok(()));
    }
    // The namespace of a session can be newer than the state that its transaction sees.
    database.begin_session("cid");
    let create = sql_syntax::parse("CREATE TEMP TABLE u (id INT)")
        .unwrap()
        .remove(0);
    let plan = database.plan_on(before, "cid", &create, &[], true).unwrap();
    assert_eq!(database.apply(&plan.expectations, &plan.commands), Ok(()));
    for (who, rows) in [("ann", "1"), ("bob", "1"), ("cid", "0")] {
        assert_eq!(database.texts(who, "SELECT count(*) FROM u"), [rows]);
    }
}

#[test]
fn a_table_can_have_the_result_of_a_query() {
    let database = database();
    database.begin_session("ann");
    // The query reads the permanent table with the same name.
    assert!(
        database
            .done(
                "ann",
                "CREATE TEMP TABLE t AS SELECT id + 1 AS next, a FROM t"
            )
            .ends_with("t created with 1 row(s)")
    );
    assert_eq!(database.texts("ann", "SELECT next, a FROM t"), ["2|shared"]);
    assert_eq!(
        database.done(
            "root",
            "CREATE TABLE copy (n) AS SELECT id, a FROM t WITH NO DATA"
        ),
        "Table demo.copy created with 0 row(s)"
    );
    database.ok("root", "INSERT INTO copy VALUES (5, 'x')");
    assert_eq!(database.texts("root", "SELECT n, a FROM copy"), ["5|x"]);
    let again = "CREATE TABLE IF NOT EXISTS copy AS SELECT 1 AS one";
    assert!(database.done("root", again).ends_with("skipping"));
    for (text, code, part) in [
        (
            "CREATE TABLE u AS SELECT ROW(1, 2) AS a",
            InvalidSql,
            "cast it to text",
        ),
        (
            "CREATE TABLE u (a, b) AS SELECT 1",
            InvalidSql,
            "too many column names",
        ),
    ] {
        assert_error(&database.refused("root", text), code, part);
    }
    let error = database.refused("ann", "CREATE TABLE u AS SELECT 1 AS one");
    assert_error(&error, PermissionDenied, "requires role dba");
}

#[test]
fn temporary_tables_have_limits() {
    let database = database();
    database.ok("root", "CREATE TOPIC changes");
    let error = database.refused("root", "CREATE TEMP TABLE u (id INT)");
    assert_error(&error, InvalidSql, "over HTTP");
    database.begin_session("root");
    database.ok("root", "CREATE TEMP TABLE u (id INT PRIMARY KEY)");
    let own = database.begin_session("ann");
    for (text, code, part) in [
        (
            "CREATE TEMP TABLE demo.x (id INT)",
            InvalidSql,
            "non-temporary schema",
        ),
        (
            "CREATE TABLE x (id INT) ON COMMIT DROP",
            InvalidSql,
            "only be used on temporary",
        ),
        (
            "CREATE TEMP TABLE x (id INT) WITH (TTL_SECONDS = 5)",
            InvalidSql,
            "do not work",
        ),
        (
            "CREATE TEMP TABLE x (id INT REFERENCES demo.t)",
            InvalidInput,
            "only temporary tables",
        ),
        (
            "CREATE TABLE x (id INT REFERENCES pg_temp.u)",
            InvalidInput,
            "only permanent tables",
        ),
        ("GRANT SELECT ON u TO PUBLIC", InvalidInput, "its session"),
        (
            "ALTER TOPIC changes ADD SOURCE pg_temp.u ON INSERT",
            InvalidInput,
            "source of a topic",
        ),
        ("CREATE NAMESPACE pg_temp_3", InvalidInput, "unacceptable"),
        ("CREATE NAMESPACE pg_temp_3a", InvalidInput, "unacceptable"),
        (
            "CREATE TYPE pg_temp.e AS ENUM ('a')",
            InvalidSql,
            "not supported",
        ),
    ] {
        assert_error(&database.refused("root", text), code, part);
    }
    for number in 0..TEMPORARY_TABLES_MAX {
        database.ok("ann", &format!("CREATE TEMP TABLE t{number} (id INT)"));
    }
    let error = database.refused("ann", "CREATE TEMP TABLE more (id INT)");
    assert_error(&error, ValueTooLarge, "at most");
    let listed = "SELECT name FROM system.namespaces WHERE name LIKE 'pg_temp%'";
    assert!(database.texts("root", listed).contains(&own));
    assert!(database.texts("ann", listed).is_empty());
}
