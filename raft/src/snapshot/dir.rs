//! Reads a finished snapshot.

use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use tokio::runtime::Handle;

use super::manifest::{FileRecord, Manifest};
use super::{Result, SnapshotError, remove_dir};
use crate::type_config::{LeaderId, Membership, SnapshotMeta};

/// A snapshot as openraft passes it around: its directory, and its position in the log.
pub type Snapshot = openraft::Snapshot<LeaderId, Membership, SnapshotDir>;

/// The directory of a snapshot. Cheap to clone. A retired directory is removed when the last clone
/// is dropped.
#[derive(Clone, Debug)]
pub struct SnapshotDir {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    manifest: Manifest,
    /// True if this process has compared every byte with the manifest.
    verified: bool,
    /// True if the directory will be deleted when its last handle is dropped.
    retired: AtomicBool,
}

impl SnapshotDir {
    /// Opens a snapshot's directory and reads its manifest. [`SnapshotDir::verify`] checks the
    /// files.
    pub fn open(path: &Path) -> Result<SnapshotDir> {
        Ok(SnapshotDir::of(path, Manifest::read(path)?, false))
    }

    pub(super) fn of(path: &Path, manifest: Manifest, verified: bool) -> SnapshotDir {
        let retired = AtomicBool::new(false);
        SnapshotDir {
            inner: Arc::new(Inner {
                path: path.to_owned(),
                manifest,
                verified,
                retired,
            }),
        }
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.inner.path
    }

    /// The list of the snapshot's files.
    pub fn manifest(&self) -> &Manifest {
        &self.inner.manifest
    }

    /// The last entry in the snapshot, and the membership at that entry.
    pub fn meta(&self) -> Result<SnapshotMeta> {
        self.inner.manifest.meta()
    }

    /// Reads up to `len` bytes of a file, starting at `offset`. Returns fewer at the end of the
    /// file. `file` is an index into [`Manifest::files`]. Blocks on the disk.
    pub fn read_chunk(&self, file: usize, offset: u64, len: usize) -> Result<Bytes> {
        let record = self.record(file)?;
        let left = record.size.saturating_sub(offset);
        let mut chunk = vec![0; usize::try_from(left).unwrap_or(usize::MAX).min(len)];
        let path = self.inner.path.join(&record.name);
        File::open(&path)
            .and_then(|file| file.read_exact_at(&mut chunk, offset))
            .map_err(|error| SnapshotError::io("read", &path, error))?;
        Ok(chunk.into())
    }

    fn record(&self, file: usize) -> Result<&FileRecord> {
        let files = &self.inner.manifest.files;
        let missing =
            || SnapshotError::Damaged(format!("it has no file {file}, only {}", files.len()));
        files.get(file).ok_or_else(missing)
    }

    /// Compares every byte with the manifest, unless this process has done so before. Blocks on the
    /// disk.
    pub fn verify(&self) -> Result<()> {
        if self.inner.verified {
            return Ok(());
        }
        self.inner.manifest.verify(&self.inner.path)
    }

    /// Compares every byte with the manifest, even if this was done before, since a file may have
    /// changed. Blocks on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] with the name of the file.
    pub fn verify_again(&self) -> Result<()> {
        self.inner.manifest.verify(&self.inner.path)
    }

    /// Returns the size of the table files that the state has deleted, and that only this snapshot
    /// keeps on the disk. Blocks on the disk.
    pub(crate) fn unshared_table_bytes(&self) -> u64 {
        let files = self.inner.manifest.files.iter();
        let tables = files.filter(|file| file.name.ends_with(".sst"));
        let found = tables.filter_map(|file| self.inner.path.join(&file.name).metadata().ok());
        found
            .filter(|file| file.nlink() == 1)
            .map(|file| file.len())
            .sum()
    }

    /// Returns a handle that does not keep the directory.
    pub(crate) fn downgrade(&self) -> WeakSnapshot {
        WeakSnapshot(Arc::downgrade(&self.inner))
    }

    /// Returns true if the directory will be deleted when its last handle is dropped.
    pub(crate) fn is_retired(&self) -> bool {
        self.inner.retired.load(Ordering::Acquire)
    }

    /// Lets the directory be removed when the last clone is dropped.
    pub(crate) fn retire(&self) {
        self.inner.retired.store(true, Ordering::Release);
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        if !self.retired.load(Ordering::Acquire) {
            return;
        }
        // If this fails, the next start removes the directory.
        if let Err(error) = remove_dir(&self.path) {
            tracing::warn!(%error, "old snapshot not removed");
        }
    }
}

/// A snapshot that may have been removed.
pub(crate) struct WeakSnapshot(Weak<Inner>);

impl WeakSnapshot {
    pub(crate) fn upgrade(&self) -> Option<SnapshotDir> {
        self.0.upgrade().map(|inner| SnapshotDir { inner })
    }
}

/// Keeps a snapshot, and drops it on a thread that may block. If the directory is retired, dropping
/// the last clone removes it, which can take longer than a heartbeat may be late.
pub(crate) struct KeptSnapshot(Option<SnapshotDir>);

impl KeptSnapshot {
    pub(crate) fn new(dir: &SnapshotDir) -> KeptSnapshot {
        KeptSnapshot(Some(dir.clone()))
    }
}

impl Drop for KeptSnapshot {
    fn drop(&mut self) {
        let dir = self.0.take();
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn_blocking(move || drop(dir));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::mpsc;

    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn an_old_snapshot_is_removed_on_a_thread_that_may_block() {
        let runtime = Builder::new_current_thread()
            .max_blocking_threads(1)
            .build()
            .unwrap();
        let snapshots = tempfile::tempdir().unwrap();
        let path = snapshots.path().join("1");
        fs::create_dir(&path).unwrap();
        let dir = SnapshotDir::of(&path, Manifest::default(), true);
        dir.retire();
        let (release, wait) = mpsc::channel::<()>();
        runtime.spawn_blocking(move || wait.recv());
        runtime.block_on(async {
            let kept = KeptSnapshot::new(&dir);
            drop(dir);
            drop(kept);
        });
        assert!(path.exists(), "the calling thread has removed it");
        drop(release);
        runtime.block_on(runtime.spawn_blocking(|| {})).unwrap();
        assert!(!path.exists());
    }
}
