//! Converts the values that are written to a column.

use types::schema::Column;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::cast;
use crate::postgres::to_jsonb;

/// Same as [`cast::assign`], but also gives the values of a JSONB column the format of JSONB.
///
/// # Errors
/// Those of [`cast::assign`] and [`to_jsonb`].
pub fn assign(value: Value, column: &Column) -> Result<Value> {
    // PostgreSQL has the first state only for casts that a statement names.
    let value = cast::assign(value, column).map_err(|error| match error.state {
        SqlState::CannotCast => error.with_state(SqlState::TypeMismatch),
        _ => error,
    })?;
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
