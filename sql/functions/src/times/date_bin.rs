//! The function `date_bin`. DataFusion's takes only constant strides and the years 1677 to 2262.

use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::dates::out_of_range;
use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::values::convert;
use crate::values::datetime::FIRST_INSTANT;
use crate::values::datetime::infinite::is_infinite;

/// The planner has converted both times to the same type.
pub const FUNCTIONS: &[Function] = &[Function {
    name: "date_bin",
    args: &[Arg::Interval, Arg::Instant, Arg::Instant],
    result: Returns::By(
        |types, _| match types.get(1).is_some_and(convert::is_instant) {
            true => DataType::DateTime,
            false => DataType::Timestamp,
        },
    ),
    call: start_of_bin,
}];

fn start_of_bin(args: &[Value]) -> Result<Value> {
    let [
        Value::Interval(stride),
        Value::Timestamp(at) | Value::DateTime(at),
        Value::Timestamp(origin) | Value::DateTime(origin),
    ] = args
    else {
        return Ok(Value::Null);
    };
    if is_infinite(&args[1]) {
        return Ok(args[1].clone());
    }
    if is_infinite(&args[2]) {
        return Err(SqlState::NumberOutOfRange.failed("origin out of range"));
    }
    if stride.months != 0 {
        let message = "timestamps cannot be binned into intervals containing months or years";
        return Err(failed(message));
    }
    if i64::try_from(stride.length()).is_err() {
        return Err(SqlState::DatetimeOverflow.failed("interval out of range"));
    }
    if stride.length() <= 0 {
        return Err(failed("stride must be greater than zero"));
    }
    let (at, origin) = (i128::from(*at), i128::from(*origin));
    match i64::try_from(at - (at - origin).rem_euclid(stride.length())) {
        Ok(start) if start >= FIRST_INSTANT => Ok(Value::Timestamp(start)),
        _ => Err(out_of_range()),
    }
}
