//! Evaluates the JSON that a statement about a job carries: results, payloads and signals.

use sql_catalog::work;
use sql_functions::values::cast;
use sql_syntax::statement::GivenValue;
use types::cell::to_text;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use crate::plan::context::Context;

/// Returns the text of a value, which must be JSON. NULL and a missing value are JSON's `null`.
pub(super) fn json_text(
    context: &Context<'_>,
    given: Option<&GivenValue>,
    (what, max_bytes): (&str, usize),
) -> types::Result<String> {
    let text = match given.map(|of| context.given_value(of)).transpose()? {
        None | Some(Value::Null) => return Ok("null".to_owned()),
        Some(Value::Text(text) | Value::Json(text)) => text,
        Some(other) => to_text(&other),
    };
    let bytes = text.len();
    if bytes > max_bytes {
        let message = format!(
            "the {what} has {bytes} bytes, and the limit is {max_bytes}; store large data in a \
             table"
        );
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    work::step_over(bytes)?;
    match cast(Value::Text(text), DataType::Json) {
        Ok(Value::Json(text)) => Ok(text),
        _ => Err(SqlState::InvalidText.mismatch(format!(
            "the {what} is not valid JSON; a string needs double quotes, as in '\"yes\"'"
        ))),
    }
}
