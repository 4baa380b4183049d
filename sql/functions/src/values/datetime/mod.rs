//! Parses dates and times in the formats that PostgreSQL accepts, such as `July 1, 2024`,
//! `1-Jul-2024 3:04 pm`, `7/1/2024 15:04 PST` or `J2460493`.
//!
//! - [`iso`] parses and writes the format of ISO 8601, which most texts have.
//! - For other texts, [`fields`] splits them, [`words`] finds the meaning of names, and [`parts`]
//!   determines which field is the day, the month, the year and the time.
//! - [`zones`] finds time zones, [`infinite`] has infinite dates and times, and [`invalid`] has the
//!   errors. [`time_tz`] has the values of TIME WITH TIME ZONE.
//!
//! A text without a zone is in the time zone of the session, see [`crate::time_zone`]. TIME ignores
//! the zone in a text, and so do TIMESTAMP and DATE for PostgreSQL clients. Otherwise the text is
//! converted to UTC.

pub mod fields;
pub mod infinite;
mod invalid;
pub mod iso;
mod parts;
pub mod time_tz;
mod units;
mod words;
pub mod zone_data;
pub mod zones;

#[cfg(test)]
mod tests;

use chrono::{NaiveDate, NaiveDateTime, NaiveTime, TimeDelta};
use sql_syntax::parse::string_literals;
use types::ids::WallTimeUs;
use types::value::{DataType, Value};

pub use invalid::Invalid;
use parts::Parts;
use time_tz::TIMETZ;
use units::MICROS_PER_DAY;
pub use words::is_relative;

use crate::time_zone;

/// The first date of PostgreSQL's calendar, 4714-11-24 BC, in days since 1970.
const FIRST_DAY: i64 = -2_440_588;
/// The first instant of PostgreSQL's calendar, in microseconds since 1970.
pub const FIRST_INSTANT: i64 = FIRST_DAY * MICROS_PER_DAY;

/// Returns true for the types whose texts [`parse`] parses.
pub fn is_time(of: DataType) -> bool {
    matches!(
        of,
        DataType::Timestamp | DataType::DateTime | DataType::Date | DataType::Time | TIMETZ
    )
}

/// Parses a text as a TIMESTAMP, DATETIME, DATE, TIME or TIMETZ. `now` is the time to which texts
/// such as `today` refer. Without it, they are refused.
pub fn parse(text: &str, to: DataType, now: Option<WallTimeUs>) -> Result<Value, Invalid> {
    let text = text.trim();
    if to == TIMETZ {
        return time_tz::parse(text, now);
    }
    if let Some(value) = infinite::parse(text, to) {
        return Ok(value);
    }
    if let Some(value) = iso::parse(text, to) {
        let is_corrected = match to {
            DataType::DateTime => !time_zone::is_utc(),
            _ => time_zone::ignores_zone_of_text(),
        };
        let value = match is_corrected {
            true => in_session_zone(value, text, to)?,
            false => value,
        };
        let day = match &value {
            Value::Date(day) => i64::from(*day),
            Value::Timestamp(at) | Value::DateTime(at) => at.div_euclid(MICROS_PER_DAY),
            _ => FIRST_DAY,
        };
        return match day >= FIRST_DAY {
            true => Ok(value),
            false => Err(Invalid::Range),
        };
    }
    match to {
        DataType::Time => {
            let parts = Parts::of_time(text, now)?;
            match parts.time()? {
                micros @ 0..MICROS_PER_DAY => Ok(Value::Time(micros)),
                _ => Err(Invalid::EndOfDay),
            }
        }
        _ if text.eq_ignore_ascii_case("epoch") => parse("1970-01-01T00:00:00Z", to, now),
        DataType::Timestamp => micros(&Parts::of_date(text, now)?, to).map(Value::Timestamp),
        DataType::DateTime => micros(&Parts::of_date(text, now)?, to).map(Value::DateTime),
        DataType::Date => {
            let parts = Parts::of_date(text, now)?;
            // The time must be valid, but does not change the date, even if it is 24:00.
            let (date, _) = (parts.date()?, parts.time()?);
            let days = match parts.zone {
                Some(_) if !time_zone::ignores_zone_of_text() => {
                    micros(&parts, to)?.div_euclid(MICROS_PER_DAY)
                }
                _ => (date - NaiveDate::default()).num_days(),
            };
            let days = i32::try_from(days).ok().filter(|_| days >= FIRST_DAY);
            days.map(Value::Date).ok_or(Invalid::Range)
        }
        _ => Err(Invalid::Syntax),
    }
}

/// Returns true if a statement contains a text such as `'2024-07-01'`, which is another instant in
/// each time zone.
pub fn depends_on_time_zone(text: &str) -> bool {
    string_literals(text).any(|text| is_local(&text))
}

/// Returns true for a date or time without a zone. It is another instant in each time zone.
pub fn is_local(text: &str) -> bool {
    let text = text.trim();
    match iso::parse(text, DataType::DateTime) {
        Some(_) => iso::without_zone(text).is_none(),
        None => Parts::of_date(text, None)
            .is_ok_and(|parts| parts.zone.is_none() && parts.date().is_ok()),
    }
}

/// Replaces a text that refers to the present, such as `tomorrow 10:00`, with its value of type
/// `to`. Other values stay unchanged.
pub fn resolved(value: Value, to: DataType, now: WallTimeUs) -> Value {
    let resolved = match &value {
        Value::Text(text) if is_time(to) && is_relative(text) => parse(text, to, Some(now)).ok(),
        _ => None,
    };
    resolved.unwrap_or(value)
}

/// Corrects a value that was parsed as if the time zone of the session were UTC.
fn in_session_zone(value: Value, text: &str, to: DataType) -> Result<Value, Invalid> {
    let corrected = match (value, iso::without_zone(text)) {
        (Value::DateTime(local), None) => time_zone::instant_of_text(local).map(Value::DateTime),
        (Value::Timestamp(_) | Value::Date(_), Some(local)) => iso::parse(&local, to),
        (value, _) => Some(value),
    };
    corrected.ok_or(Invalid::Range)
}

/// Returns the time that the parts of a text describe, in microseconds since 1970. It is an instant
/// for a DATETIME, and otherwise a local time.
fn micros(parts: &Parts, to: DataType) -> Result<i64, Invalid> {
    let midnight = parts.date()?.and_time(NaiveTime::MIN);
    let local = midnight.checked_add_signed(TimeDelta::microseconds(parts.time()?));
    let is_instant = to == DataType::DateTime;
    let micros = |time: NaiveDateTime| time.and_utc().timestamp_micros();
    let time = local.and_then(|local| match parts.zone {
        Some(zone) if is_instant || !time_zone::ignores_zone_of_text() => {
            zone.to_instant(local).map(micros)
        }
        None if is_instant => time_zone::instant_of_text(micros(local)),
        _ => Some(micros(local)),
    });
    time.filter(|micros| *micros >= FIRST_INSTANT)
        .ok_or(Invalid::Range)
}
