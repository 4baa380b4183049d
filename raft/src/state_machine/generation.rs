//! The directories of the state database. Installing a snapshot creates a new directory; a pointer
//! file names the current one.
//!
//! ```text
//! <data>/state/CURRENT   the number of the current directory, as text. If it was created from a
//!                        snapshot, the snapshot's last entry follows: term, node and index
//! <data>/state/<number>  a state database
//! ```
//! The pointer is replaced by a rename. All other directories are unfinished or were replaced, and
//! are removed when the node starts. While a large transaction is half applied, the pointer names a
//! copy of the state before it.

use std::borrow::Cow;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use storage::keys::meta;
use storage::{Engine, KeyRange, Read, Scan, Snapshot};

use crate::engines::OpenEngine;
use crate::snapshot::{Result, SnapshotDir, SnapshotError, make_dir, remove_dir, sync_dir};
use crate::type_config::{LeaderId, LogId};

const POINTER: &str = "CURRENT";
/// Suffix of table files, which never change after they were written.
const TABLE_SUFFIX: &str = ".sst";
/// Number of a node's first state directory.
const FIRST: u64 = 1;

/// An open state database. After it was replaced, its directory is removed as soon as the engine
/// and all of its snapshots are dropped.
pub(super) struct Generation {
    pub number: u64,
    pub engine: Arc<dyn Engine>,
    /// If it was created from a snapshot, the snapshot's last entry.
    pub installed: Option<LogId>,
    directory: Directory,
}

/// Removes the directory when dropped, if the state was replaced. Declared last in [`Generation`],
/// so that the engine is closed before.
struct Directory {
    path: PathBuf,
    replaced: AtomicBool,
}

impl Generation {
    /// Opens the current state, or creates an empty one.
    pub(super) fn open_current(dir: &Path, open: &OpenEngine) -> Result<Generation> {
        make_dir(dir)?;
        match read_pointer(dir)? {
            Some(Pointer { number, installed }) => {
                let path = directory(dir, number);
                if !path.is_dir() {
                    let what = format!("the state directory {} is missing", path.display());
                    return Err(SnapshotError::Damaged(what));
                }
                for other in numbered(dir)?.into_iter().filter(|other| *other != number) {
                    remove_dir(&directory(dir, other))?;
                }
                Generation::open(dir, number, installed, open)
            }
            None => Generation::create_first(dir, open),
        }
    }

    /// Creates the first state. An earlier start may have created the directory but not the
    /// pointer.
    fn create_first(dir: &Path, open: &OpenEngine) -> Result<Generation> {
        let others = numbered(dir)?.into_iter().any(|number| number != FIRST);
        let generation = Generation::open(dir, FIRST, None, open)?;
        let empty = generation.engine.get(&meta::applied())?.is_none();
        if others || !empty {
            let what = format!(
                "{} has a state database, but no {POINTER} file",
                dir.display()
            );
            return Err(SnapshotError::Damaged(what));
        }
        generation.engine.flush()?;
        generation.point_to(dir)?;
        Ok(generation)
    }

    fn open(
        dir: &Path,
        number: u64,
        installed: Option<LogId>,
        open: &OpenEngine,
    ) -> Result<Generation> {
        let path = directory(dir, number);
        let engine = open(&path)?;
        let directory = Directory {
            path,
            replaced: AtomicBool::new(false),
        };
        Ok(Generation {
            number,
            engine,
            installed,
            directory,
        })
    }

    /// Creates a new state directory from a snapshot, next to the current one. Table files never
    /// change, so they are hard-linked. All other files are copied.
    pub(super) fn from_snapshot(
        dir: &Path,
        number: u64,
        snapshot: &SnapshotDir,
        open: &OpenEngine,
    ) -> Result<Generation> {
        let path = directory(dir, number);
        remove_dir(&path)?;
        fs::create_dir(&path).map_err(|error| SnapshotError::io("creation", &path, error))?;
        for file in &snapshot.manifest().files {
            let (from, to) = (snapshot.path().join(&file.name), path.join(&file.name));
            let (operation, made) = match file.name.ends_with(TABLE_SUFFIX) {
                true => ("linking", fs::hard_link(&from, &to)),
                false => ("copy", copy_synced(&from, &to)),
            };
            made.map_err(|error| SnapshotError::io(operation, &to, error))?;
        }
        sync_dir(&path)?;
        sync_dir(dir)?;
        let installed = snapshot.meta()?.last_log_id;
        Generation::open(dir, number, installed, open)
    }

    /// Opens a copy of this state, which shares its table files. It is removed when it is dropped,
    /// or else at the next start.
    pub(super) fn copy(&self, dir: &Path, open: &OpenEngine) -> Result<Generation> {
        let number = self.number + 1;
        let path = directory(dir, number);
        remove_dir(&path)?;
        self.engine.checkpoint(&path)?;
        let copy = Generation::open(dir, number, None, open)?;
        copy.mark_replaced();
        Ok(copy)
    }

    /// Makes this the current state. The change is durable when this returns.
    pub(super) fn point_to(&self, dir: &Path) -> Result<()> {
        write_pointer(dir, &self.pointer())
    }

    /// Makes a copy of this state, which shares its table files, and lets the next start open the
    /// copy. This state can then get changes that must not outlive a crash.
    pub(super) fn point_to_copy(&self, dir: &Path) -> Result<()> {
        let number = self.number + 1;
        let path = directory(dir, number);
        remove_dir(&path)?;
        self.engine.checkpoint(&path)?;
        let pointer = Pointer {
            number,
            ..self.pointer()
        };
        write_pointer(dir, &pointer)
    }

    /// Makes the changes since [`Generation::point_to_copy`] durable, and removes the copy.
    pub(super) fn point_back(&self, dir: &Path) -> Result<()> {
        self.engine.flush()?;
        self.point_to(dir)?;
        remove_dir(&directory(dir, self.number + 1))
    }

    fn pointer(&self) -> Pointer {
        Pointer {
            number: self.number,
            installed: self.installed,
        }
    }

    /// Lets the directory be removed, because another state has replaced this one.
    pub(super) fn mark_replaced(&self) {
        self.directory.replaced.store(true, Ordering::Release);
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !self.replaced.load(Ordering::Acquire) {
            return;
        }
        // If this fails, the next start removes the directory.
        if let Err(error) = remove_dir(&self.path) {
            tracing::warn!(%error, "replaced state directory not removed");
        }
    }
}

/// A snapshot of the state. It keeps the directory of the state from being removed.
pub(super) struct PinnedSnapshot {
    pub snapshot: Arc<dyn Snapshot>,
    pub _generation: Arc<Generation>,
}

impl Read for PinnedSnapshot {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.snapshot.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: storage::Direction) -> Scan<'a> {
        self.snapshot.scan(range, direction)
    }

    fn visit(
        &self,
        range: &KeyRange,
        direction: storage::Direction,
        visitor: storage::Visitor<'_>,
    ) -> storage::Result<()> {
        self.snapshot.visit(range, direction, visitor)
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.snapshot.file_bytes(range)
    }
}

fn directory(dir: &Path, number: u64) -> PathBuf {
    dir.join(number.to_string())
}

/// The numbers of all state directories.
fn numbered(dir: &Path) -> Result<Vec<u64>> {
    let failed = |error| SnapshotError::io("listing", dir, error);
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        numbers.extend(name.to_str().and_then(|name| name.parse::<u64>().ok()));
    }
    Ok(numbers)
}

/// The content of the pointer file.
struct Pointer {
    number: u64,
    installed: Option<LogId>,
}

impl fmt::Display for Pointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number)?;
        if let Some(LogId { leader_id, index }) = &self.installed {
            write!(f, " {} {} {index}", leader_id.term, leader_id.node_id)?;
        }
        writeln!(f)
    }
}

impl Pointer {
    fn parse(text: &str) -> Option<Pointer> {
        let numbers: Vec<u64> = text
            .strip_suffix('\n')?
            .split(' ')
            .map(|number| number.parse().ok())
            .collect::<Option<_>>()?;
        match numbers[..] {
            [number] => Some(Pointer {
                number,
                installed: None,
            }),
            [number, term, node_id, index] => Some(Pointer {
                number,
                installed: Some(LogId::new(LeaderId { term, node_id }, index)),
            }),
            _ => None,
        }
    }
}

fn write_pointer(dir: &Path, pointer: &Pointer) -> Result<()> {
    let (new, path) = (dir.join("CURRENT.new"), dir.join(POINTER));
    let written = File::create(&new).and_then(|mut file| {
        file.write_all(pointer.to_string().as_bytes())?;
        file.sync_all()
    });
    written
        .and_then(|()| fs::rename(&new, &path))
        .map_err(|error| SnapshotError::io("write", &path, error))?;
    sync_dir(dir)
}

fn read_pointer(dir: &Path) -> Result<Option<Pointer>> {
    let path = dir.join(POINTER);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(SnapshotError::io("read", &path, error)),
    };
    let damaged = || {
        SnapshotError::Damaged(format!(
            "{} does not name a state directory: {text:?}",
            path.display()
        ))
    };
    Pointer::parse(&text).map(Some).ok_or_else(damaged)
}

fn copy_synced(from: &Path, to: &Path) -> io::Result<()> {
    fs::copy(from, to)?;
    File::open(to)?.sync_all()
}
