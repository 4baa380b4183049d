//! Finds the order that rows inherit from an ORDER BY further down in a plan, as in
//! `SELECT * FROM (SELECT … ORDER BY x) t LIMIT 1`. [`super::correlated_rows`] needs it to number
//! the rows of each key, and aggregates such as `array_agg` collect their values in this order.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::Sort as SortExpr;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Aggregate, Distinct, Expr, Limit, LogicalPlan, LogicalPlanBuilder};

use crate::plan_visitors::transform_plan;

/// Gives calls of `array_agg` and `string_agg` without an ORDER BY the order of a sorted subquery,
/// if another aggregate next to them has an ORDER BY. DataFusion would sort the rows for all of
/// them in the order of that aggregate.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    transform_plan(plan, |node| {
        let LogicalPlan::Aggregate(groups) = &node else {
            return Ok(Transformed::no(node));
        };
        let calls = || groups.aggr_expr.iter();
        if !calls().any(has_order) || !calls().any(collects_unsorted) {
            return Ok(Transformed::no(node));
        }
        let Some((order, rows)) = expose(&groups.input, "$collected")? else {
            return Ok(Transformed::no(node));
        };
        let names = NamePreserver::new(&node);
        let sorted = calls().cloned().map(|mut expr| {
            let name = names.save(&expr);
            if collects_unsorted(&expr)
                && let Expr::AggregateFunction(call) = &mut expr
            {
                call.params.order_by.clone_from(&order);
            }
            name.restore(expr)
        });
        let sorted =
            Aggregate::try_new(Arc::new(rows), groups.group_expr.clone(), sorted.collect());
        Ok(Transformed::yes(LogicalPlan::Aggregate(sorted?)))
    })
    .data()
}

fn has_order(expr: &Expr) -> bool {
    matches!(expr, Expr::AggregateFunction(call) if !call.params.order_by.is_empty())
}

/// Returns true for an aggregate that collects values in the order in which it receives them.
fn collects_unsorted(expr: &Expr) -> bool {
    let Expr::AggregateFunction(call) = expr else {
        return false;
    };
    matches!(call.func.name(), "array_agg" | "string_agg")
        && !call.params.distinct
        && !has_order(expr)
}

/// Returns the order of the rows of `plan`, and a plan for the same rows with one more column for
/// each part of the order. The names of these columns begin with `prefix`. Returns `None` if no
/// ORDER BY determines the order.
pub fn expose(plan: &LogicalPlan, prefix: &str) -> Result<Option<(Vec<SortExpr>, LogicalPlan)>> {
    let input = match plan {
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
            let (order, added) = as_columns(&sort.expr, prefix);
            let columns = plan.schema().columns().into_iter().map(Expr::from);
            let rows = LogicalPlanBuilder::from(Arc::clone(&sort.input));
            return Ok(Some((order, rows.project(columns.chain(added))?.build()?)));
        }
        LogicalPlan::Distinct(Distinct::On(on)) => {
            let Some(sorted_by) = &on.sort_expr else {
                return Ok(None);
            };
            let (order, added) = as_columns(sorted_by, prefix);
            let shown = [on.select_expr.clone(), added].concat();
            let rows = LogicalPlanBuilder::from(Arc::clone(&on.input));
            let rows = rows.distinct_on(on.on_expr.clone(), shown, on.sort_expr.clone())?;
            return Ok(Some((order, rows.build()?)));
        }
        LogicalPlan::Filter(filter) => &filter.input,
        LogicalPlan::Limit(limit) => &limit.input,
        LogicalPlan::Projection(projection) => &projection.input,
        LogicalPlan::SubqueryAlias(alias) => &alias.input,
        _ => return Ok(None),
    };
    let Some((order, rows)) = expose(input, prefix)? else {
        return Ok(None);
    };
    let rows = LogicalPlanBuilder::from(rows);
    let added = order.iter().map(|by| by.expr.clone());
    let rows = match plan {
        LogicalPlan::Filter(filter) => rows.filter(filter.predicate.clone())?,
        LogicalPlan::Limit(limit) => LogicalPlanBuilder::from(LogicalPlan::Limit(Limit {
            input: Arc::new(rows.sort(order.clone())?.build()?),
            ..limit.clone()
        })),
        LogicalPlan::Projection(projection) => {
            rows.project(projection.expr.iter().cloned().chain(added))?
        }
        // Rename each column, because an alias would also qualify the added ones.
        _ => {
            let columns = input.schema().columns().into_iter();
            let renamed = columns
                .zip(plan.schema().columns())
                .map(|(column, name)| Expr::from(column).alias_qualified(name.relation, name.name));
            rows.project(renamed.chain(added))?
        }
    };
    Ok(Some((order, rows.build()?)))
}

/// Returns the same order in terms of new columns, and the expressions of these columns.
fn as_columns(order: &[SortExpr], prefix: &str) -> (Vec<SortExpr>, Vec<Expr>) {
    let parts = order.iter().enumerate().map(|(at, by)| {
        let name = format!("{prefix}.{at}");
        let column = Expr::from(Column::from_name(&name));
        (by.with_expr(column), by.expr.clone().alias(name))
    });
    parts.unzip()
}
