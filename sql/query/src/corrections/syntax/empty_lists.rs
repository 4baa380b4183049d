//! Removes the column that the parser gives a SELECT without columns; see [`NO_COLUMNS`].

use datafusion::common::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use sql_syntax::names::NO_COLUMNS;
use sql_syntax::numbered_names::shown;
use sqlparser::ast::{SelectItem, SetExpr};

/// Returns true if the query was written without columns.
pub fn is_empty(body: &SetExpr) -> bool {
    match body {
        SetExpr::Select(select) => matches!(
            select.projection.as_slice(),
            [SelectItem::ExprWithAlias { alias, .. }] if shown(&alias.value) == NO_COLUMNS
        ),
        SetExpr::Query(query) => is_empty(&query.body),
        SetExpr::SetOperation { left, .. } => is_empty(left),
        _ => false,
    }
}

/// Returns true if a set operation has columns on one side, but was written without them on the
/// other one. A side with `*` is not checked, because it may expand to no columns.
pub fn is_uneven(body: &SetExpr) -> bool {
    let SetExpr::SetOperation { left, right, .. } = body else {
        return false;
    };
    let has_wildcard = |side: &SetExpr| {
        matches!(side, SetExpr::Select(select)
            if matches!(select.projection.as_slice(), [SelectItem::Wildcard(_)]))
    };
    (is_empty(left) != is_empty(right) && !has_wildcard(left) && !has_wildcard(right))
        || is_uneven(left)
        || is_uneven(right)
}

/// Removes the column from the result of a query.
///
/// # Errors
/// Returns DataFusion's errors for an invalid plan.
pub fn remove(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut fields = plan.schema().fields().iter();
    if fields.all(|field| shown(field.name()) != NO_COLUMNS) {
        return Ok(plan);
    }
    let columns = plan.schema().columns().into_iter();
    let kept = columns.filter(|column| shown(&column.name) != NO_COLUMNS);
    LogicalPlanBuilder::from(plan)
        .project(kept.map(Expr::Column))?
        .build()
}
