//! Sorts rows before set-returning functions in the SELECT list expand them, as PostgreSQL does. So
//! `SELECT id, unnest(tags) FROM t ORDER BY id` returns the tags of each row in the order of the
//! array.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::logical_plan::{Projection, Sort, Unnest};
use datafusion::logical_expr::{Expr, LogicalPlan};

use crate::plan_visitors::{subquery_of, transform_plan};

/// Moves each sort below the set-returning functions, unless it sorts by their results.
///
/// # Errors
/// Returns DataFusion's errors for an invalid plan.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let planned = transform_plan(plan, |node| match &node {
        LogicalPlan::Sort(sort) => Ok(match sorted_first(sort)? {
            Some(sorted) => Transformed::yes(sorted),
            None => Transformed::no(node),
        }),
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(planned.data)
}

fn sorted_first(sort: &Sort) -> Result<Option<LogicalPlan>> {
    let LogicalPlan::Projection(shown) = &*sort.input else {
        return Ok(None);
    };
    let LogicalPlan::Unnest(expanded) = &*shown.input else {
        return Ok(None);
    };
    if sort.fetch.is_some() {
        return Ok(None);
    }
    let mut keys = Vec::with_capacity(sort.expr.len());
    for key in &sort.expr {
        match unexpanded(&key.expr, shown, expanded)? {
            Some(expr) => keys.push(key.with_expr(expr)),
            None => return Ok(None),
        }
    }
    let sorted = LogicalPlan::Sort(Sort {
        expr: keys,
        input: Arc::clone(&expanded.input),
        fetch: None,
    });
    let rows = shown.input.with_new_exprs(Vec::new(), vec![sorted])?;
    let shown = sort.input.with_new_exprs(shown.expr.clone(), vec![rows])?;
    Ok(Some(shown))
}

/// Returns a sort key over the rows that are not expanded yet. Returns `None` if it depends on the
/// results of the functions.
fn unexpanded(key: &Expr, shown: &Projection, expanded: &Unnest) -> Result<Option<Expr>> {
    if key.exists(|part| Ok(subquery_of(part).is_some()))? {
        return Ok(None);
    }
    let key = key.clone().transform_up(|part| {
        let at = match &part {
            Expr::Column(column) => shown.schema.maybe_index_of_column(column),
            _ => None,
        };
        Ok(match at {
            Some(at) => Transformed::yes(shown.expr[at].clone().unalias()),
            None => Transformed::no(part),
        })
    })?;
    let before = expanded.input.schema().columns();
    let is_expanded = |at: &usize| {
        let mut lists = expanded.list_type_columns.iter();
        lists.any(|(list, _)| list == at) || expanded.struct_type_columns.contains(at)
    };
    let mut depends = false;
    let key = key.data.transform_up(|part| {
        let at = match &part {
            Expr::Column(column) => expanded.schema.maybe_index_of_column(column),
            _ => return Ok(Transformed::no(part)),
        };
        let at = at.map(|at| expanded.dependency_indices[at]);
        Ok(match at.filter(|at| !is_expanded(at)) {
            Some(at) => Transformed::yes(Expr::Column(before[at].clone())),
            None => {
                depends = true;
                Transformed::no(part)
            }
        })
    })?;
    Ok((!depends).then_some(key.data))
}
