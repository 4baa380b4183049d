//! The operator OVERLAPS.

use std::cmp::Ordering;

use types::interval::Interval;
use types::value::{DataType, Value};
use types::{Result, infinity};

use super::dates;
use super::interval_math::MICROS_PER_DAY;
use crate::any_types::{AnyFunction, Made};
use crate::errors::failed;
use crate::time_zone;
use crate::values::cast;
use crate::values::datetime::zones::UTC;

/// The function that implements the operator. Its arguments are the start and the end of the first
/// period, and those of the second. An end can also be the length of its period.
pub const OVERLAPS: &str = "$overlaps";

pub const FUNCTIONS: &[AnyFunction] = &[AnyFunction {
    name: OVERLAPS,
    args: 4..=4,
    is_strict: false,
    is_of_texts: false,
    result: Made::Value(DataType::Boolean, overlap),
}];

/// Returns true if the periods overlap. The result can be known even if an end of a period is NULL.
fn overlap(args: &[Value]) -> Result<Value> {
    let has = |of: DataType| args.iter().any(|arg| arg.data_type() == Some(of));
    let to = if has(DataType::Time) {
        DataType::Time
    } else if has(DataType::Timestamp) && !has(DataType::DateTime) {
        DataType::Timestamp
    } else {
        DataType::DateTime
    };
    let read = |at: usize| -> Result<_> {
        let start = micros(&args[at], to)?;
        let end = match (&args[at + 1], start) {
            (Value::Interval(length), Some(start)) => Some(after(start, *length, to)?),
            (Value::Interval(_), None) => None,
            (end, _) => micros(end, to)?,
        };
        Ok(period(start, end))
    };
    let (first, second) = (read(0)?, read(2)?);
    let (Some((first, first_end)), Some((second, second_end))) = (first, second) else {
        return Ok(Value::Null);
    };
    let overlap = match first.cmp(&second) {
        Ordering::Less => starts_within(second, second_end, first_end),
        Ordering::Greater => starts_within(first, first_end, second_end),
        Ordering::Equal => first_end.and(second_end).map(|_| true),
    };
    Ok(overlap.map_or(Value::Null, Value::Boolean))
}

/// Returns the end of a period that has a length. Both ends are in microseconds, and have the type
/// `of`.
fn after(start: i64, length: Interval, of: DataType) -> Result<i64> {
    let end = match of {
        DataType::Time => Some((start + length.micros % MICROS_PER_DAY).rem_euclid(MICROS_PER_DAY)),
        _ if infinity::of_time(start).is_some() => Some(start),
        DataType::Timestamp => UTC.after(start, length),
        _ => time_zone::current().after(start, length),
    };
    end.ok_or_else(dates::out_of_range)
}

/// Returns an end of a period in microseconds, or `None` for NULL.
fn micros(end: &Value, to: DataType) -> Result<Option<i64>> {
    let is_time = to == DataType::Time;
    let fits = match end {
        Value::Null | Value::Text(_) => true,
        Value::Time(_) => is_time,
        Value::Date(_) | Value::Timestamp(_) | Value::DateTime(_) => !is_time,
        _ => false,
    };
    if !fits {
        return Err(failed(
            "OVERLAPS compares two periods of the same type: (start, end), or (start, interval)",
        ));
    }
    match cast::cast(end.clone(), to)? {
        Value::Time(at) | Value::Timestamp(at) | Value::DateTime(at) => Ok(Some(at)),
        _ => Ok(None),
    }
}

/// Returns the start and the end of a period. The earlier time is the start. If only one is known,
/// it is the start.
fn period(a: Option<i64>, b: Option<i64>) -> Option<(i64, Option<i64>)> {
    match (a, b) {
        (Some(a), Some(b)) => Some((a.min(b), Some(a.max(b)))),
        (a, b) => a.or(b).map(|start| (start, None)),
    }
}

/// Returns true if a period starts before the end of the other period, which has started earlier.
/// Returns `None` if a missing end makes the result unknown.
fn starts_within(start: i64, end: Option<i64>, other_end: Option<i64>) -> Option<bool> {
    match start < other_end? {
        true => Some(true),
        false => end.map(|_| false),
    }
}
