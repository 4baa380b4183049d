//! Functions that convert values of any type to JSON, and functions that split JSON into lists.

use types::cell::push_json_string;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::json_text;
use super::tree::{Json, written_parts};
use super::written;
use crate::any_types::{AnyFunction, Made, Texts};
use crate::errors::failed;
use crate::lists::arrays;
use crate::values::array_text;

/// The function that converts a row to JSON, as `$row` does, but returns NULL if all columns are
/// NULL. An outer join creates such a row for a table in which it finds no match.
pub const OUTER_ROW: &str = "$outer_row";

/// Maximum number of arguments, as in PostgreSQL.
const ARGS_MAX: usize = 100;

const fn of_any(
    name: &'static str,
    (least, most): (usize, usize),
    result: DataType,
    call: fn(&[Value]) -> Result<Value>,
) -> AnyFunction {
    AnyFunction {
        name,
        args: least..=most,
        is_strict: false,
        is_of_texts: false,
        result: Made::Value(result, call),
    }
}

const fn strict(name: &'static str, result: Made) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=1,
        is_strict: true,
        is_of_texts: false,
        result,
    }
}

/// A function that takes one or two arguments.
const fn of_one_or_two(name: &'static str, result: Made) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=2,
        is_strict: true,
        is_of_texts: false,
        result,
    }
}

pub const FUNCTIONS: &[AnyFunction] = &[
    strict("to_json", Made::Value(DataType::Json, value)),
    strict(
        "to_jsonb",
        Made::Value(DataType::Json, |args| normal(value(args)?)),
    ),
    of_one_or_two("row_to_json", Made::Value(DataType::Json, with_lines)),
    of_one_or_two(
        "array_to_json",
        Made::Value(DataType::Json, |args| match with_lines(args)? {
            Value::Json(list) if list.starts_with('[') => Ok(Value::Json(list)),
            _ => Err(failed("function array_to_json takes an array")),
        }),
    ),
    of_any("json_build_array", (0, ARGS_MAX), DataType::Json, array),
    of_any("jsonb_build_array", (0, ARGS_MAX), DataType::Json, |args| {
        normal(array(args)?)
    }),
    of_any("json_build_object", (0, ARGS_MAX), DataType::Json, |args| {
        object(args, ", ", " : ")
    }),
    of_any(
        "jsonb_build_object",
        (0, ARGS_MAX),
        DataType::Json,
        |args| normal(object(args, ",", ":")?),
    ),
    of_one_or_two("json_object", Made::Value(DataType::Json, of_texts)),
    of_one_or_two(
        "jsonb_object",
        Made::Value(DataType::Json, |args| normal(of_texts(args)?)),
    ),
    // Converts a row to JSON. The arguments are the names and values of its columns.
    of_any("$row", (0, usize::MAX), DataType::Json, |args| {
        object(args, ",", ":")
    }),
    of_any(
        OUTER_ROW,
        (0, usize::MAX),
        DataType::Json,
        |args| match args
            .chunks(2)
            .all(|pair| pair.last().is_none_or(Value::is_null))
        {
            true => Ok(Value::Null),
            false => object(args, ",", ":"),
        },
    ),
    of_any(
        "jsonb_extract_path",
        (1, ARGS_MAX),
        DataType::Json,
        |args| extract(args, true, |part| Ok(written::as_json(part))),
    ),
    of_any(
        "jsonb_extract_path_text",
        (1, ARGS_MAX),
        DataType::Text,
        |args| extract(args, true, written::as_text),
    ),
    of_any("json_extract_path", (1, ARGS_MAX), DataType::Json, |args| {
        extract(args, false, |part| Ok(written::as_json(part)))
    }),
    of_any(
        "json_extract_path_text",
        (1, ARGS_MAX),
        DataType::Text,
        |args| extract(args, false, written::as_text),
    ),
    // Convert the lists that `array_agg` returns to the results of `json_agg` and similar
    // functions.
    strict(
        "$json_of_list",
        Made::Value(DataType::Json, |args| list(args, ", ")),
    ),
    strict("$json_of_rows", Made::Value(DataType::Json, list_of_rows)),
    strict(
        "$jsonb_of_list",
        Made::Value(DataType::Json, |args| normal(list(args, ", ")?)),
    ),
    strict(
        "$json_array",
        Made::Value(DataType::Json, |args| list(args, ",")),
    ),
    strict(
        "$json_with_blanks",
        Made::Value(DataType::Json, with_blanks),
    ),
    of_any("$json_of_lists", (2, 2), DataType::Json, |args| {
        members(args, " : ")
    }),
    of_any("$jsonb_of_lists", (2, 2), DataType::Json, |args| {
        normal(members(args, ":")?)
    }),
    // Return the columns of functions in FROM, such as `json_each`, as lists.
    strict(
        "$json_elements",
        Made::Texts(|args| elements(args, text_of)),
    ),
    strict(
        "$json_element_texts",
        Made::Texts(|args| elements(args, plain_text_of)),
    ),
    strict(
        "$json_names",
        Made::Texts(|args| parts(args, |name, _| Ok(Some(name.to_owned())))),
    ),
    strict(
        "$json_values",
        Made::Texts(|args| parts(args, |_, value| value.to_text().map(Some))),
    ),
    strict(
        "$json_value_texts",
        Made::Texts(|args| parts(args, |_, value| value.to_plain_text())),
    ),
];

/// Parses the first argument, which must be JSON.
fn parsed(args: &[Value]) -> Result<Json<'_>> {
    match args.first() {
        Some(Value::Json(text) | Value::Text(text)) => Json::parse(text),
        _ => Err(failed("the argument is not JSON")),
    }
}

/// Converts JSON to the format of `jsonb`.
fn normal(value: Value) -> Result<Value> {
    match value {
        Value::Json(text) => Json::parse(&text)?.to_text().map(Value::Json),
        other => Ok(other),
    }
}

fn value(args: &[Value]) -> Result<Value> {
    let mut out = String::new();
    for value in args {
        json_text::push(&mut out, value)?;
    }
    Ok(Value::Json(out))
}

/// Converts the first argument to JSON, with one element or member per line if `pretty` is true.
fn with_lines(args: &[Value]) -> Result<Value> {
    let (first, pretty) = args.split_at(args.len().min(1));
    match (value(first)?, pretty) {
        (Value::Json(json), [Value::Boolean(true)]) => written::with_lines(&json).map(Value::Json),
        (json, [] | [Value::Boolean(_)]) => Ok(json),
        _ => Err(failed("the argument pretty must be a boolean")),
    }
}

/// Returns the values of an array of texts with two dimensions, whose rows are names and values.
/// Returns `None` for other arguments.
fn values_of_pairs(array: &Value) -> Option<Result<Vec<Option<String>>>> {
    let rows: Vec<Vec<Option<String>>> = match array {
        Value::Json(json) => serde_json::from_str(json).ok()?,
        Value::Text(literal) if array_text::count_dimensions(literal) == Some(2) => {
            let all = array_text::parse_values(literal).ok()?;
            let width = all
                .len()
                .checked_div(array_text::parse_all(literal).ok()?.len())?;
            all.chunks(width.max(1)).map(<[_]>::to_vec).collect()
        }
        _ => return None,
    };
    Some(match rows.iter().all(|row| row.len() == 2) {
        true => Ok(rows.concat()),
        false => Err(failed("array must have two columns")),
    })
}

fn array(args: &[Value]) -> Result<Value> {
    let mut out = String::from("[");
    for (at, value) in args.iter().enumerate() {
        out.push_str(if at > 0 { ", " } else { "" });
        json_text::push(&mut out, value)?;
    }
    out.push(']');
    Ok(Value::Json(out))
}

fn object(args: &[Value], comma: &str, colon: &str) -> Result<Value> {
    if !args.len().is_multiple_of(2) {
        return Err(
            SqlState::InvalidValue.failed("argument list must have even number of elements")
        );
    }
    let mut out = String::from("{");
    for (at, pair) in args.chunks(2).enumerate() {
        let [name, value] = pair else { continue };
        if name.is_null() {
            let message = format!("argument {}: key must not be null", at * 2 + 1);
            return Err(failed(message));
        }
        // Arrays and rows are also passed as JSON.
        if matches!(name, Value::Json(_) | Value::Array(_)) {
            let message = "key value must be scalar, not array, composite, or json";
            return Err(failed(message));
        }
        out.push_str(if at > 0 { comma } else { "" });
        push_json_string(&mut out, &json_text::plain(name)?);
        out.push_str(colon);
        json_text::push(&mut out, value)?;
    }
    out.push('}');
    Ok(Value::Json(out))
}

/// Finds the part of the first argument to which the other arguments lead, and converts it with
/// `result`. With `is_jsonb` the part is normalized; otherwise it keeps its text.
fn extract(
    args: &[Value],
    is_jsonb: bool,
    result: fn(Option<&str>) -> Result<Value>,
) -> Result<Value> {
    if args.iter().any(Value::is_null) {
        return Ok(Value::Null);
    }
    let path: Result<Vec<Option<String>>> = args[1..]
        .iter()
        .map(|step| json_text::plain(step).map(Some))
        .collect();
    // The argument can be a string literal, which is neither checked nor normalized yet.
    let (value, path) = (parsed(args)?, path?);
    match is_jsonb {
        true => {
            let part = value.at_path(&path).map(Json::to_text).transpose()?;
            result(part.as_deref())
        }
        false => result(written::at_path(&json_text::plain(&args[0])?, &path)?),
    }
}

/// Returns a JSON array of the elements in a list, which are JSON texts.
fn list(args: &[Value], comma: &str) -> Result<Value> {
    let elements = args.first().map_or(Ok(Vec::new()), arrays::texts)?;
    let elements: Vec<&str> = elements
        .iter()
        .map(|e| e.as_deref().unwrap_or("null"))
        .collect();
    Ok(Value::Json(format!("[{}]", elements.join(comma))))
}

/// Adds a blank after each comma between the elements of a JSON array, as `json_agg` does.
fn with_blanks(args: &[Value]) -> Result<Value> {
    let [Value::Json(array)] = args else {
        return Ok(Value::Null);
    };
    let elements = written_parts(array)?.into_iter().map(|(_, value)| value);
    Ok(Value::Json(format!(
        "[{}]",
        elements.collect::<Vec<_>>().join(", ")
    )))
}

/// Same as [`list`], but begins a new line for each row or array, as PostgreSQL's `json_agg` does.
fn list_of_rows(args: &[Value]) -> Result<Value> {
    let rows = args.first().map_or(Ok(Vec::new()), arrays::texts)?;
    let mut out = String::from("[");
    for (at, row) in rows.iter().enumerate() {
        out.push_str(match (at, row) {
            (0, _) => "",
            (_, None) => ", ",
            (_, Some(_)) => ", \n ",
        });
        out.push_str(row.as_deref().unwrap_or("null"));
    }
    out.push(']');
    Ok(Value::Json(out))
}

/// Returns a JSON object with the names in the first list and the JSON texts in the second.
fn members(args: &[Value], colon: &str) -> Result<Value> {
    let [names @ Value::Json(_), values] = args else {
        return Ok(Value::Null);
    };
    let (names, values) = (arrays::texts(names)?, arrays::texts(values)?);
    let mut out = String::from("{ ");
    for (at, (name, value)) in names.iter().zip(&values).enumerate() {
        let name = name
            .as_deref()
            .ok_or_else(|| SqlState::InvalidValue.failed("field name must not be null"))?;
        out.push_str(if at > 0 { ", " } else { "" });
        push_json_string(&mut out, name);
        out.push_str(colon);
        out.push_str(value.as_deref().unwrap_or("null"));
    }
    out.push_str(" }");
    Ok(Value::Json(out))
}

/// Returns a JSON object of texts. Its names and values alternate in one array, or are in two.
fn of_texts(args: &[Value]) -> Result<Value> {
    let texts = |list: &Value| match list {
        Value::Json(_) | Value::Text(_) => match values_of_pairs(list) {
            Some(all) if args.len() == 1 => all,
            _ => arrays::texts(list),
        },
        _ => Err(failed("json_object takes arrays of texts")),
    };
    let lists: Result<Vec<_>> = args.iter().map(texts).collect();
    let lists = lists?;
    let pairs: Vec<_> = match lists.as_slice() {
        [all] if all.len().is_multiple_of(2) => {
            let (names, values) = (all.iter().step_by(2), all.iter().skip(1).step_by(2));
            names.zip(values).collect()
        }
        [_] => return Err(failed("array must have even number of elements")),
        [names, values] if names.len() == values.len() => names.iter().zip(values).collect(),
        _ => return Err(failed("mismatched array dimensions")),
    };
    let mut out = String::from("{");
    for (at, (name, value)) in pairs.into_iter().enumerate() {
        let missing = || failed("null value not allowed for object key");
        out.push_str(if at > 0 { ", " } else { "" });
        push_json_string(&mut out, name.as_deref().ok_or_else(missing)?);
        out.push_str(" : ");
        match value {
            Some(value) => push_json_string(&mut out, value),
            None => out.push_str("null"),
        }
    }
    out.push('}');
    Ok(Value::Json(out))
}

fn text_of(value: &Json<'_>) -> Result<Option<String>> {
    value.to_text().map(Some)
}

fn plain_text_of(value: &Json<'_>) -> Result<Option<String>> {
    value.to_plain_text()
}

fn elements(args: &[Value], text: fn(&Json<'_>) -> Result<Option<String>>) -> Result<Texts> {
    match parsed(args)? {
        Json::Array(elements) => {
            let texts: Result<Vec<_>> = elements.iter().map(text).collect();
            texts.map(Some)
        }
        Json::Object(_) => {
            Err(SqlState::InvalidValue.failed("cannot extract elements from an object"))
        }
        _ => Err(SqlState::InvalidValue.failed("cannot extract elements from a scalar")),
    }
}

fn parts(args: &[Value], text: fn(&str, &Json<'_>) -> Result<Option<String>>) -> Result<Texts> {
    match parsed(args)? {
        Json::Object(members) => {
            let texts = members.iter().map(|(name, value)| text(name, value));
            texts.collect::<Result<Vec<_>>>().map(Some)
        }
        other => {
            let kind = if matches!(other, Json::Array(_)) {
                "an array"
            } else {
                "a scalar"
            };
            Err(failed(format!(
                "cannot call this function on {kind}: it takes an object"
            )))
        }
    }
}
