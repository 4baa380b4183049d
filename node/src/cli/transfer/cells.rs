//! Converts cells from JSON to the text that CSV files and parameters contain.

use api::Param;
use api::results::{DataType, SchemaField};
use pgwire::api::Type;
use types::limits::ARRAY_DIMENSIONS_MAX;
use types::value::Value;

use crate::cli::output::hex;

/// The elements of an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Elements {
    /// BYTES, whose JSON is an array of numbers.
    Bytes,
    /// Values of any other type.
    Other,
}

impl Elements {
    /// Returns the elements of a column with arrays, and `None` for other columns.
    pub fn of(column: &SchemaField) -> Option<Elements> {
        let has_bytes = column.pg_type == Some(Type::BYTEA_ARRAY.oid());
        match column.data_type {
            DataType::Array if has_bytes => Some(Elements::Bytes),
            DataType::Array => Some(Elements::Other),
            _ => None,
        }
    }
}

/// Returns a cell as text. None for null. `array` has the elements if the column contains arrays,
/// because in JSON an array of numbers looks like BYTES.
pub fn cell_text(json: &str, array: Option<Elements>) -> Option<String> {
    let text = match (json.as_bytes().first(), array) {
        (Some(b'n'), _) => return None,
        (Some(b'"'), _) => serde_json::from_str(json).ok(),
        (Some(b'['), Some(of)) => array_text(json, of),
        (Some(b'['), None) => bytes_text(json),
        _ => None,
    };
    Some(text.unwrap_or_else(|| json.to_owned()))
}

/// Returns the bytes in the JSON of a BYTES cell as text.
pub fn bytes_text(json: &str) -> Option<String> {
    let bytes: Vec<u8> = serde_json::from_str(json).ok()?;
    Some(hex(&bytes))
}

/// Returns the JSON of an array as a literal, such as `{1,2}`.
fn array_text(json: &str, of: Elements) -> Option<String> {
    converted_array(json, of, &mut |element| cell_text(element.json(), None))
}

/// Returns the text of an element, or `None` for NULL.
type Convert<'a> = dyn FnMut(&Param) -> Option<String> + 'a;

/// Same as [`array_text`], with the texts that `convert` returns for the elements.
pub fn converted_array(json: &str, of: Elements, convert: &mut Convert<'_>) -> Option<String> {
    sql::values::array_text::to_text(&elements(json, of, 1, convert)?).ok()
}

/// Returns the elements of an array as texts, NULLs and arrays. `dimension` is 1 for the outermost
/// array, 2 for its elements, and so on.
fn elements(
    json: &str,
    of: Elements,
    dimension: usize,
    convert: &mut Convert<'_>,
) -> Option<Vec<Value>> {
    if dimension > ARRAY_DIMENSIONS_MAX {
        return None;
    }
    let all: Vec<Param> = serde_json::from_str(json).ok()?;
    let values = all.iter().map(|element| {
        let json = element.json();
        let is_array = json.strip_prefix('[').is_some_and(|rest| match of {
            Elements::Bytes => rest.trim_start().starts_with(['[', 'n']),
            Elements::Other => true,
        });
        match is_array {
            true => elements(json, of, dimension + 1, convert).map(Value::Array),
            false => Some(convert(element).map_or(Value::Null, Value::Text)),
        }
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_become_text() {
        assert_eq!(bytes_text("[0, 255]").unwrap(), "\\x00ff");
        assert_eq!(bytes_text("[256]"), None);
    }

    #[test]
    fn arrays_become_literals() {
        use Elements::{Bytes, Other};
        for (json, of, literal) in [
            ("[1, null, -2.50]", Other, "{1,NULL,-2.50}"),
            (r#"["a b", "null", ""]"#, Other, r#"{"a b","null",""}"#),
            ("[[0, 255]]", Other, "{{0,255}}"),
            ("[[0, 255]]", Bytes, r#"{"\\x00ff"}"#),
            ("[[[0, 255], null]]", Bytes, r#"{{"\\x00ff",NULL}}"#),
            ("[]", Other, "{}"),
        ] {
            assert_eq!(cell_text(json, Some(of)).unwrap(), literal);
        }
        assert_eq!(cell_text("[1, 2]", None).unwrap(), "\\x0102");
        assert_eq!(cell_text("null", Some(Other)), None);
        assert_eq!(cell_text(r#""x\n""#, None).unwrap(), "x\n");
    }
}
