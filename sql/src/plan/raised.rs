//! The messages of RAISE, in DO and in triggers.

use sql_functions::values::cast::cast;
use types::cell::to_text;
use types::value::{DataType, Value};

use crate::limits::RAISE_MAX_BYTES;

/// Returns the message of RAISE, of at most [`RAISE_MAX_BYTES`]. A `%` without a value stays.
pub(super) fn message(format: &str, values: Vec<Value>) -> String {
    let (mut letters, mut values) = (format.chars().peekable(), values.into_iter());
    let mut text = String::new();
    while text.len() < RAISE_MAX_BYTES
        && let Some(letter) = letters.next()
    {
        let is_place = letter == '%' && letters.next_if_eq(&'%').is_none();
        match is_place.then(|| values.next()).flatten() {
            Some(value) => text.push_str(&shown(value)),
            None => text.push(letter),
        }
    }
    text[..text.floor_char_boundary(RAISE_MAX_BYTES)].to_owned()
}

fn shown(value: Value) -> String {
    match value {
        Value::Null => "<NULL>".to_owned(),
        Value::Boolean(is_true) => String::from(if is_true { "t" } else { "f" }),
        bytes @ Value::Bytes(_) => format!("\\x{}", to_text(&bytes)),
        value => to_text(&cast(value.clone(), DataType::Text).unwrap_or(value)),
    }
}
