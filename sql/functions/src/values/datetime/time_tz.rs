//! Parses and converts the values of TIME WITH TIME ZONE.
//!
//! The offset of a named zone depends on the date. As in PostgreSQL, a time without a date gets the
//! offset of today.

use std::time::SystemTime;

use chrono::NaiveDate;
use types::ids::WallTimeUs;
use types::opaque::{OpaqueType, OpaqueValue, TimeTz};
use types::value::{DataType, Value};

use super::invalid::Invalid;
use super::parts::Parts;
use super::units::{MICROS_PER_DAY, MICROS_PER_SECOND};
use super::zones::Zone;
use crate::time_zone;

/// The type TIME WITH TIME ZONE.
pub const TIMETZ: DataType = DataType::Opaque(OpaqueType::TIMETZ);

/// Returns the time in a value of this type, and `None` for other values.
pub fn of(value: &Value) -> Option<TimeTz> {
    match value {
        Value::Opaque(value) => value.time_tz(),
        _ => None,
    }
}

/// Returns a local time with an offset from UTC, both in microseconds. Returns `None` if one of
/// them is out of range.
pub fn value(micros: i64, offset_micros: i64) -> Option<Value> {
    let offset = i32::try_from(offset_micros / MICROS_PER_SECOND).ok()?;
    TimeTz::new(micros, offset).map(|time| Value::Opaque(time.into()))
}

/// Returns the offset of a time from UTC in microseconds.
pub fn offset_micros(time: TimeTz) -> i64 {
    i64::from(time.offset_seconds()) * MICROS_PER_SECOND
}

/// Parses a text. `now` is the time to which the text `now` refers.
pub fn parse(text: &str, now: Option<WallTimeUs>) -> Result<Value, Invalid> {
    if let Ok(value) = OpaqueValue::parse(OpaqueType::TIMETZ, text) {
        return Ok(Value::Opaque(value));
    }
    let parts = Parts::of_time(text, now)?;
    let day = match parts.has_date() {
        true => Some((parts.date()? - NaiveDate::default()).num_days()),
        false => today(),
    };
    let micros = parts.time()?;
    let local = day.ok_or(Invalid::Range)? * MICROS_PER_DAY + micros;
    let instant = match parts.zone {
        Some(zone) => zone.instant_of(local),
        None => time_zone::instant_of_text(local),
    };
    value(micros, local - instant.ok_or(Invalid::Range)?).ok_or(Invalid::Offset)
}

/// Returns true for the text of a time without a zone.
pub fn is_local(text: &str) -> bool {
    text.contains(':') && Parts::of_time(text, None).is_ok_and(|parts| parts.zone.is_none())
}

/// Converts a TIME, which is in the time zone of the session.
pub fn of_time(micros: i64) -> Option<Value> {
    let local = today()? * MICROS_PER_DAY + micros;
    value(micros, local - time_zone::current().instant_of(local)?)
}

/// Returns the time of a finite instant in the time zone of the session.
pub fn of_instant(instant: i64) -> Option<Value> {
    let local = time_zone::current().local_of(instant)?;
    value(local.rem_euclid(MICROS_PER_DAY), local - instant)
}

/// Returns the same time with another offset from UTC.
pub fn with_offset(time: TimeTz, offset_micros: i64) -> Option<Value> {
    let whole_seconds = offset_micros - offset_micros % MICROS_PER_SECOND;
    let local = time.utc_micros().checked_add(whole_seconds)?;
    value(local.rem_euclid(MICROS_PER_DAY), whole_seconds)
}

/// Returns the same time with the offset that a zone has now.
pub fn in_zone(time: TimeTz, zone: Zone) -> Option<Value> {
    let now = now()?;
    with_offset(time, zone.local_of(now)? - now)
}

fn now() -> Option<WallTimeUs> {
    time_zone::count_time_read();
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    i64::try_from(since.ok()?.as_micros()).ok()
}

/// Returns the date in the time zone of the session, in days since 1970.
fn today() -> Option<i64> {
    let local = time_zone::current().local_of(now()?)?;
    Some(local.div_euclid(MICROS_PER_DAY))
}
