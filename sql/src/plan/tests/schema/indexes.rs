//! Tests indexes with expressions, with a sort order and with a condition.

use storage::keys::Kind;
use storage::keys::encoding::put_value;
use types::ErrorCode;
use types::command::{Change, CommandKind, Write};
use types::limits::ROWS_AT_ONCE_MAX;
use types::value::Value;

use crate::plan::tests::fixture::{Database, assert_error};

/// Returns a database in which `t` has rows with equal values and with NULL.
fn filled() -> Database {
    let database = Database::new();
    database.ok("root", "CREATE NAMESPACE demo");
    database.ok(
        "root",
        "CREATE TABLE t (id INT PRIMARY KEY, a TEXT, b INT, c INT)",
    );
    let rows: Vec<String> = (0..60).map(|id| row(id, id)).collect();
    database.ok("root", &format!("INSERT INTO t VALUES {}", rows.join(", ")));
    database
}

fn row(id: usize, seed: usize) -> String {
    let a = ["V0", "v1", "V1", "v2", "w"][seed % 5];
    let b = match seed % 7 {
        0 => "NULL".to_owned(),
        _ => (seed % 10).to_string(),
    };
    format!("({id}, '{a}', {b}, {})", seed % 3)
}

fn plan(database: &Database, query: &str) -> String {
    database
        .texts("root", &format!("EXPLAIN {query}"))
        .join(" ")
}

#[test]
fn queries_use_indexes_and_return_the_same_rows() {
    for (index, query, is_used) in [
        ("(b)", "WHERE b = 3 ORDER BY id", true),
        ("(b)", "WHERE b > 7 ORDER BY id", true),
        ("(b)", "WHERE b = ANY ('{3,-1}'::int[]) ORDER BY id", true),
        // `pg_dump` spells indexes in this way.
        (
            "(lower((a)::text))",
            "WHERE lower(a) = 'v1' ORDER BY id",
            true,
        ),
        ("(b)", "ORDER BY b, id LIMIT 57", true),
        ("(b)", "ORDER BY b NULLS FIRST, id LIMIT 9", true),
        ("(b)", "ORDER BY b DESC, id DESC LIMIT 57", true),
        ("(b)", "ORDER BY b DESC, id LIMIT 9", true),
        ("(b)", "ORDER BY c, b, id LIMIT 9", false),
        ("(b)", "ORDER BY b, id", false),
        ("(b)", "WHERE b IS NOT NULL ORDER BY b, id LIMIT 9", true),
        (
            "(b)",
            "WHERE b >= 4 ORDER BY b DESC, id DESC LIMIT 9 OFFSET 2",
            true,
        ),
        ("(b DESC)", "WHERE b < 3 ORDER BY id", true),
        ("(b DESC)", "ORDER BY b DESC, id LIMIT 57", true),
        (
            "(b DESC NULLS LAST, c)",
            "ORDER BY b DESC NULLS LAST, c, id LIMIT 20",
            true,
        ),
        (
            "(b DESC, c)",
            "WHERE b IN (2, 8) AND c = 1 ORDER BY id",
            true,
        ),
        (
            "(a, b)",
            "WHERE a = 'v1' ORDER BY b DESC, id DESC LIMIT 4",
            true,
        ),
        (
            "(a, b)",
            "WHERE a = 'v1' AND b > 2 ORDER BY b, id LIMIT 4",
            true,
        ),
        (
            "(a, b)",
            "WHERE a = 'v1' AND c = 1 ORDER BY b, id LIMIT 4",
            true,
        ),
        ("(lower(a))", "WHERE lower(a) = 'v1' ORDER BY id", true),
        (
            "(lower(a))",
            "WHERE LOWER(t.a) IN ('v0', 'w') ORDER BY id",
            true,
        ),
        ("(lower(a))", "WHERE upper(a) = 'V1' ORDER BY id", false),
        ("(lower(a), b)", "ORDER BY lower(a), b, id LIMIT 13", true),
        ("((b + c))", "WHERE b + c = 4 ORDER BY id", true),
        ("(b) WHERE c = 1", "WHERE b = 3 AND c = 1 ORDER BY id", true),
        ("(b) WHERE c = 1", "WHERE b = 3 ORDER BY id", false),
        (
            "(b) WHERE c = 1",
            "WHERE c = 1 ORDER BY b, id LIMIT 9",
            true,
        ),
        ("(b) WHERE c > 0", "WHERE b = 3 AND c = 2 ORDER BY id", true),
        (
            "(c) WHERE b IS NOT NULL",
            "WHERE c = 1 AND b < 5 ORDER BY id",
            true,
        ),
    ] {
        let database = filled();
        let query = format!("SELECT id, a, b, c FROM t {query}");
        let expected = database.texts("root", &query);
        assert!(!expected.is_empty(), "{query}");
        database.ok("root", &format!("CREATE INDEX i ON t {index}"));
        assert_eq!(database.texts("root", &query), expected, "{index}: {query}");
        let plan = plan(&database, &query);
        assert_eq!(plan.contains("index=i,"), is_used, "{index}: {plan}");
    }
}

#[test]
fn a_nan_with_any_bits_is_the_largest_number() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE f (id INT PRIMARY KEY, x FLOAT8)",
    ]);
    let nan = Value::Double(f64::from_bits(0xfff8_0000_0000_0001));
    let insert = "INSERT INTO f VALUES (1, 1), (2, $1), (3, 'NaN')";
    database.run_with("root", insert, &[nan]).unwrap();
    let query = "SELECT id FROM f WHERE x > 0 ORDER BY x, id LIMIT 2";
    assert_eq!(database.texts("root", query), ["1", "2"]);
    database.ok("root", "CREATE INDEX ON f (x)");
    assert_eq!(database.texts("root", query), ["1", "2"]);
}

#[test]
fn a_limited_query_does_not_sort() {
    let database = filled();
    database.ok("root", "CREATE INDEX i ON t (a, b DESC)");
    for query in [
        "SELECT id FROM t WHERE a = 'v1' ORDER BY b DESC LIMIT 3",
        "SELECT x.c FROM (SELECT a AS k, b AS v, c FROM t) x WHERE x.k = 'v1' ORDER BY x.v DESC \
         LIMIT 3",
        "SELECT id FROM t ORDER BY id DESC LIMIT 3",
    ] {
        let plan = plan(&database, query);
        let physical = plan.split_once("physical_plan").expect("a plan").1;
        assert!(!physical.contains("Sort"), "{plan}");
    }
}

/// Asserts that the index finds the rows that a scan finds, and that it has no other entries.
fn assert_complete(database: &Database) {
    for a in ["v0", "v1", "v2", "w"] {
        let query = |value: &str, c: &str| {
            format!("SELECT id, b FROM t WHERE {value} = '{a}' AND {c} > 0 ORDER BY id")
        };
        let by_index = query("lower(a)", "c");
        let by_scan = query("concat(lower(a), '')", "c + 0");
        assert!(plan(database, &by_index).contains("index=i,"), "{by_index}");
        assert!(!plan(database, &by_scan).contains("index=i,"), "{by_scan}");
        let found = |sql: &str| database.texts("root", sql);
        assert_eq!(found(&by_index), found(&by_scan), "{a}");
    }
    let count = database.texts("root", "SELECT count(*) FROM t WHERE c > 0");
    let entries = database.under(&Kind::Index.prefix()).len();
    assert_eq!(count, [entries.to_string()]);
}

#[test]
fn every_write_maintains_an_index() {
    let database = filled();
    database.ok("root", "CREATE INDEX i ON t (lower(a), b DESC) WHERE c > 0");
    assert_complete(&database);
    for write in [
        "INSERT INTO t VALUES (100, 'W', 1, 1), (101, 'v1', 1, 0), (102, NULL, 1, 2)",
        "UPDATE t SET c = c - 1 WHERE id < 20",
        "UPDATE t SET a = upper(a), b = b + 1 WHERE id % 2 = 0",
        "UPDATE t SET id = id + 1000 WHERE id < 5",
        "UPDATE t SET a = u.a FROM t u WHERE u.id = t.id + 1",
        "INSERT INTO t VALUES (7, 'v2', 1, 1), (8, 'v2', 1, 0) \
         ON CONFLICT (id) DO UPDATE SET a = excluded.a, c = excluded.c",
        "MERGE INTO t USING (VALUES (9, 'W'), (200, 'v0')) AS s (id, a) ON t.id = s.id \
         WHEN MATCHED THEN UPDATE SET a = s.a, c = 1 \
         WHEN NOT MATCHED THEN INSERT (id, a, c) VALUES (s.id, s.a, 2)",
        "DELETE FROM t WHERE b = 3",
        "BEGIN; DELETE FROM t WHERE id = 11; INSERT INTO t VALUES (11, 'w', 1, 1); COMMIT",
        "ALTER TABLE t RENAME a TO e; ALTER TABLE t RENAME e TO a",
        "ALTER TABLE t ALTER b TYPE BIGINT",
        "ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME TO t",
    ] {
        database.ok("root", write);
        assert_complete(&database);
    }
    database.ok("root", "ALTER TABLE t DROP COLUMN a");
    assert!(database.under(&Kind::Index.prefix()).is_empty());
    assert!(database.under(&Kind::IndexName.prefix()).is_empty());
}

#[test]
fn a_unique_index_can_have_expressions_and_a_condition() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE users (id INT PRIMARY KEY, email TEXT, gone BOOLEAN, n INT DEFAULT 1)",
        "CREATE UNIQUE INDEX ON users (lower(email)) WHERE NOT gone",
        "INSERT INTO users (id, email, gone) VALUES (1, 'Ann@x', false), (2, 'ann@X', true), \
         (3, 'ANN@x', true)",
    ]);
    for write in [
        "INSERT INTO users (id, email, gone) VALUES (4, 'ANN@X', false)",
        "UPDATE users SET gone = false WHERE id = 2",
    ] {
        let error = database.refused("root", write);
        assert_eq!(error.code, ErrorCode::UniqueViolation);
        let key = "\"users_lower_idx\": Key (lower(email))=(ann@x) already exists";
        assert!(error.message.contains(key), "{error:?}");
    }
    let upsert = |target: &str, gone: bool| {
        format!(
            "INSERT INTO users (id, email, gone) VALUES (5, 'aNN@x', {gone}) \
             ON CONFLICT {target} DO UPDATE SET n = users.n + 1"
        )
    };
    database.ok("root", &upsert("(lower(email)) WHERE NOT gone", false));
    database.ok(
        "root",
        &upsert("(LOWER(email)) WHERE gone = false AND id > 0", false),
    );
    assert_eq!(
        database.texts("root", "SELECT id, n FROM users ORDER BY id"),
        ["1|3", "2|1", "3|1"]
    );
    // The index does not contain this row, so the row conflicts with no other.
    database.ok("root", &upsert("(lower(email)) WHERE NOT gone", true));
    for target in [
        "(lower(email))",
        "(email) WHERE NOT gone",
        "(lower(email)) WHERE gone",
        "(lower(email), n) WHERE NOT gone",
    ] {
        let error = database.refused("root", &upsert(target, false));
        assert_error(
            &error,
            ErrorCode::InvalidSql,
            "no unique or exclusion constraint",
        );
    }
    let shown = "SELECT constraint_name FROM system.constraints WHERE table_name = 'users'";
    assert_eq!(database.texts("root", shown), ["users_pkey"]);
}

#[test]
fn a_job_builds_an_index_with_a_condition() {
    let database = filled();
    let rows: Vec<String> = (100..ROWS_AT_ONCE_MAX + 200)
        .map(|id| row(id, id))
        .collect();
    database.ok("root", &format!("INSERT INTO t VALUES {}", rows.join(", ")));
    let create = "CREATE INDEX i ON t (lower(a), b DESC) WHERE c > 0";
    let planned = database.plan("root", create).unwrap();
    database
        .apply(&planned.expectations, &planned.commands)
        .unwrap();
    let job = planned.job.expect("a job");
    let first = database.plan_job(job).expect("the job runs").plan;
    // The row changes between the planning and the application of the step.
    database.ok("root", "UPDATE t SET a = 'w', c = 2 WHERE id < 30");
    database.ok("root", "DELETE FROM t WHERE id = 31");
    database
        .apply(&first.expectations, &first.commands)
        .unwrap();
    database.end_job(job).unwrap();
    assert_complete(&database);
    let shown = database.texts("root", "SELECT statement FROM system.jobs");
    assert_eq!(
        shown,
        ["CREATE INDEX i ON demo.t ((lower(a)), b DESC) WHERE c > 0"]
    );
}

#[test]
fn an_index_of_times_has_the_keys_of_earlier_versions() {
    let database = Database::with(&[
        "CREATE NAMESPACE demo",
        "CREATE TABLE t (id INT PRIMARY KEY, seen TIMESTAMPTZ)",
        "CREATE INDEX i ON t (date_trunc('day', seen))",
        "INSERT INTO t VALUES (1, '2024-02-29 12:00:00+00'), (2, '2024-03-01 12:00:00+00')",
    ]);
    // In earlier versions, this expression returned a TIMESTAMP. The keys must still have that
    // form, so that existing indexes stay valid.
    let mut day = Vec::new();
    put_value(&mut day, &Value::Timestamp(1_709_164_800_000_000));
    let entries = database.under(&Kind::Index.prefix());
    let has_day = |key: &[u8]| key.windows(day.len()).any(|part| part == day);
    assert!(has_day(&entries[0].0), "{entries:?}");
    let query = "SELECT id FROM t WHERE date_trunc('day', seen) = TIMESTAMPTZ '2024-02-29'";
    assert!(plan(&database, query).contains("index=i,"), "{query}");
    assert_eq!(database.texts("root", query), ["1"]);
}

#[test]
fn the_expressions_of_an_index_depend_on_the_row_alone() {
    let database = filled();
    database.ok("root", "ALTER TABLE t ADD COLUMN j JSON");
    database.ok("root", "ALTER TABLE t ADD COLUMN d TIMESTAMPTZ");
    for (index, message) in [
        ("((now()))", "must be immutable"),
        ("((d::text))", "must be immutable"),
        ("(b) WHERE concat(d, '') > ''", "must be immutable"),
        ("(b) WHERE a = current_user", "must be immutable"),
        (
            "((SELECT max(id) FROM t))",
            "cannot use subquery in index expression",
        ),
        (
            "(b) WHERE b IN (SELECT 1)",
            "cannot use subquery in index predicate",
        ),
        ("(b) WHERE b", "argument of WHERE must be type boolean"),
        ("(j)", "cannot be indexed"),
        ("(lower(nothing))", "nothing"),
    ] {
        let error = database.refused("root", &format!("CREATE INDEX i ON t {index}"));
        assert_error(&error, ErrorCode::InvalidSql, message);
    }
    database.ok("root", "CREATE INDEX i ON t ((10 / c)) WHERE c <> 0");
    database.ok("root", "INSERT INTO t VALUES (100, 'x', 1, 0)");
    // A foreign key cannot use an index with a condition, because the index does not contain all
    // rows.
    database.ok("root", "CREATE UNIQUE INDEX once ON t (id, c) WHERE c = 1");
    let child = "CREATE TABLE u (id INT PRIMARY KEY, x INT, y INT, \
                 FOREIGN KEY (x, y) REFERENCES t (id, c))";
    let error = database.refused("root", child);
    assert_error(
        &error,
        ErrorCode::InvalidSql,
        "no unique constraint matching",
    );
}

/// Stores the definition of the first table as a version without this flag would have.
fn remove_flag(database: &Database, flag: &str) {
    let (key, stored) = database.under(&Kind::Table.prefix()).remove(0);
    let stored = String::from_utf8(stored).expect("JSON");
    let older = stored.replace(&format!(",\"{flag}\":true"), "");
    assert_ne!(older, stored);
    let change = Change {
        key: key.into(),
        after: Some(older.into()),
        event: None,
    };
    let write = Write {
        delete_ranges: Vec::new(),
        changes: vec![change],
    };
    let written = database.apply(&[], &[CommandKind::Write(write).into()]);
    written.expect("expects nothing");
}

#[test]
fn an_older_index_keeps_normalizing_the_parts_of_json() {
    let database = filled();
    database.ok("root", "ALTER TABLE t ADD doc JSON");
    database.ok("root", "CREATE UNIQUE INDEX i ON t ((doc -> 'a' ->> 0))");
    remove_flag(&database, "has_written_json");
    database.ok("root", r#"UPDATE t SET doc = '{"a":[[1,2]]}' WHERE id = 7"#);
    let query = "SELECT id FROM t WHERE doc -> 'a' ->> 0 = '[1,2]'";
    assert_eq!(database.texts("root", query), ["7"]);
    let update = r#"UPDATE t SET doc = '{"a":[[1, 2]]}' WHERE id = 8"#;
    let error = database.refused("root", update);
    assert!(error.message.contains("duplicate key"), "{error}");
}

/// An index that an earlier version has created can have other keys: `x::numeric` was a DECIMAL
/// then, intervals were stored as texts, and EXTRACT returned a DOUBLE.
#[test]
fn an_index_with_the_keys_of_another_type_is_not_used() {
    for (expression, equal, flag) in [
        ("id::numeric", "7", "has_numeric"),
        ("id * INTERVAL '1 day'", "'7 days'", "has_interval"),
        (
            "extract(day FROM id * INTERVAL '1 day')",
            "7",
            "has_exact_extract",
        ),
    ] {
        let database = filled();
        let create = format!("CREATE UNIQUE INDEX i ON t (({expression}))");
        database.ok("root", &create);
        let query = format!("SELECT id FROM t WHERE {expression} = {equal}");
        assert_eq!(database.texts("root", &query), ["7"]);
        remove_flag(&database, flag);
        assert_eq!(database.texts("root", &query), ["7"]);
        let insert = "INSERT INTO t VALUES (60, 'a', 1, 1)";
        let error = database.refused("root", insert);
        assert_error(&error, ErrorCode::InvalidSql, "drop it with DROP INDEX");
        database.ok("root", "DROP INDEX i");
        database.ok("root", insert);
    }
}

#[test]
fn reindex_restores_missing_entries_and_removes_stray_ones() {
    let database = filled();
    database.ok(
        "root",
        "CREATE INDEX by_b ON t (b); CREATE UNIQUE INDEX by_a ON t (a, id)",
    );
    let entries = || {
        let all = [Kind::Index, Kind::UniqueIndex].map(|kind| database.under(&kind.prefix()));
        all.concat()
            .into_iter()
            .map(|(key, _)| key)
            .collect::<Vec<_>>()
    };
    let whole = entries();
    assert_eq!(whole.len(), 120);
    let mut draft = crate::plan::draft::Draft::default();
    draft.delete(whole[0].clone());
    draft.delete(whole[119].clone());
    draft.put([&whole[1][..], b"stray"].concat(), Vec::new());
    let damage = draft.into_plan(crate::Answer::done("")).unwrap();
    for (statement, is_whole) in [
        ("REINDEX INDEX by_b", false),
        ("REINDEX TABLE t", true),
        (
            "BEGIN; REINDEX INDEX by_a; REINDEX INDEX by_b; COMMIT",
            true,
        ),
    ] {
        database.apply(&[], &damage.commands).unwrap();
        database.ok("root", statement);
        assert_eq!(entries() == whole, is_whole, "{statement}");
    }
    let plan = database.plan("root", "REINDEX TABLE t").unwrap();
    database.ok("root", "INSERT INTO t VALUES (100, 'new', 1, 1)");
    assert!(database.apply(&plan.expectations, &plan.commands).is_err());
}
