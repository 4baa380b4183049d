//! Texts that sort like JSON.
//!
//! PostgreSQL's order is null, strings, numbers, booleans, arrays, objects. Of two arrays, the one
//! with more elements is larger; arrays of the same length are compared element by element. The
//! same applies to the members of objects, where the name comes before the value. An empty array is
//! the smallest value, unless another value contains it.

use types::Result;

use super::tree::{Digits, Json, check_length};

/// Returns a text whose bytes sort like the value. Equal values have the same text.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the text is too large.
pub fn sort_key(value: &Json<'_>) -> Result<String> {
    let mut key = String::new();
    match value {
        Json::Array(elements) if elements.is_empty() => key.push('0'),
        value => push(&mut key, value)?,
    }
    Ok(key)
}

fn push(key: &mut String, value: &Json<'_>) -> Result<()> {
    check_length(key)?;
    match value {
        Json::Null => key.push('1'),
        Json::Text(text) => {
            key.push('2');
            push_text(key, text);
        }
        Json::Number(number) => {
            let number = Digits::of(number);
            match (number.digits.is_empty(), number.is_negative) {
                (true, _) => key.push('4'),
                (false, true) => {
                    key.push('3');
                    key.push_str(&reversed(&magnitude(&number)));
                }
                (false, false) => {
                    key.push('5');
                    key.push_str(&magnitude(&number));
                }
            }
        }
        Json::Boolean(false) => key.push('6'),
        Json::Boolean(true) => key.push('7'),
        Json::Array(elements) => {
            key.push('8');
            key.push_str(&count(elements.len() as u64));
            for element in elements {
                push(key, element)?;
            }
        }
        Json::Object(members) => {
            key.push('9');
            key.push_str(&count(members.len() as u64));
            for (name, value) in members {
                push_text(key, name);
                push(key, value)?;
            }
        }
    }
    Ok(())
}

/// Appends a text and the byte 0, which no text in JSON contains. So the text sorts before longer
/// texts that begin with it, whatever follows in the key.
fn push_text(key: &mut String, text: &str) {
    key.push_str(text);
    key.push('\0');
}

/// Writes a number in hexadecimal digits, after one digit that contains their count. So the texts
/// sort like the numbers.
fn count(number: u64) -> String {
    format!("{:x}{number:x}", (number | 1).ilog2() / 4)
}

/// Returns a text with the same order as the absolute value of a number: its exponent, then its
/// digits.
fn magnitude(number: &Digits) -> String {
    let exponent = count(number.point.unsigned_abs());
    let (sign, exponent) = match number.point < 0 {
        true => ('0', reversed(&exponent)),
        false => ('1', exponent),
    };
    // The blank sorts before all digits.
    format!("{sign}{exponent}{} ", number.digits)
}

/// Replaces each character of an ASCII text, so that texts of the same length sort in the opposite
/// order.
fn reversed(text: &str) -> String {
    let last = b' ' + b'~';
    text.bytes().map(|byte| char::from(last - byte)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_sort_like_postgresql() {
        // The output of `SELECT … ORDER BY` in PostgreSQL.
        let sorted = [
            "[]",
            "null",
            r#""""#,
            r#""a""#,
            r#""a b""#,
            r#""ab""#,
            r#""é""#,
            "-1e30",
            "-100",
            "-12",
            "-11.5",
            "-11",
            "-0.5",
            "-0.05",
            "0",
            "1e-20",
            "0.05",
            "0.5",
            "9",
            "10",
            "10.01",
            "1e2",
            "123456789012345678901234567890",
            "false",
            "true",
            "[null]",
            "[10]",
            "[[]]",
            "[1, 2]",
            "[2, 1]",
            "[1, 1, 1]",
            "{}",
            r#"{"a": 2}"#,
            r#"{"aa": 1}"#,
            r#"{"b": 1}"#,
            r#"{"a": 1, "b": 3}"#,
            r#"{"a": 2, "b": 1}"#,
        ];
        let key = |text: &str| sort_key(&Json::parse(text).unwrap()).unwrap();
        for pair in sorted.windows(2) {
            assert!(key(pair[0]) < key(pair[1]), "{pair:?}");
        }
    }

    #[test]
    fn equal_values_have_the_same_key() {
        for (a, b) in [
            ("1", "1.00"),
            ("-0", "0.0"),
            ("100", "1e2"),
            ("0.05", "5E-2"),
            (r#"{"b": [1], "a": 2}"#, r#"{"a":2.0,"b":[1]}"#),
            (r#""\u00e9""#, r#""é""#),
        ] {
            let key = |text| sort_key(&Json::parse(text).unwrap()).unwrap();
            assert_eq!(key(a), key(b), "{a} {b}");
        }
    }
}
