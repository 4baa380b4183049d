//! Functions of DOUBLE that are undefined for some numbers. They return an error, whereas
//! DataFusion returns NaN or infinity.

use types::value::{DataType, Value};
use types::{Error, Result, SqlState};

use crate::by_row::{Arg, Function, Returns};

const DOUBLE: Returns = Returns::Always(DataType::Double);

/// Returns a function that takes one DOUBLE and returns one.
pub const fn double_function(name: &'static str, call: fn(&[Value]) -> Result<Value>) -> Function {
    Function {
        name,
        args: &[Arg::Double],
        result: DOUBLE,
        call,
    }
}

pub const FUNCTIONS: &[Function] = &[
    double_function("sqrt", |args| sqrt(double(args, 0))),
    double_function("sign", |args| {
        let x = double(args, 0);
        Ok(Value::Double(f64::from(
            i8::from(x > 0.0) - i8::from(x < 0.0),
        )))
    }),
    double_function("ln", |args| ln(double(args, 0))),
    double_function("log", |args| logarithm(double(args, 0), f64::log10)),
    double_function("log10", |args| logarithm(double(args, 0), f64::log10)),
    Function {
        name: "log",
        args: &[Arg::Double, Arg::Double],
        result: DOUBLE,
        call: |args| {
            let (base, x) = (double(args, 0), double(args, 1));
            let of_base = checked_ln(base)?;
            let of_x = checked_ln(x)?;
            match of_base == 0.0 {
                true => Err(SqlState::DivisionByZero.failed("division by zero")),
                // These functions return an exact result for powers of their base.
                false if base == 10.0 => Ok(Value::Double(x.log10())),
                false if base == 2.0 => Ok(Value::Double(x.log2())),
                false => Ok(Value::Double(of_x / of_base)),
            }
        },
    },
    double_function("exp", |args| exp(double(args, 0))),
    double_function("acos", |args| {
        inverse(double(args, 0), -1.0, 1.0, f64::acos)
    }),
    double_function("asin", |args| {
        inverse(double(args, 0), -1.0, 1.0, f64::asin)
    }),
    double_function("atanh", |args| {
        inverse(double(args, 0), -1.0, 1.0, f64::atanh)
    }),
    double_function("acosh", |args| {
        inverse(double(args, 0), 1.0, f64::INFINITY, acosh)
    }),
    double_function("asinh", |args| Ok(Value::Double(asinh(double(args, 0))))),
    Function {
        name: "power",
        args: &[Arg::Double, Arg::Double],
        result: DOUBLE,
        call: |args| power(double(args, 0), double(args, 1)),
    },
    double_function("round", |args| {
        // PostgreSQL rounds a DOUBLE half to even, but a DECIMAL half away from zero.
        Ok(Value::Double(double(args, 0).round_ties_even()))
    }),
    double_function("trunc", |args| Ok(Value::Double(double(args, 0).trunc()))),
    double_function("ceil", |args| Ok(Value::Double(double(args, 0).ceil()))),
    double_function("floor", |args| Ok(Value::Double(double(args, 0).floor()))),
    double_function("sign", |args| {
        let x = double(args, 0);
        Ok(Value::Double(if x == 0.0 { 0.0 } else { x.signum() }))
    }),
];

/// Index entries contain these results, and the last digit of [`f64::acosh`] depends on the
/// compiler. That function takes over where the formula overflows.
fn acosh(x: f64) -> f64 {
    let result = (x + (x - 1.0).sqrt() * (x + 1.0).sqrt()).ln();
    if result.is_finite() {
        result
    } else {
        x.acosh()
    }
}

/// The same for [`f64::asinh`].
fn asinh(x: f64) -> f64 {
    let (size, inverse) = (x.abs(), 1.0 / x.abs());
    let result = (size + size / (1_f64.hypot(inverse) + inverse)).ln_1p();
    if result.is_finite() {
        result.copysign(x)
    } else {
        x.asinh()
    }
}

/// Checks the arguments of `width_bucket`.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the range is empty or if there are no buckets.
pub fn check_buckets(is_empty: bool, has_buckets: bool) -> Result<()> {
    match (is_empty, has_buckets) {
        (_, false) => Err(SqlState::InvalidBuckets.failed("count must be greater than zero")),
        (true, _) => Err(SqlState::InvalidBuckets.failed("lower bound cannot equal upper bound")),
        _ => Ok(()),
    }
}

/// Returns the number of the bucket that contains a DOUBLE. The first bucket is 1. The result is 0
/// for a value before the first bucket, and one more than the number of buckets after the last.
pub fn width_bucket(args: &[Value]) -> Result<Value> {
    let (value, low, high) = (double(args, 0), double(args, 1), double(args, 2));
    let count = match args.get(3) {
        Some(Value::BigInt(count)) => *count,
        _ => 0,
    };
    if value.is_nan() || low.is_nan() || high.is_nan() {
        return Err(
            SqlState::InvalidBuckets.failed("operand, lower bound, and upper bound cannot be NaN")
        );
    }
    if !low.is_finite() || !high.is_finite() {
        return Err(SqlState::InvalidBuckets.failed("lower and upper bounds must be finite"));
    }
    check_buckets(low == high, count > 0)?;
    let (distance, width) = match low < high {
        true => (value - low, high - low),
        false => (low - value, low - high),
    };
    let bucket = if distance < 0.0 {
        0
    } else if distance >= width {
        count.saturating_add(1)
    } else {
        ((distance / width * count as f64) as i64).min(count - 1) + 1
    };
    Ok(Value::BigInt(bucket))
}

/// Returns an argument of type DOUBLE.
pub fn double(args: &[Value], at: usize) -> f64 {
    match args.get(at) {
        Some(Value::Double(v)) => *v,
        Some(Value::Float(v)) => f64::from(*v),
        _ => f64::NAN,
    }
}

/// Returns the square root, or PostgreSQL's error if the number is negative.
pub fn sqrt(x: f64) -> Result<Value> {
    match x < 0.0 {
        true => Err(SqlState::InvalidPower.failed("cannot take square root of a negative number")),
        false => Ok(Value::Double(x.sqrt())),
    }
}

/// Returns e to the power of `x`, or PostgreSQL's error if the result is out of range.
pub fn exp(x: f64) -> Result<Value> {
    check_range(x.exp(), x.is_finite(), x.is_finite())
}

/// Same as [`checked_ln`], as a DOUBLE.
pub fn ln(x: f64) -> Result<Value> {
    logarithm(x, f64::ln)
}

fn logarithm(x: f64, of: fn(f64) -> f64) -> Result<Value> {
    checked_ln(x)?;
    Ok(Value::Double(of(x)))
}

/// Returns the natural logarithm, or PostgreSQL's error if the number is not positive.
pub fn checked_ln(x: f64) -> Result<f64> {
    if x == 0.0 {
        return Err(SqlState::InvalidLogarithm.failed("cannot take logarithm of zero"));
    }
    if x < 0.0 {
        return Err(SqlState::InvalidLogarithm.failed("cannot take logarithm of a negative number"));
    }
    Ok(x.ln())
}

fn inverse(x: f64, min: f64, max: f64, of: fn(f64) -> f64) -> Result<Value> {
    match x < min || x > max {
        true => Err(SqlState::NumberOutOfRange.failed("input is out of range")),
        false => Ok(Value::Double(of(x))),
    }
}

/// Returns `base` to the power of `exponent`, or PostgreSQL's error if the result is undefined.
pub fn power(base: f64, exponent: f64) -> Result<Value> {
    if base == 0.0 && exponent < 0.0 {
        return Err(SqlState::InvalidPower.failed("zero raised to a negative power is undefined"));
    }
    if base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0 {
        return Err(SqlState::InvalidPower
            .failed("a negative number raised to a non-integer power yields a complex result"));
    }
    let is_finite = base.is_finite() && exponent.is_finite();
    check_range(base.powf(exponent), is_finite, is_finite && base != 0.0)
}

/// Returns `result`, or an error if it overflowed or underflowed. `is_finite` and `is_nonzero` say
/// whether the exact result, before rounding to a DOUBLE, is finite and not 0.
pub fn check_range(result: f64, is_finite: bool, is_nonzero: bool) -> Result<Value> {
    if is_finite && result.is_infinite() {
        return Err(overflow());
    }
    if is_nonzero && result == 0.0 {
        return Err(SqlState::NumberOutOfRange.failed("value out of range: underflow"));
    }
    Ok(Value::Double(result))
}

/// Returns the error for a result that is too large for a DOUBLE.
pub fn overflow() -> Error {
    SqlState::NumberOutOfRange.failed("value out of range: overflow")
}
