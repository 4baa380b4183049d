//! Arrays as Arrow lists.
//!
//! Several types of elements share an Arrow type. In this case, the metadata of the field names the
//! type of the elements, as it does for other columns. An array with several dimensions is a list
//! of lists, and its metadata names the type of the values in the innermost lists.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result};
use sql_catalog::work;
use types::enum_type::EnumType;
use types::limits::ARRAY_DIMENSIONS_MAX;
use types::value::{DataType, ElementType, Value};

use super::convert::{self, ColumnBuilder};
use super::enums;
use crate::errors::external;
use crate::limits::UNCHECKED_ELEMENTS_MAX;

/// Metadata key for the type of an array's elements, set if the Arrow type does not determine it.
pub const KEY: &str = "duet.element";
/// Metadata key for the enum type of an array's elements, as JSON.
pub const ENUM_KEY: &str = "duet.element_enum";

/// Returns the Arrow type of arrays whose elements have this type.
pub fn arrow_type(element: ElementType) -> ArrowType {
    ArrowType::List(item(element))
}

fn item(element: ElementType) -> FieldRef {
    let item = convert::arrow_type(element.into());
    Arc::new(Field::new_list_field(item, true))
}

/// Returns a field for arrays whose elements have this type.
pub fn field(name: &str, element: ElementType, nullable: bool) -> Field {
    let field = Field::new(name, arrow_type(element), nullable);
    match element_of(&field) == Some(element) {
        true => field,
        false => {
            let of = convert::tag(element.innermost());
            field.with_metadata([(KEY.to_owned(), of.to_owned())])
        }
    }
}

/// Returns the field of the values in a list, and the number of lists around them: 2 for a list of
/// lists.
pub fn innermost(field: &Field) -> (&Field, usize) {
    let (mut inner, mut dimensions) = (field, 0);
    while let ArrowType::List(item) = inner.data_type() {
        inner = item.as_ref();
        dimensions += 1;
    }
    (inner, dimensions)
}

/// Returns the type of the elements if a field contains arrays. Labels of enum types count as
/// texts.
pub fn element_of(field: &Field) -> Option<ElementType> {
    let (item, dimensions) = innermost(field);
    if !(1..=ARRAY_DIMENSIONS_MAX).contains(&dimensions) || convert::is_nested(item.data_type()) {
        return None;
    }
    let named = field.metadata().get(KEY);
    let mut all = DataType::ALL.into_iter();
    let named = named.and_then(|name| all.find(|known| convert::tag(*known) == name));
    let of = named.unwrap_or_else(|| match convert::data_type(item) {
        DataType::Enum => DataType::Text,
        of => of,
    });
    let element = ElementType::try_from(of).ok()?;
    Some(element.with_dimensions(dimensions))
}

/// Returns true if a field contains arrays of labels of an enum type.
pub fn has_labels(field: &Field) -> bool {
    let element = element_of(field).map(ElementType::innermost);
    enums::is_enum(innermost(field).0.data_type()) && element == Some(DataType::Text)
}

/// Returns the enum type of an array's elements. Returns `None` for other fields, and for the
/// result of an expression that does not keep the type.
pub fn enum_of(field: &Field) -> Option<EnumType> {
    if !has_labels(field) {
        return None;
    }
    match field.metadata().get(ENUM_KEY) {
        Some(definition) => serde_json::from_str(definition).ok(),
        None => enums::of(innermost(field).0),
    }
}

/// Returns a field for arrays of enum values, whose type may be unknown.
pub fn of_labels(of: Option<&EnumType>, dimensions: usize) -> Field {
    let list = |item, _| ArrowType::List(Arc::new(Field::new_list_field(item, true)));
    let field = Field::new("", (0..dimensions).fold(ArrowType::LargeBinary, list), true);
    match of.and_then(|of| serde_json::to_string(of).ok()) {
        Some(definition) => field.with_metadata([(ENUM_KEY.to_owned(), definition)]),
        None => field,
    }
}

/// Converts lists of labels from texts to enum values if `field` is for arrays of an enum type.
/// Returns other arrays unchanged.
///
/// # Errors
/// If the type has no such label.
pub fn with_enum_values(array: ArrayRef, field: &Field) -> Result<ArrayRef> {
    let (Some(of), Some(element)) = (enum_of(field), element_of(field)) else {
        return Ok(array);
    };
    let encoded = |texts| {
        work::step(1)?;
        enums::encoded(texts, &of)
    };
    let values = to_values(&array, element)?.into_iter().map(encoded);
    let values: types::Result<Vec<Value>> = values.collect();
    let values = values.map_err(|error| DataFusionError::External(Box::new(error)))?;
    let bytes = convert::to_array(of_bytes(element.dimensions()), &values)?;
    convert::to_type(&bytes, field.data_type())
}

/// Returns a field for arrays of such values, if only the metadata of a field can name their type.
/// This is so for JSON, UUID, enum types, the types of [`types::opaque`], and arrays of them.
pub fn of_named(value: &Field) -> Option<Field> {
    let of = data_type(value);
    let is_named = match of {
        DataType::Opaque(_) | DataType::Uuid => true,
        // Rows also count as JSON.
        DataType::Json => value.data_type().is_string(),
        DataType::Array(_) => value.metadata().contains_key(KEY),
        _ => false,
    };
    match is_named {
        true => Some(field("", of.try_into().ok()?, true)),
        false => enums::of(value).map(|of| of_labels(Some(&of), 1)),
    }
}

/// Returns the type of arrays of BYTES. Functions receive enum values in this form to keep their
/// order, because there is no [`ElementType`] for them.
pub fn of_bytes(dimensions: usize) -> DataType {
    let element = ElementType::try_from(DataType::Bytes);
    element.map_or(DataType::Bytes, |of| {
        DataType::Array(of.with_dimensions(dimensions))
    })
}

/// Same as [`convert::data_type`], but returns [`DataType::Array`] for arrays. The other function
/// returns JSON for them, because functions receive arrays as JSON.
pub fn data_type(field: &Field) -> DataType {
    element_of(field).map_or_else(|| convert::data_type(field), DataType::Array)
}

/// Returns the values of an Arrow array of lists.
///
/// # Errors
/// If an element cannot be converted to the type.
pub fn to_values(array: &ArrayRef, element: ElementType) -> Result<Vec<Value>> {
    let array = trimmed(array);
    let array = match element.innermost() {
        DataType::Opaque(_) | DataType::Bytes => array,
        _ => enums::shown(&array),
    };
    // Other kinds of lists can be trimmed only after their conversion.
    let array = trimmed(&convert::to_type(&array, &arrow_type(element))?);
    let lists = array.as_list::<i32>();
    let (all, mut elements) = (lists.values(), Vec::new());
    for start in (0..all.len()).step_by(UNCHECKED_ELEMENTS_MAX) {
        if start > 0 {
            work::step(UNCHECKED_ELEMENTS_MAX).map_err(external)?;
        }
        let part = all.slice(start, UNCHECKED_ELEMENTS_MAX.min(all.len() - start));
        elements.push(convert::to_values(&part, element.into())?);
    }
    let mut elements = elements.into_iter().flatten();
    let value = |(row, length): (usize, usize)| {
        // Arrow can have elements for a NULL too.
        let mut own = Vec::with_capacity(length);
        own.extend(elements.by_ref().take(length));
        match lists.is_null(row) {
            true => Value::Null,
            false => Value::Array(own),
        }
    };
    Ok(lists.offsets().lengths().enumerate().map(value).collect())
}

/// Returns lists without the elements of other rows, which a slice of an Arrow array keeps.
fn trimmed(array: &ArrayRef) -> ArrayRef {
    let Some(lists) = array.as_list_opt::<i32>() else {
        return Arc::clone(array);
    };
    let (item, offsets, elements, nulls) = lists.clone().into_parts();
    let [start, end] = [0, lists.len()].map(|row| offsets[row].unsigned_abs() as usize);
    let elements = trimmed(&elements.slice(start, end - start));
    let offsets = OffsetBuffer::from_lengths(offsets.lengths());
    Arc::new(ListArray::new(item, offsets, elements, nulls))
}

/// Builds an Arrow array of lists.
#[derive(Debug)]
pub struct ListBuilder {
    element: ElementType,
    elements: Box<ColumnBuilder>,
    offsets: Vec<i32>,
    /// For each array, false if it is NULL.
    is_set: Vec<bool>,
}

impl ListBuilder {
    /// Creates a builder for arrays whose elements have this type.
    pub fn new(element: ElementType) -> ListBuilder {
        ListBuilder {
            element,
            elements: Box::new(ColumnBuilder::new(element.into())),
            offsets: vec![0],
            is_set: Vec::new(),
        }
    }

    /// Appends NULL.
    pub fn push_null(&mut self) {
        self.offsets.extend(self.offsets.last().copied());
        self.is_set.push(false);
    }

    /// Appends an array.
    ///
    /// # Errors
    /// Returns an internal error if an element has another type.
    pub fn push(&mut self, elements: &[Value]) -> Result<()> {
        for element in elements {
            self.elements.push(element)?;
        }
        let last = self.offsets.last().copied().unwrap_or_default();
        let end = i32::try_from(elements.len())
            .ok()
            .and_then(|n| last.checked_add(n));
        let too_many = || DataFusionError::Internal("too many elements in arrays".to_owned());
        self.offsets.push(end.ok_or_else(too_many)?);
        self.is_set.push(true);
        Ok(())
    }

    /// Returns the array of all lists.
    pub fn finish(self) -> ArrayRef {
        let offsets = OffsetBuffer::new(ScalarBuffer::from(self.offsets));
        let (item, elements) = (item(self.element), self.elements.finish());
        let nulls = NullBuffer::from(self.is_set);
        Arc::new(ListArray::new(item, offsets, elements, Some(nulls)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::array_text;

    #[test]
    fn arrays_of_all_types_survive_arrow_and_text() {
        for of in DataType::ALL {
            let Ok(element) = ElementType::try_from(of) else {
                assert_eq!(of, DataType::File);
                continue;
            };
            let sample;
            let text = match of {
                DataType::Opaque(of) => {
                    let element = of.definition().sample;
                    let quote = if element.contains([',', ' ']) {
                        "\""
                    } else {
                        ""
                    };
                    sample = format!("{{{quote}{element}{quote},NULL}}");
                    sample.as_str()
                }
                DataType::Boolean => "{t,NULL}",
                DataType::Timestamp => "{\"2026-04-18 12:00:00\",NULL}",
                DataType::DateTime => "{\"2026-04-18 12:00:00+00\",NULL}",
                DataType::Date => "{2026-04-18,NULL}",
                DataType::Time => "{12:00:00,NULL}",
                DataType::Interval => "{\"1 day\",NULL}",
                DataType::Uuid => "{abababab-abab-abab-abab-abababababab,NULL}",
                DataType::Bytes => "{\"\\\\x01\",NULL}",
                _ => "{7,NULL}",
            };
            let array =
                array_text::convert(Value::Text(text.to_owned()), element).expect("is valid");
            let Value::Array(elements) = &array else {
                panic!("{array:?}");
            };
            assert_eq!(array_text::to_text(elements).as_deref(), Ok(text), "{of}");
            let values = [array.clone(), Value::Null, Value::Array(Vec::new())];
            let column = convert::to_array(DataType::Array(element), &values).expect("fits");
            let field = field("a", element, true);
            assert_eq!(column.data_type(), field.data_type());
            assert_eq!(data_type(&field), DataType::Array(element));
            // In a slice, the offsets of the values do not begin at 0.
            let rows = column.slice(1, 2);
            assert_eq!(to_values(&column, element).expect("fits"), values);
            assert_eq!(to_values(&rows, element).expect("fits"), values[1..]);
            // The same values as rows of an array.
            let rows = element.with_dimensions(2);
            let values = [Value::Array(vec![array.clone(), array]), Value::Null];
            let column = convert::to_array(DataType::Array(rows), &values).expect("fits");
            let field = super::field("a", rows, true);
            assert_eq!(column.data_type(), field.data_type());
            assert_eq!(data_type(&field), DataType::Array(rows));
            assert_eq!(to_values(&column, rows).expect("fits"), values);
        }
    }
}
