//! Keeps DataFusion from counting the different values of a long `IN (…)` for its statistics. It
//! compares each value with all others, and cannot be cancelled meanwhile.

use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};

use crate::plan_visitors::transform_plan;

/// Maximum number of values that DataFusion may count.
const COUNTED_MAX: usize = 1_000;

/// Replaces such a list in the condition of a filter with `(a IN (…)) IS TRUE`.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let hidden = transform_plan(plan, |node| match node {
        LogicalPlan::Filter(_) => {
            node.map_expressions(|condition| condition.transform_down(|of| Ok(hide(of))))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(hidden.data)
}

/// NULL has the same effect as false only in the operands of the outermost AND.
fn hide(expr: Expr) -> Transformed<Expr> {
    match &expr {
        Expr::BinaryExpr(both) if both.op == Operator::And => Transformed::no(expr),
        Expr::InList(of) if of.list.len() > COUNTED_MAX => {
            Transformed::new(expr.is_true(), true, TreeNodeRecursion::Jump)
        }
        _ => Transformed::new(expr, false, TreeNodeRecursion::Jump),
    }
}
