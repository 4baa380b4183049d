//! Keeps the meaning of times in views. If the query of a view converts a text such as
//! `'2024-07-01'` to a DATETIME, the text is a time in UTC, whatever the time zone of the session
//! is.

use std::collections::BTreeMap;

use datafusion::common::Result;
use datafusion::common::metadata::FieldMetadata;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_functions::time_zone::{self, Entered, TimeZone};
use sql_functions::values::datetime;

use crate::plan_visitors::transform_expressions;

/// Metadata key that marks a text in the query of a view as a time in UTC.
const KEY: &str = "duet.utc";

/// Marks all dates and times without a zone among the texts in the plan of a view. Does nothing if
/// the time zone of the session is UTC.
///
/// # Errors
/// Returns no errors of its own.
pub fn marked(plan: LogicalPlan) -> Result<LogicalPlan> {
    match time_zone::is_utc() {
        true => Ok(plan),
        false => transform_expressions(plan, &|expr, _| expr.transform_up(mark)),
    }
}

fn mark(expr: Expr) -> Result<Transformed<Expr>> {
    let text = match &expr {
        Expr::Literal(value, None) => value.try_as_str().flatten(),
        _ => None,
    };
    if !text.is_some_and(|text| datetime::is_local(text) || datetime::time_tz::is_local(text)) {
        return Ok(Transformed::no(expr));
    }
    let mark = BTreeMap::from([(KEY.to_owned(), String::new())]);
    Ok(match expr {
        Expr::Literal(value, _) => {
            Transformed::yes(Expr::Literal(value, Some(FieldMetadata::new(mark))))
        }
        other => Transformed::no(other),
    })
}

/// Returns true for a marked text.
pub fn is_marked(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(_, Some(metadata)) => metadata.inner().contains_key(KEY),
        _ => false,
    }
}

/// Changes the time zone to UTC for the conversion of a marked text. Has no effect for other
/// expressions.
pub fn zone_of(expr: &Expr) -> Option<Entered> {
    is_marked(expr).then(|| TimeZone::UTC.enter())
}
