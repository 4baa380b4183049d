//! Tests the results of views, the permission to read them, and objects that depend on each other.

use sql_catalog::session::Session;
use storage::Engine;
use types::ErrorCode;
use types::schema::Role;

use crate::plan::tests::fixture::{Database, NOW, assert_error, block_on, rows_of};

fn database() -> Database {
    Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE NAMESPACE other",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b INT)",
        "INSERT INTO t VALUES (1, 'x', 10), (2, 'y', 20), (3, 'x', 30)",
        "CREATE VIEW v AS SELECT a, sum(b) AS total FROM t GROUP BY a",
    ])
}

#[test]
fn a_view_returns_the_result_of_its_query() {
    let database = database();
    let texts = |text: &str| database.texts("root", text);
    assert_eq!(texts("SELECT * FROM v ORDER BY a"), ["x|40", "y|20"]);
    assert_eq!(texts("SELECT v.total FROM demo.v WHERE v.a = 'x'"), ["40"]);
    assert_eq!(
        texts("SELECT t.id, w.total FROM t JOIN v AS w USING (a) ORDER BY id"),
        ["1|40", "2|20", "3|40"]
    );
    assert_eq!(
        texts("SELECT id FROM t WHERE b = (SELECT total FROM v WHERE v.a = t.a)"),
        ["2"]
    );
    assert_eq!(
        texts("SELECT id FROM t WHERE EXISTS (SELECT 1 FROM v WHERE v.a = t.a AND total > 30)"),
        ["1", "3"]
    );
    // Views can read other views, and a query can use the same view twice.
    database.ok("root", "CREATE VIEW w (c) AS SELECT total + 1, a FROM v");
    assert_eq!(
        texts("SELECT x.c, y.a FROM w x, w y WHERE x.c = y.c ORDER BY 1"),
        ["21|y", "41|x"]
    );
    database.ok("root", "INSERT INTO t SELECT c, a, 0 FROM w");
    assert_eq!(texts("SELECT count(*) FROM t"), ["5"]);
    database.ok(
        "root",
        "UPDATE t SET b = 1 WHERE b IN (SELECT total FROM v)",
    );
    database.ok("root", "DELETE FROM t WHERE id IN (SELECT c FROM w)");
    // Expressions in a view have the same meaning as in PostgreSQL.
    database.ok(
        "root",
        "CREATE VIEW e AS WITH RECURSIVE n AS (SELECT 1 AS i UNION ALL SELECT i + 1 FROM n
         WHERE i < 3) SELECT i / 2 AS half, i::TEXT || '!' AS text, 1.5 AS number FROM n",
    );
    assert_eq!(
        texts("SELECT * FROM e ORDER BY text"),
        ["0|1!|1.5", "1|2!|1.5", "1|3!|1.5"]
    );
    assert_eq!(
        texts(
            "WITH RECURSIVE r AS (SELECT 1 AS i UNION ALL SELECT r.i + 1 FROM r JOIN e ON
               e.text = r.i::TEXT || '!') SELECT max(i) FROM r"
        ),
        ["4"]
    );
}

#[test]
fn names_in_a_view_keep_their_meaning() {
    let database = database();
    database.ok("root", "CREATE VIEW other.all_of_t AS SELECT * FROM t");
    database.ok("root", "CREATE TABLE other.t (id TEXT PRIMARY KEY)");
    let in_other = Session {
        namespace: Some("other"),
        ..Session::new("root", Role::System, NOW)
    };
    let statement = sql_syntax::parse("SELECT * FROM all_of_t WHERE id = 1")
        .unwrap()
        .remove(0);
    let read = database.storage.snapshot();
    let answer = database.planner.read(read, &statement, &in_other, &[]);
    let rows = rows_of(block_on(answer).unwrap());
    assert_eq!(rows.rows.len(), 1);
    let texts = |text: &str| database.texts("root", text);
    // A WITH query with the name of a table does not change what the view reads.
    assert_eq!(
        texts("WITH t AS (SELECT 7 AS id) SELECT a.id, t.id FROM other.all_of_t a, t"),
        ["1|7", "2|7", "3|7"]
    );
    // The view does not get columns that are added later. A column that is renamed in the table
    // keeps its name in the view.
    database.ok("root", "ALTER TABLE t ADD COLUMN c INT DEFAULT 5");
    database.ok("root", "ALTER TABLE t RENAME b TO renamed");
    let id_1 = "SELECT * FROM other.all_of_t WHERE b = 10";
    assert_eq!(texts(id_1), ["1|x|10"]);
    assert_eq!(texts("SELECT total FROM v WHERE a = 'y'"), ["20"]);
    assert_eq!(
        texts(
            "SELECT column_name, data_type, is_nullable FROM system.columns
               WHERE table_name = 'all_of_t'"
        ),
        ["id|INT|true", "a|TEXT|true", "b|INT|true"]
    );
    assert_eq!(texts("DESCRIBE v")[1], "total|BIGINT|true|false|");
}

#[test]
fn a_view_shows_only_rows_that_the_user_may_read() {
    let database = database();
    for text in [
        "GRANT SELECT ON t TO PUBLIC",
        "CREATE USER TABLE own (id INT PRIMARY KEY, a TEXT)",
        "CREATE TABLE secret (id INT PRIMARY KEY) WITH (access_level = 'PRIVATE')",
        "CREATE VIEW mine AS SELECT * FROM own",
        "CREATE VIEW hidden AS SELECT id FROM secret",
        "CREATE VIEW jobs AS SELECT job_id FROM system.jobs",
        "INSERT INTO secret VALUES (1)",
        "CREATE USER worker WITH PASSWORD 'password' ROLE 'service'",
    ] {
        database.ok("root", text);
    }
    for (user, id) in [("ann", 1), ("bob", 2)] {
        database.ok(user, &format!("INSERT INTO own VALUES ({id}, '{user}')"));
        assert_eq!(database.texts(user, "SELECT a FROM mine"), [user]);
        for view in ["hidden", "jobs"] {
            let error = database.refused(user, &format!("SELECT * FROM {view}"));
            assert_error(
                &error,
                ErrorCode::PermissionDenied,
                "permission denied for table",
            );
        }
    }
    let listed = "SELECT table_name, table_type FROM system.tables WHERE table_type = 'VIEW'
                  ORDER BY table_name";
    assert_eq!(database.texts("ann", listed), ["mine|VIEW", "v|VIEW"]);
    assert_eq!(
        database.texts("worker", listed),
        ["hidden|VIEW", "mine|VIEW", "v|VIEW"]
    );
    assert_eq!(database.texts("root", listed).len(), 4);
    assert_eq!(
        database.texts("ann", "SELECT view_name, definition FROM system.views"),
        [
            "v|SELECT a, sum(b) AS total FROM t GROUP BY a",
            "mine|SELECT * FROM own"
        ]
    );
    // Through views too, EXECUTE AS USER can read only what its user may read.
    let as_ann = |view: &str| format!("EXECUTE AS USER 'ann' (SELECT * FROM {view})");
    assert_eq!(database.texts("worker", &as_ann("mine")), ["1|ann"]);
    let error = database.run("worker", &as_ann("hidden")).unwrap_err();
    assert_error(&error, ErrorCode::PermissionDenied, "reading requires");
    // DROP USER deletes the user's rows. It must skip views, which have none.
    database.ok("root", "CREATE USER ann WITH PASSWORD 'password'");
    database.ok("root", "DROP USER ann");
    assert_eq!(database.texts("ann", "SELECT * FROM mine").len(), 0);
}

#[test]
fn objects_that_a_view_reads_can_only_be_dropped_with_it() {
    let database = database();
    database.ok("root", "CREATE VIEW other.w AS SELECT total FROM v");
    for (statement, part) in [
        (
            "DROP TABLE t",
            "cannot drop table demo.t because other objects depend on it: view demo.v depends",
        ),
        (
            "DROP VIEW v",
            "cannot drop view demo.v because other objects depend on it: view other.w depends",
        ),
        (
            "ALTER TABLE t DROP COLUMN b",
            "cannot drop column b of table demo.t because other objects depend on it",
        ),
        ("DROP TABLE v", "\"v\" is not a table"),
        ("DROP VIEW t", "\"t\" is not a view"),
        ("DROP VIEW nope", "view \"nope\" does not exist"),
        (
            "INSERT INTO v VALUES ('z', 1)",
            "cannot insert into view \"v\"",
        ),
        ("UPDATE v SET a = 'z'", "cannot update view \"v\""),
        ("DELETE FROM v", "cannot delete from view \"v\""),
        ("ALTER TABLE v ADD c INT", "\"v\" is not a table"),
        ("CREATE INDEX i ON v (a)", "\"v\" is not a table"),
        (
            "CREATE TABLE v (id INT PRIMARY KEY)",
            "relation \"v\" already exists",
        ),
        ("CREATE VIEW t AS SELECT 1", "relation \"t\" already exists"),
        (
            "CREATE OR REPLACE VIEW t AS SELECT 1",
            "\"t\" is not a view",
        ),
        (
            "CREATE VIEW n AS SELECT * FROM nope",
            "relation \"nope\" does not exist",
        ),
        (
            "CREATE VIEW n AS SELECT id, id FROM t",
            "column \"id\" specified more than once",
        ),
        (
            "CREATE VIEW n (a, b) AS SELECT 1",
            "specifies more column names than columns",
        ),
        ("CREATE VIEW n AS SELECT $1", "there is no parameter $1"),
    ] {
        let error = database.refused("root", statement);
        assert!(error.message.contains(part), "{statement}: {error}");
    }
    let error = database.refused("ann", "CREATE VIEW n AS SELECT 1");
    assert_error(&error, ErrorCode::PermissionDenied, "requires role dba");
    let skipped = "CREATE VIEW IF NOT EXISTS v AS SELECT 1";
    assert!(
        database
            .done("root", skipped)
            .ends_with("already exists, skipping")
    );
    database.ok("root", "ALTER TABLE t DROP COLUMN b CASCADE");
    let all = "SELECT table_name FROM system.tables";
    assert_eq!(database.texts("root", all), ["t"]);
    // The name of a table in an expression stands for all of its columns.
    database.ok("root", "CREATE VIEW w AS SELECT to_jsonb(t) AS doc FROM t");
    let error = database.refused("root", "ALTER TABLE t DROP COLUMN a");
    assert!(error.message.contains("view demo.w depends"), "{error}");
    database.ok("root", "CREATE VIEW v AS SELECT a FROM t");
}

#[test]
fn views_are_dropped_with_their_tables_and_namespaces() {
    let database = database();
    let everything = Database::everything;
    database.ok("root", "CREATE VIEW other.w AS SELECT total FROM v");
    let error = database.refused("root", "DROP NAMESPACE demo");
    assert!(error.message.contains("2 table(s)"), "{error}");
    database.ok("root", "DROP NAMESPACE demo CASCADE");
    assert_eq!(
        database.texts("root", "SELECT count(*) FROM system.tables"),
        ["0"]
    );
    database.ok(
        "root",
        "CREATE NAMESPACE demo; CREATE TABLE t (id INT PRIMARY KEY)",
    );
    let before = everything(&database).len();
    database.ok(
        "root",
        "CREATE VIEW a AS SELECT id FROM t; CREATE VIEW b AS SELECT id FROM a",
    );
    assert_eq!(
        database.done("root", "DROP VIEW IF EXISTS a, nope, a CASCADE"),
        "View demo.a dropped; view \"nope\" does not exist, skipping"
    );
    // Old definitions of views remain stored, like those of tables.
    assert_eq!(everything(&database).len(), before + 2);
    // A plan to drop a table is rejected if a view of the table was created in the meantime.
    let drop = database.plan("root", "DROP TABLE t").unwrap();
    database.ok("root", "CREATE VIEW a AS SELECT id FROM t");
    let missed = database.apply(&drop.expectations, &drop.commands);
    assert!(missed.is_err(), "the table was dropped without its view");
}

#[test]
fn a_replaced_view_keeps_its_columns() {
    let database = database();
    database.ok("root", "CREATE VIEW w AS SELECT * FROM v");
    for (query, part) in [
        ("SELECT a FROM t", "cannot drop columns from view"),
        (
            "SELECT a, b FROM t",
            "cannot change name of view column \"total\" to \"b\"",
        ),
        (
            "SELECT a, b AS total FROM t",
            "cannot change data type of view column \"total\" from bigint to integer",
        ),
        (
            "SELECT a, total FROM w",
            "infinite recursion detected in rules for relation \"v\"",
        ),
        (
            "SELECT a, total FROM v",
            "infinite recursion detected in rules for relation \"v\"",
        ),
    ] {
        let error = database.refused("root", &format!("CREATE OR REPLACE VIEW v AS {query}"));
        assert!(error.message.contains(part), "{query}: {error}");
    }
    database.ok(
        "root",
        "CREATE OR REPLACE VIEW v AS SELECT a, max(b)::BIGINT AS total, min(id) AS id FROM t
         GROUP BY a",
    );
    let texts = |text: &str| database.texts("root", text);
    assert_eq!(texts("SELECT * FROM v WHERE a = 'x'"), ["x|30|1"]);
    assert_eq!(texts("SELECT * FROM w WHERE a = 'x'"), ["x|30"]);
    assert_eq!(
        texts("SELECT w.*, v.id FROM v JOIN w ON w.a = v.a ORDER BY id"),
        ["x|30|1", "y|20|2"]
    );
}

#[test]
fn the_nesting_and_size_of_views_are_limited() {
    // Planning needs the stack that the server's threads have.
    let test = std::thread::Builder::new().stack_size(256 << 20);
    let test = test.spawn(|| {
        let database = database();
        database.ok("root", "CREATE VIEW v1 AS SELECT id FROM t");
        for at in 2..=16 {
            let view = format!("CREATE VIEW v{at} AS SELECT id FROM v{}", at - 1);
            database.ok("root", &view);
        }
        assert_eq!(database.texts("root", "SELECT count(*) FROM v16"), ["3"]);
        database.ok("root", "CREATE VIEW bottom AS SELECT id FROM t");
        for deeper in [
            "CREATE VIEW v17 AS SELECT id FROM v16",
            "CREATE OR REPLACE VIEW v1 AS SELECT id FROM bottom",
        ] {
            let error = database.refused("root", deeper);
            assert_error(&error, ErrorCode::SqlExecutionError, "more than 16 levels");
        }
        let same = "CREATE OR REPLACE VIEW v1 AS SELECT id FROM t WHERE id > 0";
        database.ok("root", same);
        let times = |count: usize, view: &str| {
            vec![format!("SELECT id FROM {view}"); count].join(" UNION ALL ")
        };
        database.ok("root", &format!("CREATE VIEW w1 AS {}", times(10, "t")));
        database.ok("root", &format!("CREATE VIEW w2 AS {}", times(10, "w1")));
        assert_eq!(database.texts("root", "SELECT count(*) FROM w2"), ["300"]);
        let error = database.refused("root", &times(11, "w2"));
        assert_error(
            &error,
            ErrorCode::SqlExecutionError,
            "more than 1000 tables",
        );
    });
    test.unwrap().join().unwrap();
}

#[test]
fn the_text_of_a_view_is_kept() {
    let statement = "CREATE VIEW é AS /* ö */\n SELECT 'ü;' AS \"ß\", CURRENT_USER() AS u -- x\n; ";
    let statement = sql_syntax::parse(statement).unwrap().remove(0);
    let sql_syntax::statement::Statement::CreateView(create) = statement else {
        panic!("{statement:?}");
    };
    assert_eq!(
        create.text,
        "SELECT 'ü;' AS \"ß\", CURRENT_USER() AS u -- x"
    );
    assert_eq!(
        sql_syntax::parse::query(&create.text).unwrap(),
        create.query
    );
}
