//! The parameters of a statement, such as `$1`.

use std::fmt;
use std::sync::Arc;

use types::value::{DataType, Value};

/// A type as SQL spells it, such as `BIGINT[]`.
pub type TypeText = Arc<str>;

/// The value of a parameter, and the type that its client has declared.
#[derive(Clone, Debug, PartialEq)]
pub struct Param {
    /// A text is converted to the type that the statement requires. Other values are converted to
    /// the type of the operand next to them, as in `name = $1`.
    pub value: Value,
    /// The type that the parameter has wherever it is used, if the value does not show it. An array
    /// is a text such as `{1,2}`, a small BIGINT looks like an INT, and NULL has no type at all.
    pub declared: Option<TypeText>,
}

impl Param {
    /// Returns parameters with these values, which carry no types.
    pub fn all(values: &[Value]) -> Vec<Param> {
        values.iter().cloned().map(Param::from).collect()
    }
}

impl From<Value> for Param {
    fn from(value: Value) -> Param {
        Param {
            value,
            declared: None,
        }
    }
}

/// The type that a client has declared for a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeclaredType {
    /// Duet's type.
    pub data_type: DataType,
    /// True for JSONB, and for arrays of it.
    pub is_jsonb: bool,
}

/// Formats the type as SQL spells it.
impl fmt::Display for DeclaredType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_jsonb, self.data_type) {
            (true, DataType::Array(_)) => f.write_str("JSONB[]"),
            (true, _) => f.write_str("JSONB"),
            (false, of) => of.fmt(f),
        }
    }
}
