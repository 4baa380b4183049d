//! Refuses aggregate functions that belong to an outer query. In `SELECT (SELECT sum(t.a) FROM o)
//! FROM t`, SQL adds up the rows of `t`, but DataFusion would add up those of `o`.

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, not_impl_err};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::plan_visitors::{is_lateral, subquery_of};

/// Checks a plan and its subqueries.
///
/// # Errors
/// If all columns in the arguments and the FILTER of an aggregate function are those of an outer
/// query.
pub fn check(plan: &LogicalPlan) -> Result<()> {
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::Aggregate(aggregate) = node {
            for expr in &aggregate.aggr_expr {
                expr.apply(|expr| check_function(expr, aggregate.input.schema()))?;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Checks a part of an expression. `own` has the columns that the query aggregates.
fn check_function(expr: &Expr, own: &DFSchema) -> Result<TreeNodeRecursion> {
    if let Expr::AggregateFunction(AggregateFunction { func, params }) = expr {
        let (mut has_own, mut has_outer) = (false, false);
        let order = params.order_by.iter().map(|by| &by.expr);
        let parts = params.args.iter().chain(params.filter.as_deref());
        for part in parts.chain(order) {
            part.apply(|part| {
                has_own |= matches!(part, Expr::Column(_));
                has_outer |= matches!(part, Expr::OuterReferenceColumn(..));
                if let Some(subquery) = subquery_of(part) {
                    for column in columns_of_enclosing_queries(subquery)? {
                        let is_own = own.has_column(&column);
                        has_own |= is_own;
                        has_outer |= !is_own;
                    }
                }
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        if has_outer && !has_own {
            return not_impl_err!(
                "{} of columns of an outer query; move it to that query",
                func.name()
            );
        }
    }
    Ok(TreeNodeRecursion::Continue)
}

/// Returns the columns of enclosing queries that a subquery uses.
fn columns_of_enclosing_queries(subquery: &LogicalPlan) -> Result<Vec<Column>> {
    let mut columns = Vec::new();
    let inputs = subquery.inputs();
    subquery.apply_expressions(|expr| {
        expr.apply(|part| {
            if let Expr::OuterReferenceColumn(_, column) = part {
                columns.push(column.clone());
            }
            if let Some(inner) = subquery_of(part) {
                columns.extend(columns_beyond(inner, &inputs)?);
            }
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    for (at, input) in inputs.iter().enumerate() {
        let visible = if is_lateral(input) {
            &inputs[..at]
        } else {
            &[]
        };
        columns.extend(columns_beyond(input, visible)?);
    }
    Ok(columns)
}

/// Returns the outer columns that `part` uses and that no plan in `visible` has.
fn columns_beyond(part: &LogicalPlan, visible: &[&LogicalPlan]) -> Result<Vec<Column>> {
    let mut columns = columns_of_enclosing_queries(part)?;
    columns.retain(|column| !visible.iter().any(|plan| plan.schema().has_column(column)));
    Ok(columns)
}
