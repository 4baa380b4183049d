//! Gives the literals before `IN (SELECT …)`, `= ANY (SELECT …)` and similar conditions the types
//! of the subquery's columns. In `(1, 'ok') IN (SELECT id, mood FROM t)`, `'ok'` becomes an enum
//! value. Also converts numbers and times on both sides as a plain comparison does.

use std::sync::Arc;

use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder, Subquery};
use sql_functions::expr_types::ExprTypes;

use super::comparable;
use super::operands::{self, Operand};
use super::rows;

/// Converts the values in `expr` and the results of `subquery`, with which `op` compares them.
///
/// # Errors
/// PostgreSQL's errors, if a value cannot be compared with its column, or if a literal is not valid
/// for the column's type.
pub fn typed(expr: &mut Expr, op: &str, subquery: &mut Subquery, schema: &DFSchema) -> Result<()> {
    let inner = Arc::clone(subquery.subquery.schema());
    let values = rows::values(expr, inner.fields().len());
    let mut results: Vec<Expr> = inner.columns().into_iter().map(Expr::from).collect();
    let mut is_changed = false;
    for ((value, result), column) in values.iter_mut().zip(&mut results).zip(inner.fields()) {
        if let (false, Ok(of)) = (comparable::is_text_literal(value), value.field(schema)) {
            comparable::check(&of, op, column)?;
        }
        let of_result = Operand::of_column(column);
        let typed = operands::compared_with(std::mem::take(value), &of_result, schema)?;
        let of_value = Operand::of(&typed, schema);
        let time = comparable::common_time(of_value.arrow().into_iter().chain(of_result.arrow()));
        let converted = |expr, of: &Operand, other: &Operand| {
            operands::as_time(operands::widen(expr, of, other), of.arrow(), time)
        };
        *value = converted(typed, &of_value, &of_result);
        let changed = converted(result.clone(), &of_result, &of_value);
        if changed != *result {
            *result = changed;
            is_changed = true;
        }
    }
    if is_changed {
        let rows = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
        subquery.subquery = Arc::new(rows.project(results)?.build()?);
    }
    Ok(())
}
