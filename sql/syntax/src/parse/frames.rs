//! Rewrites the parts of window frames that sqlparser does not support. It takes every string
//! literal in a bound for an interval, and does not know EXCLUDE.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::edits::Edits;
use super::tokens::keyword;

/// The words that can follow EXCLUDE.
const EXCLUSIONS: [&[&str]; 4] = [
    &["CURRENT", "ROW"],
    &["GROUP"],
    &["TIES"],
    &["NO", "OTHERS"],
];

/// The parts of a frame found so far within one pair of parentheses, as positions of tokens.
#[derive(Clone, Copy, Default)]
struct Level {
    /// The first token of the last bound.
    bound: Option<usize>,
    /// The first token of the start of the frame.
    start: Option<usize>,
    /// The word PRECEDING, FOLLOWING or ROW that ends the start of the frame.
    start_end: Option<usize>,
}

/// Puts a string literal at the beginning of a bound in parentheses, and moves EXCLUDE into the
/// start of the frame: `ROWS 1 PRECEDING EXCLUDE TIES` becomes `ROWS (1, 'TIES') PRECEDING`. The
/// words UNBOUNDED and CURRENT become string literals there.
pub(super) fn plain_bounds(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Keyword::{AND, BETWEEN, EXCLUDE, FOLLOWING, GROUPS, PRECEDING, RANGE, ROW, ROWS};
    let words = [EXCLUDE, FOLLOWING, PRECEDING];
    if !tokens
        .iter()
        .any(|token| words.contains(&keyword(&token.token)))
    {
        return tokens;
    }
    let mut edits = Edits::new(tokens);
    let (mut level, mut outer) = (Level::default(), Vec::new());
    for at in 0..edits.count() {
        match (edits.token(at), keyword(edits.token(at))) {
            (Token::LParen, _) => outer.push(std::mem::take(&mut level)),
            (Token::RParen, _) => level = outer.pop().unwrap_or_default(),
            (_, ROWS | RANGE | GROUPS) => {
                let start = Some(at + 1 + usize::from(edits.has_words(at + 1, &["BETWEEN"])));
                level = Level {
                    bound: start,
                    start,
                    start_end: None,
                };
            }
            (_, AND | BETWEEN) => level.bound = Some(at + 1),
            (_, PRECEDING | FOLLOWING | ROW) => {
                level.start_end.get_or_insert(at);
                if let Some(bound) = level.bound.take()
                    && matches!(edits.token(bound), Token::SingleQuotedString(_))
                {
                    edits.prepend(bound, Token::LParen);
                    edits.append(bound, Token::RParen);
                }
            }
            (_, EXCLUDE) => move_exclusion(&mut edits, level, at),
            _ => {}
        }
    }
    edits.finish()
}

/// Moves the clause that begins with the word EXCLUDE at `at`, if it ends a frame.
fn move_exclusion(edits: &mut Edits, level: Level, at: usize) {
    let is_next = |words: &&[&str]| {
        edits.has_words(at + 1, words) && *edits.token(at + 1 + words.len()) == Token::RParen
    };
    let words = EXCLUSIONS.into_iter().find(is_next);
    let (Some(words), Some(start), Some(end)) = (words, level.start, level.start_end) else {
        return;
    };
    if end <= start {
        return;
    }
    for word in ["UNBOUNDED", "CURRENT"] {
        if end == start + 1 && edits.has_words(start, &[word]) {
            edits.replace(start, Token::SingleQuotedString(word.to_owned()));
        }
    }
    if edits.has_words(end, &["ROW"]) {
        edits.replace(end, Token::make_keyword("PRECEDING"));
    }
    edits.prepend(start, Token::LParen);
    for token in [
        Token::Comma,
        Token::SingleQuotedString(words.join(" ")),
        Token::RParen,
    ] {
        edits.append(end - 1, token);
    }
    edits.remove(at..at + 1 + words.len());
}
