//! The patterns of `to_char` that change the whole number: `RN` for Roman numerals, `EEEE` for an
//! exponent, and `V`, which multiplies by a power of ten.

use std::num::NonZeroU64;
use std::str::FromStr;

use bigdecimal::{BigDecimal, RoundingMode, Zero};
use types::Result;
use types::cell::to_text;
use types::numeric::Numeric;
use types::value::{DataType, Value};

use crate::errors::failed;
use crate::values::cast;

const ROMAN: [(i64, &str); 13] = [
    (1_000, "M"),
    (900, "CM"),
    (500, "D"),
    (400, "CD"),
    (100, "C"),
    (90, "XC"),
    (50, "L"),
    (40, "XL"),
    (10, "X"),
    (9, "IX"),
    (5, "V"),
    (4, "IV"),
    (1, "I"),
];
/// Width of a Roman numeral. The longest one is MMMDCCCLXXXVIII.
const ROMAN_WIDTH: usize = 15;
/// Maximum number of decimal places before an exponent.
const PLACES_MAX: usize = 1_000;

/// Returns the text of a number if the template has the pattern RN or EEEE, alone or after digits.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the value is not a number.
pub fn text(number: &Value, template: &str) -> Result<Option<String>> {
    let upper = template.to_ascii_uppercase();
    if matches!(upper.as_str(), "RN" | "FMRN") {
        let numeral = roman(number);
        let numeral = match template.ends_with("rn") {
            true => numeral.to_ascii_lowercase(),
            false => numeral,
        };
        return Ok(Some(match upper.as_str() {
            "RN" => format!("{numeral:>ROMAN_WIDTH$}"),
            _ => numeral,
        }));
    }
    let Some(digits) = upper.strip_suffix("EEEE") else {
        return Ok(None);
    };
    let (whole, fraction) = digits.split_once(['.', 'D']).unwrap_or((digits, ""));
    let is_plain = |part: &str| part.chars().all(|c| matches!(c, '9' | '0'));
    match is_plain(whole) && is_plain(fraction) && fraction.len() <= PLACES_MAX {
        true if not_finite(number).is_some() => {
            let after = "#".repeat(fraction.len() + "EEEE".len());
            Ok(Some(format!(" {}.{after}", "#".repeat(whole.len()))))
        }
        true => scientific(number, fraction.len()).map(Some),
        false => Ok(None),
    }
}

/// If the template has the pattern `V`, returns the template without it, and the number multiplied
/// by ten for each 9 after it.
pub fn shifted(number: &Value, template: &str) -> Option<(Value, String)> {
    let (before, after) = template.split_once(['V', 'v'])?;
    if template.contains(['.', '"', 'D', 'd', '\\']) {
        return None;
    }
    let places = after.matches('9').count();
    let places = i32::try_from(places).ok()?;
    let number = match number {
        Value::Float(v) => Value::Double(f64::from(*v) * 10_f64.powi(places)),
        Value::Double(v) => Value::Double(v * 10_f64.powi(places)),
        exact => {
            let text = format!("{}e{places}", to_text(exact));
            Value::Numeric(Numeric::parse(&text).ok()?)
        }
    };
    Some((number, format!("{before}{after}")))
}

/// Returns the word for NaN and infinite numbers, and `None` for other numbers.
pub fn not_finite(number: &Value) -> Option<&'static str> {
    let float = match number {
        Value::Float(v) => f64::from(*v),
        Value::Double(v) => *v,
        Value::Numeric(v) if !v.is_finite() => v.as_str().parse().ok()?,
        _ => return None,
    };
    match float {
        _ if float.is_finite() => None,
        _ if float.is_nan() => Some("NaN"),
        _ if float < 0.0 => Some("-Infinity"),
        _ => Some("Infinity"),
    }
}

/// Returns a Roman numeral, or `#` in all places if there is none for the number.
fn roman(number: &Value) -> String {
    let whole = cast::cast(number.clone(), DataType::BigInt);
    let Ok(Value::BigInt(mut left @ 1..4_000)) = whole else {
        return "#".repeat(ROMAN_WIDTH);
    };
    let mut numeral = String::new();
    for (value, letters) in ROMAN {
        while left >= value {
            numeral.push_str(letters);
            left -= value;
        }
    }
    numeral
}

/// Returns a number such as `-1.50e+03`, or with a blank instead of the minus sign.
fn scientific(number: &Value, places: usize) -> Result<String> {
    let float = match number {
        Value::Float(v) => Some(f64::from(*v)),
        Value::Double(v) => Some(*v),
        // PostgreSQL converts an INT to a DOUBLE, which rounds 125 to 1.2e+02 and not to 1.3e+02.
        Value::Int(v) => Some(f64::from(*v)),
        Value::SmallInt(v) => Some(f64::from(*v)),
        _ => None,
    };
    let text = match float {
        Some(v) => format!("{v:.places$e}"),
        None => {
            let exact = BigDecimal::from_str(&to_text(number));
            let exact = exact.map_err(|_| failed("to_char takes a number"))?;
            rounded(&exact, places)
        }
    };
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let (sign, exponent) = match exponent.strip_prefix('-') {
        Some(exponent) => ('-', exponent),
        None => ('+', exponent),
    };
    let blank = if mantissa.starts_with('-') { "" } else { " " };
    Ok(format!("{blank}{mantissa}e{sign}{exponent:0>2}"))
}

/// Returns a number such as `-1.50e3`, whose last digit is rounded half away from zero.
fn rounded(number: &BigDecimal, places: usize) -> String {
    if number.is_zero() {
        return format!("{:.places$e}", 0.0);
    }
    let kept = NonZeroU64::MIN.saturating_add(places as u64);
    let rounded = number.with_precision_round(kept, RoundingMode::HalfUp);
    let (digits, scale) = rounded.as_bigint_and_exponent();
    let digits = digits.to_string();
    let (sign, digits) = match digits.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", digits.as_str()),
    };
    let exponent = i64::try_from(digits.len()).unwrap_or(i64::MAX) - 1 - scale;
    // Rounding 9.99 to 10.0 adds a digit.
    let (first, rest) = digits[..=places].split_at(1);
    let point = if places > 0 { "." } else { "" };
    format!("{sign}{first}{point}{rest}e{exponent}")
}
