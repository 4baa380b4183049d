//! Functions and operators of NUMERIC, whose results have as many digits as in PostgreSQL.
//!
//! If an operand is infinite or NaN, the functions calculate with floats, where -1, 0 or 1 stands
//! for a finite operand. These are PostgreSQL's results, because only the sign of the finite
//! operand matters.

use std::cmp::Ordering;
use std::convert::identity;

use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero};
use datafusion::arrow::datatypes::DataType as ArrowType;
use types::limits::NUMERIC_DIGITS_MAX;
use types::numeric::Numeric;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::{decimal_math, math};
use crate::any_types::{AnyFunction, Made};
use crate::by_row::{Arg, Function, Returns, function};
use crate::errors::failed;
use crate::json;
use crate::values::numerics::{from_big, to_big};
use crate::values::{cast, cast_error};

const NUMERIC: DataType = DataType::Numeric(None);
const TWO: &[Arg] = &[Arg::Exact, Arg::Exact];

/// The result of a function that returns a NUMERIC.
pub const EXACT: Returns = Returns::Always(NUMERIC);

pub const FUNCTIONS: &[Function] = &[
    function("+", TWO, EXACT, |args| {
        of_two(args, decimal_math::sum, |a, b| a + b)
    }),
    function("-", TWO, EXACT, |args| {
        of_two(args, decimal_math::difference, |a, b| a - b)
    }),
    function("*", TWO, EXACT, |args| {
        of_two(args, decimal_math::product, |a, b| a * b)
    }),
    function("/", TWO, EXACT, |args| {
        divided(args, decimal_math::quotient, |a, b| a / b)
    }),
    function("%", TWO, EXACT, remainder),
    function("mod", TWO, EXACT, remainder),
    function("div", TWO, EXACT, |args| {
        divided(args, decimal_math::whole_quotient, |a, b| a / b)
    }),
    function(NEGATIVE, &[Arg::Numeric], EXACT, |args| {
        of_one(args, |n| -n, |n| -n)
    }),
    function("abs", &[Arg::Numeric], EXACT, |args| {
        of_one(args, BigDecimal::abs, f64::abs)
    }),
    function("ceil", &[Arg::Numeric], EXACT, |args| {
        let rounded = |n: &BigDecimal| n.with_scale_round(0, RoundingMode::Ceiling);
        of_one(args, rounded, identity)
    }),
    function("floor", &[Arg::Numeric], EXACT, |args| {
        let rounded = |n: &BigDecimal| n.with_scale_round(0, RoundingMode::Floor);
        of_one(args, rounded, identity)
    }),
    function("sign", &[Arg::Numeric], EXACT, |args| {
        let sign = |n: &BigDecimal| match n.cmp(&BigDecimal::zero()) {
            Ordering::Less => BigDecimal::from(-1),
            Ordering::Equal => BigDecimal::zero(),
            Ordering::Greater => BigDecimal::from(1),
        };
        of_one(args, sign, f64::signum)
    }),
    function("round", &[Arg::Numeric], EXACT, round),
    function("round", &[Arg::Numeric, Arg::Whole], EXACT, round),
    function("trunc", &[Arg::Numeric], EXACT, truncate),
    function("trunc", &[Arg::Numeric, Arg::Whole], EXACT, truncate),
    Function {
        name: "gcd",
        args: TWO,
        result: Returns::By(|types, _| common_type(types)),
        call: |args| of_two(args, decimal_math::common_divisor, |_, _| f64::NAN),
    },
    Function {
        name: "lcm",
        args: TWO,
        result: Returns::By(|types, _| common_type(types)),
        call: |args| of_two(args, decimal_math::common_multiple, |_, _| f64::NAN),
    },
    function("factorial", &[Arg::Whole], EXACT, factorial),
    function("trim_scale", &[Arg::Exact], EXACT, |args| {
        let number = numeric(&args[0])?;
        let scale = least_scale(&number);
        of_one(args, |n| n.with_scale(scale), identity)
    }),
    Function {
        name: "min_scale",
        args: &[Arg::Exact],
        result: Returns::OrNull(DataType::Int),
        call: |args| {
            let number = numeric(&args[0])?;
            Ok(match number.is_finite() {
                true => Value::BigInt(least_scale(&number)),
                false => Value::Null,
            })
        },
    },
    Function {
        name: "scale",
        args: &[Arg::Exact],
        result: Returns::OrNull(DataType::Int),
        call: |args| {
            let number = numeric(&args[0])?;
            let scale = i64::try_from(number.scale()).ok();
            let scale = scale.filter(|_| number.is_finite());
            Ok(scale.map_or(Value::Null, Value::BigInt))
        },
    },
    Function {
        name: "width_bucket",
        args: &[Arg::Exact, Arg::Exact, Arg::Exact, Arg::Whole],
        result: Returns::Always(DataType::Int),
        call: width_bucket,
    },
    Function {
        name: KEY,
        args: &[Arg::Exact],
        result: Returns::Always(DataType::Bytes),
        call: |args| key(&args[0]).map(Value::Bytes),
    },
];

/// The function for the operator `-x`.
pub const NEGATIVE: &str = "$minus";
/// The function that returns bytes which sort like a number. Equal numbers have the same bytes.
pub const KEY: &str = "$numeric_key";

const fn choosing(name: &'static str, call: fn(&[Value]) -> Result<Value>) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=usize::MAX,
        is_strict: false,
        is_of_texts: false,
        result: Made::Value(NUMERIC, call),
    }
}

/// NULLIF, GREATEST and LEAST. All arguments are NUMERIC.
pub const CHOOSING_FUNCTIONS: &[AnyFunction] = &[
    choosing("$numeric_nullif", |args| json::unless_equal(args, key)),
    choosing("$numeric_greatest", |args| {
        json::most(args, Ordering::Greater, key)
    }),
    choosing("$numeric_least", |args| {
        json::most(args, Ordering::Less, key)
    }),
];

/// Returns the type of a result that is an INT or BIGINT if all arguments are integers, and
/// otherwise a NUMERIC.
fn common_type(types: &[ArrowType]) -> DataType {
    let is_narrow =
        |of: &ArrowType| matches!(of, ArrowType::Int16 | ArrowType::Int32 | ArrowType::Null);
    match () {
        () if types.iter().all(is_narrow) => DataType::Int,
        () if types.iter().all(|of| is_narrow(of) || of.is_integer()) => DataType::BigInt,
        () => NUMERIC,
    }
}

/// The factorials of this number and larger ones have more than [`NUMERIC_DIGITS_MAX`] digits.
const FACTORIAL_OF_MAX: i64 = 450;

fn factorial(args: &[Value]) -> Result<Value> {
    let last = match args.first() {
        Some(Value::BigInt(last)) => (*last).min(FACTORIAL_OF_MAX),
        _ => 0,
    };
    if last < 0 {
        return Err(failed("factorial of a negative number is undefined"));
    }
    let product = (1..=last).fold(BigInt::from(1), |product, factor| product * factor);
    result(&BigDecimal::new(product, 0))
}

/// Converts a value to NUMERIC.
///
/// # Errors
/// If it is not a number.
pub fn numeric(value: &Value) -> Result<Numeric> {
    match cast::cast(value.clone(), NUMERIC)? {
        Value::Numeric(number) => Ok(number),
        other => Err(failed(format!("{other:?} is not a number"))),
    }
}

fn key(value: &Value) -> Result<Vec<u8>> {
    let mut key = Vec::new();
    numeric(value)?.put_key(&mut key);
    Ok(key)
}

/// Returns the result of a calculation.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it has too many digits.
pub fn result(number: &BigDecimal) -> Result<Value> {
    match from_big(number) {
        Ok(number) => Ok(Value::Numeric(number)),
        Err(_) => Err(SqlState::NumberOutOfRange.failed(cast_error::out_of_range(NUMERIC).message)),
    }
}

/// Returns a number that is infinite or NaN as a float. For a finite number, returns its sign: -1,
/// 0 or 1.
pub fn rough(number: &Numeric) -> f64 {
    let text = number.as_str();
    match number.is_finite() {
        false => text.parse().unwrap_or(f64::NAN),
        true if text.starts_with('-') => -1.0,
        true if text.contains(|digit| matches!(digit, '1'..='9')) => 1.0,
        true => 0.0,
    }
}

/// Returns a NUMERIC that is infinite, NaN or a small whole number.
pub fn rough_result(number: f64) -> Result<Value> {
    cast::cast(Value::Double(number), NUMERIC)
}

/// Returns the result of `of` for a finite number, and the result of `of_rough` for infinity and
/// NaN.
fn of_one(
    args: &[Value],
    of: impl Fn(&BigDecimal) -> BigDecimal,
    of_rough: fn(f64) -> f64,
) -> Result<Value> {
    let number = numeric(&args[0])?;
    match to_big(&number) {
        Some(number) => result(&of(&number)),
        None => rough_result(of_rough(rough(&number))),
    }
}

/// Same as [`of_one`], for two numbers.
fn of_two(
    args: &[Value],
    of: fn(&BigDecimal, &BigDecimal) -> BigDecimal,
    of_rough: fn(f64, f64) -> f64,
) -> Result<Value> {
    let (a, b) = (numeric(&args[0])?, numeric(&args[1])?);
    match (to_big(&a), to_big(&b)) {
        (Some(a), Some(b)) => result(&of(&a, &b)),
        _ => rough_result(of_rough(rough(&a), rough(&b))),
    }
}

/// Same as [`of_two`], for functions that do not accept 0 as the second number.
fn divided(
    args: &[Value],
    of: fn(&BigDecimal, &BigDecimal) -> Option<BigDecimal>,
    of_rough: fn(f64, f64) -> f64,
) -> Result<Value> {
    let (a, b) = (numeric(&args[0])?, numeric(&args[1])?);
    let by_zero = || SqlState::DivisionByZero.failed("division by zero");
    if let (Some(a), Some(b)) = (to_big(&a), to_big(&b)) {
        return result(&of(&a, &b).ok_or_else(by_zero)?);
    }
    let (a, b) = (rough(&a), rough(&b));
    match b == 0.0 && !a.is_nan() {
        true => Err(by_zero()),
        false => rough_result(of_rough(a, b)),
    }
}

fn remainder(args: &[Value]) -> Result<Value> {
    let (a, b) = (numeric(&args[0])?, numeric(&args[1])?);
    match a.is_finite() && rough(&b).is_infinite() {
        true => Ok(Value::Numeric(a)),
        false => divided(args, decimal_math::remainder, |a, b| a % b),
    }
}

/// Returns the second argument, limited to the number of digits that a NUMERIC can have.
fn places(args: &[Value]) -> i64 {
    let most = i64::try_from(NUMERIC_DIGITS_MAX).unwrap_or(i64::MAX);
    match args.get(1) {
        Some(Value::BigInt(places)) => (*places).clamp(-most - 1, most),
        _ => 0,
    }
}

/// Rounds to a number of places. A negative number rounds to tens or hundreds.
fn round(args: &[Value]) -> Result<Value> {
    let places = places(args);
    let rounded = |n: &BigDecimal| n.with_scale_round(places, RoundingMode::HalfUp);
    of_one(args, |n| rounded(n).with_scale(places.max(0)), identity)
}

fn truncate(args: &[Value]) -> Result<Value> {
    let places = places(args);
    let cut = |n: &BigDecimal| n.with_scale(places).with_scale(places.max(0));
    of_one(args, cut, identity)
}

/// Returns the number of digits after the decimal point without zeros at the end.
fn least_scale(number: &Numeric) -> i64 {
    let fraction = number.as_str().split_once('.');
    let fraction = fraction.map_or("", |(_, fraction)| fraction.trim_end_matches('0'));
    i64::try_from(fraction.len()).unwrap_or(0)
}

/// Returns the number of the bucket that contains a value; see [`math::width_bucket`].
fn width_bucket(args: &[Value]) -> Result<Value> {
    let numbers = args[..3].iter().map(numeric).collect::<Result<Vec<_>>>()?;
    let numbers: Option<Vec<BigDecimal>> = numbers.iter().map(to_big).collect();
    let Some(numbers) = numbers else {
        let mut doubles = args.to_vec();
        for number in &mut doubles[..3] {
            *number = cast::cast(number.clone(), DataType::Double)?;
        }
        return math::width_bucket(&doubles);
    };
    let scales = numbers.iter().map(BigDecimal::fractional_digit_count);
    let scale = scales.max().unwrap_or(0);
    let digits = |at: usize| numbers[at].with_scale(scale).into_bigint_and_scale().0;
    let (value, low, high) = (digits(0), digits(1), digits(2));
    let count = match args.get(3) {
        Some(Value::BigInt(count)) => *count,
        _ => 0,
    };
    math::check_buckets(low == high, count > 0)?;
    // If the bounds are in descending order, the buckets are counted from the upper one.
    let (distance, width) = match low < high {
        true => (value - &low, high - &low),
        false => (&low - value, &low - high),
    };
    let bucket = if distance < BigInt::zero() {
        Some(0)
    } else if distance >= width {
        count.checked_add(1)
    } else {
        (distance * count / width).to_i64().map(|step| step + 1)
    };
    let bucket = bucket.ok_or_else(|| SqlState::NumberOutOfRange.failed("integer out of range"))?;
    Ok(Value::BigInt(bucket))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(name: &str, args: &[Value]) -> Result<String> {
        let fits = |f: &&Function| f.name == name && f.args.len() == args.len();
        let function = FUNCTIONS.iter().find(fits).expect("exists");
        (function.call)(args).map(|value| types::cell::to_text(&value))
    }

    fn number(text: &str) -> Value {
        Value::Numeric(Numeric::parse_any(text).expect("is a number"))
    }

    #[test]
    fn results_have_postgresqls_digits() {
        for (name, left, right, expected) in [
            ("+", "1.50", "1", "2.50"),
            ("-", "1.5", "1.50", "0.00"),
            ("*", "1.5", "2.0", "3.00"),
            ("/", "50000", "3", "16666.666666666667"),
            ("/", "1", "3", "0.33333333333333333333"),
            ("%", "-7.5", "2", "-1.5"),
            ("div", "-7.5", "2", "-3"),
            ("gcd", "-8", "12.50", "0.50"),
            ("gcd", "0", "0", "0"),
            ("lcm", "-2.5", "4", "20.0"),
            ("lcm", "0", "3.5", "0.0"),
        ] {
            let result = call(name, &[number(left), number(right)]);
            assert_eq!(result.as_deref(), Ok(expected), "{left} {name} {right}");
        }
        assert!(call("/", &[number("1"), number("0.0")]).is_err());
        let large = number("1e999");
        let error = call("*", &[large.clone(), large]).expect_err("is too large");
        assert!(error.message.contains("overflow"), "{}", error.message);
    }

    #[test]
    fn infinity_and_nan_are_results_as_in_postgresql() {
        for (name, left, right, expected) in [
            ("+", "inf", "-1e500", "Infinity"),
            ("+", "inf", "-inf", "NaN"),
            ("-", "1", "inf", "-Infinity"),
            ("*", "-inf", "1e-500", "-Infinity"),
            ("*", "inf", "0.00", "NaN"),
            ("/", "inf", "inf", "NaN"),
            ("/", "-5.5", "inf", "0"),
            ("/", "nan", "0", "NaN"),
            ("%", "-7.50", "inf", "-7.50"),
            ("%", "inf", "3", "NaN"),
            ("%", "7", "nan", "NaN"),
            ("div", "inf", "-3", "-Infinity"),
            ("gcd", "inf", "4", "NaN"),
        ] {
            let result = call(name, &[number(left), number(right)]);
            assert_eq!(result.as_deref(), Ok(expected), "{left} {name} {right}");
        }
        for name in ["/", "%", "div"] {
            assert!(call(name, &[number("inf"), number("0")]).is_err());
        }
        for (name, of, expected) in [
            (NEGATIVE, "inf", "-Infinity"),
            ("abs", "-inf", "Infinity"),
            ("sign", "-inf", "-1"),
            ("sign", "nan", "NaN"),
            ("ceil", "inf", "Infinity"),
            ("trim_scale", "nan", "NaN"),
            ("scale", "nan", ""),
        ] {
            assert_eq!(call(name, &[number(of)]).as_deref(), Ok(expected), "{name}");
        }
        let bucket = |of, high| {
            let (low, count) = (number("0"), Value::BigInt(5));
            call("width_bucket", &[number(of), low, number(high), count])
        };
        assert_eq!(bucket("inf", "10").as_deref(), Ok("6"));
        assert!(bucket("nan", "10").is_err());
        assert!(bucket("5", "inf").is_err());
    }

    #[test]
    fn factorials_have_all_digits_that_a_numeric_can_have() {
        let factorial = |of| call("factorial", &[Value::BigInt(of)]);
        assert_eq!(factorial(0).as_deref(), Ok("1"));
        assert_eq!(factorial(25).as_deref(), Ok("15511210043330985984000000"));
        assert!(factorial(FACTORIAL_OF_MAX - 1).is_ok());
        for (of, reason) in [(FACTORIAL_OF_MAX, "overflow"), (-1, "undefined")] {
            let error = factorial(of).expect_err("is refused");
            assert!(error.message.contains(reason), "{}", error.message);
        }
    }

    #[test]
    fn numbers_are_rounded_half_away_from_zero() {
        for (name, value, places, expected) in [
            ("round", "-2.5", 0, "-3"),
            ("round", "2.445", 2, "2.45"),
            ("round", "1.5", 3, "1.500"),
            ("round", "1250", -2, "1300"),
            ("round", "9", -1_500, "0"),
            ("trunc", "-2.99", 1, "-2.9"),
            ("trunc", "1299.5", -2, "1200"),
        ] {
            let result = call(name, &[number(value), Value::BigInt(places)]);
            assert_eq!(result.as_deref(), Ok(expected), "{name} {value}");
        }
        for (name, expected) in [("ceil", "-1"), ("floor", "-2"), ("sign", "-1")] {
            assert_eq!(call(name, &[number("-1.50")]).as_deref(), Ok(expected));
        }
        for (name, expected) in [("scale", "3"), ("min_scale", "1"), ("trim_scale", "1.5")] {
            assert_eq!(call(name, &[number("1.500")]).as_deref(), Ok(expected));
        }
    }
}
