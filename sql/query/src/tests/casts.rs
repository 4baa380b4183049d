//! Types of parameters, comparisons of different types, and casts, as in PostgreSQL.

use sql_catalog::session::Param;
use types::ErrorCode;
use types::cell::to_text;
use types::schema::TableKind;
use types::value::{DataType, Value};

use super::fixture::{Database, alice, column, expr, text};

/// Creates the accounts '7' and '007', and the numbers 1.40 and 2.60 as DECIMAL and DOUBLE.
fn database() -> Database {
    let database = Database::new();
    let columns = vec![
        column(1, "no", DataType::Text),
        column(2, "ok", DataType::Boolean),
    ];
    let account = database.table(1, "account", TableKind::Shared, columns);
    for (no, ok) in [("007", true), ("7", false)] {
        database.insert(&account, None, &[text(no), Value::Boolean(ok)]);
    }
    let (precision, scale) = (20, 4);
    let columns = vec![
        column(1, "id", DataType::Int),
        column(2, "n", DataType::Decimal { precision, scale }),
        column(3, "d", DataType::Double),
    ];
    let number = database.table(2, "number", TableKind::Shared, columns);
    for (id, unscaled, d) in [(1, 14_000, 1.4), (2, 26_000, 2.6)] {
        let n = Value::Decimal { unscaled, scale };
        database.insert(&number, None, &[Value::Int(id), n, Value::Double(d)]);
    }
    database
}

/// Returns all cells of the result as text, separated by `|`.
pub fn cells(database: &Database, sql: &str, params: &[Value]) -> String {
    let rows = database.select(sql, params);
    let rows = rows.unwrap_or_else(|error| panic!("{sql}: {error}")).rows;
    let cells: Vec<String> = rows.iter().flatten().map(to_text).collect();
    cells.join("|")
}

#[test]
fn parameters_take_the_type_of_the_other_operand() {
    let database = database();
    let seven = [Value::BigInt(7)];
    for (condition, expected) in [
        ("no = $1", "7"),
        ("$1 = no", "7"),
        ("no <> $1", "007"),
        ("no IN ('x', $1)", "7"),
        ("no BETWEEN $1 AND '8'", "7"),
        ("no LIKE $1", "7"),
        ("no < $1", "007"),
        ("CASE no WHEN $1 THEN true END", "7"),
        ("nullif(no, $1) IS NULL", "7"),
        ("no IS NOT DISTINCT FROM $1", "7"),
    ] {
        let sql = format!("SELECT no FROM account WHERE {condition}");
        assert_eq!(cells(&database, &sql, &seven), expected, "{sql}");
    }
    let sql = "SELECT no FROM account WHERE ok = $1";
    assert_eq!(cells(&database, sql, &[Value::BigInt(1)]), "007");
    assert_eq!(cells(&database, sql, &[text("no")]), "7");
    assert_eq!(cells(&database, "SELECT $1 + 1", &seven), "8");
    // The nearest REAL to 0.1 is not the nearest DOUBLE.
    let tenth = [sql_functions::values::numbers::number("0.1").expect("a number")];
    let sql = "SELECT 0.1::real = $1, 0.1::real IN ($1), 0.1::real BETWEEN $1 AND 1";
    assert_eq!(cells(&database, sql, &tenth), "true|true|true");
    assert_eq!(
        cells(
            &database,
            "SELECT id FROM number ORDER BY id LIMIT $1",
            &[text("1")]
        ),
        "1"
    );
}

#[test]
fn a_parameter_with_several_uses_gets_no_guessed_type() {
    let database = database();
    let half = [text("2.5")];
    assert_eq!(cells(&database, "SELECT round($1)", &half), "2");
    // The second use makes it a NUMERIC, which PostgreSQL rounds to 3 and not to 2 like a DOUBLE.
    let twice = database.select("SELECT round($1), $1::numeric", &half);
    assert!(twice.is_err(), "{twice:?}");
}

#[test]
fn parameters_in_compiled_conditions_take_the_same_types() {
    let database = database();
    let snapshot = database.snapshot();
    let catalog = database.engine.catalog();
    let table = catalog.table(&*snapshot, "demo", "account");
    let table = table.expect("memory").expect("a table").record;
    let params = [Value::BigInt(7)];
    let condition = database
        .engine
        .compile(&table, &expr("no = $1"), &alice(), &Param::all(&params))
        .expect("compiles");
    let matches = |no| condition.matches(&[text(no), Value::Null]);
    assert_eq!((matches("7"), matches("007")), (Ok(true), Ok(false)));
}

#[test]
fn comparing_different_types_is_an_error() {
    let database = database();
    for sql in [
        "SELECT no FROM account WHERE no = 7",
        "SELECT no FROM account WHERE no IN ('7', 7)",
        "SELECT no FROM account WHERE no BETWEEN 1 AND 9",
        "SELECT no FROM account WHERE no IN (SELECT id FROM number)",
        "SELECT no FROM account JOIN number ON no = id",
        "SELECT no FROM account JOIN (SELECT id AS no FROM number) x USING (no)",
        "SELECT no FROM account WHERE ok = 1",
        "SELECT nullif(no, 7) FROM account",
        "SELECT CASE no WHEN 7 THEN 1 END FROM account",
        "SELECT id FROM number WHERE id LIKE '1%'",
        "SELECT DATE '2024-01-01' = 5",
    ] {
        let error = database.select(sql, &[]).expect_err(sql);
        assert_eq!(error.code, ErrorCode::InvalidSql, "{sql}: {error}");
        assert!(
            error.message.contains("operator does not exist"),
            "{sql}: {error}"
        );
    }
    let bad = "SELECT id FROM number WHERE id = 'five'";
    assert_eq!(database.code(bad, &[]), ErrorCode::TypeMismatch);
}

#[test]
fn casts_round_in_results_and_conditions() {
    let database = database();
    for (sql, expected) in [
        (
            "SELECT 2.6::int, 2.5::int, -2.5::int, CAST(0.4 AS BIGINT)",
            "3|3|-3|0",
        ),
        (
            "SELECT 2.5::float8::int, 3.5::float8::int, d::int FROM number WHERE id = 2",
            "2|4|3",
        ),
        ("SELECT id FROM number WHERE n::int = 1", "1"),
        ("SELECT id FROM number WHERE d::int = 3", "2"),
        (
            "SELECT id FROM number WHERE CAST(n AS DECIMAL(9, 0)) = 3",
            "2",
        ),
        ("SELECT id FROM number WHERE id::text = '2'", "2"),
        (
            "SELECT 'abcdef'::varchar(3), 12345::varchar(2), 'xyz'::char",
            "abc|12|x",
        ),
        ("SELECT true::int, 0::boolean, 5::boolean", "1|false|true"),
        (
            "SELECT '1.10'::numeric, 7::numeric, 0.5::numeric(3, 2)",
            "1.10|7|0.50",
        ),
        (
            "SELECT 16777217::float, 16777217::real, 16777217::float(24)",
            "16777217|16777216|16777216",
        ),
        (
            "SELECT '2024-01-31T12:30:15.56Z'::timestamp(1)",
            "2024-01-31T12:30:15.600000Z",
        ),
        ("SELECT TRY_CAST('x' AS INT) IS NULL", "true"),
    ] {
        assert_eq!(cells(&database, sql, &[]), expected, "{sql}");
    }
    for sql in [
        "SELECT 99999::smallint",
        "SELECT 'x'::int",
        "SELECT 1234.5::numeric(4, 2)",
    ] {
        assert_eq!(
            database.code(sql, &[]),
            ErrorCode::SqlExecutionError,
            "{sql}"
        );
    }
    let no_cast = "SELECT 5::timestamp";
    assert_eq!(database.code(no_cast, &[]), ErrorCode::InvalidSql);
}

#[test]
fn numeric_parameters_keep_all_digits() {
    let database = database();
    let number = |text| [sql_functions::values::numbers::number(text).expect("a number")];
    for (sql, param, expected) in [
        (
            "SELECT CAST($1 AS DOUBLE)",
            "983.3767172194025",
            "983.3767172194025",
        ),
        (
            "SELECT CAST($1 AS DECIMAL(20, 4))",
            "99999999999999.9999",
            "99999999999999.9999",
        ),
        (
            "SELECT CAST($1 AS DOUBLE)",
            "1e300",
            &format!("1{}", "0".repeat(300)),
        ),
        ("SELECT $1", "-1.5e2", "-150"),
        (
            "SELECT $1",
            "0.1234567890123456789012345678901234567890",
            "0.1234567890123456789012345678901234567890",
        ),
        (
            "SELECT d * $1 FROM number WHERE id = 1",
            "983.3767172194025",
            "1376.7274041071635",
        ),
    ] {
        assert_eq!(
            cells(&database, sql, &number(param)),
            expected,
            "{sql} {param}"
        );
    }
}
