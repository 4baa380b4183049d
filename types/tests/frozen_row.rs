//! Tests the encoding of rows. Logs, tables and messages contain it, so a change needs a new disk
//! version.

use std::sync::Arc;

use proptest::prelude::*;
use types::enum_type::EnumLabel;
use types::ids::ColumnId;
use types::interval::Interval;
use types::numeric::Numeric;
use types::opaque::{OpaqueType, OpaqueValue};
use types::row::{MalformedRow, decode, decode_columns, encode, schema_version};
use types::value::Value;

/// Returns an enum value as it is read from a row, without its label.
fn stored_enum(position: Vec<u8>) -> Value {
    let label = String::new();
    Value::Enum(Arc::new(EnumLabel { position, label }))
}

/// Returns a row of an array with two dimensions.
fn row(number: i32) -> Value {
    Value::Array(vec![Value::Int(number)])
}

fn numeric(text: &str) -> Value {
    Value::Numeric(Numeric::parse_any(text).expect("is a number"))
}

/// Returns a value of the type with this object id in PostgreSQL.
fn opaque(oid: u32, text: &str) -> Value {
    let of = OpaqueType::by_oid(oid).expect("is a type");
    Value::Opaque(OpaqueValue::parse(of, text).expect("is valid"))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
#[rustfmt::skip]
fn values_in_rows_are_frozen() {
    let values = [
        (Value::Null, "00".to_owned()),
        (Value::Boolean(false), "01".to_owned()),
        (Value::Boolean(true), "02".to_owned()),
        (Value::SmallInt(-1), "0301".to_owned()),
        (Value::SmallInt(i16::MIN), "03ffff03".to_owned()),
        (Value::Int(64), "048001".to_owned()),
        (Value::Int(i32::MAX), "04feffffff0f".to_owned()),
        (Value::BigInt(i64::MIN), "05ffffffffffffffffff01".to_owned()),
        (Value::BigInt(i64::MAX), "05feffffffffffffffff01".to_owned()),
        (Value::Float(-1.5), "06bfc00000".to_owned()),
        (Value::Double(-0.0), "078000000000000000".to_owned()),
        (Value::Decimal { unscaled: -12_345, scale: 2 }, "0802f1c001".to_owned()),
        (Value::Decimal { unscaled: i128::MIN, scale: 38 }, "0826ffffffffffffffffffffffffffffffffffff03".to_owned()),
        (Value::Text("aé\0".to_owned()), "090461c3a900".to_owned()),
        (Value::Text("x".repeat(128)), format!("098001{}", "78".repeat(128))),
        (Value::Timestamp(-1), "0a01".to_owned()),
        (Value::Timestamp(i64::MAX), "0afeffffffffffffffff01".to_owned()),
        (Value::DateTime(1_776_513_600_123_456), "0b80c997e1d9eea706".to_owned()),
        (Value::Date(-719_162), "0cf3e457".to_owned()),
        (Value::Time(86_399_999_999), "0dfeffbadd8305".to_owned()),
        (Value::Uuid([0xab; 16]), "0eabababababababababababababababab".to_owned()),
        (Value::Json("{\"a\":1}".to_owned()), "0f077b2261223a317d".to_owned()),
        (Value::Bytes(vec![0, 1, 0xff]), "10030001ff".to_owned()),
        (Value::File("{}".to_owned()), "11027b7d".to_owned()),
        (stored_enum(vec![0xa0, 2]), "1202a002".to_owned()),
        (Value::Array(vec![]), "1300".to_owned()),
        (Value::Array(vec![Value::Int(64), Value::Null]), "130404800100".to_owned()),
        (Value::Array(vec![row(1), row(2)]), "13081302040213020404".to_owned()),
        (numeric("-1.50"), "14052d312e3530".to_owned()),
        (numeric("NaN"), "14034e614e".to_owned()),
        (Value::Interval(Interval { months: 14, days: -3, micros: 14_706_700_000 }), "151c05c0bbb3c96d".to_owned()),
        (opaque(869, "10.1.2.3/8"), "16010a040a000000080a010203".to_owned()),
        (opaque(650, "::/0"), format!("16022206{}", "00".repeat(33))),
        (opaque(829, "08:00:2b:01:02:03"), "16030608002b010203".to_owned()),
        (opaque(14_000, "[1,-2]"), "160508bf8000003fffffff".to_owned()),
        (opaque(3614, "a:1,2B bc"), "16061300000002000000010000280261000180026263".to_owned()),
        (opaque(3615, "a:*A <2> !b"), "1607140000000402040002020101000062000108016100".to_owned()),
        (opaque(3734, "english"), "16080102".to_owned()),
        (opaque(1266, "12:30:00.5+02"), "16040c0000001636501b200000c4e0".to_owned()),
    ];
    for (value, frozen) in values {
        let row = encode(1, [(1, &value)]);
        assert_eq!(hex(&row), format!("0000000101{frozen}"), "{value:?}");
        assert_eq!(decode(&row).unwrap(), [(1, value)]);
    }
}

#[test]
fn the_layout_of_a_row_is_frozen() {
    let (text, null) = (Value::Text("hi".to_owned()), Value::Null);
    let row = encode(0x0102_0304, [(1, &text), (200, &null)]);
    assert_eq!(
        hex(&row),
        "01020304".to_owned() + "01" + "09026869" + "c801" + "00"
    );
    assert_eq!(schema_version(&row), Ok(0x0102_0304));
    assert_eq!(decode(&row).unwrap(), [(1, text), (200, null)]);
    let empty = encode(7, []);
    assert_eq!(hex(&empty), "00000007");
    assert_eq!(decode(&empty).unwrap(), []);
}

#[test]
fn damaged_rows_are_refused() {
    let cases: [(&str, &[u8]); 14] = [
        ("no schema version", &[0, 0, 0]),
        ("a column without a value", &[0, 0, 0, 1, 1]),
        (
            "an array with 7 dimensions",
            &[
                0, 0, 0, 1, 1, 19, 12, 19, 10, 19, 8, 19, 6, 19, 4, 19, 2, 19, 0,
            ],
        ),
        ("an unknown tag", &[0, 0, 0, 1, 1, 250]),
        (
            "a NUMERIC that begins with 0",
            &[0, 0, 0, 1, 1, 20, 2, b'0', b'7'],
        ),
        (
            "a NaN in lower case",
            &[0, 0, 0, 1, 1, 20, 3, b'n', b'a', b'n'],
        ),
        ("an INTERVAL without a time", &[0, 0, 0, 1, 1, 21, 0, 0]),
        ("text that ends early", &[0, 0, 0, 1, 1, 9, 3, b'a', b'b']),
        ("text that is not UTF-8", &[0, 0, 0, 1, 1, 9, 1, 0xff]),
        (
            "a SMALLINT of 17 bits",
            &[0, 0, 0, 1, 1, 3, 0x80, 0x80, 0x04],
        ),
        ("a number that does not end", &[0, 0, 0, 1, 1, 5, 0x80]),
        ("a FLOAT of three bytes", &[0, 0, 0, 1, 1, 6, 0, 0, 0]),
        (
            "a column id beyond 32 bits",
            &[0, 0, 0, 1, 0x80, 0x80, 0x80, 0x80, 0x10, 0],
        ),
        (
            "a length beyond memory",
            &[0, 0, 0, 1, 1, 9, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f],
        ),
    ];
    for (what, row) in cases {
        assert_eq!(decode(row), Err(MalformedRow), "{what}");
    }
}

/// A random value. Floats have random bits, because a row keeps the bits of a NaN.
fn any_value() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Boolean),
        any::<i16>().prop_map(Value::SmallInt),
        any::<i32>().prop_map(Value::Int),
        any::<i64>().prop_map(Value::BigInt),
        any::<u32>().prop_map(|bits| Value::Float(f32::from_bits(bits))),
        any::<u64>().prop_map(|bits| Value::Double(f64::from_bits(bits))),
        (any::<i128>(), any::<u8>())
            .prop_map(|(unscaled, scale)| Value::Decimal { unscaled, scale }),
        any::<String>().prop_map(Value::Text),
        any::<i64>().prop_map(Value::Timestamp),
        any::<i64>().prop_map(Value::DateTime),
        any::<i32>().prop_map(Value::Date),
        any::<i64>().prop_map(Value::Time),
        any::<[u8; 16]>().prop_map(Value::Uuid),
        any::<String>().prop_map(Value::Json),
        any::<Vec<u8>>().prop_map(Value::Bytes),
        any::<String>().prop_map(Value::File),
        any::<Vec<u8>>().prop_map(stored_enum),
        (any::<i64>(), 0..30_u8).prop_map(|(digits, scale)| numeric(&format!("{digits}e-{scale}"))),
        any::<(i32, i32, i64)>().prop_map(|(months, days, micros)| {
            Value::Interval(Interval {
                months,
                days,
                micros,
            })
        }),
        any::<Vec<Option<String>>>().prop_map(|texts| {
            let elements = texts.into_iter();
            Value::Array(
                elements
                    .map(|t| t.map_or(Value::Null, Value::Text))
                    .collect(),
            )
        }),
    ]
}

fn any_row() -> impl Strategy<Value = Vec<(ColumnId, Value)>> {
    proptest::collection::btree_map(prop_oneof![0..300_u32, any::<u32>()], any_value(), 0..12)
        .prop_map(|fields| fields.into_iter().collect())
}

/// Compares rows. Floats are equal if their bits are equal.
fn equal_bits(a: &[(ColumnId, Value)], b: &[(ColumnId, Value)]) -> bool {
    a.len() == b.len()
        && a.iter().zip(b).all(|((a_id, a), (b_id, b))| {
            a_id == b_id
                && match (a, b) {
                    (Value::Float(a), Value::Float(b)) => a.to_bits() == b.to_bits(),
                    (Value::Double(a), Value::Double(b)) => a.to_bits() == b.to_bits(),
                    _ => a == b,
                }
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn decoded_rows_equal_the_encoded_ones(version in any::<u32>(), fields in any_row()) {
        let row = encode(version, fields.iter().map(|(id, value)| (*id, value)));
        prop_assert_eq!(schema_version(&row), Ok(version));
        prop_assert!(equal_bits(&decode(&row).unwrap(), &fields));
    }

    #[test]
    fn decoding_some_columns_returns_the_same_values(
        fields in any_row(),
        picks in proptest::collection::vec(any::<prop::sample::Index>(), 0..4),
        others in proptest::collection::vec(any::<u32>(), 0..3),
    ) {
        let row = encode(1, fields.iter().map(|(id, value)| (*id, value)));
        let mut wanted = others;
        if !fields.is_empty() {
            wanted.extend(picks.iter().map(|pick| fields[pick.index(fields.len())].0));
        }
        wanted.sort_unstable();
        wanted.dedup();
        let mut found = Vec::new();
        decode_columns(&row, &wanted, |at, value| found.push((wanted[at], value))).unwrap();
        let mut expected = fields;
        expected.retain(|(id, _)| wanted.contains(id));
        prop_assert!(equal_bits(&found, &expected));
    }

    #[test]
    fn decoding_any_bytes_fails_or_returns_a_valid_row(bytes in any::<Vec<u8>>()) {
        if let Ok(fields) = decode(&bytes) {
            let row = encode(
                schema_version(&bytes).unwrap(),
                fields.iter().map(|(id, value)| (*id, value)),
            );
            prop_assert!(equal_bits(&decode(&row).unwrap(), &fields));
        }
    }

    #[test]
    fn a_truncated_row_has_fewer_fields_or_is_refused(
        fields in any_row(),
        at in any::<prop::sample::Index>(),
    ) {
        let row = encode(1, fields.iter().map(|(id, value)| (*id, value)));
        let cut = &row[..at.index(row.len())];
        if let Ok(found) = decode(cut) {
            prop_assert!(found.len() < fields.len());
            prop_assert!(equal_bits(&found, &fields[..found.len()]));
        }
    }
}
