//! Hides the column with the number of the grouping set if a query calls `grouping`. DataFusion
//! removes the column when it replaces these calls, and then fails if an operator above passes on
//! all columns, as a window does.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder};

use crate::plan_visitors::transform_plan;

/// Adds a projection without the column above each aggregate that calls `grouping`.
pub fn hide(plan: LogicalPlan) -> Result<LogicalPlan> {
    const ID: &str = Aggregate::INTERNAL_GROUPING_ID;
    let has_id = |node: &LogicalPlan| node.schema().has_column_with_unqualified_name(ID);
    transform_plan(plan, |node| match &node {
        LogicalPlan::Aggregate(grouped) if grouped.aggr_expr.iter().any(is_grouping) => {
            let columns = grouped.schema.columns().into_iter();
            let columns = columns.filter(|column| column.name != ID).map(Expr::from);
            let shown = LogicalPlanBuilder::from(node).project(columns)?;
            shown.build().map(Transformed::yes)
        }
        LogicalPlan::Window(_) if has_id(&node) => node.recompute_schema().map(Transformed::yes),
        _ => Ok(Transformed::no(node)),
    })
    .data()
}

/// Gives the arguments of `grouping` the aliases that rewrites have given to the same expressions
/// in GROUP BY. DataFusion requires them to be equal.
pub fn match_arguments(plan: LogicalPlan) -> Result<LogicalPlan> {
    transform_plan(plan, |node| {
        let LogicalPlan::Aggregate(mut grouped) = node else {
            return Ok(Transformed::no(node));
        };
        let names = NamePreserver::new_for_projection();
        let mut is_changed = false;
        for call in grouped
            .aggr_expr
            .iter_mut()
            .filter(|call| is_grouping(call))
        {
            let groups = grouping_set_to_exprlist(&grouped.group_expr)?;
            let name = names.save(call);
            let mut plain = call.clone().unalias_nested().data;
            if let Expr::AggregateFunction(function) = &mut plain {
                for arg in &mut function.params.args {
                    let is_same = |group: &&&Expr| Expr::clone(group).unalias_nested().data == *arg;
                    if let Some(group) = groups.iter().find(is_same) {
                        *arg = Expr::clone(group);
                    }
                }
            }
            *call = name.restore(plain);
            is_changed = true;
        }
        Ok(Transformed::new_transformed(
            LogicalPlan::Aggregate(grouped),
            is_changed,
        ))
    })
    .data()
}

/// Returns true for a call of `grouping`.
fn is_grouping(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_grouping(&alias.expr),
        Expr::AggregateFunction(call) => call.func.name() == "grouping",
        _ => false,
    }
}

/// Removes the internal column from the `columns` of an aggregate if one of its `calls` is
/// `grouping`. DataFusion removes this column when it replaces such calls.
pub fn remove_column(columns: &mut Vec<Expr>, calls: &[Expr]) {
    if calls.iter().any(is_grouping) {
        let id = Aggregate::INTERNAL_GROUPING_ID;
        columns.retain(|column| !matches!(column, Expr::Column(column) if column.name == id));
    }
}
