//! Rewrites GROUP BY ALL and GROUP BY DISTINCT, because sqlparser lacks PostgreSQL's meaning of
//! both. ALL is the default. DISTINCT becomes the string literal `'$distinct'` before the elements.
//! Also corrects elements of grouping sets that sqlparser would take for a list.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::edits::Edits;
use super::tokens::keyword;

/// Removes ALL, replaces DISTINCT, and calls [`enclose_elements`].
pub(super) fn corrected(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens
        .iter()
        .any(|token| keyword(&token.token) == Keyword::GROUP)
    {
        return tokens;
    }
    let mut edits = Edits::new(tokens);
    for at in 2..edits.count() {
        if edits.has_words(at - 2, &["GROUP", "BY", "ALL"]) {
            edits.remove(at..at + 1);
        } else if edits.has_words(at - 2, &["GROUP", "BY", "DISTINCT"]) {
            edits.replace(at, Token::SingleQuotedString("$distinct".to_owned()));
            edits.append(at, Token::Comma);
        }
    }
    enclose_elements(&mut edits);
    edits.finish()
}

/// A pair of parentheses or brackets that is still open.
struct Open {
    at: usize,
    /// True if it encloses the elements of ROLLUP, CUBE or GROUPING SETS.
    has_elements: bool,
    /// True if the current element has got an additional opening parenthesis.
    is_enclosed: bool,
}

/// Adds parentheses around elements that only begin with one, as in `ROLLUP ((a + 1) * 2)`.
fn enclose_elements(edits: &mut Edits) {
    let mut open: Vec<Open> = Vec::new();
    for at in 2..edits.count() {
        let ends_element = |token: &Token| matches!(token, Token::Comma | Token::RParen);
        if ends_element(edits.token(at))
            && let Some(list) = open.last_mut()
            && std::mem::take(&mut list.is_enclosed)
        {
            edits.prepend(at, Token::RParen);
        }
        match edits.token(at) {
            Token::LParen | Token::LBracket => open.push(Open {
                at,
                has_elements: edits.has_words(at - 1, &["ROLLUP"])
                    || edits.has_words(at - 1, &["CUBE"])
                    || edits.has_words(at - 2, &["GROUPING", "SETS"]),
                is_enclosed: false,
            }),
            Token::RParen | Token::RBracket => {
                if let Some(closed) = open.pop()
                    && let Some(list) = open.last_mut().filter(|list| list.has_elements)
                    && (closed.at == list.at + 1 || *edits.token(closed.at - 1) == Token::Comma)
                    && !ends_element(edits.token(at + 1))
                {
                    list.is_enclosed = true;
                    edits.prepend(closed.at, Token::LParen);
                }
            }
            _ => {}
        }
    }
}
