//! Turns the longest strings of a text above [`SQL_MAX_BYTES`] into parameters. Drivers such as
//! psycopg2 write their values into the text, and a value can be as large as a row.
//!
//! The tokens of such a text could take a hundred times its size. So this file only looks for the
//! ends of strings, names and comments.

use std::ops::Range;

use sqlparser::tokenizer::{Token, Tokenizer};
use types::limits::{PARAMS_MAX, SQL_MAX_BYTES, STATEMENTS_MAX};
use types::{Error, ErrorCode, Result};

use super::dialect::BoundedDialect;
use super::split::split;
use super::tokens::of_tokenizer;

/// The first words of the statements in which a parameter acts as a literal does.
const TAKE_PARAMS: [&str; 8] = [
    "DELETE", "INSERT", "MERGE", "PUBLISH", "SELECT", "UPDATE", "VALUES", "WITH",
];
/// The longest text that replaces a string.
const PARAM_BYTES: usize = " $65535 ".len();

/// A statement with at most [`SQL_MAX_BYTES`].
#[derive(Debug, PartialEq, Eq)]
pub struct Shortened {
    /// Its text.
    pub text: String,
    /// The number of its own parameters.
    pub params: usize,
    /// The values of the parameters after these.
    pub literals: Vec<String>,
}

/// The parts of a statement that [`scan`] has found.
#[derive(Default)]
struct Scanned {
    /// The position of its semicolon, or the end of the text.
    end: usize,
    first_word: Option<Range<usize>>,
    params: usize,
    strings: Vec<Range<usize>>,
}

/// Splits a long text into its statements, and shortens each.
///
/// # Errors
/// `VALUE_TOO_LARGE` if too much remains, and those of [`split`].
pub fn shorten(text: &str) -> Result<Vec<Shortened>> {
    let (mut statements, mut rest, mut kept) = (Vec::new(), text, 0);
    while !rest.is_empty() {
        let scanned = scan(rest, SQL_MAX_BYTES.saturating_sub(kept))?;
        let own = &rest[..scanned.end];
        rest = rest.get(scanned.end + 1..).unwrap_or_default();
        let strings = scanned.strings.iter().map(|of| of.len() - PARAM_BYTES);
        kept += own.len() + 1 - strings.sum::<usize>();
        if kept > SQL_MAX_BYTES + 1 {
            return Err(too_long());
        }
        let shortened = replace_longest(own, scanned)?;
        if !split(&shortened.text)?.is_empty() {
            statements.push(shortened);
        }
        if statements.len() > STATEMENTS_MAX {
            return Err(too_long());
        }
    }
    Ok(statements)
}

fn too_long() -> Error {
    let message = format!(
        "the SQL text is longer than {SQL_MAX_BYTES} bytes, not counting up to {PARAMS_MAX} long \
         strings in each query or write; send fewer rows at once"
    );
    Error::new(ErrorCode::ValueTooLarge, message)
}

/// Reads one statement. Fails as soon as it would keep more than `room` bytes.
fn scan(text: &str, room: usize) -> Result<Scanned> {
    let bytes = text.as_bytes();
    let is_of_word = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_' || *byte >= 0x80;
    let after = |from: usize, is_part: &dyn Fn(&u8) -> bool| {
        from + bytes[from..].iter().take_while(|of| is_part(of)).count()
    };
    let (mut found, mut saved) = (Scanned::default(), 0);
    while let Some(rest @ [first, ..]) = bytes.get(found.end..).filter(|of| !of.starts_with(b";")) {
        let start = found.end;
        let (end, is_string) = match rest {
            [b'\'', ..] => (after_quoted(bytes, start, false), true),
            [b'e' | b'E', b'\'', ..] => (after_quoted(bytes, start + 1, true), true),
            [b'"', ..] => (after_quoted(bytes, start, false), false),
            // The prefix gives such a string another meaning.
            [b'&', b'\'', ..] => (after_quoted(bytes, start + 1, false), false),
            [b'-', b'-', ..] => (after(start, &|byte| *byte != b'\n'), false),
            [b'/', b'*', ..] => (after_comment(bytes, start), false),
            [b'$', b'0'..=b'9', ..] => {
                let end = after(start + 1, &u8::is_ascii_digit);
                let number = text[start + 1..end].parse().unwrap_or(PARAMS_MAX);
                found.params = found.params.max(number.min(PARAMS_MAX));
                (end, false)
            }
            [b'$', ..] => match after(start + 1, &is_of_word) {
                last if bytes.get(last) == Some(&b'$') => {
                    let (tag, body) = (&text[start..=last], &text[last + 1..]);
                    let length = body.find(tag).map_or(body.len(), |at| at + tag.len());
                    (last + 1 + length, true)
                }
                end => (end, false),
            },
            _ if is_of_word(first) => {
                let end = after(start, &|byte| is_of_word(byte) || *byte == b'$');
                found.first_word.get_or_insert(start..end);
                let is_prefix = end == start + 1 && b"bBnNxX".contains(first);
                match is_prefix && bytes.get(end) == Some(&b'\'') {
                    true => (after_quoted(bytes, end, false), false),
                    false => (end, false),
                }
            }
            _ => (start + 1, false),
        };
        if is_string && end - start > PARAM_BYTES {
            saved += end - start - PARAM_BYTES;
            found.strings.push(start..end);
        }
        found.end = end;
        if end - saved > room {
            return Err(too_long());
        }
    }
    Ok(found)
}

/// Returns the position after the string or name whose quote is at `start`.
fn after_quoted(bytes: &[u8], start: usize, has_escapes: bool) -> usize {
    let (quote, mut at) = (bytes[start], start + 1);
    while let Some(&byte) = bytes.get(at) {
        if byte == quote && bytes.get(at + 1) != Some(&quote) {
            return at + 1;
        }
        at += 1 + usize::from(byte == quote || (has_escapes && byte == b'\\'));
    }
    bytes.len()
}

/// Returns the position after the comment at `start`, which can contain others.
fn after_comment(bytes: &[u8], start: usize) -> usize {
    let (mut depth, mut at) = (1_usize, start + 2);
    while depth > 0 && at < bytes.len() {
        (depth, at) = match &bytes[at..] {
            [b'/', b'*', ..] => (depth + 1, at + 2),
            [b'*', b'/', ..] => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    at
}

fn replace_longest(text: &str, mut scanned: Scanned) -> Result<Shortened> {
    let word = scanned.first_word.map_or("", |word| &text[word]);
    let takes_params = TAKE_PARAMS.iter().any(|of| of.eq_ignore_ascii_case(word));
    scanned.strings.sort_unstable_by_key(Range::len);
    let (mut length, mut replaced) = (text.len(), Vec::new());
    while length > SQL_MAX_BYTES {
        let has_room = takes_params && scanned.params + replaced.len() < PARAMS_MAX;
        let longest = scanned.strings.pop().filter(|_| has_room);
        let longest = longest.ok_or_else(too_long)?;
        length -= longest.len() - PARAM_BYTES;
        replaced.push(longest);
    }
    replaced.sort_unstable_by_key(|string| string.start);
    let (mut parts, mut literals, mut copied) = (Vec::new(), Vec::new(), 0);
    for string in replaced {
        literals.push(value(&text[string.clone()])?);
        let number = scanned.params + literals.len();
        parts.push(format!("{} ${number} ", &text[copied..string.start]));
        copied = string.end;
    }
    Ok(Shortened {
        text: parts.concat() + &text[copied..],
        params: scanned.params,
        literals,
    })
}

fn value(literal: &str) -> Result<String> {
    let tokens = Tokenizer::new(&BoundedDialect::new(), literal).tokenize();
    let mut tokens = tokens.map_err(of_tokenizer)?;
    match (tokens.pop(), tokens.is_empty()) {
        (Some(Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text)), true) => {
            Ok(text)
        }
        (Some(Token::DollarQuotedString(quoted)), true) => Ok(quoted.value),
        _ => Err(too_long()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_longest_strings_become_parameters() {
        let long = "é".repeat(SQL_MAX_BYTES);
        let before = "/* ' /* ; */ */ INSERT INTO \"t';\" -- ;'\nVALUES ($2, 'a short; string', ";
        for (written, value) in [
            (format!("'it''s\\{long}'"), format!("it's\\{long}")),
            (format!("E'\\';\\\\{long}'"), format!("';\\{long}")),
            (format!("$a$';$${long}$a$"), format!("';$${long}")),
        ] {
            let found = shorten(&format!("BEGIN;{before}{written}::text); -- end")).unwrap();
            let expected = Shortened {
                text: format!("{before} $3 ::text)"),
                params: 2,
                literals: vec![value],
            };
            assert!(found.len() == 2 && found[0].text == "BEGIN" && found[1] == expected);
        }
    }

    #[test]
    fn the_rest_keeps_its_limit() {
        let long = "1".repeat(SQL_MAX_BYTES);
        for text in [
            format!("SELECT {long}"),
            format!("SELECT x'{long}'"),
            format!("SELECT 1 -- '{long}'"),
            format!("COMMENT ON TABLE t IS '{long}'"),
            "SELECT 1;".repeat(SQL_MAX_BYTES),
            format!(
                "SELECT {}1",
                "'a string of 25 letters',".repeat(2 * PARAMS_MAX)
            ),
        ] {
            let code = shorten(&text).map(drop).map_err(|error| error.code);
            assert_eq!(code, Err(ErrorCode::ValueTooLarge), "{}", &text[..20]);
        }
        let open = shorten(&format!("SELECT '{long}")).map(drop).unwrap_err();
        assert_eq!(open.code, ErrorCode::InvalidSql);
    }
}
