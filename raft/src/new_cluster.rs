//! Turns the data of a cluster into the first node of another one, after a restore or a lost
//! quorum.
//!
//! The old cluster may have continued beyond this data, and its clients still have lease ids, event
//! ids and tokens from that time. None of them may mean something else in the new cluster.
//!
//! The node starts as if a new leader had appended one last entry, which makes the node the only
//! member, and as if the node had got that entry in a snapshot. Other nodes join with the snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::storage::RaftLogStorage;
use storage::keys::{self, Kind, meta};
use storage::{Batch, Direction, Durability, Engine, Error, KeyRange, Read};
use topics::ApplyContext;
use types::ids::{LogIndex, NodeId, Version, WallTimeUs};

use crate::applied::AppliedState;
use crate::data_dir;
use crate::error::{Fatal, StartError};
use crate::log_store::LogStore;
use crate::state_machine::{StateCopy, StateStore};
use crate::type_config::{LeaderId, LogId, Member, Membership, StoredMembership, Vote};

/// The identity of the new cluster and of its first node.
#[derive(Clone, Debug)]
pub struct NewCluster {
    /// Id of the node.
    pub node_id: NodeId,
    /// The node's build. The node announces its addresses when it starts.
    pub member: Member,
    /// The [`types::schema::ClusterRecord`], as JSON.
    pub record: Vec<u8>,
    /// Number of log indexes to skip after the last entry of the data. The ids of leases and events
    /// contain log indexes, so it must exceed the number of entries that the old cluster has
    /// appended since. A random number also separates clusters that are made from the same data.
    pub skipped_indexes: LogIndex,
    /// The current time.
    pub now: WallTimeUs,
}

/// Returns the log indexes at which this cluster and its ancestors took over the data of another
/// cluster, in ascending order. The list is empty for a cluster that was bootstrapped.
pub fn foundings(state: &dyn Read) -> storage::Result<Vec<LogIndex>> {
    let stored = state.get(&meta::foundings())?.unwrap_or_default();
    let (indexes, []) = stored.as_chunks::<8>() else {
        let what = format!("the list of foundings has {} bytes", stored.len());
        return Err(Error::Corrupt { what });
    };
    Ok(indexes.iter().copied().map(u64::from_be_bytes).collect())
}

/// Makes a stopped node the only member of a new cluster, with the copy of the state that `prepare`
/// returns. Returns the index of the last log entry. After a crash or an error, the node has either
/// its old data or that of the new cluster.
pub(crate) async fn found(
    mut log: LogStore,
    store: Arc<StateStore>,
    cluster: NewCluster,
    prepare: impl FnOnce(&StateStore) -> Result<StateCopy, StartError> + Send + 'static,
) -> Result<LogIndex, StartError> {
    // The log has no entry with a later term than the vote. A restored state has no vote.
    let voted = log.handle().vote().map_or(0, |vote| vote.leader_id.term);
    let restored = AppliedState::load(store.engine().snapshot().as_ref())?.last;
    let leader_id = LeaderId {
        term: voted.max(restored.map_or(0, |last| last.leader_id.term)) + 1,
        node_id: cluster.node_id,
    };
    let vote = Vote {
        leader_id,
        committed: false,
    };
    log.save_vote(&vote).await.map_err(core)?;
    let change = move || {
        let copy = prepare(&store)?;
        let last = change_state(copy.engine().as_ref(), &cluster, leader_id)?;
        store.replace_with(copy).map_err(data_dir::start_error)?;
        Ok::<LogId, StartError>(last)
    };
    let last = tokio::task::spawn_blocking(change).await.map_err(core)??;
    log.purge(last).await.map_err(core)?;
    Ok(last.index)
}

/// Changes the records that belong to the old cluster. Returns the position of the last entry.
fn change_state(
    engine: &dyn Engine,
    cluster: &NewCluster,
    leader_id: LeaderId,
) -> Result<LogId, StartError> {
    let mut applied = AppliedState::load(engine.snapshot().as_ref())?;
    let end = applied.last.ok_or_else(|| Error::Corrupt {
        what: "the state has no position in the log".into(),
    })?;
    let last = LogId {
        leader_id,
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
    end_leases(engine, at)?;

    let alone = Membership::new(
        vec![BTreeSet::from([cluster.node_id])],
        BTreeMap::from([(cluster.node_id, cluster.member.clone())]),
    );
    applied.last = Some(last);
    applied.membership = StoredMembership::new(Some(last), alone.map_err(core)?);
    let mut batch = Batch::new(engine.snapshot());
    batch.put(meta::applied(), applied.encode());
    let record = [&at.version.to_bytes()[..], &cluster.record].concat();
    batch.put(meta::cluster(), record);
    let indexes = foundings(&batch)?.into_iter().chain([last.index]);
    let indexes: Vec<u8> = indexes.flat_map(u64::to_be_bytes).collect();
    batch.put(meta::foundings(), indexes);
    // The archived log is that of the old cluster.
    batch.delete(meta::archive());
    engine.write(&batch.into_ops(), Durability::Flushed)?;
    Ok(last)
}

/// Ends the leases of all consumer groups. Their positions stay.
fn end_leases(engine: &dyn Engine, at: ApplyContext) -> storage::Result<()> {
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

/// Converts an error of the log or of a task.
pub(crate) fn core(error: impl std::fmt::Display) -> StartError {
    Fatal::Core(error.to_string()).into()
}
