//! Rewrites the operators of a plan, and keeps the types of outer columns in subqueries correct.
//!
//! DataFusion stores the type of an outer column in each subquery that uses it. A rewrite can
//! change the type: the planner treats the 1 in `(SELECT 1 AS a)` as a BIGINT, but it becomes an
//! INT. Subqueries are therefore rewritten after the inputs of their operator, and LATERAL ones
//! after the other input of their join.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DFSchemaRef, ExprSchema, Result};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, MaterializedCtePlan};

use super::with_types;
use crate::plan_visitors::{is_lateral, subquery_of, transform_plan};

/// Replaces each operator of a plan with the result of `rewrite`. An operator is rewritten after
/// its inputs and after the subqueries in its expressions.
///
/// # Errors
/// Those of `rewrite`.
pub fn transform(
    plan: LogicalPlan,
    rewrite: &mut dyn FnMut(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<LogicalPlan> {
    let mut part = |part| transform(part, rewrite);
    let plan = match plan {
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(with)) => {
            with_types::materialized(with, &mut part)?
        }
        LogicalPlan::RecursiveQuery(query) => with_types::recursive(query, &mut part)?,
        plan => transform_parts(plan, &mut part)?,
    };
    Ok(rewrite(plan)?.data)
}

/// Calls `transform` for the inputs of an operator, and then for its subqueries.
fn transform_parts(
    plan: LogicalPlan,
    transform: &mut dyn FnMut(LogicalPlan) -> Result<LogicalPlan>,
) -> Result<LogicalPlan> {
    let mut first: Option<DFSchemaRef> = None;
    let plan = plan.map_children(|input| {
        let input = match &first {
            Some(left) if is_lateral(&input) => with_outer_types(input, left)?,
            _ => input,
        };
        let input = transform(input)?;
        first.get_or_insert_with(|| Arc::clone(input.schema()));
        Ok(Transformed::yes(input))
    })?;
    let mut plan = plan.data;
    if has_subquery(&plan)? {
        let schema = merge_schema(&plan.inputs());
        let rewritten = plan.map_subqueries(|subquery| {
            let subquery = with_outer_types(subquery, &schema)?;
            Ok(Transformed::yes(transform(subquery)?))
        })?;
        plan = rewritten.data;
    }
    Ok(plan)
}

fn has_subquery(node: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    node.apply_expressions(|expr| {
        found |= expr.exists(|part| Ok(subquery_of(part).is_some()))?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

/// Gives the outer columns in a subquery their types from `schema`. A nested subquery may mean a
/// column of the same name in a nearer query. Its type is corrected when that query is rewritten.
fn with_outer_types(subquery: LogicalPlan, schema: &DFSchema) -> Result<LogicalPlan> {
    let typed = |expr: Expr| {
        expr.transform(|part| match part {
            Expr::OuterReferenceColumn(given, column) => {
                let field = schema.field_from_column(&column);
                let field = field.map_or(given, Arc::clone);
                Ok(Transformed::yes(Expr::OuterReferenceColumn(field, column)))
            }
            part => Ok(Transformed::no(part)),
        })
    };
    let subquery = transform_plan(subquery, |node| match node {
        LogicalPlan::Subquery(mut subquery) => {
            let columns = subquery.outer_ref_columns.into_iter();
            let columns = columns.map(|column| Ok(typed(column)?.data));
            subquery.outer_ref_columns = columns.collect::<Result<_>>()?;
            Ok(Transformed::yes(LogicalPlan::Subquery(subquery)))
        }
        node => node.map_expressions(typed),
    })?;
    Ok(subquery.data)
}
