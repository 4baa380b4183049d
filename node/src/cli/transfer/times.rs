//! Converts the dates and times that SQL would misread. For SQL, as in PostgreSQL, `GMT+1` is west
//! of Greenwich, and the Unix time 1712100101 is a day in the year 171210.

use std::ops::Range;

use clap::ValueEnum;
use sql::values::cast;
use sql::values::datetime::fields::{self, Field, Form};
use sql::values::datetime::{self, zones};
use types::cell::to_text;
use types::interval::Interval;
use types::numeric::Numeric;
use types::value::{DataType, Value};

/// The years 1 to 9999, in microseconds since 1970. A Unix time outside of them has another unit.
const YEARS: Range<i64> = -62_135_596_800_000_000..253_402_300_800_000_000;
/// The times of a day, in microseconds.
const DAY: Range<i64> = 0..86_400_000_000;
/// Number of digits in a date such as 20240402.
const DATE_DIGITS: usize = 8;

/// The meaning of a number in a column of dates, times or intervals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TimeNumbers {
    /// Seconds since 1970 in UTC; for a time of day, since midnight
    Seconds,
    /// The same in milliseconds
    Milliseconds,
    /// The same in microseconds
    Microseconds,
    /// The same in nanoseconds
    Nanoseconds,
    /// As in SQL: 240402 is 2024-04-02, and 1230 is 12:30
    Digits,
}

/// Returns true for the types of dates, times and intervals.
pub fn is_time(of: DataType) -> bool {
    datetime::is_time(of) || of == DataType::Interval
}

/// Returns true for the types that contain a date.
pub fn has_day(of: DataType) -> bool {
    matches!(
        of,
        DataType::Date | DataType::Timestamp | DataType::DateTime
    )
}

/// Returns the text of the date, time or interval that a number stands for.
///
/// # Errors
/// If the number has no `meaning` and SQL reads nothing plausible in it, or if it is out of range.
pub fn of_number(
    number: String,
    of: DataType,
    meaning: Option<TimeNumbers>,
) -> Result<String, String> {
    let exponent = match meaning {
        Some(TimeNumbers::Seconds) => 6,
        Some(TimeNumbers::Milliseconds) => 3,
        Some(TimeNumbers::Microseconds) => 0,
        Some(TimeNumbers::Nanoseconds) => -3,
        Some(TimeNumbers::Digits) => return Ok(number),
        None if is_unambiguous(&number, of) || guess(&number, of).is_some() => return Ok(number),
        None => {
            return Err(format!(
                "the number {number} is ambiguous as a date or time; give `--time-numbers \
                 seconds`, `milliseconds`, `microseconds`, `nanoseconds` or `digits`, or let a \
                 spreadsheet save its serial numbers as dates"
            ));
        }
    };
    let value = micros(&number, exponent).and_then(|micros| match of {
        DataType::Interval => Some(Value::Interval(Interval {
            micros,
            ..Interval::default()
        })),
        of if has_day(of) => YEARS.contains(&micros).then_some(Value::DateTime(micros)),
        _ => DAY.contains(&micros).then_some(Value::Time(micros)),
    });
    value
        .map(|value| to_text(&value))
        .ok_or_else(|| format!("the number {number} is out of range; check `--time-numbers`"))
}

/// Returns the value that SQL reads in an ambiguous number. Returns `None` for other texts, and if
/// the value is implausible because its year is not between 1000 and 9999.
pub fn guess(text: &str, of: DataType) -> Option<String> {
    if Numeric::parse(text).is_err() || is_unambiguous(text, of) {
        return None;
    }
    let value = to_text(&cast(Value::Text(text.to_owned()), of).ok()?);
    let year = value.split('-').next()?.parse::<u16>();
    (!has_day(of) || matches!(year, Ok(1000..=9999))).then_some(value)
}

fn is_unambiguous(number: &str, of: DataType) -> bool {
    match of {
        DataType::Interval => number == "0",
        of => has_day(of) && (is_date(number) || number.to_ascii_lowercase().ends_with("infinity")),
    }
}

fn is_date(number: &str) -> bool {
    number.len() == DATE_DIGITS
        && number.bytes().all(|byte| byte.is_ascii_digit())
        && cast(Value::Text(number.to_owned()), DataType::Date).is_ok()
}

/// Returns `number` × 10^`exponent`, without its fraction.
fn micros(number: &str, exponent: i32) -> Option<i64> {
    let plain = Numeric::parse(number).ok()?;
    let micros = Numeric::parse(&format!("{}e{exponent}", plain.as_str())).ok()?;
    micros.as_str().split('.').next()?.parse().ok()
}

/// Returns a text in which a zone such as `GMT+1` is the offset `+1`. A DATE loses its zone, so
/// that it stays the day that the text names.
///
/// # Errors
/// If the sign of a zone is ambiguous, or if the text contains a Unix time.
pub fn of_text(text: &str, of: DataType) -> Result<String, String> {
    // JavaScript ends a time with the name of its zone: `GMT+0100 (Central European Time)`.
    let mut rest = match text.split_once(" (") {
        Some((time, name)) if time.contains(" GMT") && is_zone_name(name) => time,
        _ => text,
    };
    let Some(fields) = fields::split(rest).filter(|_| of != DataType::Interval) else {
        return Ok(text.to_owned());
    };
    let mut converted = String::new();
    for (at, field) in fields.iter().enumerate() {
        let (before, after) = rest.split_once(field.text).unwrap_or((rest, ""));
        converted.push_str(before);
        rest = after;
        let digits = field.text.bytes().take_while(u8::is_ascii_digit).count();
        if field.form == Form::Number && digits > DATE_DIGITS {
            return Err(format!(
                "{text:?} is not a date or time; a Unix time must stand alone, and needs \
                 `--time-numbers`"
            ));
        }
        let (word, zone) = match (at, field.form) {
            // This sign belongs to a year.
            (0, Form::Offset) => (field.text, ""),
            _ => split_zone(*field, fields.get(at + 1))?,
        };
        converted.push_str(word);
        if of != DataType::Date {
            // Without a blank, an offset would join the word before it.
            if zone.len() < field.text.len() && !zone.is_empty() {
                converted.push(' ');
            }
            converted.push_str(zone);
        }
    }
    Ok(converted + rest)
}

/// Returns true for the rest of a text after the parenthesis that opens the name of a zone.
fn is_zone_name(rest: &str) -> bool {
    rest.ends_with(')') && !rest.contains(|c: char| c.is_ascii_digit())
}

/// Splits a field into the part that is no zone, and the zone. Both can be empty.
fn split_zone<'a>(
    field: Field<'a>,
    next: Option<&Field<'_>>,
) -> Result<(&'a str, &'a str), String> {
    let Field { form, text } = field;
    let letters = text.bytes().take_while(u8::is_ascii_alphabetic).count();
    let (name, offset) = text.split_at(letters);
    let is = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
    let (is_utc, has_sign) = (is(&["gmt", "utc", "ut"]), offset.starts_with(['+', '-']));
    Ok(match form {
        Form::Joined if has_sign && is_utc => ("", offset),
        Form::Joined if has_sign && is(&["am", "pm"]) => (name, offset),
        Form::Joined if zones::posix(text).is_some_and(|zone| !zone.is_utc()) => {
            return Err(format!(
                "the zone {text:?} may be east or west of Greenwich; write an offset such as \
                 +01:00, or a name such as Europe/Berlin"
            ));
        }
        Form::Word if is_utc && next.is_some_and(|next| next.form == Form::Offset) => ("", ""),
        Form::Word | Form::Joined if letters > 1 && zones::find(text).is_some() => ("", text),
        Form::Offset if zones::offset(text).is_ok() => ("", text),
        _ => (text, ""),
    })
}
