//! The sizes of tables and indexes, for functions such as `pg_table_size`. They are estimates of
//! the space in data files. If no file contains rows of a table yet, the sizes of up to 1,000 of
//! its rows are added up instead.

use std::ops::ControlFlow;

use datafusion::common::Result;
use sql_catalog::work;
use sql_functions::postgres::external;
use storage::keys::{Kind, rows};
use storage::{Direction, KeyRange};
use types::schema::{Index, Role, Table};
use types::value::Value;

use super::objects::{PgCatalog, Relation, RelationKind};
use crate::corrections::failure::storage_error;

/// Maximum number of rows or index entries that are read if no file contains them yet.
const COUNTED_MAX: usize = 1_000;

/// The parts of a relation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The rows of a table, or the entries of an index.
    Itself,
    /// The indexes of a table. The primary key takes no extra space.
    Indexes,
    /// Both.
    All,
}

/// Returns the size of a relation in bytes, or NULL if there is none. In USER and STREAM tables,
/// users without the role `dba` see only the size of their own rows.
pub fn of(catalog: &PgCatalog, relation: Option<&Relation>, part: Part) -> Result<Value> {
    let Some(relation) = relation else {
        return Ok(Value::Null);
    };
    let ranges = match &relation.kind {
        RelationKind::Table(table) if table.view.is_none() => {
            let own = (part != Part::Indexes).then(|| rows_of(catalog, table));
            let indexes = table.indexes.iter().filter(|_| part != Part::Itself);
            let indexes = indexes.flat_map(|index| entries_of(catalog, table, index));
            own.into_iter().chain(indexes).collect()
        }
        RelationKind::Index(table, Some(at)) if part != Part::Indexes => {
            entries_of(catalog, table, &table.indexes[*at])
        }
        _ => Vec::new(),
    };
    sum(catalog, ranges)
}

/// Returns the size of all data in files, in bytes, including messages. Does not add up rows that
/// are only in memory, because they can belong to other users.
pub fn all(catalog: &PgCatalog) -> Result<Value> {
    let mut total = 0;
    for kind in Kind::ALL {
        let bytes = catalog
            .snapshot()
            .file_bytes(&KeyRange::prefix(&kind.prefix()));
        total += bytes.map_err(storage_error)?;
    }
    Ok(Value::BigInt(i64::try_from(total).unwrap_or(i64::MAX)))
}

/// Returns the user whose rows the session may measure, or `None` for all.
fn owner<'a>(catalog: &'a PgCatalog, table: &Table) -> Option<&'a str> {
    let session = catalog.session();
    (table.kind.has_owner() && session.role < Role::Dba).then_some(session.effective_user)
}

fn rows_of(catalog: &PgCatalog, table: &Table) -> KeyRange {
    let id = table.storage_id();
    KeyRange::prefix(&match owner(catalog, table) {
        Some(owner) => rows::owner_prefix(id, Some(owner)),
        None => rows::table_prefix(id),
    })
}

fn entries_of(catalog: &PgCatalog, table: &Table, index: &Index) -> Vec<KeyRange> {
    let kinds: &[Kind] = match index.unique {
        true => &[Kind::UniqueIndex],
        false if index.is_filled => &[Kind::Search, Kind::Posting, Kind::Pending],
        false => &[Kind::Index],
    };
    let id = table.storage_id();
    let prefixes = kinds.iter().map(|kind| match owner(catalog, table) {
        Some(owner) => rows::index_owner_prefix(*kind, id, index.id, Some(owner)),
        None => rows::index_prefix(*kind, id, index.id),
    });
    prefixes.map(|prefix| KeyRange::prefix(&prefix)).collect()
}

fn sum(catalog: &PgCatalog, ranges: Vec<KeyRange>) -> Result<Value> {
    let mut total = 0;
    for range in &ranges {
        work::step(COUNTED_MAX).map_err(external)?;
        total += bytes(catalog, range).map_err(storage_error)?;
    }
    Ok(Value::BigInt(i64::try_from(total).unwrap_or(i64::MAX)))
}

fn bytes(catalog: &PgCatalog, range: &KeyRange) -> storage::Result<u64> {
    let read = catalog.snapshot();
    let read = read.unrecorded().unwrap_or(read);
    let in_files = read.file_bytes(range)?;
    if in_files > 0 {
        return Ok(in_files);
    }
    let (mut bytes, mut count) = (0, 0);
    read.visit(range, Direction::Forward, &mut |key, value| {
        bytes += (key.len() + value.len()) as u64;
        count += 1;
        match count < COUNTED_MAX {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })?;
    Ok(bytes)
}
