//! Changes of rows, and the errors that they can cause.

use std::sync::Arc;

use sql_query::StoredRow;
use types::cell::to_text;
use types::ids::WallTimeUs;
use types::limits::ROWS_PER_STATEMENT_MAX;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode};

use crate::limits::KEY_MAX_BYTES;

/// A change of one row.
pub(in crate::plan) enum RowChange {
    /// Adds a new row.
    Insert { values: Vec<Value> },
    /// Adds a row that keeps the time of its last write.
    Copy {
        values: Vec<Value>,
        written_at: Option<WallTimeUs>,
    },
    /// Replaces the values of a row.
    Update {
        before: StoredRow,
        values: Vec<Value>,
    },
    /// Adds a row under its new primary key, after an earlier plan has deleted `before`.
    Arrive {
        before: StoredRow,
        values: Vec<Value>,
    },
    /// Deletes a row.
    Delete { before: StoredRow },
    /// Removes a row that has expired. This sends no messages.
    Expire { before: StoredRow },
}

impl RowChange {
    /// The values of the row after the change. `None` if it is deleted.
    pub fn after(&self) -> Option<&[Value]> {
        match self {
            RowChange::Insert { values }
            | RowChange::Copy { values, .. }
            | RowChange::Update { values, .. }
            | RowChange::Arrive { values, .. } => Some(values),
            RowChange::Delete { .. } | RowChange::Expire { .. } => None,
        }
    }

    /// Same as [`RowChange::before`], but also if an earlier plan has deleted the row.
    pub fn origin(&self) -> Option<&StoredRow> {
        match self {
            RowChange::Arrive { before, .. } => Some(before),
            _ => self.before(),
        }
    }

    /// The row before the change. `None` if it is new.
    pub fn before(&self) -> Option<&StoredRow> {
        match self {
            RowChange::Insert { .. } | RowChange::Copy { .. } | RowChange::Arrive { .. } => None,
            RowChange::Update { before, .. }
            | RowChange::Delete { before }
            | RowChange::Expire { before } => Some(before),
        }
    }
}

/// Changes of rows of one table and one owner.
pub(in crate::plan) struct ChangedRows {
    pub table: Arc<Table>,
    pub owner: Option<String>,
    pub changes: Vec<RowChange>,
}

/// Returns the error message for more than [`ROWS_PER_STATEMENT_MAX`] rows.
pub(in crate::plan) fn too_many_rows() -> String {
    format!("statement affects more than {ROWS_PER_STATEMENT_MAX} rows; split it into smaller ones")
}

/// Returns `UNIQUE_VIOLATION` for a constraint. `key` describes the key as [`key_detail`] does.
pub(super) fn unique_violation(table: &str, constraint: &str, key: &str) -> Error {
    let message = format!("duplicate key value violates unique constraint \"{constraint}\"");
    let error = Error::new(ErrorCode::UniqueViolation, message);
    let error = error.with_detail(format!("{key} already exists"));
    error.of_table(table).of_constraint(constraint)
}

/// Returns the values in a key for an error message, such as `Key (a, b)=(1, 2)`.
pub(super) fn key_detail<'k>(
    names: impl Iterator<Item = &'k str>,
    values: impl Iterator<Item = &'k Value>,
) -> String {
    let names: Vec<&str> = names.collect();
    let texts: Vec<String> = values.map(shortened).collect();
    format!("Key ({})=({})", names.join(", "), texts.join(", "))
}

/// Returns `VALUE_TOO_LARGE` if a key is longer than [`KEY_MAX_BYTES`].
pub(super) fn check_key(key: &[u8]) -> types::Result<()> {
    if key.len() <= KEY_MAX_BYTES {
        return Ok(());
    }
    let message = format!(
        "key of {} bytes exceeds the limit of {KEY_MAX_BYTES} bytes",
        key.len()
    );
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}

/// Returns a value as text for an error message. Long texts are truncated.
fn shortened(value: &Value) -> String {
    const SHOWN_CHARS: usize = 60;
    if value.is_null() {
        return "null".to_owned();
    }
    let text = to_text(value);
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
