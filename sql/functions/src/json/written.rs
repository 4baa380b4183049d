//! Functions that keep the text of the parts of a JSON value, as PostgreSQL's functions for the
//! type JSON do: its blanks, the order of its members, and repeated names.

use sql_catalog::work;
use types::cell::push_json_string;
use types::value::Value;
use types::{Result, SqlState};

use super::tree::{Json, Part, index, position, written_parts};
use crate::any_types::{AnyFunction, Made, Texts};
use crate::errors::failed;

/// Bytes of JSON that are read in one step; see [`work`].
const BYTES_PER_STEP: usize = 256;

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
    Err(SqlState::InvalidValue.failed(match open {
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

/// Returns a part as the result of `->`.
pub fn as_json(part: Option<&str>) -> Value {
    part.map_or(Value::Null, |part| Value::Json(part.to_owned()))
}

/// Returns a part as the result of `->>`.
///
/// # Errors
/// Those of [`Json::parse`].
pub fn as_text(part: Option<&str>) -> Result<Value> {
    let text = part.map(|part| plain((None, part))).transpose()?;
    Ok(text.flatten().map_or(Value::Null, Value::Text))
}

/// Returns the last member of an object with this name.
///
/// # Errors
/// Those of [`Json::parse`].
pub fn member<'a>(json: &'a str, name: &str) -> Result<Option<&'a str>> {
    let mut parts = written_parts(json)?.into_iter();
    let found = parts.rfind(|(known, _)| known.as_deref() == Some(name));
    Ok(found.map(|(_, value)| value))
}

/// Returns an element of an array. Negative positions count from the end. As for PostgreSQL's
/// JSONB, a scalar is treated as an array with one element.
///
/// # Errors
/// Those of [`Json::parse`].
pub fn element(json: &str, position: i64) -> Result<Option<&str>> {
    let (parts, json) = (written_parts(json)?, json.trim());
    Ok(match json.chars().next() {
        Some('[') => part_at(&parts, position),
        Some('{') => None,
        _ => matches!(position, 0 | -1).then_some(json),
    })
}

fn part_at<'a>(parts: &[Part<'a>], position: i64) -> Option<&'a str> {
    let part = parts.get(index(position, parts.len())?);
    part.map(|(_, value)| *value)
}

/// Returns the value at the end of a path. If names are repeated, this is the last value to which
/// the path leads. The recursion is as deep as the value, which [`written_parts`] limits.
///
/// # Errors
/// Those of [`Json::parse`] and [`work::step`].
pub fn at_path<'a>(json: &'a str, path: &[Option<String>]) -> Result<Option<&'a str>> {
    let json = json.trim();
    let (step, rest) = match path {
        [] => return Ok(Some(json)),
        [None, ..] => return Ok(None),
        [Some(step), rest @ ..] => (step.as_str(), rest),
    };
    work::step(json.len() / BYTES_PER_STEP)?;
    let parts = written_parts(json)?;
    if json.starts_with('[') {
        let element = position(step).and_then(|position| part_at(&parts, position));
        return element.map_or(Ok(None), |element| at_path(element, rest));
    }
    for (name, value) in parts.into_iter().rev() {
        if name.as_deref() == Some(step)
            && let Some(found) = at_path(value, rest)?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Appends a value without blanks and without the members that are null, as `json_strip_nulls`
/// does. The recursion is as deep as the value, which [`written_parts`] limits.
///
/// # Errors
/// Those of [`Json::parse`] and [`work::step`].
pub fn push_without_nulls(out: &mut String, json: &str) -> Result<()> {
    let json = json.trim();
    let (open, close) = match json.chars().next() {
        Some('[') => ('[', ']'),
        Some('{') => ('{', '}'),
        _ => {
            match Json::parse(json)? {
                Json::Text(text) => push_json_string(out, &text),
                _ => out.push_str(json),
            }
            return Ok(());
        }
    };
    work::step(json.len() / BYTES_PER_STEP)?;
    let parts = written_parts(json)?.into_iter();
    let kept = parts.filter(|(name, value)| name.is_none() || *value != "null");
    out.push(open);
    for (at, (name, value)) in kept.enumerate() {
        out.push_str(if at > 0 { "," } else { "" });
        if let Some(name) = name {
            push_json_string(out, &name);
            out.push(':');
        }
        push_without_nulls(out, value)?;
    }
    out.push(close);
    Ok(())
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
