//! Tests lengths of text, CHECK constraints and generated columns.

use types::ErrorCode;

use crate::plan::tests::fixture::{Database, NOW, assert_error};

fn database(tables: &[&str]) -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    for table in tables {
        database.ok("root", table);
    }
    database
}

#[test]
fn text_has_at_most_the_declared_length() {
    let database = database(&["CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(3), rest VARCHAR)"]);
    database.ok(
        "root",
        "INSERT INTO t VALUES (1, 'äöü', 'longer'), (2, 'ab    ', NULL), (3, NULL, NULL)",
    );
    let lengths = "SELECT id, char_length(v) FROM t ORDER BY id";
    assert_eq!(database.texts("root", lengths), ["1|3", "2|3", "3|"]);
    for sql in [
        "INSERT INTO t VALUES (4, 'abcd', '')",
        "INSERT INTO t VALUES (4, 12345, '')",
        "INSERT INTO t VALUES (4, 'ab  c', '')",
        "UPDATE t SET v = v || 'd' WHERE id = 1",
        "INSERT INTO t VALUES (1, '') ON CONFLICT (id) DO UPDATE SET v = 'abcd'",
        "ALTER TABLE t ADD COLUMN w VARCHAR(3) DEFAULT 'abcd'",
    ] {
        let error = database.refused("root", sql);
        let text = "value too long for type character varying(3)";
        assert_error(&error, ErrorCode::TypeMismatch, text);
    }
    database.ok("root", "UPDATE t SET v = 'abcd'::varchar(3) WHERE id = 1");
    assert_eq!(
        database.texts("root", "DESCRIBE t")[1..],
        ["v|VARCHAR(3)|true|false|", "rest|TEXT|true|false|"]
    );
    let types = "SELECT data_type FROM system.columns WHERE column_name = 'v'";
    assert_eq!(database.texts("root", types), ["VARCHAR(3)"]);
}

#[test]
fn char_ignores_blanks_at_the_end() {
    let database = database(&["CREATE TABLE t (c CHAR(3) PRIMARY KEY, d CHARACTER, e TEXT)"]);
    database.ok(
        "root",
        "INSERT INTO t VALUES ('usd', 'x', 'usd '), ('eur   ', NULL, ''), ('zł ', 'ł  ', 'zł')",
    );
    for (condition, found) in [
        ("c = 'usd '", "usd"),
        ("d = 'x  ' AND c <> 'x'", "usd"),
        ("c IN ('eur  ', 'x')", "eur"),
        ("c = e", "zł"),
        ("c = 'eur ' OR c = 'us '", "eur"),
        ("c = 'zł'", "zł"),
        ("c > 'usd'", "zł"),
    ] {
        let sql = format!("SELECT c FROM t WHERE {condition}");
        assert_eq!(database.texts("root", &sql).join(","), found, "{condition}");
    }
    let error = database.refused("root", "UPDATE t SET c = 'euro'");
    let text = "value too long for type character(3)";
    assert_error(&error, ErrorCode::TypeMismatch, text);
    let error = database.refused("root", "INSERT INTO t VALUES ('zł')");
    assert_error(&error, ErrorCode::UniqueViolation, "(c)=(zł)");
    assert_eq!(
        database.texts("root", "DESCRIBE t")[1],
        "d|CHAR(1)|true|false|"
    );
}

#[test]
fn rows_must_satisfy_check_constraints() {
    let database = database(&["CREATE TABLE t (
           id INT PRIMARY KEY CHECK (id <> 7), x INT CHECK (x > 0),
           y INT CHECK (y > 0) CHECK (y < 9),
           CONSTRAINT ordered CHECK (x < y), CHECK (x + y < 100), CHECK (x + y + id < 1000))"]);
    database.ok(
        "root",
        "INSERT INTO t VALUES (1, 1, 2), (2, NULL, 3), (3, NULL, NULL)",
    );
    for (sql, constraint) in [
        ("INSERT INTO t VALUES (7, 1, 2)", "t_id_check"),
        ("INSERT INTO t VALUES (4, 0, 2)", "t_x_check"),
        ("INSERT INTO t VALUES (4, NULL, 9)", "t_y_check1"),
        ("INSERT INTO t VALUES (4, 2, 1)", "ordered"),
        ("INSERT INTO t VALUES (4, 99, 1)", "ordered"),
        ("INSERT INTO t VALUES (4, -1, 101)", "t_check"),
        ("INSERT INTO t VALUES (998, 1, 2)", "t_check1"),
        ("UPDATE t SET x = y WHERE id = 1", "ordered"),
        (
            "INSERT INTO t VALUES (1) ON CONFLICT (id) DO UPDATE SET x = -1",
            "t_x_check",
        ),
        // The constraint is checked although the row would be skipped.
        (
            "INSERT INTO t VALUES (1, 0) ON CONFLICT DO NOTHING",
            "t_x_check",
        ),
        // The error names a constraint of the first invalid row. Of its constraints, it names the
        // first one in alphabetical order.
        ("INSERT INTO t VALUES (4, 5, 0), (7, 0, 0)", "ordered"),
    ] {
        let error = database.refused("root", sql);
        let text = "new row for relation \"t\" violates check constraint";
        assert_error(
            &error,
            ErrorCode::CheckViolation,
            &format!("{text} \"{constraint}\""),
        );
    }
    for (element, part) in [
        ("CHECK (random() < 2)", "that calls a volatile function"),
        ("CHECK (DATE '2024-01-01' < 'today')", "such as 'today'"),
        (
            "CHECK (x > (SELECT 1))",
            "cannot use subquery in check constraint",
        ),
        (
            "CHECK (x + 1)",
            "argument of CHECK must be type boolean, not type integer",
        ),
        ("CHECK (z > 1)", "z"),
        ("CHECK (x > $1)", "$1"),
        (
            "CONSTRAINT c CHECK (x > 1), CONSTRAINT c CHECK (x > 2)",
            "\"c\" for relation \"u\"",
        ),
    ] {
        let sql = format!("CREATE TABLE u (x INT PRIMARY KEY, {element})");
        let error = database.refused("root", &sql);
        assert!(error.message.contains(part), "{sql}: {error}");
    }
}

#[test]
fn constraints_are_added_and_dropped() {
    let database = database(&["CREATE TABLE t (id INT PRIMARY KEY, x INT, y INT UNIQUE)"]);
    database.ok("root", "INSERT INTO t VALUES (1, 1, 2), (2, 5, NULL)");
    let error = database.refused("root", "ALTER TABLE t ADD CONSTRAINT small CHECK (x < 5)");
    let text = "check constraint \"small\" of relation \"t\" is violated by some row";
    assert_error(&error, ErrorCode::CheckViolation, text);
    database.ok("root", "ALTER TABLE t ADD CHECK (x < y)");
    database.ok("root", "ALTER TABLE t ADD CHECK (x < 6)");
    database.ok(
        "root",
        "ALTER TABLE t ADD COLUMN z INT DEFAULT 3 CHECK (z > x - 4)",
    );
    let violates = |sql: &str| {
        let error = database.refused("root", sql);
        assert_eq!(error.code, ErrorCode::CheckViolation, "{error}");
        error.message.rsplit('"').nth(1).expect("a name").to_owned()
    };
    assert_eq!(violates("UPDATE t SET z = 1"), "t_check1");
    assert_eq!(violates("UPDATE t SET x = 2"), "t_check");
    // Conditions use the new name of a renamed column. If a column is dropped, conditions that use
    // it are dropped too.
    database.ok("root", "ALTER TABLE t RENAME x TO \"X y\"");
    assert_eq!(
        violates("UPDATE t SET \"X y\" = 6 WHERE id = 2"),
        "t_x_check"
    );
    database.ok("root", "ALTER TABLE t DROP COLUMN z");
    database.ok("root", "ALTER TABLE t DROP CONSTRAINT t_check");
    database.ok("root", "UPDATE t SET \"X y\" = 2");
    database.ok("root", "ALTER TABLE t DROP CONSTRAINT t_y_key");
    database.ok("root", "UPDATE t SET y = 2");
    database.ok("root", "ALTER TABLE t DROP CONSTRAINT IF EXISTS t_y_key");
    for (change, part) in [
        (
            "DROP CONSTRAINT t_y_key",
            "constraint \"t_y_key\" of relation \"t\" does not exist",
        ),
        ("ADD CONSTRAINT t_x_check CHECK (y > 0)", "already exists"),
    ] {
        let error = database.refused("root", &format!("ALTER TABLE t {change}"));
        assert_error(&error, ErrorCode::SqlExecutionError, part);
    }
}

#[test]
fn generated_columns_are_computed_from_the_row() {
    let database = database(&["CREATE TABLE t (
           id INT PRIMARY KEY, x INT, twice BIGINT GENERATED ALWAYS AS (x * 2) STORED UNIQUE,
           label VARCHAR(5) GENERATED ALWAYS AS (id::text || '-' || x::text) STORED,
           CHECK (twice < 100))"]);
    database.ok("root", "INSERT INTO t VALUES (1, 5), (2, NULL)");
    database.ok("root", "INSERT INTO t VALUES (3, 4, DEFAULT, DEFAULT)");
    let all = || database.texts("root", "SELECT * FROM t");
    assert_eq!(all(), ["1|5|10|1-5", "2|||", "3|4|8|3-4"]);
    let update = "UPDATE t SET x = 7, twice = DEFAULT WHERE id = 1 RETURNING twice, label";
    assert_eq!(database.texts("root", update), ["14|1-7"]);
    let upsert =
        "INSERT INTO t (id, x) VALUES (2, 3) ON CONFLICT (id) DO UPDATE SET x = excluded.x";
    database.ok("root", upsert);
    assert_eq!(all(), ["1|7|14|1-7", "2|3|6|2-3", "3|4|8|3-4"]);
    for (sql, code, part) in [
        (
            "INSERT INTO t VALUES (4, 1, 2)",
            ErrorCode::InvalidSql,
            "cannot insert a non-DEFAULT value into column \"twice\"",
        ),
        (
            "INSERT INTO t (id, label) SELECT 4, 'x'",
            ErrorCode::InvalidSql,
            "cannot insert a non-DEFAULT value into column \"label\"",
        ),
        (
            "UPDATE t SET twice = 1",
            ErrorCode::InvalidSql,
            "column \"twice\" can only be updated to DEFAULT",
        ),
        (
            "INSERT INTO t VALUES (4, 7)",
            ErrorCode::UniqueViolation,
            "(twice)=(14)",
        ),
        (
            "UPDATE t SET x = 50 WHERE id = 1",
            ErrorCode::CheckViolation,
            "t_twice_check",
        ),
        (
            "UPDATE t SET x = 1000 WHERE id = 1",
            ErrorCode::TypeMismatch,
            "too long",
        ),
    ] {
        assert_error(&database.refused("root", sql), code, part);
    }
    for (column, part) in [
        (
            "INT GENERATED ALWAYS AS (x || 'a') STORED",
            "but default expression is of type text",
        ),
        (
            "TIMESTAMP GENERATED ALWAYS AS (now()) STORED",
            "is not immutable",
        ),
        (
            "INT GENERATED ALWAYS AS (y) STORED",
            "cannot use generated column \"y\"",
        ),
    ] {
        let sql = format!("CREATE TABLE u (x INT PRIMARY KEY, y {column})");
        let error = database.refused("root", &sql);
        assert_error(&error, ErrorCode::InvalidSql, part);
    }
}

#[test]
fn generated_columns_follow_changes_of_the_table() {
    let database = database(&["CREATE USER TABLE t (id INT PRIMARY KEY, x INT)"]);
    for who in ["alice", "bob"] {
        database.ok(who, "INSERT INTO t VALUES (1, 5), (2, 6)");
    }
    database.ok(
        "root",
        "ALTER TABLE t ADD y INT NOT NULL GENERATED ALWAYS AS (x + 1) STORED",
    );
    database.ok("root", "ALTER TABLE t RENAME COLUMN x TO z");
    assert_eq!(database.texts("bob", "SELECT * FROM t"), ["1|5|6", "2|6|7"]);
    assert_eq!(
        database.texts("root", "DESCRIBE t")[2],
        "y|INT|false|false|GENERATED ALWAYS AS (\"z\" + 1) STORED"
    );
    let error = database.refused("alice", "UPDATE t SET z = NULL");
    assert_error(&error, ErrorCode::NotNullViolation, "\"y\"");
    for (change, part) in [
        ("DROP COLUMN z", "generated column y depends on it"),
        ("ALTER y SET DEFAULT 1", "is a generated column"),
        (
            "ALTER z DROP EXPRESSION",
            "is not a stored generated column",
        ),
    ] {
        let error = database.refused("root", &format!("ALTER TABLE t {change}"));
        assert_error(&error, ErrorCode::SqlExecutionError, part);
    }
    database.ok(
        "root",
        "ALTER TABLE t ADD a INT GENERATED ALWAYS AS (z) STORED",
    );
    database.ok("root", "ALTER TABLE t ALTER y DROP EXPRESSION");
    database.ok("alice", "UPDATE t SET y = 0, z = 1");
    database.ok("root", "ALTER TABLE t DROP COLUMN z CASCADE");
    assert_eq!(database.texts("alice", "SELECT * FROM t"), ["1|0", "2|0"]);
}

#[test]
fn a_check_sees_the_time_of_each_statement() {
    let database = Database::new();
    database.set_time(1_000);
    database.ok("root", "CREATE NAMESPACE demo");
    let create = "CREATE TABLE leases (id INT, until TIMESTAMPTZ CHECK (until > now()))";
    database.ok("root", create);
    let until = NOW / 1_000_000 + 2_000;
    let insert = &*format!("INSERT INTO leases SELECT count(*), to_timestamp({until}) FROM leases");
    database.ok("root", insert);

    database.set_time(3_000);
    for statement in [insert, "UPDATE leases SET id = id"] {
        let error = database.refused("root", statement);
        assert_error(&error, ErrorCode::CheckViolation, "leases_until_check");
    }
    // As in PostgreSQL, old rows do not prevent changes of the table.
    database.ok("root", "ALTER TABLE leases ADD PRIMARY KEY (id)");
}
