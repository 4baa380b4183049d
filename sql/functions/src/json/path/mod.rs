//! SQL/JSON paths such as `$.items[*] ? (@.n > 1)`, the functions that evaluate them, and the
//! operators `@?` and `@@`.
//!
//! [`tokens`] splits the text of a path, and [`parse`] creates the tree in [`syntax`]. [`evaluate`]
//! finds the [`items`]. [`numbers`] and [`moments`] calculate with numbers and times, and [`ids`]
//! creates the ids of the method `keyvalue()`.
//!
//! This is our own implementation. The existing crates, such as `sql-json-path`, calculate with
//! binary floating-point numbers, cannot be cancelled, and take exponential time for nested
//! parentheses.

mod errors;
mod evaluate;
mod ids;
mod items;
mod moments;
mod numbers;
mod parse;
mod syntax;
mod tokens;

use sql_catalog::work;
use types::Result;
use types::limits::FUNCTION_RESULT_MAX_BYTES;
use types::value::{DataType, Value};

use super::tree::Json;
use crate::any_types::{AnyFunction, Made, Texts};
use crate::by_row::{Arg, Function, Returns, function};
use crate::errors::failed;
use evaluate::Input;
use items::Item;
use syntax::Path;

/// Number of bytes of a result that are written in one step; see [`work`].
const BYTES_PER_STEP: usize = 1_024;

const BOOLEAN: Returns = Returns::OrNull(DataType::Boolean);
const JSON: Returns = Returns::OrNull(DataType::Json);

/// The arguments of a function: a document, a path, its variables and `silent`. Calls can leave out
/// the last two, which `query::syntax::named_arguments` adds.
const PATH_ARGS: &[Arg] = &[Arg::Json, Arg::Text, Arg::Json, Arg::Boolean];

const fn operator(name: &'static str, call: fn(&[Value]) -> Result<Value>) -> Function {
    Function {
        name,
        args: &[Arg::Json, Arg::Text],
        result: BOOLEAN,
        call,
    }
}

pub const FUNCTIONS: &[Function] = &[
    operator("@?", |args| exists(args, false)),
    operator("@@", |args| is_match(args, false)),
    function("jsonb_path_exists", PATH_ARGS, BOOLEAN, |args| {
        exists(args, false)
    }),
    function("jsonb_path_exists_tz", PATH_ARGS, BOOLEAN, |args| {
        exists(args, true)
    }),
    function("jsonb_path_match", PATH_ARGS, BOOLEAN, |args| {
        is_match(args, false)
    }),
    function("jsonb_path_match_tz", PATH_ARGS, BOOLEAN, |args| {
        is_match(args, true)
    }),
    function("jsonb_path_query_array", PATH_ARGS, JSON, |args| {
        array(args, false)
    }),
    function("jsonb_path_query_array_tz", PATH_ARGS, JSON, |args| {
        array(args, true)
    }),
    function("jsonb_path_query_first", PATH_ARGS, JSON, |args| {
        first(args, false)
    }),
    function("jsonb_path_query_first_tz", PATH_ARGS, JSON, |args| {
        first(args, true)
    }),
    // Implements the cast to JSONPATH, which returns the text of the path in PostgreSQL's format.
    Function {
        name: "$jsonpath",
        args: &[Arg::Text],
        result: Returns::Always(DataType::Text),
        call: |args| match args {
            [Value::Text(path)] => Ok(Value::Text(parse::parse(path)?.to_string())),
            _ => Ok(Value::Null),
        },
    },
];

const fn list(name: &'static str, call: fn(&[Value]) -> Result<Texts>) -> AnyFunction {
    AnyFunction {
        name,
        args: 4..=4,
        is_strict: true,
        is_of_texts: false,
        result: Made::Texts(call),
    }
}

/// The functions that return the rows of `jsonb_path_query` as a list.
pub const LISTS: &[AnyFunction] = &[
    list("$json_path_items", |args| rows(args, false)),
    list("$json_path_items_tz", |args| rows(args, true)),
];

/// The arguments of a function or operator.
struct Arguments<'a> {
    document: Json<'a>,
    path: Path,
    variables: Option<Json<'a>>,
    is_silent: bool,
}

impl<'a> Arguments<'a> {
    fn parse(args: &'a [Value]) -> Result<Arguments<'a>> {
        let [
            Value::Json(document) | Value::Text(document),
            Value::Text(path),
            others @ ..,
        ] = args
        else {
            return Err(failed("the arguments are not a JSON document and a path"));
        };
        let (variables, is_silent) = match others {
            // The operators suppress errors.
            [] => (None, true),
            [
                Value::Json(variables) | Value::Text(variables),
                Value::Boolean(is_silent),
            ] => (Some(Json::parse(variables)?), *is_silent),
            _ => {
                return Err(failed(
                    "the arguments \"vars\" and \"silent\" are not JSON and a BOOLEAN",
                ));
            }
        };
        work::step(path.len() / BYTES_PER_STEP)?;
        Ok(Arguments {
            document: Json::parse(document)?,
            path: parse::parse(path)?,
            variables,
            is_silent,
        })
    }

    fn input(&self, uses_zone: bool) -> Input<'_> {
        Input {
            path: &self.path,
            document: &self.document,
            variables: self.variables.as_ref(),
            is_silent: self.is_silent,
            uses_zone,
        }
    }
}

fn exists(args: &[Value], uses_zone: bool) -> Result<Value> {
    let args = Arguments::parse(args)?;
    let exists = evaluate::exists(args.input(uses_zone))?;
    Ok(exists.map_or(Value::Null, Value::Boolean))
}

fn is_match(args: &[Value], uses_zone: bool) -> Result<Value> {
    let args = Arguments::parse(args)?;
    match evaluate::all(args.input(uses_zone))?.as_slice() {
        [Item::Boolean(is_match)] => Ok(Value::Boolean(*is_match)),
        [Item::Null] => Ok(Value::Null),
        _ if args.is_silent => Ok(Value::Null),
        _ => Err(failed("single boolean result is expected")),
    }
}

fn first(args: &[Value], uses_zone: bool) -> Result<Value> {
    let args = Arguments::parse(args)?;
    match evaluate::all(args.input(uses_zone))?.first() {
        Some(item) => item.to_text().map(Value::Json),
        None => Ok(Value::Null),
    }
}

fn array(args: &[Value], uses_zone: bool) -> Result<Value> {
    let items = texts(args, uses_zone)?;
    Ok(Value::Json(format!("[{}]", items.join(", "))))
}

fn rows(args: &[Value], uses_zone: bool) -> Result<Texts> {
    let items = texts(args, uses_zone)?;
    Ok(Some(items.into_iter().map(Some).collect()))
}

/// Returns the values that a path finds as JSON.
fn texts(args: &[Value], uses_zone: bool) -> Result<Vec<String>> {
    let args = Arguments::parse(args)?;
    let items = evaluate::all(args.input(uses_zone))?;
    let (mut texts, mut bytes) = (Vec::with_capacity(items.len()), 0);
    for item in items {
        let text = item.to_text()?;
        bytes += text.len();
        if bytes > FUNCTION_RESULT_MAX_BYTES {
            return Err(errors::too_large());
        }
        work::step(1 + text.len() / BYTES_PER_STEP)?;
        texts.push(text);
    }
    Ok(texts)
}

#[cfg(test)]
mod tests;
