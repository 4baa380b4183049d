//! Keys of information about the whole state database.

use types::ids::{PartitionId, TableId, TopicId};

use super::Kind;
use super::encoding::put_bytes;

/// The key of the version of the disk format (u32, big-endian).
pub fn disk_version() -> Vec<u8> {
    named("disk_version")
}

/// The key of the state's position in the log, with the membership and the clocks. Every batch
/// writes it.
pub fn applied() -> Vec<u8> {
    named("applied")
}

/// The key of the cluster's record. Its value is a version, followed by a
/// [`types::schema::ClusterRecord`] as JSON.
pub fn cluster() -> Vec<u8> {
    named("cluster")
}

/// The key of the log indexes at which a restore or a recovery has made a new cluster of this data.
/// Its value is these indexes (u64 each), in ascending order. It is never removed.
pub fn foundings() -> Vec<u8> {
    named("foundings")
}

/// The key of the record of the last backup. Its value is a version, followed by a
/// [`types::schema::BackupRecord`] as JSON.
pub fn backup() -> Vec<u8> {
    named("backup")
}

/// The key of the record of the archived log. Its value is a version, followed by a
/// [`types::schema::BackupRecord`] as JSON.
pub fn archive() -> Vec<u8> {
    named("archive")
}

/// The key of the position at which the next search for expired idempotency keys starts. Its value
/// is a [`super::Kind::IdempotencyAge`] key. All smaller keys of this kind were deleted, so a
/// search from the first one would read their tombstones.
pub fn idempotency_swept() -> Vec<u8> {
    named("idempotency_swept")
}

/// The key of the position of the search for records that earlier releases have left. Its value is
/// a version, followed by the next key or by [`ALL_REPAIRED`]. It is absent before the search.
pub fn repaired() -> Vec<u8> {
    named("repaired")
}

/// A position of that search after all keys.
pub const ALL_REPAIRED: &[u8] = &[0xff];

/// The key of the [position](crate::file_uses::position) of the index of files. Its value is a
/// version, followed by that position.
pub fn indexed_files() -> Vec<u8> {
    named("indexed_files")
}

/// The key of `files_to`. Its value is a version, followed by a [`types::files_to::FilesTo`].
pub fn files_to() -> Vec<u8> {
    named("files_to")
}

/// The key of the position of the [walk](crate::file_copies::walk) over all files. Its value is a
/// version, the version of the [`files_to`] that began the walk, and that position.
pub fn walked_files() -> Vec<u8> {
    named("walked_files")
}

/// The key of the version of the time zone database that the cluster uses. Its value is a version,
/// followed by a name such as `2026f`. It is absent while the cluster uses 2025b.
pub fn time_zones() -> Vec<u8> {
    named("time_zones")
}

/// The key of `user_log_bytes_per_hour`. Its value is a version, followed by the limit (u64). It
/// is absent without a limit.
pub fn user_log_bytes() -> Vec<u8> {
    named("user_log_bytes")
}

/// The key of the default isolation level. Its value is a version, followed by the level's name.
pub fn default_isolation() -> Vec<u8> {
    named("default_isolation")
}

/// The key of the default for `json_as_json`. Its value is a version, followed by `on`, `off` or
/// `all`.
pub fn json_as_json() -> Vec<u8> {
    named("json_as_json")
}

/// The key of `user_statements`. Its value is a version, followed by `any`, `log` or `listed`. Each
/// change of an [`allowed_statement`] writes it again.
pub fn user_statements() -> Vec<u8> {
    named("user_statements")
}

/// The key of an entry of the allow list. Its value is a version, followed by JSON. The empty name
/// gives the prefix of all entries.
pub fn allowed_statement(name: &str) -> Vec<u8> {
    [named("allowed_statement"), name.into()].concat()
}

/// The key of the last write to the rows with this storage id. Its value is a version with the log
/// index of the write. The key is removed when all rows are removed as one range.
pub fn last_write(table: TableId) -> Vec<u8> {
    let mut key = named("last_write");
    key.extend_from_slice(&table.to_be_bytes());
    key
}

/// Returns true for a key of [`last_write`].
pub fn is_last_write(key: &[u8]) -> bool {
    Kind::of(key) == Some(Kind::Meta) && key.starts_with(&named("last_write"))
}

/// The key of a partition's last message that belongs to a user. Its value is the offset (u64). The
/// key is removed with that message.
pub fn last_owned(topic: TopicId, partition: PartitionId) -> Vec<u8> {
    let mut key = last_owned_prefix(topic);
    key.extend_from_slice(&partition.to_be_bytes());
    key
}

/// The prefix of the [`last_owned`] keys of a topic.
pub fn last_owned_prefix(topic: TopicId) -> Vec<u8> {
    let mut key = named("last_owned");
    key.extend_from_slice(&topic.to_be_bytes());
    key
}

fn named(name: &str) -> Vec<u8> {
    let mut key = Kind::Meta.prefix();
    put_bytes(&mut key, name.as_bytes());
    key
}
