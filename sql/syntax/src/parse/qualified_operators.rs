//! Reads `OPERATOR(pg_catalog.=) ANY (…)`, with which `pg_dump` selects tables. sqlparser accepts
//! only a plain operator there.

use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// Removes `OPERATOR(pg_catalog.` and `)` around an operator before ANY, SOME or ALL.
pub(super) fn plain(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 0..tokens.len() {
        if !is_word(&tokens[at].token, &["operator"]) {
            continue;
        }
        let rest = tokens[at..].iter_mut().map(|next| &mut next.token);
        let rest = rest.filter(|token| !matches!(token, Token::Whitespace(_)));
        let mut found: Vec<&mut Token> = rest.take(7).collect();
        if let [
            _,
            Token::LParen,
            schema,
            Token::Period,
            operator,
            Token::RParen,
            after,
        ] = &found[..]
            && is_word(schema, &["pg_catalog"])
            && !matches!(operator, Token::Word(_))
            && is_word(after, &["any", "some", "all"])
        {
            for around in [0, 1, 2, 3, 5] {
                *found[around] = Token::Whitespace(Whitespace::Space);
            }
        }
    }
    tokens
}

fn is_word(token: &Token, words: &[&str]) -> bool {
    let Token::Word(word) = token else {
        return false;
    };
    word.quote_style.is_none() && words.iter().any(|one| word.value.eq_ignore_ascii_case(one))
}
