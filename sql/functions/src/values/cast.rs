//! Converts values to the type of a column, as an assignment does.
//!
//! As in PostgreSQL, an assignment converts between numeric types, between dates and times, and
//! from every type except BYTES to TEXT. It rounds numbers and refuses values that are out of
//! range. Unlike in PostgreSQL, it also converts text to every type, because clients send
//! parameters as text.

use serde::de::IgnoredAny;
use sql_syntax::names::full_name;
use types::cell::to_text;
use types::interval::Interval;
use types::limits::ROW_MAX_BYTES;
use types::numeric::{Digits, Numeric};
use types::opaque::{OpaqueType, OpaqueValue};
use types::schema::{Column, SECOND_DIGITS_MAX, TextLength};
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};
use types::{Error, ErrorCode, Result, infinity};

use super::datetime::infinite::{date_of, is_infinite, start_of_date};
use super::datetime::iso::with_era;
use super::datetime::time_tz::{self, TIMETZ};
use super::datetime::zones;
use super::interval::LastField;
use super::numbers::{self, decimal_from_text};
use super::{array_text, bytes, cast_error, datetime, enums, interval};
use crate::time_zone;

const MICROS_PER_SECOND: i64 = 1_000_000;
const MICROS_PER_DAY: i64 = 86_400_000_000;
/// Microseconds from 1970 to 2000.
const MICROS_UNTIL_2000: i64 = 10_957 * MICROS_PER_DAY;
/// Number of significant decimal digits that every FLOAT preserves. Values with more digits before
/// the point are written with an exponent.
const FLOAT_DIGITS: i32 = 6;
/// The same for DOUBLE.
const DOUBLE_DIGITS: i32 = 15;

/// Converts `value` to the type `to`.
///
/// # Errors
/// - `TYPE_MISMATCH` if there is no such conversion, if the value is out of range, or if text does
///   not have the syntax of the type.
/// - `VALUE_TOO_LARGE` if text or bytes exceed [`ROW_MAX_BYTES`].
pub fn cast(value: Value, to: DataType) -> Result<Value> {
    let cast = match (value, to) {
        (Value::Null, _) => Some(Value::Null),
        (Value::Opaque(v), to @ DataType::Array(_)) if v.of() == OpaqueType::VECTOR => {
            let numbers = v.vector().into_iter().flatten();
            return cast(Value::Array(numbers.map(Value::Float).collect()), to);
        }
        (Value::Array(numbers), DataType::Opaque(OpaqueType::VECTOR)) => {
            return cast(Value::Text(array_text::to_text(&numbers)?), to);
        }
        (value, DataType::Array(element)) => return array_text::convert(value, element),
        (value @ (Value::Text(_) | Value::Json(_) | Value::File(_) | Value::Bytes(_)), to)
            if value.data_type() == Some(to) =>
        {
            return check_size(value);
        }
        // DECIMALs are left out, because `number` below must check their digits.
        (value, to) if value.data_type() == Some(to) && !matches!(to, DataType::Decimal { .. }) => {
            Some(value)
        }
        (Value::Text(text), to) => {
            return check_size(
                from_text(&text, to).ok_or_else(|| cast_error::invalid_text(&text, to))?,
            );
        }
        (value @ Value::Bytes(_), DataType::Text) => {
            return Err(cast_error::cannot_cast(&value, DataType::Text));
        }
        (Value::Array(elements), DataType::Text) => {
            return array_text::to_text(&elements).map(Value::Text);
        }
        (value, DataType::Text) => to_text_value(value),
        (Value::Timestamp(v), DataType::DateTime) => {
            time_zone::current().instant_of(v).map(Value::DateTime)
        }
        (Value::DateTime(v), DataType::Timestamp) => {
            time_zone::current().local_of(v).map(Value::Timestamp)
        }
        (instant @ Value::DateTime(_), DataType::Date | DataType::Time) => {
            return cast(cast(instant, DataType::Timestamp)?, to);
        }
        (Value::Timestamp(v), DataType::Date) => date_of(v).map(Value::Date),
        (Value::Timestamp(v), DataType::Time) => Some(match infinity::of_time(v) {
            Some(_) => Value::Null,
            None => Value::Time(v.rem_euclid(MICROS_PER_DAY)),
        }),
        (Value::Interval(v), DataType::Time) => {
            Some(Value::Time(v.micros.rem_euclid(MICROS_PER_DAY)))
        }
        (Value::Time(micros), DataType::Interval) => Some(Value::Interval(Interval {
            micros,
            ..Interval::default()
        })),
        (Value::Date(v), DataType::Timestamp) => start_of_date(v).map(Value::Timestamp),
        (Value::Date(v), DataType::DateTime) => start_of_date(v)
            .and_then(|start| time_zone::current().instant_of(start))
            .map(Value::DateTime),
        (Value::Json(text), DataType::File) if is_object(&text) => Some(Value::File(text)),
        (Value::File(text), DataType::Json) => Some(Value::Json(text)),
        (value @ Value::Opaque(_), _) | (value, DataType::Opaque(_)) => return opaque(&value, to),
        (value, to) => {
            return number(&value, to).ok_or_else(|| cast_error::cannot_cast(&value, to));
        }
    };
    cast.ok_or_else(|| cast_error::out_of_range(to))
}

/// Converts a value from or to one of the types in [`types::opaque`].
fn opaque(value: &Value, to: DataType) -> Result<Value> {
    let cannot_cast = || cast_error::cannot_cast(value, to);
    let time = match (value, to) {
        (Value::Opaque(v), DataType::Opaque(of)) => {
            return v.cast(of).map(Value::Opaque).ok_or_else(cannot_cast);
        }
        (Value::Opaque(v), DataType::Time) => {
            let micros = v.time_tz().ok_or_else(cannot_cast)?.micros();
            if micros == MICROS_PER_DAY {
                return Err(cast_error::invalid_text("24:00", to));
            }
            Some(Value::Time(micros))
        }
        (Value::Time(micros), TIMETZ) => time_tz::of_time(*micros),
        (Value::DateTime(_), TIMETZ) if is_infinite(value) => Some(Value::Null),
        (Value::DateTime(instant), TIMETZ) => time_tz::of_instant(*instant),
        _ => return Err(cannot_cast()),
    };
    time.ok_or_else(|| cast_error::out_of_range(to))
}

/// Converts `value` to the type and length of the column.
///
/// # Errors
/// The errors of [`cast`]. `TYPE_MISMATCH` if text is longer than the column allows.
pub fn assign(value: Value, column: &Column) -> Result<Value> {
    if let Some(of) = &column.enum_type {
        return match column.is_enum_array() {
            true => enums::convert_all(cast(value, column.data_type)?, of),
            false => enums::convert(value, of),
        };
    }
    match (cast(value, column.data_type)?, column.length) {
        (value, Some(length)) => with_length(value, length),
        (value, _) => match column.second_digits {
            Some(digits) => rounded(value, digits.into()),
            None => Ok(value),
        },
    }
}

/// Gives a text or a vector, or all elements of an array, the length of a column.
///
/// # Errors
/// `TYPE_MISMATCH` if it does not fit.
pub fn with_length(value: Value, length: TextLength) -> Result<Value> {
    match value {
        Value::Opaque(ref opaque) => match (length, opaque.vector().map(|all| all.len())) {
            (TextLength::Vector(wanted), Some(given)) if wanted as usize != given => {
                let message = format!("expected {wanted} dimensions, not {given}");
                Err(types::SqlState::DataException.mismatch(message))
            }
            _ => Ok(value),
        },
        Value::Text(text) => of_length(text, length).map(Value::Text),
        Value::Array(elements) => {
            let elements = elements.into_iter();
            let elements = elements.map(|element| with_length(element, length));
            elements.collect::<Result<_>>().map(Value::Array)
        }
        other => Ok(other),
    }
}

/// Shortens text to the length of a column by removing blanks, or returns an error if that is not
/// possible. The blanks at the end of a CHAR(n) have no meaning, and are not stored.
fn of_length(text: String, length: TextLength) -> Result<String> {
    match length {
        TextLength::Varchar(most) => {
            shortened(text, most).ok_or_else(|| cast_error::too_long(length))
        }
        TextLength::Char(most) => {
            let mut text = shortened(text, most).ok_or_else(|| cast_error::too_long(length))?;
            text.truncate(text.trim_end_matches(' ').len());
            Ok(text)
        }
        TextLength::Vector(_) => Ok(text),
    }
}

/// Truncates text to this number of characters. Returns None if that would remove characters other
/// than blanks.
fn shortened(mut text: String, characters: u32) -> Option<String> {
    let characters = usize::try_from(characters).unwrap_or(usize::MAX);
    // Every character has at least one byte, so shorter text is not too long.
    if text.len() > characters
        && let Some((end, _)) = text.char_indices().nth(characters)
    {
        let is_blank = text[end..].bytes().all(|byte| byte == b' ');
        is_blank.then(|| text.truncate(end))?;
    }
    Some(text)
}

/// Returns the SQL name of a column's type.
pub fn column_type(column: &Column) -> String {
    if let Some(of) = column.user_type() {
        return full_name(of.namespace(), of.name()) + &enums::brackets(column);
    }
    match (column.length, column.second_digits) {
        (Some(TextLength::Vector(length)), _) => {
            let plain = column.data_type.to_string();
            plain.replacen("VECTOR", &TextLength::Vector(length).to_string(), 1)
        }
        (Some(length), _) => {
            let of_text = column.data_type.to_string();
            of_text.replacen(DataType::Text.name().sql, &length.to_string(), 1)
        }
        (None, Some(digits)) => format!("{}({digits})", column.data_type),
        (None, None) if column.is_jsonb => {
            column.data_type.to_string().replacen("JSON", "JSONB", 1)
        }
        (None, None) if column.is_float => "FLOAT".to_owned(),
        (None, None) => column.data_type.to_string(),
    }
}

/// Converts `value` to the type `to`, as CAST does. In addition to the conversions of [`cast`], it
/// converts between integers and BOOLEAN, BYTES to TEXT, and JSON to the number or boolean that it
/// contains.
///
/// # Errors
/// The errors of [`cast`].
pub fn explicit(value: Value, to: DataType) -> Result<Value> {
    match (&value, to) {
        (Value::Boolean(v), DataType::SmallInt | DataType::Int | DataType::BigInt) => {
            cast(Value::Int(i32::from(*v)), to)
        }
        (Value::SmallInt(0) | Value::Int(0) | Value::BigInt(0), DataType::Boolean) => {
            Ok(Value::Boolean(false))
        }
        (Value::SmallInt(_) | Value::Int(_) | Value::BigInt(_), DataType::Boolean) => {
            Ok(Value::Boolean(true))
        }
        (Value::Bytes(_), DataType::Text) => Ok(Value::Text(format!("\\x{}", to_text(&value)))),
        (Value::Json(json), to) if to.is_numeric() || to == DataType::Boolean => {
            of_json(json.trim(), to)
        }
        (Value::Array(_), DataType::Array(element)) => {
            cast(explicit_elements(value, element.innermost())?, to)
        }
        _ => cast(value, to),
    }
}

/// Converts the values in all dimensions of an array with [`explicit`].
fn explicit_elements(value: Value, to: DataType) -> Result<Value> {
    let Value::Array(elements) = value else {
        return explicit(value, to);
    };
    let elements = elements
        .into_iter()
        .map(|element| explicit_elements(element, to));
    elements.collect::<Result<_>>().map(Value::Array)
}

/// Converts a JSON number or boolean to the type `to`.
fn of_json(json: &str, to: DataType) -> Result<Value> {
    let kind = match json.as_bytes().first() {
        Some(b'{') => "object",
        Some(b'[') => "array",
        Some(b'"') => "string",
        Some(b'n') => "null",
        Some(b't' | b'f') => "boolean",
        _ => "numeric",
    };
    match (kind, numbers::number(json)) {
        ("boolean", _) if to == DataType::Boolean => Ok(Value::Boolean(json == "true")),
        ("numeric", Some(number)) if to.is_numeric() => cast(number, to),
        _ => Err(cast_error::of_json(kind, to)),
    }
}

/// Rounds a time or an interval to this number of decimal places of a second. Returns other values
/// and infinite times unchanged.
///
/// # Errors
/// `TYPE_MISMATCH` for a time of day that would become 24:00, which TIME does not contain, and for
/// an interval that would be out of range.
pub fn rounded(value: Value, digits: u64) -> Result<Value> {
    if let Some(time) = time_tz::of(&value) {
        let micros = round_micros(time.micros(), digits);
        let rounded = time_tz::value(micros, time_tz::offset_micros(time));
        return rounded.ok_or_else(|| cast_error::out_of_range(TIMETZ));
    }
    Ok(match value {
        infinite if is_infinite(&infinite) => infinite,
        Value::Timestamp(v) => Value::Timestamp(round_instant(v, digits)),
        Value::DateTime(v) => Value::DateTime(round_instant(v, digits)),
        Value::Time(v) => match round_micros(v, digits) {
            time @ 0..MICROS_PER_DAY => Value::Time(time),
            _ => return Err(cast_error::out_of_range(DataType::Time)),
        },
        Value::Interval(v) => {
            let micros = round_micros(v.micros.saturating_abs(), digits);
            let rounded = interval::in_range(Interval {
                micros: micros * v.micros.signum(),
                ..v
            });
            let out_of_range = || cast_error::out_of_range(DataType::Interval);
            rounded.map(Value::Interval).ok_or_else(out_of_range)?
        }
        other => other,
    })
}

/// Rounds a time since 1970. PostgreSQL counts from the year 2000, so halves are rounded away from
/// this year.
fn round_instant(micros: i64, digits: u64) -> i64 {
    match micros.checked_sub(MICROS_UNTIL_2000) {
        Some(since @ 0..) => round_micros(since, digits).saturating_add(MICROS_UNTIL_2000),
        Some(since) => MICROS_UNTIL_2000 - round_micros(since.saturating_neg(), digits),
        None => micros,
    }
}

/// Rounds a positive number of microseconds. Halves are rounded up.
fn round_micros(micros: i64, digits: u64) -> i64 {
    let dropped = u64::from(SECOND_DIGITS_MAX).saturating_sub(digits);
    let unit = 10_i64.pow(u32::try_from(dropped).unwrap_or(0));
    (micros.saturating_add(unit / 2) / unit).saturating_mul(unit)
}

fn check_size(value: Value) -> Result<Value> {
    let bytes = value.text_bytes();
    if bytes > ROW_MAX_BYTES {
        return Err(Error::new(
            ErrorCode::ValueTooLarge,
            format!("value of {bytes} bytes exceeds the row limit of {ROW_MAX_BYTES} bytes"),
        ));
    }
    Ok(value)
}

fn to_text_value(value: Value) -> Option<Value> {
    match value {
        Value::Bytes(_) => None,
        infinite if is_infinite(&infinite) => Some(Value::Text(to_text(&infinite))),
        Value::Json(text) | Value::File(text) => Some(Value::Text(text)),
        Value::Float(v) => Some(Value::Text(float_text(
            f64::from(v),
            &format!("{v:e}"),
            FLOAT_DIGITS,
        ))),
        Value::Double(v) => Some(Value::Text(float_text(v, &format!("{v:e}"), DOUBLE_DIGITS))),
        Value::Timestamp(v) => Some(Value::Text(with_era(time_text(v)))),
        Value::DateTime(v) => {
            let local = time_zone::current().local_of(v)?;
            let offset = zones::offset_text((local - v) / MICROS_PER_SECOND);
            Some(Value::Text(with_era(time_text(local) + &offset)))
        }
        Value::Date(_) => Some(Value::Text(with_era(to_text(&value)))),
        Value::Time(_) => Some(Value::Text(trim_fraction(&to_text(&value)))),
        Value::Opaque(v) => Some(Value::Text(v.cast_to_text())),
        other => Some(Value::Text(to_text(&other))),
    }
}

/// Returns a TIMESTAMP as PostgreSQL writes it, except for the era.
fn time_text(micros: i64) -> String {
    let text = to_text(&Value::Timestamp(micros)).replace('T', " ");
    trim_fraction(text.trim_end_matches('Z'))
}

/// Removes trailing zeros from the fraction of a second, as PostgreSQL does.
fn trim_fraction(time: &str) -> String {
    match time.contains('.') {
        true => time.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => time.to_owned(),
    }
}

/// Formats a float as PostgreSQL does. `scientific` is its shortest form with an exponent, such as
/// `-1.5e-7`. The result has an exponent if the value is below 0.0001 or at least 10^`digits`.
fn float_text(value: f64, scientific: &str, digits: i32) -> String {
    if value.is_nan() {
        return "NaN".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "Infinity" } else { "-Infinity" }.to_owned();
    }
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..digits).contains(&exponent) {
        let (sign, mantissa) = match mantissa.strip_prefix('-') {
            Some(rest) => ("-", rest),
            None => ("", mantissa),
        };
        return format!("{sign}{}", plain_digits(mantissa, exponent));
    }
    let sign = if exponent < 0 { '-' } else { '+' };
    format!("{mantissa}e{sign}{:02}", exponent.unsigned_abs())
}

/// Formats `mantissa` × 10^`exponent` without an exponent. The mantissa has one digit before the
/// point.
fn plain_digits(mantissa: &str, exponent: i32) -> String {
    let digits = mantissa.replace('.', "");
    let shift = usize::try_from(exponent.unsigned_abs()).unwrap_or(0);
    if exponent < 0 {
        return format!("0.{}{digits}", "0".repeat(shift.saturating_sub(1)));
    }
    if digits.len() <= shift + 1 {
        return format!("{digits:0<width$}", width = shift + 1);
    }
    let (whole, fraction) = digits.split_at(shift + 1);
    format!("{whole}.{fraction}")
}

// ---- Text -------------------------------------------------------------------------------------

/// Returns false if the number in a text is so large or small that its `parsed` value is infinity
/// or 0.
fn is_in_range(text: &str, parsed: f64) -> bool {
    if parsed == 0.0 {
        let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
        return !mantissa.contains(|c: char| matches!(c, '1'..='9'));
    }
    parsed.is_finite() || !text.contains(|c: char| c.is_ascii_digit())
}

/// Parses text as a value of type `to`. Returns None if the syntax is invalid or the value is out
/// of range.
pub fn from_text(text: &str, to: DataType) -> Option<Value> {
    let trimmed = text.trim();
    match to {
        DataType::Text => Some(Value::Text(text.to_owned())),
        DataType::Boolean => boolean(trimmed).map(Value::Boolean),
        DataType::SmallInt => trimmed.parse().ok().map(Value::SmallInt),
        DataType::Int => trimmed.parse().ok().map(Value::Int),
        DataType::BigInt => trimmed.parse().ok().map(Value::BigInt),
        DataType::Float => {
            let value: f32 = trimmed.parse().ok()?;
            let value = if value.is_nan() { f32::NAN } else { value };
            is_in_range(trimmed, f64::from(value)).then_some(Value::Float(value))
        }
        DataType::Double => {
            let value: f64 = trimmed.parse().ok()?;
            // With its sign, `-NaN` would be sorted before all numbers.
            let value = if value.is_nan() { f64::NAN } else { value };
            is_in_range(trimmed, value).then_some(Value::Double(value))
        }
        DataType::Decimal { precision, scale } => decimal_from_text(trimmed, precision, scale)
            .map(|unscaled| Value::Decimal { unscaled, scale }),
        DataType::Numeric(digits) => {
            let number = Numeric::parse_any(trimmed).ok()?;
            numeric(&Value::Numeric(number), digits).map(Value::Numeric)
        }
        DataType::Timestamp | DataType::DateTime | DataType::Date | DataType::Time | TIMETZ => {
            datetime::parse(trimmed, to, None).ok()
        }
        DataType::Interval => {
            let parsed = interval::parse(trimmed);
            parsed.and_then(interval::in_range).map(Value::Interval)
        }
        DataType::Uuid => uuid::Uuid::try_parse(trimmed)
            .ok()
            .map(|uuid| Value::Uuid(uuid.into_bytes())),
        DataType::Json => is_json(text).then(|| Value::Json(text.to_owned())),
        DataType::File => is_object(text).then(|| Value::File(text.to_owned())),
        DataType::Bytes => bytes::parse(text).map(Value::Bytes),
        DataType::Opaque(of) => OpaqueValue::parse(of, text).ok().map(Value::Opaque),
        // Only the type of the column contains the labels, so [`assign`] converts them.
        DataType::Enum => None,
        // `cast` converts arrays.
        DataType::Array(_) => None,
    }
}

/// Parses an interval. `last` is the last field of a type such as `INTERVAL DAY TO MINUTE`.
///
/// # Errors
/// `TYPE_MISMATCH`.
pub fn to_interval(text: &str, last: Option<LastField>) -> Result<Interval> {
    let parsed = interval::parse_as(text, last);
    let parsed = parsed.ok().and_then(interval::in_range);
    parsed.ok_or_else(|| cast_error::invalid_interval(text, last))
}

/// Parses the same spellings of booleans as PostgreSQL.
fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "tru" | "tr" | "t" | "yes" | "ye" | "y" | "on" | "1" => Some(true),
        "false" | "fals" | "fal" | "fa" | "f" | "no" | "n" | "off" | "of" | "0" => Some(false),
        _ => None,
    }
}

/// Returns true if the text is valid JSON. The parser does not recurse, so deeply nested text
/// cannot overflow the stack.
fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

fn is_object(text: &str) -> bool {
    text.trim_start().starts_with('{') && is_json(text)
}

// ---- Numbers ----------------------------------------------------------------------------------

/// Converts a number to another numeric type. Returns None if it is out of range, or if one of the
/// types is not numeric.
fn number(value: &Value, to: DataType) -> Option<Value> {
    match to {
        DataType::SmallInt => i16::try_from(integer(value)?).ok().map(Value::SmallInt),
        DataType::Int => i32::try_from(integer(value)?).ok().map(Value::Int),
        DataType::BigInt => i64::try_from(integer(value)?).ok().map(Value::BigInt),
        DataType::Double => double(value).map(Value::Double),
        DataType::Float => {
            let wide = double(value)?;
            let narrow = wide as f32;
            // PostgreSQL refuses numbers that would become infinity or 0.
            let is_in_range =
                narrow.is_finite() == wide.is_finite() && (narrow == 0.0) == (wide == 0.0);
            is_in_range.then_some(Value::Float(narrow))
        }
        DataType::Decimal { precision, scale } => {
            decimal(value, precision, scale).map(|unscaled| Value::Decimal { unscaled, scale })
        }
        DataType::Numeric(digits) => numeric(value, digits).map(Value::Numeric),
        _ => None,
    }
}

/// Rounds a number to an integer. Returns None if the value is not numeric or too large.
fn integer(value: &Value) -> Option<i128> {
    match value {
        Value::SmallInt(v) => Some(i128::from(*v)),
        Value::Int(v) => Some(i128::from(*v)),
        Value::BigInt(v) => Some(i128::from(*v)),
        Value::Float(v) => round_float(f64::from(*v)),
        Value::Double(v) => round_float(*v),
        Value::Decimal { unscaled, scale } => rescale(*unscaled, *scale, 0),
        Value::Numeric(v) => decimal_from_text(v.as_str(), DECIMAL_PRECISION_MAX, 0),
        _ => None,
    }
}

/// Rounds half to even, as PostgreSQL does for floats. DECIMALs are rounded half away from zero.
fn round_float(value: f64) -> Option<i128> {
    // The bound is larger than every BIGINT and fits in an i128.
    (value.abs() < 1e30).then(|| value.round_ties_even() as i128)
}

/// Formats a float with its significant digits only. PostgreSQL does the same to convert floats to
/// DECIMAL.
fn float_digits(value: f64, digits: i32) -> String {
    let decimals = usize::try_from(digits - 1).unwrap_or(0);
    format!("{value:.decimals$e}")
}

fn double(value: &Value) -> Option<f64> {
    match value {
        Value::SmallInt(v) => Some(f64::from(*v)),
        Value::Int(v) => Some(f64::from(*v)),
        Value::BigInt(v) => Some(*v as f64),
        Value::Float(v) => Some(f64::from(*v)),
        Value::Double(v) => Some(*v),
        // Parsing returns the nearest double. Dividing by a power of ten may not.
        Value::Decimal { .. } => to_text(value).parse().ok(),
        Value::Numeric(v) => match from_text(v.as_str(), DataType::Double)? {
            Value::Double(v) => Some(v),
            _ => None,
        },
        _ => None,
    }
}

/// Converts a number to a NUMERIC, and rounds it to this precision and scale, if they are given.
fn numeric(value: &Value, digits: Option<Digits>) -> Option<Numeric> {
    // PostgreSQL writes only the significant digits of a float.
    let of_float = |value: f64, digits: i32| {
        let text = float_digits(value, digits);
        let (mantissa, exponent) = text.split_once('e')?;
        let mantissa = mantissa.trim_end_matches('0').trim_end_matches('.');
        Numeric::parse(&format!("{mantissa}e{exponent}")).ok()
    };
    let number = match value {
        Value::Numeric(v) => v.clone(),
        Value::Float(v) if !v.is_finite() => Numeric::parse_any(&v.to_string()).ok()?,
        Value::Double(v) if !v.is_finite() => Numeric::parse_any(&v.to_string()).ok()?,
        Value::Float(v) => of_float(f64::from(*v), FLOAT_DIGITS)?,
        Value::Double(v) => of_float(*v, DOUBLE_DIGITS)?,
        Value::SmallInt(_) | Value::Int(_) | Value::BigInt(_) | Value::Decimal { .. } => {
            Numeric::parse(&to_text(value)).ok()?
        }
        _ => return None,
    };
    match digits {
        Some(digits) => numbers::with_digits(&number, digits),
        None => Some(number),
    }
}

fn decimal(value: &Value, precision: u8, scale: u8) -> Option<i128> {
    let unscaled = match value {
        Value::SmallInt(v) => rescale(i128::from(*v), 0, scale)?,
        Value::Int(v) => rescale(i128::from(*v), 0, scale)?,
        Value::BigInt(v) => rescale(i128::from(*v), 0, scale)?,
        Value::Decimal {
            unscaled,
            scale: from,
        } => rescale(*unscaled, *from, scale)?,
        Value::Float(v) => {
            let digits = float_digits(f64::from(*v), FLOAT_DIGITS);
            return decimal_from_text(&digits, precision, scale);
        }
        Value::Double(v) => {
            return decimal_from_text(&float_digits(*v, DOUBLE_DIGITS), precision, scale);
        }
        Value::Numeric(v) => return decimal_from_text(v.as_str(), precision, scale),
        _ => return None,
    };
    numbers::fits(unscaled, precision).then_some(unscaled)
}

/// Converts the unscaled value of a DECIMAL from scale `from` to scale `to`. It rounds half away
/// from zero and returns None on overflow.
fn rescale(unscaled: i128, from: u8, to: u8) -> Option<i128> {
    if to >= from {
        return unscaled.checked_mul(10_i128.checked_pow(u32::from(to - from))?);
    }
    let Some(divisor) = 10_i128.checked_pow(u32::from(from - to)) else {
        return Some(0);
    };
    let (quotient, remainder) = (unscaled / divisor, unscaled % divisor);
    let up = i128::from(remainder.unsigned_abs() >= divisor.unsigned_abs().div_ceil(2));
    Some(quotient + up * unscaled.signum())
}

#[cfg(test)]
#[path = "cast_tests.rs"]
mod tests;
