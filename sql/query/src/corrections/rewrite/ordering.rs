//! Makes physical plans return rows in the order that the query asks for.
//!
//! DataFusion omits a sort if its input is already sorted, or if nothing above requires the order.
//! It does so in two cases where the sort is needed:
//! - DataFusion assumes that the rows of a hash join are sorted by the order of the probe side, and
//!   then by that of the build side. In fact, the order of the build side starts again with each
//!   row of the probe side.
//! - DataFusion removes the ORDER BY of a subquery. PostgreSQL keeps it, so that a `LIMIT` above
//!   returns the first rows and `array_agg` collects the values in order.
//!
//! Groups that are sorted by their unique keys are also sorted by any further columns, so
//! DataFusion omits that sort too. But after a projection it takes other columns for the unique
//! ones, or loses track of them and rejects its own plan. [`HideUniqueKeys`] keeps the sort.
//!
//! DataFusion also rejects its plan for a sorted UNION whose inputs have equal columns, because it
//! sorts them by only one of these. [`HideEqualColumns`] keeps that sort.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Constraints, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{Distribution, EquivalenceProperties};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::{HashJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
};
use sql_functions::operator_without_expressions;
use sql_functions::rule_named;

use super::projections::{REPLACED_RULE, SelectColumnsEarly};
use super::volatile::SequencesByRow;
use crate::guards::recursion::BoundRecursion;
use crate::tables::join_lookups::MergeJoinedPartitions;

/// DataFusion's rule that adds the required sorts and removes all others.
const SORTING_RULE: &str = "EnsureRequirements";

/// Returns DataFusion's rules for physical plans, together with ours.
pub fn rules() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    let mut rules = PhysicalOptimizer::new().rules;
    for rule in rules.iter_mut().filter(|rule| rule.name() == REPLACED_RULE) {
        *rule = Arc::new(SelectColumnsEarly);
    }
    let sorting = rules.iter().position(|rule| rule.name() == SORTING_RULE);
    rules.insert(sorting.unwrap_or(0), Arc::new(HideBuildOrder));
    rules.insert(sorting.unwrap_or(0), Arc::new(HideUniqueKeys));
    rules.insert(sorting.unwrap_or(0), Arc::new(HideEqualColumns));
    rules.insert(sorting.unwrap_or(0), Arc::new(MergeJoinedPartitions));
    rules.insert(0, Arc::new(KeepSorts));
    rules.insert(0, Arc::new(SequencesByRow));
    rules.insert(0, Arc::new(BoundRecursion));
    rules
}

/// Marks the order of each ORDER BY as required, so that DataFusion keeps the sort.
#[derive(Debug)]
struct KeepSorts;

impl PhysicalOptimizerRule for KeepSorts {
    rule_named!("KeepSorts");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            let Some(sort) = plan.downcast_ref::<SortExec>() else {
                return Ok(Transformed::no(plan));
            };
            let (order, fetch) = (sort.expr().clone(), sort.fetch());
            // DataFusion removes these nodes once it has decided which sorts to keep.
            Ok(Transformed::yes(Arc::new(OutputRequirementExec::new(
                plan,
                Some(order.into()),
                Distribution::SinglePartition,
                fetch,
            ))))
        })
        .data()
    }
}

/// Hides the order of a join's input if the join does not preserve it. DataFusion then does not
/// assume that the joined rows have this order.
#[derive(Debug)]
struct HideBuildOrder;

impl PhysicalOptimizerRule for HideBuildOrder {
    rule_named!("HideBuildOrder");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            if !plan.is::<HashJoinExec>() && !plan.is::<SortMergeJoinExec>() {
                return Ok(Transformed::no(plan));
            }
            let is_kept = plan.maintains_input_order();
            let is_misleading = |(child, is_kept): (&Arc<dyn ExecutionPlan>, &bool)| {
                !is_kept && may_be_sorted(child)
            };
            if !plan.children().into_iter().zip(&is_kept).any(is_misleading) {
                return Ok(Transformed::no(plan));
            }
            let children = plan.children().into_iter().zip(&is_kept);
            let children = children
                .map(|(child, is_kept)| match is_misleading((child, is_kept)) {
                    true => Arc::new(HideProperty::new(Arc::clone(child), Property::Order)),
                    false => Arc::clone(child),
                })
                .collect();
            let plan = replace_children_if_necessary(plan, children)?;
            Ok(Transformed::yes(plan))
        })
        .data()
    }
}

/// Returns true if the rows are sorted, or may be so once DataFusion has added the sorts that
/// operators such as windows need.
fn may_be_sorted(rows: &Arc<dyn ExecutionPlan>) -> bool {
    let needs_sort = |operator: &Arc<dyn ExecutionPlan>| {
        let orders = operator.required_input_ordering();
        Ok(orders.iter().any(Option::is_some))
    };
    // The closure never fails.
    rows.output_ordering().is_some() || rows.exists(needs_sort).unwrap_or(true)
}

/// Hides that the keys of groups are unique, so that DataFusion keeps a sort by the keys and
/// further columns.
#[derive(Debug)]
struct HideUniqueKeys;

impl PhysicalOptimizerRule for HideUniqueKeys {
    rule_named!("HideUniqueKeys");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            if plan.equivalence_properties().constraints().is_empty() {
                return Ok(Transformed::no(plan));
            }
            let hiding = HideProperty::new(plan, Property::UniqueKeys);
            Ok(Transformed::yes(Arc::new(hiding)))
        })
        .data()
    }
}

/// Hides the order and the equalities of each input of a UNION that has two equal columns.
#[derive(Debug)]
struct HideEqualColumns;

impl PhysicalOptimizerRule for HideEqualColumns {
    rule_named!("HideEqualColumns");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let has_equal_columns = |rows: &Arc<dyn ExecutionPlan>| {
            let mut classes = rows.equivalence_properties().eq_group().iter();
            classes.any(|class| class.iter().filter(|of| of.is::<Column>()).count() > 1)
        };
        plan.transform_up(|plan| {
            if !plan.is::<UnionExec>() || !plan.children().into_iter().any(has_equal_columns) {
                return Ok(Transformed::no(plan));
            }
            let children = plan.children().into_iter();
            let children = children.map(|child| match has_equal_columns(child) {
                true => Arc::new(HideProperty::new(Arc::clone(child), Property::Order)),
                false => Arc::clone(child),
            });
            let children = children.collect();
            replace_children_if_necessary(plan, children).map(Transformed::yes)
        })
        .data()
    }
}

/// A property of the input that [`HideProperty`] hides from the optimizer.
#[derive(Clone, Copy, Debug)]
enum Property {
    Order,
    UniqueKeys,
}

/// An operator that returns the rows of its input, but does not declare one of their properties.
#[derive(Debug)]
struct HideProperty {
    input: Arc<dyn ExecutionPlan>,
    hidden: Property,
    properties: Arc<PlanProperties>,
}

impl HideProperty {
    fn new(input: Arc<dyn ExecutionPlan>, hidden: Property) -> HideProperty {
        let declared = match hidden {
            Property::Order => EquivalenceProperties::new(input.schema()),
            Property::UniqueKeys => {
                let all = input.equivalence_properties().clone();
                all.with_constraints(Constraints::default())
            }
        };
        let properties = PlanProperties::new(
            declared,
            input.output_partitioning().clone(),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        HideProperty {
            input,
            hidden,
            properties: Arc::new(properties),
        }
    }
}

impl DisplayAs for HideProperty {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for HideProperty {
    operator_without_expressions!(input);

    fn name(&self) -> &str {
        match self.hidden {
            Property::Order => "Unordered",
            Property::UniqueKeys => "NotUnique",
        }
    }

    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(Arc::new(HideProperty::new(
            children.swap_remove(0),
            self.hidden,
        )))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If an upgrade of DataFusion renamed a rule, ours would be missing or in the wrong place.
    #[test]
    fn the_rules_that_are_found_by_name_exist() {
        let rules = PhysicalOptimizer::new().rules;
        for name in [REPLACED_RULE, SORTING_RULE] {
            assert!(rules.iter().any(|rule| rule.name() == name), "{name}");
        }
    }
}
