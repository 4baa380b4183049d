//! Finds the expressions that need [`types::Feature::NewExpressions`].

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, Tokenizer};

use super::dialect::BoundedDialect;
use super::quoted_names::{self, is_named};
use super::reserved::RESERVED;
use super::tokens::keyword;

/// Returns true if older nodes may be unable to evaluate a text. It can be an expression, a query,
/// a statement or the body of a function.
pub fn has_new_expression(text: &str) -> bool {
    let tokens = Tokenizer::new(&BoundedDialect::new(), text).tokenize_with_location();
    let mut tokens = tokens.unwrap_or_default();
    if quoted_names::unquote(&mut tokens) {
        return true;
    }
    let code = tokens.iter().map(|token| &token.token);
    let code = Vec::from_iter(code.filter(|token| !matches!(token, Token::Whitespace(_))));
    (0..code.len()).any(|at| match &code[at..] {
        [name, Token::LParen, ..] if is_named(name, "ulid_at") => true,
        [null, after @ ..] if keyword(null) == Keyword::NULL => is_calculated(&code[..at], after),
        _ => false,
    })
}

/// Returns true if a value between these tokens is an operand of arithmetic. The tokens do not show
/// whether the other operand is a time.
fn is_calculated(mut before: &[&Token], mut after: &[&Token]) -> bool {
    while let ([earlier @ .., Token::LParen], [Token::RParen, later @ ..]) = (before, after) {
        if earlier.last().is_some_and(|name| is_function(name)) {
            return false;
        }
        (before, after) = (earlier, later);
    }
    let is_arithmetic =
        |token: &&Token| matches!(token, Token::Plus | Token::Minus | Token::Mul | Token::Div);
    !matches!(after, [Token::DoubleColon, ..])
        && (before.last().is_some_and(is_arithmetic) || after.first().is_some_and(is_arithmetic))
}

fn is_function(token: &Token) -> bool {
    let is_syntax = |word: &&str| is_named(token, word);
    matches!(token, Token::Word(_))
        && !RESERVED.iter().any(is_syntax)
        && !["between", "by", "elsif", "if", "values"]
            .iter()
            .any(is_syntax)
}
