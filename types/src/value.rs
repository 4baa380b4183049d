//! Column types and values.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::enum_type::EnumLabel;
use crate::interval::Interval;
use crate::limits::ARRAY_DIMENSIONS_MAX;
use crate::numeric::{Digits, Numeric};
use crate::opaque::{self, OpaqueType, OpaqueValue};

/// Maximum number of digits of a DECIMAL.
pub const DECIMAL_PRECISION_MAX: u8 = 38;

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
    /// Position in [`DataType::ALL`].
    index: u8,
    /// Precision and scale of a DECIMAL.
    digits: (u8, u8),
    /// Number of dimensions of each element, which is 0 if the elements are no arrays.
    dimensions: u8,
}

impl ElementType {
    /// Returns the number of dimensions of an array whose elements have this type.
    pub fn dimensions(self) -> usize {
        usize::from(self.dimensions) + 1
    }

    /// Returns the type of the elements of an array that contains the same values, but has this
    /// number of dimensions, from 1 to [`ARRAY_DIMENSIONS_MAX`].
    #[must_use]
    pub fn with_dimensions(self, dimensions: usize) -> ElementType {
        let dimensions = dimensions.clamp(1, ARRAY_DIMENSIONS_MAX) - 1;
        ElementType {
            dimensions: u8::try_from(dimensions).unwrap_or_default(),
            ..self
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

    fn try_from(of: DataType) -> Result<ElementType, NoElementType> {
        let (digits, plain) = match of {
            DataType::Array(row) if row.dimensions() < ARRAY_DIMENSIONS_MAX => {
                return Ok(row.with_dimensions(row.dimensions() + 1));
            }
            DataType::File | DataType::Numeric(Some(_)) => return Err(NoElementType(of)),
            DataType::Decimal { precision, scale } => ((precision, scale), DECIMAL),
            other => ((0, 0), other),
        };
        let index = DataType::ALL.iter().position(|known| *known == plain);
        let index = index.and_then(|index| u8::try_from(index).ok());
        let index = index.ok_or(NoElementType(of))?;
        Ok(ElementType {
            index,
            digits,
            dimensions: 0,
        })
    }
}

impl From<ElementType> for DataType {
    fn from(of: ElementType) -> DataType {
        if let Some(dimensions) = of.dimensions.checked_sub(1) {
            return DataType::Array(ElementType { dimensions, ..of });
        }
        match DataType::ALL.get(usize::from(of.index)) {
            Some(DataType::Decimal { .. }) => DataType::Decimal {
                precision: of.digits.0,
                scale: of.digits.1,
            },
            Some(plain) => *plain,
            None => unreachable!("the index was found in the list"),
        }
    }
}

/// DECIMAL in [`DataType::ALL`].
const DECIMAL: DataType = DataType::Decimal {
    precision: DECIMAL_PRECISION_MAX,
    scale: 0,
};

/// PostgreSQL's names and object ids of arrays, by the position of the type of their elements in
/// [`DataType::BUILT_IN`].
const ARRAYS: [(&str, u32); DataType::BUILT_IN.len()] = [
    ("boolean[]", 1000),
    ("smallint[]", 1005),
    ("integer[]", 1007),
    ("bigint[]", 1016),
    ("real[]", 1021),
    ("double precision[]", 1022),
    ("numeric[]", 1231),
    ("text[]", 1009),
    ("timestamp[]", 1115),
    ("datetime[]", 1185),
    ("date[]", 1182),
    ("time[]", 1183),
    ("uuid[]", 2951),
    ("json[]", 3807),
    ("bytea[]", 1001),
    ("file[]", 199),
    ("numeric[]", 1231),
    ("interval[]", 1187),
];

/// The names of a type, and its object id in PostgreSQL.
#[derive(Debug)]
pub struct TypeName {
    /// The name in SQL, without a precision: `BIGINT`.
    pub sql: &'static str,
    /// Other names of the type in SQL: `INT8`.
    pub aliases: &'static [&'static str],
    /// The name in PostgreSQL's error messages: `bigint`. FILE exists only in Duet.
    pub postgres: &'static str,
    /// The name in the schema of an HTTP response: `BigInt`.
    pub api: &'static str,
    /// PostgreSQL's object id of the type: 20. FILE has that of JSON.
    pub oid: u32,
}

impl DataType {
    /// All types except enum types and arrays, each once. DECIMAL has its largest precision, and
    /// NUMERIC none.
    pub const ALL: [DataType; DataType::BUILT_IN.len() + opaque::TYPES.len()] = {
        let mut all = [DataType::Boolean; DataType::BUILT_IN.len() + opaque::TYPES.len()];
        let mut at = 0;
        while at < all.len() {
            all[at] = match at.checked_sub(DataType::BUILT_IN.len()) {
                Some(index) => DataType::Opaque(OpaqueType::at(index)),
                None => DataType::BUILT_IN[at],
            };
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
        DECIMAL,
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
        let (sql, aliases, postgres, api, oid): (_, &[&str], _, _, _) = match self {
            DataType::Boolean => ("BOOLEAN", &["BOOL"], "boolean", "Boolean", 16),
            DataType::SmallInt => ("SMALLINT", &["INT2"], "smallint", "SmallInt", 21),
            DataType::Int => ("INT", &["INTEGER", "INT4"], "integer", "Int", 23),
            DataType::BigInt => ("BIGINT", &["INT8"], "bigint", "BigInt", 20),
            DataType::Float => ("REAL", &["FLOAT4"], "real", "Float", 700),
            DataType::Double => ("DOUBLE", &["FLOAT8"], "double precision", "Double", 701),
            DataType::Decimal { .. } => ("DECIMAL", &[], "numeric", "Decimal", 1700),
            DataType::Numeric(_) => ("NUMERIC", &[], "numeric", "Numeric", 1700),
            DataType::Text => ("TEXT", &["STRING", "VARCHAR"], "text", "Text", 25),
            DataType::Timestamp => ("TIMESTAMP", &[], "timestamp", "Timestamp", 1114),
            DataType::DateTime => (
                "DATETIME",
                &["TIMESTAMPTZ"],
                "timestamp with time zone",
                "DateTime",
                1184,
            ),
            DataType::Date => ("DATE", &[], "date", "Date", 1082),
            DataType::Time => ("TIME", &[], "time", "Time", 1083),
            DataType::Interval => ("INTERVAL", &[], "interval", "Interval", 1186),
            DataType::Uuid => ("UUID", &[], "uuid", "Uuid", 2950),
            // Use the object id of JSONB, because the values have its operators, and ORMs expect
            // them.
            DataType::Json => ("JSON", &["JSONB"], "json", "Json", 3802),
            DataType::Bytes => ("BYTES", &["BYTEA"], "bytea", "Bytes", 17),
            DataType::File => ("FILE", &[], "file", "File", 114),
            // Each enum type has its own name and object id. Code that does not know the enum type
            // uses this name, and the object id of TEXT.
            DataType::Enum => ("ENUM", &[], "enum", "Text", 25),
            DataType::Array(of) => {
                let index = of.index as usize;
                let (postgres, oid) = match index.checked_sub(ARRAYS.len()) {
                    Some(index) => opaque::TYPES[index].array,
                    None => ARRAYS[index],
                };
                ("ARRAY", &[], postgres, "Array", oid)
            }
            // HTTP clients get these values as texts, and the object id of the type with them.
            DataType::Opaque(of) => {
                let of = of.definition();
                (of.sql, &[], of.postgres, "Text", of.oid)
            }
        };
        TypeName {
            sql,
            aliases,
            postgres,
            api,
            oid,
        }
    }

    /// Returns true for the integer, floating-point and exact decimal types.
    pub const fn is_numeric(self) -> bool {
        matches!(
            self,
            DataType::SmallInt
                | DataType::Int
                | DataType::BigInt
                | DataType::Float
                | DataType::Double
                | DataType::Decimal { .. }
                | DataType::Numeric(_)
        )
    }

    /// Returns true for the integer types: SMALLINT, INT and BIGINT.
    pub const fn is_whole(self) -> bool {
        matches!(self, DataType::SmallInt | DataType::Int | DataType::BigInt)
    }

    /// Returns true if values can be in a primary key or an index.
    pub const fn is_indexable(self) -> bool {
        !matches!(self, DataType::Json | DataType::File | DataType::Array(_))
    }

    /// Finds a type by its SQL name or an alias, in upper case.
    pub fn by_name(name: &str) -> Option<DataType> {
        DataType::ALL.into_iter().find(|data_type| {
            let known = data_type.name();
            known.sql == name || known.aliases.contains(&name)
        })
    }
}

/// Formats the type as SQL spells it, such as `DECIMAL(10,2)`.
impl fmt::Display for DataType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let DataType::Array(of) = self {
            return write!(f, "{}[]", DataType::from(*of));
        }
        f.write_str(self.name().sql)?;
        match self {
            DataType::Decimal { precision, scale } => write!(f, "({precision},{scale})"),
            DataType::Numeric(Some(Digits { precision, scale })) => {
                write!(f, "({precision},{scale})")
            }
            _ => Ok(()),
        }
    }
}

/// A value of a column. `PartialEq` compares the representation, but NaN differs from NaN; see
/// [`Value::are_identical`]. The query engine implements SQL comparison.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// SQL NULL, of any type.
    Null,
    /// BOOLEAN.
    Boolean(bool),
    /// SMALLINT.
    SmallInt(i16),
    /// INT.
    Int(i32),
    /// BIGINT.
    BigInt(i64),
    /// REAL.
    Float(f32),
    /// DOUBLE.
    Double(f64),
    /// DECIMAL: `unscaled` × 10^-`scale`.
    Decimal {
        /// The digits without the decimal point.
        unscaled: i128,
        /// Number of digits after the decimal point.
        scale: u8,
    },
    /// TEXT.
    Text(String),
    /// TIMESTAMP: microseconds since 1970-01-01T00:00:00Z, or an infinite time
    /// ([`crate::infinity`]).
    Timestamp(i64),
    /// DATETIME: microseconds since 1970-01-01T00:00:00Z, or an infinite time.
    DateTime(i64),
    /// DATE: days since 1970-01-01, or an infinite date.
    Date(i32),
    /// TIME: microseconds since midnight.
    Time(i64),
    /// UUID.
    Uuid([u8; 16]),
    /// JSON text.
    Json(String),
    /// BYTES.
    Bytes(Vec<u8>),
    /// FILE: the reference as JSON text.
    File(String),
    /// A label of an enum type.
    Enum(Arc<EnumLabel>),
    /// The elements of an array. Each element is NULL or has the common type of the elements. In an
    /// array with several dimensions, they are arrays of the same length and none is NULL.
    Array(Vec<Value>),
    /// NUMERIC.
    Numeric(Numeric),
    /// INTERVAL.
    Interval(Interval),
    /// A value whose type a single file defines.
    Opaque(OpaqueValue),
}

impl Value {
    /// Returns true for SQL NULL.
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    /// Returns true if two lists have values with the same representation. Unlike with `==`, NaN is
    /// identical to NaN, and -0 is not identical to 0.
    pub fn are_identical(left: &[Value], right: &[Value]) -> bool {
        let same = |a: f64, b: f64| a.to_bits() == b.to_bits() || (a.is_nan() && b.is_nan());
        left.len() == right.len()
            && left.iter().zip(right).all(|pair| match pair {
                (Value::Float(a), Value::Float(b)) => same(f64::from(*a), f64::from(*b)),
                (Value::Double(a), Value::Double(b)) => same(*a, *b),
                (Value::Array(a), Value::Array(b)) => Value::are_identical(a, b),
                (a, b) => a == b,
            })
    }

    /// Returns the memory that a value needs in addition to the `Value` itself, in bytes. Only
    /// texts, BYTES, NUMERICs, arrays and the types of [`crate::opaque`] need any. Ignores the
    /// labels of enum values, which are shared.
    pub fn text_bytes(&self) -> usize {
        match self {
            Value::Text(text) | Value::Json(text) | Value::File(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Numeric(number) => number.as_str().len(),
            Value::Opaque(value) => value.bytes().len(),
            Value::Array(elements) => {
                size_of_val(elements.as_slice())
                    + elements.iter().map(Value::text_bytes).sum::<usize>()
            }
            Value::Null
            | Value::Boolean(_)
            | Value::SmallInt(_)
            | Value::Int(_)
            | Value::BigInt(_)
            | Value::Float(_)
            | Value::Double(_)
            | Value::Decimal { .. }
            | Value::Timestamp(_)
            | Value::DateTime(_)
            | Value::Date(_)
            | Value::Time(_)
            | Value::Uuid(_)
            | Value::Enum(_)
            | Value::Interval(_) => 0,
        }
    }

    /// Returns the type of the value, or `None` for NULL. A DECIMAL has the largest precision. An
    /// array that is empty or contains only NULL counts as an array of texts.
    pub fn data_type(&self) -> Option<DataType> {
        Some(match self {
            Value::Null => return None,
            Value::Boolean(_) => DataType::Boolean,
            Value::SmallInt(_) => DataType::SmallInt,
            Value::Int(_) => DataType::Int,
            Value::BigInt(_) => DataType::BigInt,
            Value::Float(_) => DataType::Float,
            Value::Double(_) => DataType::Double,
            Value::Decimal { scale, .. } => DataType::Decimal {
                precision: DECIMAL_PRECISION_MAX,
                scale: *scale,
            },
            Value::Text(_) => DataType::Text,
            Value::Timestamp(_) => DataType::Timestamp,
            Value::DateTime(_) => DataType::DateTime,
            Value::Date(_) => DataType::Date,
            Value::Time(_) => DataType::Time,
            Value::Uuid(_) => DataType::Uuid,
            Value::Json(_) => DataType::Json,
            Value::Bytes(_) => DataType::Bytes,
            Value::File(_) => DataType::File,
            Value::Enum(_) => DataType::Enum,
            Value::Numeric(_) => DataType::Numeric(None),
            Value::Interval(_) => DataType::Interval,
            Value::Opaque(value) => DataType::Opaque(value.of()),
            Value::Array(elements) => {
                let of = elements.iter().find_map(Value::data_type);
                let of = of.unwrap_or(DataType::Text);
                DataType::Array(ElementType::try_from(of).ok()?)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_types_have_the_same_name() {
        for data_type in DataType::ALL {
            let name = data_type.name();
            for known in name.aliases.iter().chain([&name.sql]) {
                assert_eq!(DataType::by_name(known), Some(data_type));
            }
        }
    }

    #[test]
    fn the_elements_of_an_array_can_be_arrays() {
        let mut of = DataType::Int;
        for dimensions in 1..=ARRAY_DIMENSIONS_MAX {
            let element = ElementType::try_from(of).expect("can be an element");
            assert_eq!(DataType::from(element), of);
            assert_eq!(element.dimensions(), dimensions);
            assert_eq!(element.innermost(), DataType::Int);
            of = DataType::Array(element);
            assert_eq!(of.to_string(), format!("INT{}", "[]".repeat(dimensions)));
            assert_eq!(of.name().oid, 1007);
            let json = serde_json::to_string(&of).expect("is JSON");
            let read: DataType = serde_json::from_str(&json).expect("is a type");
            assert_eq!(read, of);
        }
        assert_eq!(ElementType::try_from(of), Err(NoElementType(of)));
    }
}
