//! Converts records, texts and JSON to values of composite types. In this module, a row is a
//! [`Value::Array`] of its fields, and only its [`Shape`] distinguishes it from an array.

use std::collections::BTreeMap;
use std::str::Chars;

use serde::Deserialize;
use serde_json::value::RawValue;
use sql_catalog::work;
use sql_functions::values::assignment::assign;
use sql_functions::values::composites::{RowType, Shape};
use sql_functions::values::{array_text, cast};
use types::limits::{ARRAY_DIMENSIONS_MAX, ARRAY_ELEMENTS_MAX};
use types::schema::{Column, TextLength};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, SqlState};

fn failed(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::SqlExecutionError, message)
}

// ---- From records and texts -------------------------------------------------------------------

/// Converts a value to a type. With `is_cast`, it has the rules of CAST, which shortens texts.
///
/// # Errors
/// Those of an assignment, and `SQL_EXECUTION_ERROR` for a malformed literal.
pub fn converted(value: Value, to: &Shape, is_cast: bool) -> Result<Value> {
    match (value, to) {
        (Value::Null, _) => Ok(Value::Null),
        (value, Shape::Domain(_, base)) => converted(value, base, is_cast),
        (value, Shape::Plain(column)) if is_cast => assign(shortened(value, column)?, column),
        (value, Shape::Plain(column)) => assign(value, column),
        (Value::Text(text), Shape::Row(row)) => {
            let values = parse_record(&text, row.fields.len());
            let malformed = || failed(format!("malformed record literal: \"{text}\""));
            converted(Value::Array(values.ok_or_else(malformed)?), to, false)
        }
        (Value::Array(values), Shape::Row(row)) => {
            work::step(values.len())?;
            let values = values.into_iter().zip(&row.fields);
            let values = values.map(|(value, (_, to))| converted(value, to, is_cast));
            values.collect::<Result<_>>().map(Value::Array)
        }
        (Value::Text(text), Shape::List(item)) => {
            let elements = array_text::parse_all(&text)?;
            if matches!(elements.first(), Some(Value::Array(_))) {
                return Err(several_dimensions(item));
            }
            converted(Value::Array(elements), to, false)
        }
        (Value::Array(elements), Shape::List(item)) => {
            check_list(item, elements.len())?;
            let elements = elements.into_iter();
            let elements = elements.map(|element| converted(element, item, is_cast));
            elements.collect::<Result<_>>().map(Value::Array)
        }
        (other, _) => {
            let from = other.data_type().map_or("unknown", |of| of.name().postgres);
            let message = format!("cannot cast type {from} to {}", to.name());
            Err(SqlState::CannotCast.mismatch(message))
        }
    }
}

/// Casts a value to the type of a column, and truncates a text to the column's length.
fn shortened(value: Value, column: &Column) -> Result<Value> {
    if column.enum_type.is_some() {
        return Ok(value);
    }
    Ok(
        match (cast::explicit(value, column.data_type)?, column.length) {
            (Value::Text(text), Some(TextLength::Varchar(most) | TextLength::Char(most))) => {
                let most = usize::try_from(most).unwrap_or(usize::MAX);
                Value::Text(text.chars().take(most).collect())
            }
            (value, _) => value,
        },
    )
}

/// Checks that an array can have this number of elements of a type.
fn check_list(item: &Shape, length: usize) -> Result<()> {
    if length > ARRAY_ELEMENTS_MAX {
        let message = format!("an array can have at most {ARRAY_ELEMENTS_MAX} elements");
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    match item.base() {
        Shape::Plain(column) if column.char_length().is_some() => Err(SqlState::Unsupported
            .failed("not supported: values in arrays of CHAR(n); use VARCHAR(n)[]")),
        Shape::Plain(column) if matches!(column.data_type, DataType::Array(_)) => {
            Err(several_dimensions(item))
        }
        _ => Ok(()),
    }
}

fn several_dimensions(item: &Shape) -> Error {
    SqlState::Unsupported.failed(format!(
        "not supported: arrays of type {} with several dimensions; use one dimension",
        item.name()
    ))
}

/// Parses a record such as `(1,"a b",)` with this number of fields. Returns texts and NULLs, or
/// `None` if the literal is malformed.
fn parse_record(literal: &str, count: usize) -> Option<Vec<Value>> {
    let literal = literal.trim_ascii().strip_prefix('(')?;
    let mut rest = literal.chars();
    let mut values = Vec::with_capacity(count);
    for number in 1..=count {
        let (value, end) = parse_field(&mut rest)?;
        if (end == ')') != (number == count) {
            return None;
        }
        values.push(value);
    }
    rest.as_str().is_empty().then_some(values)
}

/// Parses one field of a record. Returns it with the comma or parenthesis after it.
fn parse_field(rest: &mut Chars<'_>) -> Option<(Value, char)> {
    let mut text: Option<String> = None;
    let mut is_quoted = false;
    loop {
        let next = rest.next()?;
        if !is_quoted && matches!(next, ',' | ')') {
            return Some((text.map_or(Value::Null, Value::Text), next));
        }
        let text = text.get_or_insert_default();
        match next {
            '\\' => text.push(rest.next()?),
            '"' if is_quoted && rest.as_str().starts_with('"') => text.push(rest.next()?),
            '"' => is_quoted = !is_quoted,
            other => text.push(other),
        }
    }
}

// ---- From JSON --------------------------------------------------------------------------------

/// The members of a JSON object, as they are written.
type Members<'a> = BTreeMap<String, &'a RawValue>;

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T> {
    work::step(1 + json.len() / 256)?;
    serde_json::from_str(json).map_err(|error| {
        let message = format!("invalid input syntax for type json: {error}");
        Error::new(ErrorCode::TypeMismatch, message)
    })
}

/// Returns a row whose fields have the values of the members with the same names in a JSON object.
/// Other fields keep the value that they have in `base`, which is a row or NULL.
///
/// # Errors
/// Those of [`converted`], and `SQL_EXECUTION_ERROR` if the JSON has another form than the type.
pub fn populated(json: &str, base: &Value, row: &RowType) -> Result<Value> {
    let members: Members<'_> = match json.trim_start().as_bytes().first() {
        Some(b'{') => parse(json)?,
        first => {
            parse::<&RawValue>(json)?;
            let kind = match first {
                Some(b'[') => "an array",
                _ => "a scalar",
            };
            return Err(failed(format!("cannot call populate_composite on {kind}")));
        }
    };
    work::step(row.fields.len())?;
    let before = match base {
        Value::Array(values) => values.as_slice(),
        _ => &[],
    };
    let values = row.fields.iter().enumerate().map(|(at, (name, to))| {
        let before = before.get(at).unwrap_or(&Value::Null);
        match members.get(name) {
            Some(member) => of_json(member.get(), before, to),
            None => Ok(before.clone()),
        }
    });
    values.collect::<Result<_>>().map(Value::Array)
}

/// Returns the objects in the argument of a function such as `json_populate_recordset`.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it is not an array of objects.
pub fn objects<'a>(json: &'a str, function: &str) -> Result<Vec<&'a str>> {
    if !json.trim_start().starts_with('[') {
        parse::<&RawValue>(json)?;
        return Err(failed(format!("cannot call {function} on a non-array")));
    }
    let objects = elements(json)?;
    match objects.iter().all(|object| object.starts_with('{')) {
        true => Ok(objects),
        false => Err(failed(format!(
            "argument of {function} must be an array of objects"
        ))),
    }
}

fn elements(array: &str) -> Result<Vec<&str>> {
    let elements: Vec<&RawValue> = parse(array)?;
    Ok(elements.into_iter().map(RawValue::get).collect())
}

/// Converts a JSON value without blanks around it. `before` is the value that it replaces.
fn of_json(json: &str, before: &Value, to: &Shape) -> Result<Value> {
    match (json.as_bytes().first(), to) {
        (Some(b'n'), _) => Ok(Value::Null),
        (_, Shape::Domain(_, base)) => of_json(json, before, base),
        (_, Shape::Plain(column)) if column.data_type == DataType::Json => {
            assign(Value::Json(json.to_owned()), column)
        }
        (Some(b'"'), _) => converted(Value::Text(parse(json)?), to, false),
        (_, Shape::Row(row)) => populated(json, before, row),
        (first, Shape::Plain(column)) => match column.data_type {
            DataType::Array(element) if first == Some(&b'[') => {
                let is_json = element.innermost() == DataType::Json;
                assign(texts(json, dimensions(json)?, is_json)?, column)
            }
            DataType::Array(_) => Err(failed("expected JSON array")),
            _ => assign(Value::Text(json.to_owned()), column),
        },
        (Some(b'['), Shape::List(item)) => {
            let elements = elements(json)?;
            check_list(item, elements.len())?;
            if elements.first().is_some_and(|first| first.starts_with('[')) {
                return Err(several_dimensions(item));
            }
            let elements = elements.into_iter();
            let elements = elements.map(|element| of_json(element, &Value::Null, item));
            elements.collect::<Result<_>>().map(Value::Array)
        }
        (_, Shape::List(_)) => Err(failed("expected JSON array")),
    }
}

/// Returns the number of dimensions of a JSON array. As in PostgreSQL, its first value decides.
fn dimensions(array: &str) -> Result<usize> {
    let characters = array.chars().filter(|c| !c.is_ascii_whitespace());
    match characters.take_while(|c| *c == '[').count() {
        count @ ..=ARRAY_DIMENSIONS_MAX => Ok(count),
        count => Err(SqlState::LimitExceeded.failed(format!(
            "number of array dimensions ({count}) exceeds the maximum allowed \
             ({ARRAY_DIMENSIONS_MAX})"
        ))),
    }
}

/// Returns the texts of the values in a JSON array with this number of dimensions. With `is_json`,
/// strings keep their quotes.
fn texts(json: &str, dimensions: usize, is_json: bool) -> Result<Value> {
    match (dimensions, json.as_bytes().first()) {
        (0, Some(b'n')) => Ok(Value::Null),
        (0, Some(b'"')) if !is_json => parse(json).map(Value::Text),
        (0, _) => Ok(Value::Text(json.to_owned())),
        (_, Some(b'[')) => {
            let rows = elements(json)?.into_iter();
            let rows = rows.map(|row| texts(row, dimensions - 1, is_json));
            let mut rows: Vec<Value> = rows.collect::<Result<_>>()?;
            // An array whose rows are all empty has no dimensions.
            if rows.iter().all(|row| *row == Value::Array(Vec::new())) {
                rows.clear();
            }
            Ok(Value::Array(rows))
        }
        _ => Err(failed("expected JSON array")),
    }
}

/// Gives the arrays in a row type the dimensions that they have in a JSON object. In PostgreSQL,
/// the type of an array does not limit its dimensions.
pub fn take_dimensions(row: &mut RowType, object: &str) {
    let members: Members<'_> = parse(object).unwrap_or_default();
    for (name, shape) in &mut row.fields {
        if let Shape::Plain(column) = shape
            && let DataType::Array(element) = &mut column.data_type
            && let Some(array) = members.get(name.as_str()).map(|member| member.get())
            && let Ok(count @ 1..) = dimensions(array)
            && array.contains(|c: char| !matches!(c, '[' | ']' | ',') && !c.is_whitespace())
        {
            *element = element.with_dimensions(count);
        }
    }
}
