//! NUMERIC in Arrow.
//!
//! A value is an Arrow BinaryView, which no other SQL type uses: the key of the number, and its
//! scale. So the values sort like their numbers, but 1.50 does not equal 1.5. Queries therefore
//! compare only the keys (`rewrite::numerics`).

use std::str::FromStr;
use std::sync::Arc;

use bigdecimal::BigDecimal;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StringArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use types::numeric::{Numeric, NumericError};

/// Returns true for the Arrow type of NUMERIC.
pub fn is_numeric(arrow: &ArrowType) -> bool {
    *arrow == ArrowType::BinaryView
}

/// Encodes a number in its Arrow form.
pub fn to_bytes(number: &Numeric) -> Vec<u8> {
    let mut bytes = Vec::new();
    number.put_key(&mut bytes);
    let scale = u16::try_from(number.scale()).unwrap_or(u16::MAX);
    bytes.extend_from_slice(&scale.to_be_bytes());
    bytes
}

/// Decodes a number from its Arrow form. Returns `None` if the bytes are invalid.
pub fn from_bytes(bytes: &[u8]) -> Option<Numeric> {
    let mut rest = bytes;
    let number = Numeric::take_key(&mut rest)?;
    let scale = u16::from_be_bytes(rest.try_into().ok()?);
    number.with_scale(scale.into()).ok()
}

/// Converts a number to a type that supports calculations. Returns `None` for infinity and NaN.
pub fn to_big(number: &Numeric) -> Option<BigDecimal> {
    BigDecimal::from_str(number.as_str()).ok()
}

/// Converts the result of a calculation to a NUMERIC.
///
/// # Errors
/// If it has too many digits.
pub fn from_big(number: &BigDecimal) -> Result<Numeric, NumericError> {
    Numeric::parse(&number.to_plain_string())
}

/// Returns the Arrow type that clients see instead of `arrow`, which can also be an array type.
pub fn shown_type(arrow: &ArrowType) -> ArrowType {
    match arrow {
        number if is_numeric(number) => ArrowType::Utf8,
        ArrowType::List(item) => match shown_type(item.data_type()) {
            same if same == *item.data_type() => arrow.clone(),
            other => ArrowType::List(Arc::new(Field::new_list_field(other, true))),
        },
        other => other.clone(),
    }
}

/// Replaces numbers with their texts. Other arrays stay unchanged.
pub fn shown(array: &ArrayRef) -> ArrayRef {
    match (array.data_type(), shown_type(array.data_type())) {
        (given, same) if *given == same => Arc::clone(array),
        (ArrowType::List(_), ArrowType::List(item)) => {
            let list = array.as_list::<i32>();
            let (offsets, nulls) = (list.offsets().clone(), list.nulls().cloned());
            Arc::new(ListArray::new(item, offsets, shown(list.values()), nulls))
        }
        _ => {
            let numbers = array.as_binary_view().iter();
            let texts = numbers.map(|bytes| bytes.and_then(from_bytes).map(|n| n.to_string()));
            Arc::new(texts.collect::<StringArray>())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_scale_and_sort_by_value() {
        let mut last = Vec::new();
        for text in [
            "-1.50", "-1.5", "0", "0.00", "1.5", "1.50", "1.51", "100", "1000.0",
        ] {
            let number = Numeric::parse(text).expect("is a number");
            let bytes = to_bytes(&number);
            assert_eq!(from_bytes(&bytes), Some(number.clone()));
            let big = to_big(&number).expect("is finite");
            assert_eq!(from_big(&big), Ok(number));
            // If the bytes are read as text by mistake, the result must be an error.
            assert!(text.starts_with('0') || std::str::from_utf8(&bytes).is_err());
            assert!(text.starts_with('-') || last < bytes);
            last = bytes;
        }
        for text in ["inf", "nan"] {
            let number = Numeric::parse_any(text).expect("is a number");
            let bytes = to_bytes(&number);
            assert!(last < bytes);
            last = bytes;
            assert_eq!(to_big(&number), None);
            assert_eq!(from_bytes(&last), Some(number));
        }
        assert_eq!(from_bytes(b"1.50"), None);
    }
}
