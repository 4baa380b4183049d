//! The encoding of rows in the log, in the state and in messages.
//!
//! ```text
//! row   := schema version (u32, big-endian) field*
//! field := column id (varint) tag (u8) payload
//! ```
//! Each field names its column, so rows need not be rewritten after ADD, DROP or RENAME COLUMN. If
//! a row has no field for a column, the column was added later, and has its default for old rows.
//! NULL is stored as a field. Fields are in ascending order of column id.
//!
//! The field of an enum value has only the position of the label, which stays the same if the label
//! is renamed. [`crate::enum_type::add_label`] adds the label.
//!
//! The payload of an array is its length in bytes, followed by a tag and a payload for each
//! element. The payload of a NUMERIC is its text. The payload of an INTERVAL consists of its
//! months, days and microseconds. The payload of a type in [`crate::opaque`] is the number of the
//! type, the length of the value in bytes, and these bytes.
//!
//! A row of a table with a TTL starts with a field for the id [`WRITTEN_AT`], which no column has.

use std::sync::Arc;

use crate::enum_type::EnumLabel;
use crate::file::FileReference;
use crate::ids::{ColumnId, WallTimeUs};
use crate::interval::Interval;
use crate::limits::ARRAY_DIMENSIONS_MAX;
use crate::numeric::Numeric;
use crate::opaque::{OpaqueType, OpaqueValue};
use crate::value::Value;

/// Id of the field that contains the time of the last write, as a `Timestamp`. No column has this
/// id, so it is the first field, and readers of columns skip it.
pub const WRITTEN_AT: ColumnId = 0;

/// The bytes are damaged, or were written by a newer version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the row is damaged, or was written by a newer version")]
pub struct MalformedRow;

mod tag {
    pub const NULL: u8 = 0;
    pub const FALSE: u8 = 1;
    pub const TRUE: u8 = 2;
    pub const SMALL_INT: u8 = 3;
    pub const INT: u8 = 4;
    pub const BIG_INT: u8 = 5;
    pub const FLOAT: u8 = 6;
    pub const DOUBLE: u8 = 7;
    pub const DECIMAL: u8 = 8;
    pub const TEXT: u8 = 9;
    pub const TIMESTAMP: u8 = 10;
    pub const DATE_TIME: u8 = 11;
    pub const DATE: u8 = 12;
    pub const TIME: u8 = 13;
    pub const UUID: u8 = 14;
    pub const JSON: u8 = 15;
    pub const BYTES: u8 = 16;
    pub const FILE: u8 = 17;
    pub const ENUM: u8 = 18;
    pub const ARRAY: u8 = 19;
    pub const NUMERIC: u8 = 20;
    pub const INTERVAL: u8 = 21;
    pub const OPAQUE: u8 = 22;
}

/// Encodes a row. The fields must be in ascending order of column id.
pub fn encode<'a>(
    schema_version: u32,
    fields: impl IntoIterator<Item = (ColumnId, &'a Value), IntoIter: Clone>,
) -> Vec<u8> {
    /// Room for a field's column id, its tag, and a length or a number.
    const FIELD_BYTES: usize = 12;
    let fields = fields.into_iter();
    let sizes = fields
        .clone()
        .map(|(_, value)| FIELD_BYTES + value.text_bytes());
    let mut out = Vec::with_capacity(size_of::<u32>() + sizes.sum::<usize>());
    out.extend_from_slice(&schema_version.to_be_bytes());
    for (column, value) in fields {
        put_varint(&mut out, u128::from(column));
        put_value(&mut out, value);
    }
    out
}

/// Returns the schema version of an encoded row.
pub fn schema_version(row: &[u8]) -> Result<u32, MalformedRow> {
    let head = row.first_chunk::<4>().ok_or(MalformedRow)?;
    Ok(u32::from_be_bytes(*head))
}

/// Returns the time at which a row was written. Returns `None` if its table has no TTL.
pub fn written_at(row: &[u8]) -> Result<Option<WallTimeUs>, MalformedRow> {
    let mut rest = row.get(4..).ok_or(MalformedRow)?;
    if rest.is_empty() || take_varint(&mut rest)? != u128::from(WRITTEN_AT) {
        return Ok(None);
    }
    match take_value(&mut rest)? {
        Value::Timestamp(at) => Ok(Some(at)),
        _ => Err(MalformedRow),
    }
}

/// Decodes all fields of a row, in ascending order of column id.
pub fn decode(row: &[u8]) -> Result<Vec<(ColumnId, Value)>, MalformedRow> {
    let mut fields = Vec::new();
    visit_fields(row, |column, field| {
        let value = match field {
            Field::Text(text) => Value::Text(text.to_owned()),
            Field::Other(value) => value,
        };
        fields.push((column, value));
    })?;
    Ok(fields)
}

/// The value of a field. A text stays in the row, so that it need not be copied.
pub enum Field<'a> {
    /// A value of the type TEXT.
    Text(&'a str),
    /// Any other value.
    Other(Value),
}

/// Calls `found` with each field of a row, in ascending order of column id.
pub fn visit_fields<'a>(
    row: &'a [u8],
    mut found: impl FnMut(ColumnId, Field<'a>),
) -> Result<(), MalformedRow> {
    let mut rest = row.get(4..).ok_or(MalformedRow)?;
    while !rest.is_empty() {
        let column = take_varint(&mut rest)?
            .try_into()
            .map_err(|_| MalformedRow)?;
        let field = match rest {
            [tag::TEXT, text @ ..] => {
                rest = text;
                Field::Text(str::from_utf8(take_slice(&mut rest)?).map_err(|_| MalformedRow)?)
            }
            _ => Field::Other(take_value(&mut rest)?),
        };
        found(column, field);
    }
    Ok(())
}

/// Decodes only the `wanted` columns, which must be in ascending order. Calls `found` with the
/// index in `wanted` and the value of each column that the row has.
pub fn decode_columns(
    row: &[u8],
    wanted: &[ColumnId],
    mut found: impl FnMut(usize, Value),
) -> Result<(), MalformedRow> {
    let mut rest = row.get(4..).ok_or(MalformedRow)?;
    let mut next = 0;
    while !rest.is_empty() && next < wanted.len() {
        let column: ColumnId = take_varint(&mut rest)?
            .try_into()
            .map_err(|_| MalformedRow)?;
        while wanted.get(next).is_some_and(|id| *id < column) {
            next += 1;
        }
        if wanted.get(next) == Some(&column) {
            found(next, take_value(&mut rest)?);
            next += 1;
        } else {
            skip_value(&mut rest)?;
        }
    }
    Ok(())
}

/// Returns the cells of a row that describe a file, with their columns.
pub fn files(row: &[u8]) -> Result<Vec<(ColumnId, FileReference)>, MalformedRow> {
    let mut rest = row.get(4..).ok_or(MalformedRow)?;
    let mut files = Vec::new();
    while !rest.is_empty() {
        let column = take_varint(&mut rest)?;
        if !matches!(rest, [tag::FILE, ..]) {
            skip_value(&mut rest)?;
        } else if let Value::File(cell) = take_value(&mut rest)? {
            let column = ColumnId::try_from(column).map_err(|_| MalformedRow)?;
            files.extend(FileReference::parse(&cell).map(|file| (column, file)));
        }
    }
    Ok(files)
}

/// Returns the size of the files that the cells of a row describe, in bytes.
pub fn file_bytes(row: &[u8]) -> Result<u64, MalformedRow> {
    let sizes = files(row)?.into_iter().map(|(_, file)| file.size);
    Ok(sizes.fold(0, u64::saturating_add))
}

/// Encodes a single field, for `schema::Column::missing`.
pub fn encode_field(column: ColumnId, value: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, u128::from(column));
    put_value(&mut out, value);
    out
}

/// Decodes a single field.
pub fn decode_field(field: &[u8]) -> Result<(ColumnId, Value), MalformedRow> {
    let mut rest = field;
    let column = take_varint(&mut rest)?
        .try_into()
        .map_err(|_| MalformedRow)?;
    let value = take_value(&mut rest)?;
    if rest.is_empty() {
        Ok((column, value))
    } else {
        Err(MalformedRow)
    }
}

fn put_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::Null => out.push(tag::NULL),
        Value::Boolean(false) => out.push(tag::FALSE),
        Value::Boolean(true) => out.push(tag::TRUE),
        Value::SmallInt(v) => put_int(out, tag::SMALL_INT, i128::from(*v)),
        Value::Int(v) => put_int(out, tag::INT, i128::from(*v)),
        Value::BigInt(v) => put_int(out, tag::BIG_INT, i128::from(*v)),
        Value::Float(v) => put_fixed(out, tag::FLOAT, &v.to_be_bytes()),
        Value::Double(v) => put_fixed(out, tag::DOUBLE, &v.to_be_bytes()),
        Value::Decimal { unscaled, scale } => {
            out.push(tag::DECIMAL);
            out.push(*scale);
            put_varint(out, zigzag(*unscaled));
        }
        Value::Text(v) => put_bytes(out, tag::TEXT, v.as_bytes()),
        Value::Timestamp(v) => put_int(out, tag::TIMESTAMP, i128::from(*v)),
        Value::DateTime(v) => put_int(out, tag::DATE_TIME, i128::from(*v)),
        Value::Date(v) => put_int(out, tag::DATE, i128::from(*v)),
        Value::Time(v) => put_int(out, tag::TIME, i128::from(*v)),
        Value::Uuid(v) => put_fixed(out, tag::UUID, v),
        Value::Json(v) => put_bytes(out, tag::JSON, v.as_bytes()),
        Value::Bytes(v) => put_bytes(out, tag::BYTES, v),
        Value::File(v) => put_bytes(out, tag::FILE, v.as_bytes()),
        Value::Enum(v) => put_bytes(out, tag::ENUM, &v.position),
        Value::Array(elements) => {
            let mut encoded = Vec::new();
            elements.iter().for_each(|v| put_value(&mut encoded, v));
            put_bytes(out, tag::ARRAY, &encoded);
        }
        Value::Numeric(v) => put_bytes(out, tag::NUMERIC, v.as_str().as_bytes()),
        Value::Interval(v) => {
            put_int(out, tag::INTERVAL, v.months.into());
            put_varint(out, zigzag(v.days.into()));
            put_varint(out, zigzag(v.micros.into()));
        }
        Value::Opaque(v) => {
            out.push(tag::OPAQUE);
            put_bytes(out, v.of().into(), v.bytes());
        }
    }
}

fn take_value(rest: &mut &[u8]) -> Result<Value, MalformedRow> {
    let (&kind, after) = rest.split_first().ok_or(MalformedRow)?;
    *rest = after;
    Ok(match kind {
        tag::NULL => Value::Null,
        tag::FALSE => Value::Boolean(false),
        tag::TRUE => Value::Boolean(true),
        tag::SMALL_INT => Value::SmallInt(take_int(rest)?),
        tag::INT => Value::Int(take_int(rest)?),
        tag::BIG_INT => Value::BigInt(take_int(rest)?),
        tag::FLOAT => Value::Float(f32::from_be_bytes(take_fixed(rest)?)),
        tag::DOUBLE => Value::Double(f64::from_be_bytes(take_fixed(rest)?)),
        tag::DECIMAL => {
            let [scale] = take_fixed(rest)?;
            Value::Decimal {
                unscaled: unzigzag(take_varint(rest)?),
                scale,
            }
        }
        tag::TEXT => Value::Text(take_text(rest)?),
        tag::TIMESTAMP => Value::Timestamp(take_int(rest)?),
        tag::DATE_TIME => Value::DateTime(take_int(rest)?),
        tag::DATE => Value::Date(take_int(rest)?),
        tag::TIME => Value::Time(take_int(rest)?),
        tag::UUID => Value::Uuid(take_fixed(rest)?),
        tag::JSON => Value::Json(take_text(rest)?),
        tag::BYTES => Value::Bytes(take_slice(rest)?.to_vec()),
        tag::FILE => Value::File(take_text(rest)?),
        tag::ENUM => Value::Enum(Arc::new(EnumLabel {
            position: take_slice(rest)?.to_vec(),
            label: String::new(),
        })),
        tag::ARRAY => Value::Array(elements(take_slice(rest)?, 1)?),
        tag::NUMERIC => Value::Numeric(take_numeric(rest)?),
        tag::INTERVAL => Value::Interval(Interval {
            months: take_int(rest)?,
            days: take_int(rest)?,
            micros: take_int(rest)?,
        }),
        tag::OPAQUE => {
            let [number] = take_fixed(rest)?;
            let of = OpaqueType::numbered(number).ok_or(MalformedRow)?;
            let value = OpaqueValue::from_bytes(of, take_slice(rest)?.to_vec());
            Value::Opaque(value.ok_or(MalformedRow)?)
        }
        _ => return Err(MalformedRow),
    })
}

/// Decodes the elements of an array. `dimension` is 1 for the outermost array, 2 for its elements,
/// and so on. It limits the recursion.
fn elements(mut rest: &[u8], dimension: usize) -> Result<Vec<Value>, MalformedRow> {
    let mut found = Vec::new();
    while let Some((&kind, after)) = rest.split_first() {
        if kind != tag::ARRAY {
            found.push(take_value(&mut rest)?);
            continue;
        }
        if dimension == ARRAY_DIMENSIONS_MAX {
            return Err(MalformedRow);
        }
        rest = after;
        let row = take_slice(&mut rest)?;
        found.push(Value::Array(elements(row, dimension + 1)?));
    }
    Ok(found)
}

fn skip_value(rest: &mut &[u8]) -> Result<(), MalformedRow> {
    let [kind] = take_fixed(rest)?;
    match kind {
        tag::NULL | tag::FALSE | tag::TRUE => {}
        tag::SMALL_INT
        | tag::INT
        | tag::BIG_INT
        | tag::TIMESTAMP
        | tag::DATE_TIME
        | tag::DATE
        | tag::TIME => {
            take_varint(rest)?;
        }
        tag::FLOAT => {
            take_fixed::<4>(rest)?;
        }
        tag::DOUBLE => {
            take_fixed::<8>(rest)?;
        }
        tag::DECIMAL => {
            take_fixed::<1>(rest)?;
            take_varint(rest)?;
        }
        tag::UUID => {
            take_fixed::<16>(rest)?;
        }
        tag::INTERVAL => {
            for _ in 0..3 {
                take_varint(rest)?;
            }
        }
        tag::OPAQUE => {
            take_fixed::<1>(rest)?;
            take_slice(rest)?;
        }
        tag::TEXT | tag::JSON | tag::BYTES | tag::FILE | tag::ENUM | tag::ARRAY | tag::NUMERIC => {
            take_slice(rest)?;
        }
        _ => return Err(MalformedRow),
    }
    Ok(())
}

fn put_int(out: &mut Vec<u8>, tag: u8, value: i128) {
    out.push(tag);
    put_varint(out, zigzag(value));
}

fn put_fixed(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    out.extend_from_slice(bytes);
}

fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    put_varint(out, bytes.len() as u128);
    out.extend_from_slice(bytes);
}

fn take_int<T: TryFrom<i128>>(rest: &mut &[u8]) -> Result<T, MalformedRow> {
    unzigzag(take_varint(rest)?)
        .try_into()
        .map_err(|_| MalformedRow)
}

fn take_fixed<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], MalformedRow> {
    let (head, after) = rest.split_first_chunk::<N>().ok_or(MalformedRow)?;
    *rest = after;
    Ok(*head)
}

fn take_slice<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], MalformedRow> {
    let len = take_varint(rest)?.try_into().map_err(|_| MalformedRow)?;
    let (head, after) = rest.split_at_checked(len).ok_or(MalformedRow)?;
    *rest = after;
    Ok(head)
}

fn take_text(rest: &mut &[u8]) -> Result<String, MalformedRow> {
    String::from_utf8(take_slice(rest)?.to_vec()).map_err(|_| MalformedRow)
}

fn take_numeric(rest: &mut &[u8]) -> Result<Numeric, MalformedRow> {
    let text = std::str::from_utf8(take_slice(rest)?).map_err(|_| MalformedRow)?;
    let number = Numeric::parse_any(text).ok();
    // Refuse other spellings of the same number, such as `01`.
    number
        .filter(|number| number.as_str() == text)
        .ok_or(MalformedRow)
}

/// Maps numbers with a small absolute value to small unsigned numbers.
fn zigzag(value: i128) -> u128 {
    ((value << 1) ^ (value >> 127)) as u128
}

fn unzigzag(value: u128) -> i128 {
    ((value >> 1) as i128) ^ -((value & 1) as i128)
}

/// Appends a number in LEB128: seven bits in each byte, least significant first.
fn put_varint(out: &mut Vec<u8>, mut value: u128) {
    while value >= 0x80 {
        out.push((value as u8) | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn take_varint(rest: &mut &[u8]) -> Result<u128, MalformedRow> {
    // Decode up to 9 bytes (63 bits) with u64 arithmetic, which is faster than u128.
    let mut value = 0_u64;
    for (at, byte) in rest.iter().enumerate().take(9) {
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            *rest = &rest[at + 1..];
            return Ok(value.into());
        }
    }
    take_long_varint(rest)
}

fn take_long_varint(rest: &mut &[u8]) -> Result<u128, MalformedRow> {
    let mut value = 0_u128;
    for shift in (0..128).step_by(7) {
        let [byte] = take_fixed(rest)?;
        let bits = u128::from(byte & 0x7f);
        // The last byte of a u128 has room for only two bits. Refuse more, because they would be
        // lost.
        if bits << shift >> shift != bits {
            return Err(MalformedRow);
        }
        value |= bits << shift;
        if byte & 0x80 == 0 {
            return Ok(value);
        }
    }
    Err(MalformedRow)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_row_is_its_first_field_and_not_a_column() {
        let (at, text) = (Value::Timestamp(-7), Value::Text("x".to_owned()));
        let timed = encode(1, [(WRITTEN_AT, &at), (1, &text)]);
        assert_eq!(timed[..7], [0, 0, 0, 1, 0, 10, 13]);
        assert_eq!(written_at(&timed), Ok(Some(-7)));
        let mut found = Vec::new();
        decode_columns(&timed, &[1], |_, value| found.push(value)).expect("a row");
        assert_eq!(found, std::slice::from_ref(&text));

        assert_eq!(written_at(&encode(1, [(1, &at)])), Ok(None));
        assert_eq!(written_at(&encode(1, [])), Ok(None));
        assert_eq!(
            written_at(&encode(1, [(WRITTEN_AT, &text)])),
            Err(MalformedRow)
        );
        assert_eq!(written_at(&[0, 0, 0]), Err(MalformedRow));
    }

    #[test]
    fn an_array_with_too_many_dimensions_is_malformed() {
        let mut array = Value::Int(1);
        for dimension in 1..=ARRAY_DIMENSIONS_MAX + 1 {
            array = Value::Array(vec![array]);
            let expected = match dimension {
                ..=ARRAY_DIMENSIONS_MAX => Ok(vec![(1, array.clone())]),
                _ => Err(MalformedRow),
            };
            assert_eq!(decode(&encode(1, [(1, &array)])), expected);
        }
    }

    #[test]
    fn numbers_of_all_lengths_are_decoded() {
        for bits in 0..=128_u32 {
            let value = 1_u128.checked_shl(bits).unwrap_or(0).wrapping_sub(1);
            let mut encoded = Vec::new();
            put_varint(&mut encoded, value);
            for cut in 0..encoded.len() {
                assert_eq!(take_varint(&mut &encoded[..cut]), Err(MalformedRow));
            }
            encoded.push(7);
            let mut rest = encoded.as_slice();
            assert_eq!(take_varint(&mut rest), Ok(value));
            assert_eq!(rest, [7]);
        }
    }

    #[test]
    fn decoding_some_columns_agrees_with_decoding_all() {
        let values = [
            Value::Null,
            Value::Boolean(true),
            Value::Boolean(false),
            Value::SmallInt(-3),
            Value::Int(i32::MIN),
            Value::BigInt(i64::MAX),
            Value::Float(1.5),
            Value::Double(-2.5),
            Value::Decimal {
                unscaled: i128::MIN,
                scale: 4,
            },
            Value::Text("text".to_owned()),
            Value::Timestamp(-1),
            Value::DateTime(1),
            Value::Date(-7),
            Value::Time(5),
            Value::Uuid([7; 16]),
            Value::Json("{}".to_owned()),
            Value::Bytes(vec![0, 255]),
            Value::File("null".to_owned()),
            Value::Enum(Arc::new(EnumLabel {
                position: vec![0xa0, 2],
                label: String::new(),
            })),
            Value::Array(vec![Value::Int(1), Value::Null]),
            Value::Array(vec![Value::Array(vec![Value::Int(1), Value::Null])]),
            Value::Numeric(Numeric::parse("-1.50").expect("is a number")),
            Value::Interval(Interval {
                months: i32::MIN,
                days: 1,
                micros: i64::MAX,
            }),
        ];
        let ids = (0..).map(|i| i * 3 + 1);
        let fields: Vec<(ColumnId, &Value)> = ids.zip(&values).collect();
        let row = encode(1, fields.iter().copied());
        for wanted in 0..70 {
            let mut found = Vec::new();
            decode_columns(&row, &[wanted, 70], |at, value| found.push((at, value)))
                .expect("a row just encoded");
            let expected = fields.iter().find(|(id, _)| *id == wanted);
            assert_eq!(
                found,
                Vec::from_iter(expected.map(|(_, v)| (0, (*v).clone())))
            );
        }
        let mut all = Vec::new();
        let ids: Vec<ColumnId> = fields.iter().map(|(id, _)| *id).collect();
        decode_columns(&row, &ids, |at, value| all.push((ids[at], value))).expect("a row");
        assert_eq!(Ok(all), decode(&row));
    }
}
