use types::interval::Interval;
use types::numeric::{Digits, Numeric};
use types::value::{DataType, Value};

use super::cast;

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn decimal(unscaled: i128, scale: u8) -> Value {
    Value::Decimal { unscaled, scale }
}

fn good(value: Value, to: DataType, expected: Value) {
    assert_eq!(cast(value.clone(), to), Ok(expected), "{value:?} as {to:?}");
}

fn bad(value: Value, to: DataType) {
    let error = cast(value.clone(), to).expect_err(&format!("{value:?} as {to:?}"));
    assert_eq!(
        error.code,
        types::ErrorCode::TypeMismatch,
        "{value:?} as {to:?}: {error}"
    );
}

#[test]
fn integers_have_ranges() {
    good(
        Value::BigInt(32_767),
        DataType::SmallInt,
        Value::SmallInt(32_767),
    );
    bad(Value::BigInt(32_768), DataType::SmallInt);
    good(
        Value::BigInt(-2_147_483_648),
        DataType::Int,
        Value::Int(i32::MIN),
    );
    bad(Value::BigInt(2_147_483_648), DataType::Int);
    good(Value::Double(2.5), DataType::Int, Value::Int(2));
    good(Value::Double(-3.5), DataType::Int, Value::Int(-4));
    good(decimal(-25, 1), DataType::Int, Value::Int(-3));
    bad(Value::Double(f64::NAN), DataType::BigInt);
    bad(Value::Double(1e19), DataType::BigInt);
    good(text(" 42 "), DataType::BigInt, Value::BigInt(42));
    bad(text("4x"), DataType::BigInt);
    bad(text(""), DataType::BigInt);
    bad(Value::Boolean(true), DataType::Int);
    bad(Value::Int(1), DataType::Boolean);
}

#[test]
fn decimals_round_half_away_from_zero_and_have_a_precision() {
    let money = DataType::Decimal {
        precision: 5,
        scale: 2,
    };
    good(text("1.005"), money, decimal(101, 2));
    good(text("-1.005"), money, decimal(-101, 2));
    good(text("1.0049"), money, decimal(100, 2));
    good(text("1e2"), money, decimal(10_000, 2));
    good(text("12345e-3"), money, decimal(1_235, 2));
    good(text("0.004"), money, decimal(0, 2));
    good(text("0.005"), money, decimal(1, 2));
    good(text("5e-3"), money, decimal(1, 2));
    good(text("5e-4"), money, decimal(0, 2));
    good(text("0e999999999"), money, decimal(0, 2));
    bad(text("1000"), money);
    bad(text("999.995"), money);
    bad(text("1e999999999"), money);
    bad(text("."), money);
    bad(text("--1"), money);
    bad(text("NaN"), money);
    good(Value::Double(0.1), money, decimal(10, 2));
    // A DOUBLE stores 1.005 as 1.00499…, but the cast uses only its 15 significant digits.
    good(Value::Double(1.005), money, decimal(101, 2));
    bad(Value::Double(f64::INFINITY), money);
    good(Value::BigInt(-7), money, decimal(-700, 2));
    bad(Value::BigInt(1_000), money);
    good(decimal(1_005, 3), money, decimal(101, 2));
    good(decimal(15, 1), DataType::Int, Value::Int(2));
    good(decimal(15, 1), DataType::Double, Value::Double(1.5));
    let widest = DataType::Decimal {
        precision: 38,
        scale: 0,
    };
    let nines = "9".repeat(38);
    good(text(&nines), widest, decimal(10_i128.pow(38) - 1, 0));
    bad(text(&format!("{nines}9")), widest);
    let fraction = DataType::Decimal {
        precision: 38,
        scale: 38,
    };
    good(
        text(&format!("0.{nines}")),
        fraction,
        decimal(10_i128.pow(38) - 1, 38),
    );
    bad(Value::Int(1), fraction);
}

#[test]
fn numerics_keep_their_digits() {
    let numeric = |text: &str| Value::Numeric(Numeric::parse(text).expect("is a number"));
    let any = DataType::Numeric(None);
    good(text(" 1.50 "), any, numeric("1.50"));
    good(decimal(150, 2), any, numeric("1.50"));
    good(Value::BigInt(-7), any, numeric("-7"));
    good(Value::Double(0.1), any, numeric("0.1"));
    good(Value::Double(1e20), any, numeric("100000000000000000000"));
    good(Value::Float(2.5), any, numeric("2.5"));
    good(numeric("2.5"), DataType::Int, Value::Int(3));
    good(numeric("2.50"), DataType::Double, Value::Double(2.5));
    good(numeric("2.50"), DataType::Text, text("2.50"));
    bad(numeric("1e40"), DataType::BigInt);
    for refused in ["-NaN", "1e1000", "1,5", ""] {
        bad(text(refused), any);
    }
    let two_places = DataType::Numeric(Some(Digits {
        precision: 40,
        scale: 2,
    }));
    good(numeric("-1.005"), two_places, numeric("-1.01"));
    good(Value::Int(1), two_places, numeric("1.00"));
    bad(numeric("1e38"), two_places);
}

#[test]
fn only_a_numeric_without_a_precision_can_be_infinite() {
    let numeric = |text: &str| Value::Numeric(Numeric::parse_any(text).expect("is a number"));
    let (nan, infinity) = (numeric("NaN"), numeric("Infinity"));
    let any = DataType::Numeric(None);
    good(text(" nan "), any, nan.clone());
    good(text("-INF"), any, numeric("-Infinity"));
    good(Value::Float(f32::NAN), any, nan.clone());
    good(Value::Double(f64::INFINITY), any, infinity.clone());
    good(
        infinity.clone(),
        DataType::Double,
        Value::Double(f64::INFINITY),
    );
    good(nan.clone(), DataType::Text, text("NaN"));
    let digits = Digits {
        precision: 40,
        scale: 2,
    };
    good(nan.clone(), DataType::Numeric(Some(digits)), nan.clone());
    let money = DataType::Decimal {
        precision: 5,
        scale: 2,
    };
    for (value, to, reason) in [
        (
            infinity.clone(),
            DataType::Numeric(Some(digits)),
            "overflow",
        ),
        (text("NaN"), money, "use NUMERIC"),
        (nan, DataType::Int, "cannot convert NaN to integer"),
        (
            infinity,
            DataType::BigInt,
            "cannot convert infinity to bigint",
        ),
    ] {
        let error = cast(value, to).expect_err("is refused");
        assert!(error.message.contains(reason), "{}", error.message);
    }
}

#[test]
fn intervals_keep_their_parts() {
    let interval = |months, days, micros| {
        Value::Interval(Interval {
            months,
            days,
            micros,
        })
    };
    let (hour, second) = (3_600_000_000, 1_000_000);
    let given = text("1 mon -3 days 02:00");
    good(given, DataType::Interval, interval(1, -3, 2 * hour));
    good(interval(0, 1, hour), DataType::Text, text("1 day 01:00:00"));
    good(interval(1, 1, 25 * hour), DataType::Time, Value::Time(hour));
    good(Value::Time(hour), DataType::Interval, interval(0, 0, hour));
    // Queries count the nanoseconds of the time in 64 bits.
    let longest = i64::MAX / 1_000;
    let given = text("2562047:47:16.854775");
    good(given, DataType::Interval, interval(0, 0, longest));
    for refused in ["2562047:47:16.854776", "soon"] {
        bad(text(refused), DataType::Interval);
    }
    bad(Value::Int(5), DataType::Interval);
    let rounded = |micros, digits| super::rounded(interval(1, 1, micros), digits);
    assert_eq!(rounded(-5_000, 2), Ok(interval(1, 1, -10_000)));
    assert_eq!(rounded(second / 2 - 1, 0), Ok(interval(1, 1, 0)));
    assert!(rounded(longest, 0).is_err());
}

#[test]
fn times_are_read_as_utc() {
    let micros = 1_776_513_600_000_000;
    for spelling in [
        "2026-04-18T12:00:00Z",
        "2026-04-18 12:00:00",
        "2026-04-18T14:00:00+02:00",
        "2026-04-18T12:00:00.000000Z",
    ] {
        good(
            text(spelling),
            DataType::Timestamp,
            Value::Timestamp(micros),
        );
        good(text(spelling), DataType::DateTime, Value::DateTime(micros));
    }
    good(
        text("2026-04-18"),
        DataType::Timestamp,
        Value::Timestamp(micros - 43_200_000_000),
    );
    good(text("2026-04-18"), DataType::Date, Value::Date(20_561));
    good(
        Value::Timestamp(micros),
        DataType::Date,
        Value::Date(20_561),
    );
    good(Value::Timestamp(-1), DataType::Date, Value::Date(-1));
    good(
        Value::Timestamp(-1),
        DataType::Time,
        Value::Time(86_399_999_999),
    );
    good(
        Value::Date(1),
        DataType::Timestamp,
        Value::Timestamp(86_400_000_000),
    );
    good(
        text("12:00:00.000001"),
        DataType::Time,
        Value::Time(43_200_000_001),
    );
    bad(text("25:00:00"), DataType::Time);
    bad(text("yesterday"), DataType::Timestamp);
    bad(text("2026-02-30"), DataType::Date);
    bad(Value::BigInt(5), DataType::Timestamp);
}

#[test]
fn json_uuid_bytes_and_files_are_validated() {
    good(
        text("{\"a\": [1]}"),
        DataType::Json,
        Value::Json("{\"a\": [1]}".to_owned()),
    );
    bad(text("{\"a\": "), DataType::Json);
    bad(text(&"[".repeat(100_000)), DataType::Json);
    let deep = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    good(text(&deep), DataType::Json, Value::Json(deep.clone()));
    good(
        text("550E8400-E29B-41D4-A716-446655440000"),
        DataType::Uuid,
        Value::Uuid(0x550e8400_e29b_41d4_a716_446655440000_u128.to_be_bytes()),
    );
    bad(text("550e8400"), DataType::Uuid);
    good(text("\\x00fF"), DataType::Bytes, Value::Bytes(vec![0, 255]));
    good(text("ab"), DataType::Bytes, Value::Bytes(b"ab".to_vec()));
    bad(text("\\x0"), DataType::Bytes);
    good(text("{}"), DataType::File, Value::File("{}".to_owned()));
    bad(text("[]"), DataType::File);
}

#[test]
fn infinite_floats_are_valid_but_overflow_is_an_error() {
    bad(Value::Double(1e300), DataType::Float);
    bad(Value::Double(1e-69), DataType::Float);
    good(
        Value::Double(f64::INFINITY),
        DataType::Float,
        Value::Float(f32::INFINITY),
    );
    bad(text("1e999"), DataType::Double);
    bad(text("10e-400"), DataType::Double);
    bad(text("1e-50"), DataType::Float);
    good(text("0e-400"), DataType::Double, Value::Double(0.0));
    good(
        text("-Infinity"),
        DataType::Double,
        Value::Double(f64::NEG_INFINITY),
    );
    good(text("1.5"), DataType::Float, Value::Float(1.5));
}

#[test]
fn all_types_except_bytes_are_cast_to_text() {
    good(Value::Int(5), DataType::Text, text("5"));
    good(Value::Boolean(true), DataType::Text, text("true"));
    good(Value::Json("{}".to_owned()), DataType::Text, text("{}"));
    bad(Value::Bytes(vec![1]), DataType::Text);
    good(Value::Null, DataType::Uuid, Value::Null);
    let error = cast(text(&"x".repeat(1 << 25)), DataType::Text).expect_err("too large");
    assert_eq!(error.code, types::ErrorCode::ValueTooLarge);
}

#[test]
fn floats_are_formatted_as_in_postgresql() {
    for (value, expected) in [
        (0.0, "0"),
        (-0.0, "-0"),
        (1.0, "1"),
        (-2.5, "-2.5"),
        (0.1, "0.1"),
        (0.0001, "0.0001"),
        (0.000_012, "1.2e-05"),
        (123_456_789.25, "123456789.25"),
        (1e14, "100000000000000"),
        (1e15, "1e+15"),
        (1.5e300, "1.5e+300"),
        (-5e-324, "-5e-324"),
        (f64::NAN, "NaN"),
        (f64::INFINITY, "Infinity"),
        (f64::NEG_INFINITY, "-Infinity"),
    ] {
        good(Value::Double(value), DataType::Text, text(expected));
    }
    for (value, expected) in [(0.1_f32, "0.1"), (123_456.0, "123456"), (1e6, "1e+06")] {
        good(Value::Float(value), DataType::Text, text(expected));
    }
}

#[test]
fn a_time_is_not_rounded_to_the_next_day() {
    let late = Value::Time(86_399_500_000);
    assert_eq!(super::rounded(late.clone(), 1), Ok(late.clone()));
    assert!(super::rounded(late, 0).is_err());
}
