//! The types of values, and the conversions between them.
//!
//! - [`convert`] converts between values and Arrow arrays.
//! - [`cast`] converts values to other types. [`numbers`], [`datetime`], [`interval`] and
//!   [`bytes`] parse texts for it, and [`cast_error`] has its errors. [`enums`] converts labels of
//!   enum types, and [`numerics`] numbers of any length. [`opaque`] has the Arrow form of types
//!   that are defined outside of this crate. [`domains`] describes the constraints of domains.
//! - [`array_text`] parses and writes arrays, [`lists`] converts them to Arrow, and [`dimensions`]
//!   checks their rows.
//! - [`sizes`] measures values in Arrow's form.
//! - [`composites`] describes composite types and the row types of tables.
//! - [`type_names`] has the types that expressions name, and [`wire_types`] those that only
//!   PostgreSQL's protocol has.

pub mod array_text;
pub mod assignment;
pub mod bytes;
pub mod cast;
pub mod cast_error;
pub mod cast_pairs;
pub mod catalog_texts;
pub mod composites;
pub mod convert;
pub mod datetime;
pub mod dimensions;
pub mod domains;
pub mod enums;
pub mod interval;
pub mod lists;
pub mod numbers;
pub mod numerics;
pub mod opaque;
pub mod sizes;
pub mod type_names;
pub mod wire_types;

pub use cast::cast;
