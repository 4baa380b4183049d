//! Keys of the counts for `user_max_bytes`. The first field of a [`Kind::UserBytes`] key is a byte:
//!
//! | byte | further fields | value |
//! |---|---|---|
//! | 0 | | the first key that is not counted yet, or the byte 255 if all are |
//! | 1 | storage id, owner | bytes of the owner's rows, with their files (u64) |
//! | 2 | name | sum of the user's counts of rows and of indexes (u64) |
//! | 3 | name | bytes of the user's stored files, also of those that no row has any more (u64) |
//! | 4 | storage id, index id, owner | bytes of the owner in an index of texts or vectors (u64) |
//!
//! A count of 0 has no record.

use types::ids::{IndexId, TableId};

use super::Kind;
use super::encoding::put_bytes;
use super::rows::put_owner;
use crate::Key;

/// The key of the record that exists while any limit is set.
pub fn limit() -> Key {
    Kind::ByteLimit.prefix()
}

/// The key of the position up to which files and rows are counted.
pub fn cursor() -> Key {
    part(0)
}

/// The prefix of all [`of_table`] keys.
pub fn tables_prefix() -> Key {
    part(1)
}

/// The prefix of the [`of_table`] keys of one table.
pub fn table_prefix(table: TableId) -> Key {
    let mut key = tables_prefix();
    key.extend_from_slice(&table.to_be_bytes());
    key
}

/// The key of a user's bytes in one table.
pub fn of_table(table: TableId, user: &str) -> Key {
    let mut key = table_prefix(table);
    put_owner(&mut key, Some(user));
    key
}

/// The prefix of all [`of_index`] keys.
pub fn indexes_prefix() -> Key {
    part(4)
}

/// The key of a user's bytes in one index.
pub fn of_index(table: TableId, index: IndexId, user: &str) -> Key {
    let mut key = indexes_prefix();
    key.extend_from_slice(&table.to_be_bytes());
    key.extend_from_slice(&index.to_be_bytes());
    put_owner(&mut key, Some(user));
    key
}

/// The key of a user's bytes in all tables.
pub fn total(user: &str) -> Key {
    let mut key = part(2);
    put_bytes(&mut key, user.as_bytes());
    key
}

/// The key of the bytes of a user's stored files.
pub fn files(user: &str) -> Key {
    let mut key = part(3);
    put_bytes(&mut key, user.as_bytes());
    key
}

fn part(number: u8) -> Key {
    let mut key = Kind::UserBytes.prefix();
    key.push(number);
    key
}
