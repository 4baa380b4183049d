//! The types of [`types::opaque`] in Arrow.
//!
//! A value is an Arrow LargeBinary, as the labels of enum types are. It consists of the byte
//! [`START`], the number of its type, and its bytes. So Arrow compares the values correctly, and
//! they can be shown even if an expression has lost the metadata that names their type.

use types::opaque::{OpaqueType, OpaqueValue};

/// The first byte. No text in UTF-8 and no enum value starts with it.
const START: u8 = 0xff;

/// Encodes a value in its Arrow form.
pub fn to_bytes(value: &OpaqueValue) -> Vec<u8> {
    with_type(value.of(), value.bytes())
}

/// Same as [`to_bytes`], for the valid bytes of a value.
pub fn with_type(of: OpaqueType, bytes: &[u8]) -> Vec<u8> {
    [&[START, of.into()][..], bytes].concat()
}

/// Decodes a value from its Arrow form. Returns `None` for other bytes, such as an enum value.
pub fn from_bytes(bytes: &[u8]) -> Option<OpaqueValue> {
    let [START, number, value @ ..] = bytes else {
        return None;
    };
    OpaqueValue::from_bytes(OpaqueType::numbered(*number)?, value.to_vec())
}

/// Returns the bytes in the Arrow form of a value. Returns `None` if it has another type.
pub fn bytes_of(bytes: &[u8], of: OpaqueType) -> Option<&[u8]> {
    bytes.strip_prefix(&[START, of.into()])
}
