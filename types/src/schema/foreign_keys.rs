//! The definitions of foreign keys.

use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, IndexId, JobId, TableId};

/// The time at which a transaction checks a constraint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckTime {
    /// IMMEDIATE: after each statement.
    Immediate,
    /// DEFERRED: at the end of the transaction.
    Deferred,
}

impl CheckTime {
    /// Returns the end of a constraint's definition as SQL. `initially` is `None` for a constraint
    /// that is not deferrable.
    pub fn clause(initially: Option<CheckTime>) -> &'static str {
        match initially {
            Some(CheckTime::Deferred) => " DEFERRABLE INITIALLY DEFERRED",
            Some(CheckTime::Immediate) => " DEFERRABLE",
            None => "",
        }
    }
}

/// The effect on referencing rows if the referenced row is deleted, or its key changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReferenceAction {
    /// The constraint is violated, unless another row gets the old key.
    #[default]
    NoAction,
    /// The statement fails at once, even if another row gets the old key or the constraint is
    /// deferred.
    Restrict,
    /// The referencing rows are deleted, or get the new key.
    Cascade,
    /// The referencing columns are set to NULL.
    SetNull,
    /// The referencing columns are set to their defaults.
    SetDefault,
}

/// A foreign key. A row whose columns are all not NULL needs a row of the parent table with the
/// same values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    /// Name of the constraint, unique in the table.
    pub name: String,
    /// The referencing columns.
    pub columns: Vec<ColumnId>,
    /// The referenced table.
    pub parent: TableId,
    /// The referenced columns, in the order of `columns`.
    pub parent_columns: Vec<ColumnId>,
    /// The unique index of the parent that has the referenced columns. None for its primary key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent_index: Option<IndexId>,
    /// The index of the referencing columns. None if the primary key starts with them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<IndexId>,
    /// True for MATCH FULL. A row in which only some of the columns are NULL is then invalid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub match_full: bool,
    /// The effect if a referenced row is deleted.
    pub on_delete: ReferenceAction,
    /// The columns that ON DELETE SET NULL or SET DEFAULT changes. Empty for all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub delete_columns: Vec<ColumnId>,
    /// The effect if the key of a referenced row changes.
    pub on_update: ReferenceAction,
    /// INITIALLY, for a constraint that is DEFERRABLE. SET CONSTRAINTS can change it for a
    /// transaction. `None` for a constraint that is always checked after each statement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferrable: Option<CheckTime>,
    /// True for NOT VALID: rows that are older than the constraint may violate it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub not_valid: bool,
    /// The job that checks existing rows. New writes must already satisfy the constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checked_by: Option<JobId>,
    /// The text of COMMENT ON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

impl ForeignKey {
    /// Returns true if all rows satisfy the constraint.
    pub fn is_valid(&self) -> bool {
        self.checked_by.is_none() && !self.not_valid
    }
}
