//! Keys of information about the whole state database.

use types::ids::{PartitionId, TableId, TopicId};

use super::Kind;
use super::encoding::put_bytes;
use crate::Key;

/// The key of the version of the disk format (u32, big-endian).
pub fn disk_version() -> Key {
    named("disk_version")
}

/// The key of the state's position in the log, with the membership and the clocks. Every batch
/// writes it.
pub fn applied() -> Key {
    named("applied")
}

/// The key of the cluster's record. Its value is a version, followed by a
/// [`types::schema::ClusterRecord`] as JSON.
pub fn cluster() -> Key {
    named("cluster")
}

/// The key of the log indexes at which a restore or a recovery has made a new cluster of this data.
/// Its value is these indexes (u64 each), in ascending order. It is never removed.
pub fn foundings() -> Key {
    named("foundings")
}

/// The key of the record of the last backup. Its value is a version, followed by a
/// [`types::schema::BackupRecord`] as JSON.
pub fn backup() -> Key {
    named("backup")
}

/// The key of the record of the archived log. Its value is a version, followed by a
/// [`types::schema::BackupRecord`] as JSON.
pub fn archive() -> Key {
    named("archive")
}

/// The key of the position at which the next search for expired idempotency keys starts. Its value
/// is a [`super::Kind::IdempotencyAge`] key. All smaller keys of this kind were deleted, so a
/// search from the first one would read their tombstones.
pub fn idempotency_swept() -> Key {
    named("idempotency_swept")
}

/// The key of the position of the search for records that earlier releases have left. Its value is
/// a version, followed by the next key or by [`ALL_REPAIRED`]. It is absent before the search.
pub fn repaired() -> Key {
    named("repaired")
}

/// A position of that search after all keys.
pub const ALL_REPAIRED: &[u8] = &[0xff];

/// The key of the [position](crate::file_uses::position) of the index of files. Its value is a
/// version, followed by that position.
pub fn indexed_files() -> Key {
    named("indexed_files")
}

/// The key of `files_to`. Its value is a version, followed by a [`types::files_to::FilesTo`].
pub fn files_to() -> Key {
    named("files_to")
}

/// The key of the position of the [walk](crate::file_copies::walk) over all files. Its value is a
/// version, the version of the [`files_to`] that began the walk, and that position.
pub fn walked_files() -> Key {
    named("walked_files")
}

/// The key of the version of the time zone database that the cluster uses. Its value is a version,
/// followed by a name such as `2026f`. It is absent while the cluster uses 2025b.
pub fn time_zones() -> Key {
    named("time_zones")
}

/// The key of `user_log_bytes_per_hour`. Its value is a version, followed by the limit (u64). It
/// is absent without a limit.
pub fn user_log_bytes() -> Key {
    named("user_log_bytes")
}

/// The key of the default isolation level. Its value is a version, followed by the level's name.
pub fn default_isolation() -> Key {
    named("default_isolation")
}

/// The key of the default for `json_as_json`. Its value is a version, followed by `on`, `off` or
/// `all`.
pub fn json_as_json() -> Key {
    named("json_as_json")
}

/// The key of `user_statements`. Its value is a version, followed by `any`, `log` or `listed`. Each
/// change of an [`allowed_statement`] writes it again.
pub fn user_statements() -> Key {
    named("user_statements")
}

/// The key of an entry of the allow list. Its value is a version, followed by JSON. The empty name
/// gives the prefix of all entries.
pub fn allowed_statement(name: &str) -> Key {
    named("allowed_statement").with(name.as_bytes())
}

/// The key of the last write to the rows with this storage id. Its value is a version with the log
/// index of the write. The key is removed when all rows are removed as one range.
pub fn last_write(table: TableId) -> Key {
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
pub fn last_owned(topic: TopicId, partition: PartitionId) -> Key {
    let mut key = last_owned_prefix(topic);
    key.extend_from_slice(&partition.to_be_bytes());
    key
}

/// The prefix of the [`last_owned`] keys of a topic.
pub fn last_owned_prefix(topic: TopicId) -> Key {
    let mut key = named("last_owned");
    key.extend_from_slice(&topic.to_be_bytes());
    key
}

fn named(name: &str) -> Key {
    let mut key = Kind::Meta.prefix();
    put_bytes(&mut key, name.as_bytes());
    key
}
