//! Finds the tables whose definitions a transaction changes.
//!
//! A migration fills a new column, drops or renames what it has copied, or adds a trigger or a
//! source for the rows after those that it has read. It would miss whatever others write between
//! its reads and its commit.

use sql_catalog::catalog::versioned;
use storage::Read;
use storage::keys::Kind;
use types::command::Write;
use types::ids::TableId;
use types::schema::Table;

/// A table whose definition changes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reshaped {
    /// The storage id of the table before the transaction.
    pub storage_id: TableId,
    /// True if all rows are removed or replaced. Otherwise the change is harmless unless the
    /// transaction reads rows of the table.
    pub loses_rows: bool,
}

/// Returns the tables that a write reshapes. `base` is the state before the transaction.
pub(super) fn of(base: &dyn Read, write: &Write) -> storage::Result<Vec<Reshaped>> {
    let mut reshaped = Vec::new();
    for change in &write.changes {
        if Kind::of(&change.key) != Some(Kind::Table) {
            continue;
        }
        let Some(stored) = base.get(&change.key)? else {
            continue;
        };
        let before = decode(versioned(&change.key, &stored)?.1)?;
        if before.view.is_some() || before.is_temporary() {
            continue;
        }
        let storage_id = before.storage_id();
        let after = change.after.as_deref().map(decode).transpose()?;
        if after.as_ref().is_some_and(|of| has_same_rows(&before, of)) {
            continue;
        }
        reshaped.push(Reshaped {
            storage_id,
            loses_rows: after.is_none_or(|after| after.storage_id() != storage_id),
        });
    }
    Ok(reshaped)
}

/// Returns true if two definitions differ at most in their indexes, which protect themselves
/// against concurrent writes.
fn has_same_rows(before: &Table, after: &Table) -> bool {
    let with_old_indexes = Table {
        indexes: before.indexes.clone(),
        schema_version: before.schema_version,
        next_column_id: before.next_column_id,
        ..after.clone()
    };
    with_old_indexes == *before
}

/// Decodes the record of a table.
pub(in crate::plan) fn decode(json: &[u8]) -> storage::Result<Table> {
    serde_json::from_slice(json).map_err(|error| storage::Error::Corrupt {
        what: format!("cannot decode the definition of a table: {error}"),
    })
}
