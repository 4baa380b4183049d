//! Column types that a single file defines.
//!
//! Each file in `opaque/` defines a type, or a family of similar types. Other code stores and
//! compares their values as bytes, which sort like the values. For everything else, such as their
//! texts, it uses the [`Definition`] of the type.

use std::fmt;

use serde::{Deserialize, Serialize};

mod network;
pub mod search;
mod time_tz;
pub mod vector;

pub use time_tz::TimeTz;

/// All types that a file in `opaque/` defines. Their order can change.
pub const TYPES: &[&Definition] = &[
    &network::INET,
    &network::CIDR,
    &network::MACADDR,
    &time_tz::TIMETZ,
    &vector::VECTOR,
    &search::tsvector::TSVECTOR,
    &search::tsquery::TSQUERY,
    &search::REGCONFIG,
];

/// Everything that the server knows about a type.
pub struct Definition {
    /// Identifies the type in rows, keys and the definitions of tables. It must never change, and
    /// no other type can ever have it.
    pub number: u8,
    /// The name in SQL, in upper case.
    pub sql: &'static str,
    /// The name in PostgreSQL's error messages.
    pub postgres: &'static str,
    /// PostgreSQL's object id of the type.
    pub oid: u32,
    /// PostgreSQL's name of arrays with such elements, and their object id.
    pub array: (&'static str, u32),
    /// The rows of `pg_type` for the type and its arrays, in the format of
    /// `sql/query/src/pg_catalog/types.txt`.
    pub pg_type: &'static str,
    /// The object ids and names of the functions that these rows name, one in each line.
    pub pg_proc: &'static str,
    /// The text of any value.
    pub sample: &'static str,
    /// Parses a text. An error is the start of PostgreSQL's message, before the quoted text.
    pub parse: fn(&str) -> Result<Vec<u8>, &'static str>,
    /// Returns true if these bytes are a value. Each value has only one form. The other functions
    /// are called only for valid bytes.
    pub is_valid: fn(&[u8]) -> bool,
    /// Returns the text that clients see, in results and in JSON. It must never change, because
    /// messages contain it.
    pub show: fn(&[u8]) -> String,
    /// Returns the result of a cast to TEXT.
    pub cast_to_text: fn(&[u8]) -> String,
    /// Converts a value of another type in [`TYPES`], which is given by its SQL name. Returns
    /// `None` if there is no such cast.
    pub cast_from: fn(&str, &[u8]) -> Option<Vec<u8>>,
    /// The SQL names of the types that are cast to this one where `functions` need it.
    pub implicit_from: &'static [&'static str],
    /// Reads PostgreSQL's binary format.
    pub read_binary: fn(&[u8]) -> Option<Vec<u8>>,
    /// Writes PostgreSQL's binary format.
    pub write_binary: fn(&[u8]) -> Vec<u8>,
    /// Functions and operators, except for comparisons. All their arguments have this type.
    pub functions: &'static [Function],
}

/// A function or an operator. Its result is NULL if an argument is NULL.
pub struct Function {
    /// The name in SQL. An operator must be arithmetic, `<<`, `>>`, `&&`, `||`, or one that
    /// only PostgreSQL has, such as `<<=`.
    pub name: &'static str,
    /// The SQL name of the result's type.
    pub result: &'static str,
    /// Calculates the result, or its text.
    pub call: Call,
}

/// The implementation of a [`Function`], by the number of its arguments.
pub enum Call {
    /// One argument.
    Unary(fn(&[u8]) -> String),
    /// Two arguments.
    Binary(fn(&[u8], &[u8]) -> String),
    /// Two arguments that may not fit together.
    Checked(fn(&[u8], &[u8]) -> crate::Result<String>),
    /// Same as `Checked`, for a result of type DOUBLE.
    Measure(fn(&[u8], &[u8]) -> crate::Result<f64>),
}

/// A type in [`TYPES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct OpaqueType {
    /// Position in [`TYPES`].
    index: u8,
}

/// The error for a type that only newer builds know.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this build does not know the column type {0}")]
pub struct UnknownType(u8);

impl TryFrom<u8> for OpaqueType {
    type Error = UnknownType;

    fn try_from(number: u8) -> Result<OpaqueType, UnknownType> {
        OpaqueType::numbered(number).ok_or(UnknownType(number))
    }
}

impl From<OpaqueType> for u8 {
    fn from(of: OpaqueType) -> u8 {
        of.definition().number
    }
}

impl OpaqueType {
    /// The type TIME WITH TIME ZONE.
    pub const TIMETZ: OpaqueType = OpaqueType::of(&time_tz::TIMETZ);
    /// The type VECTOR.
    pub const VECTOR: OpaqueType = OpaqueType::of(&vector::VECTOR);
    /// The type TSVECTOR.
    pub const TSVECTOR: OpaqueType = OpaqueType::of(&search::tsvector::TSVECTOR);
    /// The type TSQUERY.
    pub const TSQUERY: OpaqueType = OpaqueType::of(&search::tsquery::TSQUERY);
    /// The type REGCONFIG.
    pub const REGCONFIG: OpaqueType = OpaqueType::of(&search::REGCONFIG);

    const fn of(definition: &Definition) -> OpaqueType {
        let mut index = 0;
        while TYPES[index].number != definition.number {
            index += 1;
        }
        OpaqueType::at(index)
    }

    /// Returns the type at a position in [`TYPES`].
    pub const fn at(index: usize) -> OpaqueType {
        OpaqueType { index: index as u8 }
    }

    /// Returns the definition of the type.
    pub const fn definition(self) -> &'static Definition {
        TYPES[self.index as usize]
    }

    /// Finds a type by its [`Definition::number`].
    pub fn numbered(number: u8) -> Option<OpaqueType> {
        let found = TYPES.iter().position(|of| of.number == number);
        found.map(OpaqueType::at)
    }

    /// Finds a type by its object id.
    pub fn by_oid(oid: u32) -> Option<OpaqueType> {
        let found = TYPES.iter().position(|of| of.oid == oid);
        found.map(OpaqueType::at)
    }
}

/// A value of a type in [`TYPES`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpaqueValue {
    of: OpaqueType,
    bytes: Box<[u8]>,
}

impl OpaqueValue {
    /// Returns the value with these bytes, or `None` if the type has no such value.
    pub fn from_bytes(of: OpaqueType, bytes: Vec<u8>) -> Option<OpaqueValue> {
        let is_valid = (of.definition().is_valid)(&bytes);
        is_valid.then(|| OpaqueValue::new(of, bytes))
    }

    fn new(of: OpaqueType, bytes: Vec<u8>) -> OpaqueValue {
        let bytes = bytes.into_boxed_slice();
        OpaqueValue { of, bytes }
    }

    /// Parses a text.
    ///
    /// # Errors
    /// Returns the start of PostgreSQL's message, before the quoted text.
    pub fn parse(of: OpaqueType, text: &str) -> Result<OpaqueValue, &'static str> {
        (of.definition().parse)(text).map(|bytes| OpaqueValue::new(of, bytes))
    }

    /// Reads PostgreSQL's binary format. Returns `None` if the bytes are malformed.
    pub fn from_binary(of: OpaqueType, binary: &[u8]) -> Option<OpaqueValue> {
        (of.definition().read_binary)(binary).map(|bytes| OpaqueValue::new(of, bytes))
    }

    /// Returns the value in PostgreSQL's binary format.
    pub fn to_binary(&self) -> Vec<u8> {
        (self.of.definition().write_binary)(&self.bytes)
    }

    /// Returns the type of the value.
    pub fn of(&self) -> OpaqueType {
        self.of
    }

    /// Returns the bytes of the value. They sort like the values of the type.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the result of a cast to TEXT. It can differ from the text that clients see, which
    /// [`OpaqueValue`] has as its `Display`.
    pub fn cast_to_text(&self) -> String {
        (self.of.definition().cast_to_text)(&self.bytes)
    }

    /// Returns the value if it is a TIME WITH TIME ZONE.
    pub fn time_tz(&self) -> Option<TimeTz> {
        TimeTz::from_bytes(&self.bytes).filter(|_| self.of == OpaqueType::TIMETZ)
    }

    /// Returns the numbers if the value is a VECTOR.
    pub fn vector(&self) -> Option<impl ExactSizeIterator<Item = f32>> {
        (self.of == OpaqueType::VECTOR).then(|| vector::numbers(&self.bytes))
    }

    /// Converts the value to another type. Returns `None` if there is no such cast.
    pub fn cast(&self, to: OpaqueType) -> Option<OpaqueValue> {
        let bytes = (to.definition().cast_from)(self.of.definition().sql, &self.bytes);
        bytes.map(|bytes| OpaqueValue::new(to, bytes))
    }
}

impl From<TimeTz> for OpaqueValue {
    fn from(time: TimeTz) -> OpaqueValue {
        OpaqueValue::new(OpaqueType::TIMETZ, time.to_bytes())
    }
}

impl fmt::Display for OpaqueValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&(self.of.definition().show)(&self.bytes))
    }
}
