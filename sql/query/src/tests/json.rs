//! JSON behaves like PostgreSQL's `jsonb`: functions, and functions that return the elements of an
//! array as rows. `sql/tests/json.slt` tests the operators.

use types::ErrorCode;
use types::schema::TableKind;
use types::value::{DataType, Value};

use super::casts::cells;
use super::fixture::{Database, column, text};

/// Creates the orders 1 to 3. The last one has no items.
fn database() -> Database {
    let database = Database::new();
    let columns = vec![
        column(1, "id", DataType::Int),
        column(2, "customer", DataType::Text),
        column(3, "doc", DataType::Json),
    ];
    let orders = database.table(1, "orders", TableKind::Shared, columns);
    for (id, customer, doc) in [
        (
            1,
            "ann",
            r#"{"items": [{"sku": "a", "n": 2}, {"sku": "b", "n": 1}], "paid": true, "sum": 7.50}"#,
        ),
        (
            2,
            "bob",
            r#"{"items": [{"sku": "a", "n": 5}], "note": null, "sum": 1e2}"#,
        ),
        (3, "cy", r#"{"items": [], "tags": ["x", "y"]}"#),
    ] {
        let row = [Value::Int(id), text(customer), Value::Json(doc.to_owned())];
        database.insert(&orders, None, &row);
    }
    database
}

fn check(cases: &[(&str, &str)]) {
    let database = database();
    for (sql, expected) in cases {
        assert_eq!(cells(&database, sql, &[]), *expected, "{sql}");
    }
}

#[test]
fn functions() {
    check(&[
        (
            "SELECT jsonb_build_object('a', 1, 'b', NULL, 'c', ARRAY[1, 2], 'd', id) FROM orders \
          WHERE id = 1",
            r#"{"a": 1, "b": null, "c": [1, 2], "d": 1}"#,
        ),
        (
            "SELECT jsonb_agg(customer ORDER BY id DESC), json_agg(id) FILTER (WHERE id > 1) \
          FROM orders",
            r#"["cy", "bob", "ann"]|[2, 3]"#,
        ),
        (
            "SELECT jsonb_object_agg(customer, id) FROM orders",
            r#"{"cy": 3, "ann": 1, "bob": 2}"#,
        ),
        (
            "SELECT jsonb_agg(o) FROM (SELECT id, customer FROM orders WHERE id < 2) o",
            r#"[{"id": 1, "customer": "ann"}]"#,
        ),
        (
            "SELECT row_to_json(o) FROM (SELECT id, customer FROM orders WHERE id = 2) o",
            r#"{"id":2,"customer":"bob"}"#,
        ),
        (
            "SELECT jsonb_set('{\"a\": [1]}', '{a,5}', '2'), jsonb_set('{}', '{a,b}', '1')",
            r#"{"a": [1, 2]}|{}"#,
        ),
        (
            "SELECT jsonb_insert('[1, 2]', '{0}', '0'), jsonb_insert('[1, 2]', '{0}', '9', true)",
            "[0, 1, 2]|[1, 9, 2]",
        ),
        (
            "SELECT jsonb_typeof(doc -> 'sum'), jsonb_array_length(doc -> 'items') FROM orders \
          WHERE id = 1",
            "number|2",
        ),
        (
            "SELECT jsonb_strip_nulls(doc) - 'items' FROM orders WHERE id = 2",
            r#"{"sum": 100}"#,
        ),
        (
            "SELECT jsonb_pretty('{\"a\": [1]}')",
            "{\n    \"a\": [\n        1\n    ]\n}",
        ),
        (
            "SELECT to_jsonb('it''s'::text), to_json(1.50), to_json(DATE '2024-02-29')",
            r#""it's"|1.50|"2024-02-29""#,
        ),
        (
            "SELECT jsonb_extract_path_text(doc, 'items', '0', 'sku') FROM orders WHERE id = 1",
            "a",
        ),
    ]);
}

#[test]
fn arrays_become_rows() {
    check(&[
        (
            "SELECT value FROM jsonb_array_elements('[1, \"a\"]')",
            r#"1|"a""#,
        ),
        (
            "SELECT id, item ->> 'sku', (item -> 'n')::int FROM orders, \
          jsonb_array_elements(doc -> 'items') item ORDER BY 1, 2",
            "1|a|2|1|b|1|2|a|5",
        ),
        (
            "SELECT id, x.value FROM orders LEFT JOIN LATERAL jsonb_array_elements(doc -> 'items') \
          x ON true WHERE id > 1 ORDER BY id",
            r#"2|{"n": 5, "sku": "a"}|3|"#,
        ),
        (
            "SELECT key, value FROM orders, jsonb_each(doc) WHERE id = 3 AND key <> 'items'",
            r#"tags|["x", "y"]"#,
        ),
        (
            "SELECT k, n FROM orders, jsonb_object_keys(doc) WITH ORDINALITY AS x(k, n) \
          WHERE id = 3",
            "tags|1|items|2",
        ),
        (
            "SELECT id, (SELECT sum((i ->> 'n')::int) FROM jsonb_array_elements(doc -> 'items') i) \
          FROM orders ORDER BY id",
            "1|3|2|5|3|",
        ),
        (
            "SELECT id FROM orders WHERE EXISTS (SELECT 1 FROM \
          jsonb_array_elements(doc -> 'items') i WHERE i ->> 'sku' = 'b')",
            "1",
        ),
        (
            "SELECT jsonb_array_elements(doc -> 'tags') FROM orders WHERE id = 3",
            r#""x"|"y""#,
        ),
        (
            "SELECT i, g FROM generate_series(1, 2) i, generate_series(i, 2) g ORDER BY 1, 2",
            "1|1|1|2|2|2",
        ),
        (
            "SELECT d::date::text FROM generate_series(DATE '2024-01-31', DATE '2024-03-31', \
          INTERVAL '1 month') d",
            "2024-01-31|2024-02-29|2024-03-29",
        ),
    ]);
}

#[test]
fn json_is_grouped_by_value() {
    let values = "(VALUES ('5'::jsonb), ('5.0'), ('{\"a\": 1, \"b\": 2}'), \
                  ('{\"b\": 2.0, \"a\": 1}')) v (x)";
    for (query, expected) in [
        ("SELECT count(*) FROM (SELECT DISTINCT x FROM v) d", "2"),
        ("SELECT count(*), count(DISTINCT x) FROM v", "4|2"),
        ("SELECT count(*) FROM v GROUP BY x", "2|2"),
        (
            "SELECT count(*) FROM v GROUP BY ROLLUP (x) ORDER BY 1",
            "2|2|4",
        ),
        (
            "SELECT count(*) FROM (SELECT x FROM v UNION SELECT '5.00') d",
            "2",
        ),
        (
            "SELECT count(*) FROM (SELECT x FROM v EXCEPT SELECT '5.00') d",
            "1",
        ),
        ("SELECT count(*) FROM v JOIN v w ON v.x = w.x", "8"),
        ("SELECT count(*) FROM v JOIN v w USING (x)", "8"),
        (
            "SELECT count(*) FROM v WHERE x IN (SELECT '5.00'::jsonb)",
            "2",
        ),
        (
            "SELECT max(n) FROM (SELECT row_number() OVER (PARTITION BY x) AS n FROM v) d",
            "2",
        ),
    ] {
        let sql = format!("WITH v AS (SELECT x FROM {values}) {query}");
        assert_eq!(cells(&database(), &sql, &[]), expected, "{sql}");
    }
}

#[test]
fn result_columns_have_the_names_and_types_of_postgresql() {
    let database = database();
    let sql =
        "SELECT doc -> 'a', doc['items'], jsonb_agg(id) OVER (), o.doc['items'] FROM orders o";
    let answer = database.select(sql, &[]).expect(sql);
    let columns: Vec<(&str, DataType)> = answer
        .columns
        .iter()
        .map(|column| (column.name.as_str(), column.data_type))
        .collect();
    let expected = ["?column?", "doc", "jsonb_agg", "doc"].map(|name| (name, DataType::Json));
    assert_eq!(columns, expected);
    for sql in [
        "SELECT DISTINCT doc FROM orders",
        "SELECT doc FROM orders GROUP BY doc",
        "SELECT '1' AS doc UNION SELECT doc FROM orders",
        "SELECT greatest(doc, '1') AS doc FROM orders",
    ] {
        let columns = database.select(sql, &[]).expect(sql).columns;
        assert_eq!(columns[0].data_type, DataType::Json, "{sql}");
        assert_eq!(columns[0].name, "doc", "{sql}");
    }
}

#[test]
fn invalid_uses_of_json_are_refused() {
    let database = database();
    for (sql, code) in [
        ("SELECT customer -> 'a' FROM orders", ErrorCode::InvalidSql),
        ("SELECT '{}' -> 'a'", ErrorCode::InvalidSql),
        ("SELECT \"$json\"('x')", ErrorCode::InvalidSql),
        ("SELECT doc = customer FROM orders", ErrorCode::InvalidSql),
        ("SELECT min(doc) FROM orders", ErrorCode::InvalidSql),
        (
            "SELECT doc FROM orders UNION SELECT customer FROM orders",
            ErrorCode::InvalidSql,
        ),
        ("SELECT doc #> customer FROM orders", ErrorCode::InvalidSql),
        (
            "SELECT jsonb_array_elements(customer) FROM orders",
            ErrorCode::InvalidSql,
        ),
        (
            "SELECT jsonb_set(customer, '{a}', '1') FROM orders",
            ErrorCode::InvalidSql,
        ),
        ("SELECT customer['a'] FROM orders", ErrorCode::InvalidSql),
        ("SELECT doc - 0 FROM orders", ErrorCode::SqlExecutionError),
        ("SELECT doc @> 'x' FROM orders", ErrorCode::TypeMismatch),
        (
            "SELECT jsonb_array_length(doc) FROM orders",
            ErrorCode::SqlExecutionError,
        ),
        (
            "SELECT jsonb_build_object('a')",
            ErrorCode::SqlExecutionError,
        ),
        (
            "SELECT generate_series(1, 1000000000)",
            ErrorCode::SqlExecutionError,
        ),
    ] {
        assert_eq!(database.code(sql, &[]), code, "{sql}");
    }
}
