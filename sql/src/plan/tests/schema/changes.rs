//! Tests ALTER TABLE with new names, new types, constraints, and several changes in one statement.

use sql_catalog::work;
use storage::keys::{Kind, rows as keys};
use types::ErrorCode;
use types::limits::STATEMENT_INLINE_STEPS;

use crate::plan::tests::fixture::{Database, assert_error};

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b INT DEFAULT 5)",
        "CREATE INDEX by_b ON t (b)",
        "INSERT INTO t VALUES (1, '10', 1), (2, '20', 2)",
    ])
}

#[test]
fn a_table_can_be_renamed() {
    let database = database();
    for text in [
        "CREATE TOPIC e",
        "ALTER TOPIC e ADD SOURCE t ON INSERT WHERE t.b > 1",
        "CREATE VIEW v AS SELECT t.id, t.a FROM t",
        "ALTER TABLE t RENAME TO u",
        "CREATE TABLE t (id INT PRIMARY KEY)",
    ] {
        database.ok("root", text);
    }
    database.ok("root", "INSERT INTO u VALUES (3, '30', 3)");
    assert_eq!(database.event_keys(), ["insert 3"]);
    assert_eq!(database.texts("root", "SELECT id FROM v"), ["1", "2", "3"]);
    assert_eq!(
        database.texts("root", "SELECT id FROM u WHERE u.b = 3"),
        ["3"]
    );
    let error = database.refused("root", "INSERT INTO u VALUES (3, '30', 3)");
    assert_error(&error, ErrorCode::UniqueViolation, "constraint \"t_pkey\"");
    for (statement, part) in [
        ("ALTER TABLE u RENAME TO t", "relation \"t\" already exists"),
        ("ALTER TABLE u RENAME TO u", "relation \"u\" already exists"),
        (
            "ALTER TABLE nope RENAME TO w",
            "relation \"nope\" does not exist",
        ),
        ("ALTER TABLE u RENAME TO \"a.b\"", "separate names"),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    assert_eq!(
        database.done("root", "ALTER TABLE IF EXISTS nope ADD a INT"),
        "relation \"nope\" does not exist, skipping"
    );
}

#[test]
fn constraints_can_be_added_and_renamed() {
    let database = database();
    database.ok(
        "root",
        "ALTER TABLE t ADD UNIQUE (a), ADD CONSTRAINT once UNIQUE (a, b)",
    );
    let again = "INSERT INTO t VALUES (3, '10', 9)";
    let error = database.refused("root", again);
    assert_error(&error, ErrorCode::UniqueViolation, "constraint \"t_a_key\"");
    database.ok("root", "ALTER TABLE t RENAME CONSTRAINT t_a_key TO single");
    database.ok("root", "ALTER TABLE t RENAME CONSTRAINT t_pkey TO key");
    let error = database.refused("root", again);
    assert_error(&error, ErrorCode::UniqueViolation, "constraint \"single\"");
    let error = database.refused("root", "INSERT INTO t VALUES (1, 'x', 9)");
    assert_error(&error, ErrorCode::UniqueViolation, "constraint \"key\"");
    database.ok("root", "INSERT INTO t VALUES (3, '30', 2)");
    for (statement, part) in [
        ("ALTER TABLE t ADD UNIQUE (b)", "Key (b)=(2) already exists"),
        (
            "ALTER TABLE t RENAME CONSTRAINT nope TO x",
            "constraint \"nope\" for table \"t\" does not exist",
        ),
        (
            "ALTER TABLE t RENAME CONSTRAINT key TO once",
            "constraint \"once\" for relation \"t\" already exists",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    let error = database.refused("root", "DROP INDEX single");
    let part = "cannot drop index single because constraint single on table t requires it";
    assert_error(&error, ErrorCode::SqlExecutionError, part);
    database.ok("root", "ALTER TABLE t DROP CONSTRAINT single");
    database.ok("root", "INSERT INTO t VALUES (4, '10', 9)");
}

#[test]
fn several_changes_are_made_together() {
    let database = database();
    // As in PostgreSQL, all columns are dropped before others are added.
    database.ok(
        "root",
        "ALTER TABLE t ADD COLUMN a INT NOT NULL DEFAULT 7, DROP COLUMN a, ADD c TEXT,
         ALTER b SET NOT NULL, ALTER COLUMN b DROP DEFAULT",
    );
    assert_eq!(
        database.texts("root", "SELECT * FROM t"),
        ["1|1|7|", "2|2|7|"]
    );
    let error = database.refused("root", "INSERT INTO t (id) VALUES (3)");
    assert_error(&error, ErrorCode::NotNullViolation, "\"b\"");
    let before = database.everything();
    let error = database.refused("root", "ALTER TABLE t ADD d INT, DROP COLUMN nope");
    assert_error(&error, ErrorCode::InvalidSql, "\"nope\"");
    assert_eq!(database.everything(), before);
    let line = database.audited().pop().unwrap().details;
    assert!(
        line.starts_with("ADD COLUMN a, DROP COLUMN a, ADD COLUMN c"),
        "{line}"
    );
}

#[test]
fn the_type_of_a_column_can_be_changed() {
    let database = database();
    database.ok(
        "root",
        "ALTER TABLE t ALTER a TYPE INT USING a::INT + 1, ALTER COLUMN b SET DATA TYPE BIGINT",
    );
    assert_eq!(
        database.texts("root", "SELECT * FROM t"),
        ["1|11|1", "2|21|2"]
    );
    assert_eq!(
        database.texts("root", "SELECT column_name, data_type FROM system.columns"),
        ["id|INT", "a|INT", "b|BIGINT"]
    );
    assert_eq!(
        database.texts("root", "SELECT id FROM t WHERE b = 2"),
        ["2"]
    );
    database.ok("root", "INSERT INTO t (id) VALUES (3)");
    assert_eq!(
        database.texts("root", "SELECT b FROM t WHERE id = 3"),
        ["5"]
    );
    // Nothing is left under the old keys.
    assert_eq!(database.under(&keys::table_prefix(1)), []);
    assert_eq!(database.under(&Kind::Index.prefix()).len(), 3);
    // The type of the primary key can be changed too.
    database.ok("root", "ALTER TABLE t ALTER id TYPE TEXT");
    assert_eq!(
        database.texts("root", "SELECT a FROM t WHERE id = '2'"),
        ["21"]
    );
    database.ok("root", "CREATE VIEW v AS SELECT a FROM t");
    for (statement, part) in [
        (
            "ALTER TABLE t ALTER id TYPE INT",
            "column \"id\" cannot be cast automatically to type integer",
        ),
        (
            "ALTER TABLE t ALTER a TYPE TEXT",
            "cannot alter type of a column used by a view or rule",
        ),
        (
            "ALTER TABLE t ALTER b TYPE SMALLINT USING b * 100000",
            "out of range",
        ),
        (
            "ALTER TABLE t ALTER id TYPE INT USING ('x' || id)::INT",
            "invalid input syntax",
        ),
        ("ALTER TABLE t ALTER id TYPE INT USING 1", "duplicate key"),
        (
            "ALTER TABLE t ALTER b TYPE DATE",
            "cannot be cast automatically to type date",
        ),
        ("ALTER TABLE t ALTER b TYPE INT, ALTER b TYPE TEXT", "twice"),
        (
            "ALTER TABLE t ALTER b TYPE INT, ADD CHECK (b > 1000)",
            "is violated by some row",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
}

#[test]
fn each_column_that_gets_values_counts_as_work() {
    let database = database();
    let rows: Vec<String> = (3..100).map(|id| format!("({id})")).collect();
    let insert = format!("INSERT INTO t (id) VALUES {}", rows.join(", "));
    database.ok("root", &insert);
    let is_brief = |columns: usize| {
        let columns: Vec<String> = (0..columns).map(|n| format!("ADD c{n} SERIAL")).collect();
        let alter = format!("ALTER TABLE t {}", columns.join(", "));
        work::briefly(STATEMENT_INLINE_STEPS, || database.plan("root", &alter)).is_some()
    };
    assert!(is_brief(1) && !is_brief(30));
}

#[test]
fn a_new_type_applies_to_the_rows_of_all_users() {
    let database = database();
    database.ok(
        "root",
        "CREATE USER TABLE own (id INT PRIMARY KEY, a INT UNIQUE)",
    );
    for user in ["ann", "bob"] {
        database.ok(user, "INSERT INTO own VALUES (1, 1), (2, 2)");
    }
    database.ok("root", "ALTER TABLE own ALTER a TYPE TEXT USING a || 'x'");
    for user in ["ann", "bob"] {
        assert_eq!(
            database.texts(user, "SELECT id FROM own WHERE a = '2x'"),
            ["2"]
        );
        let error = database.refused(user, "INSERT INTO own VALUES (3, '2x')");
        assert_error(&error, ErrorCode::UniqueViolation, "own_a_key");
    }
}

#[test]
fn a_job_changes_the_types_of_a_large_table() {
    let database = database();
    database.ok(
        "root",
        "CREATE USER TABLE large (id INT PRIMARY KEY, a INT)",
    );
    for user in ["ann", "bob"] {
        let insert = "INSERT INTO large WITH RECURSIVE n AS (SELECT 1 AS i UNION ALL
                      SELECT i + 1 FROM n WHERE i < 150) SELECT a.i * 1000 + b.i, b.i
                      FROM n a, n b WHERE a.i <= 10";
        database.ok(user, insert);
    }
    assert_eq!(
        database.done(
            "root",
            "ALTER TABLE large ALTER a TYPE TEXT, ALTER id TYPE BIGINT"
        ),
        "Table demo.large altered"
    );
    for user in ["ann", "bob"] {
        let counted = "SELECT count(*) FROM large WHERE a = '7'";
        assert_eq!(database.texts(user, counted), ["10"]);
    }
    let jobs = "SELECT statement, status, rows_done FROM system.jobs";
    assert_eq!(
        database.texts("root", jobs),
        ["ALTER TABLE demo.large ALTER COLUMN a TYPE TEXT, ALTER COLUMN id TYPE BIGINT|done|3000"]
    );
    database.ok("ann", "INSERT INTO large VALUES (5000000000, 'x')");
    let fails = "ALTER TABLE large ALTER id TYPE INT";
    let error = database.run("root", fails).unwrap_err();
    assert!(error.message.contains("out of range"), "{error}");
    assert_eq!(
        database.texts("ann", "SELECT a FROM large WHERE id = 5000000000"),
        ["x"]
    );
    let several = database.plan("root", "ALTER TABLE large ALTER id TYPE TEXT, ADD b INT");
    assert_eq!(several.unwrap().job, None);
}

#[test]
fn new_types_must_fit_the_constraints_of_an_empty_table() {
    let database = database();
    database.ok(
        "root",
        "CREATE TABLE e (id INT PRIMARY KEY, valid BOOLEAN CHECK (valid))",
    );
    let change = "ALTER TABLE e ALTER valid TYPE TEXT USING 'yes'";
    let error = database.refused("root", change);
    assert_error(&error, ErrorCode::InvalidSql, "must be type boolean");
    database.ok("root", "INSERT INTO e VALUES (1, TRUE)");
}

#[test]
fn new_types_must_fit_the_constraints_of_a_table() {
    let database = database();
    for text in [
        "CREATE TABLE p (id INT PRIMARY KEY, v VARCHAR(3) CHECK (p.v <> 'x'), n INT,
         double INT GENERATED ALWAYS AS (p.n * 2) STORED)",
        "CREATE TABLE c (id INT PRIMARY KEY, p INT REFERENCES p)",
        "INSERT INTO p VALUES (1, 'abc', 4)",
        "INSERT INTO c VALUES (1, 1)",
        "ALTER TABLE p ALTER v TYPE VARCHAR(5)",
        "UPDATE p SET v = 'abcde'",
        "ALTER TABLE p RENAME TO parent",
        "INSERT INTO parent VALUES (2, 'y', 5)",
        "INSERT INTO c VALUES (2, 2)",
    ] {
        database.ok("root", text);
    }
    assert_eq!(
        database.texts("root", "SELECT double FROM parent"),
        ["8", "10"]
    );
    for (statement, part) in [
        (
            "ALTER TABLE parent ALTER v TYPE VARCHAR(4)",
            "value too long",
        ),
        (
            "ALTER TABLE parent ALTER n TYPE BIGINT",
            "used by a generated column",
        ),
        (
            "ALTER TABLE parent ALTER id TYPE TEXT",
            "foreign key \"c_p_fkey\" uses it",
        ),
        (
            "ALTER TABLE c ALTER p TYPE BIGINT USING p + 1",
            "foreign key \"c_p_fkey\" uses it",
        ),
        (
            "INSERT INTO parent VALUES (3, 'x', 5)",
            "violates check constraint \"p_v_check\"",
        ),
        (
            "ALTER TABLE parent ADD g INT GENERATED ALWAYS AS (n) STORED, ADD CHECK (g > 9)",
            "is violated by some row",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    database.ok(
        "root",
        "ALTER TABLE parent RENAME CONSTRAINT p_v_check TO no_x",
    );
    database.ok("root", "ALTER TABLE parent DROP CONSTRAINT no_x");
}
