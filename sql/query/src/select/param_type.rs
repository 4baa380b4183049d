//! The types of parameters, which [`super::describe`] finds.

use std::sync::Arc;

use types::schema::Table;
use types::value::DataType;

/// The type of a parameter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ParamType {
    /// Duet's type.
    pub data_type: DataType,
    /// True if the parameter is an object id, which is a BIGINT for Duet and a type of its own for
    /// PostgreSQL's drivers.
    pub is_oid: bool,
    /// Object id of the type, if it is an enum type.
    pub enum_oid: Option<u32>,
    /// True if the parameter is an array of such values.
    pub is_array: bool,
    /// True if PostgreSQL knows these values as `json`, and not as `jsonb`.
    pub is_plain_json: bool,
}

/// The types of a query's parameters, for every user who may read its tables.
pub struct Described {
    pub types: Vec<Option<ParamType>>,
    pub tables: Vec<Arc<Table>>,
}
