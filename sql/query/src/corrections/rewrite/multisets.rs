//! Implements EXCEPT ALL and INTERSECT ALL, whose results depend on how often a row occurs.
//!
//! DataFusion plans them as joins that only check whether a row occurs on the other side. This
//! module also numbers the copies of each row on both sides, and compares the numbers. If a row
//! occurs five times on the left side of EXCEPT ALL and three times on the right, the fourth and
//! fifth copy remain.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{NullEquality, Result};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    Distinct, Expr, ExprFunctionExt, Join, JoinType, LogicalPlan, LogicalPlanBuilder, Projection,
};

use crate::plan_visitors::transform_plan;

/// Names of the columns that number the copies of each row, on the left and right side of the set
/// operation.
const COPY: [&str; 2] = ["?copy left", "?copy right"];

/// Compares the numbers of copies in each EXCEPT ALL and INTERSECT ALL of `plan`.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let counted = transform_plan(plan, |node| match node {
        LogicalPlan::Join(join) if is_set_operation(&join) => {
            Ok(Transformed::yes(number_copies(join)?))
        }
        node => Ok(Transformed::no(node)),
    })?;
    Ok(counted.data)
}

/// Returns true if the join implements EXCEPT or INTERSECT. Before optimisation, no other join of
/// these types compares NULL with NULL.
pub fn is_set_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
}

/// Returns the SQL name of a set operation that the planner has turned into a join.
pub fn name(join: &Join) -> &'static str {
    match join.join_type {
        JoinType::LeftAnti => "EXCEPT",
        _ => "INTERSECT",
    }
}

/// Returns true for the projection that converts the numbers of the copies to BIGINT, and passes on
/// the other columns.
pub fn is_numbered(projection: &Projection) -> bool {
    let last = projection.schema.fields().last();
    last.is_some_and(|field| COPY.contains(&field.name().as_str()))
}

fn number_copies(join: Join) -> Result<LogicalPlan> {
    let columns = join.left.schema().columns();
    let others = join.right.schema().columns();
    let pairs = columns.iter().cloned().zip(others);
    let mut on: Vec<(Expr, Expr)> = pairs.map(|(l, r)| (l.into(), r.into())).collect();
    // Without ALL, the planner has removed the duplicates of the left side, so there are no copies
    // to number.
    let is_set = matches!(&*join.left, LogicalPlan::Distinct(Distinct::All(_)));
    let (mut left, mut right) = (join.left, join.right);
    if !is_set {
        left = add_copy_number(left, COPY[0])?;
        right = add_copy_number(right, COPY[1])?;
        on.push((last_column(&left), last_column(&right)));
    }
    let joined = Join::try_new(
        left,
        right,
        on,
        join.filter,
        join.join_type,
        join.join_constraint,
        join.null_equality,
        join.null_aware,
    )?;
    let joined = LogicalPlanBuilder::from(LogicalPlan::Join(joined));
    match is_set {
        true => joined.build(),
        false => joined.project(columns.into_iter().map(Expr::from))?.build(),
    }
}

/// Adds a column that numbers the copies of each row.
fn add_copy_number(plan: Arc<LogicalPlan>, name: &str) -> Result<Arc<LogicalPlan>> {
    let columns = plan.schema().columns().into_iter().map(Expr::from);
    let number = row_number().partition_by(columns.collect()).build()?;
    let plan = LogicalPlanBuilder::from(plan).window([number.alias(name)])?;
    Ok(Arc::new(plan.build()?))
}

fn last_column(plan: &LogicalPlan) -> Expr {
    let mut columns = plan.schema().columns();
    columns.pop().map_or_else(Expr::default, Expr::from)
}
