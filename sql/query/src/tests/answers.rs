//! Queries that DataFusion alone would refuse or answer incorrectly. The expected results are
//! PostgreSQL's.

use sql_functions::values::cast;
use types::ErrorCode;
use types::cell::to_text;
use types::schema::{Column, Table, TableKind};
use types::value::{DataType, Value};

use super::fixture::{Database, column, text};

const INT: DataType = DataType::Int;
const TEXT: DataType = DataType::Text;
const PRICE: DataType = DataType::Decimal {
    precision: 10,
    scale: 2,
};

/// Creates a table whose first `key` columns are its primary key. Each row is a list of values,
/// separated by spaces. `-` is NULL.
fn table(
    database: &Database,
    (id, name, key): (u32, &str, usize),
    columns: &[(&str, DataType)],
    rows: &[&str],
) -> Table {
    let fields: Vec<Column> = columns
        .iter()
        .zip(1..)
        .map(|((name, data_type), id)| column(id, name, *data_type))
        .collect();
    let table = database.table_with_key(id, name, TableKind::Shared, fields, key);
    for row in rows {
        let values = row.split(' ').zip(columns);
        let values: Vec<Value> = values
            .map(|(value, (_, data_type))| match value {
                "-" => Value::Null,
                value => cast(text(value), *data_type).expect(row),
            })
            .collect();
        database.insert(&table, None, &values);
    }
    table
}

fn shop() -> Database {
    let shop = Database::new();
    let bill = [("id", INT), ("state", TEXT), ("price", PRICE), ("n", INT)];
    let rows = [
        "1 paid 9.99 1",
        "2 void 5.50 2",
        "3 paid - 3",
        "4 - 100.01 -",
    ];
    table(&shop, (1, "bill", 1), &bill, &rows);
    let number = [("id", INT), ("y", INT), ("s", TEXT)];
    let rows = ["1 0 12", "2 5 x", "3 2 -", "4 - 7", "5 0 abc"];
    table(&shop, (2, "number", 1), &number, &rows);
    let member = [("room", INT), ("who", INT)];
    let rows = ["1 1", "1 2", "2 1", "2 3", "3 9"];
    table(&shop, (3, "member", 2), &member, &rows);
    let msg = [("room", INT), ("seq", INT), ("body", TEXT)];
    let rows = ["1 1 b", "1 2 a", "1 3 c", "2 1 z", "2 2 y", "4 1 q"];
    table(&shop, (4, "msg", 2), &msg, &rows);
    let country = [("id", INT), ("code", TEXT), ("n", INT)];
    let rows = ["1 xx 1", "2 - 2", "3 us -", "4 us 4"];
    table(&shop, (5, "country", 1), &country, &rows);
    let a = [("pa", INT), ("k", INT), ("x", INT)];
    table(
        &shop,
        (6, "a", 1),
        &a,
        &["1 1 10", "2 2 20", "3 3 30", "4 - 40"],
    );
    let b = [("pb", INT), ("y", INT), ("k", INT)];
    table(&shop, (7, "b", 1), &b, &["1 200 2", "2 400 4", "3 500 -"]);
    let c = [("k", INT), ("z", TEXT)];
    table(&shop, (8, "c", 1), &c, &["4 c4", "6 c6"]);
    shop
}

/// Compares the result of each query with the expected one. Rows are separated by commas and values
/// by spaces; `-` is NULL. The order of rows matters only after ORDER BY or LIMIT at the end of the
/// query.
fn check(cases: &[(&str, &str)]) {
    let shop = shop();
    for (sql, expected) in cases {
        let rows = shop.rows(sql).into_iter().map(|row| {
            let values = row.iter().map(|value| match value {
                Value::Null => "-".to_owned(),
                value => to_text(value),
            });
            values.collect::<Vec<_>>().join(" ")
        });
        let mut answered: Vec<String> = rows.collect();
        let mut expected: Vec<&str> = expected.split(", ").filter(|row| !row.is_empty()).collect();
        let last = sql.rsplit(')').next().unwrap_or(sql);
        if !last.contains("ORDER BY") && !last.contains("LIMIT") {
            answered.sort_unstable();
            expected.sort_unstable();
        }
        assert_eq!(answered, expected, "{sql}");
    }
}

#[test]
fn not_in_is_never_true_if_the_list_contains_null() {
    let shop = shop();
    let snapshot = shop.snapshot();
    let bill = shop.engine.catalog().table(&*snapshot, "demo", "bill");
    let bill = bill.expect("memory").expect("the table").record;
    for (condition, count) in [
        ("n NOT IN (SELECT n FROM country)", 0),
        ("n <> ALL (SELECT n FROM country)", 0),
        ("n NOT IN (SELECT n FROM country c WHERE c.id > bill.id)", 2),
        ("n NOT IN (1, NULL)", 0),
        ("n <> ALL (ARRAY[1, NULL])", 0),
        ("n NOT IN (SELECT n FROM country WHERE n IS NOT NULL)", 1),
    ] {
        let rows = shop.matching(&bill, Some(condition), &[]);
        assert_eq!(rows.expect(condition).len(), count, "{condition}");
    }
}

#[test]
fn endless_recursion_is_an_error() {
    let shop = shop();
    let endless = "WITH RECURSIVE t(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM t)";
    let counted = format!("{endless} SELECT count(*) FROM t");
    let error = shop.select(&counted, &[]).expect_err("endless recursion");
    assert_eq!(error.code, ErrorCode::SqlExecutionError);
    assert!(error.message.contains("does not end"), "{error}");
    let first = format!("{endless} SELECT n FROM t LIMIT 3");
    assert_eq!(shop.rows(&first).len(), 3);
}

#[test]
fn a_scalar_subquery_with_several_rows_is_an_error() {
    let shop = shop();
    let of_each = "SELECT id, (SELECT n FROM country c WHERE c.id >= b.id) FROM bill b";
    assert_eq!(shop.code(of_each, &[]), ErrorCode::SqlExecutionError);
    // The subquery must not fail for rows that the query does not select.
    let of_last = format!("{of_each} WHERE b.id = 4");
    assert_eq!(shop.rows(&of_last), [[Value::Int(4), Value::Int(4)]]);
}

#[test]
fn results_have_the_common_type_of_all_branches() {
    check(&[
        (
            "SELECT sum(CASE WHEN state = 'void' THEN 0 ELSE price END) FROM bill",
            "110.00",
        ),
        (
            "SELECT id, CASE WHEN id = 2 THEN n ELSE price END + 1 FROM bill",
            "1 10.99, 2 3, 3 -, 4 101.01",
        ),
        (
            "SELECT v * 2 FROM (SELECT n AS v FROM bill UNION ALL SELECT price FROM bill) q",
            "2, 4, 6, -, 19.98, 11.00, -, 200.02",
        ),
        (
            "SELECT n FROM bill WHERE id = 1 UNION ALL SELECT 2.5",
            "1, 2.5",
        ),
        (
            "SELECT x + 1 FROM (VALUES (1), (2.25), (NULL)) v(x)",
            "2, 3.25, -",
        ),
        (
            "SELECT coalesce(n, price), greatest(n, 1.5) FROM bill",
            "1 1.5, 2 2, 3 3, 100.01 1.5",
        ),
        ("SELECT id FROM bill WHERE n IN (1.5, 2)", "2"),
    ]);
}

#[test]
fn rows_have_the_requested_order() {
    check(&[
        (
            "SELECT msg.seq FROM msg JOIN member ON member.room = msg.room ORDER BY msg.seq",
            "1, 1, 1, 1, 2, 2, 2, 2, 3, 3",
        ),
        (
            "SELECT who, seq FROM member JOIN msg ON member.room = msg.room ORDER BY \
             member.room, who, seq",
            "1 1, 1 2, 1 3, 2 1, 2 2, 2 3, 1 1, 1 2, 3 1, 3 2",
        ),
        (
            "SELECT who, seq FROM msg JOIN member ON member.room = msg.room ORDER BY \
             member.room, seq, who LIMIT 4",
            "1 1, 2 1, 1 2, 2 2",
        ),
        (
            "SELECT who, seq, row_number() OVER (ORDER BY msg.room, seq, who) FROM msg JOIN \
             member ON member.room = msg.room",
            "1 1 1, 2 1 2, 1 2 3, 2 2 4, 1 3 5, 2 3 6, 1 1 7, 3 1 8, 1 2 9, 3 2 10",
        ),
        (
            "SELECT id FROM (SELECT * FROM (VALUES (1, TIMESTAMP '2024-01-02 03:00:00'), (2, \
             TIMESTAMP '2024-01-01 23:00:00')) v(id, ts) ORDER BY ts LIMIT 4) q ORDER BY \
             ts::time",
            "1, 2",
        ),
    ]);
}

#[test]
fn subqueries_keep_their_order() {
    check(&[
        (
            "SELECT * FROM (SELECT id FROM bill ORDER BY id DESC) s LIMIT 1",
            "4",
        ),
        (
            "SELECT string_agg(body, '') FROM (SELECT body FROM msg ORDER BY body DESC) s",
            "zyqcba",
        ),
        (
            "SELECT sum(id) FROM (SELECT id FROM bill ORDER BY price OFFSET 1) s",
            "8",
        ),
    ]);
}

#[test]
fn comparing_null_in_lists_and_rows_returns_null() {
    check(&[
        (
            "SELECT id FROM bill WHERE NOT (n = ANY (ARRAY[1, NULL]))",
            "",
        ),
        ("SELECT id FROM bill WHERE n > ALL (ARRAY[1, 2])", "3"),
        (
            "SELECT id FROM bill WHERE (id, n) NOT IN ((1, 1), (2, NULL))",
            "3, 4",
        ),
        (
            "SELECT id, n NOT IN (SELECT n FROM country c WHERE c.id > b.id) FROM bill b",
            "1 -, 2 -, 3 true, 4 true",
        ),
    ]);
}

#[test]
fn joins_using_columns_merge_them() {
    check(&[
        ("SELECT k FROM a FULL JOIN b USING (k)", "2, 4, -, 1, 3, -"),
        (
            "SELECT * FROM a RIGHT JOIN b USING (k)",
            "2 2 20 1 200, 4 - - 2 400, - - - 3 500",
        ),
        (
            "SELECT * FROM a NATURAL FULL JOIN b",
            "2 2 20 1 200, 4 - - 2 400, - - - 3 500, 1 1 10 - -, 3 3 30 - -, - 4 40 - -",
        ),
        (
            "SELECT k, a.k, b.k FROM a FULL JOIN b USING (k)",
            "2 2 2, 4 - 4, - - -, 1 1 -, 3 3 -, - - -",
        ),
        (
            "SELECT k + 1, count(*) FROM a FULL JOIN b USING (k) WHERE k > 1 GROUP BY k",
            "3 1, 5 1, 4 1",
        ),
        (
            "SELECT * FROM a FULL JOIN b USING (k) FULL JOIN c USING (k) ORDER BY k, x, y",
            "1 1 10 - - -, 2 2 20 1 200 -, 3 3 30 - - -, 4 - - 2 400 c4, 6 - - - - c6, - 4 40 \
             - - -, - - - 3 500 -",
        ),
        (
            "WITH s AS (SELECT * FROM a FULL JOIN b USING (k)) SELECT x, z FROM s JOIN c \
             USING (k)",
            "- c4",
        ),
        (
            "SELECT k FROM a RIGHT JOIN b USING (k) WHERE EXISTS (SELECT 1 FROM c WHERE z = \
             'c' || k)",
            "2, 4, -",
        ),
    ]);
}

#[test]
fn and_and_or_skip_operands_that_do_not_matter() {
    check(&[
        ("SELECT id FROM number WHERE y <> 0 AND 10 / y = 2", "2"),
        (
            "SELECT id FROM number WHERE CASE WHEN y <> 0 THEN 10 / y = 2 END",
            "2",
        ),
        (
            "SELECT id, y = 0 OR 10 / y = 2 FROM number",
            "1 true, 2 true, 3 false, 4 -, 5 true",
        ),
        (
            "SELECT id FROM number WHERE s ~ '^[0-9]+$' AND s::int > 5 AND s::int < 10",
            "4",
        ),
        (
            "SELECT id FROM (SELECT id, 10 / y AS q FROM number WHERE y <> 0) s WHERE q = 2",
            "2",
        ),
        ("SELECT sum(10 / y) FILTER (WHERE y <> 0) FROM number", "7"),
        (
            "SELECT count(*) FILTER (WHERE y <> 0 AND 10 / y > 2) FROM number",
            "1",
        ),
        (
            "SELECT y FROM number GROUP BY y HAVING sum(y) <> 0 AND 10 / sum(y) > 4",
            "2",
        ),
        (
            "SELECT CASE WHEN y <> 0 THEN 10 / y END, CASE WHEN y <> 0 THEN 10 / y + 1 END \
             FROM number",
            "- -, 2 3, 5 6, - -, - -",
        ),
    ]);
}

#[test]
fn correlated_subqueries_use_the_outer_row() {
    check(&[
        (
            "SELECT id FROM bill b WHERE EXISTS (SELECT count(*) FROM country c WHERE c.id = \
             b.id + 2)",
            "1, 2, 3, 4",
        ),
        (
            "SELECT id FROM bill b WHERE EXISTS (SELECT count(*) FROM country c WHERE c.id = \
             b.id + 2 HAVING count(*) = 0)",
            "3, 4",
        ),
        (
            "SELECT id FROM bill b WHERE EXISTS (SELECT 1 FROM country c WHERE c.id >= b.id \
             OFFSET 2)",
            "1, 2",
        ),
        (
            "SELECT id FROM bill b WHERE id IN (SELECT c.id FROM country c WHERE c.id <= b.id \
             ORDER BY c.id OFFSET 1)",
            "2, 3, 4",
        ),
        (
            "SELECT id FROM bill b WHERE 0 NOT IN (SELECT count(*) FROM country c WHERE c.id \
             = b.id + 2)",
            "1, 2",
        ),
        (
            "SELECT id, (SELECT code FROM country c WHERE c.id = b.id) FROM bill b",
            "1 xx, 2 -, 3 us, 4 us",
        ),
        (
            "SELECT id FROM bill b WHERE n = (SELECT max(c.n) FROM country c WHERE c.id < \
             b.id + 1)",
            "1, 2",
        ),
        (
            "SELECT b.id, x.n FROM bill b, LATERAL (SELECT n FROM country c WHERE c.id <= \
             b.id ORDER BY c.id DESC LIMIT 1) x",
            "1 1, 2 2, 3 -, 4 4",
        ),
        (
            "SELECT id FROM bill b WHERE EXISTS (SELECT 1 FROM msg WHERE room = b.id AND \
             EXISTS (SELECT 1 FROM member WHERE member.room = msg.room AND who = b.n))",
            "1",
        ),
        (
            "SELECT id FROM bill b WHERE EXISTS (SELECT 1 FROM country c WHERE c.id = b.id \
             EXCEPT SELECT n FROM country WHERE n = 1)",
            "",
        ),
        (
            "SELECT id FROM bill b ORDER BY (SELECT count(*) FROM msg WHERE room = b.id) DESC, id",
            "1, 2, 4, 3",
        ),
    ]);
}

#[test]
fn outer_tables_may_be_named_like_inner_columns() {
    check(&[
        (
            "SELECT id FROM bill n WHERE EXISTS (SELECT 1 FROM country WHERE n = n.id)",
            "1, 2, 4",
        ),
        (
            "SELECT id FROM demo.bill WHERE EXISTS (SELECT 1 FROM (SELECT id AS bill FROM \
             country) c WHERE bill = bill.id + 1)",
            "1, 2, 3",
        ),
        (
            "SELECT id, (SELECT code FROM country WHERE country.id = code.id) FROM bill code",
            "1 xx, 2 -, 3 us, 4 us",
        ),
        (
            "SELECT n.id, x.n FROM bill n, LATERAL (SELECT n FROM country WHERE country.id <= \
             n.id ORDER BY country.id DESC LIMIT 1) x",
            "1 1, 2 2, 3 -, 4 4",
        ),
        (
            "SELECT id FROM bill room WHERE EXISTS (SELECT 1 FROM msg WHERE msg.room = room.id \
             AND EXISTS (SELECT 1 FROM member WHERE member.room = msg.room AND who = room.n))",
            "1",
        ),
        (
            "SELECT k FROM a RIGHT JOIN b USING (k) WHERE EXISTS (SELECT 1 FROM (SELECT z AS b \
             FROM c) s WHERE b = 'c' || k)",
            "4",
        ),
        // The inner table of this name hides the outer one.
        (
            "SELECT id FROM bill n WHERE EXISTS (SELECT 1 FROM country n WHERE n.id = n.n AND \
             n.id > 3)",
            "1, 2, 3, 4",
        ),
    ]);
    let unknown = "SELECT id FROM bill n WHERE EXISTS (SELECT 1 FROM country WHERE n = n.nope)";
    let error = shop().select(unknown, &[]).expect_err("an unknown column");
    let message = "column n.nope does not exist; columns are id, code, n";
    assert_eq!(error.message, message);
    let error = shop().select("SELECT id FROM bill WHERE xmax = 0", &[]);
    let error = error.expect_err("a system column of PostgreSQL");
    let message = "not supported: the system column \"xmax\"; use ordinary columns";
    assert_eq!(error.message, message);
}

#[test]
fn set_operations_with_all_keep_duplicates() {
    check(&[
        (
            "SELECT room FROM msg EXCEPT ALL SELECT room FROM member WHERE who = 1",
            "1, 1, 2, 4",
        ),
        (
            "SELECT room FROM msg INTERSECT ALL SELECT room FROM member",
            "1, 1, 2, 2",
        ),
        (
            "SELECT x FROM (VALUES (1), (1), (2), (NULL), (NULL)) a(x) EXCEPT ALL SELECT x \
             FROM (VALUES (1), (NULL)) b(x)",
            "1, 2, -",
        ),
        ("SELECT room FROM msg EXCEPT SELECT room FROM member", "4"),
    ]);
}

#[test]
fn windows_can_extend_named_windows() {
    check(&[
        (
            "SELECT id, sum(n) OVER (w ORDER BY id) FROM bill WINDOW w AS (PARTITION BY state)",
            "1 1, 3 4, 2 2, 4 -",
        ),
        (
            "SELECT id, row_number() OVER (w) FROM bill WINDOW w AS (ORDER BY id DESC)",
            "4 1, 3 2, 2 3, 1 4",
        ),
        (
            "SELECT DISTINCT room, count(*) OVER (PARTITION BY room) FROM msg ORDER BY room \
             LIMIT 2",
            "1 3, 2 2",
        ),
    ]);
}

#[test]
fn regexp_replace_supports_groups() {
    check(&[
        (
            "SELECT regexp_replace('abcabc', '(a)(b)', '\\2\\1', 'g'), regexp_replace('a$1', \
             '(a)', '$1\\&')",
            "bacbac $1a$1",
        ),
        (
            "SELECT regexp_replace(body, '(.)', '<\\1>') FROM msg WHERE room = 4",
            "<q>",
        ),
    ]);
}

#[test]
fn recursion_can_start_with_a_primary_key() {
    check(&[
        (
            "WITH RECURSIVE t(id, path) AS (SELECT id, id::text FROM bill WHERE id = 1 UNION \
             ALL SELECT b.id, t.path || '>' || b.id::text FROM t JOIN bill b ON b.id = t.id + \
             1) SELECT * FROM t",
            "1 1, 2 1>2, 3 1>2>3, 4 1>2>3>4",
        ),
        (
            "WITH RECURSIVE t(n) AS (SELECT id FROM bill WHERE id = 3 UNION ALL SELECT n + 1 \
             FROM t WHERE n < 6) SELECT n FROM t",
            "3, 4, 5, 6",
        ),
    ]);
}
