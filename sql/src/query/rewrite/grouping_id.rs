//! Hides the column with the number of the grouping set if a query calls `grouping`. DataFusion
//! removes the column when it replaces these calls, and then fails if an operator above passes on
//! all columns, as a window does.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder};

use crate::visitors::transform_plan;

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

fn is_grouping(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_grouping(&alias.expr),
        Expr::AggregateFunction(call) => call.func.name() == "grouping",
        _ => false,
    }
}
