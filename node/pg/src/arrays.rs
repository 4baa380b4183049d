//! Arrays in PostgreSQL's text and binary formats. The SQL service returns them as JSON, and takes
//! them as literals such as `{a,b}`.

use bytes::{BufMut, BytesMut};
use fallible_iterator::FallibleIterator;
use pgwire::api::Type;
use pgwire::api::results::FieldFormat;
use postgres_protocol::IsNull;
use postgres_protocol::types::{ArrayDimension, ArrayValues, array_from_sql, array_to_sql};
use serde_json::value::RawValue;
use sql::query::{pg_array_of, pg_element_of};
use sql::values::cast;
use types::cell::to_text;
use types::limits::ARRAY_DIMENSIONS_MAX;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result};

use super::values;

/// Returns the type of the elements, or None if the type is not an array.
pub fn element(of: &Type) -> Option<Type> {
    values::known(pg_element_of(of.oid())?)
}

/// Returns the type of arrays with elements of this type.
pub fn array_of(element: &Type) -> Option<Type> {
    values::known(pg_array_of(element.oid())?)
}

fn invalid(problem: impl std::fmt::Display) -> Error {
    let message = format!("cannot convert an array of the result: {problem}");
    Error::new(ErrorCode::InternalError, message)
}

/// Checks the number of dimensions. A result has too many if the column was described to the client
/// as an array, but now contains JSON documents, because its view was replaced.
fn check_dimensions(dimensions: usize) -> Result<()> {
    if dimensions <= ARRAY_DIMENSIONS_MAX {
        return Ok(());
    }
    let message = format!(
        "number of array dimensions ({dimensions}) exceeds the maximum allowed \
         ({ARRAY_DIMENSIONS_MAX})"
    );
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}

// ---- Results ----------------------------------------------------------------------------------

/// Appends an array, given as the text of a JSON array.
///
/// # Errors
/// INTERNAL_ERROR if the text is not an array with such elements, and VALUE_TOO_LARGE if it has too
/// many dimensions.
pub fn push(
    out: &mut BytesMut,
    list: &str,
    array: &Type,
    element: &Type,
    format: FieldFormat,
) -> Result<()> {
    match format {
        FieldFormat::Text => {
            let is_vector = matches!(*array, Type::INT2_VECTOR | Type::OID_VECTOR);
            let mut text = String::new();
            push_text(&mut text, list, element, 1)?;
            // PostgreSQL writes vectors as `1 2`, without braces and commas.
            let shown = match is_vector {
                true => text.trim_matches(['{', '}']).replace(',', " "),
                false => text,
            };
            out.put_slice(shown.as_bytes());
            Ok(())
        }
        FieldFormat::Binary => push_binary(out, list, element),
    }
}

fn items(list: &str) -> Result<Vec<Box<RawValue>>> {
    serde_json::from_str(list).map_err(invalid)
}

fn data_type(element: &Type) -> DataType {
    values::data_type(element).unwrap_or(DataType::Text)
}

/// Returns true if an element of an array is itself an array. The JSON of a BYTEA is an array of
/// numbers.
fn is_list(item: &str, element: &Type) -> bool {
    match *element {
        Type::BYTEA => item.starts_with("[[") || item.starts_with("[null"),
        _ => item.starts_with('['),
    }
}

/// Appends the text of an array. `dimension` is 1 for the outermost array, 2 for its elements, and
/// so on.
fn push_text(out: &mut String, list: &str, element: &Type, dimension: usize) -> Result<()> {
    check_dimensions(dimension)?;
    let data_type = data_type(element);
    out.push('{');
    for (at, item) in items(list)?.iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        match item.get() {
            "null" => out.push_str("NULL"),
            item if is_list(item, element) => push_text(out, item, element, dimension + 1)?,
            item => {
                let mut text = BytesMut::new();
                let value = values::value(item, data_type)?;
                values::push_value(&mut text, value, element, FieldFormat::Text)?;
                push_quoted(out, std::str::from_utf8(&text).map_err(invalid)?);
            }
        }
    }
    out.push('}');
    Ok(())
}

/// Appends an element, in quotes if it needs them.
fn push_quoted(out: &mut String, text: &str) {
    let is_special = |c: char| matches!(c, '{' | '}' | ',' | '"' | '\\' | ' ' | '\t'..='\r');
    if !text.is_empty() && !text.contains(is_special) && !text.eq_ignore_ascii_case("null") {
        out.push_str(text);
        return;
    }
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.push('\\');
        }
        out.push(c);
    }
    out.push('"');
}

/// Appends an array in binary format: its dimensions, the type of its elements, and the elements.
fn push_binary(out: &mut BytesMut, list: &str, element: &Type) -> Result<()> {
    let mut dimensions = Vec::new();
    let mut found = items(list)?;
    let mut length = found.len();
    while length > 0 {
        let (len, lower_bound) = (i32::try_from(length).map_err(invalid)?, 1);
        dimensions.push(ArrayDimension { len, lower_bound });
        check_dimensions(dimensions.len())?;
        if !found.iter().any(|item| is_list(item.get(), element)) {
            break;
        }
        let inner: Result<Vec<_>> = found.iter().map(|item| items(item.get())).collect();
        let inner = inner?;
        length = inner.first().map_or(0, Vec::len);
        if inner.iter().any(|list| list.len() != length) {
            return Err(invalid("its arrays have different lengths"));
        }
        found = inner.into_iter().flatten().collect();
    }
    let data_type = data_type(element);
    let write = |item: Box<RawValue>, out: &mut BytesMut| {
        if item.get() == "null" {
            return Ok(IsNull::Yes);
        }
        let value = values::value(item.get(), data_type)?;
        values::push_value(out, value, element, FieldFormat::Binary)?;
        Ok(IsNull::No)
    };
    array_to_sql(dimensions, element.oid(), found, write, out)
        .map_err(|error| error.downcast().map_or_else(invalid, |ours| *ours))
}

// ---- Parameters -------------------------------------------------------------------------------

/// Returns the literal for an array in binary format. Returns None if the bytes are not an array.
pub fn from_binary(bytes: &[u8], element: &Type) -> Option<String> {
    let array = array_from_sql(bytes).ok()?;
    let lengths = array.dimensions().map(|dimension| Ok(dimension.len));
    let lengths: Vec<i32> = lengths.collect().ok()?;
    if lengths.len() > ARRAY_DIMENSIONS_MAX {
        return None;
    }
    let (mut items, mut literal) = (array.values(), String::new());
    match lengths.is_empty() || lengths.contains(&0) {
        true => literal.push_str("{}"),
        false => take_row(&mut items, &lengths, element, &mut literal)?,
    }
    matches!(items.next(), Ok(None)).then_some(literal)
}

/// Takes an array with these lengths, which are greater than 0, and appends its literal.
fn take_row(
    items: &mut ArrayValues<'_>,
    lengths: &[i32],
    element: &Type,
    literal: &mut String,
) -> Option<()> {
    let Some((length, of_rows)) = lengths.split_first() else {
        let before = literal.len();
        match items.next().ok()?? {
            None => literal.push_str("NULL"),
            Some(bytes) => match values::from_binary(bytes, element)? {
                Value::Text(text) => push_quoted(literal, &text),
                other => push_quoted(literal, &to_text(&cast(other, DataType::Text).ok()?)),
            },
        }
        return sql::work::step(1 + (literal.len() - before) / 64).ok();
    };
    literal.push('{');
    for at in 0..*length {
        if at > 0 {
            literal.push(',');
        }
        take_row(items, of_rows, element, literal)?;
    }
    literal.push('}');
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(list: &str, array: Type) -> String {
        let mut out = BytesMut::new();
        let element = element(&array).expect("is an array");
        push(&mut out, list, &array, &element, FieldFormat::Text).expect("fits");
        String::from_utf8(out.to_vec()).expect("is text")
    }

    #[test]
    fn arrays_have_postgresqls_text() {
        for (list, array, expected) in [
            (
                r#"["a","b c",null,"","null"]"#,
                Type::TEXT_ARRAY,
                r#"{a,"b c",NULL,"","null"}"#,
            ),
            (r#"["\"x\\"]"#, Type::TEXT_ARRAY, r#"{"\"x\\"}"#),
            ("[1,null]", Type::INT4_ARRAY, "{1,NULL}"),
            ("[true]", Type::BOOL_ARRAY, "{t}"),
            ("[[1,2],[3,4]]", Type::INT4_ARRAY, "{{1,2},{3,4}}"),
            ("[]", Type::INT8_ARRAY, "{}"),
            ("[2,1]", Type::INT2_VECTOR, "2 1"),
        ] {
            assert_eq!(text(list, array), expected, "{list}");
        }
    }

    #[test]
    fn deep_arrays_are_refused() {
        let nested = |depth: usize| format!("{}1{}", "[".repeat(depth), "]".repeat(depth));
        for format in [FieldFormat::Text, FieldFormat::Binary] {
            let push = |depth: usize| {
                let (array, element) = (Type::INT4_ARRAY, Type::INT4);
                push(
                    &mut BytesMut::new(),
                    &nested(depth),
                    &array,
                    &element,
                    format,
                )
            };
            assert_eq!(push(ARRAY_DIMENSIONS_MAX), Ok(()));
            for depth in [ARRAY_DIMENSIONS_MAX + 1, 100_000] {
                let error = push(depth).expect_err("is too deep");
                assert_eq!(error.code, ErrorCode::ValueTooLarge);
            }
        }
    }

    #[test]
    fn binary_arrays_survive_a_round_trip() {
        for (list, array, literal) in [
            ("[1,null,3]", Type::INT4_ARRAY, "{1,NULL,3}"),
            (r#"["a","b,c"]"#, Type::TEXT_ARRAY, r#"{a,"b,c"}"#),
            (r#"["1.50",null]"#, Type::NUMERIC_ARRAY, "{1.50,NULL}"),
            ("[]", Type::TEXT_ARRAY, "{}"),
            ("[[1,2],[null,4]]", Type::INT4_ARRAY, "{{1,2},{NULL,4}}"),
            ("[[[1],null]]", Type::BYTEA_ARRAY, r#"{{"\\x01",NULL}}"#),
        ] {
            let element = element(&array).expect("is an array");
            let mut out = BytesMut::new();
            push(&mut out, list, &array, &element, FieldFormat::Binary).expect("fits");
            assert_eq!(from_binary(&out, &element).as_deref(), Some(literal));
            assert_eq!(from_binary(&out[..out.len() - 1], &element), None);
        }
    }

    #[test]
    fn an_empty_dimension_makes_the_whole_array_empty() {
        let header = |lengths: &[i32]| {
            let mut bytes = BytesMut::new();
            bytes.put_i32(i32::try_from(lengths.len()).expect("fits"));
            bytes.put_i32(0);
            bytes.put_u32(Type::INT4.oid());
            for length in lengths {
                bytes.put_i32(*length);
                bytes.put_i32(1);
            }
            from_binary(&bytes, &Type::INT4)
        };
        assert_eq!(header(&[i32::MAX, 0]).as_deref(), Some("{}"));
        assert_eq!(header(&[i32::MAX, 1]), None);
        assert_eq!(header(&[-1]), None);
        assert_eq!(header(&[1; ARRAY_DIMENSIONS_MAX + 1]), None);
    }
}
