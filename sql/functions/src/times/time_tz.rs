//! Functions and operators of TIME WITH TIME ZONE, and others that take an offset from UTC.

use types::opaque::TimeTz;
use types::value::{DataType, Value};
use types::{Error, Result, SqlState};

use super::dates::{self, out_of_range};
use super::interval_math::MICROS_PER_DAY;
use crate::by_row::Returns::Always;
use crate::by_row::{Arg, Function, Returns, function};
use crate::errors::failed;
use crate::values::datetime::FIRST_INSTANT;
use crate::values::datetime::infinite::is_infinite;
use crate::values::datetime::time_tz::{self, TIMETZ, offset_micros};
use crate::values::interval::field_name;
use crate::values::{cast, convert};

const INSTANT: DataType = DataType::DateTime;

pub const FUNCTIONS: &[Function] = &[
    function("+", &[Arg::TimeTz, Arg::Interval], Always(TIMETZ), |args| {
        shifted(args, 1)
    }),
    function("-", &[Arg::TimeTz, Arg::Interval], Always(TIMETZ), |args| {
        shifted(args, -1)
    }),
    function("+", &[Arg::Date, Arg::TimeTz], Always(INSTANT), on_date),
    function(
        "timestamptz",
        &[Arg::Date, Arg::Time],
        Always(INSTANT),
        |args| cast::cast(dates::add_time(&args[0], &args[1], 1)?, INSTANT),
    ),
    function(
        "timestamptz",
        &[Arg::Date, Arg::TimeTz],
        Always(INSTANT),
        on_date,
    ),
    function(
        "timezone",
        &[Arg::Text, Arg::TimeTz],
        Always(TIMETZ),
        in_zone,
    ),
    function("timezone", &[Arg::Text, Arg::Time], Always(TIMETZ), in_zone),
    function(
        "timezone",
        &[Arg::Interval, Arg::TimeTz],
        Always(TIMETZ),
        in_zone,
    ),
    function(
        "timezone",
        &[Arg::Interval, Arg::Time],
        Always(TIMETZ),
        in_zone,
    ),
    Function {
        name: "timezone",
        args: &[Arg::Interval, Arg::Instant],
        result: Returns::By(
            |types, _| match types.get(1).is_some_and(convert::is_instant) {
                true => DataType::Timestamp,
                false => DataType::DateTime,
            },
        ),
        call: |args| {
            let moved = match &args[1] {
                Value::DateTime(at) | Value::Timestamp(at) if is_infinite(&args[1]) => Some(*at),
                Value::DateTime(at) => at.checked_add(offset(&args[0])?),
                Value::Timestamp(at) => at.checked_sub(offset(&args[0])?),
                _ => None,
            };
            checked(moved, is_infinite(&args[1]))
        },
    },
    function(
        "date_part",
        &[Arg::Text, Arg::TimeTz],
        Always(DataType::Double),
        |args| match args {
            [Value::Text(field), of] => part(field, of),
            _ => Ok(Value::Null),
        },
    ),
];

/// Returns an argument as a TIMETZ, or an error if it has another type. The planner cannot check
/// this, because enum types and all types in [`types::opaque`] share one Arrow type.
fn time(value: &Value) -> Result<TimeTz> {
    let converted = cast::cast(value.clone(), TIMETZ)?;
    time_tz::of(&converted).ok_or_else(invalid_offset)
}

fn invalid_offset() -> Error {
    SqlState::InvalidZoneOffset
        .failed("time zone displacement out of range: it must be less than 16 hours")
}

/// Returns a timestamp, or an error if there is none or if it is out of range.
fn checked(micros: Option<i64>, is_infinite: bool) -> Result<Value> {
    let at = Value::Timestamp(micros.ok_or_else(out_of_range)?);
    match is_infinite || dates::instant(&at)?.and_utc().timestamp_micros() >= FIRST_INSTANT {
        true => Ok(at),
        false => Err(out_of_range()),
    }
}

/// Adds the time of an interval, or subtracts it if `sign` is -1. Months and days have no effect.
fn shifted(args: &[Value], sign: i64) -> Result<Value> {
    let [at, Value::Interval(by)] = args else {
        return Ok(Value::Null);
    };
    let at = time(at)?;
    let micros = (at.micros() + sign * (by.micros % MICROS_PER_DAY)).rem_euclid(MICROS_PER_DAY);
    time_tz::value(micros, offset_micros(at)).ok_or_else(invalid_offset)
}

/// Returns the instant of a time on a date.
fn on_date(args: &[Value]) -> Result<Value> {
    let utc = Value::Time(time(&args[1])?.utc_micros());
    match dates::add_time(&args[0], &utc, 1)? {
        Value::Timestamp(at) => checked(Some(at), is_infinite(&args[0])),
        other => Ok(other),
    }
}

/// Implements AT TIME ZONE, whose zone is a name or an interval.
fn in_zone(args: &[Value]) -> Result<Value> {
    let at = time(&args[1])?;
    let moved = match &args[0] {
        Value::Text(name) => time_tz::in_zone(at, dates::zone(name)?),
        interval => time_tz::with_offset(at, offset(interval)?),
    };
    moved.ok_or_else(invalid_offset)
}

/// Returns the UTC offset that an interval stands for, in microseconds, truncated to seconds.
fn offset(zone: &Value) -> Result<i64> {
    match zone {
        Value::Interval(of) if of.months == 0 && of.days == 0 => {
            Ok(of.micros - of.micros % 1_000_000)
        }
        _ => Err(failed(format!(
            "interval time zone \"{}\" must not include months or days",
            types::cell::to_text(zone)
        ))),
    }
}

/// Returns a field of a time as a DOUBLE.
pub fn part(field: &str, of: &Value) -> Result<Value> {
    let at = time(of)?;
    if let Some(part) = dates::zone_part(field, at.offset_seconds().into()) {
        return Ok(Value::Double(part as f64));
    }
    match field_name(field).as_str() {
        "epoch" => Ok(Value::Double(at.utc_micros() as f64 / 1e6)),
        "hour" => Ok(Value::Double((at.micros() / 3_600_000_000) as f64)),
        _ => dates::part_of_time(field, &Value::Time(at.micros())).map_err(|_| {
            SqlState::Unsupported.failed(format!(
                "unit \"{field}\" not supported for type time with time zone"
            ))
        }),
    }
}
