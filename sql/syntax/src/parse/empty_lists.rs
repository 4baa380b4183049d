//! Gives a SELECT without columns, such as `SELECT FROM t`, a constant column with the name
//! [`NO_COLUMNS`], because sqlparser and DataFusion need one. The planner removes it from results.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::keyword;
use crate::names::NO_COLUMNS;

/// Words that can follow the list of a SELECT, and cannot begin an expression.
const AFTER_LIST: [Keyword; 11] = [
    Keyword::EXCEPT,
    Keyword::FROM,
    Keyword::GROUP,
    Keyword::HAVING,
    Keyword::INTERSECT,
    Keyword::INTO,
    Keyword::LIMIT,
    Keyword::OFFSET,
    Keyword::ORDER,
    Keyword::UNION,
    Keyword::WHERE,
];

/// Adds the column to all empty lists.
pub(super) fn filled(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let places = places(&tokens);
    if places.is_empty() {
        return tokens;
    }
    let mut filled = Vec::with_capacity(tokens.len() + 3 * places.len());
    let mut places = places.into_iter().peekable();
    for (at, token) in tokens.into_iter().enumerate() {
        let span = token.span;
        filled.push(token);
        if places.next_if_eq(&at).is_some() {
            let name = Token::make_word(NO_COLUMNS, Some('"'));
            let column = [Token::make_keyword("TRUE"), Token::make_keyword("AS"), name];
            filled.extend(column.map(|token| TokenWithSpan { token, span }));
        }
    }
    filled
}

/// Returns the positions of the words SELECT that have an empty list.
fn places(tokens: &[TokenWithSpan]) -> Vec<usize> {
    let code = tokens.iter().map(|token| &token.token).enumerate();
    let mut code = code
        .filter(|(_, token)| !matches!(token, Token::Whitespace(_)))
        .peekable();
    let (mut places, mut before, mut has_list) = (Vec::new(), &Token::SemiColon, false);
    while let Some((at, token)) = code.next() {
        let word = keyword(token);
        if word == Keyword::SELECT {
            let is_empty = match code.peek() {
                None | Some((_, Token::SemiColon | Token::RParen)) => true,
                Some((_, next)) => AFTER_LIST.contains(&keyword(next)),
            };
            // In `SELECT 1 AS select FROM t` and in `t.select`, the word is a name.
            let is_name = *before == Token::Period || (has_list && keyword(before) == Keyword::AS);
            let is_privilege = matches!(keyword(before), Keyword::GRANT | Keyword::REVOKE);
            places.extend((is_empty && !is_name && !is_privilege).then_some(at));
        }
        has_list |= matches!(word, Keyword::SELECT | Keyword::RETURNING);
        has_list &= *token != Token::SemiColon;
        before = token;
    }
    places
}
