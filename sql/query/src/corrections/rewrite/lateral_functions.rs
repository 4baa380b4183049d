//! Plans LATERAL joins with set-returning functions, which DataFusion cannot run. The module
//! `syntax::set_functions` has rewritten these functions as subqueries that unnest lists.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, NullHandling, Result, ScalarValue};
use datafusion::logical_expr::logical_plan::{Join, Projection, Subquery, SubqueryAlias, Unnest};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder};

use crate::plan_visitors::transform_plan;

/// Plans LATERAL joins with set-returning functions.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let planned = transform_plan(plan, |node| match &node {
        LogicalPlan::Join(join) => Ok(match joined(join)? {
            Some(rows) => Transformed::yes(rows),
            None => Transformed::no(node),
        }),
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(planned.data)
}

/// Plans `outer JOIN LATERAL function(outer.column)`. The plan calls the function for each outer
/// row, and unnests the resulting lists. Returns `None` for other joins, and for a LEFT JOIN with a
/// condition, which [`super::correlated`] plans like any other LATERAL subquery.
fn joined(join: &Join) -> Result<Option<LogicalPlan>> {
    let (alias, right) = match &*join.right {
        LogicalPlan::SubqueryAlias(SubqueryAlias { alias, input, .. }) => (Some(alias), &**input),
        right => (None, right),
    };
    let LogicalPlan::Subquery(Subquery { subquery, .. }) = right else {
        return Ok(None);
    };
    let LogicalPlan::Projection(Projection {
        expr: shown, input, ..
    }) = &**subquery
    else {
        return Ok(None);
    };
    let LogicalPlan::Unnest(Unnest {
        input,
        exec_columns,
        options,
        ..
    }) = &**input
    else {
        return Ok(None);
    };
    let LogicalPlan::Projection(Projection {
        expr: lists, input, ..
    }) = &**input
    else {
        return Ok(None);
    };
    if !matches!(&**input, LogicalPlan::EmptyRelation(_)) || !join.on.is_empty() {
        return Ok(None);
    }
    let is_left = match join.join_type {
        JoinType::Inner => false,
        JoinType::Left => true,
        _ => return Ok(None),
    };
    let filter = join.filter.as_ref().filter(|filter| !is_always(filter));
    if is_left && filter.is_some() {
        return Ok(None);
    }
    let outer = || join.left.schema().columns().into_iter().map(Expr::from);
    let lists = lists.iter().cloned();
    let lists: Result<Vec<Expr>> = lists
        .map(|list| outer_to_column(list, join.left.schema()))
        .collect();
    let mut options = options.clone();
    if is_left {
        options.null_handling = NullHandling::PreserveAndExpandEmpty;
    }
    let shown = shown.iter().map(|expr| {
        let name = expr.schema_name().to_string();
        expr.clone().unalias().alias_qualified(alias.cloned(), name)
    });
    let rows = LogicalPlanBuilder::from(Arc::clone(&join.left))
        .project(outer().chain(lists?))?
        .unnest_columns_with_options(exec_columns.clone(), options)?
        .project(outer().chain(shown))?;
    let rows = match filter {
        Some(filter) => rows.filter(filter.clone())?,
        None => rows,
    };
    rows.build().map(Some)
}

/// Returns true for the conditions `true` and `1 = 1`.
fn is_always(filter: &Expr) -> bool {
    match filter {
        Expr::Literal(value, _) => *value == ScalarValue::from(true),
        Expr::BinaryExpr(compared) => {
            let is_value = matches!(&*compared.left, Expr::Literal(of, _) if !of.is_null());
            is_value && *filter == Expr::eq(*compared.left.clone(), *compared.left.clone())
        }
        _ => false,
    }
}

/// Replaces references to columns of the outer query with the columns themselves, if they are in
/// the schema `beside`.
fn outer_to_column(expr: Expr, beside: &DFSchema) -> Result<Expr> {
    let inner = expr.transform_up(|expr| {
        Ok(match expr {
            Expr::OuterReferenceColumn(_, column) if beside.has_column(&column) => {
                Transformed::yes(Expr::Column(column))
            }
            expr => Transformed::no(expr),
        })
    })?;
    Ok(inner.data)
}
