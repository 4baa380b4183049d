//! Tests UPDATE … FROM, DELETE … USING, aliases, and subqueries in SET. The expected results are
//! those of PostgreSQL.

use types::ErrorCode;

use crate::plan::tests::fixture::{Database, assert_error, rows_of};

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b INT DEFAULT 7)",
        "CREATE TABLE u (id INT PRIMARY KEY, t INT, c INT)",
        "INSERT INTO t VALUES (1, 'x', 10), (2, 'y', 20), (3, 'z', 30)",
        "INSERT INTO u VALUES (1, 1, 100), (2, 1, 100), (3, 2, 200), (4, 9, 900)",
    ])
}

#[test]
fn an_update_reads_other_tables() {
    let database = database();
    let all = "SELECT a, b FROM t ORDER BY id";
    // A row of t that matches two rows of u is changed only once, with the first one.
    assert_eq!(
        database.done("root", "UPDATE t SET b = b + c FROM u WHERE u.t = t.id"),
        "Updated 2 row(s)"
    );
    assert_eq!(database.texts("root", all), ["x|110", "y|220", "z|30"]);
    let update = "UPDATE t AS w SET a = w.a || v.c, b = DEFAULT FROM (SELECT c, t FROM u) v
                  JOIN t AS o ON o.id = v.t WHERE v.t = w.id AND w.id = 2
                  RETURNING w.id, a, w.b + c AS sum, o.a, v.*";
    let update = update.replace("RETURNING w.id, a,", "RETURNING w.id, w.a,");
    let rows = rows_of(database.ok("root", &update));
    let names: Vec<&str> = rows.columns.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(names, ["id", "a", "sum", "a", "c", "t"]);
    let row: Vec<String> = rows.rows[0].iter().map(types::cell::to_text).collect();
    assert_eq!(row, ["2", "y200", "207", "y", "200", "2"]);
    assert_eq!(
        database.texts(
            "root",
            "UPDATE t SET a = 'q' FROM u WHERE t.id = t AND c = 200 RETURNING *"
        ),
        ["2|q|7|3|2|200"]
    );
    assert_eq!(
        database.done(
            "root",
            "UPDATE t SET b = 0 FROM u WHERE u.t = t.id AND c < 0"
        ),
        "Updated 0 row(s)"
    );
}

#[test]
fn set_can_contain_subqueries() {
    let database = database();
    database.ok(
        "root",
        "UPDATE t SET b = (SELECT sum(c) FROM u WHERE u.t = t.id), a = upper(a)",
    );
    assert_eq!(
        database.texts("root", "SELECT a, b FROM t ORDER BY id"),
        ["X|200", "Y|200", "Z|"]
    );
    database.ok(
        "root",
        "UPDATE t x SET b = 1 WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.t = x.id)",
    );
    assert_eq!(
        database.texts("root", "SELECT b FROM t WHERE id = 3"),
        ["1"]
    );
    let params = [
        types::value::Value::BigInt(5),
        types::value::Value::BigInt(2),
    ];
    let update = "UPDATE t SET b = (SELECT max(c) + $1 FROM u) WHERE id = $2";
    database.run_with("root", update, &params).unwrap();
    assert_eq!(
        database.texts("root", "SELECT b FROM t WHERE id = 2"),
        ["905"]
    );
}

#[test]
fn a_delete_reads_other_tables() {
    let database = database();
    let delete = "DELETE FROM t USING u WHERE u.t = t.id AND c = 200 RETURNING t.*, u.id AS u";
    assert_eq!(database.texts("root", delete), ["2|y|20|3"]);
    assert_eq!(
        database.done(
            "root",
            "DELETE FROM t AS x USING u AS y, u AS z WHERE y.t = x.id AND z.t = x.id"
        ),
        "Deleted 1 row(s)"
    );
    assert_eq!(
        database.done(
            "root",
            "DELETE FROM u x WHERE NOT EXISTS (SELECT 1 FROM t WHERE t.id = x.t)"
        ),
        "Deleted 4 row(s)"
    );
    assert_eq!(database.texts("root", "SELECT id FROM t"), ["3"]);
}

#[test]
fn an_alias_hides_the_name_of_the_table() {
    let database = database();
    let texts = |text: &str| database.texts("root", text);
    assert_eq!(
        texts("UPDATE t AS x SET b = x.b + 1 WHERE x.id = 1 RETURNING x.*, x.b AS now"),
        ["1|x|11|11"]
    );
    assert_eq!(
        texts("UPDATE demo.t SET b = 5 WHERE t.id = 1 RETURNING t.*"),
        ["1|x|5"]
    );
    assert_eq!(
        texts("DELETE FROM t x WHERE x.a = 'x' RETURNING x.id"),
        ["1"]
    );
    for (statement, part) in [
        (
            "UPDATE t x SET b = t.b",
            "invalid reference to FROM-clause entry for table \"t\"",
        ),
        (
            "DELETE FROM t x WHERE t.id = 1",
            "invalid reference to FROM-clause entry for table \"t\"",
        ),
        ("UPDATE t SET b = 1 FROM u WHERE nope = 1", "nope"),
        ("UPDATE t SET id = u.id FROM u WHERE id = 1", "ambiguous"),
        (
            "UPDATE t SET b = row_number() OVER () FROM u",
            "window functions are not allowed",
        ),
        (
            "DELETE FROM t USING u RETURNING w.*",
            "missing FROM-clause entry for table \"w\"",
        ),
        (
            "UPDATE t SET b = 1 FROM u JOIN t ON true",
            "table name \"t\" specified more than once",
        ),
        (
            "UPDATE t SET b = u.c FROM nope AS u",
            "relation \"nope\" does not exist",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
}

#[test]
fn users_join_only_what_they_may_read() {
    let database = database();
    for text in [
        "GRANT SELECT ON t, u TO PUBLIC",
        "CREATE USER TABLE own (id INT PRIMARY KEY, a INT)",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (access_level = 'PRIVATE')",
        "CREATE USER worker WITH PASSWORD 'password' ROLE 'service'",
    ] {
        database.ok("root", text);
    }
    for user in ["ann", "bob"] {
        database.ok(user, "INSERT INTO own VALUES (1, 1), (2, 2)");
    }
    database.ok(
        "ann",
        "UPDATE own SET a = c FROM u WHERE u.t = own.id AND c = 200",
    );
    assert_eq!(database.texts("ann", "SELECT a FROM own"), ["1", "200"]);
    assert_eq!(database.texts("bob", "SELECT a FROM own"), ["1", "2"]);
    let error = database.refused("ann", "UPDATE own SET a = 1 FROM secret");
    assert_error(
        &error,
        ErrorCode::PermissionDenied,
        "permission denied for table secret",
    );
    let as_ann = "EXECUTE AS USER 'ann' (DELETE FROM own USING secret)";
    let error = database.run("worker", as_ann).unwrap_err();
    assert_error(&error, ErrorCode::PermissionDenied, "table secret");
    assert_eq!(
        database.texts("root", "EXPLAIN UPDATE t SET b = c FROM u WHERE u.t = t.id")[0],
        "write|UPDATE: demo.t"
    );
}

#[test]
fn internal_names_of_columns_are_hidden() {
    let database = database();
    let update = "UPDATE t SET a = 'q' FROM (SELECT 1, 2) v WHERE id = 3 RETURNING *";
    let rows = rows_of(database.ok("root", update));
    let names: Vec<&str> = rows.columns.iter().map(|c| c.name.as_str()).collect();
    assert_eq!(names, ["id", "a", "b", "?column?", "?column?"]);
    let plan = "EXPLAIN UPDATE t SET b = (SELECT max(c) FROM u) FROM u WHERE u.t = t.id";
    let plan = database.texts("root", plan).join("\n");
    assert!(!plan.contains(['?', '\u{2063}']), "{plan}");
    database.ok("root", "CREATE TABLE no_key (a INT)");
    for statement in [
        "UPDATE no_key SET a = nothing FROM u",
        "MERGE INTO no_key USING u ON nothing = a WHEN MATCHED THEN DELETE",
    ] {
        let error = database.refused("root", statement);
        assert_error(&error, ErrorCode::InvalidSql, "\"nothing\" does not exist");
        let is_hidden = |c: char| c.is_control() || c == '\u{2063}';
        assert!(!error.message.contains(is_hidden), "{error:?}");
    }
}

#[test]
fn constraints_apply_to_joined_changes() {
    let database = database();
    for text in [
        "CREATE TABLE child (id INT PRIMARY KEY, t INT REFERENCES t ON DELETE CASCADE)",
        "CREATE TABLE sums (id INT PRIMARY KEY, n INT CHECK (n < 500),
         double INT GENERATED ALWAYS AS (n * 2) STORED)",
        "INSERT INTO child VALUES (1, 1), (2, 2)",
        "INSERT INTO sums (id, n) VALUES (1, 1), (2, 2)",
        "UPDATE sums SET n = c FROM u WHERE u.t = sums.id",
        "DELETE FROM t USING u WHERE u.t = t.id AND c = 200",
    ] {
        database.ok("root", text);
    }
    assert_eq!(database.texts("root", "SELECT id FROM child"), ["1"]);
    assert_eq!(
        database.texts("root", "SELECT * FROM sums"),
        ["1|100|200", "2|200|400"]
    );
    for (statement, part) in [
        (
            "UPDATE sums SET n = c * 10 FROM u",
            "violates check constraint",
        ),
        (
            "UPDATE child SET t = 9 FROM u",
            "violates foreign key constraint",
        ),
        (
            "UPDATE sums SET double = 9 FROM u",
            "can only be updated to DEFAULT",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
}
