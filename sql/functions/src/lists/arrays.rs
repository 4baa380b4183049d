//! Converts arguments that are arrays of texts: `ARRAY['a', 'b']`, or PostgreSQL's literal
//! `'{a,b}'`.

use types::Result;
use types::value::Value;

use crate::errors::failed;
use crate::values::array_text::parse;

/// Returns the elements of an argument that is an array of texts.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if a literal does not have the syntax of an array.
pub fn texts(value: &Value) -> Result<Vec<Option<String>>> {
    match value {
        // `convert::to_values` returns lists as JSON.
        Value::Json(json) => serde_json::from_str(json)
            .map_err(|error| failed(format!("not an array of texts: {error}"))),
        Value::Text(literal) => parse(literal),
        // An array of JSON contains the texts of its values.
        Value::Array(values) => {
            let text = |value: &Value| match value {
                Value::Json(text) => Some(text.clone()),
                _ => None,
            };
            Ok(values.iter().map(text).collect())
        }
        _ => Ok(Vec::new()),
    }
}
