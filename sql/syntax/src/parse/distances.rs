//! Finds the operators for distances between vectors, which sqlparser splits or misreads.

use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// Makes one token of `<->`, `<=>` and `<+>`, with the precedence of PostgreSQL's other operators.
pub(super) fn operators(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 0..tokens.len() {
        let token = |offset: usize| tokens.get(at + offset).map(|next| &next.token);
        let (operator, length) = match (token(0), token(1), token(2)) {
            (Some(Token::Spaceship), ..) => ("<=>", 1),
            (Some(Token::Lt), Some(Token::Arrow), _) => ("<->", 2),
            (Some(Token::Lt), Some(Token::Plus), Some(Token::Gt)) => ("<+>", 3),
            _ => continue,
        };
        tokens[at].token = Token::CustomBinaryOperator(operator.to_owned());
        for rest in &mut tokens[at + 1..at + length] {
            rest.token = Token::Whitespace(Whitespace::Space);
        }
    }
    tokens
}
