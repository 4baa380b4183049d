//! Lets queries spill to disk what does not fit into their memory: rows to sort, groups, and the
//! sides of joins.
//!
//! The files have no names, so they vanish with the process. The disk space is limited and divided
//! between users as the memory is, see [`super::memory`].

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::disk_manager::{DiskManager, DiskManagerBuilder};
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::Stream;
use sql_catalog::work;
use types::{Error, ErrorCode};

use crate::limits::{QUERY_DISK_BYTES_PER_SECOND, QUERY_DISK_FILES_MAX, QUERY_DISK_MAX_BYTES};

/// Disk space for a file is reserved in steps of this size, in bytes.
const STEP_BYTES: u64 = 1 << 20;
/// Minimum time between two steps, whichever queries they belong to. This limits how fast all
/// queries together write.
const STEP_PAUSE: Duration =
    Duration::from_micros(1_000_000 * STEP_BYTES / QUERY_DISK_BYTES_PER_SECOND);
/// Number of bytes that are read at once.
const READ_BYTES: usize = 128 * 1024;

/// The disk space into which queries spill. Clones share it.
#[derive(Clone)]
pub struct QueryDisk(Arc<Disk>);

struct Disk {
    directory: PathBuf,
    /// Returns the number of bytes that queries may still write.
    free_bytes: Box<dyn Fn() -> u64 + Send + Sync>,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    all: Space,
    by_user: BTreeMap<String, Space>,
    /// Time from which the next step may be written.
    next_step: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Space {
    files: u64,
    bytes: u64,
}

impl Space {
    fn plus(self, other: Space) -> Space {
        Space {
            files: self.files.saturating_add(other.files),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    fn minus(self, other: Space) -> Space {
        Space {
            files: self.files.saturating_sub(other.files),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

impl QueryDisk {
    /// Lets queries write files to `directory`, which must exist. `free_bytes` returns how many
    /// bytes they may still write there.
    pub fn new(
        directory: PathBuf,
        free_bytes: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> QueryDisk {
        QueryDisk(Arc::new(Disk {
            directory,
            free_bytes: Box::new(free_bytes),
            taken: Mutex::default(),
        }))
    }

    /// Returns the disk manager for the queries of a user.
    ///
    /// # Panics
    /// Never, because a disk manager that creates no directory can always be built.
    pub fn of(&self, user: &str) -> Arc<DiskManager> {
        let files = UserFiles {
            disk: self.clone(),
            user: user.into(),
        };
        let manager = DiskManagerBuilder::default().with_temp_file_factory(Arc::new(files));
        Arc::new(manager.build().expect("it creates no directory"))
    }

    /// Returns the directory of the files.
    pub fn directory(&self) -> &Path {
        &self.0.directory
    }

    /// Takes `bytes` of a user's space for other files in the directory. Returns false if that is
    /// more than the user, or the disk, has left.
    pub fn take_bytes(&self, user: &str, bytes: u64) -> bool {
        self.take(user, Space { files: 0, bytes }).is_ok()
    }

    /// Same as [`QueryDisk::take_bytes`], but also if the disk is nearly full, as long as all users
    /// together then have at most `all_max_bytes`.
    pub fn take_reserved_bytes(&self, user: &str, bytes: u64, all_max_bytes: u64) -> bool {
        let fits = self.taken().all.bytes.saturating_add(bytes) <= all_max_bytes;
        fits && self.take_share(user, Space { files: 0, bytes }).is_ok()
    }

    /// Returns the space of [`QueryDisk::take_bytes`].
    pub fn give_back_bytes(&self, user: &str, bytes: u64) {
        self.give_back(user, Space { files: 0, bytes });
    }

    /// Takes space for a user.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the disk is nearly full, or if the user would then hold more space
    /// than is left for other users.
    fn take(&self, user: &str, more: Space) -> types::Result<()> {
        if more.bytes > (self.0.free_bytes)() {
            return Err(refused(
                "the query does not fit into memory, and the disk of this node is nearly full",
            ));
        }
        self.take_share(user, more)
    }

    fn take_share(&self, user: &str, more: Space) -> types::Result<()> {
        let mut taken = self.taken();
        let own = taken.by_user.get(user).copied().unwrap_or_default();
        let (own, all) = (own.plus(more), taken.all.plus(more));
        let both = own.plus(all);
        if both.bytes > QUERY_DISK_MAX_BYTES || both.files > QUERY_DISK_FILES_MAX {
            return Err(refused(
                "the query needs more memory and disk space than this user's queries may use; \
                 select fewer columns or rows",
            ));
        }
        taken.all = all;
        taken.by_user.insert(user.to_owned(), own);
        Ok(())
    }

    fn give_back(&self, user: &str, space: Space) {
        let mut taken = self.taken();
        taken.all = taken.all.minus(space);
        if let Some(own) = taken.by_user.get_mut(user) {
            *own = own.minus(space);
            if *own == Space::default() {
                taken.by_user.remove(user);
            }
        }
    }

    /// Waits until this number of steps may be written, to limit how fast queries write. Queries
    /// have threads of their own, so this delays no other work.
    fn pace(&self, steps: u64) {
        let now = Instant::now();
        let start = {
            let mut taken = self.taken();
            let start = taken.next_step.map_or(now, |next| next.max(now));
            let steps = u32::try_from(steps).unwrap_or(u32::MAX);
            taken.next_step = Some(start + STEP_PAUSE * steps);
            start
        };
        std::thread::sleep(start - now);
    }

    fn taken(&self) -> MutexGuard<'_, Taken> {
        // The numbers are consistent even after a panic, because nothing between their changes can
        // panic.
        self.0.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn refused(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::SqlExecutionError, message)
}

fn failed(error: &io::Error) -> Error {
    refused(format!(
        "the query does not fit into memory, and cannot write to disk: {error}"
    ))
}

/// Creates the files of one user.
struct UserFiles {
    disk: QueryDisk,
    user: Arc<str>,
}

impl TempFileFactory for UserFiles {
    fn create_temp_file(&self, _description: &str) -> Result<Arc<dyn SpillFile>> {
        let file = Content::new(&self.disk, &self.user);
        let file = file.map_err(|error| DataFusionError::External(Box::new(error)))?;
        Ok(Arc::new(NamelessFile(Arc::new(file))))
    }
}

struct NamelessFile(Arc<Content>);

impl SpillFile for NamelessFile {
    fn size(&self) -> Option<u64> {
        Some(self.0.written.load(Ordering::Relaxed))
    }

    fn read_stream(&self) -> Result<Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>> {
        let parts = Parts {
            content: Arc::clone(&self.0),
            at: 0,
        };
        Ok(Box::pin(futures::stream::iter(parts)))
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Writer(Arc::clone(&self.0))))
    }
}

struct Content {
    file: File,
    disk: QueryDisk,
    user: Arc<str>,
    /// Size of the file, in bytes.
    written: AtomicU64,
    /// Space that was taken for the file, in bytes.
    taken: AtomicU64,
}

impl Content {
    fn new(disk: &QueryDisk, user: &Arc<str>) -> types::Result<Content> {
        let one = Space { files: 1, bytes: 0 };
        disk.take(user, one)?;
        match tempfile::tempfile_in(&disk.0.directory) {
            Ok(file) => Ok(Content {
                file,
                disk: disk.clone(),
                user: Arc::clone(user),
                written: AtomicU64::new(0),
                taken: AtomicU64::new(0),
            }),
            Err(error) => {
                disk.give_back(user, one);
                Err(failed(&error))
            }
        }
    }

    fn append(&self, bytes: &[u8]) -> types::Result<()> {
        // Check for cancellation here, because a sort or an aggregation can write for a long time
        // without returning rows.
        work::step(0)?;
        let end = self.written.load(Ordering::Relaxed) + bytes.len() as u64;
        let missing = end.saturating_sub(self.taken.load(Ordering::Relaxed));
        if missing > 0 {
            let more = missing.next_multiple_of(STEP_BYTES);
            let space = Space {
                files: 0,
                bytes: more,
            };
            self.disk.take(&self.user, space)?;
            self.taken.fetch_add(more, Ordering::Relaxed);
            self.disk.pace(more / STEP_BYTES);
        }
        (&self.file)
            .write_all(bytes)
            .map_err(|error| failed(&error))?;
        self.written.store(end, Ordering::Relaxed);
        Ok(())
    }

    /// Reads the next bytes after a position. Returns none at the end of the file.
    fn read(&self, at: u64) -> types::Result<Bytes> {
        work::step(0)?;
        let mut bytes = vec![0; READ_BYTES];
        loop {
            match self.file.read_at(&mut bytes, at) {
                Ok(length) => {
                    bytes.truncate(length);
                    return Ok(bytes.into());
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(&error)),
            }
        }
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        let space = Space {
            files: 1,
            bytes: *self.taken.get_mut(),
        };
        self.disk.give_back(&self.user, space);
    }
}

struct Writer(Arc<Content>);

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.append(bytes).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SpillWriter for Writer {
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
}

/// The parts of a file, in order.
struct Parts {
    content: Arc<Content>,
    at: u64,
}

impl Iterator for Parts {
    type Item = Result<Bytes>;

    fn next(&mut self) -> Option<Result<Bytes>> {
        match self.content.read(self.at) {
            Ok(bytes) if bytes.is_empty() => None,
            Ok(bytes) => {
                self.at += bytes.len() as u64;
                Some(Ok(bytes))
            }
            Err(error) => Some(Err(DataFusionError::External(Box::new(error)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn disk(free_bytes: u64) -> QueryDisk {
        QueryDisk::new(std::env::temp_dir(), move || free_bytes)
    }

    fn bytes(bytes: u64) -> Space {
        Space { files: 0, bytes }
    }

    #[test]
    fn one_user_leaves_disk_space_to_others() {
        let disk = disk(u64::MAX);
        let half = QUERY_DISK_MAX_BYTES / 2;
        assert!(disk.take("alice", bytes(half + 1)).is_err());
        assert!(disk.take("alice", bytes(half)).is_ok());
        assert!(disk.take("bob", bytes(half / 2)).is_ok());
        assert!(disk.take("bob", bytes(1)).is_err());
        disk.give_back("alice", bytes(half));
        disk.give_back("bob", bytes(half / 2));
        assert!(disk.taken().by_user.is_empty());
        assert_eq!(disk.taken().all, Space::default());
    }

    #[test]
    fn all_users_share_the_reserved_space() {
        let disk = disk(0);
        assert!(disk.take_reserved_bytes("alice", 6, 10));
        assert!(!disk.take_reserved_bytes("bob", 5, 10));
        assert!(disk.take_reserved_bytes("bob", 4, 10));
    }

    #[test]
    fn a_nearly_full_disk_gets_no_files_of_queries() {
        let disk = disk(STEP_BYTES);
        let file = Content::new(&disk, &"alice".into()).unwrap();
        file.append(b"abc").unwrap();
        assert!(file.append(&vec![0; STEP_BYTES as usize * 2]).is_err());
        assert_eq!(file.read(1).unwrap(), "bc");
        assert!(file.read(3).unwrap().is_empty());
        drop(file);
        assert_eq!(disk.taken().all, Space::default());
    }
}
