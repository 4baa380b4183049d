//! Limits the size of the expressions that the optimizer creates, and how deeply subqueries nest.
//!
//! The optimizer moves the condition of `SELECT … FROM (SELECT a || b AS c …) WHERE c = c` into the
//! inner query (filter pushdown), and replaces each `c` with the expression that calculates it. The
//! condition therefore grows with each level of subqueries. With a large constant in the place of
//! `a`, a short query would need gigabytes before anything can stop it.
//!
//! The optimizer also replaces `a BETWEEN b AND c` with `a >= b AND a <= c`, and `coalesce(a, b)`
//! with a CASE that contains `a` twice. The size of `a` therefore doubles with each level of nested
//! BETWEENs or COALESCEs.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DataFusionError, Result};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan};
use sql_catalog::work;
use sql_functions::values::sizes;
use types::limits::SQL_DOUBLING_DEPTH_MAX;
use types::{Error, ErrorCode};

use crate::plan_visitors::subquery_of;

/// Largest size of an expression, and of all expressions in a plan, in bytes.
const EXPRESSION_MAX_BYTES: usize = 256 << 20;
/// Approximate size of an expression without its parts, in bytes.
const EXPRESSION_BYTES: usize = 256;

/// Checks a plan that has not been optimized.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the optimizer would create expressions of more than
/// [`EXPRESSION_MAX_BYTES`].
pub fn check(plan: &LogicalPlan) -> Result<()> {
    if plan_size(plan)? > EXPRESSION_MAX_BYTES {
        return Err(too_large());
    }
    let mut projections = 0;
    plan.apply_with_subqueries(|node| {
        projections += usize::from(matches!(node, LogicalPlan::Projection(_)));
        Ok(match projections {
            0 | 1 => TreeNodeRecursion::Continue,
            _ => TreeNodeRecursion::Stop,
        })
    })?;
    match projections {
        0 | 1 => Ok(()),
        _ => columns(plan).map(|_| ()),
    }
}

/// Limits how deeply subqueries nest in expressions, including those in views. DataFusion checks a
/// subquery once for itself and once as a part of the query around it, so the time doubles with
/// each level.
///
/// # Errors
/// `INVALID_SQL` beyond [`SQL_DOUBLING_DEPTH_MAX`] levels.
pub fn check_subqueries(plan: &LogicalPlan) -> Result<()> {
    if subquery_depth(plan)? <= SQL_DOUBLING_DEPTH_MAX {
        return Ok(());
    }
    let message = format!(
        "subqueries are nested more than {SQL_DOUBLING_DEPTH_MAX} levels deep, including those in \
         views; use joins instead"
    );
    let error = Error::new(ErrorCode::InvalidSql, message);
    Err(DataFusionError::External(Box::new(error)))
}

fn subquery_depth(plan: &LogicalPlan) -> Result<usize> {
    let mut deepest = 0;
    plan.apply(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                if let Some(subquery) = subquery_of(part) {
                    deepest = deepest.max(1 + subquery_depth(subquery)?);
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(deepest)
}

/// Checks expressions that are about to be optimized or copied.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if they have more than [`EXPRESSION_MAX_BYTES`] together.
pub fn check_copied<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> Result<()> {
    work::step(1).map_err(|error| DataFusionError::External(Box::new(error)))?;
    let mut bytes = 0_usize;
    for expr in exprs {
        // The time of the optimizer multiplies with each level that doubles its operand.
        let doubles = |part: &Expr| -> Result<bool> { Ok(repeated_parts(part) > 0) };
        let doubles_twice = |part: &Expr| {
            let mut is_found = false;
            if doubles(part)? {
                part.apply_children(|operand| {
                    is_found |= operand.exists(doubles)?;
                    Ok(TreeNodeRecursion::Continue)
                })?;
            }
            Ok(is_found)
        };
        if expr.exists(doubles_twice)? {
            work::long().map_err(|error| DataFusionError::External(Box::new(error)))?;
        }
        bytes = bytes.saturating_add(size(expr, &|_: &Column| EXPRESSION_BYTES)?);
    }
    match bytes > EXPRESSION_MAX_BYTES {
        true => Err(too_large()),
        false => Ok(()),
    }
}

/// Returns the size of the expression that the optimizer may insert for each result column of the
/// plan.
fn columns(plan: &LogicalPlan) -> Result<Vec<usize>> {
    work::step(1).map_err(|error| DataFusionError::External(Box::new(error)))?;
    plan.apply_subqueries(|subquery| {
        columns(subquery)?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    let inputs = plan.inputs().into_iter();
    let inputs = inputs.map(|input| -> Result<_> { Ok((input, columns(input)?)) });
    let inputs: Vec<(&LogicalPlan, Vec<usize>)> = inputs.collect::<Result<_>>()?;
    let of_column = |column: &Column| {
        let mut found = inputs.iter().filter_map(|(input, sizes)| {
            let position = input.schema().maybe_index_of_column(column)?;
            sizes.get(position).copied()
        });
        found.next().unwrap_or(EXPRESSION_BYTES)
    };
    let mut expressions = Vec::new();
    plan.apply_expressions(|expr| {
        expressions.push(size(expr, &of_column)?);
        Ok(TreeNodeRecursion::Continue)
    })?;
    let is_condition = matches!(plan, LogicalPlan::Filter(_) | LogicalPlan::Join(_));
    if is_condition && expressions.iter().any(|size| *size > EXPRESSION_MAX_BYTES) {
        return Err(too_large());
    }
    let mut columns = match plan {
        LogicalPlan::Projection(_) => expressions,
        LogicalPlan::Aggregate(Aggregate { group_expr, .. }) => {
            expressions.truncate(group_expr.len());
            expressions
        }
        LogicalPlan::Union(_) => {
            let sizes = inputs.into_iter().map(|(_, sizes)| sizes);
            let larger = |a: Vec<usize>, b: Vec<usize>| -> Vec<usize> {
                let pairs = a.into_iter().zip(b);
                pairs.map(|(a, b)| a.max(b)).collect()
            };
            sizes.reduce(larger).unwrap_or_default()
        }
        _ => inputs.into_iter().flat_map(|(_, sizes)| sizes).collect(),
    };
    columns.resize(plan.schema().fields().len(), EXPRESSION_BYTES);
    Ok(columns)
}

/// Returns the size of the expressions in a plan after the plan has been optimized.
fn plan_size(plan: &LogicalPlan) -> Result<usize> {
    let mut bytes = 0_usize;
    plan.apply(|node| {
        bytes = bytes.saturating_add(EXPRESSION_BYTES);
        node.apply_expressions(|expr| {
            bytes = bytes.saturating_add(size(expr, &|_: &Column| EXPRESSION_BYTES)?);
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(bytes)
}

/// Returns the size of an expression after the optimizer has replaced its columns with expressions.
/// `of_column` returns the size of the expression for a column.
fn size(expr: &Expr, of_column: &impl Fn(&Column) -> usize) -> Result<usize> {
    let mut bytes = match expr {
        Expr::Column(column) => of_column(column),
        Expr::Literal(value, _) => sizes::of_scalar(value),
        expr => subquery_of(expr).map_or(Ok(EXPRESSION_BYTES), plan_size)?,
    };
    let mut repeated = repeated_parts(expr);
    expr.apply_children(|part| {
        let copies = if repeated > 0 { 2 } else { 1 };
        repeated = repeated.saturating_sub(1);
        bytes = bytes.saturating_add(size(part, of_column)?.saturating_mul(copies));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(bytes)
}

/// Returns how many of the first operands of the expression the optimizer writes twice.
fn repeated_parts(expr: &Expr) -> usize {
    match expr {
        Expr::Between(_) => 1,
        Expr::ScalarFunction(call) if matches!(call.func.name(), "coalesce" | "nvl") => {
            call.args.len().saturating_sub(1)
        }
        _ => 0,
    }
}

fn too_large() -> DataFusionError {
    let message = "an expression of the query is too large once the optimizer has inserted the \
                   expressions of subqueries and the operands of BETWEEN and COALESCE wherever \
                   they are used; use shorter constants or fewer nested expressions";
    DataFusionError::External(Box::new(Error::new(ErrorCode::SqlExecutionError, message)))
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{col, lit};
    use types::limits::STATEMENT_INLINE_STEPS;

    use super::*;

    fn nested(levels: usize) -> Expr {
        (0..levels).fold(col("a"), |inner, _| inner.between(lit(false), lit(true)))
    }

    #[test]
    fn nested_between_leaves_the_serving_threads_and_is_refused_if_deep() {
        let inline = |levels| {
            work::briefly(STATEMENT_INLINE_STEPS, || {
                check_copied([&nested(levels)]).is_ok()
            })
        };
        assert_eq!([1, 2, 9].map(inline), [Some(true), None, None]);
        check_copied([&nested(9)]).unwrap();
        check_copied([&nested(30)]).unwrap_err();
    }
}
