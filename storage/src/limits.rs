//! The limits that only this crate uses. [`types::limits`] has the shared ones, and says how to
//! read their comments.

use types::limits::MIB;

/// Deleted ranges that a database remembers, so that a node with a full disk can free their space
/// at once. Beyond: the space of the oldest one is freed by a later compaction.
pub const DELETED_RANGES_MAX: usize = 256;

/// Smallest part of a backup, apart from the last part of each kind of key. On average a part has
/// twice this size. It has at most four times this size, plus one more pair of a key and a value.
pub const BACKUP_PART_BYTES: usize = 4 * MIB;

/// Memory for the log's writes that RocksDB has not written to a table file yet.
pub const LOG_MEMTABLE_BYTES: usize = 64 * MIB;
/// Disk space that a file of the log reserves at a time.
pub const LOG_RESERVED_BYTES: u64 = 4 * MIB as u64;
/// Memory for cached blocks of the log.
pub const LOG_BLOCK_CACHE_BYTES: usize = 32 * MIB;
/// Memory for writes, and again for cached blocks, of the transactions that are on disk.
pub const SCRATCH_MEMORY_BYTES: usize = 16 * MIB;
/// Memory for the state's unflushed writes. Beyond: RocksDB flushes them.
pub const STATE_MEMTABLE_BYTES: usize = 128 * MIB;
/// Largest part of the state's block cache for messages and change logs.
pub const MESSAGES_BLOCK_CACHE_BYTES: usize = 64 * MIB;
/// One scan fills at most one of so many parts of a cache, as in PostgreSQL. Beyond: it reads
/// blocks without caching them.
pub const CACHE_PARTS_PER_SCAN: usize = 4;
/// Memory for a copy of the keys that consumer groups scan. Each lease and each run of
/// unacknowledged messages has two or three of these keys, with about 150 bytes each. Beyond: the
/// keys are read from the disk until the node is restarted. This is slow if many keys were deleted
/// recently.
pub const GROUP_KEYS_MEMORY_MAX_BYTES: usize = 256 * MIB;
/// Memory for a copy of all definitions: namespaces, tables in all their versions, types, topics,
/// users and privileges. Beyond: they are read from the disk until the node is restarted.
pub const DEFINITIONS_MEMORY_MAX_BYTES: usize = 64 * MIB;
/// Bytes of a new table file after which RocksDB starts to sync it. Syncing the whole file at its
/// end would delay the log, which uses the same disk.
pub const STORAGE_SYNC_BYTES: u64 = MIB as u64;
/// The state keeps table files open up to one of so many parts of the process's limit of file
/// descriptors. Beyond: it closes the least recently used ones, and opens them again for a read.
pub const DESCRIPTOR_PARTS_PER_STATE: u64 = 8;
/// The same for the log, and again for the transactions that are on disk.
pub const DESCRIPTOR_PARTS_PER_LOG: u64 = 64;
/// Size at which RocksDB starts a new file of its own text log.
pub const STORAGE_INFO_LOG_BYTES: usize = 16 * MIB;

/// The part of a record's key that a violation shows. Beyond: it is cut off.
pub const CHECK_KEY_MAX_BYTES: usize = 64;

/// Longest lexeme in the index of a text. Beyond: it is cut off, and the row decides. This is a
/// part of the disk format.
pub const POSTING_LEXEME_MAX_BYTES: usize = 64;
/// Longest key of an entry, which each of its postings repeats. Beyond: every search reads the row.
/// This is a part of the disk format.
pub const POSTING_KEY_MAX_BYTES: usize = 512;
/// Size of the postings of one row in one index. Beyond: every search reads the row. This is a part
/// of the disk format.
pub const ROW_POSTINGS_MAX_BYTES: usize = 8 * MIB;
/// A cached chunk counts as at least this size, because it takes a block of the disk.
pub const CACHED_CHUNK_MIN_BYTES: u64 = 4_096;
/// Maximum memory for the rows that were looked up last. They get a sixteenth of the state's cache.
/// Beyond: the oldest ones are dropped.
pub const RECENT_ROWS_MAX_BYTES: usize = 32 * MIB;
/// Memory for the counters that were looked up last. Beyond: the oldest are forgotten.
pub const RECENT_COUNTERS_MAX_BYTES: usize = 256 * 1024;
/// Largest row or counter that is kept, with its key. Beyond: every lookup asks RocksDB.
pub const RECENT_ROW_MAX_BYTES: usize = 2 * 1024;
