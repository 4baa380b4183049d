//! RETURNING of an INSERT, which can tell whether ON CONFLICT has updated a row.
//!
//! PostgreSQL's clients write `RETURNING xmax = 0` for this. The system column `xmax` is 0 in a new
//! row, and the id of a transaction in an updated one. Duet has no such column, so it replaces the
//! name with 0 for new rows, and with 1 for updated ones.

use std::borrow::Cow;
use std::ops::ControlFlow;

use sql_catalog::answer::Rows;
use sql_catalog::failure::Result;
use sql_syntax::column_names::of_expr as result_name;
use sql_syntax::names::fold;
use sql_syntax::statement::Insert;
use sql_syntax::visitors::{has_subquery, visit_expressions, visit_expressions_mut};
use sqlparser::ast::{Expr, Ident, SelectItem, Value as Literal};
use types::schema::Table;
use types::value::Value;

use super::reads;
use super::returning::Returning;
use crate::plan::context::Context;
use crate::plan::rows::changes::RowChange;

const XMAX: &str = "xmax";

/// The compiled RETURNING clause of an INSERT.
pub(super) struct InsertReturning {
    of_inserted: Returning,
    /// `None` if updated rows have the same clause.
    of_updated: Option<Returning>,
}

impl InsertReturning {
    /// Compiles the clause. Returns `None` if the statement has none.
    ///
    /// # Errors
    /// Those of [`Returning::new`].
    pub fn new(
        context: &Context<'_>,
        table: &Table,
        insert: &Insert,
    ) -> Result<Option<InsertReturning>> {
        let compile = |items: &[SelectItem]| {
            Returning::new(context, table, insert.alias.as_deref(), Some(items))
        };
        let Some(inserted) = items(table, insert, false) else {
            return Ok(None);
        };
        let updated = items(table, insert, true).filter(|items| matches!(items, Cow::Owned(_)));
        let of_updated = updated.map(|items| compile(&items)).transpose()?.flatten();
        Ok(compile(&inserted)?.map(|of_inserted| InsertReturning {
            of_inserted,
            of_updated,
        }))
    }

    /// Returns the result for the rows that the statement inserts or updates, in their order.
    ///
    /// # Errors
    /// Those of [`Returning::rows`].
    pub async fn rows(
        self,
        context: &Context<'_>,
        changes: &[RowChange],
        is_blind: bool,
    ) -> Result<Rows> {
        let is_separate = self.of_updated.is_some();
        let is_updated =
            |change: &RowChange| is_separate && matches!(change, RowChange::Update { .. });
        let rows = |updated: bool| -> Vec<Vec<Value>> {
            let chosen = changes
                .iter()
                .filter(|change| is_updated(change) == updated);
            let chosen = chosen.filter_map(RowChange::after);
            chosen.map(|row| reads::returned(row, is_blind)).collect()
        };
        let mut result = self.of_inserted.rows(context, rows(false)).await?;
        let Some(of_updated) = self.of_updated else {
            return Ok(result);
        };
        let mut updated = of_updated.rows(context, rows(true)).await?.rows.into_iter();
        let mut inserted = std::mem::take(&mut result.rows).into_iter();
        for change in changes.iter().filter(|change| change.after().is_some()) {
            result.rows.extend(match is_updated(change) {
                true => updated.next(),
                false => inserted.next(),
            });
        }
        Ok(result)
    }
}

/// Returns the items of RETURNING for an inserted or an updated row, or `None` if the statement has
/// no such clause.
pub(in crate::plan) fn items<'a>(
    table: &Table,
    insert: &'a Insert,
    is_updated: bool,
) -> Option<Cow<'a, [SelectItem]>> {
    let called = insert.alias.as_deref().unwrap_or(&table.name);
    // Tables of older versions can have a column of their own with this name.
    let is_xmax = |expr: &Expr| {
        let name = match expr {
            Expr::Identifier(name) => name,
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [of, name] if fold(of) == called => name,
                _ => return false,
            },
            _ => return false,
        };
        fold(name) == XMAX && table.column_named(XMAX).is_none()
    };
    let mut items = Cow::Borrowed(insert.returning.as_deref()?);
    for at in 0..items.len() {
        let (expr, alias) = match &items[at] {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            _ => continue,
        };
        let found = visit_expressions(expr, |part| match is_xmax(part) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        });
        // In a subquery, the name could belong to another table.
        if found.is_continue() || has_subquery(expr) {
            continue;
        }
        let alias = alias.cloned();
        let alias = alias.unwrap_or_else(|| Ident::with_quote('"', result_name(expr)));
        let mut expr = expr.clone();
        let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |part| {
            if is_xmax(part) {
                let number = u8::from(is_updated).to_string();
                *part = Expr::Value(Literal::Number(number, false).into());
            }
            ControlFlow::Continue(())
        });
        items.to_mut()[at] = SelectItem::ExprWithAlias { expr, alias };
    }
    Some(items)
}
