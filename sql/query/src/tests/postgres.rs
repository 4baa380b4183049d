//! Regression tests for differences from PostgreSQL, whose version 15 has returned the expected
//! results. The differential test compares many more queries with a server.

use types::ErrorCode;
use types::value::DataType;

use super::casts::cells;
use super::fixture::chat;

/// A subquery with the ids 1 to 4.
const MESSAGES: &str = "(SELECT id::int AS n, msg FROM messages) m";

#[test]
fn results_are_the_same_as_in_postgresql() {
    let (database, ..) = chat();
    for (sql, expected) in [
        // A name in an expression of ORDER BY refers to a column of the table.
        ("SELECT - n AS n FROM {m} ORDER BY n + 0", "-1|-2|-3|-4"),
        ("SELECT - n AS n FROM {m} ORDER BY n", "-4|-3|-2|-1"),
        (
            "SELECT DISTINCT n + 1 FROM {m} ORDER BY n + 1 DESC",
            "5|4|3|2",
        ),
        // A name alone refers to the result column, which is text here.
        (
            "SELECT (n + 8)::text AS n FROM {m} ORDER BY n",
            "10|11|12|9",
        ),
        (
            "SELECT ((NULL, 1) < (2, 3)) IS NULL, (1, 2) < (1, 3), (2, 1) <= (1, 9)",
            "true|true|false",
        ),
        (
            "SELECT TIMESTAMP '2024-02-29 12:00:00.5'::text",
            "2024-02-29 12:00:00.5",
        ),
        (
            "SELECT 'at ' || TIMESTAMP '2024-02-29'",
            "at 2024-02-29 00:00:00",
        ),
        (
            "SELECT TIME '12:30'::text, concat('x', true), 'x' || true",
            "12:30:00|xt|xtrue",
        ),
        (
            "SELECT greatest(TIMESTAMP '2024-01-01', DATE '2024-02-29')::text",
            "2024-02-29 00:00:00",
        ),
        (
            "SELECT CASE WHEN true THEN 1 ELSE '2' END, coalesce(NULL, '3', 4)",
            "1|3",
        ),
        (
            "SELECT avg(x) FROM (VALUES (0.0000001), (0.0000002)) v (x)",
            "0.000000150000000000000000",
        ),
        ("SELECT 0.0000001 / 4", "0.000000025000000000000000"),
        // `row_number` returns a BIGINT, and `extract` does not return an integer.
        (
            "SELECT (row_number() OVER (ORDER BY n) - 1) / 2 FROM {m} ORDER BY n",
            "0|0|1|1",
        ),
        (
            "SELECT x / -2 FROM (SELECT rank() OVER (ORDER BY n) AS x FROM {m}) r ORDER BY x",
            "0|-1|-1|-2",
        ),
        (
            "SELECT extract(month FROM DATE '2024-05-01') / 4, cardinality(ARRAY[1, 2, 3]) / 2",
            "1.2500000000000000|1",
        ),
        (
            "SELECT sum(x::real) FROM (VALUES (0.1), (0.2)) v (x)",
            "0.3",
        ),
        (
            "SELECT sum(x) OVER () FROM (VALUES (0.1::real), (0.2::real)) v (x)",
            "0.3|0.3",
        ),
        // A string literal takes the type of the other arguments.
        (
            "SELECT coalesce(NULL::date, '2024-01-31') + 1, nullif(true, 'yes') IS NULL",
            "2024-02-01|true",
        ),
        // IS NULL and IS NOT NULL are both false if only some values of a row are NULL.
        (
            "SELECT (1, NULL) IS NULL, (1, NULL) IS NOT NULL, (NULL, NULL) IS NULL",
            "false|false|true",
        ),
    ] {
        let sql = sql.replace("{m}", MESSAGES);
        assert_eq!(cells(&database, &sql, &[]), expected, "{sql}");
    }
}

#[test]
fn result_types_are_the_same_as_in_postgresql() {
    let (database, ..) = chat();
    for (sql, data_type) in [
        ("SELECT 1", DataType::Int),
        ("SELECT 1 / 2", DataType::Int),
        ("SELECT 2147483648", DataType::BigInt),
        ("SELECT mod(7, 2)", DataType::Int),
        ("SELECT nullif(7::smallint, 2)", DataType::SmallInt),
        ("SELECT 1 EXCEPT SELECT id FROM messages", DataType::BigInt),
        ("SELECT 1 INTERSECT SELECT 1::float8", DataType::Double),
        ("SELECT 1.5 UNION SELECT 1::float8", DataType::Double),
        (
            "SELECT CASE WHEN true THEN 1.5 ELSE 1::float8 END",
            DataType::Double,
        ),
        ("SELECT x FROM (VALUES (1), (2)) v (x)", DataType::Int),
        (
            "WITH RECURSIVE r AS (SELECT 1 AS n UNION ALL SELECT n + 1 FROM r WHERE n < 3) \
             SELECT n FROM r",
            DataType::Int,
        ),
    ] {
        let answer = database.select(sql, &[]);
        let answer = answer.unwrap_or_else(|error| panic!("{sql}: {error}"));
        assert_eq!(answer.columns[0].data_type, data_type, "{sql}");
    }
}

#[test]
fn statements_that_postgresql_refuses_are_errors() {
    let (database, ..) = chat();
    for (sql, code) in [
        ("SELECT 2147483647 + 1", ErrorCode::SqlExecutionError),
        (
            "SELECT id FROM messages UNION SELECT msg FROM messages",
            ErrorCode::InvalidSql,
        ),
        (
            "SELECT CASE WHEN true THEN id ELSE msg END FROM messages",
            ErrorCode::InvalidSql,
        ),
        ("SELECT CASE WHEN 1 THEN 2 END", ErrorCode::InvalidSql),
        (
            "SELECT coalesce(id, msg) FROM messages",
            ErrorCode::InvalidSql,
        ),
        (
            "SELECT coalesce(id, 'x') FROM messages",
            ErrorCode::TypeMismatch,
        ),
        ("SELECT NOT id FROM messages", ErrorCode::InvalidSql),
        (
            "SELECT (SELECT sum(m.id) FROM messages o LIMIT 1) FROM messages m",
            ErrorCode::InvalidSql,
        ),
        ("SELECT true AND 1", ErrorCode::InvalidSql),
        ("SELECT left(1.5, 1)", ErrorCode::InvalidSql),
        ("SELECT rpad(id, 3) FROM messages", ErrorCode::InvalidSql),
        (
            "SELECT date_trunc('day', msg) FROM messages",
            ErrorCode::InvalidSql,
        ),
        (
            "SELECT id FROM messages m WHERE EXISTS (SELECT 1 FROM messages o WHERE o.id = m.id \
             GROUP BY ROLLUP (o.msg))",
            ErrorCode::InvalidSql,
        ),
    ] {
        assert_eq!(database.code(sql, &[]), code, "{sql}");
    }
}
