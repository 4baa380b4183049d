//! `system.row_owners`: the users who have rows in USER and STREAM tables. They need no accounts.

use sql_catalog::catalog::Catalog;
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::rows as keys;
use storage::{Direction, KeyRange, Read};
use types::value::{DataType, Value};

use super::rows::{Builder, Columns};
use crate::tables::stored_rows::corrupt;

pub const ROW_OWNERS: Columns = &[
    ("namespace_id", DataType::Text),
    ("table_name", DataType::Text),
    ("user_id", DataType::Text),
];

/// Reads the first row of each owner.
pub fn row_owners(read: &dyn Read, catalog: &Catalog) -> Result<Builder> {
    let mut rows = Builder::new(ROW_OWNERS);
    let tables = catalog
        .all_tables(read)?
        .into_iter()
        .map(|found| found.record);
    for table in tables.filter(|table| table.kind.has_owner()) {
        let mut range = KeyRange::prefix(&keys::table_prefix(table.storage_id()));
        while let Some((key, _)) = read.scan(&range, Direction::Forward).next().transpose()? {
            work::step(1)?;
            let (id, owner, _) = keys::split_row(&key).map_err(|_| corrupt(&table, &key))?;
            let after = KeyRange::prefix(&keys::owner_prefix(id, owner.as_deref())).end;
            let names = [
                table.namespace.clone(),
                table.name.clone(),
                owner.unwrap_or_default(),
            ];
            rows.rows.push(names.map(Value::Text).into());
            let Some(after) = after else { break };
            range.start = after;
        }
    }
    Ok(rows)
}
