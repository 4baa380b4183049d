//! Order-preserving encodings. The order of the encoded bytes is the order of the values.
//!
//! In byte strings, 0x00 is replaced with 0x00 0xff, and the end is marked with 0x00 0x01. So a
//! string sorts before every string that starts with it. In signed integers, the sign bit is
//! inverted. In floats, all bits are inverted if the number is negative, and otherwise only the
//! sign bit. -0 is stored as 0, and all NaNs are stored as the same one. A NUMERIC is stored
//! without zeros at the end of its fraction ([`Numeric::put_key`]), so that 1.5 and 1.50 have the
//! same key. An INTERVAL is stored as its length, so that one month and 30 days have the same key.
//! A value of a type in [`types::opaque`] is stored as a byte string after the number of the type.
//! Infinite values sort before or after all others of their type, and a NaN sorts last. Each value
//! starts with a tag. The tag of NULL is the smallest one (NULLS FIRST).
//!
//! An index can specify another order ([`put_ordered`]). All bits of a descending value are
//! inverted. The tag of NULL is the smallest one for NULLS FIRST, and the largest one for NULLS
//! LAST.

use std::ops::DerefMut;
use std::sync::Arc;

use types::enum_type::EnumLabel;
use types::interval::Interval;
use types::numeric::Numeric;
use types::opaque::{OpaqueType, OpaqueValue};
use types::schema::KeyOrder;
use types::value::Value;

use crate::Key;

/// The bytes of a key are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("key bytes are damaged or of an unknown form")]
pub struct MalformedKey;

mod tag {
    pub const NULL: u8 = 0x01;
    pub const FALSE: u8 = 0x02;
    pub const TRUE: u8 = 0x03;
    pub const SMALL_INT: u8 = 0x04;
    pub const INT: u8 = 0x05;
    pub const BIG_INT: u8 = 0x06;
    pub const FLOAT: u8 = 0x07;
    pub const DOUBLE: u8 = 0x08;
    pub const DECIMAL: u8 = 0x09;
    pub const TEXT: u8 = 0x0a;
    pub const TIMESTAMP: u8 = 0x0b;
    pub const DATE_TIME: u8 = 0x0c;
    pub const DATE: u8 = 0x0d;
    pub const TIME: u8 = 0x0e;
    pub const UUID: u8 = 0x0f;
    pub const JSON: u8 = 0x10;
    pub const BYTES: u8 = 0x11;
    pub const FILE: u8 = 0x12;
    pub const ENUM: u8 = 0x13;
    pub const ARRAY: u8 = 0x14;
    pub const NUMERIC: u8 = 0x15;
    pub const INTERVAL: u8 = 0x16;
    pub const OPAQUE: u8 = 0x17;
    /// The end of an array. It is smaller than all tags, so that an array sorts before every array
    /// that starts with it.
    pub const END: u8 = 0x00;
    /// NULL, if it comes after all other values. It is larger than all other tags, including
    /// inverted ones.
    pub const NULL_LAST: u8 = 0xfe;
}

const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xff;
const END: u8 = 0x01;

/// A list to which encoded bytes are appended.
pub trait Buffer: DerefMut<Target = [u8]> {
    /// Appends bytes.
    fn extend_from_slice(&mut self, bytes: &[u8]);

    /// Appends a byte.
    #[inline]
    fn push(&mut self, byte: u8) {
        self.extend_from_slice(&[byte]);
    }
}

impl Buffer for Vec<u8> {
    #[inline]
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        Vec::extend_from_slice(self, bytes);
    }
}

impl Buffer for Key {
    #[inline]
    fn extend_from_slice(&mut self, bytes: &[u8]) {
        Key::extend_from_slice(self, bytes);
    }
}

/// Appends a byte string.
pub fn put_bytes(key: &mut impl Buffer, bytes: &[u8]) {
    for part in bytes.split_inclusive(|byte| *byte == ESCAPE) {
        key.extend_from_slice(part);
        if part.ends_with(&[ESCAPE]) {
            key.push(ESCAPED_ZERO);
        }
    }
    key.extend_from_slice(&[ESCAPE, END]);
}

/// Takes a byte string from the front of `rest`.
pub fn take_bytes(rest: &mut &[u8]) -> Result<Vec<u8>, MalformedKey> {
    let mut bytes = Vec::new();
    loop {
        match take_fixed::<1>(rest)? {
            [ESCAPE] => match take_fixed::<1>(rest)? {
                [END] => return Ok(bytes),
                [ESCAPED_ZERO] => bytes.push(ESCAPE),
                _ => return Err(MalformedKey),
            },
            [byte] => bytes.push(byte),
        }
    }
}

/// Takes a name from the front of `rest`.
pub fn take_name(rest: &mut &[u8]) -> Result<String, MalformedKey> {
    String::from_utf8(take_bytes(rest)?).map_err(|_| MalformedKey)
}

/// Takes a big-endian u32 from the front of `rest`.
pub fn take_u32(rest: &mut &[u8]) -> Result<u32, MalformedKey> {
    take_fixed(rest).map(u32::from_be_bytes)
}

/// Takes a big-endian u64 from the front of `rest`.
pub fn take_u64(rest: &mut &[u8]) -> Result<u64, MalformedKey> {
    take_fixed(rest).map(u64::from_be_bytes)
}

/// Takes `N` bytes from the front of `rest`.
pub fn take_fixed<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], MalformedKey> {
    let (head, after) = rest.split_first_chunk::<N>().ok_or(MalformedKey)?;
    *rest = after;
    Ok(*head)
}

/// Appends a value.
pub fn put_value(key: &mut impl Buffer, value: &Value) {
    match value {
        Value::Null => key.push(tag::NULL),
        Value::Boolean(false) => key.push(tag::FALSE),
        Value::Boolean(true) => key.push(tag::TRUE),
        Value::SmallInt(v) => put_tagged(key, tag::SMALL_INT, &(v ^ i16::MIN).to_be_bytes()),
        Value::Int(v) => put_tagged(key, tag::INT, &(v ^ i32::MIN).to_be_bytes()),
        Value::BigInt(v) => put_tagged(key, tag::BIG_INT, &(v ^ i64::MIN).to_be_bytes()),
        Value::Float(v) => put_tagged(key, tag::FLOAT, &order_f32(*v).to_be_bytes()),
        Value::Double(v) => put_tagged(key, tag::DOUBLE, &order_f64(*v).to_be_bytes()),
        Value::Decimal { unscaled, scale } => {
            // All values of a column have the same scale, so their order is that of the unscaled
            // numbers.
            put_tagged(key, tag::DECIMAL, &[*scale]);
            key.extend_from_slice(&(unscaled ^ i128::MIN).to_be_bytes());
        }
        Value::Text(v) => put_tagged_bytes(key, tag::TEXT, v.as_bytes()),
        Value::Timestamp(v) => put_tagged(key, tag::TIMESTAMP, &(v ^ i64::MIN).to_be_bytes()),
        Value::DateTime(v) => put_tagged(key, tag::DATE_TIME, &(v ^ i64::MIN).to_be_bytes()),
        Value::Date(v) => put_tagged(key, tag::DATE, &(v ^ i32::MIN).to_be_bytes()),
        Value::Time(v) => put_tagged(key, tag::TIME, &(v ^ i64::MIN).to_be_bytes()),
        Value::Uuid(v) => put_tagged(key, tag::UUID, v),
        Value::Json(v) => put_tagged_bytes(key, tag::JSON, v.as_bytes()),
        Value::Bytes(v) => put_tagged_bytes(key, tag::BYTES, v),
        Value::File(v) => put_tagged_bytes(key, tag::FILE, v.as_bytes()),
        // Store the position of the label, not its text. Positions sort in the order of the enum,
        // and stay the same if a label is renamed.
        Value::Enum(v) => put_tagged_bytes(key, tag::ENUM, &v.position),
        // As in PostgreSQL, NULL is the largest element.
        Value::Array(elements) => {
            key.push(tag::ARRAY);
            for element in elements {
                match element {
                    Value::Null => key.push(tag::NULL_LAST),
                    element => put_value(key, element),
                }
            }
            key.push(tag::END);
        }
        Value::Numeric(v) => {
            let mut bytes = Vec::new();
            v.put_key(&mut bytes);
            put_tagged(key, tag::NUMERIC, &bytes);
        }
        Value::Interval(v) => {
            let length = v.length() ^ i128::MIN;
            put_tagged(key, tag::INTERVAL, &length.to_be_bytes());
        }
        Value::Opaque(v) => {
            key.push(tag::OPAQUE);
            put_tagged_bytes(key, v.of().into(), v.bytes());
        }
    }
}

/// Appends a value, so that keys sort in `order`.
pub fn put_ordered(key: &mut impl Buffer, value: &Value, order: KeyOrder) {
    if value.is_null() {
        key.push(match order.nulls_first {
            true => tag::NULL,
            false => tag::NULL_LAST,
        });
        return;
    }
    let start = key.len();
    put_value(key, value);
    if order.descending {
        key[start..].iter_mut().for_each(|byte| *byte = !*byte);
    }
}

/// Takes a value from the front of `rest`.
pub fn take_value(rest: &mut &[u8]) -> Result<Value, MalformedKey> {
    let [kind] = take_fixed(rest)?;
    Ok(match kind {
        tag::NULL => Value::Null,
        tag::FALSE => Value::Boolean(false),
        tag::TRUE => Value::Boolean(true),
        tag::SMALL_INT => Value::SmallInt(i16::from_be_bytes(take_fixed(rest)?) ^ i16::MIN),
        tag::INT => Value::Int(i32::from_be_bytes(take_fixed(rest)?) ^ i32::MIN),
        tag::BIG_INT => Value::BigInt(take_i64(rest)?),
        tag::FLOAT => Value::Float(unorder_f32(u32::from_be_bytes(take_fixed(rest)?))),
        tag::DOUBLE => Value::Double(unorder_f64(u64::from_be_bytes(take_fixed(rest)?))),
        tag::DECIMAL => {
            let [scale] = take_fixed(rest)?;
            let unscaled = i128::from_be_bytes(take_fixed(rest)?) ^ i128::MIN;
            Value::Decimal { unscaled, scale }
        }
        tag::TEXT => Value::Text(take_name(rest)?),
        tag::TIMESTAMP => Value::Timestamp(take_i64(rest)?),
        tag::DATE_TIME => Value::DateTime(take_i64(rest)?),
        tag::DATE => Value::Date(i32::from_be_bytes(take_fixed(rest)?) ^ i32::MIN),
        tag::TIME => Value::Time(take_i64(rest)?),
        tag::UUID => Value::Uuid(take_fixed(rest)?),
        tag::JSON => Value::Json(take_name(rest)?),
        tag::BYTES => Value::Bytes(take_bytes(rest)?),
        tag::FILE => Value::File(take_name(rest)?),
        tag::ENUM => Value::Enum(Arc::new(EnumLabel {
            position: take_bytes(rest)?,
            label: String::new(),
        })),
        tag::ARRAY => Value::Array(take_elements(rest)?),
        tag::NUMERIC => Value::Numeric(Numeric::take_key(rest).ok_or(MalformedKey)?),
        tag::INTERVAL => {
            let length = i128::from_be_bytes(take_fixed(rest)?) ^ i128::MIN;
            Value::Interval(Interval::from_length(length).ok_or(MalformedKey)?)
        }
        tag::OPAQUE => {
            let [number] = take_fixed(rest)?;
            let of = OpaqueType::numbered(number).ok_or(MalformedKey)?;
            let value = OpaqueValue::from_bytes(of, take_bytes(rest)?);
            Value::Opaque(value.ok_or(MalformedKey)?)
        }
        _ => return Err(MalformedKey),
    })
}

/// Decodes the elements of an array. Keys contain no arrays of arrays, so the recursion ends here.
fn take_elements(rest: &mut &[u8]) -> Result<Vec<Value>, MalformedKey> {
    let mut elements = Vec::new();
    loop {
        match rest.first() {
            None | Some(&tag::ARRAY | &tag::NULL) => return Err(MalformedKey),
            Some(&tag::END) => {
                *rest = &rest[1..];
                return Ok(elements);
            }
            Some(&tag::NULL_LAST) => {
                *rest = &rest[1..];
                elements.push(Value::Null);
            }
            Some(_) => elements.push(take_value(rest)?),
        }
    }
}

fn put_tagged(key: &mut impl Buffer, tag: u8, bytes: &[u8]) {
    key.push(tag);
    key.extend_from_slice(bytes);
}

fn put_tagged_bytes(key: &mut impl Buffer, tag: u8, bytes: &[u8]) {
    key.push(tag);
    put_bytes(key, bytes);
}

fn take_i64(rest: &mut &[u8]) -> Result<i64, MalformedKey> {
    Ok(i64::from_be_bytes(take_fixed(rest)?) ^ i64::MIN)
}

/// The only NaN that is used in keys. The bits of `f32::NAN` are not guaranteed.
const NAN_F32: f32 = f32::from_bits(0x7fc0_0000);
/// The 64-bit counterpart of [`NAN_F32`].
const NAN_F64: f64 = f64::from_bits(0x7ff8_0000_0000_0000);

fn order_f32(value: f32) -> u32 {
    let value = if value.is_nan() { NAN_F32 } else { value + 0.0 };
    let bits = value.to_bits();
    if bits >> 31 == 1 {
        !bits
    } else {
        bits | 1 << 31
    }
}

fn unorder_f32(bits: u32) -> f32 {
    f32::from_bits(if bits >> 31 == 1 {
        bits & !(1 << 31)
    } else {
        !bits
    })
}

fn order_f64(value: f64) -> u64 {
    let value = if value.is_nan() { NAN_F64 } else { value + 0.0 };
    let bits = value.to_bits();
    if bits >> 63 == 1 {
        !bits
    } else {
        bits | 1 << 63
    }
}

fn unorder_f64(bits: u64) -> f64 {
    f64::from_bits(if bits >> 63 == 1 {
        bits & !(1 << 63)
    } else {
        !bits
    })
}
