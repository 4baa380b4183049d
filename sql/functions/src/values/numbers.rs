//! Parses numbers without losing digits.

use bigdecimal::RoundingMode;
use types::numeric::{Digits, Numeric};
use types::value::{DECIMAL_PRECISION_MAX, Value};

use super::numerics::{from_big, to_big};

/// Number of significant digits that distinguish any two DOUBLEs.
const DOUBLE_DIGITS_MAX: usize = 17;

/// Parses a number as BIGINT if it is an integer that fits, and otherwise as DECIMAL, or as NUMERIC
/// if it has more digits. As in PostgreSQL, this includes numbers with an exponent.
pub fn of_literal(text: &str) -> Option<Value> {
    let text = text.replace('_', "");
    if let Ok(value) = text.parse() {
        return Some(Value::BigInt(value));
    }
    let number = Numeric::parse(&text).ok()?;
    if let Ok(scale) = u8::try_from(number.scale())
        && scale <= DECIMAL_PRECISION_MAX
        && let Some(unscaled) = decimal_from_text(number.as_str(), DECIMAL_PRECISION_MAX, scale)
    {
        return Some(Value::Decimal { unscaled, scale });
    }
    Some(Value::Numeric(number))
}

/// Parses the JSON number of a parameter without losing digits. The result is a BIGINT, a DECIMAL,
/// a DOUBLE if the exponent is too large for them, or else a NUMERIC. Returns None if no type can
/// represent the number exactly.
pub fn number(text: &str) -> Option<Value> {
    if let Ok(value) = text.parse() {
        return Some(Value::BigInt(value));
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent: i64 = exponent.parse().ok()?;
    let scale = i64::try_from(fraction.len()).ok()? - exponent;
    if let Some(scale) = u8::try_from(scale.max(0))
        .ok()
        .filter(|s| *s <= DECIMAL_PRECISION_MAX)
        && let Some(unscaled) = decimal_from_text(text, DECIMAL_PRECISION_MAX, scale)
    {
        return Some(Value::Decimal { unscaled, scale });
    }
    let digits = whole.trim_start_matches('-').len() + fraction.len();
    let value: f64 = text.parse().ok()?;
    match digits <= DOUBLE_DIGITS_MAX && value.is_finite() {
        true => Some(Value::Double(value)),
        false => Numeric::parse(text).ok().map(Value::Numeric),
    }
}

/// Returns true if a number without an exponent has too many digits for a DECIMAL.
pub fn is_long(digits: &str) -> bool {
    let count = digits.bytes().filter(u8::is_ascii_digit).count();
    count > usize::from(DECIMAL_PRECISION_MAX)
}

/// Converts a NUMERIC to this precision and scale, and rounds half away from zero. Returns None if
/// it is infinite or has too many digits before the decimal point. A NaN stays unchanged.
pub fn with_digits(number: &Numeric, digits: Digits) -> Option<Numeric> {
    if number.is_nan() {
        return Some(number.clone());
    }
    let scale = i64::from(digits.scale);
    let rounded = to_big(number)?.with_scale_round(scale, RoundingMode::HalfUp);
    if rounded.digits() > u64::from(digits.precision) {
        return None;
    }
    from_big(&rounded.with_scale(scale.max(0))).ok()
}

/// Parses `[+-]digits[.digits][e[+-]digits]` and returns the unscaled value of a DECIMAL with this
/// precision and scale, rounded half away from zero. Returns None if the syntax is invalid or the
/// number has too many digits.
pub fn decimal_from_text(text: &str, precision: u8, scale: u8) -> Option<i128> {
    let (mantissa, exponent) = match text.find(['e', 'E']) {
        Some(at) => (&text[..at], text[at + 1..].parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (negative, mantissa) = match mantissa.strip_prefix('-') {
        Some(rest) => (true, rest),
        None => (false, mantissa.strip_prefix('+').unwrap_or(mantissa)),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() && fraction.is_empty() {
        return None;
    }
    let digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).collect();
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    // The number of digits before the point, once the value is multiplied by 10^scale.
    let point = i64::try_from(whole.len()).ok()? + i64::from(exponent) + i64::from(scale);
    let kept = usize::try_from(point.max(0)).ok()?;
    let mut unscaled = 0_i128;
    for at in 0..kept {
        let digit = digits.get(at).map_or(0, |d| i128::from(d - b'0'));
        if at >= digits.len() && unscaled == 0 {
            break;
        }
        unscaled = unscaled.checked_mul(10)?.checked_add(digit)?;
    }
    if point >= 0 && digits.get(kept).is_some_and(|d| *d >= b'5') {
        unscaled = unscaled.checked_add(1)?;
    }
    fits(unscaled, precision).then_some(if negative { -unscaled } else { unscaled })
}

/// Returns true if a DECIMAL of this precision can have this unscaled value.
pub fn fits(unscaled: i128, precision: u8) -> bool {
    10_u128
        .checked_pow(u32::from(precision))
        .is_none_or(|bound| unscaled.unsigned_abs() < bound)
}
