//! Measures the constants that operators and functions copy for each row. A text of 1 MB in a CASE
//! would take 8 GB for a batch of 8,192 rows, so such a query gets smaller batches.

use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{BinaryExpr, InListExpr, Literal};
use datafusion::physical_plan::ExecutionPlan;
use sql_functions::values::sizes;
use types::limits::FUNCTION_RESULT_MAX_BYTES;

/// Returns the size of the texts and lists that an operator may copy for each row, in bytes.
pub fn copied_by(plan: &dyn ExecutionPlan) -> Result<usize> {
    let mut bytes = 0_usize;
    plan.apply_expressions(&mut |expr: &Arc<dyn PhysicalExpr>| {
        bytes = bytes.saturating_add(copied(expr));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(bytes)
}

/// Returns the size of the texts and lists that an expression may copy for each row, in bytes.
pub fn copied(expr: &Arc<dyn PhysicalExpr>) -> usize {
    if let Some(literal) = expr.downcast_ref::<Literal>() {
        return sizes::of_scalar(literal.value()).saturating_sub(size_of::<ScalarValue>());
    }
    if let Some(list) = expr.downcast_ref::<InListExpr>() {
        return copied(list.expr());
    }
    let operation = expr.downcast_ref::<BinaryExpr>();
    let is_comparison = operation.is_some_and(|operation| compares(*operation.op()));
    let parts = expr.children().into_iter();
    parts
        .filter(|part| !(is_comparison && part.is::<Literal>()))
        .fold(0_usize, |sum, part| sum.saturating_add(copied(part)))
}

/// Returns the maximum number of rows in a batch if `copied_bytes` are copied for each row. All
/// copies together then have at most [`FUNCTION_RESULT_MAX_BYTES`]. The number is at least 1.
pub fn rows_max(copied_bytes: usize) -> usize {
    (FUNCTION_RESULT_MAX_BYTES / copied_bytes.max(1)).max(1)
}

/// Returns true for comparisons, which do not copy their operands for each row.
pub fn compares(op: Operator) -> bool {
    matches!(
        op,
        Operator::Eq
            | Operator::NotEq
            | Operator::Lt
            | Operator::LtEq
            | Operator::Gt
            | Operator::GtEq
            | Operator::IsDistinctFrom
            | Operator::IsNotDistinctFrom
    )
}
