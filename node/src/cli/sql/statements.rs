//! Finds the statements and the comment lines of a file, with their places.

use std::ops::Range;

use super::split::{Lexer, Open, Token};

/// A statement of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// The text from its first token to its last, without the `;`.
    pub text: String,
    /// The line on which it starts, from 1.
    pub line: u64,
    /// The number of characters before it on that line.
    pub indent: usize,
    /// Its keywords and names in upper case. Quoted names keep their quotes.
    pub words: Vec<String>,
}

impl Statement {
    /// Returns true if the first word is one of these.
    pub fn starts_with(&self, keywords: &[&str]) -> bool {
        let first = self.words.first();
        first.is_some_and(|word| keywords.contains(&word.as_str()))
    }

    /// Returns true if the statement may update a table, or copy its rows.
    pub fn may_copy(&self) -> bool {
        !sql::attempted_by_text(&self.text, &[]).is_empty()
    }

    /// Returns true if the statement may drop a column or a table, except with its namespace.
    pub fn may_drop(&self) -> bool {
        const OTHERS: [&str; 3] = ["CONSTRAINT", "DEFAULT", "NOT"];
        let has = |keyword: &str| self.words.iter().any(|word| word == keyword);
        let drops_part = |pair: &[String]| pair[0] == "DROP" && !OTHERS.contains(&&*pair[1]);
        match Vec::from_iter(self.words.iter().take(2).map(String::as_str))[..] {
            ["DROP", "TABLE"] => true,
            ["DROP", "NAMESPACE" | "SCHEMA"] => false,
            ["DROP", ..] => has("CASCADE"),
            ["ALTER", "TABLE"] => self.words.windows(2).any(drops_part),
            ["DO", ..] => self.text.to_uppercase().contains("DROP"),
            _ => false,
        }
    }

    /// Returns true for SET and RESET of a timeout.
    pub fn sets_timeout(&self) -> bool {
        let is_timeout = |word: &String| word.ends_with("_TIMEOUT");
        self.starts_with(&["SET", "RESET"]) && self.words.iter().any(is_timeout)
    }

    /// Returns true if the statement begins a transaction.
    pub fn begins(&self) -> bool {
        self.starts_with(&["BEGIN", "START"])
    }

    /// Returns true if the statement ends a transaction.
    pub fn ends(&self) -> bool {
        let to_savepoint = self.words.iter().any(|word| word == "TO");
        self.starts_with(&["COMMIT", "END", "ROLLBACK", "ABORT"]) && !to_savepoint
    }
}

/// A comment on one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Comment<'a> {
    /// The text after the dashes, or between `/*` and `*/`.
    pub text: &'a str,
    /// Its line, from 1.
    pub line: u64,
    /// Its position in the file, in bytes.
    pub at: usize,
    /// True for the form with `/*`.
    pub is_block: bool,
    /// True if it is inside of a statement.
    pub is_inside: bool,
}

/// Returns the comments that have a line of their own.
pub fn comments(text: &str) -> Vec<Comment<'_>> {
    let (mut comments, mut is_inside) = (Vec::new(), false);
    for (token, at, line) in tokens(&mut Lexer::new(text)) {
        if !matches!(token, Token::Blank) {
            is_inside = !matches!(token, Token::Symbol(';'));
            continue;
        }
        let own = &text[at.clone()];
        let block = own.strip_prefix("/*").and_then(|of| of.strip_suffix("*/"));
        let is_last = || {
            text[at.end..]
                .lines()
                .next()
                .unwrap_or_default()
                .trim()
                .is_empty()
        };
        let block = block.filter(|of| !of.contains('\n') && is_last());
        let before = || text[..at.start].rsplit('\n').next().unwrap_or_default();
        if let Some(rest) = own.strip_prefix("--").or(block)
            && before().trim().is_empty()
        {
            comments.push(Comment {
                text: rest.trim(),
                line,
                at: at.start,
                is_block: block.is_some(),
                is_inside,
            });
        }
    }
    comments
}

/// Returns the statements of a text. The last one may lack its `;`.
///
/// # Errors
/// The line and a description of a command of `psql`, or of a string or comment that is not closed.
pub fn statements(text: &str) -> Result<Vec<Statement>, (u64, &'static str)> {
    let mut lexer = Lexer::new(text);
    let mut statements: Vec<Statement> = Vec::new();
    // The end of the text that the last statement has so far, until its `;`.
    let mut end = None;
    let mut last_line = 1;
    for (token, at, line) in tokens(&mut lexer) {
        last_line = line;
        match token {
            Token::Blank => continue,
            Token::Symbol(';') => {
                end = None;
                continue;
            }
            Token::Symbol('\\') => return Err((line, "a command with a backslash is not SQL")),
            Token::Word(_) | Token::Symbol(_) | Token::Other => {}
        }
        if end.is_none() {
            let before = text[..at.start].chars().rev();
            statements.push(Statement {
                text: String::new(),
                line,
                indent: before.take_while(|c| *c != '\n').count(),
                words: Vec::new(),
            });
        }
        if let Some(statement) = statements.last_mut() {
            statement.text += &text[end.unwrap_or(at.start)..at.end];
            if let Token::Word(word) = token {
                statement.words.push(word.to_uppercase());
            }
        }
        end = Some(at.end);
    }
    match lexer.open {
        None => Ok(statements),
        Some(Open::Comment) => Err((last_line, "the comment that starts here is not closed")),
        Some(_) => Err((last_line, "the quote that starts here is not closed")),
    }
}

/// Returns each token with its bytes in the text, and the line on which it starts.
fn tokens<'a>(lexer: &mut Lexer<'a>) -> impl Iterator<Item = (Token<'a>, Range<usize>, u64)> {
    let mut next_line = 1;
    std::iter::from_fn(move || {
        let (start, line) = (lexer.at, next_line);
        let token = lexer.next()?;
        next_line += lexer.text[start..lexer.at].matches('\n').count() as u64;
        Some((token, start..lexer.at, line))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_have_their_places_and_no_comments_around_them() {
        let text = "-- a;\r\nSELECT ';\n' -- b\n;; é /* ; */ 2;\n\nDO $$ x; $$ -- c";
        let found = statements(text).unwrap();
        let places: Vec<_> = found.iter().map(|s| (&*s.text, s.line, s.indent)).collect();
        let expected = [
            ("SELECT ';\n'", 2, 0),
            ("é /* ; */ 2", 4, 3),
            ("DO $$ x; $$", 6, 0),
        ];
        assert_eq!(places, expected);
    }

    #[test]
    fn an_open_quote_is_reported_at_its_start() {
        assert_eq!(statements("SELECT 1;\nSELECT 'a;\n\n").unwrap_err().0, 2);
        assert_eq!(statements("\n\n/* a\n").unwrap_err().0, 3);
    }

    #[test]
    fn only_comments_on_their_own_lines_count() {
        let found = comments("SELECT '\n-- a\n'; -- b\n  --  c \r\n/*\n-- d\n*/");
        let found: Vec<_> = found.iter().map(|c| (c.text, c.line)).collect();
        assert_eq!(found, [("c", 4)]);
    }
}
