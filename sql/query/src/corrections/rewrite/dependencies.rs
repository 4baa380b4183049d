//! Hides functional dependencies from DataFusion's planner and optimizer.
//!
//! A functional dependency says that some columns determine others, as the keys of a GROUP BY
//! determine its aggregates. DataFusion uses them to drop columns from ORDER BY and GROUP BY, and
//! to drop DISTINCT and joins. But it derives false ones: if `k` is unique in one input of a join,
//! it concludes that `k` alone determines all columns after `GROUP BY k, b`.
//!
//! DataFusion derives them again whenever it rebuilds an operator. So they are removed before each
//! step that uses them. [`crate::corrections::grouped_keys`] handles those of primary keys.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, FunctionalDependencies, Result};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Distinct, LogicalPlan, MaterializedCtePlan};
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};
use sqlparser::ast::{Ident, TableAlias, TableFactor};

use super::logical_rules::Rule;
use crate::plan_visitors::{any_operator, transform_plan};

/// DataFusion's rules that use functional dependencies.
pub(super) const RULES_THAT_USE_THEM: [&str; 4] = [
    "eliminate_duplicated_expr",
    "eliminate_join",
    "optimize_projections",
    "replace_distinct_aggregate",
];

/// A temporary alias for a subquery. [`IndependentColumns`] asks DataFusion to plan the subquery,
/// and DataFusion then offers it to all extensions again. The alias tells the two calls apart, so
/// the second one does not ask again.
const SECOND_CALL: &str = "?second call";

/// Returns the rules to run in the place of `rule`, so that it sees no dependencies.
pub fn hide_from(rule: Rule) -> Vec<Rule> {
    match RULES_THAT_USE_THEM.contains(&rule.name()) {
        true => vec![Arc::new(RemoveDependencies), rule],
        false => vec![rule],
    }
}

/// Removes the dependencies between the columns that a plan returns. This is needed for subqueries
/// in FROM, because the planner adds all dependent columns to the GROUP BY of the enclosing query.
pub fn remove(plan: LogicalPlan) -> Result<LogicalPlan> {
    remove_from_result(plan).data()
}

fn remove_from_result(mut node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    if !has_dependencies(&node) {
        return Ok(Transformed::no(node));
    }
    let schema = match &mut node {
        LogicalPlan::Aggregate(aggregate) => &mut aggregate.schema,
        LogicalPlan::Distinct(Distinct::On(on)) => &mut on.schema,
        LogicalPlan::EmptyRelation(empty) => &mut empty.schema,
        LogicalPlan::Join(join) => &mut join.schema,
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) => &mut scan.schema,
        LogicalPlan::Projection(projection) => &mut projection.schema,
        LogicalPlan::RecursiveQuery(query) => &mut query.schema,
        LogicalPlan::SubqueryAlias(alias) => &mut alias.schema,
        LogicalPlan::TableScan(scan) => &mut scan.projected_schema,
        LogicalPlan::Union(union) => &mut union.schema,
        LogicalPlan::Unnest(unnest) => &mut unnest.schema,
        LogicalPlan::Window(window) => &mut window.schema,
        // Operators such as filters and sorts have the schema of their input.
        _ => return node.map_children(remove_from_result),
    };
    let none = FunctionalDependencies::empty();
    *schema = Arc::new(DFSchema::clone(schema).with_functional_dependencies(none)?);
    Ok(Transformed::yes(node))
}

fn has_dependencies(node: &LogicalPlan) -> bool {
    !node.schema().functional_dependencies().is_empty()
}

/// A rule that removes the dependencies from all operators.
#[derive(Debug)]
struct RemoveDependencies;

impl OptimizerRule for RemoveDependencies {
    fn name(&self) -> &str {
        "remove_dependencies"
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        // Most plans have none, and a search is cheaper than a transformation.
        match any_operator(&plan, &has_dependencies)? {
            true => transform_plan(plan, remove_from_result),
            false => Ok(Transformed::no(plan)),
        }
    }
}

/// An extension of DataFusion's planner that calls [`remove`] for subqueries in FROM and for
/// references to WITH queries. It must come before the extension that removes aliases.
#[derive(Debug)]
pub struct IndependentColumns;

impl RelationPlanner for IndependentColumns {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let planned = |plan, alias| {
            let planned = PlannedRelation::new(remove(plan)?, alias);
            Ok(RelationPlanning::Planned(Box::new(planned)))
        };
        match &mut relation {
            // A subquery with an alias also gets here, because the next extension removes the alias
            // and plans it again.
            TableFactor::Derived { alias, .. } if alias.is_none() => {
                *alias = Some(TableAlias {
                    explicit: true,
                    name: Ident::new(SECOND_CALL),
                    columns: Vec::new(),
                    at: None,
                });
                return planned(context.plan(relation)?, None);
            }
            TableFactor::Derived { alias, .. } => {
                alias.take_if(|alias| alias.name == Ident::new(SECOND_CALL));
            }
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            } => {
                let name = context.object_name_to_table_reference(name.clone())?;
                if let Some(plan) = context.get_cte(&name).filter(|plan| has_dependencies(plan)) {
                    return planned(plan.clone(), alias.clone());
                }
            }
            _ => {}
        }
        Ok(RelationPlanning::Original(Box::new(relation)))
    }
}
