//! Plans the keys of tables, and finds the unique index that ON CONFLICT names.

use std::sync::Arc;

use datafusion::common::Column as ColumnRef;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction_owned;
use sql_catalog::session::Session;
use sql_syntax::statement::{ConflictTarget, IndexedValue};
use sqlparser::ast;
use types::Result;
use types::ids::IndexId;
use types::schema::Table;

use super::expressions::Scope;
use crate::corrections::failure::{Phase, refusal};
use crate::engine::QueryEngine;
use crate::tables::implied;
use crate::tables::keys::{IndexKeys, TableKeys, bare, compared};

impl QueryEngine {
    /// Returns the planned keys of a table.
    ///
    /// # Errors
    /// The errors of [`KeyCache::get`].
    ///
    /// [`KeyCache::get`]: crate::tables::keys::KeyCache::get
    pub fn keys_of(&self, table: &Arc<Table>, session: &Session<'_>) -> Result<Arc<TableKeys>> {
        let planner = self.expr_planner(session);
        let plan = |table: &Table, text: &str| planner.plan_text(table, text);
        self.keys.get(&plan, table)
    }

    /// Returns the unique index that ON CONFLICT refers to. The index has exactly the columns and
    /// expressions of `target`, and contains all rows that satisfy the condition of `target`.
    /// Returns `None` if there is no such index.
    ///
    /// # Errors
    /// If the values or the condition cannot be planned.
    pub fn unique_index(
        &self,
        table: &Arc<Table>,
        target: &ConflictTarget,
        session: &Session<'_>,
    ) -> Result<Option<IndexId>> {
        let planner = self.expr_planner(session);
        let scope = Scope::aliased(table, None)?;
        let planning = |error| refusal(error, Phase::Planning);
        let plan = |expr: &ast::Expr| -> Result<Expr> {
            let planned = planner.plan(&scope, expr, &[])?.expr;
            let of = scope.type_of(&planned).map_err(planning)?;
            compared(bare(planned, table).map_err(planning)?, of)
        };
        let value = |value: &IndexedValue| match value {
            IndexedValue::Column(name) => {
                let expr = Expr::Column(ColumnRef::new_unqualified(name));
                match table.column_named(name) {
                    Some(column) => compared(expr, column.data_type),
                    None => Ok(expr),
                }
            }
            IndexedValue::Expression(expr) => plan(expr),
        };
        let values: Result<Vec<Expr>> = target.values.iter().map(value).collect();
        let values = values?;
        let rows = match &target.condition {
            Some(condition) => split_conjunction_owned(plan(condition)?),
            None => Vec::new(),
        };
        let keys = self.keys_of(table, session)?;
        let is_meant = |index: &&IndexKeys| {
            let mut parts = index.parts.iter();
            index.unique
                && parts.all(|part| values.contains(&part.expr))
                && values.iter().all(|value| has_value(index, value))
                && implied::all(&index.condition, &rows)
        };
        let mut indexes = keys.indexes.iter().chain(&keys.stale);
        Ok(indexes.find(is_meant).map(|index| index.id))
    }
}

fn has_value(index: &IndexKeys, value: &Expr) -> bool {
    index.parts.iter().any(|part| part.expr == *value)
}
