//! Converts values to text and to JSON, in PostgreSQL's format.

use types::Result;
use types::cell::{push_json_string, to_text};
use types::value::{DataType, Value};

use crate::values::cast;

/// Appends the name of a member and a colon.
pub fn push_name(out: &mut String, name: &str) {
    push_json_string(out, name);
    out.push(':');
}

/// Appends a value as `to_json` converts it.
///
/// # Errors
/// The errors of [`plain`].
pub fn push(out: &mut String, value: &Value) -> Result<()> {
    match value {
        Value::Null => out.push_str("null"),
        Value::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Json(json) | Value::File(json) => out.push_str(json.trim()),
        Value::Timestamp(_) => push_json_string(out, &plain(value)?.replacen(' ', "T", 1)),
        Value::DateTime(_) => {
            let mut text = plain(value)?.replacen(' ', "T", 1);
            // In JSON, the offset from UTC is `+00:00`, and in other texts `+00`.
            let time = text.find('T').unwrap_or(text.len());
            let offset = text[time..].find(['+', '-']);
            if let Some(minutes) = offset.map(|offset| time + offset + "+00".len())
                && !text[minutes..].starts_with(':')
            {
                text.insert_str(minutes, ":00");
            }
            push_json_string(out, &text);
        }
        Value::Float(number) if !number.is_finite() => push_json_string(out, &plain(value)?),
        Value::Double(number) if !number.is_finite() => push_json_string(out, &plain(value)?),
        Value::Numeric(number) if !number.is_finite() => push_json_string(out, number.as_str()),
        Value::SmallInt(_)
        | Value::Int(_)
        | Value::BigInt(_)
        | Value::Float(_)
        | Value::Double(_)
        | Value::Decimal { .. }
        | Value::Numeric(_) => out.push_str(&plain(value)?),
        Value::Text(text) => push_json_string(out, text),
        Value::Enum(label) => push_json_string(out, &label.label),
        Value::Array(elements) => {
            out.push('[');
            for (at, element) in elements.iter().enumerate() {
                if at > 0 {
                    out.push(',');
                }
                push(out, element)?;
            }
            out.push(']');
        }
        _ => push_json_string(out, &plain(value)?),
    }
    Ok(())
}

/// Converts a value to text, as a cast to TEXT does. A value whose type is in [`types::opaque`]
/// gets the text that clients see instead. NULL becomes an empty text.
///
/// # Errors
/// Returns no errors for values that a column can store.
pub fn plain(value: &Value) -> Result<String> {
    Ok(match value {
        Value::Text(text) | Value::Json(text) | Value::File(text) => text.clone(),
        Value::Bytes(_) => format!("\\x{}", to_text(value)),
        Value::Opaque(value) => value.to_string(),
        other => match cast::cast(other.clone(), DataType::Text)? {
            Value::Text(text) => text,
            _ => String::new(),
        },
    })
}
