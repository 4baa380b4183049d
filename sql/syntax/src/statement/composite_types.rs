//! Statements about composite types.

use super::tables::ColumnDefinition;
use crate::names::QualifiedName;

/// A CREATE TYPE … AS (…) statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateComposite {
    /// The name of the new type.
    pub name: QualifiedName,
    /// The fields, in order.
    pub attributes: Vec<AttributeDefinition>,
}

/// A field of a composite type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeDefinition {
    /// The name and the type.
    pub column: ColumnDefinition,
    /// True for an array of CHAR(n) or of a user-defined type. `column` then names the element
    /// type.
    pub is_array: bool,
}

/// An ALTER TYPE statement that changes fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterComposite {
    /// The type to change.
    pub name: QualifiedName,
    /// The changes, in order.
    pub changes: Vec<AttributeChange>,
}

/// A change of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AttributeChange {
    /// ADD ATTRIBUTE.
    Add(AttributeDefinition),
    /// DROP ATTRIBUTE.
    Drop {
        /// The field to drop.
        name: String,
        /// True for IF EXISTS: a missing field is not an error.
        if_exists: bool,
    },
    /// ALTER ATTRIBUTE … TYPE.
    Retype(AttributeDefinition),
    /// RENAME ATTRIBUTE.
    Rename {
        /// The field to rename.
        name: String,
        /// Its new name.
        to: String,
    },
}
