//! Lets a query use all columns of a table that it groups by the primary key, as in
//! `SELECT u.*, count(*) FROM u JOIN … GROUP BY u.id`.
//!
//! DataFusion adds such columns to the GROUP BY clause if it knows the primary key. It adds all
//! columns of the table, so the keys are exposed only after a query has failed without them. They
//! are then removed from the plan, so that the optimizer does not rely on them.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{
    Constraint, Constraints, DFSchema, FunctionalDependencies, Result, not_impl_err,
};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::planner::ContextProvider;
use datafusion::logical_expr::{LogicalPlan, TableScan};
use sqlparser::ast::Query;
use types::schema::Table;

use super::syntax::group_by;
use crate::plan_visitors::transform_plan;
use crate::tables::provider::StoredTable;

/// A planner's context whose tables can expose their primary keys to DataFusion.
pub trait KeyContext: ContextProvider {
    /// Sets whether the tables expose their primary keys.
    fn show_keys(&self, are_shown: bool);
}

/// Plans a query with the primary keys of its tables. `plan_of` returns DataFusion's plan.
///
/// # Errors
/// Those of `plan_of`. Also refuses a query that needs the keys and has grouping sets, because
/// DataFusion would add all other columns of the table to every set and so change the groups.
pub fn plan(
    mut query: Query,
    context: &impl KeyContext,
    plan_of: &dyn Fn(Query) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let has_sets = group_by::add_common_columns(&mut query);
    context.show_keys(true);
    let plan = plan_of(query);
    context.show_keys(false);
    match (plan?, has_sets) {
        (plan, false) => forget(plan),
        (_, true) => not_impl_err!(
            "columns that depend on a primary key, in a query with GROUPING SETS, ROLLUP or CUBE; \
             add the columns to GROUP BY"
        ),
    }
}

/// Returns the primary key of a table in DataFusion's form, or `None` if it has none.
pub fn of(table: &Table) -> Option<Constraints> {
    let place = |id| table.columns.iter().position(|column| column.id == id);
    let key = table.primary_key.iter().map(|id| place(*id));
    let key: Vec<usize> = key.collect::<Option<_>>()?;
    (!key.is_empty()).then(|| Constraints::new_unverified(vec![Constraint::PrimaryKey(key)]))
}

/// Removes the primary keys of all tables from a plan.
///
/// # Errors
/// Returns DataFusion's errors for an invalid plan.
fn forget(plan: LogicalPlan) -> Result<LogicalPlan> {
    let plan = transform_plan(plan, |node| match node {
        LogicalPlan::TableScan(scan) => without_key(scan).map(Transformed::yes),
        node => node.recompute_schema().map(Transformed::yes),
    })?;
    Ok(plan.data)
}

fn without_key(mut scan: TableScan) -> Result<LogicalPlan> {
    let provider = source_as_provider(&scan.source)?;
    if let Some(stored) = provider.downcast_ref::<StoredTable>() {
        scan.source = provider_as_source(Arc::new(stored.clone().with_constraints(None)));
        let schema = DFSchema::clone(&scan.projected_schema);
        let schema = schema.with_functional_dependencies(FunctionalDependencies::empty())?;
        scan.projected_schema = Arc::new(schema);
    }
    Ok(LogicalPlan::TableScan(scan))
}
