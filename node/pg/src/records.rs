//! Records in PostgreSQL's binary format. The SQL service returns their texts, such as `(1,"a b")`.

use bytes::{BufMut, BytesMut};
use pgwire::api::Type;
use pgwire::api::results::FieldFormat;
use sql::values::array_text;
use types::cell::{JsonStyle, write_json};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result};

use super::arrays;
use super::values::{self, ColumnType};

/// Returns true if the values of a column are records, or arrays of them, in binary format.
pub fn is_binary(of: &ColumnType, format: FieldFormat) -> bool {
    format == FieldFormat::Binary && has_fields(of.pg.oid())
}

fn has_fields(oid: u32) -> bool {
    oid == Type::RECORD.oid() || oid == Type::RECORD_ARRAY.oid()
}

/// Appends such a value as a field of a `DataRow` message.
///
/// # Errors
/// INTERNAL_ERROR if the value is not the text of a record with these fields.
pub fn push(out: &mut BytesMut, value: &Value, of: &ColumnType) -> Result<()> {
    let text = match value {
        Value::Null => None,
        Value::Text(text) => Some(text.as_str()),
        _ => return Err(malformed()),
    };
    push_value(out, text, of.pg.oid(), &of.fields)
}

fn malformed() -> Error {
    let message = "a record of the result does not have the described fields";
    Error::new(ErrorCode::InternalError, message)
}

/// Appends the length and the bytes of a value with this text.
fn push_value(out: &mut BytesMut, text: Option<&str>, oid: u32, fields: &[u32]) -> Result<()> {
    let Some(text) = text else {
        out.put_i32(-1);
        return Ok(());
    };
    if !has_fields(oid) {
        return push_plain(out, text, oid);
    }
    let at = out.len();
    out.put_i32(0);
    match oid == Type::RECORD.oid() {
        true => push_record(out, text, fields)?,
        false => push_array(out, text, fields)?,
    }
    let length = count(out.len() - at - 4)?;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn count(number: usize) -> Result<i32> {
    i32::try_from(number).map_err(|_| malformed())
}

fn push_record(out: &mut BytesMut, text: &str, fields: &[u32]) -> Result<()> {
    let (types, texts) = (types_of(fields), texts_of(text).ok_or_else(malformed)?);
    // `()` is also the text of a record whose only field is NULL.
    if texts.len() != types.len().max(1) {
        return Err(malformed());
    }
    out.put_i32(count(types.len())?);
    for ((oid, fields), text) in types.into_iter().zip(texts) {
        out.put_u32(oid);
        push_value(out, text.as_deref(), oid, fields)?;
    }
    Ok(())
}

fn push_array(out: &mut BytesMut, text: &str, fields: &[u32]) -> Result<()> {
    let records = array_text::parse(text)?;
    // The number of dimensions, whether there are NULLs, and the type of the elements.
    out.put_i32((!records.is_empty()).into());
    out.put_i32(records.contains(&None).into());
    out.put_u32(Type::RECORD.oid());
    if !records.is_empty() {
        // The length and the first subscript.
        out.put_i32(count(records.len())?);
        out.put_i32(1);
    }
    let mut records = records.iter();
    records.try_for_each(|text| push_value(out, text.as_deref(), Type::RECORD.oid(), fields))
}

fn push_plain(out: &mut BytesMut, text: &str, oid: u32) -> Result<()> {
    let pg = values::known(oid).ok_or_else(malformed)?;
    let (value, data_type) = match arrays::element(&pg) {
        Some(_) => (Value::Array(array_text::parse_all(text)?), DataType::Json),
        None => {
            let data_type = values::data_type(&pg).unwrap_or(DataType::Text);
            (Value::Text(text.to_owned()), data_type)
        }
    };
    let mut cell = String::new();
    write_json(&value, JsonStyle::Cell, &mut cell);
    let of = ColumnType::new(data_type, Some(oid));
    values::push_field(out, &cell, &of, FieldFormat::Binary)
}

/// Returns the type of each field, with the types of its own fields.
fn types_of(mut fields: &[u32]) -> Vec<(u32, &[u32])> {
    let mut types = Vec::new();
    while let Some((oid, rest)) = fields.split_first() {
        let mut open = usize::from(has_fields(*oid));
        let own = rest.iter().take_while(|inner| {
            let is_within = open > 0;
            open =
                (open + usize::from(has_fields(**inner))).saturating_sub(usize::from(**inner == 0));
            is_within
        });
        let (own, after) = rest.split_at(own.count());
        types.push((*oid, own.strip_suffix(&[0]).unwrap_or(own)));
        fields = after;
    }
    types
}

/// Returns the texts of a record's fields, or `None` if the text is not that of a record.
fn texts_of(record: &str) -> Option<Vec<Option<String>>> {
    let inner = record.strip_prefix('(')?.strip_suffix(')')?;
    let (mut texts, mut text) = (Vec::new(), None::<String>);
    let (mut rest, mut is_quoted) = (inner.chars().peekable(), false);
    while let Some(next) = rest.next() {
        match next {
            ',' if !is_quoted => texts.push(text.take()),
            '\\' => text.get_or_insert_default().push(rest.next()?),
            '"' if !is_quoted || rest.next_if_eq(&'"').is_none() => {
                is_quoted = !is_quoted;
                text.get_or_insert_default();
            }
            other => text.get_or_insert_default().push(other),
        }
    }
    texts.push(text);
    Some(texts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_a_record_has_those_of_its_fields() {
        let texts = texts_of(r#"(1,,"","a,""b"" \\")"#).expect("is a record");
        let texts: Vec<_> = texts.iter().map(Option::as_deref).collect();
        assert_eq!(texts, [Some("1"), None, Some(""), Some(r#"a,"b" \"#)]);
        assert_eq!(texts_of("1,2"), None);
    }

    #[test]
    fn nested_records_have_their_own_fields() {
        let types = types_of(&[23, 2249, 25, 2287, 16, 0, 0, 20]);
        let expected: [(u32, &[u32]); 3] = [(23, &[]), (2249, &[25, 2287, 16, 0]), (20, &[])];
        assert_eq!(types, expected);
    }
}
