//! Computes the correlated subqueries in the select list of a query after its LIMIT, as PostgreSQL
//! does.
//!
//! DataFusion computes the select list for all rows and sorts them afterwards. A query for the
//! newest row of a conversation would then collect the messages of every older row too.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::expr::Sort as SortExpr;
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, Projection, Sort};

use super::correlated_checks::is_correlated;
use super::shared_rows;
use crate::plan_visitors::subquery_of;

/// The id of the shared rows. Those of [`super::correlated`] start at 1.
const SHARED_ID: usize = 0;

/// Moves the select list of the outermost query above its LIMIT, if it has a correlated subquery
/// and the query sorts only by columns. This must happen before [`super::subquery_columns::plan`].
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Limit(limit) = &plan else {
        return Ok(plan);
    };
    // A second select list removes the columns that only ORDER BY needs.
    let (outer, sorted) = match &*limit.input {
        LogicalPlan::Projection(outer) => (Some(outer), &*outer.input),
        sorted => (None, sorted),
    };
    let LogicalPlan::Sort(sort) = sorted else {
        return Ok(plan);
    };
    let LogicalPlan::Projection(shown) = &*sort.input else {
        return Ok(plan);
    };
    let order = sort.expr.iter().map(|by| by_input_column(by, shown));
    let Some(order) = order.collect() else {
        return Ok(plan);
    };
    if limit.fetch.is_none() || !has_correlated_subquery(shown)? {
        return Ok(plan);
    }
    let sorted = LogicalPlan::Sort(Sort {
        expr: order,
        input: Arc::clone(&shown.input),
        fetch: sort.fetch,
    });
    let limited = LogicalPlan::Limit(Limit {
        input: Arc::new(sorted),
        ..limit.clone()
    });
    // The subqueries read these rows again, and a second sort could decide ties differently.
    let limited = Arc::new(shared_rows::mark(limited, SHARED_ID));
    let mut rows = Projection::try_new(shown.expr.clone(), limited)?;
    if let Some(outer) = outer {
        rows = Projection::try_new(outer.expr.clone(), Arc::new(LogicalPlan::Projection(rows)))?;
    }
    Ok(shared_rows::scope(LogicalPlan::Projection(rows), SHARED_ID))
}

/// Returns a key of ORDER BY in terms of the input of the select list, if it is a column there.
fn by_input_column(by: &SortExpr, shown: &Projection) -> Option<SortExpr> {
    let at = shown.schema.maybe_index_of_column(by.expr.try_as_col()?)?;
    let source = shown.expr[at].clone().unalias();
    matches!(source, Expr::Column(_)).then(|| by.with_expr(source))
}

fn has_correlated_subquery(shown: &Projection) -> Result<bool> {
    let is_wanted = |part: &Expr| match subquery_of(part) {
        Some(subquery) => is_correlated(subquery, shown.input.schema()),
        None => Ok(false),
    };
    let mut exprs = shown.expr.iter();
    exprs.try_fold(false, |found, expr| Ok(found || expr.exists(is_wanted)?))
}
