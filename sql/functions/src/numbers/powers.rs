//! Roots, logarithms and powers of NUMERIC and DECIMAL. The results are NUMERIC, and have as many
//! digits as in PostgreSQL.
//!
//! [`ln`] and [`exp`] calculate with binary fixed-point numbers: an integer and the number of its
//! binary places. They use more places than the result needs, so that it is rounded correctly.

use std::cmp::Ordering;
use std::f64::consts::{LN_10, LOG10_E};

use bigdecimal::num_bigint::{BigInt, BigUint, Sign};
use bigdecimal::{BigDecimal, One, RoundingMode, ToPrimitive, Zero};
use sql_catalog::work;
use types::numeric::Numeric;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::decimal_math::{
    DIGITS_MIN, GROUP_DIGITS, SCALE_MAX, first_group, root, rounded_quotient,
};
use super::exact::{EXACT, numeric, result, rough, rough_result};
use super::math;
use crate::by_row::{Arg, Function, function};
use crate::values::numerics::to_big;
use crate::values::{cast, cast_error};

const NUMERIC: DataType = DataType::Numeric(None);
const ONE: &[Arg] = &[Arg::Fractional];

/// e to a larger power has more digits than a NUMERIC can have. Its reciprocal is 0, because it has
/// only zeros in the first [`SCALE_MAX`] decimal places.
const POWER_MAX: f64 = 2_400.0;
/// Additional binary places of a calculation. The rounding errors of its steps add up in them, and
/// they decide how to round results that are almost halfway between two numbers.
const SPARE_PLACES: i64 = 128;
/// Powers with at most this many binary digits are calculated by multiplication, so that results
/// halfway between two numbers are rounded correctly.
const PRODUCT_BITS_MAX: i64 = 16_000;

pub const FUNCTIONS: &[Function] = &[
    function("sqrt", ONE, EXACT, |args| {
        of_one(args, math::sqrt, square_root)
    }),
    function("exp", ONE, EXACT, |args| {
        of_one(args, math::exp, power_of_e)
    }),
    function("ln", ONE, EXACT, |args| {
        of_one(args, math::ln, natural_logarithm)
    }),
    function("log", ONE, EXACT, |args| {
        logarithm(&Value::Int(10), &args[0])
    }),
    function("log10", ONE, EXACT, |args| {
        logarithm(&Value::Int(10), &args[0])
    }),
    function("log", &[Arg::Exact, Arg::Exact], EXACT, |args| {
        logarithm(&args[0], &args[1])
    }),
    function("power", &[Arg::Fractional, Arg::Exact], EXACT, power),
    function("power", &[Arg::Exact, Arg::Fractional], EXACT, power),
];

/// Returns the result of `of` for a finite number, and the result of `of_double` for infinity and
/// NaN. `of_double` also returns the error if there is no result for numbers with this sign.
fn of_one(
    args: &[Value],
    of_double: fn(f64) -> Result<Value>,
    of: fn(&BigDecimal) -> Result<BigDecimal>,
) -> Result<Value> {
    let number = numeric(&args[0])?;
    let of_sign = of_double(rough(&number))?;
    match to_big(&number) {
        Some(number) => result(&of(&number)?),
        None => cast::cast(of_sign, NUMERIC),
    }
}

/// Returns the scale of a result: `wanted`, or that of an argument if it is larger.
fn scale_of(wanted: i64, args: &[&BigDecimal]) -> i64 {
    let scales = args.iter().map(|arg| arg.fractional_digit_count());
    scales.fold(wanted, i64::max).clamp(0, SCALE_MAX)
}

fn square_root(number: &BigDecimal) -> Result<BigDecimal> {
    let (group, _) = first_group(number);
    let scale = scale_of(DIGITS_MIN + 1 - (group + 1) * GROUP_DIGITS / 2, &[number]);
    Ok(root(number, scale))
}

// ---- Logarithms -------------------------------------------------------------------------------

fn natural_logarithm(number: &BigDecimal) -> Result<BigDecimal> {
    let scale = scale_of(DIGITS_MIN - ln_weight(number), &[number]);
    rounded_ln(number, scale)
}

/// Returns the logarithm of a number to a base.
fn logarithm(base: &Value, number: &Value) -> Result<Value> {
    let (base, number) = (numeric(base)?, numeric(number)?);
    if base.is_nan() || number.is_nan() {
        return rough_result(f64::NAN);
    }
    math::checked_ln(rough(&base))?;
    math::checked_ln(rough(&number))?;
    match (to_big(&base), to_big(&number)) {
        (Some(base), Some(number)) => result(&log(&base, &number)?),
        (Some(_), None) => rough_result(f64::INFINITY),
        (None, Some(_)) => rough_result(0.0),
        (None, None) => rough_result(f64::NAN),
    }
}

fn log(base: &BigDecimal, number: &BigDecimal) -> Result<BigDecimal> {
    let (of_base, of_number) = (ln_weight(base), ln_weight(number));
    let weight = of_number - of_base;
    let scale = scale_of(DIGITS_MIN - weight, &[base, number]);
    // Both logarithms need as many significant digits as the result.
    let digits = scale + weight.max(0) - of_base.min(of_number);
    let places = places_for(digits) + SPARE_PLACES;
    let (of_base, of_number) = (ln(base, places)?, ln(number, places)?);
    if of_base.is_zero() {
        return Err(SqlState::DivisionByZero.failed("division by zero"));
    }
    let quotient = rounded_quotient(&(of_number * power_of_ten(scale)), &of_base);
    Ok(BigDecimal::new(quotient, scale))
}

/// Estimates the position of the first digit of ln(`number`), as PostgreSQL does to determine the
/// scale of a result. The digit before the decimal point has the position 0, and the first decimal
/// place -1.
fn ln_weight(number: &BigDecimal) -> i64 {
    let distance = number - BigDecimal::from(1);
    if distance.abs() <= BigDecimal::new(BigInt::from(1), 1) {
        // ln(1 + x) is about x.
        return distance.order_of_magnitude();
    }
    let weight = number.order_of_magnitude();
    let (digits, scale) = number.as_bigint_and_scale();
    let first = BigDecimal::new(digits.into_owned(), scale + weight);
    let ln = first.to_f64().unwrap_or(1.0).ln() + weight as f64 * LN_10;
    ln.abs().log10() as i64
}

/// Returns ln(`number`) with this scale. The number is positive.
fn rounded_ln(number: &BigDecimal, scale: i64) -> Result<BigDecimal> {
    let places = places_for(scale) + SPARE_PLACES;
    Ok(to_decimal(&ln(number, places)?, places, scale))
}

/// Returns ln(`number`) as a fixed-point number with so many binary places. The number is positive.
fn ln(number: &BigDecimal, places: i64) -> Result<BigInt> {
    count_steps(places)?;
    let (digits, scale) = number.as_bigint_and_scale();
    let unit = power_of_ten(scale);
    // The number is `part` × 2^`twos`, and `part` is between 2/3 and 4/3.
    let mut twos = bits(&digits) - bits(&unit);
    let mut part = match places - twos {
        shift @ 0.. => (&*digits << shift) / unit,
        shift => &*digits / (unit << -shift),
    };
    let one = BigInt::from(1) << places;
    if &part * 3_u32 > &one * 4_u32 {
        part >>= 1_u32;
        twos += 1;
    } else if &part * 3_u32 < &one * 2_u32 {
        part <<= 1_u32;
        twos -= 1;
    }
    // ln(part) = 2 artanh((part - 1) / (part + 1))
    let distance = &part - &one;
    let ratio = (distance.magnitude() << places) / (part + one).magnitude();
    let half = BigInt::from_biguint(distance.sign(), artanh(ratio, places));
    Ok(half * 2_u32 + BigInt::from(ln_2(places)) * twos)
}

/// Returns the sum of `ratio`^n / n for odd n.
fn artanh(ratio: BigUint, places: i64) -> BigUint {
    let square = (&ratio * &ratio) >> places;
    let (mut power, mut sum, mut divisor) = (ratio.clone(), ratio, 1_u32);
    while !power.is_zero() {
        power = (power * &square) >> places;
        divisor += 2;
        sum += &power / divisor;
    }
    sum
}

/// Returns ln(2), which is 2 artanh(1/3).
fn ln_2(places: i64) -> BigUint {
    let mut power = (BigUint::from(2_u32) << places) / 3_u32;
    let (mut sum, mut divisor) = (power.clone(), 1_u32);
    while !power.is_zero() {
        power /= 9_u32;
        divisor += 2;
        sum += &power / divisor;
    }
    sum
}

// ---- Powers -----------------------------------------------------------------------------------

fn power_of_e(number: &BigDecimal) -> Result<BigDecimal> {
    let power = number.to_f64().unwrap_or(f64::NAN);
    let scale = scale_of(DIGITS_MIN - weight(power), &[number]);
    exp(power, scale, |places| Ok(to_fixed(number, places)))
}

fn power(args: &[Value]) -> Result<Value> {
    let (base, exponent) = (numeric(&args[0])?, numeric(&args[1])?);
    let of_examples = math::power(example(&base), example(&exponent))?;
    match (to_big(&base), to_big(&exponent)) {
        (Some(base), Some(exponent)) => result(&finite_power(&base, &exponent)?),
        _ => cast::cast(of_examples, NUMERIC),
    }
}

/// Returns a DOUBLE that stands for similar numbers. They have the same sign, are on the same side
/// of 1 and -1, and are equally even, odd or fractional. Their powers are defined for the same
/// exponents, and they have the same result if the other argument is infinite or NaN.
fn example(number: &Numeric) -> f64 {
    let Some(finite) = to_big(number) else {
        return rough(number);
    };
    let size = finite.abs();
    let example = match size.cmp(&BigDecimal::one()) {
        Ordering::Less if size.is_zero() => 0.0,
        Ordering::Less => 0.5,
        Ordering::Equal => 1.0,
        Ordering::Greater if !size.is_integer() => 2.5,
        Ordering::Greater if is_odd(&size) => 3.0,
        Ordering::Greater => 2.0,
    };
    example * rough(number)
}

/// Returns true if the whole part of a number is odd.
fn is_odd(number: &BigDecimal) -> bool {
    let whole = number.with_scale(0).into_bigint_and_scale().0;
    whole.magnitude().bit(0)
}

/// Returns the power of a finite number. It must be defined, so a negative base has a whole
/// exponent, and 0 has no negative one.
fn finite_power(base: &BigDecimal, exponent: &BigDecimal) -> Result<BigDecimal> {
    let times = exponent.to_i32().filter(|_| exponent.is_integer());
    let whole_scale = scale_of(DIGITS_MIN, &[base]);
    if let Some(times) = times
        && let Some(product) = product(base, times, whole_scale)
    {
        return Ok(product);
    }
    if base.is_zero() {
        let scale = times.map_or(DIGITS_MIN, |_| whole_scale);
        return Ok(BigDecimal::new(BigInt::zero(), scale));
    }
    let positive = base.abs();
    // PostgreSQL determines the scale with eight digits of the logarithm.
    let rough_scale = (8 - ln_weight(&positive)).max(0);
    let rough = rounded_ln(&positive, rough_scale)? * exponent;
    let rough = rough.with_scale_round(rough_scale, RoundingMode::HalfUp);
    let power = rough.to_f64().unwrap_or(f64::NAN);
    let scale = match times {
        Some(_) => whole_scale,
        None => scale_of(DIGITS_MIN - weight(power), &[base, exponent]),
    };
    let result = exp(power, scale, |places| {
        let (digits, scale) = exponent.as_bigint_and_scale();
        let more = bits(&digits);
        let product = ln(&positive, places + more)? * &*digits;
        Ok((product / power_of_ten(scale)) >> more)
    })?;
    let is_negative = base.sign() == Sign::Minus && is_odd(exponent);
    Ok(if is_negative { -result } else { result })
}

/// Multiplies `base` with itself. Returns `None` if the result would have too many digits.
fn product(base: &BigDecimal, times: i32, scale: i64) -> Option<BigDecimal> {
    let (digits, places) = base.as_bigint_and_scale();
    let factors = i64::from(times.unsigned_abs());
    if bits(&digits).max(places_for(places)) * factors > PRODUCT_BITS_MAX {
        return None;
    }
    let product = digits.pow(times.unsigned_abs());
    let places = places * factors;
    if times >= 0 {
        let exact = BigDecimal::new(product, places);
        return Some(exact.with_scale_round(scale, RoundingMode::HalfUp));
    }
    let reciprocal = rounded_quotient(&power_of_ten(places + scale), &product);
    Some(BigDecimal::new(reciprocal, scale))
}

/// Returns the position of the first digit of e^`power`. The digit before the decimal point has the
/// position 0. The result can be 1 too large if `power` is negative.
fn weight(power: f64) -> i64 {
    (power.clamp(-POWER_MAX, POWER_MAX) * LOG10_E) as i64
}

/// Returns e^`power` with this scale. `exact` returns the exact power as a fixed-point number. Its
/// argument is the number of binary places.
fn exp(power: f64, scale: i64, exact: impl FnOnce(i64) -> Result<BigInt>) -> Result<BigDecimal> {
    if power > POWER_MAX {
        return Err(SqlState::NumberOutOfRange.failed(cast_error::out_of_range(NUMERIC).message));
    }
    if power < -POWER_MAX {
        return Ok(BigDecimal::new(BigInt::zero(), scale));
    }
    let places = places_for(scale + weight(power) + 1) + SPARE_PLACES;
    count_steps(places)?;
    let power = exact(places)?;
    // e^power = 2^twos × e^rest, and `rest` is between 0 and ln(2).
    let ln_2 = BigInt::from(ln_2(places));
    let mut twos = &power / &ln_2;
    if power.sign() == Sign::Minus {
        twos -= 1_u32;
    }
    // Divide `rest` by 2^8, so that fewer terms of the series are needed.
    let rest = (power - &twos * ln_2).magnitude() >> 8_u32;
    let one = BigUint::from(1_u32) << places;
    let (mut term, mut sum, mut divisor) = (one.clone(), one, 0_u32);
    while !term.is_zero() {
        divisor += 1;
        term = ((term * &rest) >> places) / divisor;
        sum += &term;
    }
    for _ in 0..8 {
        sum = (&sum * &sum) >> places;
    }
    let places = places - twos.to_i64().unwrap_or(0);
    Ok(to_decimal(&BigInt::from(sum), places, scale))
}

// ---- Fixed-point numbers ----------------------------------------------------------------------

/// Returns how many binary places have at least the precision of so many decimal places.
fn places_for(digits: i64) -> i64 {
    digits.max(0) * 10 / 3 + 1
}

fn to_fixed(number: &BigDecimal, places: i64) -> BigInt {
    let (digits, scale) = number.as_bigint_and_scale();
    (&*digits << places) / power_of_ten(scale)
}

fn to_decimal(number: &BigInt, places: i64, scale: i64) -> BigDecimal {
    let unit = BigInt::from(1) << places;
    let digits = rounded_quotient(&(number * power_of_ten(scale)), &unit);
    BigDecimal::new(digits, scale)
}

fn power_of_ten(exponent: i64) -> BigInt {
    BigInt::from(10).pow(u32::try_from(exponent).unwrap_or(0))
}

fn bits(number: &BigInt) -> i64 {
    i64::try_from(number.bits()).unwrap_or(i64::MAX)
}

/// Counts the steps of a calculation with so many binary places. Their number and the time for each
/// of them grow with the places.
fn count_steps(places: i64) -> Result<()> {
    let words = usize::try_from(places / 64).unwrap_or(0);
    work::step(8 + words.pow(3) / 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(name: &str, args: &[&str]) -> Result<String> {
        let number = |text: &&str| Value::Numeric(Numeric::parse_any(text).expect("is a number"));
        let args: Vec<Value> = args.iter().map(number).collect();
        let fits = |f: &&Function| f.name == name && f.args.len() == args.len();
        let function = FUNCTIONS.iter().find(fits).expect("exists");
        (function.call)(&args).map(|value| types::cell::to_text(&value))
    }

    #[test]
    fn results_have_postgresqls_digits() {
        for (name, args, expected) in [
            ("sqrt", &["4.2"][..], "2.049390153191920"),
            ("sqrt", &["0.00"], "0.000000000000000"),
            (
                "sqrt",
                &["8015491789940783531003294973900306"],
                "89529278953540017",
            ),
            (
                "exp",
                &["123.456"],
                "413294435277809344957685441227343146614594393746575438.725",
            ),
            (
                "ln",
                &["1.2345678e-28"],
                "-64.26166165451762991204894255882820859",
            ),
            ("log", &["1.000016", "8.452010e18"], "2723830.2877097365"),
            (
                "power",
                &["0.5678", "-85"],
                "782333637740774446257.7719390061997396",
            ),
            (
                "power",
                &["32.1", "-9.8"],
                "0.000000000000001722862754788209",
            ),
            ("power", &["1.5", "-1"], "0.6666666666666667"),
            ("power", &["-1", "1000000000000001"], "-1.0000000000000000"),
            ("power", &["-0.5", "3"], "-0.1250000000000000"),
        ] {
            let result = call(name, args);
            assert_eq!(result.as_deref(), Ok(expected), "{name} {args:?}");
        }
    }

    #[test]
    fn results_that_are_too_long_are_errors_or_zero() {
        let zero = format!("0.{}", "0".repeat(1_000));
        for args in [["0.9999999999", "70000000000000"], ["1e-900", "2.5"]] {
            assert_eq!(call("power", &args).as_ref(), Ok(&zero), "{args:?}");
        }
        for args in [["1.0000000001", "1e15"], ["10", "1000"], ["1e900", "1.5"]] {
            let error = call("power", &args).expect_err("is too large");
            assert!(error.message.contains("overflows"), "{}", error.message);
        }
        // The longest numbers are possible, too.
        let longest = format!("1.{}1", "0".repeat(999));
        let power = call("power", &[&longest, &format!("{}.5", "9".repeat(1_000))]);
        assert!(power.is_ok_and(|power| power.starts_with("2.718281828459045")));
    }

    #[test]
    fn infinity_and_nan_are_results_as_in_postgresql() {
        for (name, args, expected) in [
            ("sqrt", &["inf"][..], "Infinity"),
            ("exp", &["-inf"], "0"),
            ("ln", &["nan"], "NaN"),
            ("log", &["inf", "5"], "0"),
            ("log", &["0.5", "inf"], "Infinity"),
            ("log", &["nan", "-1"], "NaN"),
            ("power", &["nan", "0.0"], "1"),
            ("power", &["1.0", "nan"], "1"),
            ("power", &["0.5", "-inf"], "Infinity"),
            ("power", &["-1.5", "inf"], "Infinity"),
            ("power", &["-inf", "3"], "-Infinity"),
            ("power", &["-inf", "4"], "Infinity"),
            ("power", &["inf", "-2.5"], "0"),
        ] {
            let result = call(name, args);
            assert_eq!(result.as_deref(), Ok(expected), "{name} {args:?}");
        }
        for (name, args) in [
            ("sqrt", &["-inf"][..]),
            ("ln", &["0.0"]),
            ("log", &["1", "2"]),
            ("power", &["0", "-0.5"]),
            ("power", &["-inf", "0.5"]),
        ] {
            assert!(call(name, args).is_err(), "{name} {args:?}");
        }
    }
}
