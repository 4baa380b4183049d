//! Splits the text of a date or time into fields, at the same places as PostgreSQL.

use super::words;

/// Maximum number of fields.
const FIELDS_MAX: usize = 25;

/// The kinds of characters in a field. A field of one form can have several meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Digits, as in `1999`, `19990108` or `040506.789`.
    Number,
    /// Digits with colons: `10:15` or `10:15:30.5`.
    Clock,
    /// Digits or letters with other punctuation: `1/8/1999`, `8-Jan-1999`, `040506-08` or
    /// `America/New_York`.
    Joined,
    /// Letters.
    Word,
    /// A sign and digits, such as `-08:00`.
    Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    pub form: Form,
    pub text: &'a str,
}

/// Returns the fields of a text. Blanks and other punctuation separate fields. Returns `None` if
/// the text contains other characters or too many fields.
pub fn split(text: &str) -> Option<Vec<Field<'_>>> {
    let mut fields = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.bytes().next() {
        let (form, length) = match first {
            b'0'..=b'9' => number(rest),
            b'.' => (Form::Number, 1 + count(&rest[1..], is_digit)),
            b'+' | b'-' => offset(rest)?,
            letter if letter.is_ascii_alphabetic() => word(rest),
            other if other.is_ascii_punctuation() || other.is_ascii_whitespace() => {
                rest = &rest[1..];
                continue;
            }
            _ => return None,
        };
        if fields.len() == FIELDS_MAX {
            return None;
        }
        let (text, after) = rest.split_at(length);
        fields.push(Field { form, text });
        rest = after;
    }
    Some(fields)
}

/// Returns the form and the length of the field at the start of `text`, which is a digit.
fn number(text: &str) -> (Form, usize) {
    let digits = count(text, is_digit);
    let delimiter = match text.as_bytes().get(digits).copied() {
        Some(b':') => {
            let is_clock = |byte| is_digit(byte) || matches!(byte, b':' | b'.');
            return (Form::Clock, count(text, is_clock));
        }
        Some(delimiter @ (b'-' | b'/' | b'.')) => delimiter,
        _ => return (Form::Number, digits),
    };
    let start = digits + 1;
    let more = count(&text[start..], is_digit);
    if more == 0 {
        // Letters may follow, such as the name of the month in `8-Jan-1999`.
        let is_part = |byte: u8| byte.is_ascii_alphanumeric() || byte == delimiter;
        return (Form::Joined, start + count(&text[start..], is_part));
    }
    let end = start + more;
    if text.as_bytes().get(end) == Some(&delimiter) {
        let is_part = |byte| is_digit(byte) || byte == delimiter;
        return (Form::Joined, end + count(&text[end..], is_part));
    }
    match delimiter {
        b'.' => (Form::Number, end),
        _ => (Form::Joined, end),
    }
}

/// Returns the form and the length of the field at the start of `text`, which is a letter.
fn word(text: &str) -> (Form, usize) {
    let letters = count(text, |byte| byte.is_ascii_alphabetic());
    let is_joined = match text.as_bytes().get(letters) {
        Some(b'-' | b'/' | b'.') => true,
        // In `Feb10`, the digits are a field of their own. In `GMT+8`, they belong to the zone.
        Some(b'+' | b'0'..=b'9') => words::find(&text[..letters]).is_none(),
        _ => false,
    };
    if !is_joined {
        return (Form::Word, letters);
    }
    let is_part = |byte: u8| byte.is_ascii_alphanumeric() || b"+-/_.:".contains(&byte);
    (Form::Joined, count(text, is_part))
}

/// Returns the form and the length of the field at the start of `text`, which is a sign. Blanks may
/// follow the sign. Returns `None` if no digit follows.
fn offset(text: &str) -> Option<(Form, usize)> {
    let start = 1 + count(&text[1..], |byte| byte.is_ascii_whitespace());
    let digits = &text[start..];
    let is_part = |byte| is_digit(byte) || matches!(byte, b':' | b'.' | b'-');
    digits
        .starts_with(|first: char| first.is_ascii_digit())
        .then(|| (Form::Offset, start + count(digits, is_part)))
}

/// Returns the number of bytes at the start of `text` that are part of a field.
fn count(text: &str, is_part: impl Fn(u8) -> bool) -> usize {
    text.bytes().take_while(|byte| is_part(*byte)).count()
}

fn is_digit(byte: u8) -> bool {
    byte.is_ascii_digit()
}
