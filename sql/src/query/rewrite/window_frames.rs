//! Checks the distances in window frames such as `RANGE '1 day' PRECEDING`, and gives them the type
//! that fits the column by which the rows are sorted. DataFusion accepts negative, infinite and NaN
//! distances, and would return wrong frames.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result, ScalarValue, plan_err};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{WindowFrame, WindowFrameBound};
use types::value::{DataType, Value};

use crate::query::expr_types::ExprTypes;
use crate::query::postgres::{external, type_name};
use crate::query::values::{cast, convert};

/// Converts the distances of a frame whose rows are sorted by `order`.
///
/// # Errors
/// Returns an error for a distance that DataFusion would not apply correctly.
pub fn typed(frame: &mut WindowFrame, order: &[Sort], schema: &DFSchema) -> Result<()> {
    let sorted = order
        .first()
        .and_then(|term| term.expr.get_type(schema).ok());
    for bound in [&mut frame.start_bound, &mut frame.end_bound] {
        // In a frame with ROWS or GROUPS, the distance is a number already.
        if let WindowFrameBound::Preceding(distance) | WindowFrameBound::Following(distance) = bound
            && let Some(text) = distance.try_as_str().flatten()
        {
            *distance = converted(text, sorted.as_ref())?;
        }
    }
    Ok(())
}

/// Returns a distance for a column of type `sorted`. Numbers remain texts, which the planner
/// converts to the type of the column.
fn converted(text: &str, sorted: Option<&ArrowType>) -> Result<ScalarValue> {
    // The module `parse::frames` leaves the quotes around a string literal with a number.
    let literal = text
        .strip_prefix('\'')
        .and_then(|rest| rest.strip_suffix('\''));
    let distance = literal.unwrap_or(text).trim();
    let number: Option<f64> = distance.parse().ok();
    let Some(time @ (ArrowType::Timestamp(..) | ArrowType::Date32)) = sorted else {
        return match number {
            Some(number) if number.is_nan() || number < 0.0 => invalid(),
            Some(number) if number.is_infinite() => {
                plan_err!("not supported: an infinite distance in a window frame; use UNBOUNDED")
            }
            _ => Ok(ScalarValue::from(distance)),
        };
    };
    if number.is_some() && literal.is_none() {
        return plan_err!(
            "RANGE with offset PRECEDING/FOLLOWING is not supported for column type {} and offset \
             type numeric; use an interval",
            type_name(time)
        );
    }
    let interval = cast::cast(Value::Text(distance.to_owned()), DataType::Interval);
    match interval.map_err(external)? {
        Value::Interval(interval) if interval.length() < 0 => invalid(),
        interval => convert::to_scalar(DataType::Interval, &interval),
    }
}

fn invalid<T>() -> Result<T> {
    plan_err!("invalid preceding or following size in window function")
}
