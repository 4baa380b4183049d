//! Tests MERGE. The expected results are those of PostgreSQL.

use types::ErrorCode;

use crate::plan::tests::fixture::{Database, assert_error};

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT DEFAULT 'new', b INT)",
        "CREATE TABLE u (id INT PRIMARY KEY, c INT)",
        "INSERT INTO t VALUES (1, 'x', 10), (2, 'y', 20), (3, 'z', 30)",
        "INSERT INTO u VALUES (2, 5), (3, -1), (4, 7), (5, -9)",
    ])
}

#[test]
fn the_first_clause_that_applies_is_used() {
    let database = database();
    for text in [
        "CREATE TOPIC e",
        "ALTER TOPIC e ADD SOURCE t ON INSERT",
        "ALTER TOPIC e ADD SOURCE t ON UPDATE",
        "ALTER TOPIC e ADD SOURCE t ON DELETE",
    ] {
        database.ok("root", text);
    }
    let merge = "MERGE INTO t AS x USING u AS s ON x.id = s.id
                 WHEN MATCHED AND c < 0 THEN DELETE
                 WHEN MATCHED THEN UPDATE SET b = x.b + s.c, a = DEFAULT
                 WHEN NOT MATCHED AND s.c < 0 THEN DO NOTHING
                 WHEN NOT MATCHED THEN INSERT (id, b) VALUES (s.id, c * 2)";
    assert_eq!(database.done("root", merge), "Merged 3 row(s)");
    assert_eq!(
        database.texts("root", "SELECT * FROM t"),
        ["1|x|10", "2|new|25", "4|new|14"]
    );
    let mut told = database.event_keys();
    told.sort();
    assert_eq!(told, ["delete 3", "insert 4", "update 2"]);
}

#[test]
fn a_query_or_values_can_be_the_source() {
    let database = database();
    let params = [types::value::Value::BigInt(9)];
    let merge = "MERGE INTO demo.t USING (VALUES (3, 'q'), ($1, 'r')) AS s (id, v) ON t.id = s.id
                 WHEN MATCHED THEN UPDATE SET a = v WHEN NOT MATCHED THEN INSERT VALUES (s.id, v)";
    database.run_with("root", merge, &params).unwrap();
    assert_eq!(
        database.texts("root", "SELECT id, a, b FROM t WHERE id > 2"),
        ["3|q|30", "9|r|"]
    );
    let merge = "MERGE INTO t USING (SELECT max(id) + 1 AS id FROM t) s ON false
                 WHEN NOT MATCHED THEN INSERT (id, a) VALUES (id, DEFAULT)";
    assert_eq!(database.done("root", merge), "Merged 1 row(s)");
    assert_eq!(
        database.texts("root", "SELECT a FROM t WHERE id = 10"),
        ["new"]
    );
    let merge = "MERGE INTO t USING u ON t.id = u.id WHEN MATCHED THEN DO NOTHING";
    assert_eq!(database.done("root", merge), "Merged 0 row(s)");
}

#[test]
fn invalid_merges_are_refused() {
    let database = database();
    database.ok("root", "CREATE VIEW v AS SELECT 1 AS id");
    for (statement, part) in [
        (
            "MERGE INTO t USING u ON t.id = 1 WHEN MATCHED THEN UPDATE SET b = c",
            "MERGE command cannot affect row a second time",
        ),
        (
            "MERGE INTO t USING u ON t.id = u.id WHEN NOT MATCHED THEN INSERT (id, b) VALUES (1, t.b)",
            "column t.b does not exist",
        ),
        (
            "MERGE INTO t USING u ON t.id = u.id WHEN MATCHED AND c THEN DELETE",
            "argument of WHEN must be type boolean, not type integer",
        ),
        (
            "MERGE INTO t USING u ON t.id = u.id + 100 WHEN NOT MATCHED THEN INSERT (id) VALUES (1)",
            "duplicate key value violates unique constraint \"t_pkey\"",
        ),
        (
            "MERGE INTO t USING u ON true WHEN NOT MATCHED THEN INSERT VALUES (1, 'a', 1, 1)",
            "INSERT has more expressions than target columns",
        ),
        (
            "MERGE INTO v USING u ON true WHEN MATCHED THEN DELETE",
            "cannot execute MERGE on view \"v\"",
        ),
        (
            "MERGE INTO t USING nope ON true WHEN MATCHED THEN DELETE",
            "\"nope\" does not exist",
        ),
        (
            "MERGE INTO t USING u ON true WHEN MATCHED THEN DELETE WHEN MATCHED THEN DO NOTHING",
            "unreachable WHEN clause specified after unconditional WHEN clause",
        ),
        (
            "MERGE INTO t USING u ON true WHEN NOT MATCHED BY SOURCE THEN DELETE",
            "not supported",
        ),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    let merge = "MERGE INTO t USING u ON t.id = u.id WHEN MATCHED THEN DELETE";
    let error = database.refused("ann", merge);
    assert_error(
        &error,
        ErrorCode::PermissionDenied,
        "permission denied for table t",
    );
}
