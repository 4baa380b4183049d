//! Keys of the change logs of tables that clients follow. `table` is a storage id.

use types::ids::{TableId, Version};

use super::Kind;
use super::encoding::{MalformedKey, take_u32};
use super::rows::put_owner;
use crate::Key;

/// The key of the record of a table's change log.
pub fn log(table: TableId) -> Key {
    of_table(Kind::ChangeLog, table)
}

/// Returns the table in a key of [`log`].
pub fn split_log(key: &[u8]) -> Result<TableId, MalformedKey> {
    let rest = key.strip_prefix(Kind::ChangeLog.prefix().as_slice());
    take_u32(&mut rest.ok_or(MalformedKey)?)
}

/// The prefix of a table's keys of one kind.
pub fn of_table(kind: Kind, table: TableId) -> Key {
    let mut key = kind.prefix();
    key.extend_from_slice(&table.to_be_bytes());
    key
}

/// The key of the size of the period that begins at this version. It is also the prefix of the
/// period's changes.
pub fn period(table: TableId, begins: Version) -> Key {
    let mut key = of_table(Kind::Change, table);
    key.extend_from_slice(&begins.to_bytes());
    key
}

/// The prefix of the changes of one owner in a period.
pub fn owner_prefix(table: TableId, begins: Version, owner: Option<&str>) -> Key {
    let mut key = period(table, begins);
    put_owner(&mut key, owner);
    key
}

/// The key of a change.
pub fn change(table: TableId, begins: Version, owner: Option<&str>, at: Version) -> Key {
    let mut key = owner_prefix(table, begins, owner);
    key.extend_from_slice(&at.to_bytes());
    key
}

/// The key of the version of an owner's last change.
pub fn last_change(table: TableId, owner: Option<&str>) -> Key {
    let mut key = of_table(Kind::LastChange, table);
    put_owner(&mut key, owner);
    key
}
