//! Keys of rows, of index entries and of the times at which rows were written.

use types::ids::{IndexId, TableId, WallTimeUs};
use types::schema::{Index, KeyOrder, Table};
use types::value::Value;

use super::Kind;
use super::encoding::{
    MalformedKey, put_bytes, put_ordered, put_value, take_fixed, take_name, take_u32,
};
use crate::Key;

/// The key of a row. `owner` is the user in USER and STREAM tables, and none in SHARED tables.
pub fn row<'a>(
    table: TableId,
    owner: Option<&str>,
    primary_key: impl IntoIterator<Item = &'a Value>,
) -> Key {
    let mut key = owner_prefix(table, owner);
    for value in primary_key {
        put_value(&mut key, value);
    }
    key
}

/// The prefix of the keys of all rows of a table.
pub fn table_prefix(table: TableId) -> Key {
    let mut key = Kind::Row.prefix();
    key.extend_from_slice(&table.to_be_bytes());
    key
}

/// The prefix of the keys of all rows of one owner, or of all rows of a SHARED table.
pub fn owner_prefix(table: TableId, owner: Option<&str>) -> Key {
    let mut key = table_prefix(table);
    put_owner(&mut key, owner);
    key
}

/// Splits the key of a row into the table, the owner and the encoded primary key.
pub fn split_row(key: &[u8]) -> Result<(TableId, Option<String>, &[u8]), MalformedKey> {
    let mut rest = key
        .strip_prefix(Kind::Row.prefix().as_slice())
        .ok_or(MalformedKey)?;
    let table = take_u32(&mut rest)?;
    let owner = take_owner(&mut rest)?;
    Ok((table, owner, rest))
}

/// Returns the key of the row that an index entry refers to. `value` lacks its version.
pub fn row_of_entry(table: &Table, key: &[u8], value: &[u8]) -> Result<Key, MalformedKey> {
    // The raft group, the kind, the table and the index come first.
    let prefix = match take_owner(&mut key.get(11..).ok_or(MalformedKey)?)? {
        // An index over all owners has the owner in the value.
        None if table.kind.has_owner() => table_prefix(table.storage_id()),
        owner => owner_prefix(table.storage_id(), owner.as_deref()),
    };
    let primary_key = match Kind::of(key) {
        Some(Kind::Search | Kind::Pending) => split_search_entry(key, value)?.1,
        _ => value,
    };
    Ok(prefix.with(primary_key))
}

/// Splits the key of a [`Kind::Search`] or [`Kind::Pending`] record before the primary key, whose
/// length begins the value. `value` lacks its version.
pub(crate) fn split_search_entry<'k>(
    key: &'k [u8],
    mut value: &[u8],
) -> Result<(&'k [u8], &'k [u8]), MalformedKey> {
    let length = usize::from(u16::from_be_bytes(take_fixed(&mut value)?));
    let at = key.len().checked_sub(length).filter(|at| *at > 11);
    Ok(key.split_at(at.ok_or(MalformedKey)?))
}

fn take_owner(rest: &mut &[u8]) -> Result<Option<String>, MalformedKey> {
    match take_fixed(rest)? {
        [0] => Ok(None),
        [1] => take_name(rest).map(Some),
        _ => Err(MalformedKey),
    }
}

/// Returns the table id in the key of a row, of an index entry or of a row's time. Returns `None`
/// for other keys.
pub fn storage_id(key: &[u8]) -> Option<TableId> {
    use Kind::{Index, Pending, Posting, Row, RowTime, Search, UniqueIndex};
    // The raft group and the kind come first.
    let (_, rest) = key.split_first_chunk::<3>()?;
    let id = rest.first_chunk()?;
    matches!(
        Kind::of(key)?,
        Row | Index | UniqueIndex | RowTime | Search | Posting | Pending
    )
    .then(|| u32::from_be_bytes(*id))
}

/// Returns the kind of the entries of an index.
pub fn index_kind(index: &Index) -> Kind {
    match (index.is_filled, index.unique) {
        (true, _) => Kind::Search,
        (false, true) => Kind::UniqueIndex,
        (false, false) => Kind::Index,
    }
}

/// The key of an index entry whose values have the default order. See [`ordered_index_entry`].
pub fn index_entry<'a>(
    table: TableId,
    index: IndexId,
    unique: bool,
    owner: Option<&str>,
    values: impl IntoIterator<Item = &'a Value>,
    encoded_primary_key: &[u8],
) -> Key {
    let values = values.into_iter().map(|value| (value, KeyOrder::default()));
    ordered_index_entry(table, index, unique, owner, values, encoded_primary_key)
}

/// The key of an index entry. Its value is the encoded primary key of the row.
///
/// In a UNIQUE index, the key ends with the indexed values if none of them is NULL. So a second row
/// with the same values has the same key, which reveals the duplicate. In all other cases the
/// encoded primary key follows the values.
pub fn ordered_index_entry<'a>(
    table: TableId,
    index: IndexId,
    unique: bool,
    owner: Option<&str>,
    values: impl IntoIterator<Item = (&'a Value, KeyOrder)>,
    encoded_primary_key: &[u8],
) -> Key {
    let kind = if unique {
        Kind::UniqueIndex
    } else {
        Kind::Index
    };
    let mut key = index_owner_prefix(kind, table, index, owner);
    let mut any_null = false;
    for (value, order) in values {
        any_null |= value.is_null();
        put_ordered(&mut key, value, order);
    }
    if !unique || any_null {
        key.extend_from_slice(encoded_primary_key);
    }
    key
}

/// The prefix of the keys of an index. For `kind`, see [`index_kind`].
pub fn index_prefix(kind: Kind, table: TableId, index: IndexId) -> Key {
    let mut key = index_table_prefix(kind, table);
    key.extend_from_slice(&index.to_be_bytes());
    key
}

/// The prefix of the keys of an index for the rows of one owner. For `kind`, see [`index_kind`].
pub fn index_owner_prefix(kind: Kind, table: TableId, index: IndexId, owner: Option<&str>) -> Key {
    let mut key = index_prefix(kind, table, index);
    put_owner(&mut key, owner);
    key
}

/// The prefix of the keys of all indexes of a table. `kind` is [`Kind::Index`] or
/// [`Kind::UniqueIndex`].
pub fn index_table_prefix(kind: Kind, table: TableId) -> Key {
    let mut key = kind.prefix();
    key.extend_from_slice(&table.to_be_bytes());
    key
}

/// The key of the time at which a row was last written. `row` is the part of the row's key after
/// [`table_prefix`].
pub fn row_time(table: TableId, written_at: WallTimeUs, row: &[u8]) -> Key {
    let mut key = row_time_prefix(table);
    key.extend_from_slice(&(written_at ^ WallTimeUs::MIN).to_be_bytes());
    key.extend_from_slice(row);
    key
}

/// The key that exists while a table may have times without a row. It has the form of the table's
/// first [`row_time`], so earlier releases remove it like the time of a deleted row.
pub fn left_times_mark(table: TableId) -> Key {
    row_time(table, WallTimeUs::MIN, &[])
}

/// The prefix of all [`row_time`] keys of a table. These keys are sorted by time.
pub fn row_time_prefix(table: TableId) -> Key {
    let mut key = Kind::RowTime.prefix();
    key.extend_from_slice(&table.to_be_bytes());
    key
}

/// Splits the key of a row's time into the time and the part of the row's key after
/// [`table_prefix`].
pub fn split_row_time(key: &[u8]) -> Result<(WallTimeUs, &[u8]), MalformedKey> {
    let mut rest = key
        .strip_prefix(Kind::RowTime.prefix().as_slice())
        .ok_or(MalformedKey)?;
    take_u32(&mut rest)?;
    let written_at = i64::from_be_bytes(take_fixed(&mut rest)?) ^ WallTimeUs::MIN;
    Ok((written_at, rest))
}

pub(super) fn put_owner(key: &mut Key, owner: Option<&str>) {
    match owner {
        None => key.push(0),
        Some(name) => {
            key.push(1);
            put_bytes(key, name.as_bytes());
        }
    }
}
