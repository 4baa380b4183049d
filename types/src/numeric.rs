//! Numbers of the type NUMERIC. They keep the digits with which they were written, so that 1.50
//! stays 1.50, although it equals 1.5.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::NUMERIC_DIGITS_MAX;

/// The precision and scale of a NUMERIC(p, s) that a DECIMAL cannot represent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Digits {
    /// Total number of digits, at most [`NUMERIC_DIGITS_MAX`].
    pub precision: u16,
    /// Number of digits after the decimal point, at most [`NUMERIC_DIGITS_MAX`]. With a scale of
    /// -3, values are rounded to thousands.
    pub scale: i16,
}

impl Digits {
    /// Returns the precision and scale of a NUMERIC(p, s).
    ///
    /// # Errors
    /// Returns PostgreSQL's message if one of them is out of range.
    pub fn new(precision: u64, scale: i64) -> Result<Digits, String> {
        let most = NUMERIC_DIGITS_MAX;
        let fits = |digits: u16| usize::from(digits) <= most;
        let Some(precision) = u16::try_from(precision).ok().filter(|p| *p > 0 && fits(*p)) else {
            return Err(format!(
                "NUMERIC precision {precision} must be between 1 and {most}"
            ));
        };
        match i16::try_from(scale) {
            Ok(scale) if fits(scale.unsigned_abs()) => Ok(Digits { precision, scale }),
            _ => Err(format!(
                "NUMERIC scale {scale} must be between -{most} and {most}"
            )),
        }
    }

    /// Returns true if the scale is between 0 and the precision.
    pub fn is_plain(self) -> bool {
        u16::try_from(self.scale).is_ok_and(|scale| scale <= self.precision)
    }
}

/// A decimal number with at most [`NUMERIC_DIGITS_MAX`] digits before the decimal point, and as
/// many after it, or infinity, or NaN. `PartialEq` compares the digits, so 1.50 differs from 1.5.
/// NaN equals itself.
///
/// It is stored as text: a minus sign for a negative number, the digits, and no zeros before them
/// except that of `0.5`. The other texts are `NaN`, `Infinity` and `-Infinity`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Numeric(String);

/// The reason why a text is not a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumericError {
    /// The text is not a number.
    #[error("not a number")]
    Syntax,
    /// The number has too many digits.
    #[error("a number has at most {NUMERIC_DIGITS_MAX} digits on each side of the decimal point")]
    TooLong,
}

const NAN: &str = "NaN";
const INFINITY: &str = "Infinity";
const NEGATIVE_INFINITY: &str = "-Infinity";

/// The first byte of a key, which contains the sign. NaN is greater than all other numbers.
mod sign {
    pub const NEGATIVE_INFINITY: u8 = 0;
    pub const NEGATIVE: u8 = 1;
    pub const ZERO: u8 = 2;
    pub const POSITIVE: u8 = 3;
    pub const INFINITY: u8 = 4;
    pub const NAN: u8 = 5;
}

/// The last byte of a key, which is less than all digits.
const END: u8 = 0;

impl Numeric {
    /// Parses a finite number, as [`Numeric::parse`] does, or `NaN`, `inf` or `infinity`, in upper
    /// or lower case. Infinity can have a sign.
    ///
    /// # Errors
    /// See [`NumericError`].
    pub fn parse_any(text: &str) -> Result<Numeric, NumericError> {
        let finite = Numeric::parse(text);
        if finite != Err(NumericError::Syntax) {
            return finite;
        }
        let name = match text.to_ascii_lowercase().as_str() {
            "nan" => NAN,
            "infinity" | "+infinity" | "inf" | "+inf" => INFINITY,
            "-infinity" | "-inf" => NEGATIVE_INFINITY,
            _ => return finite,
        };
        Ok(Numeric(name.to_owned()))
    }

    /// Returns false for infinity and NaN.
    pub fn is_finite(&self) -> bool {
        !matches!(self.as_str(), NAN | INFINITY | NEGATIVE_INFINITY)
    }

    /// Returns true for NaN.
    pub fn is_nan(&self) -> bool {
        self.as_str() == NAN
    }

    /// Parses `[+-]digits[.digits][e[+-]digits]`. The result has as many digits after the decimal
    /// point as the text describes: `1.50e1` is 15.0.
    ///
    /// # Errors
    /// See [`NumericError`].
    pub fn parse(text: &str) -> Result<Numeric, NumericError> {
        let (mantissa, exponent) = match text.find(['e', 'E']) {
            Some(at) => {
                let exponent = text[at + 1..].parse::<i32>();
                (&text[..at], exponent.map_err(|_| NumericError::Syntax)?)
            }
            None => (text, 0),
        };
        let unsigned = mantissa.strip_prefix(['+', '-']).unwrap_or(mantissa);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = || whole.bytes().chain(fraction.bytes());
        if digits().next().is_none() || !digits().all(|digit| digit.is_ascii_digit()) {
            return Err(NumericError::Syntax);
        }
        let size = |text: &str| i64::try_from(text.len()).map_err(|_| NumericError::TooLong);
        let point = size(whole)? + i64::from(exponent);
        let scale = size(fraction)? - i64::from(exponent);
        let leading = digits().take_while(|digit| *digit == b'0').count();
        let digits: Vec<u8> = digits().skip(leading).collect();
        let point = point - i64::try_from(leading).unwrap_or(i64::MAX);
        Numeric::new(mantissa.starts_with('-'), &digits, point, scale.max(0))
    }

    /// Returns the number 0.`digits` × 10^`point` with this scale. The first digit is not 0, and
    /// there are no digits for 0.
    fn new(
        is_negative: bool,
        digits: &[u8],
        point: i64,
        scale: i64,
    ) -> Result<Numeric, NumericError> {
        let point = if digits.is_empty() { 0 } else { point };
        let most = i64::try_from(NUMERIC_DIGITS_MAX).unwrap_or(i64::MAX);
        if point > most || scale > most {
            return Err(NumericError::TooLong);
        }
        let digit = |at: i64| {
            let digit = usize::try_from(at).ok().and_then(|at| digits.get(at));
            char::from(digit.copied().unwrap_or(b'0'))
        };
        let mut text = String::new();
        if is_negative && !digits.is_empty() {
            text.push('-');
        }
        match point {
            1.. => text.extend((0..point).map(digit)),
            _ => text.push('0'),
        }
        if scale > 0 {
            text.push('.');
            text.extend((point..point + scale).map(digit));
        }
        Ok(Numeric(text))
    }

    /// Returns the number without an exponent, or its name if it is infinity or NaN.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the number of digits after the decimal point.
    pub fn scale(&self) -> usize {
        self.0.split_once('.').map_or(0, |(_, digits)| digits.len())
    }

    /// Returns the number with more zeros at its end, so that it has at least this scale. Infinity
    /// and NaN stay unchanged.
    ///
    /// # Errors
    /// [`NumericError::TooLong`] if the scale is too large.
    pub fn with_scale(mut self, scale: usize) -> Result<Numeric, NumericError> {
        let known = self.scale();
        if scale > NUMERIC_DIGITS_MAX {
            return Err(NumericError::TooLong);
        }
        if scale > known && self.is_finite() {
            self.0.push_str(if known == 0 { "." } else { "" });
            self.0.extend(std::iter::repeat_n('0', scale - known));
        }
        Ok(self)
    }

    /// Appends bytes that sort like the number. Equal numbers have the same bytes, whatever their
    /// scale, and no such bytes are the beginning of others.
    ///
    /// The first byte is the sign. For a finite number that is not 0, the power of ten follows
    /// (i16, with the sign bit inverted), then pairs of digits as numbers from 1 to 100, and the
    /// byte 0. All bytes after the sign of a negative number are inverted.
    pub fn put_key(&self, key: &mut Vec<u8>) {
        match self.as_str() {
            NAN => return key.push(sign::NAN),
            INFINITY => return key.push(sign::INFINITY),
            NEGATIVE_INFINITY => return key.push(sign::NEGATIVE_INFINITY),
            _ => {}
        }
        let unsigned = self.0.strip_prefix('-').unwrap_or(&self.0);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let digits = [whole, fraction].concat();
        let leading = digits.len() - digits.trim_start_matches('0').len();
        let digits = digits.trim_matches('0').as_bytes();
        if digits.is_empty() {
            key.push(sign::ZERO);
            return;
        }
        let is_negative = unsigned.len() < self.0.len();
        key.push(match is_negative {
            true => sign::NEGATIVE,
            false => sign::POSITIVE,
        });
        let start = key.len();
        // The number of digits is limited, so the conversion cannot fail.
        let size = |length: usize| i16::try_from(length).unwrap_or(i16::MAX);
        let power = size(whole.len()) - size(leading);
        key.extend_from_slice(&(power ^ i16::MIN).to_be_bytes());
        key.extend(digits.chunks(2).map(|pair| {
            let second = pair.get(1).copied().unwrap_or(b'0');
            (pair[0] - b'0') * 10 + (second - b'0') + 1
        }));
        key.push(END);
        if is_negative {
            key[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
    }

    /// Takes a number from the front of `rest`, where [`Numeric::put_key`] has written it. The
    /// result has no zeros at the end of its fraction. Returns `None` for other bytes.
    pub fn take_key(rest: &mut &[u8]) -> Option<Numeric> {
        let start = *rest;
        let (&first, mut after) = start.split_first()?;
        let short = match first {
            sign::NEGATIVE_INFINITY => Some(NEGATIVE_INFINITY),
            sign::ZERO => Some("0"),
            sign::INFINITY => Some(INFINITY),
            sign::NAN => Some(NAN),
            _ => None,
        };
        if let Some(short) = short {
            *rest = after;
            return Some(Numeric(short.to_owned()));
        }
        let mask = match first {
            sign::NEGATIVE => 0xff,
            sign::POSITIVE => 0,
            _ => return None,
        };
        let (&power, pairs) = after.split_first_chunk::<2>()?;
        let power = i16::from_be_bytes(power.map(|byte| byte ^ mask)) ^ i16::MIN;
        let end = pairs.iter().position(|byte| byte ^ mask == END)?;
        let mut digits = Vec::with_capacity(2 * end);
        for byte in &pairs[..end] {
            let pair = (byte ^ mask).checked_sub(1).filter(|pair| *pair < 100)?;
            digits.extend([b'0' + pair / 10, b'0' + pair % 10]);
        }
        after = &pairs[end + 1..];
        let kept = digits.iter().rposition(|digit| *digit != b'0')? + 1;
        let scale = (i64::try_from(kept).ok()? - i64::from(power)).max(0);
        let number = Numeric::new(mask != 0, &digits[..kept], power.into(), scale).ok()?;
        // Refuse other bytes for the same number, because equal numbers must have equal keys.
        let mut again = Vec::with_capacity(start.len() - after.len());
        number.put_key(&mut again);
        if again != start[..start.len() - after.len()] {
            return None;
        }
        *rest = after;
        Some(number)
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> Vec<u8> {
        let mut key = Vec::new();
        Numeric::parse_any(text).expect(text).put_key(&mut key);
        key
    }

    #[test]
    fn numbers_keep_their_digits() {
        for (text, expected) in [
            ("1.50", "1.50"),
            ("+007", "7"),
            (".5", "0.5"),
            ("5.", "5"),
            ("-0.00", "0.00"),
            ("1.50e1", "15.0"),
            ("1e3", "1000"),
            ("-12.5E-3", "-0.0125"),
            ("0e99", "0"),
            ("0.050", "0.050"),
        ] {
            let number = Numeric::parse(text);
            assert_eq!(number.as_ref().map(Numeric::as_str), Ok(expected), "{text}");
        }
        for text in [
            "", "-", ".", "e5", "1e", "1 2", "--1", "1.2.3", "NaN", "0x1",
        ] {
            assert_eq!(Numeric::parse(text), Err(NumericError::Syntax), "{text}");
        }
        let longest = "9".repeat(NUMERIC_DIGITS_MAX);
        assert!(Numeric::parse(&longest).is_ok());
        let too_long = [format!("{longest}0"), format!("0.{longest}0")];
        for text in too_long.iter().map(String::as_str).chain(["1e1000000"]) {
            assert_eq!(Numeric::parse(text), Err(NumericError::TooLong));
        }
    }

    #[test]
    fn infinity_and_nan_have_postgresqls_names() {
        for (text, expected) in [
            ("nan", "NaN"),
            ("INF", "Infinity"),
            ("+Infinity", "Infinity"),
            ("-inf", "-Infinity"),
            ("1.50", "1.50"),
        ] {
            let number = Numeric::parse_any(text).expect(text);
            assert_eq!(number.as_str(), expected);
            assert_eq!(number.is_finite(), text == "1.50");
            assert_eq!(number.is_nan(), text == "nan");
        }
        for text in ["-nan", "infinit", "", "- inf"] {
            assert_eq!(Numeric::parse_any(text), Err(NumericError::Syntax));
        }
    }

    #[test]
    fn keys_sort_like_their_numbers() {
        let sorted = [
            "-inf", "-1e999", "-100.5", "-100", "-99.99", "-1.01", "-1", "-0.1", "-0.05",
            "-1e-999", "0", "1e-999", "0.05", "0.1", "0.11", "1", "1.01", "9", "10", "99.99",
            "100", "100.5", "1e999", "inf", "nan",
        ];
        let keys = sorted.map(key);
        for (before, after) in keys.iter().zip(&keys[1..]) {
            assert!(before < after, "{before:?} {after:?}");
            assert!(!after.starts_with(before));
        }
        assert_eq!(key("1.50"), key("1.5"));
        assert_eq!(key("100"), key("100.000"));
        assert_eq!(key("0.00"), key("-0"));
    }

    #[test]
    fn keys_are_read_without_zeros_at_the_end() {
        for (text, expected) in [
            ("1.50", "1.5"),
            ("-100.00", "-100"),
            ("0.0", "0"),
            ("-0.0250", "-0.025"),
            ("12345678901234567890", "12345678901234567890"),
            ("nan", "NaN"),
            ("inf", "Infinity"),
            ("-inf", "-Infinity"),
        ] {
            let key = [key(text), vec![7]].concat();
            let mut rest = key.as_slice();
            let number = Numeric::take_key(&mut rest);
            assert_eq!(number.as_ref().map(Numeric::as_str), Some(expected));
            assert_eq!(rest, [7]);
        }
        for bytes in [
            &[][..],
            &[6],
            &[3, 128],
            // No digits, digits that begin or end with zeros, and a pair above 99.
            &[3, 128, 1, 0],
            &[3, 128, 1, 2, 0],
            &[3, 128, 1, 11, 1, 0],
            &[3, 128, 1, 102, 0],
            &[3, 128, 1, 11],
        ] {
            assert_eq!(Numeric::take_key(&mut &*bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn zeros_can_be_added() {
        let number = |text| Numeric::parse(text).expect("is valid");
        assert_eq!(number("1").with_scale(2), Ok(number("1.00")));
        assert_eq!(number("1.5").with_scale(3), Ok(number("1.500")));
        assert_eq!(number("1.55").with_scale(1), Ok(number("1.55")));
        let infinity = Numeric::parse_any("inf").expect("is valid");
        assert_eq!(infinity.clone().with_scale(2), Ok(infinity));
        assert!(number("1").with_scale(NUMERIC_DIGITS_MAX + 1).is_err());
    }
}
