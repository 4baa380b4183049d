//! Drops the hidden index of a foreign key together with the last key that uses it.

use sql_query::is_internal_index;
use storage::keys::rows::index_prefix;
use storage::keys::{Kind, catalog as keys};
use types::ids::IndexId;
use types::schema::Table;

use crate::plan::draft::Draft;

/// Drops the hidden indexes that no foreign key uses any more, except for `kept`. The others stay
/// hidden, even if their keys now have other names. `before` is the definition before foreign keys
/// were dropped or renamed.
pub(in crate::plan) fn release_indexes(
    draft: &mut Draft,
    before: &Table,
    table: &mut Table,
    kept: Option<IndexId>,
) {
    for mut index in std::mem::take(&mut table.indexes) {
        if is_internal_index(before, &index) && !is_internal_index(table, &index) {
            let mut users = table.foreign_keys.iter().map(|key| key.index).chain([kept]);
            // A job that copies the rows also writes entries of the index, so it has to stay.
            if !users.any(|id| id == Some(index.id)) && table.rewrite.is_none() {
                draft.delete(keys::index_name(table.namespace_id, &index.name));
                draft.delete_prefix(&index_prefix(Kind::Index, table.storage_id(), index.id));
                continue;
            }
            index.is_hidden = true;
        }
        table.indexes.push(index);
    }
}
