//! Converts single expressions from text to syntax trees, and back to text.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Value};
use types::ids::ColumnId;
use types::schema::Table;
use types::{Error, ErrorCode, Result};

use super::dialect::BoundedDialect;
use super::tokens::Tokens;
use crate::names::fold;
use crate::visitors::{visit_expressions, visit_expressions_mut};

/// Parses the text of a single expression, such as the filter of a topic's source.
pub fn expression(text: &str) -> Result<Expr> {
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect)?;
    let expr = tokens.expr()?;
    if !tokens.at_end() {
        return Err(tokens.expected("the end of the expression"));
    }
    Ok(expr)
}

/// Returns the text of an expression. [`expression`] parses it into an equal expression.
///
/// # Errors
/// `INVALID_SQL` if no text can be parsed into the same expression.
pub fn expression_text(expr: &Expr) -> Result<String> {
    let text = expr.to_string();
    if expression(&text).is_ok_and(|again| again == *expr) {
        return Ok(text);
    }
    // sqlparser does not write every string in a form that it can read, so use escapes for all
    // strings.
    let mut escaped = expr.clone();
    let _: ControlFlow<()> = visit_expressions_mut(&mut escaped, |expr| {
        if let Expr::Value(place) = expr
            && let Value::SingleQuotedString(text)
            | Value::UnicodeStringLiteral(text)
            | Value::NationalStringLiteral(text) = &place.value
        {
            place.value = Value::EscapedStringLiteral(text.clone());
        }
        ControlFlow::Continue(())
    });
    let text = escaped.to_string();
    if expression(&text).is_ok_and(|again| again == escaped) {
        return Ok(text);
    }
    let message = "the expression cannot be stored: its SQL text would have another meaning";
    Err(Error::new(ErrorCode::InvalidSql, message))
}

/// Removes the name of the table before each column of an expression: `t.a` becomes `a`. The
/// definition of a table contains expressions in this form.
pub fn unqualified(text: &str) -> Result<String> {
    let mut expr = expression(text)?;
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |expr| {
        if let Expr::CompoundIdentifier(parts) = expr
            && let Some(column) = parts.pop()
        {
            *expr = Expr::Identifier(column);
        }
        ControlFlow::Continue(())
    });
    expression_text(&expr)
}

/// Returns the columns that an expression from the definition of a table uses.
///
/// # Errors
/// `INVALID_SQL` if the text is not an expression.
pub fn columns_in(table: &Table, text: &str) -> Result<BTreeSet<ColumnId>> {
    Ok(columns_in_order(table, text)?.into_iter().collect())
}

/// Same as [`columns_in`], but in the order in which the columns first appear.
pub fn columns_in_order(table: &Table, text: &str) -> Result<Vec<ColumnId>> {
    let mut columns = Vec::new();
    let _: ControlFlow<()> = visit_expressions(&expression(text)?, |expr| {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        let column = name.and_then(|name| table.column_named(&fold(name)));
        let id = column.map(|column| column.id);
        columns.extend(id.filter(|id| !columns.contains(id)));
        ControlFlow::Continue(())
    });
    Ok(columns)
}
