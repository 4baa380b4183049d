//! Values of all types in results, and the names and flags of result columns.

use proptest::prelude::*;
use types::cell::{JsonStyle, write_json};
use types::interval::Interval;
use types::numeric::Numeric;
use types::opaque::OpaqueValue;
use types::schema::{Column, TableKind};
use types::value::{DataType, Value};

use super::fixture::{Database, chat, column, text};

const PRICE: DataType = DataType::Decimal {
    precision: 20,
    scale: 4,
};

fn every_type() -> Vec<Column> {
    let opaque = DataType::ALL.into_iter();
    let opaque = opaque.filter(|of| matches!(of, DataType::Opaque(_)));
    let opaque = opaque.map(|of| (of.name().sql, of));
    [
        ("id", DataType::BigInt),
        ("boolean", DataType::Boolean),
        ("smallint_", DataType::SmallInt),
        ("int_", DataType::Int),
        ("bigint_", DataType::BigInt),
        ("float_", DataType::Float),
        ("double_", DataType::Double),
        ("decimal_", PRICE),
        ("numeric_", DataType::Numeric(None)),
        ("text_", DataType::Text),
        ("timestamp_", DataType::Timestamp),
        ("datetime_", DataType::DateTime),
        ("date_", DataType::Date),
        ("time_", DataType::Time),
        ("interval_", DataType::Interval),
        ("uuid_", DataType::Uuid),
        ("json_", DataType::Json),
        ("bytes_", DataType::Bytes),
        ("file_", DataType::File),
        ("ints_", array(DataType::Int)),
        ("texts_", array(DataType::Text)),
    ]
    .into_iter()
    .chain(opaque)
    .zip(1..)
    .map(|((name, data_type), id)| column(id, name, data_type))
    .collect()
}

fn value(data_type: DataType) -> BoxedStrategy<Value> {
    match data_type {
        DataType::Boolean => any::<bool>().prop_map(Value::Boolean).boxed(),
        DataType::SmallInt => any::<i16>().prop_map(Value::SmallInt).boxed(),
        DataType::Int => any::<i32>().prop_map(Value::Int).boxed(),
        DataType::BigInt => any::<i64>().prop_map(Value::BigInt).boxed(),
        DataType::Float => any::<f32>().prop_map(Value::Float).boxed(),
        DataType::Double => any::<f64>().prop_map(Value::Double).boxed(),
        DataType::Decimal { scale, .. } => any::<i64>()
            .prop_map(move |v| Value::Decimal {
                unscaled: v.into(),
                scale,
            })
            .boxed(),
        DataType::Numeric(_) => (any::<i64>(), 0..30_u8)
            .prop_map(|(digits, scale)| {
                let number = Numeric::parse(&format!("{digits}e-{scale}"));
                Value::Numeric(number.expect("is a number"))
            })
            .boxed(),
        DataType::Text => any::<String>().prop_map(Value::Text).boxed(),
        DataType::Timestamp => any::<i64>().prop_map(Value::Timestamp).boxed(),
        DataType::DateTime => any::<i64>().prop_map(Value::DateTime).boxed(),
        DataType::Date => any::<i32>().prop_map(Value::Date).boxed(),
        DataType::Time => (0..86_400_000_000_i64).prop_map(Value::Time).boxed(),
        DataType::Interval => (any::<i32>(), any::<i32>(), -(1_i64 << 53)..1_i64 << 53)
            .prop_map(|(months, days, micros)| {
                Value::Interval(Interval {
                    months,
                    days,
                    micros,
                })
            })
            .boxed(),
        DataType::Uuid => any::<[u8; 16]>().prop_map(Value::Uuid).boxed(),
        DataType::Json => any::<String>()
            .prop_map(|s| Value::Json(serde_json::json!([s]).to_string()))
            .boxed(),
        DataType::Bytes => any::<Vec<u8>>().prop_map(Value::Bytes).boxed(),
        DataType::File => any::<u8>()
            .prop_map(|n| Value::File(format!("{{\"n\": {n}}}")))
            .boxed(),
        DataType::Array(of) => {
            let elements = prop::collection::vec(prop::option::of(value(of.into())), 0..4);
            let or_null = |element: Option<Value>| element.unwrap_or(Value::Null);
            elements
                .prop_map(move |all| Value::Array(all.into_iter().map(or_null).collect()))
                .boxed()
        }
        DataType::Opaque(of) => {
            let sample = OpaqueValue::parse(of, of.definition().sample);
            Just(Value::Opaque(sample.expect("is valid"))).boxed()
        }
        DataType::Enum => unreachable!("no column has an enum type"),
    }
}

fn array(of: DataType) -> DataType {
    DataType::Array(of.try_into().unwrap())
}

fn row() -> impl Strategy<Value = Vec<Value>> {
    let columns = every_type();
    columns
        .into_iter()
        .skip(1)
        .map(|column| prop_oneof![1 => Just(Value::Null), 8 => value(column.data_type)].boxed())
        .collect::<Vec<_>>()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn values_of_all_types_are_returned_unchanged(row in row()) {
        let database = Database::new();
        let table = database.table(3, "every", TableKind::Shared, every_type());
        let row = [vec![Value::BigInt(1)], row].concat();
        database.insert(&table, None, &row);
        let types: Vec<DataType> = table.columns.iter().map(|c| c.data_type).collect();
        for sql in [
            "SELECT * FROM every",
            "SELECT * FROM every WHERE id = 1",
            "SELECT * FROM (SELECT * FROM every ORDER BY id LIMIT 5) AS e",
            "SELECT l.* FROM every l JOIN every r ON l.id = r.id",
        ] {
            let answer = database.select(sql, &[]).expect(sql);
            let answered: Vec<DataType> = answer.columns.iter().map(|c| c.data_type).collect();
            prop_assert_eq!(&answered, &types, "{}", sql);
            let cells = |rows: &[Vec<Value>]| {
                let mut out = String::new();
                for value in rows.iter().flatten() {
                    write_json(value, JsonStyle::Cell, &mut out);
                }
                out
            };
            // Compare cells, because NaN does not equal itself.
            prop_assert_eq!(cells(&answer.rows), cells(std::slice::from_ref(&row)), "{}", sql);
            prop_assert_eq!(answer.rows[0].len(), row.len());
        }
    }
}

#[test]
fn result_columns_have_the_same_names_as_in_postgresql() {
    let (database, ..) = chat();
    for (sql, names) in [
        ("SELECT id, m.msg FROM messages m", vec!["id", "msg"]),
        (
            "SELECT COUNT(*), Count(id), sum(id) AS total FROM messages",
            vec!["count", "count", "total"],
        ),
        (
            "SELECT 1, 'x', id + 1 FROM messages",
            vec!["?column?", "?column?", "?column?"],
        ),
        (
            "SELECT *, id + 1 FROM authors, (SELECT 1 AS id)",
            vec!["name", "age", "id", "?column?"],
        ),
        (
            "SELECT age + 1, * FROM authors",
            vec!["?column?", "name", "age"],
        ),
        (
            "SELECT max(age) FROM authors UNION ALL SELECT 1",
            vec!["max"],
        ),
        (
            "SELECT \"Id\" FROM (SELECT id AS \"Id\" FROM messages)",
            vec!["Id"],
        ),
        (
            "SELECT now() IS NULL, CURRENT_USER",
            vec!["?column?", "current_user"],
        ),
        ("SELECT NOT EXISTS (SELECT 1)", vec!["?column?"]),
        (
            "SELECT round(2.5), round(2.5::float8)",
            vec!["round", "round"],
        ),
        (
            "SELECT id::text, '1'::int, 2::bigint::text, DATE '2024-01-01' FROM messages",
            vec!["id", "int4", "text", "date"],
        ),
        (
            "SELECT '{1}'::int[], '1 day'::interval, '7'::oid",
            vec!["int4", "interval", "oid"],
        ),
        (
            "SELECT * FROM authors a, LATERAL (SELECT a.age, id FROM messages WHERE author = \
             a.name) m",
            vec!["name", "age", "age", "id"],
        ),
        (
            "SELECT CASE WHEN true THEN id END, CASE WHEN true THEN 1 ELSE age END FROM messages, \
             authors",
            vec!["case", "age"],
        ),
        (
            "SELECT (SELECT max(id) FROM messages), EXISTS (SELECT 1), trim(' a '), \
             substring('abc' FROM 2), extract(year FROM now()), coalesce(1, 2)",
            vec!["max", "exists", "btrim", "substring", "extract", "coalesce"],
        ),
        (
            "SELECT * FROM (SELECT abs(id), abs(id), id, id FROM messages) m",
            vec!["abs", "abs", "id", "id"],
        ),
    ] {
        let answer = database.select(sql, &[]).expect(sql);
        let answered: Vec<&str> = answer.columns.iter().map(|c| c.name.as_str()).collect();
        assert_eq!(answered, names, "{sql}");
    }
}

#[test]
fn queries_can_refer_to_computed_columns_by_name() {
    let (database, ..) = chat();
    for (sql, ids) in [
        (
            "SELECT abs FROM (SELECT abs(id) FROM messages) m ORDER BY abs",
            [1, 2, 3, 4],
        ),
        (
            "SELECT - id FROM messages ORDER BY \"?column?\"",
            [-4, -3, -2, -1],
        ),
        (
            "WITH m AS (SELECT max(id) FROM messages GROUP BY id) SELECT max FROM m ORDER BY 1",
            [1, 2, 3, 4],
        ),
    ] {
        let answer = database.select(sql, &[]).expect(sql);
        let expected = ids.map(|id| vec![Value::BigInt(id)]);
        assert_eq!(answer.rows, expected, "{sql}");
    }
}

#[test]
fn flags_mark_key_columns_and_not_null_columns() {
    let (database, ..) = chat();
    let flags = |sql: &str| {
        let answer = database.select(sql, &[]).expect(sql);
        answer
            .columns
            .iter()
            .map(|column| column.flags.clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        flags("SELECT * FROM messages"),
        [vec!["pk", "nn"], vec!["nn"], vec![]]
    );
    assert_eq!(
        flags("SELECT id, id + 1 FROM messages"),
        [vec!["pk", "nn"], vec![]]
    );
    let outer = "SELECT m.id, a.name FROM messages m LEFT JOIN authors a ON a.name = m.author";
    assert_eq!(flags(outer), [vec!["pk", "nn"], vec![]]);
}

#[test]
fn results_without_an_sql_type_get_the_nearest_one() {
    let (database, ..) = chat();
    for (sql, data_type, value) in [
        (
            "SELECT count(*) FROM messages",
            DataType::BigInt,
            Value::BigInt(4),
        ),
        (
            "SELECT avg(age) FROM authors",
            DataType::Numeric(None),
            Value::Numeric(Numeric::parse("40.0000000000000000").unwrap()),
        ),
        (
            "SELECT array_agg(id ORDER BY id) FROM messages",
            DataType::Array(DataType::BigInt.try_into().unwrap()),
            Value::Array((1..=4).map(Value::BigInt).collect()),
        ),
        (
            "SELECT named_struct('a', 1, 'b', 'x')",
            DataType::Text,
            text("(1,x)"),
        ),
        ("SELECT NULL", DataType::Text, Value::Null),
        (
            "SELECT 18446744073709551615 > 1",
            DataType::Boolean,
            Value::Boolean(true),
        ),
        (
            "SELECT CAST('2026-04-18' AS DATE)",
            DataType::Date,
            Value::Date(20_561),
        ),
        (
            "SELECT date_trunc('day', TIMESTAMP '2026-04-18T12:00:00Z')",
            DataType::Timestamp,
            Value::Timestamp(1_776_470_400_000_000),
        ),
        (
            "SELECT INTERVAL '1 day'",
            DataType::Interval,
            Value::Interval(Interval {
                days: 1,
                ..Interval::default()
            }),
        ),
        (
            "SELECT round(2.5::float8)",
            DataType::Double,
            Value::Double(2.0),
        ),
        (
            "SELECT CAST(1 AS DECIMAL(5,2))",
            DataType::Decimal {
                precision: 5,
                scale: 2,
            },
            Value::Decimal {
                unscaled: 100,
                scale: 2,
            },
        ),
        (
            "SELECT X'00ff'",
            DataType::Bytes,
            Value::Bytes(vec![0, 255]),
        ),
    ] {
        let answer = database
            .select(sql, &[])
            .unwrap_or_else(|e| panic!("{sql}: {e}"));
        assert_eq!(answer.columns[0].data_type, data_type, "{sql}");
        assert_eq!(answer.rows, [[value]], "{sql}");
    }
}
