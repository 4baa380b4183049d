//! Joins tables that do not fit into memory. DataFusion's hash join keeps one side in memory, while
//! its merge join reads two sorted sides, and sorts can write to disk.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use sql_functions::rule_named;

/// Replaces hash joins with merge joins. It must come before DataFusion's rule that adds the
/// required sorts.
#[derive(Debug)]
pub struct SortJoins;

/// Returns true if the plan contains a hash join.
pub fn has_hash_join(plan: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    plan.exists(|plan| Ok(plan.is::<HashJoinExec>()))
}

impl PhysicalOptimizerRule for SortJoins {
    rule_named!("SortJoins");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            let sorted = match plan.downcast_ref::<HashJoinExec>() {
                Some(join) => sorted(join)?,
                None => None,
            };
            Ok(match sorted {
                Some(sorted) => Transformed::yes(Arc::new(sorted)),
                None => Transformed::no(plan),
            })
        })
        .data()
    }
}

/// Returns a merge join with the same result, or None if a merge join cannot replace this join.
fn sorted(join: &HashJoinExec) -> Result<Option<SortMergeJoinExec>> {
    // Keep hash joins for NOT IN, because a merge join does not treat NULL in the same way.
    if join.null_aware {
        return Ok(None);
    }
    for (key, _) in join.on() {
        if key.data_type(&join.left().schema())?.is_nested() {
            return Ok(None);
        }
    }
    let sorted = SortMergeJoinExec::try_new(
        Arc::clone(join.left()),
        Arc::clone(join.right()),
        join.on().to_vec(),
        join.filter().cloned(),
        *join.join_type(),
        vec![SortOptions::default(); join.on().len()],
        join.null_equality(),
    )?;
    let projection = join.projection.as_ref().map(|columns| columns.to_vec());
    sorted.with_projection(projection).map(Some)
}
