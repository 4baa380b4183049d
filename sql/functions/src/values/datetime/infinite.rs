//! Parses infinite dates and times, and keeps them infinite in conversions.

use types::infinity;
use types::value::{DataType, Value};

use super::units::MICROS_PER_DAY;

/// Parses `infinity` or `-infinity`, in upper or lower case. Returns `None` for other texts and
/// types.
pub fn parse(text: &str, to: DataType) -> Option<Value> {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    if !unsigned.eq_ignore_ascii_case("infinity") {
        return None;
    }
    let (micros, days) = match text.starts_with('-') {
        true => (i64::MIN, i32::MIN),
        false => (i64::MAX, i32::MAX),
    };
    Some(match to {
        DataType::Timestamp => Value::Timestamp(micros),
        DataType::DateTime => Value::DateTime(micros),
        DataType::Date => Value::Date(days),
        _ => return None,
    })
}

/// Returns true for an infinite TIMESTAMP, DATETIME or DATE.
pub fn is_infinite(value: &Value) -> bool {
    match value {
        Value::Timestamp(micros) | Value::DateTime(micros) => infinity::of_time(*micros).is_some(),
        Value::Date(days) => infinity::of_date(*days).is_some(),
        _ => false,
    }
}

/// Returns a field of an infinite date or time. Fields that grow with time are infinite, and the
/// others are NULL. `name` is the full name of the field, such as `year`.
pub fn part(name: &str, at: &Value) -> Value {
    let grows = matches!(
        name,
        "epoch" | "julian" | "year" | "isoyear" | "decade" | "century" | "millennium"
    );
    let is_latest = matches!(
        at,
        Value::Timestamp(i64::MAX) | Value::DateTime(i64::MAX) | Value::Date(i32::MAX)
    );
    match (grows, is_latest) {
        (false, _) => Value::Null,
        (true, true) => Value::Double(f64::INFINITY),
        (true, false) => Value::Double(f64::NEG_INFINITY),
    }
}

/// Returns the start of a date in microseconds since 1970, or `None` if it is out of range.
pub fn start_of_date(days: i32) -> Option<i64> {
    match days {
        i32::MAX => Some(i64::MAX),
        i32::MIN => Some(i64::MIN),
        _ => i64::from(days).checked_mul(MICROS_PER_DAY),
    }
}

/// Returns the date of a time, in days since 1970, or `None` if it is out of range.
pub fn date_of(micros: i64) -> Option<i32> {
    match micros {
        i64::MAX => Some(i32::MAX),
        i64::MIN => Some(i32::MIN),
        _ => i32::try_from(micros.div_euclid(MICROS_PER_DAY)).ok(),
    }
}
