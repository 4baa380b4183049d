//! Disaster recovery after a quorum was lost for good: a stopped node becomes the only member of a
//! new cluster, with the data that it has.
//!
//! The node applies its whole log, even entries that the old cluster may never have committed, and
//! [`crate::new_cluster`] does the rest. Data that only the lost nodes had is gone. The node needs
//! a new cluster name first. Otherwise it could be a second leader next to the old members.
//!
//! The operator can name entries that stop every node. Their failing envelopes are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use openraft::storage::{RaftLogReader, RaftLogStorage};
use storage::Snapshot;
use types::ids::{LogIndex, NodeId, WallTimeUs};

use crate::apply::ApplyFailure;
use crate::archive::Replay;
use crate::data_dir;
use crate::engines::Engines;
use crate::error::{Fatal, StartError};
use crate::limits::APPLY_RUN_MAX_BYTES;
use crate::log_store::{LogHandle, LogStore};
use crate::new_cluster::{self, NewCluster, core};
use crate::state_machine::{StateCopy, StateStore};
use crate::type_config::{LogId, Member, Payload};

/// Number of entries to read at once.
const READ_ENTRIES: LogIndex = 256;

/// The data of a stopped node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remains {
    /// Index of the last entry in the log of the node.
    pub last: LogIndex,
    /// Index of the last entry that it knows to be committed. The cluster may have committed later
    /// ones.
    pub committed: LogIndex,
    /// The members of its old cluster, as far as it knows.
    pub members: Vec<(NodeId, Member)>,
}

/// A node that is not running, with its log open.
pub struct StoppedNode {
    log: LogStore,
    store: Arc<StateStore>,
    end: Option<LogId>,
    remains: Remains,
}

impl StoppedNode {
    /// Opens the data of a node. The node must not run meanwhile.
    pub async fn open(data_dir: &Path) -> Result<StoppedNode, StartError> {
        let path = data_dir.to_owned();
        let opened = tokio::task::spawn_blocking(move || {
            let (log, store) = data_dir::open(&path, Engines::default())?;
            store.reach_snapshot().map_err(data_dir::start_error)?;
            Ok::<_, StartError>((log, store))
        });
        let (mut log, store) = opened.await.map_err(core)??;
        let state = log.get_log_state().await.map_err(core)?;
        let applied = store.applied();
        if state.last_log_id < applied.last
            && let Some(last) = applied.last
        {
            // The node stopped after it had installed a snapshot, but before it purged the log.
            log.purge(last).await.map_err(core)?;
        }
        let end = state.last_log_id.max(applied.last);
        let committed = log.read_committed().await.map_err(core)?;
        let committed = committed.max(applied.last);
        let members = last_members(&mut log, &store, end).await?;
        let index = |log_id: Option<LogId>| log_id.map_or(0, |log_id| log_id.index);
        Ok(StoppedNode {
            store,
            end,
            remains: Remains {
                last: index(end),
                committed: index(committed),
                members: members.into_iter().collect(),
            },
            log,
        })
    }

    /// The data that the node has.
    pub fn remains(&self) -> &Remains {
        &self.remains
    }

    /// Applies the whole log to a copy of the state, without the envelopes that fail in the entries
    /// `skips`. The node's own data stays as it is.
    ///
    /// # Errors
    /// [`Fatal::Poisoned`] if another entry fails. [`StartError::Options`] if the node never
    /// belonged to a cluster, or if one of `skips` does not fail.
    pub async fn replay(self, node_id: NodeId, skips: &[LogIndex]) -> Result<Replayed, StartError> {
        let is_member = self.remains.members.iter().any(|(id, _)| *id == node_id);
        let end = self.end.filter(|_| is_member).ok_or_else(|| {
            StartError::Options("the node's log is empty, so there is nothing to recover".into())
        })?;
        let (log, store, skips) = (self.log.handle(), Arc::clone(&self.store), skips.to_vec());
        let replay = move || replay_skipping((&log, end.index), &store, &skips);
        let (copy, lost) = tokio::task::spawn_blocking(replay).await.map_err(core)??;
        Ok(Replayed {
            copy,
            node: self,
            lost,
        })
    }
}

/// The writes of a log that a recovered state lacks, each with the index of its entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    /// Those that cannot be applied.
    pub skipped: Vec<(LogIndex, String)>,
    /// Later ones that apply has rejected, perhaps because they depend on a skipped one.
    pub rejected: Vec<(LogIndex, String)>,
}

/// A stopped node with the state that it would have in a new cluster.
pub struct Replayed {
    copy: StateCopy,
    node: StoppedNode,
    /// The writes that this state lacks.
    pub lost: Lost,
}

impl Replayed {
    /// Returns that state. It must be dropped before [`Replayed::force_new_cluster`].
    pub fn state(&self) -> Arc<dyn Snapshot> {
        self.copy.engine().snapshot()
    }

    /// Makes the node the only member of a new cluster from the next start on. Node ids of the old
    /// cluster are not used again. This is durable when it returns, and can be repeated.
    pub async fn force_new_cluster(self, cluster: NewCluster) -> Result<(), StartError> {
        let Replayed { copy, node, .. } = self;
        new_cluster::found(node.log, node.store, cluster, |_| Ok(copy)).await?;
        Ok(())
    }
}

/// Blocks on the disk. Begins with a new copy after each failure, because a large envelope may have
/// written a part of its changes.
fn replay_skipping(
    (log, last): (&LogHandle, LogIndex),
    store: &StateStore,
    skips: &[LogIndex],
) -> Result<(StateCopy, Lost), StartError> {
    let (mut places, mut lost) = (BTreeSet::new(), Lost::default());
    loop {
        let copy = store.copy().map_err(data_dir::start_error)?;
        let mut replay = Replay::new(copy.engine(), WallTimeUs::MAX)?;
        replay.skipped.clone_from(&places);
        let Err(failure) = apply_log(log, last, &mut replay)? else {
            let has_failed = |index: &LogIndex| places.iter().any(|(failed, _)| failed == index);
            if let Some(index) = skips.iter().find(|index| !has_failed(index)) {
                let problem =
                    format!("entry {index} does not fail on this node, so it cannot be skipped");
                return Err(StartError::Options(problem));
            }
            lost.rejected = replay.rejected;
            return Ok((copy, lost));
        };
        let message = failure.to_string();
        let ApplyFailure::Poisoned {
            index,
            envelope,
            contents,
            ..
        } = failure
        else {
            return Err(core(message));
        };
        if !skips.contains(&index) || !places.insert((index, envelope)) {
            return Err(Fatal::Poisoned { index, message }.into());
        }
        lost.skipped.push((index, contents));
    }
}

/// Applies the entries up to index `last` that the state lacks. The outer error is that of the log.
fn apply_log(
    log: &LogHandle,
    last: LogIndex,
    replay: &mut Replay,
) -> Result<Result<(), ApplyFailure>, StartError> {
    while replay.next_index() <= last {
        let next = replay.next_index();
        let entries = log.entries(next, last + 1, APPLY_RUN_MAX_BYTES);
        let entries = entries.map_err(core)?;
        if entries.is_empty() {
            let what = format!("neither the state nor the log has entry {next}");
            return Err(storage::Error::Corrupt { what }.into());
        }
        if let Err(failure) = replay.apply_entries(entries.into_iter().map(Ok)) {
            return Ok(Err(failure));
        }
    }
    Ok(Ok(()))
}

/// The members according to the last membership in the log, or in the state if the log has none.
async fn last_members(
    log: &mut LogStore,
    store: &StateStore,
    end: Option<LogId>,
) -> Result<BTreeMap<NodeId, Member>, StartError> {
    let applied = store.applied();
    let mut last = applied.membership.membership().clone();
    let mut reader = log.get_log_reader().await;
    let mut next = applied.last.map_or(0, |log_id| log_id.index + 1);
    while end.is_some_and(|end| next <= end.index) {
        let entries = reader.try_get_log_entries(next..next + READ_ENTRIES).await;
        let entries = entries.map_err(core)?;
        let Some(newest) = entries.last() else { break };
        next = newest.log_id.index + 1;
        for entry in entries {
            if let Payload::Membership(membership) = entry.payload {
                last = membership;
            }
        }
    }
    let nodes = last.nodes();
    Ok(nodes.map(|(id, member)| (*id, member.clone())).collect())
}
