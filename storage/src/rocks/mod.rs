//! The engine on disk. It uses RocksDB, either as the log's database or as the state's.
//!
//! The log has a write-ahead log (WAL), and its writes are synced. RocksDB must find all of them
//! after a crash, or refuse to open. The state has no WAL. After a crash it has the content of its
//! last flush, which is atomic over all column families, and the later entries of the log are
//! applied again.

#[cfg(test)]
mod cache_tests;
mod copies;
mod deleted;
mod errors;
mod format;
mod options;
mod recent_rows;
mod scan;
mod snapshot;
mod steps;
mod tables;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, FlushOptions, WriteBatch, WriteOptions,
    properties,
};
use types::limits::STATE_BLOCK_CACHE_BYTES;

use self::copies::Copies;
use self::deleted::DeletedRanges;
use self::errors::{database_error, open_error};
pub use self::options::open_files_max;
use self::recent_rows::RecentRows;
pub use self::scan::continue_scan;
use self::scan::{Pairs, Source};
pub use self::steps::count_deleted_keys_read;
use crate::engine::{Direction, Durability, Engine, KeyRange, Op, Snapshot, Usage};
use crate::error::{Error, Result};
use crate::files::{sync_dir, sync_parent};
use crate::keys::{Family, Kind};
use crate::limits::{LOG_BLOCK_CACHE_BYTES, RECENT_ROWS_MAX_BYTES, SCRATCH_MEMORY_BYTES};

/// The purpose of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// The log. It has one column family and a WAL.
    Log,
    /// The state. It has the column families of [`Family`] and no WAL.
    State,
    /// Temporary data. It has one column family and no WAL.
    Scratch,
}

/// A RocksDB engine. No other engine can open its directory until it and all of its snapshots are
/// dropped.
pub struct RocksEngine {
    database: Arc<Database>,
    /// The error of the first write or flush that failed.
    failure: OnceLock<Error>,
}

/// An open database.
struct Database {
    db: DB,
    /// Copies in memory of some keys, for the state only. Their lock keeps snapshots from being
    /// taken during a write, as `recent_rows` needs.
    copies: Option<Copies>,
    recent_rows: RecentRows,
    deleted: DeletedRanges,
    cache_bytes: usize,
    role: Role,
    dir: PathBuf,
}

impl RocksEngine {
    /// Opens the log's database in `dir`, or creates it. It accepts any keys.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the log is damaged. An incomplete last record is no error, since its
    /// write was never acknowledged. [`Error::Foreign`] if another version wrote the directory, or
    /// if another process uses it.
    pub fn open_log(dir: &Path) -> Result<RocksEngine> {
        RocksEngine::open(dir, Role::Log, LOG_BLOCK_CACHE_BYTES)
    }

    /// Opens the state's database in `dir`, or creates it. It accepts only the keys of
    /// [`crate::keys`]. It refuses [`Durability::Synced`] writes, since it has no WAL to sync.
    ///
    /// # Errors
    /// The same as for [`RocksEngine::open_log`].
    pub fn open_state(dir: &Path) -> Result<RocksEngine> {
        RocksEngine::open_state_with(dir, STATE_BLOCK_CACHE_BYTES)
    }

    /// Same as [`RocksEngine::open_state`], with a block cache of this size.
    pub fn open_state_with(dir: &Path, cache_bytes: usize) -> Result<RocksEngine> {
        RocksEngine::open(dir, Role::State, cache_bytes)
    }

    /// Creates a database in `dir` for data that need not outlive the process. It accepts any keys.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn open_scratch(dir: &Path) -> Result<RocksEngine> {
        RocksEngine::open(dir, Role::Scratch, SCRATCH_MEMORY_BYTES)
    }

    fn open(dir: &Path, role: Role, cache_bytes: usize) -> Result<RocksEngine> {
        format::prepare(dir, role)?;
        let rows_bytes = match role {
            Role::State => RECENT_ROWS_MAX_BYTES.min(cache_bytes / 16),
            Role::Log | Role::Scratch => 0,
        };
        let families = options::families(role, cache_bytes - rows_bytes);
        let db = DB::open_cf_descriptors(&options::database(role), dir, families)
            .map_err(|e| open_error(dir, &e))?;
        tables::check_sizes(&db, dir)?;
        let mut database = Database {
            db,
            copies: None,
            recent_rows: RecentRows::new(rows_bytes),
            deleted: DeletedRanges::default(),
            cache_bytes,
            role,
            dir: dir.to_owned(),
        };
        if role == Role::State {
            database.copies = Some(database.load_copies()?);
        }
        let database = Arc::new(database);
        Ok(RocksEngine {
            database,
            failure: OnceLock::new(),
        })
    }

    /// Runs an operation that changes the disk, unless an earlier one has failed. RocksDB can
    /// recover from some errors by itself, but then it is unknown which writes it has kept.
    fn unless_failed<T>(&self, run: impl FnOnce(&Database) -> Result<T>) -> Result<T> {
        if let Some(first) = self.failure.get() {
            return Err(first.repeated(&self.database.dir));
        }
        run(&self.database).inspect_err(|error| {
            self.failure.get_or_init(|| error.clone());
        })
    }
}

impl Engine for RocksEngine {
    fn write(&self, ops: &[Op], durability: Durability) -> Result<()> {
        self.unless_failed(|database| database.write(ops, durability))
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(snapshot::OwnedSnapshot::of(&self.database))
    }

    fn flush(&self) -> Result<()> {
        self.unless_failed(Database::flush)
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        self.unless_failed(|database| database.checkpoint(dir))
    }

    fn reclaim(&self) -> Result<()> {
        self.unless_failed(Database::reclaim)
    }

    fn usage(&self) -> Result<Usage> {
        self.database.usage()
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let database = &self.database;
        let family = database.family_of(key)?;
        database
            .db
            .get_cf(family, key)
            .map_err(|e| database_error("read", &e))
    }
}

impl Database {
    fn write(&self, ops: &[Op], durability: Durability) -> Result<()> {
        let mut options = WriteOptions::default();
        match (self.role, durability) {
            (Role::Log, Durability::Synced) => options.set_sync(true),
            (Role::Log, Durability::Flushed) => {}
            (Role::State | Role::Scratch, Durability::Flushed) => options.disable_wal(true),
            (Role::State | Role::Scratch, Durability::Synced) => {
                let message = "the state database has no WAL to sync; flush it".to_owned();
                return Err(Error::Io {
                    operation: "write",
                    message,
                });
            }
        }
        let size = |op: &Op| match op {
            Op::Put { key, value } => key.len() + value.len(),
            Op::Delete { key } => key.len(),
            Op::DeleteRange { .. } => 0,
        };
        // RocksDB adds a header to the batch, and a tag, a family and lengths to each change.
        let bytes = ops.iter().map(|op| size(op) + 8).sum::<usize>() + 12;
        let mut batch = WriteBatch::with_capacity_bytes(bytes);
        for op in ops {
            match op {
                Op::Put { key, value } => batch.put_cf(self.family_of(key)?, key, value),
                Op::Delete { key } => batch.delete_cf(self.family_of(key)?, key),
                Op::DeleteRange { range } if range.is_empty() => {}
                Op::DeleteRange { range } => {
                    let end = range.end.as_ref().ok_or_else(Error::range_without_end)?;
                    batch.delete_range_cf(self.family_of_range(range)?, &range.start, end);
                }
            }
        }
        let commit = || {
            let written = self.db.write_opt(batch, &options);
            written.map_err(|e| database_error("write", &e))
        };
        match &self.copies {
            Some(copies) => copies.write(ops, || {
                self.recent_rows.forget(ops);
                commit()
            })?,
            None => commit()?,
        }
        for op in ops {
            if let Op::DeleteRange { range } = op
                && let Some(end) = range.end.as_ref().filter(|_| !range.is_empty())
            {
                self.deleted.add(&range.start, end);
            }
        }
        Ok(())
    }

    fn reclaim(&self) -> Result<()> {
        let ranges = self.deleted.take();
        if !ranges.is_empty() {
            self.flush_memtables()?;
        }
        for range in &ranges {
            deleted::compact(&self.db, self.family_of(&range.0)?, range);
        }
        Ok(())
    }

    /// Opens a scan of a range that is not empty.
    fn pairs<'a>(
        &'a self,
        snapshot: &'a rocksdb::Snapshot<'a>,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Pairs<'a>> {
        let source = Source {
            snapshot,
            family: self.family_of_range(range)?,
            range: range.clone(),
            direction,
        };
        Ok(Pairs::open(source, self.cache_bytes))
    }

    fn load_copies(&self) -> Result<Copies> {
        let snapshot = self.db.snapshot();
        Copies::load(|kind| {
            let range = KeyRange::prefix(&kind.prefix());
            scan::boxed(self.pairs(&snapshot, &range, Direction::Forward))
        })
    }

    fn flush(&self) -> Result<()> {
        match self.role {
            Role::Log => self
                .db
                .flush_wal(true)
                .map_err(|e| database_error("sync", &e)),
            Role::State | Role::Scratch => self.flush_memtables(),
        }
    }

    fn flush_memtables(&self) -> Result<()> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let names = options::family_names(self.role);
        let families: Vec<_> = names
            .iter()
            .map(|name| self.family(name))
            .collect::<Result<_>>()?;
        self.db
            .flush_cfs_opt(&families, &options)
            .map_err(|e| database_error("flush", &e))
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        // Flush first, so that the copy contains each concurrent write either completely or not at
        // all.
        self.flush_memtables()?;
        Checkpoint::new(&self.db)
            .and_then(|checkpoint| checkpoint.create_checkpoint(dir))
            .map_err(|e| database_error("checkpoint", &e))?;
        // Write this file last. A copy without it is unfinished.
        format::write(dir, self.role)?;
        sync_dir(dir)?;
        sync_parent(dir)
    }

    fn usage(&self) -> Result<Usage> {
        let mut usage = Usage::default();
        for name in options::family_names(self.role) {
            let family = self.family(name)?;
            let property = |name| -> Result<u64> {
                let value = self.db.property_int_value_cf(family, name);
                Ok(value.map_err(|e| database_error("read", &e))?.unwrap_or(0))
            };
            usage.memtable_bytes += property(properties::CUR_SIZE_ALL_MEM_TABLES)?;
            usage.table_bytes += property(properties::TOTAL_SST_FILES_SIZE)?;
            usage.keys += property(properties::ESTIMATE_NUM_KEYS)?;
            usage.compaction_pending_bytes +=
                property(properties::ESTIMATE_PENDING_COMPACTION_BYTES)?;
            usage.writes_stopped |= property(properties::IS_WRITE_STOPPED)? > 0;
            // This family shares the cache of the rows, and would report all of it again.
            if name != Family::Meta.name() {
                usage.cache_bytes += property(properties::BLOCK_CACHE_USAGE)?;
            }
        }
        Ok(usage)
    }

    /// Returns the column family of a key.
    fn family_of(&self, key: &[u8]) -> Result<&ColumnFamily> {
        match self.role {
            Role::Log | Role::Scratch => self.family(DEFAULT_COLUMN_FAMILY_NAME),
            Role::State => self.family(state_family(key)?.name()),
        }
    }

    /// Returns the column family of a range. Fails if the range is not inside one key kind.
    fn family_of_range(&self, range: &KeyRange) -> Result<&ColumnFamily> {
        if self.role == Role::State {
            let kind = Kind::of(&range.start).ok_or_else(|| unknown_key(&range.start))?;
            let whole = KeyRange::prefix(&kind.prefix());
            let within = match (&range.end, &whole.end) {
                (Some(end), Some(last)) => end <= last,
                (None, Some(_)) => false,
                (_, None) => true,
            };
            if !within {
                let what = format!(
                    "the range starts in the key kind {kind:?} but ends outside of this kind"
                );
                return Err(Error::Io {
                    operation: "access",
                    message: what,
                });
            }
        }
        self.family_of(&range.start)
    }

    fn family(&self, name: &str) -> Result<&ColumnFamily> {
        self.db.cf_handle(name).ok_or_else(|| Error::Corrupt {
            what: format!("{} has no column family {name}", self.dir.display()),
        })
    }
}

fn state_family(key: &[u8]) -> Result<Family> {
    Ok(Kind::of(key).ok_or_else(|| unknown_key(key))?.family())
}

fn unknown_key(key: &[u8]) -> Error {
    let start = &key[..key.len().min(16)];
    Error::Corrupt {
        what: format!("unknown kind of state key: {start:02x?}"),
    }
}
