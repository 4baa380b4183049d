//! Casts to the types `name` and `"char"` of PostgreSQL's catalog. Their values are texts.

use types::limits::NAME_COLUMN_MAX_CHARS;
use types::{Result, SqlState};

/// Shortens a text to the bytes that a `name` can have, without splitting a character.
pub fn name(mut text: String) -> String {
    let mut length = text.len().min(NAME_COLUMN_MAX_CHARS as usize);
    while !text.is_char_boundary(length) {
        length -= 1;
    }
    text.truncate(length);
    text
}

/// Converts a text to a `"char"`, which is its first byte, or the byte that a text such as `\101`
/// gives in octal digits.
pub fn byte_of_text(text: &str) -> String {
    let is_octal = |digit: &u8| matches!(digit, b'0'..=b'7');
    shown(match text.as_bytes() {
        [b'\\', digits @ ..] if digits.len() == 3 && digits.iter().all(is_octal) => digits
            .iter()
            .fold(0, |byte, digit| (byte << 3) | (digit - b'0')),
        bytes => bytes.first().copied().unwrap_or(0),
    })
}

/// Converts a number to the `"char"` with this code.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` unless the number is between -128 and 127.
pub fn byte_of_number(number: i64) -> Result<String> {
    match i8::try_from(number) {
        Ok(code) => Ok(shown(code.to_be_bytes()[0])),
        Err(_) => Err(SqlState::NumberOutOfRange.failed("\"char\" out of range")),
    }
}

/// Returns the text of a `"char"` as PostgreSQL shows it: bytes above 127 have octal digits.
fn shown(byte: u8) -> String {
    match byte {
        0 => String::new(),
        1..=127 => char::from(byte).to_string(),
        _ => format!("\\{byte:o}"),
    }
}
