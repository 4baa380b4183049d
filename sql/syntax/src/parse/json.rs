//! Corrects operators and subscripts of JSON that sqlparser parses with another meaning.

use std::ops::ControlFlow;

use sqlparser::ast::{AccessExpr, Expr, VisitMut};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace, Word};

use super::reserved::RESERVED;
use crate::visitors::visit_expressions_mut;

/// Replaces `?`, `?|` and `?&` between two operands with the operators of JSON. sqlparser would
/// parse `?` as a parameter.
pub(super) fn operators(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in 0..tokens.len() {
        if !matches!(&tokens[at].token, Token::Placeholder(name) if name == "?") {
            continue;
        }
        let pair = match tokens.get(at + 1).map(|next| &next.token) {
            Some(Token::Pipe) => Some(Token::QuestionPipe),
            Some(Token::Ampersand) => Some(Token::QuestionAnd),
            _ => None,
        };
        let mut rest = tokens[at + 1..].iter().map(|next| &next.token);
        let next = rest.find(|next| !matches!(next, Token::Whitespace(_)));
        let is_operand = match next {
            Some(Token::Word(word)) => word.keyword == Keyword::ARRAY || may_be_name(word),
            Some(Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_)) => true,
            Some(Token::Placeholder(_) | Token::LParen) => true,
            _ => false,
        };
        match pair {
            Some(operator) => {
                tokens[at].token = operator;
                tokens[at + 1].token = Token::Whitespace(Whitespace::Space);
            }
            None if is_operand => tokens[at].token = Token::Question,
            None => {}
        }
    }
    tokens
}

/// Returns true if the word can be a name. Other words continue the expression, such as LIKE, or
/// end it, such as FROM.
fn may_be_name(word: &Word) -> bool {
    let continues = matches!(
        word.keyword,
        Keyword::BETWEEN | Keyword::ILIKE | Keyword::IS | Keyword::LIKE | Keyword::SIMILAR
    );
    let name = word.value.to_ascii_lowercase();
    word.quote_style.is_some() || !(continues || RESERVED.contains(&name.as_str()))
}

/// Changes the tree so that `t.doc` in `t.doc['a']` is the name of a column. sqlparser parses `doc`
/// as a subscript of `t`, like `'a'`.
pub(super) fn name_columns(tree: &mut impl VisitMut) {
    let _: ControlFlow<()> = visit_expressions_mut(tree, |expr| {
        if let Expr::CompoundFieldAccess { root, access_chain } = expr
            && let Expr::Identifier(first) = &**root
        {
            let mut name = vec![first.clone()];
            while let Some(AccessExpr::Dot(Expr::Identifier(part))) = access_chain.first() {
                name.push(part.clone());
                access_chain.remove(0);
            }
            if name.len() > 1 {
                **root = Expr::CompoundIdentifier(name);
            }
        }
        ControlFlow::Continue(())
    });
}
