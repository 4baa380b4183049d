//! Parses the subscripts after a column that gets a value, as in `SET a[1] = 5`.

use sqlparser::ast::Subscript;
use sqlparser::tokenizer::Token;
use types::limits::ASSIGNED_SUBSCRIPTS_MAX;
use types::{Result, SqlState};

use super::tokens::Tokens;

/// Parses the subscripts and slices after a column, if there are any. `count` is the number of
/// those in earlier assignments to the column.
pub(super) fn subscripts(tokens: &mut Tokens<'_>, count: usize) -> Result<Vec<Subscript>> {
    let mut subscripts = Vec::new();
    while tokens.take(&Token::LBracket) {
        if count + subscripts.len() == ASSIGNED_SUBSCRIPTS_MAX {
            return Err(tokens
                .error(&format!(
                    "the assignments to a column can have at most {ASSIGNED_SUBSCRIPTS_MAX} \
                 subscripts; assign the whole value"
                ))
                .with_state(SqlState::LimitExceeded));
        }
        let first = (!tokens.at(&Token::Colon))
            .then(|| tokens.expr())
            .transpose()?;
        subscripts.push(match (first, tokens.take(&Token::Colon)) {
            (Some(index), false) => Subscript::Index { index },
            (lower_bound, _) => Subscript::Slice {
                lower_bound,
                upper_bound: (!tokens.at(&Token::RBracket))
                    .then(|| tokens.expr())
                    .transpose()?,
                stride: None,
            },
        });
        tokens.expect(&Token::RBracket)?;
    }
    match tokens.at(&Token::Period) {
        true => {
            Err(tokens.unsupported("not supported: assignments to fields; assign the whole value"))
        }
        false => Ok(subscripts),
    }
}
