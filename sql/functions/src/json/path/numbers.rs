//! Calculates with the numbers of JSON, as PostgreSQL does with NUMERIC: results have all digits,
//! including the zeros at the end of a fraction.

use std::cmp::Ordering;
use std::str::FromStr;

use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive};
use types::value::{DataType, Value};
use types::{Error, Result, SqlState};

use super::errors::Stop;
use super::errors::{self, unfit};
use super::syntax::Operator;
use crate::limits::JSON_PATH_DIGITS_MAX;
use crate::numbers::decimal_math;
use crate::values::cast;

fn too_long() -> Error {
    SqlState::LimitExceeded.failed(format!(
        "a JSON path calculates with numbers of at most {JSON_PATH_DIGITS_MAX} digits"
    ))
}

fn parse(number: &str) -> Result<BigDecimal> {
    let limit = i64::try_from(JSON_PATH_DIGITS_MAX).unwrap_or(i64::MAX);
    let exponent = number.split_once(['e', 'E']).map_or("0", |(_, e)| e);
    let is_short = number.len() <= JSON_PATH_DIGITS_MAX
        && exponent
            .parse::<i64>()
            .is_ok_and(|exponent| (-limit..=limit).contains(&exponent));
    let parsed = match is_short {
        true => BigDecimal::from_str(number).ok(),
        false => None,
    };
    let parsed = parsed.filter(|parsed| parsed.fractional_digit_count() <= limit);
    let parsed = parsed.ok_or_else(too_long)?;
    Ok(match parsed.fractional_digit_count() < 0 {
        true => parsed.with_scale(0),
        false => parsed,
    })
}

fn text(number: &BigDecimal) -> Result<String> {
    let text = number.to_plain_string();
    match text.len() <= JSON_PATH_DIGITS_MAX {
        true => Ok(text),
        false => Err(too_long()),
    }
}

/// Returns a number without an exponent.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the number has more than [`JSON_PATH_DIGITS_MAX`] digits. The other
/// functions return this error, too.
pub fn normal(number: &str) -> Result<String> {
    text(&parse(number)?)
}

/// Returns the number with the opposite sign.
pub fn negated(number: &str) -> Result<String> {
    text(&-parse(number)?)
}

pub fn absolute(number: &str) -> Result<String> {
    text(&parse(number)?.abs())
}

pub fn floor(number: &str) -> Result<String> {
    text(&parse(number)?.with_scale_round(0, RoundingMode::Floor))
}

pub fn ceiling(number: &str) -> Result<String> {
    text(&parse(number)?.with_scale_round(0, RoundingMode::Ceiling))
}

pub fn compare(left: &str, right: &str) -> Result<Ordering> {
    match left == right {
        true => Ok(Ordering::Equal),
        false => Ok(parse(left)?.cmp(&parse(right)?)),
    }
}

/// Truncates a number to an integer. Returns `None` if it is out of range.
pub fn truncated(number: &str) -> Result<Option<i32>> {
    Ok(parse(number)?.with_scale(0).to_i32())
}

/// Returns `left op right`.
pub fn calculate(left: &str, op: Operator, right: &str) -> errors::Result<String> {
    let (a, b) = (parse(left)?, parse(right)?);
    let result = match op {
        Operator::Add => Some(decimal_math::sum(&a, &b)),
        Operator::Subtract => Some(decimal_math::difference(&a, &b)),
        Operator::Multiply => Some(decimal_math::product(&a, &b)),
        Operator::Divide => decimal_math::quotient(&a, &b),
        Operator::Modulo => decimal_math::remainder(&a, &b),
    };
    let result =
        result.ok_or_else(|| Stop::Unfit(SqlState::DivisionByZero.failed("division by zero")))?;
    Ok(text(&result)?)
}

/// Checks that a number is in the range of DOUBLE.
pub fn check_double(number: &str) -> errors::Result<()> {
    match cast::from_text(number, DataType::Double) {
        Some(_) => Ok(()),
        None => Err(Stop::Unfit(SqlState::NumberOutOfRange.failed(
            "numeric argument of jsonpath item method .double() is out of range for type double \
             precision",
        ))),
    }
}

/// Converts a text to the number that a cast to DOUBLE and then to NUMERIC returns. It has 15
/// digits.
pub fn of_double(text: &str) -> errors::Result<String> {
    let unsigned = text.trim().trim_start_matches(['+', '-']);
    if unsigned.starts_with("0x") || unsigned.starts_with("0X") {
        return Err(SqlState::Unsupported
            .failed("hexadecimal numbers are not supported in a JSON path")
            .into());
    }
    let double = match cast::from_text(text, DataType::Double) {
        Some(Value::Double(double)) if double.is_finite() => double,
        _ => {
            return Err(unfit(
                "string argument of jsonpath item method .double() is not a valid representation \
                 of a double precision number",
            ));
        }
    };
    let shown = format!("{double:.14e}");
    let (mantissa, exponent) = shown.split_once('e').unwrap_or((&shown, "0"));
    let mantissa = mantissa.trim_end_matches('0').trim_end_matches('.');
    Ok(normal(&format!("{mantissa}e{exponent}"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_have_the_digits_of_numeric() {
        // The results of PostgreSQL, such as `SELECT 2::numeric / 3`.
        for (left, op, right, expected) in [
            ("1.50", Operator::Add, "1", "2.50"),
            ("1.5", Operator::Subtract, "1.50", "0.00"),
            ("1.5", Operator::Multiply, "2.0", "3.00"),
            ("0", Operator::Multiply, "1.25", "0.00"),
            ("2", Operator::Divide, "3", "0.66666666666666666667"),
            ("10", Operator::Divide, "4", "2.5000000000000000"),
            ("-1", Operator::Divide, "8", "-0.12500000000000000000"),
            ("1", Operator::Divide, "30000", "0.000033333333333333333333"),
            ("1e5", Operator::Divide, "3", "33333.333333333333"),
            ("-6", Operator::Modulo, "4.3", "-1.7"),
            ("7", Operator::Modulo, "-2", "1"),
            (
                "12345678901234567890",
                Operator::Add,
                "0.1",
                "12345678901234567890.1",
            ),
        ] {
            let result = calculate(left, op, right).expect(left);
            assert_eq!(result, expected, "{left} {} {right}", op.symbol());
        }
    }

    #[test]
    fn numbers_are_rounded_and_compared() {
        assert_eq!(floor("-3.4").as_deref(), Ok("-4"));
        assert_eq!(floor("0.05").as_deref(), Ok("0"));
        assert_eq!(ceiling("-0.4").as_deref(), Ok("0"));
        assert_eq!(ceiling("5.6").as_deref(), Ok("6"));
        assert_eq!(negated("0.00").as_deref(), Ok("0.00"));
        assert_eq!(absolute("-1e2").as_deref(), Ok("100"));
        assert_eq!(normal(".10e1").as_deref(), Ok("1.0"));
        assert_eq!(normal("0.000e1").as_deref(), Ok("0.00"));
        assert_eq!(truncated("-0.9"), Ok(Some(0)));
        assert_eq!(truncated("1e16"), Ok(None));
        assert_eq!(compare("1e2", "100.0"), Ok(Ordering::Equal));
        assert_eq!(
            compare("9007199254740993", "9007199254740992"),
            Ok(Ordering::Greater)
        );
        assert!(compare("1e1001", "1").is_err());
        assert!(calculate("1e999", Operator::Multiply, "1e999").is_err());
    }

    #[test]
    fn doubles_have_15_digits() {
        for (text, expected) in [
            ("1.23", "1.23"),
            ("0.1234567890123456789", "0.123456789012346"),
            ("1e20", "100000000000000000000"),
            (" -100 ", "-100"),
            ("-0", "0"),
        ] {
            assert_eq!(of_double(text).expect(text), expected);
        }
        for text in ["1.23aaa", "nan", "-inf", "1e400", ""] {
            assert!(of_double(text).is_err(), "{text}");
        }
        assert!(check_double("1e400").is_err());
        assert!(check_double("1e-400").is_err());
    }
}
