//! A query never holds much more memory than its user may hold, whatever its expressions return.

use std::sync::Arc;

use sql_catalog::answer::Rows;
use sql_catalog::shares::Shares;
use sql_catalog::work;
use types::cell::to_text;
use types::limits::FUNCTION_RESULT_MAX_BYTES;
use types::schema::TableKind;
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::fixture::{Database, chat, column, spawn, text};

const MIB: usize = 1 << 20;
/// Memory of all statements. One user can hold half of it.
const MEMORY_BYTES: usize = 512 * MIB;
/// Limit for the memory that a query holds: that of its user, plus the result of one function and a
/// copy of it.
const HELD_MAX_BYTES: usize = MEMORY_BYTES / 2 + 2 * FUNCTION_RESULT_MAX_BYTES;
/// Length of the large texts.
const LONG: usize = 1_000_000;
/// Number of columns, arguments or uses in a query.
const MANY: usize = 200;

/// Returns a database with 8 large texts in `demo.docs`.
fn docs() -> Database {
    let (database, ..) = chat();
    let columns = vec![
        column(1, "id", DataType::BigInt),
        column(2, "doc", DataType::Text),
    ];
    let docs = database.table(9, "docs", TableKind::Shared, columns);
    for id in 1..=8 {
        database.insert(&docs, None, &[Value::BigInt(id), text(&"x".repeat(LONG))]);
    }
    database
}

/// Runs a query and checks how much memory it held.
#[track_caller]
fn run(sql: &str, params: &[Value]) -> Result<Rows, Error> {
    let database = docs();
    let memory = Shares::new(MEMORY_BYTES);
    let select = || database.select(sql, params);
    let result = work::until_cancelled(
        Arc::default(),
        memory.of("alice", types::schema::Role::Service),
        select,
    );
    let shown: String = sql.chars().take(200).collect();
    let held = work::peak();
    println!("{} MiB: {shown}", held / MIB);
    assert!(held < HELD_MAX_BYTES, "{shown}: held {held} bytes");
    assert_eq!(memory.total(), 0);
    result
}

#[track_caller]
fn refused(sql: &str, params: &[Value]) {
    let error = run(sql, params).expect_err("the query needs too much memory");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
    assert!(error.message.starts_with("out of memory"), "{error:?}");
    assert!(work::peak() > 0, "the tests count memory");
}

/// Returns `MANY` expressions with results of 40 MB each, separated by commas.
fn many_large() -> String {
    many(|nth| format!("repeat(i::text, {})", 20_000_000 + nth))
}

/// Returns `MANY` expressions, separated by commas.
fn many(expression: impl Fn(usize) -> String) -> String {
    let all: Vec<String> = (0..MANY).map(expression).collect();
    all.join(", ")
}

#[test]
fn many_large_columns() {
    let sql = format!("SELECT {} FROM generate_series(1, 2) g(i)", many_large());
    refused(&sql, &[]);
}

#[test]
fn many_large_arguments() {
    let arguments = many_large();
    let from = "FROM generate_series(1, 2) g(i)";
    refused(&format!("SELECT length(concat({arguments})) {from}"), &[]);
    refused(&format!("SELECT count(*) {from} GROUP BY {arguments}"), &[]);
    refused(&format!("SELECT i {from} ORDER BY {arguments}"), &[]);
}

#[test]
fn many_columns_beside_a_series() {
    let columns = many(|nth| format!("i + {nth} AS c{nth}"));
    let sql =
        format!("SELECT generate_series(1, 8000000), {columns} FROM generate_series(1, 1) g(i)");
    let error = run(&sql, &[]).expect_err("there are too many rows");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn copies_of_large_values() {
    let columns = many(|nth| format!("btrim(doc, '{nth}') AS c{nth}"));
    refused(&format!("SELECT {columns} FROM docs"), &[]);
    let value = "(SELECT doc FROM docs WHERE id = 1)";
    refused(
        &format!(
            "SELECT sum(octet_length(coalesce(nullif(i::text, i::text), {value}))) \
             FROM generate_series(1, 8000) g(i)"
        ),
        &[],
    );
    // Comparing copies nothing.
    let sql = format!("SELECT count(*) FROM generate_series(1, 8000) g(i) WHERE i::text = {value}");
    assert_eq!(run(&sql, &[]).unwrap().rows, [[Value::BigInt(0)]]);
}

#[test]
fn large_elements_that_replace_many_small_ones() {
    let sql = "SELECT cardinality(array_replace(array_agg('a'::text), 'a', $1)) \
               FROM generate_series(1, 2000) g(i)";
    let error = run(sql, &[text(&"y".repeat(LONG))]).expect_err("the array is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn joins_of_wide_rows() {
    let columns = many(|nth| format!("concat(doc, {nth}) AS c{nth}"));
    let sql = format!(
        "SELECT a.* FROM (SELECT {columns} FROM docs WHERE id = 1) AS a \
         JOIN generate_series(1, 200) g(i) ON i > 0"
    );
    let error = run(&sql, &[]).expect_err("the rows are too wide");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn large_constants_are_copied_for_few_rows_at_once() {
    let long = text(&"y".repeat(LONG));
    for sql in [
        "SELECT sum(octet_length(CASE WHEN i % 2 = 0 THEN $1 ELSE 'x' END)) \
         FROM generate_series(1, 2000) g(i)",
        "SELECT sum(octet_length(coalesce(CASE WHEN i % 2 = 0 THEN NULL ELSE 'x' END, $1))) \
         FROM generate_series(1, 2000) g(i)",
    ] {
        let rows = run(sql, std::slice::from_ref(&long)).unwrap().rows;
        assert_eq!(to_text(&rows[0][0]), "1000001000", "{sql}");
    }
    let sql = "SELECT $1 FROM generate_series(1, 20000) g(i)";
    let error = run(sql, &[long]).expect_err("the result is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn large_parameters_have_few_uses() {
    let columns = many(|nth| format!("$1 AS c{nth}"));
    let error = run(&format!("SELECT {columns}"), &[text(&"y".repeat(LONG))]);
    let error = error.expect_err("the parameter is used too often");
    assert_eq!(error.code, ErrorCode::InvalidParameter, "{error:?}");
}

#[test]
fn conditions_that_the_optimizer_would_enlarge() {
    let uses = vec!["c"; 1_000].join(", ");
    let sql = format!("SELECT count(*) FROM (SELECT $1 AS c FROM authors) a WHERE c IN ({uses})");
    let error = run(&sql, &[text(&"y".repeat(LONG))]).expect_err("the condition is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
    let nested = (0..8).fold(
        "(SELECT name AS c FROM authors) a".to_owned(),
        |inner, _| format!("(SELECT {} AS c FROM {inner}) a", ["c"; 10].join(" || ")),
    );
    let error = run(&format!("SELECT count(*) FROM {nested} WHERE c = 'x'"), &[]);
    let error = error.expect_err("the condition is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn with_queries_that_double() {
    let count = |levels: usize| {
        let with = (1..=levels).map(|level| {
            let before = level - 1;
            format!("a{level} AS (SELECT id FROM a{before} UNION ALL SELECT id FROM a{before})")
        });
        let with: Vec<String> = with.collect();
        let first = "a0 AS (SELECT id FROM docs)";
        let sql = format!(
            "WITH {first}, {} SELECT count(*) FROM a{levels}",
            with.join(", ")
        );
        run(&sql, &[])
    };
    assert_eq!(count(5).unwrap().rows, [[Value::BigInt(8 * 32)]]);
    let error = count(40).expect_err("the query reads too many tables");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn expressions_that_double_when_they_are_optimized() {
    spawn(doubled_expressions)
        .join()
        .expect("the expressions are refused");
}

fn doubled_expressions() {
    let levels: [fn(&str, usize) -> String; 4] = [
        |inner, _| format!("({inner})::int BETWEEN 0 AND 1"),
        |inner, _| format!("to_jsonb({inner}) BETWEEN 'false' AND 'true'"),
        |inner, nth| format!("({inner})::int >= 0 AND {} / id > 0", 8 + nth),
        |inner, _| format!("(({inner})::int, 1) < (2, 1)"),
    ];
    for level in levels {
        let count = |levels: usize| {
            let condition = (0..levels).fold("id > 0".to_owned(), |inner, nth| level(&inner, nth));
            run(&format!("SELECT count(*) FROM docs WHERE {condition}"), &[])
        };
        assert_eq!(count(3).unwrap().rows, [[Value::BigInt(8)]]);
        let error = count(21).expect_err("the condition is too large");
        assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
    }
}

#[test]
fn conditions_that_double_in_each_subquery() {
    let with = (1..40).map(|level| {
        let before = level - 1;
        format!("a{level} AS (SELECT coalesce(id, 0) AS id FROM a{before})")
    });
    let with: Vec<String> = with.collect();
    let first = "a0 AS (SELECT nullif(id, 1) AS id FROM docs)";
    let with = format!("WITH {first}, {}", with.join(", "));
    let error = run(
        &format!("{with} SELECT count(*) FROM a39 WHERE id = 0"),
        &[],
    );
    let error = error.expect_err("the condition is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn comparisons_with_many_elements() {
    let count = |terms: usize, elements: usize| {
        let sum = vec!["id"; terms].join(" + ");
        let array = vec!["99"; elements].join(",");
        run(
            &format!("SELECT count(*) FROM docs WHERE {sum} < ANY ($1)"),
            &[text(&format!("{{{array}}}"))],
        )
    };
    assert_eq!(count(2, 50).unwrap().rows, [[Value::BigInt(8)]]);
    let error = count(100, 100_000).expect_err("the condition is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn long_rows_and_nested_fractions_are_refused_before_they_are_copied() {
    let values = vec!["1"; 3_000].join(", ");
    for sql in [
        format!("SELECT ({values}) = (SELECT 1)"),
        format!(
            "SELECT percentile_cont(ARRAY[ARRAY[{values}]]) WITHIN GROUP (ORDER BY id) FROM docs"
        ),
    ] {
        let error = run(&sql, &[]).expect_err("too many copies");
        assert!(error.message.contains("would be rewritten"), "{error:?}");
    }
}

#[test]
fn correlated_subqueries_that_are_joined() {
    let exists = "EXISTS (SELECT count(*) FROM docs b WHERE b.id = a.id)";
    let beside = vec![exists; 20].join(" AND ");
    let sql = format!("SELECT count(*) FROM docs a WHERE {beside}");
    assert_eq!(run(&sql, &[]).unwrap().rows, [[Value::BigInt(8)]]);
    let within = (1..=20).map(|level| {
        let before = level - 1;
        format!("a{level} AS (SELECT id FROM a{before} a WHERE {exists})")
    });
    let within: Vec<String> = within.collect();
    let with = format!("WITH a0 AS (SELECT id FROM docs), {}", within.join(", "));
    let error = run(&format!("{with} SELECT count(*) FROM a20"), &[]);
    let error = error.expect_err("the plan is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn functions_in_from_with_nested_arguments() {
    let nested = (0..14).fold("SELECT '{}'::jsonb".to_owned(), |inner, _| {
        format!("SELECT value FROM jsonb_each(({inner})) x LIMIT 1")
    });
    let error = run(&nested, &[]).expect_err("the query is too large");
    assert_eq!(error.code, ErrorCode::SqlExecutionError, "{error:?}");
}

#[test]
fn full_joins_that_merge_a_column() {
    let joins = (2..=24).map(|nth| format!("FULL JOIN (VALUES ({nth})) t{nth} (day) USING (day)"));
    let joins: Vec<String> = joins.collect();
    let from = format!("(VALUES (1)) t1 (day) {}", joins.join(" "));
    let rows = run(&format!("SELECT count(day) FROM {from}"), &[]).unwrap();
    assert_eq!(rows.rows, [[Value::BigInt(24)]]);
}

#[test]
fn a_small_array_counts_without_its_buffer() {
    for few in [
        "SELECT n FROM generate_series(1, 9000) n WHERE n <= 3",
        "SELECT id FROM demo.docs ORDER BY id LIMIT 3",
    ] {
        let sql =
            format!("SELECT count(*) FROM generate_series(1, 9000) i WHERE i = ANY (ARRAY({few}))");
        assert_eq!(run(&sql, &[]).unwrap().rows, [[Value::BigInt(3)]]);
    }
}
