//! Creates the first node of a new cluster from a backup.
//!
//! The state of the backup is written to an empty directory, and then changed in the places that
//! belong to the old cluster. The node starts as if a new leader had appended one last entry, which
//! makes the node the only member, and as if that entry was in a snapshot and purged from the log.
//! Other nodes join with the snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use openraft::storage::RaftLogStorage;
use storage::keys::{self, Kind, meta};
use storage::{Batch, Direction, Durability, Engine, Error, KeyRange, Op, Snapshot, parts};
use topics::ApplyContext;
use types::ids::{LogIndex, NodeId, Version, WallTimeUs};

use crate::applied::AppliedState;
use crate::apply;
use crate::archive::Replay;
use crate::data_dir;
use crate::engines::Engines;
use crate::error::{Fatal, StartError};
use crate::log_store::LogStore;
use crate::state_machine::StateStore;
use crate::type_config::{LeaderId, LogId, Member, Membership, StoredMembership, Vote};

/// The identity of the new cluster and of its first node.
#[derive(Clone, Debug)]
pub struct NewCluster {
    /// Id of the node.
    pub node_id: NodeId,
    /// Nonce under which the id is registered.
    pub nonce: Vec<u8>,
    /// The node's build. The node announces its addresses when it starts.
    pub member: Member,
    /// The [`types::schema::ClusterRecord`], as JSON.
    pub record: Vec<u8>,
    /// Number of log indexes to skip after the last entry of the backup. The ids of leases contain
    /// log indexes. A random number prevents the new cluster from granting a lease with the same id
    /// as one that the old cluster has granted since the backup.
    pub skipped_indexes: LogIndex,
    /// The current time.
    pub now: WallTimeUs,
}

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
        let ops = [Op::Delete { key }];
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

    /// Turns the restored state into that of a new cluster. All parts must have been written.
    /// Returns the index of the last log entry. The node can start when this returns.
    ///
    /// # Errors
    /// [`StartError::Storage`] if parts are missing, or if a newer build is needed.
    pub async fn finish(mut self, cluster: NewCluster) -> Result<LogIndex, StartError> {
        let store = Arc::clone(&self.store);
        let last = tokio::task::spawn_blocking(move || found_cluster(&store, &cluster))
            .await
            .map_err(core)??;
        let vote = Vote {
            leader_id: last.leader_id,
            committed: false,
        };
        self.log.save_vote(&vote).await.map_err(core)?;
        self.log.purge(last).await.map_err(core)?;
        Ok(last.index)
    }
}

/// Changes the state, and takes a snapshot of it. Returns the position of the last entry.
fn found_cluster(store: &StateStore, cluster: &NewCluster) -> Result<LogId, StartError> {
    let engine = store.engine();
    let mut applied = AppliedState::load(engine.snapshot().as_ref())?;
    let end = applied.last.ok_or_else(|| Error::Corrupt {
        what: "the backup has no position in the log".into(),
    })?;
    let node_id = cluster.node_id;
    let last = LogId {
        leader_id: LeaderId {
            term: end.leader_id.term + 1,
            node_id,
        },
        index: end.index + cluster.skipped_indexes,
    };
    let at = ApplyContext {
        apply_version: types::command::APPLY_VERSION,
        version: Version {
            index: last.index,
            ordinal: 0,
        },
        lease_time: applied.lease_time,
        wall_time: cluster.now,
    };
    restore_groups(engine.as_ref(), at)?;

    let alone = Membership::new(
        vec![BTreeSet::from([node_id])],
        BTreeMap::from([(node_id, cluster.member.clone())]),
    );
    applied.last = Some(last);
    applied.membership = StoredMembership::new(Some(last), alone.map_err(core)?);
    let mut batch = Batch::new(engine.snapshot());
    batch.put(meta::applied(), applied.encode());
    let record = [&at.version.to_bytes()[..], &cluster.record].concat();
    batch.put(meta::cluster(), record);
    // The archived log is that of the old cluster.
    batch.delete(meta::archive());
    // Remove the nodes of the old cluster, which entries of the archive may have registered.
    for kind in [Kind::Node, Kind::NodeNonce] {
        batch.delete_range(KeyRange::prefix(&kind.prefix()));
    }
    apply::assign_node_id(&mut batch, node_id, &cluster.nonce);
    engine.write(&batch.into_ops(), Durability::Flushed)?;
    store.build_snapshot().map_err(data_dir::start_error)?;
    Ok(last)
}

/// Ends the leases of all consumer groups. Their positions stay.
fn restore_groups(engine: &dyn Engine, at: ApplyContext) -> storage::Result<()> {
    let state = engine.snapshot();
    let groups = KeyRange::prefix(&Kind::Group.prefix());
    for pair in state.scan(&groups, Direction::Forward) {
        let (key, _) = pair?;
        let (topic, group) = keys::topics::split_group(&key).map_err(|error| Error::Corrupt {
            what: format!("the key of a consumer group: {error}"),
        })?;
        let mut batch = Batch::new(engine.snapshot());
        topics::groups::restore(&mut batch, at, topic, &group)?;
        engine.write(&batch.into_ops(), Durability::Flushed)?;
    }
    Ok(())
}

fn core(error: impl std::fmt::Display) -> StartError {
    Fatal::Core(error.to_string()).into()
}
