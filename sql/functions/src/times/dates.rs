//! Functions and operators for dates and times.
//!
//! Calculations with an infinite date or time return an infinite one. But the difference of two
//! dates or times is an error if one of them is infinite. EXTRACT returns infinity for fields such
//! as the year, and NULL for those such as the month.

use chrono::{DateTime, Datelike, Months, NaiveDate, NaiveDateTime, TimeDelta, Timelike, Utc};
use datafusion::arrow::datatypes::DataType as ArrowType;
use types::value::{DataType, Value};
use types::{Error, Result, SqlState};

use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::time_zone;
use crate::values::cast_error::END_OF_DAY;
use crate::values::datetime::FIRST_INSTANT;
use crate::values::datetime::infinite::{self, is_infinite};
use crate::values::datetime::zones::{self, Zone};
use crate::values::interval::field_name;
use crate::values::{cast, convert};

const MICROS_PER_DAY: i64 = 86_400_000_000;
const MICROS_PER_SECOND: f64 = 1e6;
/// The Julian day of 1970-01-01.
const JULIAN_1970: f64 = 2_440_588.0;
const TIMESTAMP: Returns = Returns::Always(DataType::Timestamp);
const INSTANT: Returns = Returns::Always(DataType::DateTime);

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "date_part",
        args: &[Arg::Text, Arg::Instant],
        result: PART,
        call: |args| part_of_timestamp(text(&args[0]), &args[1]),
    },
    Function {
        name: "date_part",
        args: &[Arg::Text, Arg::Date],
        result: PART,
        call: |args| part(text(&args[0]), &args[1]),
    },
    Function {
        name: "date_part",
        args: &[Arg::Text, Arg::Time],
        result: PART,
        call: |args| part_of_time(text(&args[0]), &args[1]),
    },
    Function {
        name: "date_trunc",
        args: &[Arg::Text, Arg::Instant],
        result: Returns::By(|types, _| match is_instant(types) {
            true => DataType::DateTime,
            false => DataType::Timestamp,
        }),
        call: |args| match &args[1] {
            infinite if is_infinite(infinite) => Ok(infinite.clone()),
            at @ Value::DateTime(_) if !time_zone::is_utc() => {
                truncate_in(time_zone::current(), text(&args[0]), instant(at)?)
            }
            at => truncate(text(&args[0]), instant(at)?),
        },
    },
    Function {
        name: "date_trunc",
        args: &[Arg::Text, Arg::Instant, Arg::Text],
        result: INSTANT,
        call: |args| {
            if is_infinite(&args[1]) {
                return Ok(args[1].clone());
            }
            truncate_in(zone(text(&args[2]))?, text(&args[0]), instant(&args[1])?)
        },
    },
    // AT TIME ZONE converts an instant to the local time of a zone, and a local time to an instant.
    Function {
        name: "timezone",
        args: &[Arg::Text, Arg::Instant],
        result: Returns::By(|types, _| match is_instant(types) {
            true => DataType::Timestamp,
            false => DataType::DateTime,
        }),
        call: |args| {
            let zone = zone(text(&args[0]))?;
            if is_infinite(&args[1]) {
                return Ok(args[1].clone());
            }
            let at = instant(&args[1])?;
            match &args[1] {
                Value::DateTime(_) => to_local_time(at, zone).map(Value::Timestamp),
                _ => to_instant(at, zone),
            }
        },
    },
    Function {
        name: "make_date",
        args: &[Arg::Whole, Arg::Whole, Arg::Whole],
        result: Returns::Always(DataType::Date),
        call: make_date,
    },
    Function {
        name: "make_timestamp",
        args: &[
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Double,
        ],
        result: TIMESTAMP,
        call: make_timestamp,
    },
    Function {
        name: "make_time",
        args: &[Arg::Whole, Arg::Whole, Arg::Double],
        result: Returns::Always(DataType::Time),
        call: |args| {
            let Value::Double(seconds) = &args[2] else {
                return Ok(Value::Null);
            };
            match micros_of_day(&args[0], &args[1], *seconds)? {
                micros @ 0..MICROS_PER_DAY => Ok(Value::Time(micros)),
                _ => Err(SqlState::Unsupported.failed(END_OF_DAY)),
            }
        },
    },
    Function {
        name: "make_timestamptz",
        args: &[
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Double,
        ],
        result: INSTANT,
        call: |args| to_instant(instant(&make_timestamp(args)?)?, time_zone::current()),
    },
    Function {
        name: "make_timestamptz",
        args: &[
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Whole,
            Arg::Double,
            Arg::Text,
        ],
        result: INSTANT,
        call: |args| {
            let (local, name) = (make_timestamp(&args[..6])?, text(&args[6]));
            let zone = match name.starts_with(['+', '-']) {
                true => zones::offset(name).map_err(|_| unknown_zone(name))?,
                false => zone(name)?,
            };
            to_instant(instant(&local)?, zone)
        },
    },
    Function {
        name: "to_timestamp",
        args: &[Arg::Double],
        result: INSTANT,
        call: |args| match &args[0] {
            Value::Double(seconds) if seconds.is_nan() => Err(failed("timestamp cannot be NaN")),
            Value::Double(seconds) if seconds.is_infinite() => {
                let micros = if *seconds > 0.0 { i64::MAX } else { i64::MIN };
                Ok(Value::Timestamp(micros))
            }
            Value::Double(seconds) if seconds.abs() < 9e12 => {
                let micros = (seconds * MICROS_PER_SECOND).round_ties_even();
                Ok(Value::Timestamp(micros as i64))
            }
            _ => Err(out_of_range()),
        },
    },
    Function {
        name: "+",
        args: &[Arg::Date, Arg::Whole],
        result: Returns::Always(DataType::Date),
        call: |args| add_days(&args[0], integer(&args[1])),
    },
    Function {
        name: "-",
        args: &[Arg::Date, Arg::Whole],
        result: Returns::Always(DataType::Date),
        call: |args| add_days(&args[0], integer(&args[1]).and_then(i64::checked_neg)),
    },
    Function {
        name: "-",
        args: &[Arg::Date, Arg::Date],
        result: Returns::Always(DataType::Int),
        call: |args| match args.iter().any(is_infinite) {
            true => Err(failed("cannot subtract infinite dates")),
            false => Ok(Value::BigInt(days(&args[0]) - days(&args[1]))),
        },
    },
    Function {
        name: "+",
        args: &[Arg::Date, Arg::Time],
        result: TIMESTAMP,
        call: |args| add_time(&args[0], &args[1], 1),
    },
    Function {
        name: "-",
        args: &[Arg::Date, Arg::Time],
        result: TIMESTAMP,
        call: |args| add_time(&args[0], &args[1], -1),
    },
    Function {
        name: "isfinite",
        args: &[Arg::Instant],
        result: Returns::Always(DataType::Boolean),
        call: |args| Ok(Value::Boolean(!is_infinite(&args[0]))),
    },
];

/// Returns true if the second argument is an instant, and false for a local time.
fn is_instant(types: &[ArrowType]) -> bool {
    types.get(1).is_some_and(convert::is_instant)
}

/// Finds a time zone by its name or abbreviation.
pub fn zone(name: &str) -> Result<Zone> {
    zones::find(name).ok_or_else(|| unknown_zone(name))
}

fn unknown_zone(name: &str) -> Error {
    if let Some(message) = zones::unsupported(name) {
        return SqlState::Unsupported.failed(message);
    }
    SqlState::InvalidValue.failed(format!(
        "time zone \"{name}\" not recognized: use a name such as 'Europe/Berlin' or 'UTC'"
    ))
}

/// Converts an instant to the local time of a zone. Returns the microseconds since 1970, as if the
/// local time were UTC.
fn to_local_time(instant: NaiveDateTime, zone: Zone) -> Result<i64> {
    let local = zone.to_local(instant).ok_or_else(out_of_range)?;
    Ok(local.and_utc().timestamp_micros())
}

/// Converts a local time of a zone to an instant.
fn to_instant(local: NaiveDateTime, zone: Zone) -> Result<Value> {
    let instant = zone.to_instant(local).ok_or_else(out_of_range)?;
    Ok(Value::Timestamp(instant.and_utc().timestamp_micros()))
}

/// Implements `make_date`. A negative year is BC, and there is no year 0.
fn make_date(args: &[Value]) -> Result<Value> {
    let [year, month, day] = [0, 1, 2].map(|at| args.get(at).and_then(integer).unwrap_or(0));
    let of_calendar = match year {
        0 => None,
        1.. => i32::try_from(year).ok(),
        _ => i32::try_from(year + 1).ok(),
    };
    let date = of_calendar
        .zip(u32::try_from(month).ok())
        .zip(u32::try_from(day).ok())
        .and_then(|((year, month), day)| NaiveDate::from_ymd_opt(year, month, day))
        .and_then(|date| i32::try_from((date - NaiveDate::default()).num_days()).ok());
    date.map(Value::Date).ok_or_else(|| {
        SqlState::DatetimeOverflow.failed(format!(
            "date field value out of range: {year}-{month:02}-{day:02}"
        ))
    })
}

fn make_timestamp(args: &[Value]) -> Result<Value> {
    let [date @ .., hour, minute, Value::Double(seconds)] = args else {
        return Ok(Value::Null);
    };
    let start = days(&make_date(date)?) * MICROS_PER_DAY;
    let micros = micros_of_day(hour, minute, *seconds)?;
    Ok(Value::Timestamp(start + micros))
}

/// Returns a time of day in microseconds. It can be 24:00.
fn micros_of_day(hour: &Value, minute: &Value, seconds: f64) -> Result<i64> {
    let (hour, minute) = (integer(hour).unwrap_or(-1), integer(minute).unwrap_or(-1));
    let micros = (seconds * MICROS_PER_SECOND).round_ties_even();
    let is_valid = (0..=24).contains(&hour)
        && (0..60).contains(&minute)
        && (0.0..=60.0 * MICROS_PER_SECOND).contains(&micros);
    let total = is_valid.then(|| (hour * 60 + minute) * 60_000_000 + micros as i64);
    let total = total.filter(|total| *total <= MICROS_PER_DAY);
    total.ok_or_else(|| {
        SqlState::DatetimeOverflow.failed(format!(
            "time field value out of range: {hour}:{minute:02}:{seconds:02}"
        ))
    })
}

/// The type of the fields that `date_part` returns. The result can be NULL, because an infinite
/// date has no month, for example.
const PART: Returns = Returns::OrNull(DataType::Double);

fn text(value: &Value) -> &str {
    match value {
        Value::Text(text) => text,
        _ => "",
    }
}

fn integer(value: &Value) -> Option<i64> {
    match value {
        Value::BigInt(v) => Some(*v),
        _ => None,
    }
}

fn days(value: &Value) -> i64 {
    match value {
        Value::Date(days) => i64::from(*days),
        _ => 0,
    }
}

fn add_days(date: &Value, by: Option<i64>) -> Result<Value> {
    if is_infinite(date) {
        return Ok(date.clone());
    }
    let sum = by.and_then(|by| days(date).checked_add(by));
    let sum = sum.and_then(|days| i32::try_from(days).ok());
    // Refuse dates outside of the range that DATE supports.
    let sum = sum.map(Value::Date).filter(|date| match instant(date) {
        Ok(start) => start.and_utc().timestamp_micros() >= FIRST_INSTANT,
        Err(_) => false,
    });
    sum.ok_or_else(|| SqlState::DatetimeOverflow.failed("date out of range"))
}

/// Adds a TIME to the start of a date, or subtracts it if `sign` is -1.
pub fn add_time(date: &Value, time: &Value, sign: i64) -> Result<Value> {
    let Value::Time(micros) = time else {
        return Ok(Value::Null);
    };
    if is_infinite(date) {
        return cast::cast(date.clone(), DataType::Timestamp);
    }
    let start = days(date).checked_mul(MICROS_PER_DAY);
    start
        .and_then(|start| start.checked_add(sign * micros))
        .map(Value::Timestamp)
        .ok_or_else(out_of_range)
}

pub fn out_of_range() -> Error {
    SqlState::DatetimeOverflow.failed("timestamp out of range")
}

/// Converts a TIMESTAMP or DATE to a date and time of the calendar.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it is infinite or out of range.
pub fn instant(value: &Value) -> Result<NaiveDateTime> {
    let micros = match value {
        Value::Timestamp(micros) | Value::DateTime(micros) => Some(*micros),
        Value::Date(days) => i64::from(*days).checked_mul(MICROS_PER_DAY),
        _ => None,
    };
    let instant: Option<DateTime<Utc>> = micros.and_then(DateTime::from_timestamp_micros);
    Ok(instant.ok_or_else(out_of_range)?.naive_utc())
}

/// Converts a TIME to this time on 1 January 1970.
fn time_of_day(value: &Value) -> Result<NaiveDateTime> {
    match value {
        Value::Time(micros) => instant(&Value::Timestamp(*micros)),
        _ => Err(out_of_range()),
    }
}

fn is_time_field(field: &str) -> bool {
    matches!(
        field,
        "second" | "milliseconds" | "epoch" | "hour" | "minute" | "microseconds"
    )
}

/// Returns a field of an offset from UTC, such as `timezone_hour`. `offset` is in seconds. Returns
/// `None` for other fields.
pub fn zone_part(field: &str, offset: i64) -> Option<i64> {
    let (hours, minutes) = (offset / 3_600, offset / 60 % 60);
    let parts = [
        ("timezone", offset),
        ("timezone_hour", hours),
        ("timezone_h", hours),
        ("timezone_minute", minutes),
        ("timezone_m", minutes),
    ];
    let mut parts = parts.into_iter();
    let (_, part) = parts.find(|(name, _)| name.eq_ignore_ascii_case(field))?;
    Some(part)
}

/// Returns a field of a TIMESTAMP or DATETIME.
pub fn part_of_timestamp(field: &str, at: &Value) -> Result<Value> {
    match at {
        Value::DateTime(micros) if !is_infinite(at) => part_of_instant(field, *micros),
        Value::DateTime(_) if zone_part(field, 0).is_some() => Ok(Value::Null),
        at => part(field, at),
    }
}

/// Returns a field of a TIME.
pub fn part_of_time(field: &str, time: &Value) -> Result<Value> {
    match is_time_field(&field_name(field)) {
        true => finite_part(field, time_of_day(time)?),
        false => {
            Err(SqlState::Unsupported
                .failed(format!("unit \"{field}\" not supported for type time")))
        }
    }
}

/// Returns a field of a DATE. Unlike `date_part`, which returns 0, it refuses fields such as the
/// hour.
pub fn part_of_date(field: &str, date: &Value) -> Result<Value> {
    let field = field.to_ascii_lowercase();
    let name = field_name(&field);
    let is_of_time = is_time_field(&name) && name != "epoch";
    match is_of_time || zone_part(&field, 0).is_some() {
        true => {
            Err(SqlState::Unsupported
                .failed(format!("unit \"{field}\" not supported for type date")))
        }
        false => part(&field, date),
    }
}

/// Returns a field of an instant in the time zone of the session. `at` is in microseconds since
/// 1970.
fn part_of_instant(field: &str, at: i64) -> Result<Value> {
    let local = time_zone::current().local_of(at).ok_or_else(out_of_range)?;
    if let Some(part) = zone_part(field, (local - at) / 1_000_000) {
        return Ok(Value::Double(part as f64));
    }
    let is_same = local == at || field_name(field) == "epoch";
    part(field, &Value::Timestamp(if is_same { at } else { local }))
}

/// Returns a field of a TIMESTAMP or DATE.
fn part(field: &str, at: &Value) -> Result<Value> {
    if !is_infinite(at) {
        return finite_part(field, instant(at)?);
    }
    // An unknown field is an error for infinite times too.
    finite_part(field, DateTime::UNIX_EPOCH.naive_utc())?;
    Ok(infinite::part(&field_name(field), at))
}

fn finite_part(field: &str, at: NaiveDateTime) -> Result<Value> {
    let micros = f64::from(at.second()) * MICROS_PER_SECOND + f64::from(at.nanosecond() / 1_000);
    let year = at.year();
    // There is no year 0. The year before 1 is 1 BC, which PostgreSQL returns as -1.
    let shown = |year: i32| f64::from(if year > 0 { year } else { year - 1 });
    let count = |length: i32| match year > 0 {
        true => (year + length - 1) / length,
        false => (year - length) / length,
    };
    Ok(Value::Double(match field_name(field).as_str() {
        "microseconds" => micros,
        "milliseconds" => micros / 1e3,
        "second" => micros / MICROS_PER_SECOND,
        "minute" => f64::from(at.minute()),
        "hour" => f64::from(at.hour()),
        "day" => f64::from(at.day()),
        "month" => f64::from(at.month()),
        "quarter" => f64::from(at.month0() / 3 + 1),
        "week" => f64::from(at.iso_week().week()),
        "isoyear" => shown(at.iso_week().year()),
        "year" => shown(year),
        "decade" => f64::from(year.div_euclid(10)),
        "century" => f64::from(count(100)),
        "millennium" => f64::from(count(1_000)),
        "dow" => f64::from(at.weekday().num_days_from_sunday()),
        "isodow" => f64::from(at.weekday().number_from_monday()),
        "doy" => f64::from(at.ordinal()),
        "epoch" => at.and_utc().timestamp_micros() as f64 / MICROS_PER_SECOND,
        "julian" => at.and_utc().timestamp_micros() as f64 / MICROS_PER_DAY as f64 + JULIAN_1970,
        _ => return Err(unknown_unit(field)),
    }))
}

fn unknown_unit(field: &str) -> Error {
    SqlState::InvalidValue.failed(format!(
        "unit \"{field}\" not recognized for type timestamp"
    ))
}

/// Truncates an instant to a field, such as the start of its day in this time zone. The result is
/// an instant again.
fn truncate_in(zone: Zone, field: &str, at: NaiveDateTime) -> Result<Value> {
    let local = to_local_time(at, zone)?;
    match truncate(field, instant(&Value::Timestamp(local))?)? {
        Value::Timestamp(start) if is_time_field(&field_name(field)) => {
            // Subtract from the instant what was cut off the local time. Do not convert `start` to
            // an instant: when clocks are set back, a local time occurs twice.
            let micros = at.and_utc().timestamp_micros();
            Ok(Value::Timestamp(micros - (local - start)))
        }
        start => to_instant(instant(&start)?, zone),
    }
}

fn truncate(field: &str, at: NaiveDateTime) -> Result<Value> {
    let micros = at.and_utc().timestamp_micros();
    let to = |unit: i64| Ok(Value::Timestamp(micros - micros.rem_euclid(unit)));
    let year = at.year();
    let first_of = |length: i32| (year - 1).div_euclid(length) * length + 1;
    let date = match field_name(field).as_str() {
        "microseconds" => return to(1),
        "milliseconds" => return to(1_000),
        "second" => return to(1_000_000),
        "minute" => return to(60_000_000),
        "hour" => return to(3_600_000_000),
        "day" => return to(MICROS_PER_DAY),
        "week" => {
            let since_monday = i64::from(at.weekday().num_days_from_monday());
            at.date().checked_sub_signed(TimeDelta::days(since_monday))
        }
        "month" => at.date().with_day(1),
        "quarter" => {
            let first = at.date().with_day(1);
            first.and_then(|first| first.checked_sub_months(Months::new(at.month0() % 3)))
        }
        "year" => NaiveDate::from_ymd_opt(year, 1, 1),
        "decade" => NaiveDate::from_ymd_opt(year.div_euclid(10) * 10, 1, 1),
        "century" => NaiveDate::from_ymd_opt(first_of(100), 1, 1),
        "millennium" => NaiveDate::from_ymd_opt(first_of(1_000), 1, 1),
        _ => return Err(unknown_unit(field)),
    };
    let start = date.and_then(|date| date.and_hms_opt(0, 0, 0));
    let start = start.ok_or_else(out_of_range)?;
    Ok(Value::Timestamp(start.and_utc().timestamp_micros()))
}
