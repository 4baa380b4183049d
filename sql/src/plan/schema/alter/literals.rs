//! Keeps the meaning of quoted literals when the type of a column changes.
//!
//! A table's definition stores expressions as text, so a literal such as `'007'` takes the current
//! type of the column. In PostgreSQL, the literal keeps its original type. This module gets the
//! same result by adding a cast to the old type.

use std::ops::ControlFlow;

use sql_catalog::failure::Result;
use sql_functions::time_zone;
use sql_functions::values::cast_pairs::is_assignable;
use sql_syntax::names::{OF_ONE_TYPE, fold};
use sql_syntax::parse::{self, columns_in};
use sql_syntax::statement::TypeChange;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments};
use types::ids::ColumnId;
use types::schema::{DefaultExpr, Index, Table};
use types::value::DataType;

use super::Edit;
use crate::plan::context::Context;
use crate::plan::schema::expressions::{compile_in_utc, expression_text};

impl Edit<'_> {
    /// Adds casts to the literals in the default of the column, and to those that constraints and
    /// indexes compare with it. The definition means the same as before.
    pub fn keep_types_of_literals(&mut self, change: &TypeChange) -> Result<()> {
        let mut columns = self.table.columns.iter_mut();
        let Some(column) = columns.find(|column| column.name == change.column) else {
            return Ok(());
        };
        let (id, from, to) = (column.id, column.data_type, change.data_type);
        if from.name().postgres == to.name().postgres || (from.is_whole() && to.is_whole()) {
            return Ok(());
        }
        if let Some(DefaultExpr::Literal(text)) = &mut column.default
            && is_assignable(from, to)
            && let Some(typed) = with_type(&parse::expression(text)?, from)?
        {
            *text = parse::expression_text(&typed)?;
        }
        let before = self.table.clone();
        let checks = self.table.checks.iter_mut();
        let indexed = self.table.indexes.iter_mut().flat_map(Index::texts_mut);
        for text in checks.map(|check| &mut check.condition).chain(indexed) {
            if let Some(typed) = with_types(self.context, &before, id, text)? {
                *text = typed;
            }
        }
        Ok(())
    }
}

/// Returns an expression with casts for the literals that it compares with values of the column.
/// Returns `None` if there are no such literals.
fn with_types(
    context: &Context<'_>,
    table: &Table,
    column: ColumnId,
    text: &str,
) -> types::Result<Option<String>> {
    let mut expr = parse::expression(text)?;
    let mut is_changed = false;
    let mut add_casts = |part: &mut Expr| -> types::Result<()> {
        let operands = compared(part).into_iter();
        let (literals, others): (Vec<_>, Vec<_>) = operands.partition(|of| is_quoted(of));
        let Some(other) = others.first().filter(|_| !literals.is_empty()) else {
            return Ok(());
        };
        let other = parse::expression_text(other)?;
        if !columns_in(table, &other)?.contains(&column) {
            return Ok(());
        }
        let of = time_zone::in_utc(|| compile_in_utc(context, table, &other))?.data_type();
        for literal in literals {
            if let Some(typed) = with_type(literal, of)? {
                (*literal, is_changed) = (typed, true);
            }
        }
        Ok(())
    };
    let visited = visit_expressions_mut(&mut expr, |part| match add_casts(part) {
        Ok(()) => ControlFlow::Continue(()),
        Err(error) => ControlFlow::Break(error),
    });
    if let ControlFlow::Break(error) = visited {
        return Err(error);
    }
    let typed = is_changed.then(|| expression_text(&expr, "constraint or index"));
    typed.transpose()
}

/// Returns the operands that must have one type, as in a comparison. Returns nothing for other
/// expressions.
fn compared(expr: &mut Expr) -> Vec<&mut Expr> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match expr {
        Expr::BinaryOp {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
            right,
        }
        | Expr::IsDistinctFrom(left, right)
        | Expr::IsNotDistinctFrom(left, right) => vec![left, right],
        Expr::Between {
            expr, low, high, ..
        } => vec![expr, low, high],
        Expr::InList { expr, list, .. } => std::iter::once(&mut **expr).chain(list).collect(),
        Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => match &mut **right {
            Expr::Array(array) => std::iter::once(&mut **left)
                .chain(&mut array.elem)
                .collect(),
            _ => Vec::new(),
        },
        Expr::Function(call) => {
            let name = call.name.0.last().and_then(|name| name.as_ident());
            let has_one_type = name.is_some_and(|name| OF_ONE_TYPE.contains(&fold(name).as_str()));
            match &mut call.args {
                FunctionArguments::List(list) if has_one_type => {
                    list.args.iter_mut().filter_map(argument).collect()
                }
                _ => Vec::new(),
            }
        }
        _ => Vec::new(),
    }
}

fn argument(arg: &mut FunctionArg) -> Option<&mut Expr> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

fn is_quoted(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_quoted(inner),
        Expr::Value(value) => value.value.clone().into_string().is_some(),
        _ => false,
    }
}

/// Returns a quoted literal with a cast to the type. Returns `None` for other expressions, and for
/// types whose values are their texts.
fn with_type(expr: &Expr, of: DataType) -> types::Result<Option<Expr>> {
    let element = match of {
        DataType::Array(element) => element.innermost(),
        _ => of,
    };
    if !is_quoted(expr) || matches!(element, DataType::Text | DataType::Enum | DataType::File) {
        return Ok(None);
    }
    let (literal, name) = (parse::expression_text(expr)?, element.name().postgres);
    let brackets = if element == of { "" } else { "[]" };
    parse::expression(&format!("CAST({literal} AS {name}{brackets})")).map(Some)
}
