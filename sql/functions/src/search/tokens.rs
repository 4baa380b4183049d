//! Splits a text into the tokens of PostgreSQL's parser: words, numbers, host names, addresses of
//! mail, URLs and paths. Tags and entities of HTML, and protocols such as `http://`, are skipped.
//!
//! Where several kinds of tokens start at one place, the first that fits is taken, in PostgreSQL's
//! order. The time is linear, because searches that fail remember how far they have looked.

use types::unicode::{is_alphabetic, is_numeric};
use unicode_width::UnicodeWidthChar;

use super::markup::Markup;

/// The kinds of tokens that a configuration distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A word without digits, which may contain hyphens.
    Word,
    /// Any other token.
    Other,
}

/// Calls `found` for each token. A word with hyphens is followed by its parts, and a URL by its
/// host and its path. Stops at the first error of `found`.
pub fn split<E>(text: &str, mut found: impl FnMut(Kind, &str) -> Result<(), E>) -> Result<(), E> {
    let mut scanner = Scanner {
        text,
        markup: Markup::default(),
        no_host_before: 0,
        no_path_before: 0,
    };
    let mut start = 0;
    while start < text.len() {
        let (token, mut end) = scanner.token(start);
        let whole = &text[start..end];
        match token {
            Token::Skipped => {}
            Token::Word => found(kind_of(whole), whole)?,
            Token::Other => found(Kind::Other, whole)?,
            Token::Hyphenated => {
                for word in std::iter::once(whole).chain(whole.split('-')) {
                    found(kind_of(word), word)?;
                }
                // A hyphen after the parts is not the sign of a number.
                end += usize::from(scanner.is(end, b"-") && scanner.is_digit(end + 1));
            }
            Token::Url { path } => {
                for part in [whole, &text[start..path], &text[path..end]] {
                    found(Kind::Other, part)?;
                }
            }
        }
        start = end;
    }
    Ok(())
}

fn kind_of(word: &str) -> Kind {
    match word.bytes().any(|byte| byte.is_ascii_digit()) {
        true => Kind::Other,
        false => Kind::Word,
    }
}

/// Returns true for letters. As in the C library, the digits of other scripts are letters too.
fn is_letter(c: char) -> bool {
    let has_digits = matches!(c, '\u{660}'..'\u{2000}' | '\u{a620}'..='\u{ff19}');
    is_alphabetic(c) || (has_digits && is_numeric(c))
}

/// Returns true for the characters that continue a word: letters, digits and combining marks.
fn is_in_word(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_alphanumeric();
    }
    let is_format = matches!(c, '\u{ad}' | '\u{200b}'..='\u{206f}' | '\u{feff}');
    is_letter(c) || (c.width() == Some(0) && !is_format)
}

enum Token {
    Skipped,
    Word,
    Hyphenated,
    /// `path` is the offset at which the path begins.
    Url {
        path: usize,
    },
    Other,
}

/// All arguments and results of its methods are offsets in the text, in bytes.
struct Scanner<'a> {
    text: &'a str,
    markup: Markup,
    /// No host name and no address of mail starts before this offset.
    no_host_before: usize,
    /// No path starts with a slash before this offset.
    no_path_before: usize,
}

impl Scanner<'_> {
    /// Returns the byte at an offset, or 0 after the end.
    fn byte(&self, at: usize) -> u8 {
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }

    fn is(&self, at: usize, one_of: &[u8]) -> bool {
        one_of.contains(&self.byte(at))
    }

    fn is_digit(&self, at: usize) -> bool {
        self.byte(at).is_ascii_digit()
    }

    fn has(&self, at: usize, is_wanted: impl Fn(char) -> bool) -> bool {
        self.text[at..].starts_with(is_wanted)
    }

    fn skip(&self, at: usize, is_skipped: impl Fn(char) -> bool) -> usize {
        self.text.len() - self.text[at..].trim_start_matches(is_skipped).len()
    }

    fn digits(&self, at: usize) -> usize {
        self.skip(at, |c| c.is_ascii_digit())
    }

    /// Returns the token at `start`, and its end.
    fn token(&mut self, start: usize) -> (Token, usize) {
        if let Some(end) = self.markup.skip(self.text, start) {
            return (Token::Skipped, end);
        }
        let found = match self.byte(start) {
            b'0'..=b'9' => Some(self.unsigned(start)),
            b'-' | b'+' => self.signed(start).map(other),
            b'/' | b'.' | b'~' => self.path(start).map(other),
            _ if self.has(start, is_letter) => Some(self.word(start)),
            _ => None,
        };
        found.unwrap_or_else(|| {
            let is_blank = |c: char| !(is_letter(c) || c.is_ascii_digit() || "<-+&/".contains(c));
            let next = self.text.ceil_char_boundary(start + 1);
            (Token::Skipped, self.skip(next, is_blank))
        })
    }

    fn signed(&self, sign: usize) -> Option<usize> {
        let whole = self.is_digit(sign + 1).then(|| self.digits(sign + 1))?;
        let end = self.fraction(whole).unwrap_or(whole);
        // A version such as 1.2.3 has no sign.
        let is_version = self.fraction(end).is_some();
        (!is_version).then(|| self.exponent(end).unwrap_or(end))
    }

    fn unsigned(&mut self, start: usize) -> (Token, usize) {
        let whole = self.digits(start);
        if let Some(found) = self
            .exponent(whole)
            .map(other)
            .or_else(|| self.address(start))
        {
            return found;
        }
        if let Some(decimal) = self.fraction(whole) {
            let parts = std::iter::successors(self.fraction(decimal), |at| self.fraction(*at));
            let end = parts.last().or_else(|| self.exponent(decimal));
            return other(end.unwrap_or(decimal));
        }
        match self.byte(whole) {
            b'/' => other(self.path(whole).unwrap_or(whole)),
            _ if self.has(whole, is_in_word) => self.word(start),
            _ => other(whole),
        }
    }

    fn fraction(&self, at: usize) -> Option<usize> {
        (self.is(at, b".") && self.is_digit(at + 1)).then(|| self.digits(at + 1))
    }

    fn exponent(&self, at: usize) -> Option<usize> {
        let digits = at + 1 + usize::from(self.is(at + 1, b"+-"));
        (self.is(at, b"eE") && self.is_digit(digits)).then(|| self.digits(digits))
    }

    /// Returns the token that starts with a word.
    fn word(&mut self, start: usize) -> (Token, usize) {
        let end = self.skip(start, is_in_word);
        if !self.is(end, b".-_@:/") {
            return (Token::Word, end);
        }
        if let Some(address) = self.address(start) {
            return address;
        }
        let word = &self.text[start..end];
        let has_digits = kind_of(word) == Kind::Other;
        let longer = match self.byte(end) {
            b'-' => {
                let parts = std::iter::successors(self.part(end), |at| self.part(*at));
                parts.last().map(|end| (Token::Hyphenated, end))
            }
            _ if !has_digits && !word.is_ascii() => None,
            b':' if !has_digits && self.text[end..].starts_with("://") => {
                Some((Token::Skipped, end + "://".len()))
            }
            b'@' => self.mail(end).map(other),
            b'.' if self.is_in_name(end + 1) => self.path(end + 1).map(other),
            b'/' => self.path(end).map(other),
            _ => None,
        };
        longer.unwrap_or((Token::Word, end))
    }

    /// Returns the end of the part of a word that follows a hyphen. A number is not such a part.
    fn part(&self, hyphen: usize) -> Option<usize> {
        let start = self.is(hyphen, b"-").then_some(hyphen + 1)?;
        let is_part = match self.is_digit(start) {
            true => self.has(self.digits(start), is_in_word),
            false => self.has(start, is_letter),
        };
        is_part.then(|| self.skip(start, is_in_word))
    }

    /// Returns an address of mail, a URL or a host name.
    fn address(&mut self, start: usize) -> Option<(Token, usize)> {
        if start < self.no_host_before {
            return None;
        }
        let (host, labels) = self.host(start);
        if let Some(end) = self.mail(labels) {
            return Some(other(end));
        }
        let Some(path) = host else {
            self.no_host_before = labels;
            return None;
        };
        if !self.is(path, b"/") {
            return Some(other(path));
        }
        let end = self.skip(path, |c| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c));
        Some(match end > path + 1 {
            true => (Token::Url { path }, end),
            false => other(path),
        })
    }

    /// Returns the end of an address of mail whose `@` is at this offset.
    fn mail(&self, at: usize) -> Option<usize> {
        self.is(at, b"@").then(|| self.host(at + 1).0)?
    }

    /// Reads labels with single `.`, `-` or `_` between them. Returns the end of the longest host
    /// name with its port, and the end of the labels. A host name ends with two or more letters
    /// after a dot.
    fn host(&self, start: usize) -> (Option<usize>, usize) {
        let (mut host, mut label, mut end) = (None, start, start);
        while self.byte(label).is_ascii_alphanumeric() {
            let letters = self.skip(label, |c| c.is_ascii_alphabetic());
            end = self.skip(letters, |c| c.is_ascii_alphanumeric());
            if label > start && self.is(label - 1, b".") && letters == end && end - label >= 2 {
                let has_port = self.is(end, b":") && self.is_digit(end + 1);
                host = Some(if has_port { self.digits(end + 1) } else { end });
            }
            if !self.is(end, b".-_") {
                break;
            }
            label = end + 1;
        }
        (host, end)
    }

    fn is_in_name(&self, at: usize) -> bool {
        self.byte(at).is_ascii_alphanumeric() || self.is(at, b"_")
    }

    /// Returns the end of the longest path that starts or continues at `start`.
    fn path(&mut self, start: usize) -> Option<usize> {
        if start < self.no_path_before && self.is(start, b"/") {
            return None;
        }
        let (mut end, mut at) = (None, start);
        loop {
            // Each round reads one part, and the slash after it.
            if self.text[at..].starts_with("..") {
                at += 2;
                if at == self.text.len() || self.has(at, |c| c == '/' || c.is_whitespace()) {
                    end = Some(at);
                }
            } else {
                let may_have_name = at > start || !self.is(at, b".");
                at += usize::from(self.is(at, b".~"));
                while may_have_name && self.is_in_name(at) {
                    at = self.skip(at, |c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'));
                    end = Some(at);
                    at += usize::from(self.is(at, b".") && self.is_in_name(at + 1));
                }
            }
            if !self.is(at, b"/") || (at > start && self.is(at - 1, b"/")) {
                break;
            }
            at += 1;
        }
        if end.is_none() {
            self.no_path_before = at;
        }
        end
    }
}

fn other(end: usize) -> (Token, usize) {
    (Token::Other, end)
}
