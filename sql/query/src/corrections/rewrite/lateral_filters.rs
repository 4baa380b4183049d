//! Applies the conditions of WHERE before a LATERAL join if they use only its left side.
//!
//! PostgreSQL does this too, and queries rely on it: `FROM t, jsonb_array_elements(t.doc) WHERE
//! jsonb_typeof(t.doc) = 'array'` must not call the function for other rows. DataFusion's optimizer
//! would move the conditions too late, when [`super::correlated`] has already copied the left side.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, JoinType, LogicalPlan};

use super::correlated_checks::outer_columns;
use crate::plan_visitors::{is_lateral, is_volatile, subquery_of, transform_plan};

/// A condition of WHERE, with the columns that it and its subqueries use.
struct Condition {
    expr: Expr,
    /// `None` if the condition must stay where it is.
    columns: Option<Vec<Column>>,
}

/// Moves the conditions in all queries of the plan.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    transform_plan(plan, |node| match node {
        LogicalPlan::Filter(filter) if has_lateral(&filter.input) => {
            let conditions = split_conjunction_owned(filter.predicate).into_iter();
            let conditions = conditions.map(|expr| Condition::new(expr, filter.input.schema()));
            let conditions = conditions.collect::<Result<_>>()?;
            Ok(Transformed::yes(filtered(filter.input, conditions)))
        }
        node => Ok(Transformed::no(node)),
    })
    .data()
}

/// Returns true for joins of which one is LATERAL, and which keep the rows of their left side as
/// they are. Only the left sides are searched.
fn has_lateral(from: &LogicalPlan) -> bool {
    matches!(from, LogicalPlan::Join(join)
        if matches!(join.join_type, JoinType::Inner | JoinType::Left)
            && (is_lateral(&join.right) || has_lateral(&join.left)))
}

/// Applies each condition to `from` as early as possible.
fn filtered(from: Arc<LogicalPlan>, mut conditions: Vec<Condition>) -> LogicalPlan {
    let has_lateral = has_lateral(&from);
    let mut from = Arc::unwrap_or_clone(from);
    if has_lateral && let LogicalPlan::Join(join) = &mut from {
        let early = conditions.extract_if(.., |of| of.uses_only(join.left.schema()));
        let early = early.collect();
        join.left = Arc::new(filtered(Arc::clone(&join.left), early));
    }
    match conjunction(conditions.into_iter().map(|condition| condition.expr)) {
        Some(condition) => LogicalPlan::Filter(Filter::new(condition, Arc::new(from))),
        None => from,
    }
}

impl Condition {
    fn new(expr: Expr, from: &DFSchema) -> Result<Condition> {
        let mut columns: Vec<Column> = expr.column_refs().into_iter().cloned().collect();
        // DataFusion expects the conditions on an enclosing query at the top of a subquery.
        let mut must_stay = expr.is_volatile() || expr.contains_outer();
        expr.apply(|part| {
            if let Some(subquery) = subquery_of(part) {
                columns.extend(outer_columns(subquery, from)?);
                must_stay |= is_volatile(subquery)?;
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let columns = (!must_stay).then_some(columns);
        Ok(Condition { expr, columns })
    }

    fn uses_only(&self, schema: &DFSchema) -> bool {
        let columns = self.columns.as_ref();
        columns.is_some_and(|all| all.iter().all(|column| schema.has_column(column)))
    }
}
