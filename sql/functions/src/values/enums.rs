//! Enum types in Arrow.
//!
//! A value is an Arrow LargeBinary, which no other SQL type uses: the position of the label, the
//! byte 0, and the label. So values sort and compare like their labels, and can be shown without
//! their type. The metadata of a field contains the type, which only literals need.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::common::ScalarValue;
use types::enum_type::{EnumLabel, EnumType};
use types::ids::TypeId;
use types::schema::Column;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, SqlState};

use super::opaque;

/// Metadata key for the enum type of a field, as JSON.
pub const KEY: &str = "duet.enum";
/// The byte between the position and the label. Positions do not contain it.
const END: u8 = 0;
/// User-defined types have this many object ids, from [`FIRST_OID`] up.
const OIDS: u32 = 1 << 27;
/// The first object id of a user-defined type.
const FIRST_OID: u32 = 1 << 28;

/// Returns true for the Arrow type of enum values, and of the values of [`opaque`] types.
pub fn is_enum(arrow: &ArrowType) -> bool {
    *arrow == ArrowType::LargeBinary
}

/// Returns the object id of a type.
pub fn oid(id: TypeId) -> u32 {
    FIRST_OID + id % OIDS
}

/// Returns the object id that the catalog shows for arrays of an enum type or composite type.
pub fn array_oid(id: TypeId) -> u32 {
    oid(id) + OIDS
}

/// Encodes a value in its Arrow form.
pub fn to_bytes(label: &EnumLabel) -> Vec<u8> {
    [label.position.as_slice(), &[END], label.label.as_bytes()].concat()
}

/// Decodes a value from its Arrow form, also one of an [`opaque`] type. Returns `None` if the bytes
/// are invalid.
pub fn from_bytes(bytes: &[u8]) -> Option<Value> {
    if let Some(value) = opaque::from_bytes(bytes) {
        return Some(Value::Opaque(value));
    }
    let end = bytes.iter().position(|byte| *byte == END)?;
    let label = EnumLabel {
        position: bytes[..end].to_vec(),
        label: String::from_utf8(bytes[end + 1..].to_vec()).ok()?,
    };
    Some(Value::Enum(Arc::new(label)))
}

/// Returns the Arrow type that clients see instead of `arrow`, which can also be an array type.
pub fn shown_type(arrow: &ArrowType) -> ArrowType {
    match arrow {
        label if is_enum(label) => ArrowType::Utf8,
        ArrowType::List(item) => match shown_type(item.data_type()) {
            same if same == *item.data_type() => arrow.clone(),
            other => ArrowType::List(Arc::new(Field::new_list_field(other, true))),
        },
        other => other.clone(),
    }
}

/// Replaces enum values with their labels, and values of [`opaque`] types with their texts. Other
/// arrays stay unchanged.
pub fn shown(array: &ArrayRef) -> ArrayRef {
    match (array.data_type(), shown_type(array.data_type())) {
        (label, _) if is_enum(label) => {
            let values = array.as_binary::<i64>().iter();
            let labels = values.map(|bytes| match bytes.and_then(from_bytes) {
                Some(Value::Enum(label)) => Some(label.label.clone()),
                Some(Value::Opaque(value)) => Some(value.to_string()),
                _ => None,
            });
            Arc::new(labels.collect::<StringArray>())
        }
        (ArrowType::List(of), ArrowType::List(item)) if of != &item => {
            let list = array.as_list::<i32>();
            let (offsets, nulls) = (list.offsets().clone(), list.nulls().cloned());
            Arc::new(ListArray::new(item, offsets, shown(list.values()), nulls))
        }
        _ => Arc::clone(array),
    }
}

/// Returns a field for values of an enum type.
pub fn field(name: &str, of: &EnumType, nullable: bool) -> Field {
    let field = Field::new(name, ArrowType::LargeBinary, nullable);
    // The type has string keys only, so it always serializes.
    let definition = serde_json::to_string(of).unwrap_or_default();
    field.with_metadata([(KEY.to_owned(), definition)])
}

/// Returns the enum type of a field. Returns `None` for other fields, and for the result of an
/// expression that does not keep the type.
pub fn of(field: &Field) -> Option<EnumType> {
    let definition = field.metadata().get(KEY)?;
    serde_json::from_str(definition).ok()
}

/// Converts a value to an enum type.
///
/// # Errors
/// `TYPE_MISMATCH` if the value is no label of the type.
pub fn convert(value: Value, to: &EnumType) -> Result<Value> {
    let text = match &value {
        Value::Null => return Ok(Value::Null),
        Value::Text(text) => text,
        Value::Enum(label) => &label.label,
        other => {
            let from = other.data_type().map_or("unknown", |of| of.name().postgres);
            return Err(
                SqlState::CannotCast.mismatch(format!("cannot cast type {from} to {}", to.name))
            );
        }
    };
    match to.labelled(text) {
        Some(label) => Ok(Value::Enum(Arc::clone(label))),
        None => Err(invalid_label(text, to)),
    }
}

/// Converts the texts in an array to values of an enum type.
///
/// # Errors
/// As [`convert`].
pub fn convert_all(value: Value, to: &EnumType) -> Result<Value> {
    let Value::Array(elements) = value else {
        return convert(value, to);
    };
    let elements = elements.into_iter().map(|element| convert_all(element, to));
    elements.collect::<Result<_>>().map(Value::Array)
}

/// Returns the brackets after the name of a column's enum type: one pair for each dimension of its
/// arrays.
pub fn brackets(column: &Column) -> String {
    match column.data_type {
        DataType::Array(of) if column.is_enum_array() => "[]".repeat(of.dimensions()),
        _ => String::new(),
    }
}

/// Replaces the texts in an array with the Arrow forms of their labels.
///
/// # Errors
/// As [`convert`].
pub fn encoded(value: Value, to: &EnumType) -> Result<Value> {
    if let Value::Array(elements) = value {
        let elements = elements.into_iter().map(|element| encoded(element, to));
        return elements.collect::<Result<_>>().map(Value::Array);
    }
    Ok(match convert(value, to)? {
        Value::Enum(label) => Value::Bytes(to_bytes(&label)),
        null => null,
    })
}

/// Returns the Arrow form of the label with this text.
///
/// # Errors
/// `TYPE_MISMATCH` if the type has no such label.
pub fn literal(text: &str, to: &EnumType) -> Result<ScalarValue> {
    match to.labelled(text) {
        Some(label) => Ok(ScalarValue::LargeBinary(Some(to_bytes(label)))),
        None => Err(invalid_label(text, to)),
    }
}

/// Returns PostgreSQL's error for a text that is no label of the type.
fn invalid_label(text: &str, of: &EnumType) -> Error {
    let shown: String = text.chars().take(64).collect();
    mismatch(format!(
        "invalid input value for enum {}: \"{shown}\"",
        of.name
    ))
}

/// Returns the name of a column's type, as PostgreSQL's messages spell it.
pub fn type_name(column: &Column) -> &str {
    match (&column.enum_type, &column.domain) {
        (Some(of), _) => &of.name,
        (None, Some(of)) => &of.name,
        (None, None) => column.data_type.name().postgres,
    }
}

/// Returns the id of a column's enum type.
pub fn id_of(column: &Column) -> Option<TypeId> {
    column.enum_type.as_ref().map(|of| of.id)
}

fn mismatch(message: String) -> Error {
    Error::new(ErrorCode::TypeMismatch, message)
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::LargeBinaryArray;

    use super::*;

    #[test]
    fn values_sort_like_their_labels_and_keep_them() {
        let mut of = EnumType {
            id: 7,
            namespace: "demo".to_owned(),
            name: "mood".to_owned(),
            labels: Vec::new(),
        };
        for label in ["sad", "ok", "happy"] {
            of.insert(usize::MAX, label.to_owned());
        }
        // A label between two others gets a longer position.
        of.insert(1, "so so".to_owned());
        let field = field("m", &of, true);
        assert_eq!(super::of(&field), Some(of.clone()));
        let bytes: Vec<Vec<u8>> = of.labels.iter().map(|label| to_bytes(label)).collect();
        assert!(bytes.is_sorted());
        for (label, bytes) in of.labels.iter().zip(&bytes) {
            assert_eq!(from_bytes(bytes), Some(Value::Enum(Arc::clone(label))));
            // If the bytes are read as text by mistake, the result must be an error, not a wrong
            // text.
            assert!(std::str::from_utf8(bytes).is_err());
        }
        let array: ArrayRef = Arc::new(LargeBinaryArray::from_iter(
            bytes.iter().map(Some).chain([None]),
        ));
        let labels = shown(&array);
        let labels: Vec<_> = labels.as_string::<i32>().iter().collect();
        let expected = [Some("sad"), Some("so so"), Some("ok"), Some("happy"), None];
        assert_eq!(labels, expected);
        let convert = |value| convert(value, &of);
        let text = |text: &str| Value::Text(text.to_owned());
        let ok = convert(text("ok")).expect("is a label");
        assert_eq!(convert(ok.clone()), Ok(ok));
        let error = convert(text("OK")).expect_err("is no label");
        assert_eq!(error.message, "invalid input value for enum mood: \"OK\"");
        let error = convert(Value::Int(1)).expect_err("is a number");
        assert_eq!(error.message, "cannot cast type integer to mood");
        assert!((FIRST_OID..FIRST_OID * 2).contains(&oid(u32::MAX)));
    }
}
