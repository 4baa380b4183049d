//! Receives a snapshot from another node.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::incoming::Incoming;
use super::manifest::{Checksums, Manifest};
use super::progress::Attempt;
use super::{Result, SnapshotDir, SnapshotError, SnapshotStore};
use crate::limits::SNAPSHOT_SYNC_BYTES;

/// Writes and verifies the files of a snapshot as they arrive: in the order of the manifest, each
/// from start to end. Complete files are kept for later receivers, which interrupt this one.
pub struct SnapshotReceiver {
    incoming: Arc<Incoming>,
    attempt: Arc<Attempt>,
    manifest: Manifest,
    /// The directory of the finished snapshot.
    target: PathBuf,
    /// Indexes in the manifest of the incomplete files. The last one is the current file.
    missing: Vec<usize>,
    open: Option<OpenFile>,
}

/// The file that is being written.
struct OpenFile {
    file: File,
    /// Bytes that are durable.
    synced: u64,
    written: Checksums,
}

impl SnapshotReceiver {
    /// Starts to receive the files that are not marked in `present`, which is empty or a result of
    /// [`SnapshotStore::files_present`]. Blocks on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Interrupted`] if the marked files no longer exist.
    pub fn new(
        snapshots: &SnapshotStore,
        manifest: Manifest,
        present: &[bool],
    ) -> Result<SnapshotReceiver> {
        let incoming = Arc::clone(snapshots.incoming());
        let attempt = Arc::new(incoming.attempts.begin(manifest.total_bytes()));
        incoming.prepare(&attempt, &manifest, present, snapshots.current().as_ref())?;
        let files = (0..manifest.files.len()).rev();
        Ok(SnapshotReceiver {
            incoming,
            attempt,
            manifest,
            target: snapshots.new_dir(),
            missing: files
                .filter(|file| present.get(*file) != Some(&true))
                .collect(),
            open: None,
        })
    }

    /// The directory that the files are written to.
    pub fn path(&self) -> &Path {
        &self.incoming.path
    }

    /// Returns a handle that keeps the transfer in the node's status.
    pub(crate) fn attempt(&self) -> Arc<Attempt> {
        Arc::clone(&self.attempt)
    }

    /// Writes the next bytes of a file. `file` is an index into [`Manifest::files`]. Empty files
    /// need no chunk. Blocks on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] if the bytes are out of order or beyond the end of the file, or
    /// if they complete a file with a wrong checksum.
    pub fn write_chunk(&mut self, file: usize, offset: u64, bytes: &[u8]) -> Result<()> {
        self.complete_before(file)?;
        if self.missing.last() != Some(&file) {
            return Err(SnapshotError::Damaged(format!(
                "file {file} arrived out of order"
            )));
        }
        let (path, size) = (self.path_of(file), self.manifest.files[file].size);
        let mut open = self.take_open(&path)?;
        let written = open.written.size();
        if offset != written || size - written < bytes.len() as u64 {
            let what = format!(
                "{} bytes arrived for offset {offset} of {}, which has {written} of {size} bytes",
                bytes.len(),
                path.display(),
            );
            return Err(SnapshotError::Damaged(what));
        }
        self.attempt.step(bytes.len() as u64)?;
        open.file
            .write_all(bytes)
            .map_err(|error| SnapshotError::io("write", &path, error))?;
        open.written.update(bytes);
        if open.written.size() == size {
            return self.complete(file, open);
        }
        if open.written.size() - open.synced >= SNAPSHOT_SYNC_BYTES {
            open.synced = open.written.size();
            open.file
                .sync_data()
                .map_err(|error| SnapshotError::io("sync", &path, error))?;
        }
        self.open = Some(open);
        Ok(())
    }

    /// Completes the snapshot after all files were sent, and makes it durable. Reads none of them.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] or [`SnapshotError::Changed`] with the name of a file that has to
    /// be sent again.
    pub fn finish(mut self) -> Result<SnapshotDir> {
        self.complete_before(self.manifest.files.len())?;
        self.attempt.begin_install()?;
        let manifest = std::mem::take(&mut self.manifest);
        self.incoming
            .assemble(&self.attempt, manifest, &self.target)
    }

    fn path_of(&self, file: usize) -> PathBuf {
        self.path().join(&self.manifest.files[file].name)
    }

    /// Takes the current file. Creates it if necessary.
    fn take_open(&mut self, path: &Path) -> Result<OpenFile> {
        if let Some(open) = self.open.take() {
            return Ok(open);
        }
        let _locked = self.incoming.lock(&self.attempt)?;
        let file =
            File::create_new(path).map_err(|error| SnapshotError::io("creation", path, error))?;
        Ok(OpenFile {
            file,
            synced: 0,
            written: Checksums::new(),
        })
    }

    /// Completes the missing files before the index `end`. This succeeds only for empty files.
    fn complete_before(&mut self, end: usize) -> Result<()> {
        while let Some(file) = self.missing.last().copied().filter(|file| *file < end) {
            let open = self.take_open(&self.path_of(file))?;
            self.complete(file, open)?;
        }
        Ok(())
    }

    /// Checks and syncs the current file, and moves on to the next one.
    fn complete(&mut self, file: usize, open: OpenFile) -> Result<()> {
        let (path, wanted) = (self.path_of(file), &self.manifest.files[file]);
        let found = open.written.finish(&wanted.name);
        if !wanted.accepts(&found) {
            let what = format!(
                "{} arrived with {} of {} bytes, or with a wrong checksum",
                path.display(),
                found.size,
                wanted.size
            );
            return Err(SnapshotError::Damaged(what));
        }
        open.file
            .sync_all()
            .map_err(|error| SnapshotError::io("sync", &path, error))?;
        self.incoming.lock(&self.attempt)?.add(&path, found);
        self.missing.pop();
        Ok(())
    }
}

impl Drop for SnapshotReceiver {
    /// Removes the incomplete file, which may have filled the disk.
    fn drop(&mut self) {
        if let Some(file) = self.missing.last()
            && self.attempt.step(0).is_ok()
            && let Ok(_locked) = self.incoming.lock(&self.attempt)
        {
            // The file may not exist. After another error, the next attempt removes it.
            drop(fs::remove_file(self.path_of(*file)));
        }
    }
}
