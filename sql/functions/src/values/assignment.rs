//! Converts the values that are written to a column.

use types::Result;
use types::schema::Column;
use types::value::{DataType, Value};

use super::cast;
use crate::postgres::to_jsonb;

/// Same as [`cast::assign`], but also gives the values of a JSONB column the format of JSONB.
///
/// # Errors
/// Those of [`cast::assign`] and [`to_jsonb`].
pub fn assign(value: Value, column: &Column) -> Result<Value> {
    let value = cast::assign(value, column)?;
    match column.is_jsonb {
        true => normalized(value),
        false => Ok(value),
    }
}

/// Gives JSON, also in an array, the format of JSONB. Other values stay unchanged.
///
/// # Errors
/// Those of [`cast::cast`] and [`to_jsonb`].
pub fn normalized(value: Value) -> Result<Value> {
    match value {
        // The cast checks the size, because the text can become longer.
        Value::Json(text) => cast::cast(Value::Json(to_jsonb(&text)?), DataType::Json),
        Value::Array(elements) => {
            let elements = elements.into_iter().map(normalized);
            elements.collect::<Result<_>>().map(Value::Array)
        }
        other => Ok(other),
    }
}
