//! PostgreSQL's binary format of NUMERIC: digits to the base 10,000 (`numeric_send` and
//! `numeric_recv` in its source).

use bytes::{BufMut, BytesMut};
use types::limits::NUMERIC_DIGITS_MAX;

/// One digit to this base is called a group here. It holds four decimal digits.
const BASE: u16 = 10_000;
const DIGITS_PER_GROUP: usize = 4;
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xC000;
const INFINITY: u16 = 0xD000;
const NEGATIVE_INFINITY: u16 = 0xF000;
/// The scale that PostgreSQL sends with infinity. It has no meaning.
const INFINITY_SCALE: u16 = 32;
/// Maximum number of groups in a parameter. PostgreSQL allows more, but no column does.
const GROUPS_MAX: usize = 2 * NUMERIC_DIGITS_MAX / DIGITS_PER_GROUP + 2;

/// Appends a number without an exponent, such as `-12.50`, or `NaN`, `Infinity` or `-Infinity`.
pub fn push(out: &mut BytesMut, number: &str) {
    let special = match number {
        "NaN" => Some((NAN, 0)),
        "Infinity" => Some((INFINITY, INFINITY_SCALE)),
        "-Infinity" => Some((NEGATIVE_INFINITY, INFINITY_SCALE)),
        _ => None,
    };
    if let Some((sign, scale)) = special {
        // There are no groups of digits, so their weight is 0 too.
        out.put_u32(0);
        out.put_u16(sign);
        return out.put_u16(scale);
    }
    let unsigned = number.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let scale = fraction.len();
    // Align the decimal point with a group.
    let padding = (DIGITS_PER_GROUP - scale % DIGITS_PER_GROUP) % DIGITS_PER_GROUP;
    let fraction_groups = (scale + padding) / DIGITS_PER_GROUP;
    let digits = [whole, fraction, &"0".repeat(padding)].concat();
    let mut groups: Vec<u16> = Vec::new();
    let mut end = digits.len();
    while end > 0 {
        let start = end.saturating_sub(DIGITS_PER_GROUP);
        groups.push(digits[start..end].parse().unwrap_or(0));
        end = start;
    }
    groups.resize(groups.len().max(fraction_groups), 0);
    let mut weight = i16::try_from(groups.len()).unwrap_or(i16::MAX)
        - i16::try_from(fraction_groups).unwrap_or(0)
        - 1;
    groups.reverse();
    let leading = groups.iter().take_while(|group| **group == 0).count();
    groups.drain(..leading);
    weight -= i16::try_from(leading).unwrap_or(0);
    while groups.last() == Some(&0) {
        groups.pop();
    }
    if groups.is_empty() {
        weight = 0;
    }
    out.put_u16(u16::try_from(groups.len()).unwrap_or(u16::MAX));
    out.put_i16(weight);
    out.put_u16(if number.starts_with('-') { NEGATIVE } else { 0 });
    out.put_u16(u16::try_from(scale).unwrap_or(u16::MAX));
    for group in groups {
        out.put_u16(group);
    }
}

/// Returns the text of a binary NUMERIC. None if the bytes are malformed or the number is too long.
pub fn text(bytes: &[u8]) -> Option<String> {
    let mut numbers = bytes.chunks(2).map(|pair| {
        let pair: [u8; 2] = pair.try_into().ok()?;
        Some(u16::from_be_bytes(pair))
    });
    let mut next = || numbers.next().flatten();
    let (count, weight, sign, scale) = (next()?, next()?, next()?, next()?);
    let sign = match sign {
        0 => "",
        NEGATIVE => "-",
        NAN => return Some("NaN".into()),
        INFINITY => return Some("Infinity".into()),
        NEGATIVE_INFINITY => return Some("-Infinity".into()),
        _ => return None,
    };
    let weight = i32::from(i16::from_be_bytes(weight.to_be_bytes()));
    let groups: Vec<u16> = (0..count).map(|_| next()).collect::<Option<_>>()?;
    let in_bounds = groups.len() <= GROUPS_MAX && weight.unsigned_abs() as usize <= GROUPS_MAX;
    if !in_bounds || groups.iter().any(|group| *group >= BASE) {
        return None;
    }
    let group = |at: i32| -> u16 {
        let at = usize::try_from(at).ok();
        at.and_then(|at| groups.get(at)).copied().unwrap_or(0)
    };
    let mut whole: String = (0..=weight).map(|at| format!("{:04}", group(at))).collect();
    whole = whole.trim_start_matches('0').to_owned();
    if whole.is_empty() {
        whole.push('0');
    }
    let scale = usize::from(scale).min(GROUPS_MAX * DIGITS_PER_GROUP);
    let fraction_groups = i32::try_from(scale.div_ceil(DIGITS_PER_GROUP)).ok()?;
    let fraction: String = (1..=fraction_groups)
        .map(|after_point| format!("{:04}", group(weight + after_point)))
        .collect();
    Some(match scale {
        0 => format!("{sign}{whole}"),
        _ => format!("{sign}{whole}.{}", fraction.get(..scale)?),
    })
}

#[cfg(test)]
mod tests {
    use types::cell::to_text;
    use types::value::Value;

    use super::*;

    #[test]
    fn numbers_are_unchanged_after_encoding_and_decoding() {
        for digits in [
            0,
            1,
            9,
            10,
            12_345,
            10_000,
            99_990_000,
            123_456_789_012_345_678,
        ] {
            for unscaled in [digits, -digits] {
                for scale in 0..=12 {
                    let mut out = BytesMut::new();
                    let expected = to_text(&Value::Decimal { unscaled, scale });
                    push(&mut out, &expected);
                    assert_eq!(text(&out), Some(expected), "{unscaled} and {scale}");
                }
            }
        }
    }

    /// The bytes that PostgreSQL sends for `-12345.678::numeric`.
    #[test]
    fn the_format_is_the_same_as_in_postgresql() {
        let mut out = BytesMut::new();
        push(&mut out, "-12345.678");
        let bytes = [0, 3, 0, 1, 0x40, 0, 0, 3, 0, 1, 0x09, 0x29, 0x1a, 0x7c];
        assert_eq!(out[..], bytes);
        assert_eq!(text(&[0, 9, 0, 0]), None);
        for (number, sign, scale) in [
            ("NaN", 0xc0, 0),
            ("Infinity", 0xd0, 32),
            ("-Infinity", 0xf0, 32),
        ] {
            let mut out = BytesMut::new();
            push(&mut out, number);
            assert_eq!(out[..], [0, 0, 0, 0, sign, 0, 0, scale]);
            assert_eq!(text(&out).as_deref(), Some(number));
        }
    }
}
