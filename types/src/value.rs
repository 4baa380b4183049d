//! Column types. Their names and properties are those of the server's types.

use std::fmt;

use serde::{Deserialize, Serialize};
pub use types_server::value::{DECIMAL_PRECISION_MAX, TypeName};
use types_server::value::{DataType as ServerType, ElementType as ServerElement};

use crate::numeric::Digits;
use crate::opaque::{self, OpaqueType};

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum DataType {
    /// true or false.
    Boolean,
    /// 16-bit signed integer.
    SmallInt,
    /// 32-bit signed integer.
    Int,
    /// 64-bit signed integer.
    BigInt,
    /// 32-bit IEEE 754 number, in SQL REAL. A FLOAT column has the type `Double` and the flag
    /// `is_float`.
    Float,
    /// 64-bit IEEE 754 number.
    Double,
    /// Exact decimal number.
    Decimal {
        /// Total number of digits, 1 to [`DECIMAL_PRECISION_MAX`].
        precision: u8,
        /// Number of digits after the decimal point, 0 to `precision`.
        scale: u8,
    },
    /// UTF-8 text.
    Text,
    /// Point in time in UTC, with microseconds.
    Timestamp,
    /// A point in time, stored like `Timestamp`. PostgreSQL clients see the type TIMESTAMP WITH
    /// TIME ZONE, and TIMESTAMP WITHOUT TIME ZONE for `Timestamp`.
    DateTime,
    /// Calendar date.
    Date,
    /// Time of day, with microseconds.
    Time,
    /// 128-bit UUID.
    Uuid,
    /// JSON text. It is validated when it is written.
    Json,
    /// Binary data.
    Bytes,
    /// Reference to a stored file, as a JSON object.
    File,
    /// A label of the column's enum type.
    Enum,
    /// An array of values of one type. In an array with several dimensions, these are its rows,
    /// which are arrays themselves.
    Array(ElementType),
    /// Exact decimal number that keeps the digits with which it was written. The argument is the
    /// precision and scale of a NUMERIC(p, s), to which values are rounded. If a DECIMAL has enough
    /// digits for them, the type is `Decimal` instead.
    Numeric(Option<Digits>),
    /// Months, days and a time with microseconds. Values are compared by their length.
    Interval,
    /// A type that a single file defines; see [`crate::opaque`].
    Opaque(OpaqueType),
}

/// The type of the elements of an array: any type of [`DataType::ALL`] except FILE, or an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "DataType", into = "DataType")]
pub struct ElementType {
    of: ServerElement,
}

impl ElementType {
    /// Returns the number of dimensions of an array whose elements have this type.
    pub fn dimensions(self) -> usize {
        self.of.dimensions()
    }

    /// Returns the type of the elements of an array with the same values in these dimensions.
    #[must_use]
    pub fn with_dimensions(self, dimensions: usize) -> ElementType {
        ElementType {
            of: self.of.with_dimensions(dimensions),
        }
    }

    /// Returns the type of the values in an array, which is INT for an `INT[][]`.
    pub fn innermost(self) -> DataType {
        self.with_dimensions(1).into()
    }
}

/// The error for an element type that arrays do not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("arrays of type {0} are not supported")]
pub struct NoElementType(pub DataType);

impl TryFrom<DataType> for ElementType {
    type Error = NoElementType;

    fn try_from(element: DataType) -> Result<ElementType, NoElementType> {
        let of = element
            .of_server()
            .try_into()
            .map_err(|_| NoElementType(element))?;
        Ok(ElementType { of })
    }
}

impl From<ElementType> for DataType {
    fn from(element: ElementType) -> DataType {
        DataType::known(element.of.into()).expect("an element type is made from a known type")
    }
}

impl DataType {
    /// All types except enum types and arrays, each once. DECIMAL has its largest precision, and
    /// NUMERIC none.
    pub const ALL: [DataType; DataType::BUILT_IN.len() + opaque::TYPES.len()] = {
        let mut all = [DataType::Boolean; DataType::BUILT_IN.len() + opaque::TYPES.len()];
        let (built_in, rest) = all.split_at_mut(DataType::BUILT_IN.len());
        built_in.copy_from_slice(&DataType::BUILT_IN);
        let mut at = 0;
        while at < rest.len() {
            rest[at] = DataType::Opaque(OpaqueType::at(at));
            at += 1;
        }
        all
    };

    /// The types in [`DataType::ALL`] that are not in [`opaque::TYPES`].
    const BUILT_IN: [DataType; 18] = [
        DataType::Boolean,
        DataType::SmallInt,
        DataType::Int,
        DataType::BigInt,
        DataType::Float,
        DataType::Double,
        DataType::Decimal {
            precision: DECIMAL_PRECISION_MAX,
            scale: 0,
        },
        DataType::Text,
        DataType::Timestamp,
        DataType::DateTime,
        DataType::Date,
        DataType::Time,
        DataType::Uuid,
        DataType::Json,
        DataType::Bytes,
        DataType::File,
        DataType::Numeric(None),
        DataType::Interval,
    ];

    /// Returns the names of the type, and its object id.
    pub const fn name(self) -> TypeName {
        self.of_server().name()
    }

    /// Returns true for the integer, floating-point and exact decimal types.
    pub const fn is_numeric(self) -> bool {
        self.of_server().is_numeric()
    }

    /// Returns true for the integer types: SMALLINT, INT and BIGINT.
    pub const fn is_whole(self) -> bool {
        self.of_server().is_whole()
    }

    /// Returns true if values can be in a primary key or an index.
    pub const fn is_indexable(self) -> bool {
        self.of_server().is_indexable()
    }

    /// Returns the first version of apply whose builds know the type.
    pub fn apply_version(self) -> u32 {
        self.of_server().apply_version()
    }

    /// Finds a type by its SQL name or an alias, in upper case.
    pub fn by_name(name: &str) -> Option<DataType> {
        ServerType::by_name(name).and_then(DataType::known)
    }

    /// Returns `None` for a type that this enum lacks. `of` must not be a NUMERIC(p, s) or an enum.
    fn known(of: ServerType) -> Option<DataType> {
        match of {
            ServerType::Array(of) => Some(DataType::Array(ElementType { of })),
            ServerType::Decimal { precision, scale } => {
                Some(DataType::Decimal { precision, scale })
            }
            _ => DataType::ALL
                .into_iter()
                .find(|known| known.of_server() == of),
        }
    }

    const fn of_server(self) -> ServerType {
        match self {
            DataType::Boolean => ServerType::Boolean,
            DataType::SmallInt => ServerType::SmallInt,
            DataType::Int => ServerType::Int,
            DataType::BigInt => ServerType::BigInt,
            DataType::Float => ServerType::Float,
            DataType::Double => ServerType::Double,
            DataType::Text => ServerType::Text,
            DataType::Timestamp => ServerType::Timestamp,
            DataType::DateTime => ServerType::DateTime,
            DataType::Date => ServerType::Date,
            DataType::Time => ServerType::Time,
            DataType::Uuid => ServerType::Uuid,
            DataType::Json => ServerType::Json,
            DataType::Bytes => ServerType::Bytes,
            DataType::File => ServerType::File,
            DataType::Enum => ServerType::Enum,
            DataType::Interval => ServerType::Interval,
            DataType::Decimal { precision, scale } => ServerType::Decimal { precision, scale },
            DataType::Array(element) => ServerType::Array(element.of),
            DataType::Numeric(digits) => ServerType::Numeric(digits),
            DataType::Opaque(of) => ServerType::Opaque(of),
        }
    }
}

impl From<DataType> for ServerType {
    fn from(of: DataType) -> ServerType {
        of.of_server()
    }
}

/// Formats the type as SQL spells it, such as `DECIMAL(10,2)`.
impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.of_server().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_type_is_found_by_its_name_and_in_its_arrays() {
        for of in DataType::ALL {
            assert_eq!(DataType::by_name(of.name().sql), Some(of));
            let innermost = ElementType::try_from(of).map(|row| row.with_dimensions(2).innermost());
            assert_eq!(innermost.ok(), (of != DataType::File).then_some(of));
        }
    }
}
