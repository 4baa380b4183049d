//! Statements about enum types.

use crate::names::QualifiedName;

/// A CREATE TYPE … AS ENUM statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateType {
    /// The name of the new type.
    pub name: QualifiedName,
    /// The labels, in order.
    pub labels: Vec<String>,
}

/// An ALTER TYPE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterType {
    /// The type to change.
    pub name: QualifiedName,
    /// The change.
    pub change: TypeAlteration,
}

/// A change of ALTER TYPE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TypeAlteration {
    /// ADD VALUE: adds a label.
    Add {
        /// The new label.
        label: String,
        /// True for IF NOT EXISTS: an existing object is not an error.
        if_not_exists: bool,
        /// BEFORE or AFTER. `None` stands for the end.
        place: Option<LabelPlace>,
    },
    /// RENAME VALUE: renames a label.
    Rename {
        /// The label to rename.
        label: String,
        /// The new text of the label.
        to: String,
    },
    /// RENAME TO: renames the type.
    RenameType(String),
    /// SET SCHEMA: moves the type to this namespace.
    SetNamespace(String),
}

/// The place of a new label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LabelPlace {
    /// Before this label.
    Before(String),
    /// After this label.
    After(String),
}
