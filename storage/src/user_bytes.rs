//! Reads the limits and the counts of the bytes of users, and defines what a record counts for.

use types::file::FileRecord;
use types::ids::{TableId, Version};
use types::{Error, ErrorCode};

use crate::check::{Fields, versioned, violation};
use crate::engine::Read;
use crate::error::Result;
use crate::keys::{Kind, meta, user_bytes as keys};
use crate::search;

/// The cursor after everything has been counted. It is above all keys.
pub const ALL_COUNTED: &[u8] = &[0xff];

/// The record that exists while the cluster or a user has a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ByteLimit {
    /// The limit of the users who have none of their own.
    pub default: Option<u64>,
}

impl ByteLimit {
    /// Returns the record, or `None` if nobody has a limit, so that nothing is counted.
    pub fn load(read: &dyn Read) -> Result<Option<ByteLimit>> {
        let Some(stored) = read.get(&keys::limit())? else {
            return Ok(None);
        };
        let (_, value) = versioned(&stored)?;
        let default = (!value.is_empty()).then(|| number(value)).transpose()?;
        Ok(Some(ByteLimit { default }))
    }

    /// Returns the value of the record, without a version.
    pub fn encode(self) -> Vec<u8> {
        self.default
            .into_iter()
            .flat_map(u64::to_be_bytes)
            .collect()
    }
}

/// Returns `user_log_bytes_per_hour`, if it is set.
pub fn log_limit(read: &dyn Read) -> Result<Option<u64>> {
    let stored = read.get(&meta::user_log_bytes())?;
    stored.map(|of| number(versioned(&of)?.1)).transpose()
}

/// Returns the first key that is not counted yet, or `None` if nobody has a limit.
pub fn cursor(read: &dyn Read) -> Result<Option<Vec<u8>>> {
    if read.lookup(&keys::limit())?.is_none() {
        return Ok(None);
    }
    Ok(Some(read.get(&keys::cursor())?.unwrap_or_default()))
}

/// Returns the count with this key.
pub fn count(read: &dyn Read, key: &[u8]) -> Result<u64> {
    read.get(key)?.map_or(Ok(0), |value| number(&value))
}

/// Returns the error for the client if `added` more bytes take a user beyond `limit`.
pub fn exceeded(read: &dyn Read, user: &str, added: i128, limit: u64) -> Result<Option<Error>> {
    let used = count(read, &keys::total(user))?;
    if i128::from(used) + added <= i128::from(limit) {
        return Ok(None);
    }
    let message = format!(
        "user \"{user}\" has {used} bytes, and {added} more would exceed user_max_bytes of \
         {limit}; delete rows, or ask for a higher limit"
    );
    Ok(Some(
        Error::new(ErrorCode::ValueTooLarge, message).because(types::ErrorReason::UserMaxBytes),
    ))
}

/// Decodes a count or a limit.
pub fn number(value: &[u8]) -> Result<u64> {
    let bytes = value.try_into();
    let bytes = bytes.map_err(|_| violation("a number of bytes is damaged"))?;
    Ok(u64::from_be_bytes(bytes))
}

/// Returns the storage id and the user in a key of [`keys::of_table`] or [`keys::of_index`].
pub fn split_count(key: &[u8]) -> Result<(TableId, String)> {
    let mut fields = Fields::of(key);
    fields.byte()?;
    let table = fields.u32()?;
    if key.starts_with(&keys::indexes_prefix()) {
        fields.u32()?;
    }
    Ok((table, fields.owner()?.unwrap_or_default()))
}

/// The kinds of records that tables have for their owners, and that count.
pub const COUNTED: [Kind; 2] = [Kind::Row, Kind::Search];

/// Splits off the part of a [`COUNTED`] key that ends with its owner. Also returns the owner.
pub fn split_owner(key: &[u8]) -> Option<(&[u8], Option<String>)> {
    let kind = Kind::of(key).filter(|kind| COUNTED.contains(kind))?;
    let mut fields = Fields::of(key);
    fields.u32().ok()?;
    if kind == Kind::Search {
        fields.u32().ok()?;
    }
    let owner = fields.owner().ok()?;
    Some((&key[..key.len() - fields.rest().len()], owner))
}

/// Returns the prefix of the counts of the [`COUNTED`] keys with this prefix, which must end with
/// their owner or before.
pub fn counts_of(prefix: &[u8]) -> Vec<u8> {
    let part = match Kind::of(prefix) {
        Some(Kind::Search) => keys::indexes_prefix(),
        _ => keys::tables_prefix(),
    };
    [&part, Fields::of(prefix).rest()].concat()
}

/// The reverse of [`counts_of`]. Returns `None` for the keys of other counts.
pub fn counted_by(count: &[u8]) -> Option<Vec<u8>> {
    COUNTED.into_iter().find_map(|kind| {
        let fields = count.strip_prefix(&counts_of(&kind.prefix())[..])?;
        Some([&kind.prefix(), fields].concat())
    })
}

/// Returns the bytes that a [`COUNTED`] record counts for: its key, its stored value, and its files
/// or postings. `value` lacks its version. The result must never change, because the counts are
/// sums of it.
pub fn record_size(key: &[u8], value: &[u8]) -> u64 {
    if Kind::of(key) == Some(Kind::Search) {
        return search::size(key, value) as u64;
    }
    let files = types::row::file_bytes(value).unwrap_or_default();
    files.saturating_add((key.len() + Version::LEN + value.len()) as u64)
}

/// Returns the owner and the size of the file with this record, which lacks its version.
pub fn owned_file(record: &[u8]) -> Option<(String, u64)> {
    let file = FileRecord::from_bytes(record)?;
    Some((file.owner?, file.size))
}
