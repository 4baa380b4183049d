//! Keeps received files until a snapshot is installed, and finds those that need no transfer.
//!
//! A file is reused only if this process has computed its checksums, while it wrote or read the
//! file. So the directory needs no record on the disk, and a file that was damaged while the node
//! was down is sent again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::manifest::{FileRecord, Manifest};
use super::progress::{Attempt, Attempts};
use super::{Result, SnapshotDir, SnapshotError, link, make_dir, remove_dir, sync_dir};

/// The directory of received files. It holds files of one snapshot at a time.
#[derive(Debug)]
pub(super) struct Incoming {
    pub path: PathBuf,
    pub attempts: Attempts,
    /// False if the directory certainly does not exist.
    used: AtomicBool,
    /// Also held while files are created or removed.
    checked: Mutex<Checked>,
}

/// The files whose checksums this process has computed.
#[derive(Debug, Default)]
pub(super) struct Checked {
    files: BTreeMap<String, (Stamp, FileRecord)>,
    /// The snapshot that the directory was last prepared for.
    manifest: Option<Manifest>,
}

/// Identifies a file under all its hard links, until it is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    size: u64,
    modified: (i64, i64),
}

impl Stamp {
    fn of(path: &Path) -> Option<Stamp> {
        let file = fs::metadata(path).ok()?;
        Some(Stamp {
            inode: file.ino(),
            size: file.len(),
            modified: (file.mtime(), file.mtime_nsec()),
        })
    }
}

impl Checked {
    /// Records the checksums of a durable file.
    pub(super) fn add(&mut self, path: &Path, found: FileRecord) {
        if let Some(stamp) = Stamp::of(path) {
            self.files.insert(found.name.clone(), (stamp, found));
        }
    }

    /// Returns the checksums of a file in `dir`, unless it has changed since they were computed.
    fn get(&self, dir: &Path, name: &str) -> Option<&FileRecord> {
        let (stamp, found) = self.files.get(name)?;
        (Stamp::of(&dir.join(name)) == Some(*stamp)).then_some(found)
    }

    fn has(&self, dir: &Path, wanted: &FileRecord) -> bool {
        self.get(dir, &wanted.name)
            .is_some_and(|found| wanted.accepts(found))
    }

    /// Like [`Checked::has`], but reads a file of the right size if its checksums are not known.
    fn check(&mut self, dir: &Path, wanted: &FileRecord, attempt: &Attempt) -> Result<bool> {
        let path = dir.join(&wanted.name);
        if self.get(dir, &wanted.name).is_none()
            && Stamp::of(&path).is_some_and(|stamp| stamp.size == wanted.size)
        {
            match FileRecord::read_synced(dir, &wanted.name, || attempt.step(0)) {
                Ok(found) => self.add(&path, found),
                Err(SnapshotError::Interrupted) => return Err(SnapshotError::Interrupted),
                Err(error) => tracing::warn!(%error, "kept file not readable; it is sent again"),
            }
        }
        Ok(self.has(dir, wanted))
    }
}

impl Incoming {
    pub(super) fn open(path: PathBuf) -> Incoming {
        Incoming {
            used: AtomicBool::new(path.exists()),
            path,
            attempts: Attempts::default(),
            checked: Mutex::default(),
        }
    }

    /// Returns for each file of the manifest whether this directory or `current` has it.
    pub(super) fn find(
        &self,
        manifest: &Manifest,
        current: Option<&SnapshotDir>,
    ) -> Result<Vec<bool>> {
        let attempt = self.attempts.begin(manifest.total_bytes());
        let mut checked = self.lock(&attempt)?;
        let is_resumed = checked.manifest.as_ref() == Some(manifest);
        let mut present = Vec::with_capacity(manifest.files.len());
        for file in &manifest.files {
            let found = if file.xxh64.is_none() {
                // A CRC-32 does not identify a file of another snapshot.
                is_resumed && checked.has(&self.path, file)
            } else {
                checked.check(&self.path, file, &attempt)?
                    || current.map_or(Ok(false), |dir| checked.check(dir.path(), file, &attempt))?
            };
            attempt.step(if found { file.size } else { 0 })?;
            present.push(found);
        }
        Ok(present)
    }

    /// Leaves exactly those files of the manifest in the directory that are marked in `present`.
    ///
    /// # Errors
    /// [`SnapshotError::Interrupted`] if one of them is gone since [`Incoming::find`].
    pub(super) fn prepare(
        &self,
        attempt: &Attempt,
        manifest: &Manifest,
        present: &[bool],
        current: Option<&SnapshotDir>,
    ) -> Result<()> {
        let mut checked = self.lock(attempt)?;
        let is_resumed = checked.manifest.as_ref() == Some(manifest);
        let (mut kept, mut shared) = (BTreeSet::new(), BTreeMap::new());
        for (file, _) in manifest.files.iter().zip(present).filter(|(_, is)| **is) {
            let has = |dir: &Path| (is_resumed || file.xxh64.is_some()) && checked.has(dir, file);
            if has(&self.path) {
                kept.insert(file.name.as_str());
            } else if let Some(current) = current.filter(|current| has(current.path())) {
                shared.insert(file.name.as_str(), current.path());
            } else {
                return Err(SnapshotError::Interrupted);
            }
            attempt.step(file.size)?;
        }
        checked
            .files
            .retain(|name, _| kept.contains(&**name) || shared.contains_key(&**name));
        checked.manifest = Some(manifest.clone());
        self.used.store(true, Ordering::Relaxed);
        make_dir(&self.path)?;
        let failed = |error| SnapshotError::io("cleanup", &self.path, error);
        for entry in fs::read_dir(&self.path).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            if !kept.contains(&*entry.file_name().to_string_lossy()) {
                fs::remove_file(entry.path()).map_err(failed)?;
                attempt.step(0)?;
            }
        }
        for (name, dir) in shared {
            link(dir, &self.path, name)?;
            attempt.step(0)?;
        }
        Ok(())
    }

    /// Makes a durable snapshot in the new directory `path`, with hard links to the received files.
    /// They also stay here, because a crash or a new leader can still prevent the installation.
    ///
    /// # Errors
    /// [`SnapshotError::Changed`] if a file was changed or removed after it had arrived.
    pub(super) fn assemble(
        &self,
        attempt: &Attempt,
        mut manifest: Manifest,
        path: &Path,
    ) -> Result<SnapshotDir> {
        let checked = self.lock(attempt)?;
        for file in &mut manifest.files {
            let changed = || SnapshotError::Changed(self.path.join(&file.name));
            // This adds the hashes that a snapshot of an earlier release lacks.
            *file = checked
                .get(&self.path, &file.name)
                .ok_or_else(changed)?
                .clone();
        }
        let dir = SnapshotDir::of(path, manifest, true);
        // Remove the directory when it is dropped, unless it is installed before.
        dir.retire();
        make_dir(path)?;
        for file in &dir.manifest().files {
            link(&self.path, path, &file.name)?;
            attempt.step(0)?;
        }
        dir.manifest().write(path)?;
        sync_dir(path)?;
        Ok(dir)
    }

    /// Returns the number of the last attempt, if it has ended and may have left files.
    pub(super) fn leftovers(&self) -> Option<u64> {
        let latest = self.attempts.latest();
        (latest.progress.is_none() && self.used.load(Ordering::Relaxed)).then_some(latest.number)
    }

    /// Removes the directory, unless an attempt is using it. After a failure,
    /// [`Incoming::leftovers`] still reports it.
    pub(super) fn discard(&self) {
        let Ok(mut checked) = self.checked.try_lock() else {
            return;
        };
        if self
            .attempts
            .latest()
            .progress
            .is_some_and(|progress| !progress.installing)
        {
            return;
        }
        checked.manifest = None;
        match remove_dir(&self.path) {
            Ok(()) => self.used.store(false, Ordering::Relaxed),
            Err(error) => tracing::warn!(%error, "received files not removed"),
        }
    }

    /// Locks the directory.
    ///
    /// # Errors
    /// [`SnapshotError::Interrupted`] if a later attempt has begun.
    pub(super) fn lock(&self, attempt: &Attempt) -> Result<MutexGuard<'_, Checked>> {
        let checked = self.checked.lock().unwrap_or_else(PoisonError::into_inner);
        attempt.step(0)?;
        Ok(checked)
    }
}
