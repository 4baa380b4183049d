//! Gives the literals before `IN (SELECT …)`, `= ANY (SELECT …)` and similar conditions the types
//! of the subquery's columns. In `(1, 'ok') IN (SELECT id, mood FROM t)`, `'ok'` becomes an enum
//! value.

use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, Subquery};

use super::comparable;
use super::conversion::to_double;
use super::operands::{self, Operand};
use super::rows;
use crate::query::expr_types::ExprTypes;

/// Converts the literals in `expr`, which `op` compares with the results of `subquery`.
///
/// # Errors
/// PostgreSQL's errors, if a value cannot be compared with its column, or if a literal is not valid
/// for the column's type.
pub fn typed(expr: &mut Expr, op: &str, subquery: &Subquery, schema: &DFSchema) -> Result<()> {
    let columns = subquery.subquery.schema().fields();
    for (value, column) in rows::values(expr, columns.len()).iter_mut().zip(columns) {
        if let (false, Ok(of)) = (comparable::is_text_literal(value), value.field(schema)) {
            comparable::check(&of, op, column)?;
        }
        let of = Operand::of_column(column);
        *value = operands::compared_with(std::mem::take(value), &of, schema)?;
        if column.data_type().is_integer() && Operand::of(value, schema).is_real() {
            // DataFusion would round the integers to REALs.
            *value = to_double(std::mem::take(value));
        }
    }
    Ok(())
}
