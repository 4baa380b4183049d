//! Moves the selection of columns towards the tables in a physical plan, so that joins, filters and
//! sorts copy only the columns that are needed.
//!
//! This replaces DataFusion's rule, which has two faults:
//! - It also moves calculations, so that they see rows that a filter or a LIMIT would have removed.
//!   `SELECT b, a / b + c FROM t WHERE b <> 0` then fails with a division by zero.
//! - It ignores that a filter can already omit columns, and then takes the wrong ones.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, remove_unnecessary_projections};
use sql_functions::rule_named;

/// The name of the rule of DataFusion that [`SelectColumnsEarly`] replaces.
pub const REPLACED_RULE: &str = "ProjectionPushdown";

/// The rule that moves the selection of columns.
#[derive(Debug)]
pub struct SelectColumnsEarly;

impl PhysicalOptimizerRule for SelectColumnsEarly {
    rule_named!("SelectColumnsEarly");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_down(|plan| match plan.downcast_ref().is_some_and(can_move) {
            true => remove_unnecessary_projections(plan),
            false => Ok(Transformed::no(plan)),
        })
        .data()
    }
}

fn can_move(projection: &ProjectionExec) -> bool {
    let filter = projection.input().downcast_ref::<FilterExec>();
    let mut columns = projection.expr().iter();
    columns.all(|column| column.expr.is::<Column>())
        && filter.is_none_or(|filter| filter.projection().is_none())
}
