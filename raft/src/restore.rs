//! Creates the first node of a new cluster from a backup.
//!
//! The state of the backup is written to an empty directory. [`crate::new_cluster`] then changes it
//! in the places that belong to the old cluster.

use std::path::Path;
use std::sync::Arc;

use storage::keys::Kind;
use storage::{Batch, Durability, KeyRange, Op, Snapshot, file_copies, parts};
use types::ids::{LogIndex, WallTimeUs};

use crate::apply;
use crate::archive::Replay;
use crate::data_dir;
use crate::engines::Engines;
use crate::error::StartError;
use crate::log_store::LogStore;
use crate::new_cluster::{self, NewCluster};
use crate::state_machine::StateStore;

/// A data directory into which a backup is being restored.
pub struct Restore {
    log: LogStore,
    store: Arc<StateStore>,
}

impl Restore {
    /// Creates an empty log and an empty state in the directory, which must be empty or not exist.
    /// Blocks on the disk.
    pub fn create(data_dir: &Path) -> Result<Restore, StartError> {
        let (log, store) = data_dir::open(data_dir, Engines::default())?;
        Ok(Restore { log, store })
    }

    /// Writes a part that [`parts::copy`] has created. Blocks on the disk.
    pub fn write(&self, part: &[u8]) -> storage::Result<()> {
        let ops = parts::decode(part)?;
        self.store.engine().write(&ops, Durability::Flushed)
    }

    /// Deletes a key. Call this only after the replay. Blocks on the disk.
    pub fn delete(&self, key: Vec<u8>) -> storage::Result<()> {
        let ops = [Op::delete(key)];
        self.store.engine().write(&ops, Durability::Flushed)
    }

    /// Returns a snapshot of the state as restored so far.
    pub fn state(&self) -> Arc<dyn Snapshot> {
        self.store.engine().snapshot()
    }

    /// Returns a [`Replay`], which applies archived log entries up to the time `until`. Call this
    /// after all parts of the backup were written.
    pub fn replay(&self, until: WallTimeUs) -> storage::Result<Replay> {
        Replay::new(self.store.engine(), until)
    }

    /// Turns the restored state into that of a new cluster, whose node is registered under `nonce`.
    /// All parts must have been written. Returns the index of the last log entry. The node can
    /// start when this returns.
    ///
    /// # Errors
    /// [`StartError::Storage`] if parts are missing, or if a newer build is needed.
    pub async fn finish(self, cluster: NewCluster, nonce: Vec<u8>) -> Result<LogIndex, StartError> {
        let node_id = cluster.node_id;
        let register = move |store: &StateStore| {
            let copy = store.copy().map_err(data_dir::start_error)?;
            let engine = copy.engine();
            let mut batch = Batch::new(engine.snapshot());
            // Remove the old cluster's nodes, which entries of the archive may have registered.
            for kind in [Kind::Node, Kind::NodeNonce] {
                batch.delete_range(KeyRange::prefix(&kind.prefix()));
            }
            // The backup has all files, and the objects belong to the old cluster.
            file_copies::clear(&mut batch);
            apply::assign_node_id(&mut batch, node_id, &nonce);
            engine.write(&batch.into_ops(), Durability::Flushed)?;
            Ok(copy)
        };
        new_cluster::found(self.log, self.store, cluster, register).await
    }
}
