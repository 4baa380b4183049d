//! Statements about domains.

use types::schema::DefaultExpr;

use super::tables::{CheckConstraint, ColumnDefinition};
use crate::names::QualifiedName;

/// A CREATE DOMAIN statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateDomain {
    /// The name of the new domain.
    pub name: QualifiedName,
    /// The type, the default and NOT NULL, as a column with the name `value`.
    pub value: ColumnDefinition,
    /// CHECK constraints.
    pub checks: Vec<CheckConstraint>,
}

/// An ALTER DOMAIN statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterDomain {
    /// The domain to change.
    pub name: QualifiedName,
    /// The change.
    pub change: DomainChange,
}

/// A change of ALTER DOMAIN.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DomainChange {
    /// SET DEFAULT. `None` stands for DROP DEFAULT and for DEFAULT NULL.
    Default(Option<DefaultExpr>),
    /// True for DROP NOT NULL, and false for SET NOT NULL.
    Nullable(bool),
    /// ADD of a CHECK constraint.
    AddCheck(CheckConstraint),
    /// DROP CONSTRAINT.
    DropCheck {
        /// The constraint to drop.
        name: String,
        /// True for IF EXISTS: a missing object is not an error.
        if_exists: bool,
    },
    /// RENAME CONSTRAINT.
    RenameCheck {
        /// The constraint to rename.
        name: String,
        /// Its new name.
        to: String,
    },
    /// RENAME TO.
    Rename(String),
    /// SET SCHEMA.
    SetNamespace(String),
}
