//! Parses TRUNCATE.

use types::Result;

use super::clauses::{cascade, table_name};
use super::tokens::Tokens;
use crate::statement::{Statement, Truncate};

pub(super) fn truncate(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let _optional = tokens.take_words(&["TABLE"]);
    let tables = tokens.list(table_name)?;
    let restarts = tokens.take_words(&["RESTART", "IDENTITY"]);
    let _default = !restarts && tokens.take_words(&["CONTINUE", "IDENTITY"]);
    Ok(Statement::Truncate(Truncate {
        tables,
        restarts,
        cascade: cascade(tokens),
    }))
}
