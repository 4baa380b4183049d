//! Gives the columns in the texts of policies their current names.

use std::ops::ControlFlow;

use sql_syntax::parse;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{Expr, Ident};
use types::schema::{Table, marked_column};
use types::{Error, ErrorCode, Result};

/// Parses a text of a policy over the columns of `table`. Returns the expression with the names of
/// the columns, and their positions in the table.
///
/// # Errors
/// `INTERNAL_ERROR` if the table lacks one of the columns.
pub fn named(table: &Table, text: &str) -> Result<(Expr, Vec<usize>)> {
    let (mut expr, mut positions) = (parse::expression(text)?, Vec::new());
    let missing = visit_expressions_mut(&mut expr, |part| {
        if let Expr::Identifier(name) = part {
            let (id, mut columns) = (marked_column(&name.value), table.columns.iter());
            let Some(at) = columns.position(|column| Some(column.id) == id) else {
                return ControlFlow::Break(());
            };
            *name = Ident::with_quote('"', table.columns[at].name.as_str());
            positions.push(at);
        }
        ControlFlow::Continue(())
    });
    if missing.is_break() {
        let table = table.qualified_name();
        let message = format!("a policy uses a column that table {table} does not have");
        return Err(Error::new(ErrorCode::InternalError, message));
    }
    Ok((expr, positions))
}
