//! Receives a snapshot from another node.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::manifest::Manifest;
use super::partial::{Partial, PartialSlot, remove};
use super::{Result, SnapshotDir, SnapshotError, SnapshotStore, sync_dir};
use crate::limits::SNAPSHOT_SYNC_BYTES;

/// Writes the files of a snapshot as they arrive: in the order of the manifest, each from start to
/// end. If the receiver is dropped before the end, the complete files are kept for the next
/// receiver of the same snapshot.
#[derive(Debug)]
pub struct SnapshotReceiver {
    path: PathBuf,
    manifest: Manifest,
    /// Index in the manifest of the current or next file.
    file: usize,
    open: Option<OpenFile>,
    finished: bool,
    partial: PartialSlot,
}

/// The file that is being written.
#[derive(Debug)]
struct OpenFile {
    file: File,
    path: PathBuf,
    /// Bytes written so far.
    written: u64,
    /// Bytes that are durable.
    synced: u64,
    hasher: crc32fast::Hasher,
}

impl SnapshotReceiver {
    /// Starts to receive a snapshot. Blocks on the disk.
    pub fn new(snapshots: &SnapshotStore, manifest: Manifest) -> Result<SnapshotReceiver> {
        SnapshotReceiver::resume(snapshots, manifest, 0)
    }

    /// Resumes an interrupted transfer. The first `files_received` files are here already. Blocks
    /// on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Interrupted`] if these files no longer exist.
    pub fn resume(
        snapshots: &SnapshotStore,
        manifest: Manifest,
        files_received: usize,
    ) -> Result<SnapshotReceiver> {
        let partial = snapshots.partial().clone();
        let mut receiver = SnapshotReceiver {
            path: snapshots.new_dir(),
            manifest,
            file: 0,
            open: None,
            finished: false,
            partial,
        };
        match receiver.partial.take() {
            Some(left) if files_received > 0 && left.manifest == receiver.manifest => {
                (receiver.path, receiver.file) = (left.path, left.files);
            }
            other => {
                if let Some(unwanted) = other {
                    remove(&unwanted.path);
                }
                let path = &receiver.path;
                fs::create_dir(path).map_err(|error| SnapshotError::io("creation", path, error))?;
            }
        }
        if receiver.file != files_received {
            return Err(SnapshotError::Interrupted);
        }
        Ok(receiver)
    }

    /// The directory that the snapshot is written to.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The manifest of the snapshot.
    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Writes the next bytes of a file. `file` is an index into [`Manifest::files`]. Empty files
    /// need no chunk. Blocks on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] if the bytes are out of order or beyond the end of the file, or
    /// if the checksum of a complete file is wrong.
    pub fn write_chunk(&mut self, file: usize, offset: u64, bytes: &[u8]) -> Result<()> {
        while self.file < file {
            self.complete_file()?;
        }
        let Some(record) = self.manifest.files.get(file).filter(|_| file == self.file) else {
            let what = format!("file {file} arrived out of order, after file {}", self.file);
            return Err(SnapshotError::Damaged(what));
        };
        let size = record.size;
        let open = self.open_file()?;
        if offset != open.written || size - open.written < bytes.len() as u64 {
            let what = format!(
                "{} bytes arrived for offset {offset} of {}, which has {} of {size} bytes",
                bytes.len(),
                open.path.display(),
                open.written
            );
            return Err(SnapshotError::Damaged(what));
        }
        open.file
            .write_all(bytes)
            .map_err(|error| SnapshotError::io("write", &open.path, error))?;
        open.hasher.update(bytes);
        open.written += bytes.len() as u64;
        if open.written - open.synced >= SNAPSHOT_SYNC_BYTES {
            open.synced = open.written;
            open.file
                .sync_data()
                .map_err(|error| SnapshotError::io("sync", &open.path, error))?;
        }
        Ok(())
    }

    /// Completes the snapshot after all files were sent, and makes it durable. Reads all files
    /// again and compares them with the manifest: files of an earlier attempt may be old, and
    /// nothing else checks a whole state before it is served. Blocks on the disk.
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] with the name of the file. All files have to be sent again.
    pub fn finish(mut self) -> Result<SnapshotDir> {
        while self.file < self.manifest.files.len() {
            self.complete_file()?;
        }
        if let Err(error) = self.manifest.verify(&self.path) {
            // Keep no files for the next attempt.
            self.file = 0;
            return Err(error);
        }
        self.manifest.write(&self.path)?;
        sync_dir(&self.path)?;
        self.finished = true;
        if let Some(left) = self.partial.take() {
            // Another attempt was interrupted during this one.
            remove(&left.path);
        }
        let dir = SnapshotDir::of(&self.path, std::mem::take(&mut self.manifest), true);
        // Remove the directory when it is dropped, unless it is installed before.
        dir.retire();
        Ok(dir)
    }

    /// Returns the current file. Creates it if necessary.
    fn open_file(&mut self) -> Result<&mut OpenFile> {
        if self.open.is_none() {
            let path = self.path.join(&self.manifest.files[self.file].name);
            let file = File::create_new(&path)
                .map_err(|error| SnapshotError::io("creation", &path, error))?;
            self.open = Some(OpenFile {
                file,
                path,
                written: 0,
                synced: 0,
                hasher: Default::default(),
            });
        }
        self.open
            .as_mut()
            .ok_or_else(|| SnapshotError::Damaged("no file is open".into()))
    }

    /// Checks and syncs the current file, and moves on to the next one.
    fn complete_file(&mut self) -> Result<()> {
        if self.file >= self.manifest.files.len() {
            return Err(SnapshotError::Damaged(format!(
                "it has no file {}",
                self.file
            )));
        }
        self.open_file()?;
        let Some(OpenFile {
            file,
            path,
            written,
            hasher,
            ..
        }) = self.open.take()
        else {
            return Ok(());
        };
        let record = &self.manifest.files[self.file];
        if written != record.size || hasher.finalize() != record.crc32 {
            let what = format!(
                "{} arrived with {written} of {} bytes, or with a wrong checksum",
                path.display(),
                record.size
            );
            return Err(SnapshotError::Damaged(what));
        }
        file.sync_all()
            .map_err(|error| SnapshotError::io("sync", &path, error))?;
        self.file += 1;
        Ok(())
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let path = std::mem::take(&mut self.path);
        let begun = self.manifest.files.get(self.file);
        let removed = begun.is_none_or(|file| match fs::remove_file(path.join(&file.name)) {
            Err(error) => error.kind() == io::ErrorKind::NotFound,
            Ok(()) => true,
        });
        if self.file == 0 || !removed {
            return remove(&path);
        }
        self.partial.put(Partial {
            path,
            manifest: std::mem::take(&mut self.manifest),
            files: self.file,
        });
    }
}
