//! Finds the tables below the names in a statement, and the owners of their rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::ResultColumn;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::{Reason, Unexpected};
use sql_catalog::work;
use sql_syntax::names::QualifiedName;
use storage::keys::rows as keys;
use storage::{Direction, KeyRange, Read, purges};
use types::schema::Table;
use types::value::DataType;

use super::context::Context;

/// Returns the table with this name, or all tables that the view reads. Returns none for a system
/// table or an unknown name.
pub(super) fn base_tables(context: &Context<'_>, name: &QualifiedName) -> Result<Vec<Arc<Table>>> {
    let (catalog, read) = (context.catalog(), context.unexpected(Reason::Query));
    let mut pending = Vec::new();
    for namespace in context.session.path_of(name).unwrap_or_default() {
        if let Some(found) = catalog.table(&read, namespace, &name.name)? {
            pending.push(found.record);
            break;
        }
    }
    let (mut tables, mut views) = (Vec::new(), BTreeSet::new());
    while let Some(table) = pending.pop() {
        match &table.view {
            None => tables.push(table),
            Some(view) if views.insert(table.id) => {
                for source in &view.sources {
                    let found = catalog.table_by_id(&read, source.table_id)?;
                    pending.extend(found.map(|of| of.record));
                }
            }
            Some(_) => {}
        }
    }
    Ok(tables)
}

/// Returns the next owner who has rows in one of the tables, in the order of their keys. An empty
/// `after` is before the first one. Skips the users who are being purged.
pub(super) fn next_owner(
    read: &dyn Read,
    tables: &[Arc<Table>],
    after: &str,
) -> Result<Option<String>> {
    let mut after = after.to_owned();
    loop {
        work::step(tables.len())?;
        let mut next = Vec::new();
        for table in tables {
            next.extend(next_in(read, table, &after)?);
        }
        let position = |owner: &String| keys::owner_prefix(0, Some(owner));
        let Some(owner) = next.into_iter().min_by_key(position) else {
            return Ok(None);
        };
        if !purges::is_unfinished(&Unexpected(Reason::Search, read), &owner)? {
            return Ok(Some(owner));
        }
        after = owner;
    }
}

fn next_in(read: &dyn Read, table: &Table, after: &str) -> storage::Result<Option<String>> {
    let mut range = KeyRange::prefix(&keys::table_prefix(table.storage_id()));
    if !after.is_empty() {
        let own = KeyRange::prefix(&keys::owner_prefix(table.storage_id(), Some(after)));
        let Some(end) = own.end else {
            return Ok(None);
        };
        range.start = end;
    }
    let Some((key, _)) = read.scan(&range, Direction::Forward).next().transpose()? else {
        return Ok(None);
    };
    let (_, owner, _) = keys::split_row(&key).map_err(|_| storage::Error::Corrupt {
        what: format!("the key of a row of {}", table.qualified_name()),
    })?;
    Ok(owner)
}

/// Turns the columns of one owner's result into those of EXECUTE AS EVERY USER.
pub(super) fn add_owner(columns: &mut Vec<ResultColumn>) {
    for column in &mut *columns {
        column.flags.retain(|flag| *flag != "pk");
    }
    columns.insert(0, ResultColumn::new("_owner", DataType::Text));
}
