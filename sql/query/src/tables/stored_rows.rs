//! Stored rows, with their columns and their owners.

use datafusion::arrow::datatypes::Schema;
use sql_catalog::session::Session;
use sql_functions::values::composites::column_of;
use sql_functions::values::convert;
use storage::keys::rows;
use types::ids::{ColumnId, Version};
use types::schema::{Column, Table};
use types::value::{DataType, Value};

/// The name of the column that [`with_row_ids`] adds. No other column can have it, because it
/// contains a control character. A query reads the column if it names the table with `ROW_ID`
/// as its catalog, before the namespace.
pub const ROW_ID: &str = "row id\u{1f}";

/// The name of the column that [`with_ctid`] adds. As in PostgreSQL, columns of users cannot have
/// it.
pub const CTID: &str = "ctid";

/// Returns the table with an additional column, which contains the row id from each row's key.
pub fn with_row_ids(table: &Table) -> Table {
    with_keys(table, ROW_ID, ColumnId::MAX)
}

/// Returns the table with the additional column `ctid`. It contains the encoded primary key or the
/// row id, so it stays the same when other columns change.
pub fn with_ctid(table: &Table) -> Table {
    with_keys(table, CTID, ColumnId::MAX - 1)
}

/// Returns true for the columns that [`with_row_ids`] and [`with_ctid`] add. Stored rows do not
/// contain them.
pub fn is_from_key(column: &Column) -> bool {
    column.id >= ColumnId::MAX - 1
}

fn with_keys(table: &Table, name: &str, id: ColumnId) -> Table {
    let mut table = table.clone();
    table.columns.push(Column {
        id,
        name: name.to_owned(),
        ..column_of(DataType::Bytes)
    });
    table
}

/// Returns the Arrow schema of a table.
pub fn schema_of(table: &Table) -> Schema {
    let field =
        |column: &Column| convert::stored_field(column, table.primary_key.contains(&column.id));
    Schema::new(table.columns.iter().map(field).collect::<Vec<_>>())
}

/// A row in storage.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredRow {
    /// The storage key.
    pub key: Vec<u8>,
    /// The version of the last write.
    pub version: Version,
    /// The encoded row, without its version.
    pub row: Vec<u8>,
    /// The values, in the order of the table's columns.
    pub values: Vec<Value>,
}

impl StoredRow {
    /// Returns the owner of a row of this table, or None if its rows have no owner.
    pub fn owner(&self, table: &Table) -> storage::Result<Option<String>> {
        let parts = rows::split_row(&self.key).map_err(|_| corrupt(table, &self.key))?;
        Ok(parts.1)
    }
}

/// Limits the size of a [`Chunk`].
#[derive(Clone, Copy, Debug)]
pub struct ChunkSize {
    /// Maximum number of rows.
    pub rows: usize,
    /// A chunk ends when its rows have this many bytes in storage. It contains at least one row.
    pub bytes: usize,
}

/// Consecutive rows of a table, without those that are hidden.
#[derive(Debug)]
pub struct Chunk {
    /// The rows, in key order.
    pub rows: Vec<StoredRow>,
    /// The key of the next row, or None at the end.
    pub next: Option<Vec<u8>>,
}

/// Returns the error for a stored row that cannot be decoded.
pub fn corrupt(table: &Table, key: &[u8]) -> storage::Error {
    storage::Error::Corrupt {
        what: format!("a row of table {} (key {key:02x?})", table.qualified_name()),
    }
}

/// Returns the user whose rows the session accesses, or None if the rows of the table have no
/// owner.
pub fn owner<'a>(table: &Table, session: &Session<'a>) -> Option<&'a str> {
    table.kind.has_owner().then_some(session.effective_user)
}
