//! Corrects the tokens of expressions with rows, which sqlparser would refuse.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::edits::Edits;
use super::tokens::unquoted;
use crate::names::{ALL_FIELDS, RECORD_FUNCTIONS};

/// Returns the tokens with two corrections for sqlparser:
/// - the star in `(value).*` becomes the name [`ALL_FIELDS`];
/// - `jsonb_to_record(…) AS (a INT)` and similar calls get their name as an alias.
pub(super) fn plain_rows(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut plain: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // Positions of the last two tokens that are not whitespace.
    let mut last = [None; 2];
    // The function for each open parenthesis, and for the one that was closed last.
    let (mut open, mut closed) = (Vec::new(), None);
    for mut token in tokens {
        let [first, second] = last.map(|at: Option<usize>| plain.get(at?));
        let is = |of: Option<&TokenWithSpan>, wanted| of.is_some_and(|of| of.token == wanted);
        let word = second.and_then(unquoted).map(|word| word.value.as_str());
        let is_word = |wanted: &str| word.is_some_and(|word| word.eq_ignore_ascii_case(wanted));
        let mut alias = None;
        match token.token {
            Token::Whitespace(_) => {
                plain.push(token);
                continue;
            }
            Token::Mul
                if is(second, Token::Period)
                    && (is(first, Token::RParen) || is(first, Token::RBracket)) =>
            {
                token.token = Token::make_word(ALL_FIELDS, Some('"'));
            }
            Token::LParen => {
                alias = closed.filter(|_| is(first, Token::RParen) && is_word("as"));
                open.push(RECORD_FUNCTIONS.into_iter().find(|name| is_word(name)));
            }
            Token::RParen => closed = open.pop().flatten(),
            _ => {}
        }
        plain.extend(alias.map(|name| TokenWithSpan {
            token: Token::make_word(name, None),
            span: token.span,
        }));
        last = [last[1], Some(plain.len())];
        plain.push(token);
    }
    plain
}

/// Writes `t.*::type` as `(t.*)::type`, because sqlparser accepts no operator after `t.*` in lists.
pub(super) fn enclosed_rows(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let has = |wanted: Token| tokens.iter().any(|token| token.token == wanted);
    if !has(Token::Mul) || !has(Token::DoubleColon) {
        return tokens;
    }
    let mut edits = Edits::new(tokens);
    for star in 0..edits.count() {
        if *edits.token(star) != Token::Mul || *edits.token(star + 1) != Token::DoubleColon {
            continue;
        }
        let mut start = star;
        while start >= 2
            && *edits.token(start - 1) == Token::Period
            && matches!(edits.token(start - 2), Token::Word(_))
        {
            start -= 2;
        }
        if start < star {
            edits.prepend(start, Token::LParen);
            edits.append(star, Token::RParen);
        }
    }
    edits.finish()
}
