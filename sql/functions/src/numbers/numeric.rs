//! Functions for DECIMAL. Their results are exact to the last digit.

use datafusion::arrow::datatypes::{DataType as ArrowType, i256};
use datafusion::common::ScalarValue;
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};
use types::{Result, SqlState};

use super::math;
use crate::by_row::{Arg, Function, Returns};

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "round",
        args: &[Arg::Decimal],
        result: Returns::By(|types, _| integer_type(types)),
        // The conversion to the type of the result rounds the value.
        call: |args| Ok(args[0].clone()),
    },
    Function {
        name: "round",
        args: &[Arg::Decimal, Arg::Whole],
        result: Returns::By(rounded_type),
        call: round,
    },
    Function {
        name: "trunc",
        args: &[Arg::Decimal],
        result: Returns::By(|types, _| integer_type(types)),
        call: |args| Ok(truncate(&args[0], 0)),
    },
    Function {
        name: "trunc",
        args: &[Arg::Decimal, Arg::Whole],
        result: Returns::By(rounded_type),
        call: |args| {
            let places = places(args);
            Ok(truncate(&args[0], places))
        },
    },
    Function {
        name: "ceil",
        args: &[Arg::Decimal],
        result: Returns::By(|types, _| integer_type(types)),
        call: |args| Ok(round_towards(&args[0], 1)),
    },
    Function {
        name: "floor",
        args: &[Arg::Decimal],
        result: Returns::By(|types, _| integer_type(types)),
        call: |args| Ok(round_towards(&args[0], -1)),
    },
    Function {
        name: "sign",
        args: &[Arg::Decimal],
        result: Returns::By(|types, _| integer_type(types)),
        call: |args| {
            let (unscaled, _) = parts(&args[0]);
            Ok(Value::BigInt(i64::try_from(unscaled.signum()).unwrap_or(0)))
        },
    },
    Function {
        name: "int8larger",
        args: &[Arg::Whole, Arg::Whole],
        result: Returns::Always(DataType::BigInt),
        call: |args| match args {
            [Value::BigInt(first), Value::BigInt(second)] => Ok(Value::BigInt(*first.max(second))),
            _ => Ok(Value::Null),
        },
    },
    Function {
        name: "mod",
        args: &[Arg::Whole, Arg::Whole],
        result: Returns::Always(DataType::BigInt),
        call: |args| match (&args[0], &args[1]) {
            (_, Value::BigInt(0)) => Err(SqlState::DivisionByZero.failed("division by zero")),
            (Value::BigInt(a), Value::BigInt(b)) => Ok(Value::BigInt(a.wrapping_rem(*b))),
            _ => Ok(Value::Null),
        },
    },
    Function {
        name: "mod",
        args: &[Arg::Decimal, Arg::Decimal],
        result: Returns::By(|types, _| common_type(types)),
        call: |args| {
            let ((a, from_a), (b, from_b)) = (parts(&args[0]), parts(&args[1]));
            let scale = from_a.max(from_b);
            let aligned = |unscaled, from| scaled(unscaled, scale - from).ok_or_else(out_of_range);
            let (a, b) = (aligned(a, from_a)?, aligned(b, from_b)?);
            match a.checked_rem(b).and_then(i256::to_i128) {
                Some(unscaled) => Ok(Value::Decimal { unscaled, scale }),
                None => Err(SqlState::DivisionByZero.failed("division by zero")),
            }
        },
    },
    Function {
        name: "div",
        args: &[Arg::Decimal, Arg::Decimal],
        result: Returns::Always(DataType::Decimal {
            precision: DECIMAL_PRECISION_MAX,
            scale: 0,
        }),
        call: |args| {
            let ((a, from_a), (b, from_b)) = (parts(&args[0]), parts(&args[1]));
            if b == 0 {
                return Err(SqlState::DivisionByZero.failed("division by zero"));
            }
            let scale = from_a.max(from_b);
            let aligned = |unscaled, from| scaled(unscaled, scale - from).ok_or_else(out_of_range);
            let quotient = aligned(a, from_a)?.checked_div(aligned(b, from_b)?);
            let unscaled = quotient.and_then(i256::to_i128).ok_or_else(out_of_range)?;
            Ok(Value::Decimal { unscaled, scale: 0 })
        },
    },
    Function {
        name: "width_bucket",
        args: &[Arg::Decimal, Arg::Decimal, Arg::Decimal, Arg::Whole],
        result: Returns::Always(DataType::Int),
        call: width_bucket,
    },
    Function {
        name: "width_bucket",
        args: &[Arg::Double, Arg::Double, Arg::Double, Arg::Whole],
        result: Returns::Always(DataType::Int),
        call: math::width_bucket,
    },
];

fn parts(value: &Value) -> (i128, u8) {
    match value {
        Value::Decimal { unscaled, scale } => (*unscaled, *scale),
        Value::BigInt(v) => (i128::from(*v), 0),
        _ => (0, 0),
    }
}

/// Returns the precision and scale of a DECIMAL type.
fn precision_and_scale(arrow: Option<&ArrowType>) -> (u8, u8) {
    match arrow {
        Some(ArrowType::Decimal128(precision, scale)) => {
            (*precision, u8::try_from(*scale).unwrap_or(0))
        }
        _ => (DECIMAL_PRECISION_MAX, 0),
    }
}

/// Returns the type of the first argument after rounding to an integer, which may add a digit.
fn integer_type(types: &[ArrowType]) -> DataType {
    let (precision, scale) = precision_and_scale(types.first());
    DataType::Decimal {
        precision: (precision - scale + 1).min(DECIMAL_PRECISION_MAX),
        scale: 0,
    }
}

/// Returns the type of the first argument after rounding it to as many decimal places as the second
/// argument says. If the second argument is not a constant, the scale does not change.
fn rounded_type(types: &[ArrowType], constants: &[Option<&ScalarValue>]) -> DataType {
    let (precision, scale) = precision_and_scale(types.first());
    let places = match constants.get(1).copied().flatten() {
        Some(ScalarValue::Int64(Some(places))) => (*places).clamp(0, 38),
        Some(ScalarValue::Int32(Some(places))) => i64::from(*places).clamp(0, 38),
        _ => i64::from(scale),
    };
    let places = u8::try_from(places).unwrap_or(scale);
    DataType::Decimal {
        precision: (precision - scale + 1 + places).min(DECIMAL_PRECISION_MAX),
        scale: places,
    }
}

/// Returns a DECIMAL type with the maximum precision and the largest scale of the arguments.
fn common_type(types: &[ArrowType]) -> DataType {
    let scales = types.iter().map(|arrow| precision_and_scale(Some(arrow)).1);
    DataType::Decimal {
        precision: DECIMAL_PRECISION_MAX,
        scale: scales.max().unwrap_or(0),
    }
}

/// Returns the second argument, limited to the number of places that a DECIMAL can have.
fn places(args: &[Value]) -> i32 {
    let places = match args.get(1) {
        Some(Value::BigInt(places)) => (*places).clamp(-39, 38),
        _ => 0,
    };
    i32::try_from(places).unwrap_or(0)
}

/// Rounds to a number of places. A negative number rounds to tens or hundreds.
fn round(args: &[Value]) -> Result<Value> {
    let (unscaled, scale) = parts(&args[0]);
    let places = places(args);
    let dropped = u32::try_from(i32::from(scale) - places).unwrap_or(0);
    if dropped == 0 {
        return Ok(args[0].clone());
    }
    let Some(unit) = 10_i128.checked_pow(dropped) else {
        return Ok(Value::Decimal { unscaled: 0, scale });
    };
    let up = i128::from((unscaled % unit).unsigned_abs() >= unit.unsigned_abs().div_ceil(2));
    let unscaled = (unscaled / unit + up * unscaled.signum())
        .checked_mul(unit)
        .ok_or_else(out_of_range)?;
    Ok(Value::Decimal { unscaled, scale })
}

fn truncate(value: &Value, places: i32) -> Value {
    let (unscaled, scale) = parts(value);
    let dropped = u32::try_from(i32::from(scale) - places).unwrap_or(0);
    let unscaled = match 10_i128.checked_pow(dropped) {
        Some(unit) => unscaled - unscaled % unit,
        None => 0,
    };
    Value::Decimal { unscaled, scale }
}

/// Returns the nearest integer that is not smaller (`direction` 1) or not larger (-1).
fn round_towards(value: &Value, direction: i128) -> Value {
    let (unscaled, scale) = parts(value);
    let unit = 10_i128.checked_pow(u32::from(scale)).unwrap_or(i128::MAX);
    let beyond = i128::from((unscaled % unit).signum() == direction);
    Value::Decimal {
        unscaled: unscaled / unit + beyond * direction,
        scale: 0,
    }
}

/// Returns `unscaled` × 10^`digits`, or None if the result does not fit in 256 bits.
fn scaled(unscaled: i128, digits: u8) -> Option<i256> {
    let factor = i256::from_i128(10).checked_pow(u32::from(digits))?;
    i256::from_i128(unscaled).checked_mul(factor)
}

/// Returns the number of the bucket that contains a value; see [`math::width_bucket`].
fn width_bucket(args: &[Value]) -> Result<Value> {
    let scale = args[..3].iter().map(|arg| parts(arg).1).max().unwrap_or(0);
    let aligned = |at: usize| {
        let (unscaled, from) = parts(&args[at]);
        scaled(unscaled, scale - from).ok_or_else(out_of_range)
    };
    let (value, low, high) = (aligned(0)?, aligned(1)?, aligned(2)?);
    let (count, _) = parts(&args[3]);
    math::check_buckets(low == high, count > 0)?;
    // If the bounds are in descending order, the buckets are counted from the upper one.
    let (distance, width) = match low < high {
        true => (value.wrapping_sub(low), high.wrapping_sub(low)),
        false => (low.wrapping_sub(value), low.wrapping_sub(high)),
    };
    let zero = i256::from_i128(0);
    let bucket = if distance < zero {
        Some(0)
    } else if distance >= width {
        count.checked_add(1)
    } else {
        let steps = distance.checked_mul(i256::from_i128(count));
        let step = steps
            .and_then(|steps| steps.checked_div(width))
            .and_then(i256::to_i128);
        step.map(|step| step + 1)
    };
    let bucket = bucket.and_then(|bucket| i64::try_from(bucket).ok());
    bucket.map(Value::BigInt).ok_or_else(out_of_range)
}

fn out_of_range() -> types::Error {
    SqlState::NumberOutOfRange.failed("value out of range for numeric")
}
