//! Converts values to JSON, for SQL results and message payloads, and to plain text.
//!
//! Payloads are rendered each time a message is read, so the JSON of a value must never change.
//! `tests/frozen_cells.rs` checks that. If new messages need other JSON, add a renderer version:
//! each message stores the version that it was written with.

use std::fmt::Write;

use chrono::{DateTime, Datelike, NaiveDate, NaiveTime, TimeDelta, Timelike};

use crate::infinity;
use crate::value::Value;

/// The purpose of the JSON. The two styles differ only for JSON columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonStyle {
    /// A cell of a SQL result. JSON columns are strings.
    Cell,
    /// A field of a message payload. JSON columns are inserted as JSON.
    Payload,
}

/// Appends the JSON form of `value` to `out`.
pub fn write_json(value: &Value, style: JsonStyle, out: &mut String) {
    match value {
        Value::Null => out.push_str("null"),
        Value::Boolean(v) => out.push_str(if *v { "true" } else { "false" }),
        Value::SmallInt(v) => push_integer(out, *v),
        Value::Int(v) => push_integer(out, *v),
        Value::BigInt(v) => in_quotes(out, |out| push_integer(out, *v)),
        Value::Float(v) => push_float(out, f64::from(*v), serde_json::to_string(v)),
        Value::Double(v) => push_float(out, *v, serde_json::to_string(v)),
        Value::Json(text) => match style {
            JsonStyle::Cell => push_json_string(out, text),
            JsonStyle::Payload => out.push_str(text),
        },
        Value::Bytes(bytes) => push_bytes(out, bytes),
        Value::Text(text) | Value::File(text) => push_json_string(out, text),
        Value::Enum(label) => push_json_string(out, &label.label),
        Value::Array(elements) => {
            out.push('[');
            for (at, element) in elements.iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                write_json(element, style, out);
            }
            out.push(']');
        }
        Value::Numeric(v) => push_quoted(out, v),
        Value::Interval(v) => push_quoted(out, v),
        Value::Opaque(v) => push_json_string(out, &v.to_string()),
        Value::Timestamp(v) | Value::DateTime(v) => in_quotes(out, |out| push_timestamp(out, *v)),
        Value::Uuid(v) => push_quoted(out, &uuid::Uuid::from_bytes(*v)),
        Value::Decimal { .. } | Value::Date(_) | Value::Time(_) => {
            push_quoted(out, &to_text(value));
        }
    }
}

/// Pads a text with spaces at its end to at least `length` characters. Clients see the values of
/// CHAR(n) in this form.
pub fn padded(text: &str, length: u32) -> String {
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    let missing = length.saturating_sub(text.chars().count());
    let mut padded = String::with_capacity(text.len().saturating_add(missing));
    padded.push_str(text);
    padded.extend(std::iter::repeat_n(' ', missing));
    padded
}

/// Returns the value as plain text, for message keys, tables and CSV. NULL is the empty string.
pub fn to_text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::Boolean(v) => v.to_string(),
        Value::SmallInt(v) => v.to_string(),
        Value::Int(v) => v.to_string(),
        Value::BigInt(v) => v.to_string(),
        Value::Float(v) => v.to_string(),
        Value::Double(v) => v.to_string(),
        Value::Decimal { unscaled, scale } => decimal_text(*unscaled, *scale),
        Value::Numeric(v) => v.as_str().to_owned(),
        Value::Interval(v) => v.to_string(),
        Value::Opaque(v) => v.to_string(),
        Value::Text(v) | Value::Json(v) | Value::File(v) => v.clone(),
        Value::Enum(v) => v.label.clone(),
        Value::Array(_) => {
            let mut json = String::new();
            write_json(value, JsonStyle::Payload, &mut json);
            json
        }
        Value::Timestamp(v) | Value::DateTime(v) => timestamp_text(*v),
        Value::Date(v) => date_text(*v),
        Value::Time(v) => time_text(*v),
        Value::Uuid(v) => uuid::Uuid::from_bytes(*v).hyphenated().to_string(),
        Value::Bytes(v) => v
            .iter()
            .fold(String::with_capacity(v.len() * 2), |mut text, byte| {
                push_display(&mut text, &format_args!("{byte:02x}"));
                text
            }),
    }
}

/// Formats a timestamp as RFC 3339 in UTC, with microseconds only if they are not 0. Infinite times
/// are `infinity` and `-infinity`. Other times outside of chrono's range (about ±262 000 years) are
/// limited to that range.
pub fn timestamp_text(micros: i64) -> String {
    let mut text = String::with_capacity("2026-04-18T12:00:00.000001Z".len());
    push_timestamp(&mut text, micros);
    text
}

/// Appends the text of [`timestamp_text`]. chrono's own formats need a string for each value.
fn push_timestamp(out: &mut String, micros: i64) {
    if let Some(infinite) = infinity::of_time(micros) {
        return out.push_str(infinite);
    }
    let clamped = micros.clamp(
        DateTime::<chrono::Utc>::MIN_UTC.timestamp_micros(),
        DateTime::<chrono::Utc>::MAX_UTC.timestamp_micros(),
    );
    let instant = DateTime::from_timestamp_micros(clamped).unwrap_or(DateTime::UNIX_EPOCH);
    let time = instant.naive_utc();
    match u32::try_from(time.year()) {
        Ok(year @ ..=9_999) => push_digits::<4>(out, year),
        _ => push_display(out, &format_args!("{:+05}", time.year())),
    }
    let (hour, minute, second) = (time.hour(), time.minute(), time.second());
    for (separator, number) in [
        ('-', time.month()),
        ('-', time.day()),
        ('T', hour),
        (':', minute),
        (':', second),
    ] {
        out.push(separator);
        push_digits::<2>(out, number);
    }
    if time.nanosecond() > 0 {
        out.push('.');
        push_digits::<6>(out, time.nanosecond() / 1_000);
    }
    out.push('Z');
}

/// Appends the last `COUNT` digits of a number, with leading zeros.
fn push_digits<const COUNT: u32>(out: &mut String, number: u32) {
    for place in (0..COUNT).rev() {
        out.push(char::from(b'0' + (number / 10_u32.pow(place) % 10) as u8));
    }
}

/// Formats a date. An infinite date is `infinity` or `-infinity`. Other dates outside of chrono's
/// range are limited to that range.
fn date_text(days: i32) -> String {
    if let Some(infinite) = infinity::of_date(days) {
        return infinite.to_owned();
    }
    let end = if days < 0 {
        NaiveDate::MIN
    } else {
        NaiveDate::MAX
    };
    let days = TimeDelta::days(i64::from(days));
    let date = NaiveDate::default().checked_add_signed(days).unwrap_or(end);
    date.format("%Y-%m-%d").to_string()
}

fn time_text(micros: i64) -> String {
    let seconds = u32::try_from(micros.div_euclid(1_000_000)).unwrap_or(0);
    let nanos = u32::try_from(micros.rem_euclid(1_000_000)).unwrap_or(0) * 1_000;
    let time = NaiveTime::from_num_seconds_from_midnight_opt(seconds, nanos).unwrap_or_default();
    time.format("%H:%M:%S%.6f").to_string()
}

/// Formats `unscaled` × 10^-`scale` without an exponent.
fn decimal_text(unscaled: i128, scale: u8) -> String {
    let digits = unscaled.unsigned_abs().to_string();
    let scale = usize::from(scale);
    let sign = if unscaled < 0 { "-" } else { "" };
    if scale == 0 {
        return format!("{sign}{digits}");
    }
    let padded = format!("{digits:0>width$}", width = scale + 1);
    let (whole, fraction) = padded.split_at(padded.len() - scale);
    format!("{sign}{whole}.{fraction}")
}

/// Appends a number. JSON has no NaN and no infinities, so these become strings, as in PostgreSQL's
/// `to_json`.
fn push_float(out: &mut String, value: f64, finite: serde_json::Result<String>) {
    match finite {
        Ok(text) if value.is_finite() => out.push_str(&text),
        _ if value.is_nan() => out.push_str("\"NaN\""),
        _ if value > 0.0 => out.push_str("\"Infinity\""),
        _ => out.push_str("\"-Infinity\""),
    }
}

fn push_bytes(out: &mut String, bytes: &[u8]) {
    out.push('[');
    for (i, byte) in bytes.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        push_integer(out, *byte);
    }
    out.push(']');
}

/// Appends `text` as a JSON string, quoted and escaped.
pub fn push_json_string(out: &mut String, text: &str) {
    let is_escaped = |byte: u8| byte < b' ' || byte == b'"' || byte == b'\\';
    // Most texts need no escapes. `fold` always reads all bytes, so the compiler can let it compare
    // many at once.
    let has_escapes = text
        .bytes()
        .fold(false, |found, byte| found | is_escaped(byte));
    if !has_escapes {
        out.reserve(text.len() + 2);
        return in_quotes(out, |out| out.push_str(text));
    }
    match serde_json::to_string(text) {
        Ok(quoted) => out.push_str(&quoted),
        Err(e) => unreachable!("a str always serializes: {e}"),
    }
}

/// Appends an integer in decimal digits.
pub fn push_integer(out: &mut String, number: impl itoa::Integer) {
    out.push_str(itoa::Buffer::new().format(number));
}

fn push_quoted(out: &mut String, value: &impl std::fmt::Display) {
    in_quotes(out, |out| push_display(out, value));
}

fn in_quotes(out: &mut String, push: impl FnOnce(&mut String)) {
    out.push('"');
    push(out);
    out.push('"');
}

fn push_display(out: &mut String, value: &impl std::fmt::Display) {
    if write!(out, "{value}").is_err() {
        unreachable!("writing to a String cannot fail");
    }
}
