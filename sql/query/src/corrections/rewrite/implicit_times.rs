//! Corrects the conversions between times that DataFusion adds. They keep the number of
//! microseconds, which is wrong if the time zone of the session is not UTC.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::type_name;
use sql_functions::refuse;
use sql_functions::time_zone;
use sql_functions::values::convert;
use types::value::DataType;

use super::conversion;
use crate::plan_visitors::transform_expressions;

/// Corrects all expressions of a plan to which DataFusion has added its conversions.
///
/// # Errors
/// The errors of [`expr`].
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    match time_zone::is_utc() {
        true => Ok(plan),
        false => transform_expressions(plan, &corrected),
    }
}

/// Same as [`plan`], for one expression over the columns of `schema`.
///
/// # Errors
/// Returns an error for a conversion from a DATETIME to another type.
pub fn expr(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    match time_zone::is_utc() {
        true => Ok(expr),
        false => Ok(corrected(expr, schema)?.data),
    }
}

fn corrected(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    expr.transform_up(|expr| match expr {
        Expr::Cast(cast) => cast_in_zone(cast, schema),
        other => Ok(Transformed::no(other)),
    })
}

fn cast_in_zone(cast: Cast, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let to = cast.field.data_type();
    // The planner reports what is wrong with an invalid expression.
    let given = cast.expr.get_type(schema).unwrap_or(ArrowType::Null);
    let has_zone = convert::is_instant(&given) != convert::is_instant(to);
    if !has_zone || !is_time_or_text(&given) || !is_time_or_text(to) {
        return Ok(Transformed::no(Expr::Cast(cast)));
    }
    if *to == convert::arrow_type(DataType::DateTime) {
        let converted = conversion::to_type(*cast.expr, DataType::DateTime);
        return Ok(Transformed::yes(converted));
    }
    refuse!(
        Unsupported,
        "not supported: an implicit conversion from {} to {}, while the time zone is {}; write a \
         cast",
        type_name(&given),
        type_name(to),
        time_zone::name()
    )
}

fn is_time_or_text(of: &ArrowType) -> bool {
    of.is_string()
        || matches!(
            of,
            ArrowType::Timestamp(..) | ArrowType::Date32 | ArrowType::Time64(_)
        )
}
