//! The columns and the owners of stored rows.

use datafusion::arrow::datatypes::Schema;
use sql_catalog::session::Session;
use sql_functions::values::composites::column_of;
use sql_functions::values::convert;
use types::enum_type::add_label;
use types::ids::ColumnId;
use types::row;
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
        |column: &Column| convert::column_field(column, table.primary_key.contains(&column.id));
    Schema::new(table.columns.iter().map(field).collect::<Vec<_>>())
}

/// Returns the value of a column in rows that do not contain it, because they are older than the
/// column.
pub fn missing_value(column: &Column) -> Result<Value, row::MalformedRow> {
    let Some(field) = &column.missing else {
        return Ok(Value::Null);
    };
    // A row starts with its schema version, which a single field does not have.
    let row = [&[0; 4], field.as_slice()].concat();
    let (_, mut value) = row::decode(&row)?
        .into_iter()
        .next()
        .ok_or(row::MalformedRow)?;
    match add_label(column.enum_type.as_ref(), &mut value) {
        true => Ok(value),
        false => Err(row::MalformedRow),
    }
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
