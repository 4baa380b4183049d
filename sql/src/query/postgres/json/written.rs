//! Functions that keep the text of the parts of a JSON value, as PostgreSQL's functions for the
//! type JSON do: its blanks, the order of its members, and repeated names.

use types::Result;
use types::cell::push_json_string;
use types::value::Value;

use super::tree::{Json, Part, written_parts};
use crate::query::postgres::any_types::{AnyFunction, Made, Texts};
use crate::query::postgres::errors::failed;

const fn list(name: &'static str, call: fn(&[Value]) -> Result<Texts>) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=1,
        is_strict: true,
        is_of_texts: false,
        result: Made::Texts(call),
    }
}

/// The functions that return the columns of `json_each` and similar functions as lists.
pub const FUNCTIONS: &[AnyFunction] = &[
    list("$written_elements", |args| texts(args, '[', whole)),
    list("$written_element_texts", |args| texts(args, '[', plain)),
    list("$written_names", |args| {
        texts(args, '{', |(name, _)| Ok(name.map(Into::into)))
    }),
    list("$written_values", |args| texts(args, '{', whole)),
    list("$written_value_texts", |args| texts(args, '{', plain)),
];

/// Returns a text for each part of the argument, which must begin with the bracket `open`.
fn texts(
    args: &[Value],
    open: char,
    text: fn(Part<'_>) -> Result<Option<String>>,
) -> Result<Texts> {
    let Some(Value::Json(json) | Value::Text(json)) = args.first() else {
        return Err(failed("the argument is not JSON"));
    };
    let parts = written_parts(json)?;
    let given = match json.trim_start().chars().next() {
        Some(first) if first == open => {
            return parts.into_iter().map(text).collect::<Result<_>>().map(Some);
        }
        Some('[') => "an array",
        Some('{') => "an object",
        _ => "a scalar",
    };
    Err(failed(match open {
        '[' => format!("cannot extract elements from {given}"),
        _ => format!("cannot call this function on {given}: it takes an object"),
    }))
}

fn whole((_, value): Part<'_>) -> Result<Option<String>> {
    Ok(Some(value.to_owned()))
}

/// Returns a string without quotes, `None` for null, and other values as they are written.
fn plain((_, value): Part<'_>) -> Result<Option<String>> {
    match value.starts_with(['"', 'n']) {
        true => Json::parse(value)?.to_plain_text(),
        false => Ok(Some(value.to_owned())),
    }
}

/// Begins a new line after each comma between the parts of an array or an object.
///
/// # Errors
/// Those of [`Json::parse`].
pub fn with_lines(json: &str) -> Result<String> {
    let (open, close) = match json.chars().next() {
        Some('[') => ('[', ']'),
        Some('{') => ('{', '}'),
        _ => return Ok(json.to_owned()),
    };
    let mut out = String::from(open);
    for (at, (name, value)) in written_parts(json)?.into_iter().enumerate() {
        out.push_str(if at > 0 { ",\n " } else { "" });
        if let Some(name) = name {
            push_json_string(&mut out, &name);
            out.push(':');
        }
        out.push_str(value);
    }
    out.push(close);
    Ok(out)
}
