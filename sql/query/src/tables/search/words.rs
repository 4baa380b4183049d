//! Reduces `document @@ query` to the lexemes that a matching document must have. Positions,
//! weights and negations are left to the filter itself.

use datafusion::logical_expr::Expr;
use storage::search;
use types::opaque::OpaqueType;
use types::opaque::search::tsquery::{Node, Operator, Query};

use crate::limits::{RANGES_MAX, SEARCH_DEPTH_MAX};
use crate::tables::bounds::bytes_of;

/// A condition on the lexemes of a document, as its index has them.
#[derive(Clone, Debug)]
pub enum Words {
    Lexeme(Vec<u8>),
    Prefix(Vec<u8>),
    /// Has at least one operand.
    All(Vec<Words>),
    Any(Vec<Words>),
}

impl Words {
    /// Returns `None` if the filter has another form, or needs no lexeme.
    pub fn of(filter: &Expr, indexed: &Expr) -> Option<Words> {
        let Expr::ScalarFunction(call) = filter else {
            return None;
        };
        let query = match (call.name(), &call.args[..]) {
            ("@@", [document, query] | [query, document]) if document == indexed => query,
            _ => return None,
        };
        match query.as_literal()? {
            query if query.is_null() => Some(Words::Any(Vec::new())),
            query => Words::of_query(&Query::read(bytes_of(query, OpaqueType::TSQUERY)?)?),
        }
    }

    /// Returns `None` if a document may match without any of the query's lexemes.
    pub fn of_query(query: &Query) -> Option<Words> {
        if query.nodes().len() > 2 * RANGES_MAX {
            return None;
        }
        // Each operand has its depth.
        let mut operands: Vec<Option<(Words, usize)>> = Vec::new();
        for node in query.nodes() {
            let operand = match node {
                Node::Term(term) => {
                    let make = if term.is_prefix {
                        Words::Prefix
                    } else {
                        Words::Lexeme
                    };
                    Some((make(search::cut(term.text.as_bytes()).to_vec()), 0))
                }
                Node::Operator(Operator::Not) => operands.pop().and(None),
                Node::Operator(operator) => match (operands.pop()?, operands.pop()?) {
                    (Some(right), Some(left)) => joined([left, right], *operator == Operator::Or),
                    (right, left) => left.or(right).filter(|_| *operator != Operator::Or),
                },
            };
            operands.push(operand);
        }
        match operands.pop() {
            Some(whole) => whole.map(|(words, _)| words),
            None => Some(Words::Any(Vec::new())),
        }
    }

    /// Returns the number of lexemes and prefixes.
    pub fn count(&self) -> usize {
        match self {
            Words::Lexeme(_) | Words::Prefix(_) => 1,
            Words::All(parts) | Words::Any(parts) => parts.iter().map(Words::count).sum(),
        }
    }

    /// Returns true if a document with these lexemes satisfies the condition.
    pub fn are_in(&self, lexemes: &[&[u8]]) -> bool {
        match self {
            Words::Lexeme(lexeme) => lexemes.contains(&&lexeme[..]),
            Words::Prefix(prefix) => lexemes.iter().any(|of| of.starts_with(prefix)),
            Words::All(parts) => parts.iter().all(|part| part.are_in(lexemes)),
            Words::Any(parts) => parts.iter().any(|part| part.are_in(lexemes)),
        }
    }
}

/// Returns `None` if the result would be too deep to recurse into.
fn joined(operands: [(Words, usize); 2], is_any: bool) -> Option<(Words, usize)> {
    let (mut all, mut deepest) = (Vec::new(), 0);
    for (operand, depth) in operands {
        let (parts, depth) = match (operand, is_any) {
            (Words::All(parts), false) | (Words::Any(parts), true) => (parts, depth),
            (other, _) => (vec![other], depth + 1),
        };
        all.extend(parts);
        deepest = deepest.max(depth);
    }
    let make = if is_any { Words::Any } else { Words::All };
    (deepest <= SEARCH_DEPTH_MAX).then(|| (make(all), deepest))
}
