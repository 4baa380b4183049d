//! Keeps the types of WITH queries correct where they are read.
//!
//! A rewrite can change the type of a column: the planner takes `price / 3` for a DECIMAL, but it
//! becomes a NUMERIC. Most WITH queries are copied to where they are used, but the scans of
//! materialized and recursive ones have their own list of columns. So the query is rewritten first,
//! and its scans get its new types before the operators that use them are rewritten.

use std::sync::Arc;

use datafusion::arrow::datatypes::{FieldRef, Schema};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, Result};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, MaterializedCte, MaterializedCtePlan, RecursiveQuery,
    TableScan,
};

use super::kept_types::as_field;
use crate::guards::work_tables::PreviousRound;
use crate::plan_visitors::{any_operator, transform_plan};

/// Rewrites a whole plan.
type Rewrite<'a> = &'a mut dyn FnMut(LogicalPlan) -> Result<LogicalPlan>;

/// Rewrites a materialized WITH query, and then the query that uses it.
pub fn materialized(mut with: MaterializedCte, rewrite: Rewrite<'_>) -> Result<LogicalPlan> {
    let body = rewrite(Arc::unwrap_or_clone(with.cte))?;
    let rest = Arc::unwrap_or_clone(with.continuation);
    let rest = transform_plan(rest, |node| match node {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(mut scan)) if scan.id == with.id => {
            scan.schema = Arc::clone(body.schema());
            let scan = MaterializedCtePlan::Scan(scan);
            Ok(Transformed::yes(LogicalPlan::MaterializedCte(scan)))
        }
        node => Ok(Transformed::no(node)),
    })?;
    (with.cte, with.continuation) = (Arc::new(body), Arc::new(rewrite(rest.data)?));
    Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(with)))
}

/// Rewrites the non-recursive term of a query, and then the recursive one.
pub fn recursive(mut query: RecursiveQuery, rewrite: Rewrite<'_>) -> Result<LogicalPlan> {
    let mut start = rewrite(Arc::unwrap_or_clone(query.static_term))?;
    let step = Arc::unwrap_or_clone(query.recursive_term);
    // The logical plan marks `(SELECT count(*) …)` as NOT NULL, but the physical one does not.
    if any_operator(&step, &|node| matches!(node, LogicalPlan::Subquery(_)))? {
        start = with_nullable_columns(start)?;
    }
    let step = transform_plan(step, |node| match node {
        LogicalPlan::TableScan(scan) => with_types(scan, &query.name, start.schema().fields()),
        node => Ok(Transformed::no(node)),
    })?;
    (query.static_term, query.recursive_term) = (Arc::new(start), Arc::new(rewrite(step.data)?));
    Ok(LogicalPlan::RecursiveQuery(query))
}

fn with_nullable_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    let columns = plan.schema().iter().map(|(table, field)| {
        let column = Expr::Column(Column::from((table, field)));
        let nullable = field.as_ref().clone().with_name("").with_nullable(true);
        as_field(column, nullable).alias_qualified(table.cloned(), field.name())
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

/// Gives a scan the types of `fields`, if it reads the recursive query `name`.
fn with_types(
    scan: TableScan,
    name: &str,
    fields: &[FieldRef],
) -> Result<Transformed<LogicalPlan>> {
    let provider = source_as_provider(&scan.source)?;
    let table = provider.downcast_ref::<PreviousRound>();
    let Some(table) = table.filter(|table| table.name == name) else {
        return Ok(Transformed::no(LogicalPlan::TableScan(scan)));
    };
    let fields = table.schema.fields().iter().zip(fields).map(|(old, new)| {
        let new = new.as_ref().clone();
        new.with_name(old.name()).with_nullable(true)
    });
    let schema = Schema::new_with_metadata(Vec::from_iter(fields), table.schema.metadata().clone());
    let table = provider_as_source(Arc::new(PreviousRound {
        name: name.to_owned(),
        schema: Arc::new(schema),
    }));
    let scan = LogicalPlanBuilder::scan(scan.table_name, table, None)?;
    scan.build().map(Transformed::yes)
}
