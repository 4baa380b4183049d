//! Recognises LATERAL subqueries that use the tables before them only in a nested subquery, as in
//! `FROM t, LATERAL (SELECT EXISTS (SELECT … WHERE o.t_id = t.id)) x`. DataFusion would plan them
//! as if they had no LATERAL. It would then not find `t`, or use an outer table with the same name.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, Spans};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{LogicalPlan, Subquery};
use sqlparser::ast::TableFactor;

use super::correlated_checks::is_correlated;
use crate::plan_visitors::any_operator;

/// An extension of DataFusion's planner that marks a subquery as LATERAL if only its nested
/// subqueries have outer columns. It does not know whose columns these are, so [`unmark`] must
/// follow.
#[derive(Debug)]
pub struct MarkLateral;

impl RelationPlanner for MarkLateral {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        match &mut relation {
            // The planner has already made the columns of the earlier tables visible.
            TableFactor::Derived { lateral, .. } if *lateral => *lateral = false,
            _ => return Ok(RelationPlanning::Original(Box::new(relation))),
        }
        let mut plan = context.plan(relation)?;
        if plan.all_out_ref_exprs().is_empty()
            && any_operator(&plan, &LogicalPlan::contains_outer_reference)?
        {
            plan = with_mark(plan);
        }
        let planned = PlannedRelation::new(plan, None);
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}

/// Removes the marks from the inputs of an operator. The right side of a join keeps its mark if it
/// uses columns of the left side.
pub fn unmark(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        // The operator above the alias decides.
        LogicalPlan::SubqueryAlias(_) => Ok(Transformed::no(node)),
        LogicalPlan::Join(mut join)
            if is_marked(&join.right) && is_correlated(&join.right, join.left.schema())? =>
        {
            let left = without_mark(Arc::unwrap_or_clone(join.left))?;
            join.left = Arc::new(left.data);
            Ok(Transformed::new_transformed(
                LogicalPlan::Join(join),
                left.transformed,
            ))
        }
        node => node.map_children(without_mark),
    }
}

/// Returns true if a subquery within `plan` uses columns of `outer`.
pub fn has_nested_use(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    let mut is_found = false;
    plan.apply(|node| {
        node.apply_subqueries(|nested| {
            is_found |= is_correlated(nested, outer)?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(is_found)
}

fn is_marked(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::SubqueryAlias(alias) => is_marked(&alias.input),
        LogicalPlan::Subquery(lateral) => lateral.outer_ref_columns.is_empty(),
        _ => false,
    }
}

/// Marks the rows of a subquery in FROM. Its alias stays on top.
fn with_mark(plan: LogicalPlan) -> LogicalPlan {
    let marked = |subquery| {
        LogicalPlan::Subquery(Subquery {
            subquery,
            outer_ref_columns: Vec::new(),
            spans: Spans::new(),
        })
    };
    match plan {
        LogicalPlan::SubqueryAlias(mut alias) => {
            alias.input = Arc::new(marked(alias.input));
            LogicalPlan::SubqueryAlias(alias)
        }
        plan => marked(Arc::new(plan)),
    }
}

fn without_mark(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match plan {
        plan if !is_marked(&plan) => Ok(Transformed::no(plan)),
        LogicalPlan::Subquery(lateral) => {
            Ok(Transformed::yes(Arc::unwrap_or_clone(lateral.subquery)))
        }
        alias => alias.map_children(without_mark),
    }
}
