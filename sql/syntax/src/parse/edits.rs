//! Adds, replaces and removes tokens before they are parsed.

use std::collections::BTreeMap;
use std::ops::Range;

use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// The tokens of a text and the changes to them. Positions do not count whitespace, and stay the
/// same after changes.
pub(super) struct Edits {
    tokens: Vec<TokenWithSpan>,
    /// For each position, the index of its token.
    code: Vec<usize>,
    /// The new tokens before and after the token with each index.
    added: BTreeMap<usize, (Vec<Token>, Vec<Token>)>,
}

impl Edits {
    pub(super) fn new(tokens: Vec<TokenWithSpan>) -> Edits {
        let is_code = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
        let code = (0..tokens.len()).filter(is_code).collect();
        Edits {
            tokens,
            code,
            added: BTreeMap::new(),
        }
    }

    /// Returns the number of positions.
    pub(super) fn count(&self) -> usize {
        self.code.len()
    }

    /// Returns the token at a position, or EOF after the last one.
    pub(super) fn token(&self, at: usize) -> &Token {
        self.code
            .get(at)
            .map_or(&Token::EOF, |at| &self.tokens[*at].token)
    }

    /// Returns true if these words begin at a position, unquoted and in any case.
    pub(super) fn has_words(&self, at: usize, words: &[&str]) -> bool {
        words
            .iter()
            .zip(at..)
            .all(|(wanted, at)| match self.token(at) {
                Token::Word(word) => {
                    word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted)
                }
                _ => false,
            })
    }

    pub(super) fn replace(&mut self, at: usize, token: Token) {
        self.tokens[self.code[at]].token = token;
    }

    pub(super) fn remove(&mut self, positions: Range<usize>) {
        for at in positions {
            self.replace(at, Token::Whitespace(Whitespace::Space));
        }
    }

    /// Adds a token before a position, and before the tokens that were added there earlier.
    pub(super) fn prepend(&mut self, at: usize, token: Token) {
        self.added
            .entry(self.code[at])
            .or_default()
            .0
            .insert(0, token);
    }

    /// Adds a token after a position, and after the tokens that were added there earlier.
    pub(super) fn append(&mut self, at: usize, token: Token) {
        self.added.entry(self.code[at]).or_default().1.push(token);
    }

    /// Returns the changed tokens. A new token has the line and column of its neighbour.
    pub(super) fn finish(mut self) -> Vec<TokenWithSpan> {
        let mut changed = Vec::with_capacity(self.tokens.len());
        for (at, token) in self.tokens.into_iter().enumerate() {
            let (before, after) = self.added.remove(&at).unwrap_or_default();
            let span = token.span;
            let placed = |token| TokenWithSpan { token, span };
            changed.extend(before.into_iter().map(placed));
            changed.push(token);
            changed.extend(after.into_iter().map(placed));
        }
        changed
    }
}
