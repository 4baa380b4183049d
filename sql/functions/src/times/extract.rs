//! EXTRACT, which returns the same fields as `date_part`, but as NUMERICs with all their digits.

use bigdecimal::BigDecimal;
use types::Result;
use types::interval::Interval;
use types::value::{DataType, Value};

use super::dates;
use super::interval_math::{self, MICROS_PER_DAY};
use super::time_tz;
use crate::by_row::{Arg, Function, Returns};
use crate::numbers::decimal_math::quotient;
use crate::values::cast;
use crate::values::interval::field_name;
use crate::values::numerics::from_big;

/// Name of the function that stands for EXTRACT.
pub const EXTRACT: &str = "extract";

/// The Julian day of 1970-01-01.
const JULIAN_1970: i64 = 2_440_588;
/// The number of decimal places of seconds.
const SECOND_SCALE: u8 = 6;

const fn overload(args: &'static [Arg]) -> Function {
    Function {
        name: EXTRACT,
        args,
        result: Returns::OrNull(DataType::Numeric(None)),
        call: |args| match args {
            [Value::Text(field), of] => extract(field, of),
            _ => Ok(Value::Null),
        },
    }
}

pub const FUNCTIONS: &[Function] = &[
    overload(&[Arg::Text, Arg::Instant]),
    overload(&[Arg::Text, Arg::Date]),
    overload(&[Arg::Text, Arg::Time]),
    overload(&[Arg::Text, Arg::Interval]),
    overload(&[Arg::Text, Arg::TimeTz]),
];

fn extract(field: &str, of: &Value) -> Result<Value> {
    let part = match of {
        Value::Date(_) => dates::part_of_date(field, of)?,
        Value::Time(_) => dates::part_of_time(field, of)?,
        Value::Opaque(_) | Value::Enum(_) => time_tz::part(field, of)?,
        Value::Interval(interval) => Value::Double(interval_math::part(*interval, field)?),
        _ => dates::part_of_timestamp(field, of)?,
    };
    let number = match part {
        Value::Double(number) if number.is_finite() => number,
        other => return Ok(other),
    };
    // A DOUBLE has enough digits for all fields except the epoch and the Julian day.
    let rounded = |scale: u8| ((number * 10_f64.powi(scale.into())).round() as i128, scale);
    let (unscaled, scale) = match (field_name(field).as_str(), of) {
        ("epoch", Value::Timestamp(micros) | Value::DateTime(micros) | Value::Time(micros)) => {
            (i128::from(*micros), SECOND_SCALE)
        }
        ("epoch", Value::Interval(interval)) => (epoch_micros(*interval), SECOND_SCALE),
        ("julian", Value::Timestamp(_) | Value::DateTime(_)) => return julian_day(of),
        ("second", _) | ("epoch", Value::Opaque(_)) => rounded(SECOND_SCALE),
        ("milliseconds", _) => rounded(3),
        _ => rounded(0),
    };
    Ok(Value::Decimal { unscaled, scale })
}

/// Returns the length of an interval, where a year has 365.25 days and a month has 30.
fn epoch_micros(of: Interval) -> i128 {
    let (years, months) = (i128::from(of.months / 12), i128::from(of.months % 12));
    let quarter_days = years * 1_461 + (months * 30 + i128::from(of.days)) * 4;
    quarter_days * i128::from(MICROS_PER_DAY / 4) + i128::from(of.micros)
}

/// Returns the Julian day of a local time, with the time of day as its fraction.
fn julian_day(at: &Value) -> Result<Value> {
    let Value::Timestamp(local) = cast::cast(at.clone(), DataType::Timestamp)? else {
        return Ok(Value::Null);
    };
    let day = BigDecimal::from(local.div_euclid(MICROS_PER_DAY) + JULIAN_1970);
    let time = BigDecimal::from(local.rem_euclid(MICROS_PER_DAY));
    let fraction = quotient(&time, &BigDecimal::from(MICROS_PER_DAY)).unwrap_or_default();
    let scale = fraction.fractional_digit_count();
    let sum = from_big(&(day + fraction).with_scale(scale));
    sum.map(Value::Numeric).map_err(|_| dates::out_of_range())
}
