//! Describes a function of the catalog.

use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::common::Result;
use sql_functions::values::convert;
use types::value::{DataType, Value};

use super::objects::PgCatalog;

/// A function of the catalog.
pub struct CatalogFunction {
    /// Name in SQL. Functions whose names begin with `$` are internal: their calls are inserted
    /// when a statement is rewritten.
    pub name: &'static str,
    /// Number of arguments.
    pub args: RangeInclusive<usize>,
    /// Type of the result.
    pub returns: Returns,
    /// Calculates the result. A [`Call::Value`] is not called if the first argument is NULL,
    /// because the result is then NULL.
    pub call: Call,
}

/// The type of a result.
#[derive(Clone, Copy)]
pub enum Returns {
    /// A type of Duet.
    Plain(DataType),
    /// An object id of this type, such as `regclass` for a table. Results show the name of the
    /// object.
    ObjectId(&'static str),
    /// An array of names.
    Names,
}

impl Returns {
    /// Returns the field of a result.
    pub fn field(self, name: &str) -> Field {
        let tagged = |data_type: ArrowType, tag: &str| {
            let metadata = [(convert::TYPE_KEY.to_owned(), tag.to_owned())];
            Field::new(name, data_type, true).with_metadata(metadata)
        };
        match self {
            Returns::Plain(data_type) => convert::field(name, data_type, true),
            Returns::ObjectId(tag) => tagged(ArrowType::Int64, tag),
            Returns::Names => {
                let item = Arc::new(Field::new_list_field(ArrowType::Utf8, true));
                tagged(ArrowType::List(item), "_name")
            }
        }
    }
}

/// Calculates a result from the values of the arguments.
pub enum Call {
    /// One value.
    Value(fn(&PgCatalog, &[Value]) -> Result<Value>),
    /// An array of names.
    Names(fn(&PgCatalog, &[Value]) -> Result<Vec<String>>),
}
