//! `system.row_owners`: the users who have rows in USER and STREAM tables. They need no accounts.
//! `system.settings` has their default limits.

use std::sync::Arc;

use datafusion::datasource::TableProvider;
use sql_catalog::catalog::Catalog;
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::check::under;
use storage::keys::{rows as keys, user_bytes};
use storage::user_bytes::{ALL_COUNTED, ByteLimit, count, cursor, log_limit, split_count};
use storage::{Direction, KeyRange, Read, Snapshot};
use types::schema::Table;
use types::value::{DataType, Value};

use super::by_names::{ByNames, Names};
use super::rows::{Builder, Columns, optional_number};
use crate::tables::stored_rows::corrupt;

pub const ROW_OWNERS: Columns = &[
    ("namespace_id", DataType::Text),
    ("table_name", DataType::Text),
    ("user_id", DataType::Text),
    ("bytes", DataType::BigInt),
    ("max_bytes", DataType::BigInt),
];

/// Returns `system.row_owners`.
pub fn table(read: &Arc<dyn Snapshot>, catalog: &Catalog) -> Arc<dyn TableProvider> {
    let (read, catalog) = (Arc::clone(read), catalog.clone());
    ByNames::table(ROW_OWNERS, move |names| row_owners(&*read, &catalog, names))
}

/// Reads the first row of each owner. The bytes are NULL until apply has counted them.
fn row_owners(read: &dyn Read, catalog: &Catalog, names: Names<'_>) -> Result<Builder> {
    let mut rows = Builder::new(ROW_OWNERS);
    let default = ByteLimit::load(read)?.and_then(|limit| limit.default);
    let is_counted = cursor(read)?.is_some_and(|next| next == ALL_COUNTED);
    let mut add = |table: &Table, user: String| -> Result<()> {
        work::step(1)?;
        let mut bytes = count(read, &user_bytes::of_table(table.storage_id(), &user))?;
        for index in table.indexes.iter().filter(|index| index.is_filled) {
            let key = user_bytes::of_index(table.storage_id(), index.id, &user);
            bytes = bytes.saturating_add(count(read, &key)?);
        }
        let bytes = is_counted.then_some(bytes);
        let limit = catalog.user_settings(read, &user)?.max_bytes.or(default);
        let names = [table.namespace.clone(), table.name.clone(), user].map(Value::Text);
        let numbers = [bytes, limit].map(optional_number);
        rows.rows.push(names.into_iter().chain(numbers).collect());
        Ok(())
    };
    for table in catalog.all_tables(read)?.iter().map(|found| &found.record) {
        let differs = |column: &str, own: &str| names.of(column).is_some_and(|name| name != own);
        if differs("namespace_id", &table.namespace) || differs("table_name", &table.name) {
            continue;
        }
        if !table.kind.has_owner() {
            if table.is_temporary() {
                for pair in under(read, &user_bytes::table_prefix(table.storage_id())) {
                    add(table, split_count(&pair?.0)?.1)?;
                }
            }
            continue;
        }
        let mut range = KeyRange::prefix(&match names.of("user_id") {
            Some(user) => keys::owner_prefix(table.storage_id(), Some(user)),
            None => keys::table_prefix(table.storage_id()),
        });
        while let Some((key, _)) = read.scan(&range, Direction::Forward).next().transpose()? {
            let (id, owner, _) = keys::split_row(&key).map_err(|_| corrupt(table, &key))?;
            let after = KeyRange::prefix(&keys::owner_prefix(id, owner.as_deref())).end;
            add(table, owner.unwrap_or_default())?;
            let Some(after) = after else { break };
            range.start = after;
            if range.is_empty() {
                break;
            }
        }
    }
    Ok(rows)
}

pub const SETTINGS: Columns = &[
    ("user_max_bytes", DataType::BigInt),
    ("user_statements", DataType::Text),
    ("user_log_bytes_per_hour", DataType::BigInt),
];

/// Returns `system.settings`, which has one row.
pub fn settings(read: &dyn Read) -> storage::Result<Builder> {
    let mut table = Builder::new(SETTINGS);
    let default = ByteLimit::load(read)?.and_then(|limit| limit.default);
    let mode = sql_catalog::allow_list::setting(read)?.0.name();
    table.rows.push(vec![
        optional_number(default),
        Value::Text(mode.to_owned()),
        optional_number(log_limit(read)?),
    ]);
    Ok(table)
}
