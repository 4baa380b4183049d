//! Snapshots. Each is a directory with a copy of the state and a manifest of its files.
//!
//! - [`manifest`] lists the files with their checksums.
//! - [`dir`] reads a finished snapshot.
//! - [`receiver`] writes a snapshot that arrives from another node. [`incoming`] keeps its files
//!   until it is installed, and [`progress`] tracks the attempts.
//! - [`store`] holds the current snapshot, builds new ones and removes old ones.
//!
//! ```text
//! <data>/snapshots/<number>/          a finished snapshot; the highest number is the current one
//! <data>/snapshots/<number>/SNAPSHOT  its manifest
//! <data>/snapshots/new-<number>/      an unfinished snapshot; removed when the node starts
//! <data>/snapshots/new-incoming/      received files; kept when the node starts
//! ```
//! A directory gets its final name once all of its files are durable, so a directory with a final
//! name is complete. Its files are still checked against the manifest when they are read.

pub mod dir;
mod incoming;
pub mod manifest;
mod progress;
pub mod receiver;
pub mod store;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

pub(crate) use self::dir::{KeptSnapshot, WeakSnapshot};
pub use self::dir::{Snapshot, SnapshotDir};
pub use self::manifest::{FileRecord, Manifest};
pub(crate) use self::progress::Attempt;
pub use self::progress::SnapshotProgress;
pub use self::receiver::SnapshotReceiver;
pub use self::store::SnapshotStore;

/// The error of a snapshot operation.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The operating system failed.
    #[error("snapshot: {operation} of {path} failed: {source}")]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The state's engine failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The files do not match the manifest, or the manifest is invalid.
    #[error("snapshot is damaged: {0}")]
    Damaged(String),
    /// A received file was changed on this node. The next attempt checks it again.
    #[error("{} was changed or removed after it was received", .0.display())]
    Changed(PathBuf),
    /// The transfer ended early. Complete files are kept for the next attempt.
    #[error("the transfer of the snapshot was interrupted")]
    Interrupted,
}

impl SnapshotError {
    pub(crate) fn io(operation: &'static str, path: &Path, source: io::Error) -> SnapshotError {
        SnapshotError::Io {
            operation,
            path: path.display().to_string(),
            source,
        }
    }
}

/// The result of a snapshot operation.
pub type Result<T, E = SnapshotError> = std::result::Result<T, E>;

/// Syncs a directory, so that the names of its files survive a power loss.
pub(crate) fn sync_dir(dir: &Path) -> Result<()> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(|error| SnapshotError::io("sync", dir, error))
}

/// Creates a directory if it does not exist. Its name is durable when this returns.
pub(crate) fn make_dir(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).map_err(|error| SnapshotError::io("creation", dir, error))?;
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => sync_dir(parent),
        _ => sync_dir(Path::new(".")),
    }
}

/// Creates a hard link in the directory `to` for a file in the directory `from`.
fn link(from: &Path, to: &Path, name: &str) -> Result<()> {
    let path = to.join(name);
    fs::hard_link(from.join(name), &path)
        .map_err(|error| SnapshotError::io("linking", &path, error))
}

/// Removes a directory and its content, if it exists.
pub(crate) fn remove_dir(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(SnapshotError::io("removal", dir, error))
        }
        _ => Ok(()),
    }
}
