//! The options of regular expressions, such as `i`.

use std::iter::Peekable;
use std::str::Chars;

use types::{Result, SqlState};

/// The options of a regular expression. They come from an argument of the function, or from the
/// start of the expression, as in `(?i)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// `i`: ignores case.
    pub ignores_case: bool,
    /// `p`: `.` and brackets such as `[^a]` do not match a newline.
    pub stops_at_newline: bool,
    /// `w`: `^` and `$` also match at each line. `n` stands for `p` and `w`.
    pub by_line: bool,
    /// `q`: the pattern is plain text.
    pub is_literal: bool,
    /// `x`: white space and comments after `#` have no meaning, except in brackets.
    pub is_expanded: bool,
    /// `g`: uses all matches instead of only the first one.
    pub all: bool,
}

impl Options {
    /// Adds the options with these letters.
    ///
    /// # Errors
    /// Returns an error for a letter that is not an option in PostgreSQL, or that is not supported.
    pub fn with(mut self, letters: &str) -> Result<Options> {
        for letter in letters.chars() {
            match letter {
                'g' => self.all = true,
                'i' => self.ignores_case = true,
                'c' => self.ignores_case = false,
                'm' | 'n' => (self.stops_at_newline, self.by_line) = (true, true),
                'p' => (self.stops_at_newline, self.by_line) = (true, false),
                's' => (self.stops_at_newline, self.by_line) = (false, false),
                'w' => (self.stops_at_newline, self.by_line) = (false, true),
                'q' => self.is_literal = true,
                'x' => self.is_expanded = true,
                't' => self.is_expanded = false,
                'e' => {}
                'b' => {
                    let message = "invalid regular expression: option \"b\" is not supported";
                    return Err(SqlState::InvalidRegex.failed(message));
                }
                _ => {
                    let message = format!("invalid regular expression option: \"{letter}\"");
                    return Err(SqlState::InvalidValue.failed(message));
                }
            }
        }
        Ok(self)
    }

    /// Skips white space and comments at the start of `rest`, if the options contain `x`.
    pub fn skip_blanks(self, rest: &mut Peekable<Chars<'_>>) {
        let is_skipped = |c: &char| self.is_expanded && (c.is_whitespace() || *c == '#');
        while let Some(skipped) = rest.next_if(is_skipped) {
            while skipped == '#' && rest.next_if(|c| *c != '\n').is_some() {}
        }
    }
}
