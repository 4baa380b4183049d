//! Splits a text into the texts of its statements.

use sqlparser::tokenizer::{Location, Token, Tokenizer};
use types::limits::{SQL_MAX_BYTES, STATEMENTS_MAX};
use types::{Error, ErrorCode, Result};

use super::dialect::BoundedDialect;
use super::tokens::of_tokenizer;

/// Splits a text at its semicolons, without parsing the statements. Parts that contain only spaces
/// and comments are left out.
///
/// # Errors
/// `INVALID_SQL` if the text ends inside a string, a quoted name or a comment, if it is longer than
/// [`SQL_MAX_BYTES`], or if it has more than [`STATEMENTS_MAX`] statements.
pub fn split(text: &str) -> Result<Vec<&str>> {
    if text.len() > SQL_MAX_BYTES {
        let message = format!("the SQL text is longer than {SQL_MAX_BYTES} bytes");
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    if let Some(statement) = only_statement(text) {
        return Ok(vec![statement]);
    }
    let dialect = BoundedDialect::new();
    let tokens = Tokenizer::new(&dialect, text)
        .tokenize_with_location()
        .map_err(of_tokenizer)?;
    let mut parts = Vec::new();
    let mut offsets = Offsets::new(text);
    let (mut start, mut has_words) = (0, false);
    for token in tokens {
        match token.token {
            Token::SemiColon => {
                let end = offsets.of(token.span.start);
                if has_words {
                    parts.push(text[start..end].trim());
                }
                (start, has_words) = (end + 1, false);
            }
            Token::Whitespace(_) | Token::EOF => {}
            _ => has_words = true,
        }
    }
    if has_words {
        parts.push(text[start..].trim());
    }
    if parts.len() > STATEMENTS_MAX {
        let message = format!("more than {STATEMENTS_MAX} statements");
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    Ok(parts)
}

/// Returns the only statement of a text, without splitting the text into tokens, which takes much
/// longer. Returns `None` if there may be no statement or several ones. This includes all texts
/// with comments, backslashes and strings in dollar signs, which can contain a quote.
fn only_statement(text: &str) -> Option<&str> {
    let text = text.trim();
    let text = text.strip_suffix(';').unwrap_or(text).trim_end();
    let (mut quote, mut last) = (None, b' ');
    for byte in text.bytes() {
        match (quote, last, byte) {
            (_, _, b'\\') => return None,
            (Some(open), _, _) if open == byte => quote = None,
            (Some(_), _, _) => {}
            (None, _, b';') | (None, b'-', b'-') | (None, b'/', b'*') => return None,
            (None, b'$', next) if !next.is_ascii_digit() => return None,
            (None, _, b'\'' | b'"') => quote = Some(byte),
            _ => {}
        }
        last = byte;
    }
    (quote.is_none() && last != b'$' && !text.is_empty()).then_some(text)
}

/// Converts locations in the text to byte offsets. The locations must ascend, so that the text is
/// read only once.
pub(super) struct Offsets<'a> {
    rest: std::str::CharIndices<'a>,
    at: Location,
}

impl<'a> Offsets<'a> {
    pub fn new(text: &'a str) -> Offsets<'a> {
        Offsets {
            rest: text.char_indices(),
            at: Location { line: 1, column: 1 },
        }
    }

    pub fn of(&mut self, location: Location) -> usize {
        while (self.at.line, self.at.column) < (location.line, location.column) {
            match self.rest.next() {
                Some((_, '\n')) => {
                    self.at.line += 1;
                    self.at.column = 1;
                }
                Some(_) => self.at.column += 1,
                None => break,
            }
        }
        self.rest.offset()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semicolons_in_strings_and_comments_do_not_split() {
        let text = "BEGIN;; SELECT ';é', \"a;b\" -- one; line\n FROM t /* ; */;\n-- end;\n; é";
        let parts = split(text).expect("has valid tokens");
        let select = "SELECT ';é', \"a;b\" -- one; line\n FROM t /* ; */";
        assert_eq!(parts, ["BEGIN", select, "é"]);
        assert_eq!(split(" ;; ").expect("has valid tokens"), [""; 0]);
        assert!(split("SELECT 'open").is_err());
    }

    #[test]
    fn a_text_with_one_statement_is_recognised() {
        for text in [
            "SELECT 'a;''b', \"c;--\" FROM t WHERE id = $1",
            "UPDATE t SET a = a - 1 / 2",
        ] {
            assert_eq!(only_statement(text), Some(text));
            assert_eq!(split(&format!(" {text} ; ")), Ok(vec![text]));
        }
        for text in [
            "",
            "SELECT 1; SELECT 2",
            "SELECT 1 -- '",
            "SELECT /* ' */ 1",
            "SELECT $$;$$",
            "SELECT $a$'$a$",
            r"SELECT E'\''",
            "SELECT 'open",
            "SELECT $",
        ] {
            assert_eq!(only_statement(text), None, "{text}");
        }
    }
}
