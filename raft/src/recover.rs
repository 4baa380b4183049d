//! Disaster recovery after a quorum was lost for good: a stopped node becomes the only member of a
//! new cluster, with the data that it has.
//!
//! This appends one entry to the node's log: a membership with only this node, in a new term. When
//! the node starts, it elects itself, and its whole log counts as committed, even entries that the
//! old cluster may never have committed. Data that only the lost nodes had is gone. The node needs
//! a new cluster name first. Otherwise it could be a second leader next to the old members.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};
use types::ids::{LogIndex, NodeId};

use crate::data_dir;
use crate::engines::Engines;
use crate::error::{Fatal, StartError};
use crate::log_store::LogStore;
use crate::state_machine::StateStore;
use crate::type_config::{LeaderId, LogEntry, LogId, Member, Membership, Payload, Vote};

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
    node_id: NodeId,
    end: Option<LogId>,
    members: BTreeMap<NodeId, Member>,
    remains: Remains,
}

impl StoppedNode {
    /// Opens the data of a node. The node must not run meanwhile.
    pub async fn open(data_dir: &Path, node_id: NodeId) -> Result<StoppedNode, StartError> {
        let path = data_dir.to_owned();
        let opened = tokio::task::spawn_blocking(move || data_dir::open(&path, Engines::default()));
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
            node_id,
            end,
            remains: Remains {
                last: index(end),
                committed: index(committed),
                members: members.clone().into_iter().collect(),
            },
            members,
            log,
        })
    }

    /// The data that the node has.
    pub fn remains(&self) -> &Remains {
        &self.remains
    }

    /// Makes the node the only member of its cluster from the next start on. This is durable when
    /// it returns, and can be repeated.
    ///
    /// # Errors
    /// [`StartError::Options`] if the node never belonged to a cluster.
    pub async fn force_new_cluster(mut self) -> Result<(), StartError> {
        let empty = || {
            StartError::Options("the node's log is empty, so there is nothing to recover".into())
        };
        let end = self.end.ok_or_else(empty)?;
        let own = self.members.get(&self.node_id).ok_or_else(empty)?;
        let own = Member {
            voter_wanted: true,
            ..own.clone()
        };
        let mut reader = self.log.get_log_reader().await;
        let vote = reader.read_vote().await.map_err(core)?;
        let seen = vote.map_or(0, |vote| vote.leader_id.term);
        let leader_id = LeaderId {
            term: seen.max(end.leader_id.term) + 1,
            node_id: self.node_id,
        };
        let alone = Membership::new(
            vec![BTreeSet::from([self.node_id])],
            BTreeMap::from([(self.node_id, own)]),
        );
        let entry = LogEntry {
            log_id: LogId {
                leader_id,
                index: end.index + 1,
            },
            payload: Payload::Membership(alone.map_err(core)?),
        };
        let vote = Vote {
            leader_id,
            committed: false,
        };
        self.log.save_vote(&vote).await.map_err(core)?;
        self.log.blocking_append([entry]).await.map_err(core)
    }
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

fn core(error: impl std::fmt::Display) -> StartError {
    Fatal::Core(error.to_string()).into()
}
