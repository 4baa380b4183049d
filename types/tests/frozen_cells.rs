//! Tests the JSON and text forms of values. Payloads are rendered when a message is read, so a
//! change here would change existing messages.

use std::sync::Arc;

use types::cell::{JsonStyle, push_json_string, timestamp_text, to_text, write_json};
use types::enum_type::EnumLabel;
use types::interval::Interval;
use types::numeric::Numeric;
use types::opaque::{OpaqueType, OpaqueValue};
use types::value::Value;

fn json(value: &Value, style: JsonStyle) -> String {
    let mut out = String::new();
    write_json(value, style, &mut out);
    out
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn decimal(unscaled: i128, scale: u8) -> Value {
    Value::Decimal { unscaled, scale }
}

fn numeric(text: &str) -> Value {
    Value::Numeric(Numeric::parse_any(text).expect("is a number"))
}

fn label(label: &str) -> Value {
    let (position, label) = (vec![0xa0, 2], label.to_owned());
    Value::Enum(Arc::new(EnumLabel { position, label }))
}

/// Returns a value of the type with this object id in PostgreSQL.
fn opaque(oid: u32, text: &str) -> Value {
    let of = OpaqueType::by_oid(oid).expect("is a type");
    Value::Opaque(OpaqueValue::parse(of, text).expect("is valid"))
}

/// Values with their JSON, which is equal in both styles, and their text.
#[rustfmt::skip]
fn cells() -> Vec<(Value, &'static str, &'static str)> {
    const SECOND: i64 = 1_000_000;
    const T: i64 = 1_776_513_600 * SECOND;
    vec![
        (Value::Null, "null", ""),
        (Value::Boolean(true), "true", "true"),
        (Value::Boolean(false), "false", "false"),
        (Value::SmallInt(-32_768), "-32768", "-32768"),
        (Value::Int(7), "7", "7"),
        (Value::BigInt(-9_223_372_036_854_775_808), "\"-9223372036854775808\"", "-9223372036854775808"),
        (Value::BigInt(0), "\"0\"", "0"),
        (Value::Float(0.1), "0.1", "0.1"),
        (Value::Float(1.0), "1.0", "1"),
        (Value::Float(f32::NAN), "\"NaN\"", "NaN"),
        (Value::Double(0.1), "0.1", "0.1"),
        (Value::Double(-0.0), "-0.0", "-0"),
        (Value::Double(100.0), "100.0", "100"),
        (Value::Double(f64::INFINITY), "\"Infinity\"", "inf"),
        (Value::Double(f64::NEG_INFINITY), "\"-Infinity\"", "-inf"),
        (Value::Double(f64::NAN), "\"NaN\"", "NaN"),
        (decimal(0, 0), "\"0\"", "0"),
        (decimal(12_345, 2), "\"123.45\"", "123.45"),
        (decimal(-5, 3), "\"-0.005\"", "-0.005"),
        (decimal(0, 2), "\"0.00\"", "0.00"),
        (decimal(i128::MIN, 0), "\"-170141183460469231731687303715884105728\"", "-170141183460469231731687303715884105728"),
        (numeric("-1.50"), "\"-1.50\"", "-1.50"),
        (numeric("NaN"), "\"NaN\"", "NaN"),
        (numeric("-inf"), "\"-Infinity\"", "-Infinity"),
        (Value::Interval(Interval { months: 14, days: -3, micros: 4 * 3_600 * SECOND + 500_000 }), "\"1 year 2 mons -3 days +04:00:00.5\"", "1 year 2 mons -3 days +04:00:00.5"),
        (Value::Interval(Interval::default()), "\"00:00:00\"", "00:00:00"),
        (opaque(869, "10.1.2.3/8"), "\"10.1.2.3/8\"", "10.1.2.3/8"),
        (opaque(3614, "b:2a,1 it's"), "\"'b':1,2A 'it''s'\"", "'b':1,2A 'it''s'"),
        (opaque(3615, "a:b*<->!(b|c)"), "\"'a':*B <-> !( 'b' | 'c' )\"", "'a':*B <-> !( 'b' | 'c' )"),
        (opaque(3734, "pg_catalog.simple"), "\"simple\"", "simple"),
        (opaque(869, "10.1.2.3"), "\"10.1.2.3\"", "10.1.2.3"),
        (opaque(14_000, "[1.0, -2e6]"), "\"[1,-2e+06]\"", "[1,-2e+06]"),
        (opaque(1266, "12:30:00.50-03:30"), "\"12:30:00.5-03:30\"", "12:30:00.5-03:30"),
        (opaque(650, "::/0"), "\"::/0\"", "::/0"),
        (opaque(829, "08:00:2b:01:02:03"), "\"08:00:2b:01:02:03\"", "08:00:2b:01:02:03"),
        (text(""), "\"\"", ""),
        (text("a\"b\\c/\n\u{1}é\u{1f600}"), "\"a\\\"b\\\\c/\\n\\u0001é\u{1f600}\"", "a\"b\\c/\n\u{1}é\u{1f600}"),
        (Value::Timestamp(T), "\"2026-04-18T12:00:00Z\"", "2026-04-18T12:00:00Z"),
        (Value::Timestamp(T + 123_456), "\"2026-04-18T12:00:00.123456Z\"", "2026-04-18T12:00:00.123456Z"),
        (Value::Timestamp(T + 100_000), "\"2026-04-18T12:00:00.100000Z\"", "2026-04-18T12:00:00.100000Z"),
        (Value::DateTime(-1), "\"1969-12-31T23:59:59.999999Z\"", "1969-12-31T23:59:59.999999Z"),
        (Value::Timestamp(i64::MAX), "\"infinity\"", "infinity"),
        (Value::DateTime(i64::MIN), "\"-infinity\"", "-infinity"),
        (Value::Date(i32::MAX), "\"infinity\"", "infinity"),
        (Value::Date(0), "\"1970-01-01\"", "1970-01-01"),
        (Value::Date(20_561), "\"2026-04-18\"", "2026-04-18"),
        (Value::Date(-719_162), "\"0001-01-01\"", "0001-01-01"),
        (Value::Time(43_200 * SECOND), "\"12:00:00.000000\"", "12:00:00.000000"),
        (Value::Time(86_399_999_999), "\"23:59:59.999999\"", "23:59:59.999999"),
        (Value::Uuid([0xab; 16]), "\"abababab-abab-abab-abab-abababababab\"", "abababab-abab-abab-abab-abababababab"),
        (Value::Bytes(vec![]), "[]", ""),
        (Value::Bytes(vec![0, 10, 255]), "[0,10,255]", "000aff"),
        (Value::File("{\"id\":\"f1\"}".to_owned()), "\"{\\\"id\\\":\\\"f1\\\"}\"", "{\"id\":\"f1\"}"),
        (Value::Array(vec![Value::BigInt(1), Value::Null, text("a")]), "[\"1\",null,\"a\"]", "[\"1\",null,\"a\"]"),
        (label("so \"so\""), "\"so \\\"so\\\"\"", "so \"so\""),
    ]
}

#[test]
fn cells_are_frozen() {
    for (value, frozen, _) in cells() {
        assert_eq!(json(&value, JsonStyle::Cell), frozen, "{value:?}");
        assert_eq!(json(&value, JsonStyle::Payload), frozen, "{value:?}");
    }
}

#[test]
fn texts_are_frozen() {
    for (value, _, frozen) in cells() {
        assert_eq!(to_text(&value), frozen, "{value:?}");
    }
}

#[test]
fn cells_are_json() {
    for (value, ..) in cells() {
        let cell = json(&value, JsonStyle::Cell);
        assert!(
            serde_json::from_str::<serde_json::Value>(&cell).is_ok(),
            "{cell}"
        );
    }
}

#[test]
fn json_is_inlined_in_payloads_only() {
    let value = Value::Json("{\"a\": [1, \"b\"]}".to_owned());
    assert_eq!(json(&value, JsonStyle::Payload), "{\"a\": [1, \"b\"]}");
    assert_eq!(
        json(&value, JsonStyle::Cell),
        "\"{\\\"a\\\": [1, \\\"b\\\"]}\""
    );
    assert_eq!(to_text(&value), "{\"a\": [1, \"b\"]}");
}

/// Values outside the range of the calendar library are clamped to it.
#[test]
fn values_outside_the_calendar_have_a_text() {
    let (latest, earliest) = (i64::MAX - 1, i64::MIN + 1);
    assert_eq!(timestamp_text(latest), "+262142-12-31T23:59:59.999999Z");
    assert_eq!(timestamp_text(earliest), "-262143-01-01T00:00:00Z");
    assert_eq!(to_text(&Value::Date(i32::MAX - 1)), "+262142-12-31");
    assert_eq!(to_text(&Value::Date(i32::MIN + 1)), "-262143-01-01");
    for micros in [i64::MIN, -1, 86_400_000_000, i64::MAX] {
        assert_eq!(to_text(&Value::Time(micros)).len(), "00:00:00.000000".len());
    }
}

#[test]
fn strings_are_escaped() {
    let mut out = "x".to_owned();
    push_json_string(&mut out, "\u{0}\t\u{7f}</script>");
    assert_eq!(out, "x\"\\u0000\\t\u{7f}</script>\"");
    for character in (0..=0x100).filter_map(char::from_u32) {
        let text = format!("before{character}after");
        let mut out = String::new();
        push_json_string(&mut out, &text);
        assert_eq!(out, serde_json::to_string(&text).unwrap());
    }
}
