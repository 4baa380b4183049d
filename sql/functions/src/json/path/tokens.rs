//! Splits the text of a path into tokens.

use types::{Error, Result, SqlState};

use crate::errors::failed;
use crate::limits::JSON_PATH_TOKENS_MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Token {
    /// A name or keyword without quotes.
    Word(String),
    /// A text in double quotes.
    Text(String),
    /// `$name` or `$"name"`.
    Variable(String),
    /// A number without a decimal point and exponent.
    Whole(String),
    /// Any other number.
    Fraction(String),
    Symbol(&'static str),
    End,
}

/// A token with its text in the path.
#[derive(Debug)]
pub struct Placed<'a> {
    pub token: Token,
    pub text: &'a str,
}

/// All symbols. A longer symbol comes before the shorter ones that it begins with.
const SYMBOLS: [&str; 32] = [
    "&&", "||", "**", "<=", "==", "<>", "!=", ">=", "<", ">", "!", "?", "%", "$", ".", "[", "]",
    "{", "}", "(", ")", "|", "&", "=", "@", "#", ",", "*", ":", "-", "+", "/",
];

/// Number of characters of a token that an error shows.
const SHOWN_MAX: usize = 100;

/// Returns the tokens of a path. The last one is [`Token::End`].
///
/// # Errors
/// `SQL_EXECUTION_ERROR` for an invalid token, or if there are more than [`JSON_PATH_TOKENS_MAX`].
pub fn split(path: &str) -> Result<Vec<Placed<'_>>> {
    let mut scanner = Scanner { rest: path };
    let mut tokens = Vec::new();
    loop {
        scanner.skip_blanks()?;
        let before = scanner.rest;
        let token = scanner.token()?;
        let is_last = token == Token::End;
        let text = &before[..before.len() - scanner.rest.len()];
        tokens.push(Placed { token, text });
        if is_last {
            return Ok(tokens);
        }
        if tokens.len() > JSON_PATH_TOKENS_MAX {
            return Err(SqlState::LimitExceeded.failed(format!(
                "a JSON path has at most {JSON_PATH_TOKENS_MAX} names, literals and operators"
            )));
        }
    }
}

/// Returns an error at a token, or at the end if the token is empty.
pub fn invalid(message: &str, at: &str) -> Error {
    let shown: String = at.chars().take(SHOWN_MAX).collect();
    failed(match shown.is_empty() {
        true => format!("{message} at end of jsonpath input"),
        false => format!("{message} at or near \"{shown}\" of jsonpath input"),
    })
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\r' | '\x0c')
}

/// Returns true for a character that a name can contain without a backslash.
fn is_of_name(c: char) -> bool {
    !is_blank(c) && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(c)
}

/// Returns the number of digits at the start of a text.
fn count_digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

struct Scanner<'a> {
    rest: &'a str,
}

impl Scanner<'_> {
    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            self.rest = self.rest.trim_start_matches(is_blank);
            let Some(comment) = self.rest.strip_prefix("/*") else {
                return Ok(());
            };
            let Some((_, after)) = comment.split_once("*/") else {
                return Err(invalid("unexpected end of comment", ""));
            };
            self.rest = after;
        }
    }

    fn token(&mut self) -> Result<Token> {
        let mut characters = self.rest.chars();
        let (first, second) = (characters.next(), characters.next());
        match (first, second) {
            (None, _) => Ok(Token::End),
            (Some('"'), _) => {
                self.rest = &self.rest[1..];
                self.quoted().map(Token::Text)
            }
            (Some('$'), Some('"')) => {
                self.rest = &self.rest[2..];
                self.quoted().map(Token::Variable)
            }
            (Some('$'), Some(next)) if is_of_name(next) => {
                let after = self.rest[1..].trim_start_matches(is_of_name);
                let name = self.rest[1..self.rest.len() - after.len()].to_owned();
                self.rest = after;
                Ok(Token::Variable(name))
            }
            (Some('0'..='9'), _) | (Some('.'), Some('0'..='9')) => self.number(),
            (Some(c), _) if c == '\\' || is_of_name(c) => self.word().map(Token::Word),
            _ => {
                let rest = self.rest;
                let found = SYMBOLS.into_iter().find(|symbol| rest.starts_with(symbol));
                let symbol = found.ok_or_else(|| invalid("syntax error", rest))?;
                self.rest = &rest[symbol.len()..];
                Ok(Token::Symbol(symbol))
            }
        }
    }

    fn number(&mut self) -> Result<Token> {
        let rest = self.rest;
        let mut end = match rest.starts_with('0') {
            true => 1,
            false => count_digits(rest),
        };
        let mut is_whole = true;
        if rest[end..].starts_with('.') {
            end += 1 + count_digits(&rest[end + 1..]);
            is_whole = false;
        }
        if let Some(exponent) = rest[end..].strip_prefix(['e', 'E']) {
            let unsigned = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
            let sign = exponent.len() - unsigned.len();
            match count_digits(unsigned) {
                0 if sign > 0 => return Err(invalid("invalid numeric literal", &rest[..end + 2])),
                0 => {}
                digits => {
                    end += 1 + sign + digits;
                    is_whole = false;
                }
            }
        }
        if let Some(next) = rest[end..].chars().next().filter(|c| is_of_name(*c)) {
            let at = &rest[..end + next.len_utf8()];
            return Err(invalid("trailing junk after numeric literal", at));
        }
        self.rest = &rest[end..];
        let number = rest[..end].to_owned();
        Ok(match is_whole {
            true => Token::Whole(number),
            false => Token::Fraction(number),
        })
    }

    fn word(&mut self) -> Result<String> {
        let mut word = String::new();
        while let Some(next) = self.rest.chars().next() {
            match next {
                '\\' => word.push(self.escaped()?),
                next if is_of_name(next) => {
                    word.push(next);
                    self.rest = &self.rest[next.len_utf8()..];
                }
                _ => break,
            }
        }
        match self.rest.starts_with("/*") {
            // PostgreSQL 15 ignores a name if a comment follows directly, so refuse this.
            true => Err(invalid("a comment directly after a name", "/*")),
            false => Ok(word),
        }
    }

    /// Parses a text after its opening quote.
    fn quoted(&mut self) -> Result<String> {
        let mut text = String::new();
        loop {
            match self.rest.chars().next() {
                None => return Err(invalid("unexpected end of quoted string", "")),
                Some('"') => {
                    self.rest = &self.rest[1..];
                    return Ok(text);
                }
                Some('\\') => text.push(self.escaped()?),
                Some(next) => {
                    text.push(next);
                    self.rest = &self.rest[next.len_utf8()..];
                }
            }
        }
    }

    /// Parses a character that begins with a backslash.
    fn escaped(&mut self) -> Result<char> {
        let start = self.rest;
        let Some(next) = start.chars().nth(1).filter(|next| *next != '\n') else {
            return Err(invalid("unexpected end after backslash", ""));
        };
        self.rest = &start[1 + next.len_utf8()..];
        let code = match next {
            'b' => 8,
            'f' => 12,
            'n' => 10,
            'r' => 13,
            't' => 9,
            'v' => 11,
            'x' => self.digits(2, "invalid hex character sequence")?,
            'u' => self.unicode()?,
            next => return Ok(next),
        };
        match char::from_u32(code) {
            Some('\0') => Err(failed(
                "unsupported Unicode escape sequence: \\u0000 cannot be converted to text",
            )),
            Some(character) => Ok(character),
            None => Err(invalid("invalid unicode sequence", start)),
        }
    }

    /// Parses the code after `\u`. Characters beyond U+FFFF can be written as two codes.
    fn unicode(&mut self) -> Result<u32> {
        let first = self.code()?;
        if !(0xD800..0xDC00).contains(&first) {
            return Ok(first);
        }
        let Some(after) = self.rest.strip_prefix("\\u") else {
            return Err(invalid("invalid unicode sequence", self.rest));
        };
        self.rest = after;
        match self.code()? {
            second @ 0xDC00..0xE000 => Ok(0x1_0000 + ((first - 0xD800) << 10) + (second - 0xDC00)),
            _ => Err(invalid("invalid unicode sequence", after)),
        }
    }

    fn code(&mut self) -> Result<u32> {
        const INVALID: &str = "invalid unicode sequence";
        let Some(braced) = self.rest.strip_prefix('{') else {
            return self.digits(4, INVALID);
        };
        match braced.split_once('}') {
            Some((digits, after)) if (1..=6).contains(&digits.len()) => {
                self.rest = digits;
                let code = self.digits(digits.len(), INVALID)?;
                self.rest = after;
                Ok(code)
            }
            _ => Err(invalid(INVALID, self.rest)),
        }
    }

    /// Parses a number with this many hexadecimal digits.
    fn digits(&mut self, count: usize, message: &str) -> Result<u32> {
        let digits = self.rest.get(..count).unwrap_or("");
        let is_number = !digits.is_empty() && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        let number = u32::from_str_radix(digits, 16).ok().filter(|_| is_number);
        self.rest = self.rest.get(count..).unwrap_or("");
        number.ok_or_else(|| invalid(message, digits))
    }
}
