//! Finds the changes of definitions that can destroy or hide the concurrent writes of others.
//!
//! A migration copies rows or values, and then drops or renames the original. A new source of a
//! topic follows a copy of the existing rows. Whatever others write between the copy and the commit
//! would be in neither place.

use sql_catalog::catalog::versioned;
use storage::Read;
use storage::keys::Kind;
use types::command::Write;
use types::ids::TableId;
use types::schema::{Column, Table};

/// A table whose definition changes in such a way.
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
        let kept = after.filter(|after| after.storage_id() == storage_id);
        let loses_rows = kept.is_none();
        if !kept.is_some_and(|after| shows_same_data(&before, &after)) {
            reshaped.push(Reshaped {
                storage_id,
                loses_rows,
            });
        }
    }
    Ok(reshaped)
}

/// Returns true if a row that is written under the old definition has the same names, values and
/// messages as under the new one.
fn shows_same_data(before: &Table, after: &Table) -> bool {
    let is_kept = |old: &Column| after.column(old.id).is_some_and(|new| new.name == old.name);
    (before.namespace_id, &before.name) == (after.namespace_id, &after.name)
        && before.columns.iter().all(is_kept)
        && before.routes == after.routes
}

/// Decodes the record of a table.
pub(in crate::plan) fn decode(json: &[u8]) -> storage::Result<Table> {
    serde_json::from_slice(json).map_err(|error| storage::Error::Corrupt {
        what: format!("cannot decode the definition of a table: {error}"),
    })
}
