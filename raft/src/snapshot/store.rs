//! Holds the node's current snapshot, builds new snapshots and removes old ones.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use storage::Engine;
use types::planted::{self, CrashPoint};

use super::incoming::Incoming;
use super::manifest::Manifest;
use super::progress::SnapshotProgress;
use super::{Result, Snapshot, SnapshotDir, SnapshotError, make_dir, remove_dir, sync_dir};
use crate::applied::AppliedState;
use crate::engines::OpenEngine;
use crate::type_config::SnapshotMeta;

/// Prefix of the names of unfinished directories.
const UNFINISHED: &str = "new-";
/// The directory of received files.
const INCOMING: &str = "new-incoming";

/// The directory that holds all snapshots.
#[derive(Debug)]
pub struct SnapshotStore {
    dir: PathBuf,
    next_number: AtomicU64,
    build_steps: AtomicU64,
    current: Mutex<Option<SnapshotDir>>,
    incoming: Arc<Incoming>,
    /// Held while a snapshot is built or installed.
    exclusive: Mutex<()>,
}

impl SnapshotStore {
    /// Opens the directory, or creates it. Keeps the newest finished snapshot as the current one,
    /// and the files of an interrupted transfer. Removes all others.
    pub fn open(dir: &Path) -> Result<SnapshotStore> {
        let failed = |operation, error| SnapshotError::io(operation, dir, error);
        make_dir(dir)?;
        let (mut finished, mut others) = (Vec::new(), Vec::new());
        for entry in fs::read_dir(dir).map_err(|error| failed("listing", error))? {
            let entry = entry.map_err(|error| failed("listing", error))?;
            let name = entry.file_name();
            match name.to_str().and_then(|name| name.parse::<u64>().ok()) {
                Some(number) => finished.push(number),
                None if name == INCOMING => {}
                None if name.to_string_lossy().starts_with(UNFINISHED) => others.push(entry.path()),
                None => {
                    tracing::warn!(path = %entry.path().display(), "ignoring unknown file");
                }
            }
        }
        finished.sort_unstable();
        let newest = finished.pop();
        others.extend(finished.iter().map(|number| finished_dir(dir, *number)));
        for unwanted in others {
            remove_dir(&unwanted)?;
        }
        let current = newest
            .map(|number| SnapshotDir::open(&finished_dir(dir, number)))
            .transpose()?;
        Ok(SnapshotStore {
            dir: dir.to_owned(),
            next_number: AtomicU64::new(newest.map_or(1, |number| number + 1)),
            build_steps: AtomicU64::new(0),
            current: Mutex::new(current),
            incoming: Arc::new(Incoming::open(dir.join(INCOMING))),
            exclusive: Mutex::new(()),
        })
    }

    /// The current snapshot.
    pub fn current(&self) -> Option<SnapshotDir> {
        self.lock_current().clone()
    }

    /// Takes a snapshot of the engine's current content, and flushes the engine. Both are durable
    /// when this returns. The snapshot's position in the log is read from the finished copy, so it
    /// is correct even if entries are applied meanwhile. Blocks on the disk.
    pub fn build(&self, engine: &dyn Engine, open: &OpenEngine) -> Result<Snapshot> {
        let _exclusive = self.exclusive();
        self.build_exclusively(engine, open)
    }

    /// Like [`SnapshotStore::build`], for a caller that holds [`SnapshotStore::exclusive`].
    pub(crate) fn build_exclusively(
        &self,
        engine: &dyn Engine,
        open: &OpenEngine,
    ) -> Result<Snapshot> {
        let path = self.new_dir();
        engine.checkpoint(&path)?;
        let applied = AppliedState::load(open(&path)?.snapshot().as_ref())?;
        let meta = SnapshotMeta {
            last_log_id: applied.last,
            last_membership: applied.membership,
        };

        let previous = self.current();
        let previous = previous
            .as_ref()
            .map(|snapshot| (snapshot.path(), snapshot.manifest()));
        let manifest = Manifest::describe(&path, &meta, previous, || {
            self.build_steps.fetch_add(1, Ordering::Relaxed);
            Ok(())
        })?;
        planted::crash_at(CrashPoint::MidBuild);
        manifest.write(&path)?;
        sync_dir(&path)?;
        let snapshot = self.publish(&path, manifest)?;
        Ok(Snapshot { meta, snapshot })
    }

    /// Number of chunks that this process has read to build snapshots.
    pub(crate) fn build_steps(&self) -> u64 {
        self.build_steps.load(Ordering::Relaxed)
    }

    /// Gives a complete, durable directory its final name, and makes it the current snapshot.
    fn publish(&self, path: &Path, manifest: Manifest) -> Result<SnapshotDir> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let named = finished_dir(&self.dir, number);
        fs::rename(path, &named).map_err(|error| SnapshotError::io("renaming", path, error))?;
        sync_dir(&self.dir)?;
        let snapshot = SnapshotDir::of(&named, manifest, true);
        let old = self.lock_current().replace(snapshot.clone());
        if let Some(old) = old {
            old.retire();
        }
        Ok(snapshot)
    }

    /// Makes a received snapshot the current one. This is durable when it returns. The caller holds
    /// [`SnapshotStore::exclusive`].
    ///
    /// # Errors
    /// [`SnapshotError::Damaged`] if this node did not receive the snapshot, and it is not the
    /// current one either.
    pub(crate) fn adopt(&self, snapshot: &SnapshotDir) -> Result<()> {
        let path = snapshot.path();
        if self.current().is_some_and(|current| current.path() == path) {
            return Ok(());
        }
        if path.parent() != Some(self.dir.as_path()) || !snapshot.is_retired() {
            let what = format!("{} was not received by this node", path.display());
            return Err(SnapshotError::Damaged(what));
        }
        self.publish(path, snapshot.manifest().clone())?;
        self.discard_leftovers();
        Ok(())
    }

    /// Returns for each file of the manifest whether this node has it, from an earlier transfer or
    /// in its current snapshot. Reads those that this process has not checked yet, and interrupts a
    /// running transfer. Blocks on the disk.
    pub fn files_present(&self, manifest: &Manifest) -> Result<Vec<bool>> {
        self.incoming.find(manifest, self.current().as_ref())
    }

    /// The progress of the snapshot that this node is receiving, if any.
    pub fn progress(&self) -> Option<SnapshotProgress> {
        self.incoming.attempts.latest().progress
    }

    /// Returns a number if files of a transfer are left and none is running. It changes with each
    /// transfer.
    pub(crate) fn leftovers(&self) -> Option<u64> {
        self.incoming.leftovers()
    }

    /// Removes the files that transfers have left, unless one is running. Blocks on the disk.
    pub(crate) fn discard_leftovers(&self) {
        self.incoming.discard();
    }

    pub(super) fn incoming(&self) -> &Arc<Incoming> {
        &self.incoming
    }

    /// Waits until no snapshot is being built or installed, and prevents both while the guard is
    /// held.
    pub(crate) fn exclusive(&self) -> MutexGuard<'_, ()> {
        self.exclusive
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The path of a new unfinished directory.
    pub(super) fn new_dir(&self) -> PathBuf {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.dir.join(format!("{UNFINISHED}{number}"))
    }

    fn lock_current(&self) -> MutexGuard<'_, Option<SnapshotDir>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The path of a finished snapshot. The name has twenty digits, so that listings are in order.
fn finished_dir(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}"))
}
