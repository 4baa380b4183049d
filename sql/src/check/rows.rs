//! The rules of rows, and of the records that are derived from them.

use std::mem::discriminant;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_query::{RowReader, StoredRow, row_key_of_entry};
use storage::check::{Fields, versioned, violation};
use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, catalog, meta, rows as keys};
use storage::{ensure, search};
use types::file::FileReference;
use types::ids::{TableId, Version};
use types::row::written_at;
use types::schema::{RowOp, Table};
use types::value::Value;

use super::objects::file_record;
use super::state::{State, Storage};
use super::tables::version;

/// Returns the table with this storage id, or `None` if a job or load is still filling it.
fn table_of<'s>(
    state: &'s State<'_>,
    storage: TableId,
) -> storage::Result<Option<&'s (Found<Table>, RowReader)>> {
    match state.storages.get(&storage) {
        Some(Storage::Current(id)) => state.found(*id).map(Some),
        Some(Storage::Unfinished) => Ok(None),
        None => Err(violation(format!("no table has the storage id {storage}"))),
    }
}

pub(super) fn row(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let storage = fields.u32()?;
    let Some((found, reader)) = table_of(state, storage)? else {
        return Ok(());
    };
    let (table, in_table) = (&*found.record, fields.rest());
    ensure!(!table.is_relayed(), "a table in memory has a stored row");
    let owner = fields.owner()?;
    let row = reader.row(state.read, (key.to_vec(), stored.to_vec()))?;
    let row = row.ok_or_else(|| violation("the row is hidden from the checker"))?;
    let owner = owner.as_deref();
    // A purge removes the rows of a dropped user table by table, whatever refers to them.
    if storage::purges::is_unfinished(state.read, owner.unwrap_or_default())? {
        return Ok(());
    }
    place(state, table, owner, &row)?;
    let damaged = |_| violation("the row is damaged");
    let written_under = types::row::schema_version(&row.row).map_err(damaged)?;
    if written_under != table.schema_version {
        version(state, table.id, written_under)?;
    }
    if let Some(time) = written_at(&row.row).map_err(damaged)? {
        let expires = state.has(&keys::row_time(storage, time, in_table))?;
        ensure!(
            expires,
            "a row of {} would never be removed",
            table.qualified_name()
        );
    }
    // New indexes and constraints ignore the rows that have expired.
    if reader.has_expired(&row.row) {
        return Ok(());
    }
    let indexes = table.indexes.iter().enumerate();
    for (number, index) in
        indexes.filter(|(_, index)| index.is_complete() && index.staleness.is_none())
    {
        if let Some((key, value)) = state.rules.entry(found, number, owner, &row)? {
            let is_indexed = state.has_value(&key, &value)?;
            ensure!(
                is_indexed,
                "index {} lacks the row, or has another one instead",
                index.name
            );
        }
    }
    for (column, value) in table.columns.iter().zip(&row.values) {
        // Values do not know the precision of their column.
        let of_value = value.data_type().unwrap_or(column.data_type);
        let fits = discriminant(&of_value) == discriminant(&column.data_type);
        ensure!(
            fits,
            "column {} has a value of type {of_value}",
            column.name
        );
        if let Value::File(cell) = value {
            file(state, table, owner, cell)?;
        }
    }
    state.rules.constraints(found, &row)
}

/// The row is under the key of its values, and its version fits the records about its time.
fn place(state: &State<'_>, table: &Table, owner: Option<&str>, row: &StoredRow) -> Result<()> {
    let value = |id: &u32| {
        let at = table.columns.iter().position(|column| column.id == *id);
        at.map(|at| &row.values[at])
    };
    let key = keys::row(
        table.storage_id(),
        owner,
        table.primary_key.iter().filter_map(value),
    );
    ensure!(
        owner.is_some() == table.kind.has_owner() && (key == row.key || !table.has_primary_key()),
        "a row of {} is under the wrong key",
        table.qualified_name()
    );
    let version_of = |key: Vec<u8>| -> storage::Result<Option<Version>> {
        let stored = state.read.get(&key)?;
        stored.map(|stored| Ok(versioned(&stored)?.0)).transpose()
    };
    let last_write = version_of(meta::last_write(table.storage_id()).into())?;
    ensure!(
        last_write.is_none_or(|last| row.version.index <= last.index),
        "the row is newer than the last write to {}",
        table.qualified_name()
    );
    if let Some(owner) = owner
        && let Some(dropped) = version_of(catalog::dropped_user(owner).into())?
    {
        let is_later = row.version.index >= dropped.index;
        ensure!(is_later, "the row belongs to the dropped user {owner:?}");
    }
    Ok(())
}

/// The file of a cell exists, and the readers of the row can download it.
fn file(state: &State<'_>, table: &Table, owner: Option<&str>, cell: &str) -> Result<()> {
    let id = FileReference::parse(cell).and_then(|file| file.file_id());
    let id = id.ok_or_else(|| violation("a cell of the row names no file"))?;
    let stored = state.read.get(&catalog::file(id))?;
    let file = file_record(&stored.ok_or_else(|| violation(format!("file {id} does not exist")))?)?;
    let belongs = file.owner.as_deref() == owner && file.tables().any(|id| id == table.id);
    ensure!(belongs, "file {id} belongs to other rows");
    ensure!(
        !file.lost,
        "file {id} of {} is lost",
        table.qualified_name()
    );
    Ok(())
}

/// The entry is that of an existing row. This also holds while a job builds the index.
pub(super) fn index_entry(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (storage, id) = (fields.u32()?, fields.u32()?);
    let Some((found, reader)) = table_of(state, storage)? else {
        return Ok(());
    };
    let (table, is_pending) = (&*found.record, Kind::of(key) == Some(Kind::Pending));
    let kind = if is_pending {
        Some(Kind::Search)
    } else {
        Kind::of(key)
    };
    let mut indexes = table.indexes.iter();
    let number = indexes.position(|index| (index.id, Some(keys::index_kind(index))) == (id, kind));
    let missing = || violation(format!("{} has no index {id}", table.qualified_name()));
    let number = number.ok_or_else(missing)?;
    if kind == Some(Kind::Search) {
        search::Entry::of(key, versioned(stored)?.1)?;
    }
    // The row may be gone before its postings.
    if is_pending {
        return Ok(());
    }
    let index = &table.indexes[number];
    let row_key = row_key_of_entry(table, key, stored)?;
    let missing = || violation(format!("index {} has an entry without a row", index.name));
    let row = reader.get(state.read, &row_key)?.ok_or_else(missing)?;
    let owner = row.owner(table)?;
    let entry = state.rules.entry(found, number, owner.as_deref(), &row)?;
    let is_own = entry.is_some_and(|(own, _)| own == key);
    ensure!(
        is_own,
        "index {} has an entry for other values than those of its row",
        index.name
    );
    Ok(())
}

pub(super) fn row_time(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let storage = Fields::of(key).u32()?;
    let Some((Found { record: table, .. }, _)) = table_of(state, storage)? else {
        return Ok(());
    };
    let name = table.qualified_name();
    ensure!(
        table.ttl_seconds.is_some(),
        "the rows of {name} do not expire"
    );
    let (time, row) = keys::split_row_time(key).map_err(|error| violation(error.to_string()))?;
    // The times of an owner's rows can outlive them, and the mark for the leader has no row.
    if !table.kind.has_owner() {
        let row = state
            .read
            .get(&[&keys::table_prefix(storage), row].concat())?;
        let row = row.as_deref().and_then(Version::split);
        let agrees = row.is_some_and(|(_, row)| written_at(row).is_ok_and(|at| at == Some(time)));
        ensure!(
            agrees,
            "the row of {name} is missing, or was written at another time"
        );
    }
    Ok(())
}

/// The row need not exist, because the leader removes the records of a large DELETE afterwards.
pub(super) fn schedule(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (table, topic) = (fields.u32()?, fields.u32()?);
    let (keys, record) = (ScheduleKeys { table, topic }, state.table(table)?);
    let mut routes = record.routes.iter().filter(|route| route.topic_id == topic);
    let name = record.qualified_name();
    if key.starts_with(&keys.sent(&[])) {
        let is_needed = routes.any(|route| route.backfilled_by.is_some());
        ensure!(
            is_needed,
            "no backfill of {name} for topic {topic} is running"
        );
        return Ok(());
    }
    let is_needed = routes.any(|route| route.deliver_at.is_some());
    ensure!(
        is_needed,
        "{name} has no source with DELIVER AT for topic {topic}"
    );
    let due_at = |row| state.rules.due_at((table, topic), row);
    if let Some(row) = key.strip_prefix(keys.pending(&[]).as_slice()) {
        let due = keys.due(due_at(row)?.unwrap_or_default(), row);
        ensure!(
            state.has(&due)?,
            "a scheduled message of {name} would never be sent"
        );
    } else if key.starts_with(&keys.writer(&[])) {
        // The record can outlive its message.
        let writer = std::str::from_utf8(versioned(stored)?.1).unwrap_or_default();
        ensure!(
            !writer.is_empty() && !record.kind.has_owner(),
            "a scheduled message of {name} has an invalid writer"
        );
    } else {
        let (time, row) = keys
            .split_due(key)
            .map_err(|error| violation(error.to_string()))?;
        // If an UPDATE shares the message, the key alone is enough to send it.
        let is_shared = versioned(stored)?.1.starts_with(&[RowOp::Update as u8]);
        ensure!(
            is_shared || due_at(row)? == Some(time),
            "no message of {name} is scheduled for this time"
        );
    }
    Ok(())
}
