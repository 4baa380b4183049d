//! The options of both databases, with the reason for each.

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, ColumnFamilyDescriptor, DBCompressionType,
    DBRecoveryMode, DEFAULT_COLUMN_FAMILY_NAME, Options,
};
use rustix::process::{Resource, getrlimit};
use types::planted::{self, Bug};

use super::Role;
use crate::keys::Family;
use crate::limits::{
    DESCRIPTOR_PARTS_PER_LOG, DESCRIPTOR_PARTS_PER_STATE, LOG_MEMTABLE_BYTES, LOG_RESERVED_BYTES,
    MESSAGES_BLOCK_CACHE_BYTES, SCRATCH_MEMORY_BYTES, STATE_MEMTABLE_BYTES, STORAGE_INFO_LOG_BYTES,
    STORAGE_SYNC_BYTES,
};

const KIB: usize = 1024;
/// Bits per key of the Bloom filters. With 10 bits, about 1 % of the lookups of missing keys read a
/// file unnecessarily.
const BLOOM_BITS_PER_KEY: f64 = 10.0;
/// Smallest number of files in a shard of RocksDB's cache of open files.
const SHARD_FILES: i32 = 64;
/// RocksDB's default for the number of these shards, as a power of two.
const SHARD_BITS_MAX: i32 = 6;

/// The options of the whole database.
pub(super) fn database(role: Role) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_paranoid_checks(true);
    limit_open_files(&mut options, role);
    options.set_max_background_jobs(2);
    options.set_bytes_per_sync(STORAGE_SYNC_BYTES);
    // RocksDB writes text logs about its own work. Keep only a few small ones.
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(STORAGE_INFO_LOG_BYTES);
    match role {
        Role::Log => {
            // The default mode, PointInTime, would silently drop all records after a damaged one.
            // This mode accepts only an incomplete record at the end, which was never acknowledged.
            options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
            if planted::has(Bug::PointInTimeRecovery) {
                options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
            }
            // With this option, RocksDB detects if a closed WAL is missing or too short. It cannot
            // detect this for the last WAL, so `crate::marker` does.
            options.set_track_and_verify_wals_in_manifest(true);
            // With one column family, this only limits preallocation. Otherwise each flush takes
            // space for a whole new WAL, also the one that is to free space on a full disk.
            options.set_max_total_wal_size(LOG_RESERVED_BYTES);
        }
        Role::State => {
            // Without a WAL, families that are flushed separately would be inconsistent after a
            // crash.
            options.set_atomic_flush(true);
            options.set_db_write_buffer_size(STATE_MEMTABLE_BYTES);
        }
        Role::Scratch => {}
    }
    options
}

/// Returns the number of files that the databases of a node keep open, if the process may have
/// `limit` file descriptors.
pub fn open_files_max(limit: u64) -> u64 {
    share(Role::State, limit) + share(Role::Log, limit) + share(Role::Scratch, limit)
}

fn share(role: Role, limit: u64) -> u64 {
    match role {
        Role::State => limit / DESCRIPTOR_PARTS_PER_STATE,
        Role::Log | Role::Scratch => limit / DESCRIPTOR_PARTS_PER_LOG,
    }
}

/// Limits the open files to a share of the process's limit. With any limit, RocksDB also opens only
/// a few dozen files at its start, so that a snapshot can open its copy of the state cheaply.
fn limit_open_files(options: &mut Options, role: Role) {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let files = i32::try_from(share(role, limit)).unwrap_or(i32::MAX);
    options.set_max_open_files(files);
    // Each shard rounds its share up, so many shards would exceed a small limit.
    let shard_bits = (files / SHARD_FILES).max(1).ilog2().cast_signed();
    options.set_table_cache_num_shard_bits(shard_bits.min(SHARD_BITS_MAX));
}

/// The column families and their options.
pub(super) fn families(role: Role, cache_bytes: usize) -> Vec<ColumnFamilyDescriptor> {
    match role {
        Role::Log => {
            let cache = Cache::new_lru_cache(cache_bytes);
            vec![ColumnFamilyDescriptor::new(
                DEFAULT_COLUMN_FAMILY_NAME,
                log(&cache),
            )]
        }
        Role::State => {
            // Most messages are read once, so they get a small part, where they displace no rows.
            let messages_bytes = MESSAGES_BLOCK_CACHE_BYTES.min(cache_bytes / 4);
            let messages = Cache::new_lru_cache(messages_bytes);
            let others = Cache::new_lru_cache(cache_bytes - messages_bytes);
            let cache = |family| match family {
                Family::Messages => &messages,
                Family::Meta | Family::Rows => &others,
            };
            let mut families = vec![ColumnFamilyDescriptor::new(
                DEFAULT_COLUMN_FAMILY_NAME,
                Options::default(),
            )];
            families.extend(
                Family::ALL.map(|f| ColumnFamilyDescriptor::new(f.name(), state(f, cache(f)))),
            );
            families
        }
        Role::Scratch => {
            let mut options = state(Family::Rows, &Cache::new_lru_cache(cache_bytes));
            options.set_write_buffer_size(SCRATCH_MEMORY_BYTES);
            vec![ColumnFamilyDescriptor::new(
                DEFAULT_COLUMN_FAMILY_NAME,
                options,
            )]
        }
    }
}

/// The names of the column families that contain keys.
pub(super) fn family_names(role: Role) -> Vec<&'static str> {
    match role {
        Role::Log | Role::Scratch => vec![DEFAULT_COLUMN_FAMILY_NAME],
        Role::State => Family::ALL.map(Family::name).to_vec(),
    }
}

/// Options for log entries. They are written and read in order, mostly read soon after they were
/// written, and purged from the front.
fn log(cache: &Cache) -> Options {
    let mut options = common();
    options.set_write_buffer_size(LOG_MEMTABLE_BYTES);
    options.set_block_based_table_factory(&table(cache, 32 * KIB, false));
    options
}

fn state(family: Family, cache: &Cache) -> Options {
    let mut options = common();
    // Each of the three families can fill a quarter of the database's limit. So their total stays
    // below the limit, at which all of them would be flushed.
    options.set_write_buffer_size(STATE_MEMTABLE_BYTES / 4);
    let table = match family {
        // These are looked up by key, and often the key does not exist, for example when uniqueness
        // is checked. Bloom filters make such lookups fast.
        Family::Meta | Family::Rows => {
            options.set_memtable_whole_key_filtering(true);
            options.set_memtable_prefix_bloom_ratio(0.02);
            table(cache, 8 * KIB, true)
        }
        // Messages are scanned, so a filter would not help, and larger blocks compress better.
        Family::Messages => table(cache, 32 * KIB, false),
    };
    options.set_block_based_table_factory(&table);
    options
}

fn common() -> Options {
    let mut options = Options::default();
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_level_compaction_dynamic_level_bytes(true);
    // One memtable accepts writes while up to three are being flushed. Beyond that, writes wait.
    options.set_max_write_buffer_number(4);
    options
}

fn table(cache: &Cache, block_bytes: usize, bloom: bool) -> BlockBasedOptions {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(cache);
    table.set_block_size(block_bytes);
    // Keep indexes and filters in the cache, so that their memory is limited even for a large
    // state.
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_l0_filter_and_index_blocks_in_cache(true);
    // The index and the filter of a file can have several megabytes, which is more than a shard of
    // the cache holds. Every lookup would then read them from the file again. So divide both into
    // small blocks.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    if bloom {
        table.set_bloom_filter(BLOOM_BITS_PER_KEY, false);
        table.set_partition_filters(true);
    }
    table
}

#[cfg(test)]
mod tests {
    use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
    use rocksdb::{DB, WriteBatch};

    use super::*;

    #[test]
    fn a_lookup_reads_little_of_a_file_whose_filter_does_not_fit_into_the_cache() {
        // The filter of these keys has 250 kB.
        const KEYS: u64 = 200_000;
        let dir = tempfile::tempdir().unwrap();
        let mut options = state(Family::Rows, &Cache::new_lru_cache(KIB));
        options.create_if_missing(true);
        let db = DB::open(&options, dir.path()).unwrap();
        // Compact twice. The first time, RocksDB only moves the file, whose filter stays pinned.
        for first in [0, 1] {
            let mut batch = WriteBatch::default();
            for number in (first..KEYS).step_by(2) {
                batch.put(number.to_be_bytes(), b"row");
            }
            db.write(batch).unwrap();
            db.compact_range(None::<&[u8]>, None::<&[u8]>);
        }

        set_perf_stats(PerfStatsLevel::EnableCount);
        let mut context = PerfContext::default();
        context.reset();
        assert_eq!(db.get(7_u64.to_be_bytes()).unwrap().unwrap(), b"row");
        let bytes = context.metric(PerfMetric::BlockReadByte);
        assert!((1..32 * KIB as u64).contains(&bytes), "{bytes} bytes");
    }
}
