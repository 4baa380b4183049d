//! Finds the statements that lock rows.

use sqlparser::ast::Expr;

use super::{InsertSource, InsertValue, Statement};
use crate::visitors::has_locks;

impl Statement {
    /// Returns true for LOCK TABLE, and for statements that contain a query with FOR UPDATE or FOR
    /// SHARE.
    pub fn locks_rows(&self) -> bool {
        match self {
            Statement::LeaderSelect(query) => has_locks(&**query),
            Statement::Insert(insert) => match &insert.source {
                InsertSource::Query(query) => has_locks(&**query),
                InsertSource::Values(rows) => rows.iter().flatten().any(|value| match value {
                    // Most values are literals, so do not search them.
                    InsertValue::Expr(Expr::Value(_)) | InsertValue::Default => false,
                    InsertValue::Expr(expr) => has_locks(expr),
                }),
                InsertSource::DefaultValues => false,
            },
            Statement::Update(update) => {
                let mut values = update.assignments.iter().map(|set| &set.value);
                has_locks(&update.selection)
                    || has_locks(&update.from)
                    || values.any(|value| match value {
                        InsertValue::Expr(expr) => has_locks(expr),
                        InsertValue::Default => false,
                    })
            }
            Statement::Delete(delete) => has_locks(&delete.selection) || has_locks(&delete.using),
            Statement::Merge(merge) => has_locks(&merge.source) || has_locks(&merge.condition),
            Statement::With(with) => with.statements().any(Statement::locks_rows),
            Statement::ExecuteAs(execute) => execute.statement.locks_rows(),
            Statement::LockTable(_) => true,
            _ => false,
        }
    }
}
