//! Subqueries in RETURNING, in ON CONFLICT DO UPDATE and in the WHEN clauses of MERGE.
//!
//! One query computes the values of all expressions with subqueries, for all rows. The rows then
//! get these values as additional columns, so the expressions are columns for the code that uses
//! them.

use sql_catalog::answer::ResultColumn;
use sql_catalog::failure::Result;
use sql_query::Relation;
use sql_syntax::visitors::has_locks;
use sqlparser::ast::Expr;
use types::SqlState;
use types::value::Value;

use crate::plan::context::Context;

/// Those expressions of a clause that contain subqueries.
#[derive(Default)]
pub(super) struct Subqueries {
    /// The relations to which the columns of a row belong. Empty if there are no expressions.
    relations: Vec<Relation>,
    exprs: Vec<Expr>,
}

impl Subqueries {
    pub fn is_empty(&self) -> bool {
        self.exprs.is_empty()
    }

    /// Number of columns that a row has without the values of the expressions.
    pub fn width(&self) -> usize {
        let relations = self.relations.iter();
        relations.map(|relation| relation.columns.len()).sum()
    }

    /// Adds an expression, and returns the position of its value in a row. `relations` returns the
    /// relations whose columns it can use, which are the same for all expressions.
    ///
    /// # Errors
    /// `INVALID_SQL` if it locks rows.
    pub fn add(
        &mut self,
        expr: &Expr,
        relations: impl FnOnce() -> Vec<Relation>,
    ) -> types::Result<usize> {
        if has_locks(expr) {
            let message = "not supported: FOR UPDATE and FOR SHARE in this clause";
            return Err(SqlState::Unsupported.invalid(message));
        }
        if self.is_empty() {
            self.relations = relations();
        }
        self.exprs.push(expr.clone());
        Ok(self.width() + self.exprs.len() - 1)
    }

    /// Adds the values of the expressions to each row. Returns the new columns.
    ///
    /// # Errors
    /// Those of a query with these subqueries.
    pub async fn append(
        &self,
        context: &Context<'_>,
        rows: &mut [Vec<Value>],
    ) -> Result<Vec<ResultColumn>> {
        if self.is_empty() {
            return Ok(Vec::new());
        }
        let (read, session, params) = (&context.for_query(), &context.session, context.params);
        let engine = &context.planner.engine;
        let selected =
            engine.select_over(read, &self.relations, rows, &self.exprs, session, params);
        let selected = selected.await?;
        for (row, values) in rows.iter_mut().zip(selected.rows) {
            row.extend(values);
        }
        Ok(selected.columns.to_vec())
    }
}
