//! Operators and functions of JSON that take a fixed number of arguments.
//!
//! `query::rewrite::json_syntax` replaces operators such as `->` and `@>` with calls of these
//! functions.

mod assign;
mod build;
mod choose;
mod edit;
pub mod json_text;
mod path;
pub mod sort_key;
mod tree;
mod written;

use sql_catalog::work;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::any_types::{AnyFunction, Made};
use super::by_row::{Arg, Function, Returns, function};
use super::errors::failed;

pub use assign::{FUNCTIONS as ASSIGNING_FUNCTIONS, SET_ELEMENT};
pub use build::{FUNCTIONS as ANY_FUNCTIONS, OUTER_ROW};
pub use choose::{FUNCTIONS as CHOOSING_FUNCTIONS, most, unless_equal};
pub use path::{FUNCTIONS as PATH_FUNCTIONS, LISTS as PATH_LISTS};
pub use sort_key::sort_key;
pub use tree::Json;
pub use written::FUNCTIONS as WRITTEN_FUNCTIONS;

const JSON: Returns = Returns::Always(DataType::Json);
const TEXT: Returns = Returns::Always(DataType::Text);
const JSON_OR_NULL: Returns = Returns::OrNull(DataType::Json);
const TEXT_OR_NULL: Returns = Returns::OrNull(DataType::Text);
const BOOLEAN: Returns = Returns::Always(DataType::Boolean);

pub const FUNCTIONS: &[Function] = &[
    function("->", &[Arg::Json, Arg::Whole], JSON_OR_NULL, |args| {
        written::element(source(args), whole(args, 1)).map(written::as_json)
    }),
    function("->", &[Arg::Json, Arg::Text], JSON_OR_NULL, |args| {
        written::member(source(args), text(args, 1)).map(written::as_json)
    }),
    function("->>", &[Arg::Json, Arg::Whole], TEXT_OR_NULL, |args| {
        written::as_text(written::element(source(args), whole(args, 1))?)
    }),
    function("->>", &[Arg::Json, Arg::Text], TEXT_OR_NULL, |args| {
        written::as_text(written::member(source(args), text(args, 1))?)
    }),
    function("#>", &[Arg::Json, Arg::Texts], JSON_OR_NULL, |args| {
        written::at_path(source(args), &texts(args, 1)?).map(written::as_json)
    }),
    function("#>>", &[Arg::Json, Arg::Texts], TEXT_OR_NULL, |args| {
        written::as_text(written::at_path(source(args), &texts(args, 1)?)?)
    }),
    function("[]", &[Arg::Json, Arg::Whole], JSON_OR_NULL, |args| {
        found(json(args, 0)?.step(&whole(args, 1).to_string()))
    }),
    function("[]", &[Arg::Json, Arg::Text], JSON_OR_NULL, |args| {
        found(json(args, 0)?.step(text(args, 1)))
    }),
    function("@>", &[Arg::Json, Arg::Json], BOOLEAN, |args| {
        let contains = json(args, 0)?.contains(&json(args, 1)?)?;
        Ok(Value::Boolean(contains))
    }),
    function("?", &[Arg::Json, Arg::Text], BOOLEAN, |args| {
        has(&json(args, 0)?, text(args, 1)).map(Value::Boolean)
    }),
    function("?|", &[Arg::Json, Arg::Texts], BOOLEAN, |args| {
        let (value, names) = (json(args, 0)?, texts(args, 1)?);
        for name in names.iter().flatten() {
            if has(&value, name)? {
                return Ok(Value::Boolean(true));
            }
        }
        Ok(Value::Boolean(false))
    }),
    function("?&", &[Arg::Json, Arg::Texts], BOOLEAN, |args| {
        let (value, names) = (json(args, 0)?, texts(args, 1)?);
        for name in names.iter().flatten() {
            if !has(&value, name)? {
                return Ok(Value::Boolean(false));
            }
        }
        Ok(Value::Boolean(true))
    }),
    function("||", &[Arg::Json, Arg::Json], JSON, |args| {
        written(&edit::joined(json(args, 0)?, json(args, 1)?))
    }),
    function("-", &[Arg::Json, Arg::Whole], JSON, |args| {
        written(&edit::without_element(json(args, 0)?, whole(args, 1))?)
    }),
    function("-", &[Arg::Json, Arg::Text], JSON, |args| {
        written(&edit::without(json(args, 0)?, &[text(args, 1)])?)
    }),
    function("-", &[Arg::Json, Arg::Texts], JSON, |args| {
        let names = texts(args, 1)?;
        let names: Vec<&str> = names.iter().flatten().map(String::as_str).collect();
        written(&edit::without(json(args, 0)?, &names)?)
    }),
    function("#-", &[Arg::Json, Arg::Texts], JSON, |args| {
        written(&edit::without_path(json(args, 0)?, &texts(args, 1)?)?)
    }),
    // Returns a text with the same order as the value.
    function("$json_key", &[Arg::Json], TEXT, |args| {
        sort_key(&json(args, 0)?).map(Value::Text)
    }),
    // Marks text that is known to be valid JSON as JSON.
    function("$json", &[Arg::Json], JSON, |args| Ok(args[0].clone())),
    function(
        "jsonb_set",
        &[Arg::Json, Arg::Texts, Arg::Json, Arg::Boolean],
        JSON,
        |args| set(args, is_true(args, 3)),
    ),
    function(
        "jsonb_insert",
        &[Arg::Json, Arg::Texts, Arg::Json, Arg::Boolean],
        JSON,
        |args| insert(args, is_true(args, 3)),
    ),
    function("jsonb_typeof", &[Arg::Json], TEXT, |args| {
        Ok(Value::Text(json(args, 0)?.type_name().to_owned()))
    }),
    function(
        "jsonb_array_length",
        &[Arg::Json],
        Returns::Always(DataType::Int),
        |args| match json(args, 0)? {
            Json::Array(elements) => {
                let length = i64::try_from(elements.len()).unwrap_or(i64::MAX);
                Ok(Value::BigInt(length))
            }
            Json::Object(_) => {
                Err(SqlState::InvalidValue.failed("cannot get array length of a non-array"))
            }
            _ => Err(SqlState::InvalidValue.failed("cannot get array length of a scalar")),
        },
    ),
    function("jsonb_strip_nulls", &[Arg::Json], JSON, |args| {
        written(&edit::without_nulls(json(args, 0)?))
    }),
    function("json_strip_nulls", &[Arg::Json], JSON, |args| {
        let mut out = String::new();
        written::push_without_nulls(&mut out, source(args))?;
        Ok(Value::Json(out))
    }),
    function("jsonb_pretty", &[Arg::Json], TEXT, |args| {
        json(args, 0)?.pretty().map(Value::Text)
    }),
];

/// The functions of JSON that accept NULL.
pub const LAX_FUNCTIONS: &[AnyFunction] = &[AnyFunction {
    name: "jsonb_set_lax",
    args: 5..=5,
    is_strict: false,
    is_of_texts: false,
    result: Made::Value(DataType::Json, set_lax),
}];

/// Does the same as `jsonb_set`, but its last argument says what happens if the new value is NULL.
fn set_lax(args: &[Value]) -> Result<Value> {
    const TREATMENTS: &str = "null_value_treatment must be \"delete_key\", \"return_target\", \
                              \"use_json_null\", or \"raise_exception\"";
    let [target, path, new, creates, treatment] = args else {
        return Ok(Value::Null);
    };
    if target.is_null() || path.is_null() || creates.is_null() {
        return Ok(Value::Null);
    }
    let (Value::Json(_) | Value::Text(_), Value::Boolean(creates)) = (path, creates) else {
        return Err(failed(
            "jsonb_set_lax takes an array of texts as its path, and a boolean",
        ));
    };
    match text(args, 4) {
        _ if treatment.is_null() => Err(failed(TREATMENTS)),
        _ if !new.is_null() => set(args, *creates),
        "use_json_null" => set(args, *creates),
        "delete_key" => written(&edit::without_path(json(args, 0)?, &texts(args, 1)?)?),
        "return_target" => written(&json(args, 0)?),
        "raise_exception" => Err(failed("JSON value must not be null")),
        _ => Err(failed(TREATMENTS)),
    }
}

fn json(args: &[Value], at: usize) -> Result<Json<'_>> {
    match args.get(at) {
        Some(Value::Json(text) | Value::Text(text)) => Json::parse(text),
        _ => Ok(Json::Null),
    }
}

/// Returns the text of the first argument, which is JSON. The operators that return a part of it
/// keep the text of this part. That is also right for JSONB, whose text is already normalized.
fn source(args: &[Value]) -> &str {
    match args.first() {
        Some(Value::Json(text) | Value::Text(text)) => text,
        _ => "null",
    }
}

fn text(args: &[Value], at: usize) -> &str {
    match args.get(at) {
        Some(Value::Text(text)) => text,
        _ => "",
    }
}

fn whole(args: &[Value], at: usize) -> i64 {
    match args.get(at) {
        Some(Value::BigInt(value)) => *value,
        _ => 0,
    }
}

fn is_true(args: &[Value], at: usize) -> bool {
    matches!(args.get(at), Some(Value::Boolean(true)))
}

fn texts(args: &[Value], at: usize) -> Result<Vec<Option<String>>> {
    args.get(at)
        .map_or(Ok(Vec::new()), crate::lists::arrays::texts)
}

fn written(value: &Json<'_>) -> Result<Value> {
    value.to_text().map(Value::Json)
}

fn found(value: Option<&Json<'_>>) -> Result<Value> {
    value.map_or(Ok(Value::Null), written)
}

/// Returns true if the text is the name of a member, a string in an array, or the value itself.
///
/// # Errors
/// The errors of [`work::step`].
fn has(value: &Json<'_>, text: &str) -> Result<bool> {
    let is_text = |value: &Json<'_>| matches!(value, Json::Text(known) if known == text);
    Ok(match value {
        Json::Object(_) => value.member(text).is_some(),
        Json::Array(elements) => {
            work::step(1 + elements.len() / tree::COMPARED_PER_STEP)?;
            elements.iter().any(is_text)
        }
        plain => is_text(plain),
    })
}

fn set(args: &[Value], creates: bool) -> Result<Value> {
    let how = if creates {
        edit::How::Set
    } else {
        edit::How::Replace
    };
    let (target, new) = (json(args, 0)?, json(args, 2)?);
    written(&edit::at_path(target, &texts(args, 1)?, &new, how)?)
}

fn insert(args: &[Value], is_after: bool) -> Result<Value> {
    let how = if is_after {
        edit::How::InsertAfter
    } else {
        edit::How::InsertBefore
    };
    let (target, new) = (json(args, 0)?, json(args, 2)?);
    written(&edit::at_path(target, &texts(args, 1)?, &new, how)?)
}
