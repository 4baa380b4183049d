//! Evaluates expressions with subqueries for rows in memory, as in `RETURNING (SELECT …)`. The
//! module [`super::eval`] evaluates all other expressions, which do not need a query.

use std::sync::Arc;

use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sqlparser::ast::{Expr, Ident, SetExpr};
use storage::Snapshot;
use types::value::{DataType, Value};

use super::with_tables::WithTables;
use crate::corrections::syntax::{calls, result_names};
use crate::engine::QueryEngine;
use crate::tables::stored_rows::ROW_ID;

/// A relation whose rows are in memory.
pub struct Relation {
    /// The name by which expressions refer to the relation.
    pub name: String,
    /// Its columns.
    pub columns: Vec<ResultColumn>,
}

impl QueryEngine {
    /// Evaluates expressions for each row, and returns their values in the order of the rows. A row
    /// consists of the columns of all `relations`, one after the other. Subqueries read the
    /// snapshot.
    ///
    /// # Errors
    /// Those of [`QueryEngine::select`], and `INVALID_SQL` if an expression returns several rows.
    pub async fn select_over(
        &self,
        read: &Arc<dyn Snapshot>,
        relations: &[Relation],
        rows: &[Vec<Value>],
        exprs: &[Expr],
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Rows> {
        calls::check_values(exprs)?;
        let quoted = |name: &str| Ident::with_quote('"', name).to_string();
        let number = |at: usize| Value::BigInt(i64::try_from(at).unwrap_or(i64::MAX));
        let mut tables = WithTables::clone(&self.with);
        let (mut from, mut numbers, mut start) = (String::new(), String::new(), 0);
        for (nth, relation) in relations.iter().enumerate() {
            // Each relation is a table with the numbers of the rows, by which it is joined with the
            // others. Whole rows do not contain a column of this name.
            let columns = relation.columns.iter().cloned();
            let end = start + relation.columns.len();
            let row = |(at, row): (usize, &Vec<Value>)| -> Vec<Value> {
                let values = row[start..end].iter().cloned();
                values.chain([number(at)]).collect()
            };
            let part = Rows {
                columns: columns
                    .chain([ResultColumn::new(ROW_ID, DataType::BigInt)])
                    .collect(),
                rows: rows.iter().enumerate().map(row).collect(),
            };
            let table = format!("?rows {nth}");
            tables.add_rows(&table, &[], Some(part))?;
            let (table, name) = (quoted(&table), quoted(&relation.name));
            let own_numbers = format!("{name}.{}", quoted(ROW_ID));
            if nth == 0 {
                from = format!("{table} AS {name}");
                numbers = own_numbers;
            } else {
                from.push_str(&format!(
                    " JOIN {table} AS {name} ON {own_numbers} = {numbers}"
                ));
            }
            start = end;
        }
        let mut query = sql_syntax::parse::query(&format!("SELECT {numbers} FROM {from}"))?;
        if let SetExpr::Select(select) = &mut *query.body {
            let items = exprs.iter().enumerate();
            let items = items.map(|(at, expr)| result_names::item(at, Expr::clone(expr)));
            select.projection.extend(items);
        }
        let engine = self.with_tables(tables);
        let selected = engine.query(Arc::clone(read), &query, session, params);
        let mut selected = selected.await?;
        selected.rows.sort_by_key(|row| match row.first() {
            Some(Value::BigInt(number)) => *number,
            _ => i64::MAX,
        });
        for row in &mut selected.rows {
            row.remove(0);
        }
        selected.columns.change(|columns| {
            columns.remove(0);
            for (column, expr) in columns.iter_mut().zip(exprs) {
                column.name = result_names::of_expr(expr);
            }
        });
        Ok(selected)
    }
}
