//! Computes subqueries as columns below the operator that uses them.
//!
//! - DataFusion does not run subqueries in DISTINCT ON.
//! - It cannot name the result of EXISTS if the subquery has no columns.
//! - It sorts the rows of the select list, which may lack columns that a subquery in ORDER BY uses.
//! - A correlated subquery becomes a join, which changes the order of the rows. If they come from
//!   an ORDER BY or from an array, they are numbered before the join and sorted again after it.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::Exists;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, LogicalPlan, LogicalPlanBuilder, Projection, Sort, lit,
};

use super::correlated_checks::{has_subquery, is_correlated, outer_columns};
use crate::plan_visitors::{subquery_of, transform_plan};

/// Name of the column with the numbers of the rows.
const POSITION: &str = "?position";

/// Rewrites the operators in `plan`. This must happen before [`super::correlated::plan`].
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_subquery(&plan)? {
        return Ok(plan);
    }
    let plan = transform_plan(plan, |node| {
        node.map_expressions(|expr| expr.transform_up(with_column))
    })?;
    let plan = transform_plan(plan.data, |node| match node {
        LogicalPlan::Sort(sort) => with_outer_columns(sort),
        node => Ok(Transformed::no(node)),
    })?;
    transform_plan(plan.data, |node| match node {
        LogicalPlan::Distinct(Distinct::On(on)) => distinct_on(on).map(Transformed::yes),
        LogicalPlan::Projection(shown) if loses_order(&shown.expr, &shown.input)? => {
            in_order(shown.input, shown.expr).map(Transformed::yes)
        }
        LogicalPlan::Aggregate(grouped)
            if loses_order(&grouped.aggr_expr, &grouped.input)? && needs_order(&grouped)? =>
        {
            aggregate(grouped).map(Transformed::yes)
        }
        node => Ok(Transformed::no(node)),
    })
    .data()
}

/// Gives the subquery of EXISTS a column if it has none.
fn with_column(expr: Expr) -> Result<Transformed<Expr>> {
    match expr {
        Expr::Exists(Exists { subquery, negated })
            if subquery.subquery.schema().fields().is_empty() =>
        {
            let rows = LogicalPlanBuilder::from(Arc::clone(&subquery.subquery));
            let rows = rows.project([lit(true)])?.build()?;
            let exists = Exists::new(subquery.with_plan(Arc::new(rows)), negated);
            Ok(Transformed::yes(Expr::Exists(exists)))
        }
        expr => Ok(Transformed::no(expr)),
    }
}

/// Adds the columns that the subqueries of an ORDER BY use to the select list below it, and removes
/// them after the sort.
fn with_outer_columns(mut sort: Sort) -> Result<Transformed<LogicalPlan>> {
    let input = Arc::clone(&sort.input);
    let LogicalPlan::Projection(shown) = &*input else {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    };
    let mut missing = BTreeSet::new();
    for by in &sort.expr {
        by.expr.apply(|part| {
            if let Some(subquery) = subquery_of(part) {
                missing.extend(outer_columns(subquery, shown.input.schema())?);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    missing.retain(|column| !shown.schema.has_column(column));
    if missing.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    let mut exprs = shown.expr.clone();
    exprs.extend(missing.into_iter().map(Expr::from));
    let wider = Projection::try_new(exprs, Arc::clone(&shown.input))?;
    sort.input = Arc::new(LogicalPlan::Projection(wider));
    let columns = shown.schema.columns().into_iter().map(Expr::from);
    let sorted = Projection::try_new(columns.collect(), Arc::new(LogicalPlan::Sort(sort)))?;
    Ok(Transformed::yes(LogicalPlan::Projection(sorted)))
}

fn distinct_on(mut on: DistinctOn) -> Result<LogicalPlan> {
    let mut moved = Moved::default();
    let order = on.sort_expr.iter_mut().flatten().map(|by| &mut by.expr);
    for expr in on.on_expr.iter_mut().chain(order) {
        *expr = moved.replace(std::mem::take(expr))?;
    }
    for expr in &mut on.select_expr {
        *expr = moved.replace_named(std::mem::take(expr))?;
    }
    if !moved.0.is_empty() {
        let columns = moved.columns(&on.input);
        let input = LogicalPlanBuilder::from(on.input).project(columns)?;
        on.input = Arc::new(input.build()?);
    }
    Ok(LogicalPlan::Distinct(Distinct::On(on)))
}

fn aggregate(grouped: Aggregate) -> Result<LogicalPlan> {
    let mut moved = Moved::default();
    let calls = grouped.aggr_expr.into_iter();
    let calls = calls.map(|call| moved.replace_named(call));
    let calls = calls.collect::<Result<_>>()?;
    let columns = moved.columns(&grouped.input);
    let input = Arc::new(in_order(grouped.input, columns)?);
    Aggregate::try_new(input, grouped.group_expr, calls).map(LogicalPlan::Aggregate)
}

/// Returns a plan that computes `exprs` for the rows of `input`, and keeps their order.
fn in_order(input: Arc<LogicalPlan>, mut exprs: Vec<Expr>) -> Result<LogicalPlan> {
    let position = || Expr::from(Column::from_name(POSITION));
    let width = exprs.len();
    exprs.push(position());
    let sorted = LogicalPlanBuilder::from(input)
        .window([row_number().alias(POSITION)])?
        .project(exprs)?
        .sort([position().sort(true, false)])?;
    let columns = sorted.schema().columns().into_iter().take(width);
    sorted.project(columns.map(Expr::from))?.build()
}

/// Returns true if the rows of `input` have an order, and `exprs` join a subquery to them.
fn loses_order(exprs: &[Expr], input: &LogicalPlan) -> Result<bool> {
    if !is_ordered(input) {
        return Ok(false);
    }
    any_part(exprs, &|part| match subquery_of(part) {
        Some(subquery) => is_correlated(subquery, input.schema()),
        None => Ok(false),
    })
}

fn is_ordered(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) | LogicalPlan::Unnest(_) => true,
        LogicalPlan::Filter(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Projection(_)
        | LogicalPlan::SubqueryAlias(_) => plan.inputs().into_iter().all(is_ordered),
        _ => false,
    }
}

/// Returns true if an aggregate function collects its values in the order of the rows.
fn needs_order(grouped: &Aggregate) -> Result<bool> {
    any_part(&grouped.aggr_expr, &|part| {
        Ok(matches!(part, Expr::AggregateFunction(call)
            if matches!(call.func.name(), "array_agg" | "string_agg")
                && call.params.order_by.is_empty()))
    })
}

fn any_part(exprs: &[Expr], is_wanted: &dyn Fn(&Expr) -> Result<bool>) -> Result<bool> {
    for expr in exprs {
        if expr.exists(is_wanted)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The expressions with subqueries that have been replaced by columns.
#[derive(Default)]
struct Moved(Vec<Expr>);

impl Moved {
    /// Replaces the subqueries in `expr`. Equal ones become the same column.
    fn replace(&mut self, expr: Expr) -> Result<Expr> {
        expr.transform_down(|part| {
            if subquery_of(&part).is_none() {
                return Ok(Transformed::no(part));
            }
            let known = self.0.iter().position(|known| *known == part);
            let at = known.unwrap_or_else(|| {
                self.0.push(part);
                self.0.len() - 1
            });
            let column = Expr::from(Column::from_name(name(at)));
            Ok(Transformed::new(column, true, TreeNodeRecursion::Jump))
        })
        .data()
    }

    /// Same as [`Moved::replace`], but keeps the name of the expression.
    fn replace_named(&mut self, expr: Expr) -> Result<Expr> {
        let name = NamePreserver::new_for_projection().save(&expr);
        Ok(name.restore(self.replace(expr)?))
    }

    /// Returns the columns of `input`, followed by the subqueries.
    fn columns(self, input: &LogicalPlan) -> Vec<Expr> {
        let columns = input.schema().columns().into_iter().map(Expr::from);
        let moved = self.0.into_iter().enumerate();
        let moved = moved.map(|(at, subquery)| subquery.alias(name(at)));
        columns.chain(moved).collect()
    }
}

fn name(at: usize) -> String {
    format!("?subquery {at}")
}
