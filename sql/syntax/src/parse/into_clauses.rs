//! Takes the INTO clauses out of the statements of a block. PL/pgSQL allows this clause anywhere in
//! a statement, so the parsers of statements cannot know it.

use std::collections::BTreeMap;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Whitespace};

use super::tokens::{keyword, unquoted};
use crate::statement::DoTargets;

/// Words after which INTO names a table, a topic or a result column.
const BEFORE_OTHERS: [&str; 4] = ["AS", "INSERT", "MERGE", "PUBLISH"];

/// Replaces each `INTO [STRICT] name, …` with spaces. Returns the clauses by their positions.
pub(super) fn take(tokens: &mut [TokenWithSpan]) -> BTreeMap<Location, DoTargets> {
    let is_code = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let code: Vec<usize> = (0..tokens.len()).filter(is_code).collect();
    let mut clauses = BTreeMap::new();
    for first in 1..code.len() {
        let before = &tokens[code[first - 1]];
        if keyword(&tokens[code[first]].token) != Keyword::INTO
            || before.token == Token::Period
            || BEFORE_OTHERS.iter().any(|word| is_word(before, word))
        {
            continue;
        }
        let token = |at: usize| code.get(at).map(|at| &tokens[*at]);
        let is_strict = token(first + 1).is_some_and(|next| is_word(next, "STRICT"));
        let (mut names, mut end) = (Vec::new(), first + 1 + usize::from(is_strict));
        while let Some(Token::Word(name)) = token(end).map(|next| &next.token) {
            names.push(match name.quote_style {
                Some(_) => name.value.clone(),
                None => name.value.to_ascii_lowercase(),
            });
            end += 1;
            let is_word = |next: &TokenWithSpan| matches!(next.token, Token::Word(_));
            if token(end).is_none_or(|next| next.token != Token::Comma)
                || !token(end + 1).is_some_and(is_word)
            {
                break;
            }
            end += 1;
        }
        if !names.is_empty() {
            let at = tokens[code[first]].span.start;
            clauses.insert(at, DoTargets { names, is_strict });
            for at in &code[first..end] {
                tokens[*at].token = Token::Whitespace(Whitespace::Space);
            }
        }
    }
    clauses
}

fn is_word(token: &TokenWithSpan, word: &str) -> bool {
    unquoted(token).is_some_and(|found| found.value.eq_ignore_ascii_case(word))
}
