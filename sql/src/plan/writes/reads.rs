//! Finds out whether a write reads the columns of its table. If it does not, it is blind: as in
//! PostgreSQL, the policies for SELECT do not apply, and it can change rows that they hide.

use std::ops::ControlFlow;

use sql_catalog::failure::Result;
use sql_syntax::names::fold;
use sql_syntax::statement::{Assignment, InsertValue};
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{Expr, SelectItem, TableWithJoins};
use types::schema::Table;
use types::value::Value;

use crate::plan::context::Context;

/// The clauses of a write that can use the columns of its table.
#[derive(Default)]
pub(super) struct Clauses<'a> {
    /// The alias of the table.
    pub alias: Option<&'a str>,
    /// The relations after FROM or USING.
    pub others: &'a [TableWithJoins],
    pub assignments: &'a [Assignment],
    pub selection: Option<&'a Expr>,
    pub returning: Option<&'a [SelectItem]>,
}

impl Clauses<'_> {
    /// Returns true if policies bind the caller, and the clauses are valid without the table.
    pub fn are_blind(&self, context: &Context<'_>, table: &Table) -> Result<bool> {
        if !table.row_security || !context.permissions().is_bound(table)? {
            return Ok(false);
        }
        let mut exprs = Vec::from_iter(self.selection);
        for set in self.assignments {
            if let InsertValue::Expr(expr) = &set.value {
                exprs.push(expr);
            }
        }
        for item in self.returning.unwrap_or_default() {
            let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item
            else {
                return Ok(false);
            };
            exprs.push(expr);
        }
        // An empty array is valid only where a column gives it a type.
        let is_empty = |expr: &Expr| matches!(expr, Expr::Array(of) if of.elem.is_empty());
        exprs.retain(|expr| !matches!(expr, Expr::Value(_)) && !is_empty(expr));
        if exprs.is_empty() {
            return Ok(true);
        }
        if exprs.iter().any(|expr| self.names_column(table, expr)) {
            return Ok(false);
        }
        let (engine, read) = (&context.planner.engine, context.for_query());
        engine.can_select(&read, &exprs, self.others, &context.session, context.params)
    }

    /// Returns true if an expression names the table or a column. This saves most statements the
    /// planning, and covers the names that would mean something else without the table.
    fn names_column(&self, table: &Table, expr: &Expr) -> bool {
        let called = self.alias.unwrap_or(&table.name);
        let found = visit_expressions(expr, |part| {
            let is_column = match part {
                Expr::Identifier(name) => {
                    let name = fold(name);
                    name == called || table.column_named(&name).is_some()
                }
                Expr::CompoundIdentifier(parts) => {
                    matches!(parts.as_slice(), [.., of, _] if fold(of) == called)
                }
                _ => false,
            };
            match is_column {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        });
        found.is_break()
    }
}

/// Returns the values that RETURNING gets for a row. A blind statement gets only NULLs, so that no
/// subquery can reach a hidden row.
pub(super) fn returned(row: &[Value], is_blind: bool) -> Vec<Value> {
    match is_blind {
        true => vec![Value::Null; row.len()],
        false => row.to_vec(),
    }
}
