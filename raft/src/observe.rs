//! Metrics of this node's replica, read without asking other nodes.

use std::collections::BTreeMap;
use std::path::PathBuf;

use storage::Usage;
use types::ids::{LogIndex, NodeId, Term};

use crate::consensus::{Metrics, committed_index, read_metrics};
use crate::log_store::LogCounters;
use crate::replica::Replica;
use crate::state_machine::ApplyCounters;

/// Consensus metrics of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// The node's id.
    pub node_id: NodeId,
    /// Its current term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// True if the node is the leader, and a quorum has answered it recently.
    pub is_leader: bool,
    /// Number of voters, this node included.
    pub voters: u64,
    /// Number of learners.
    pub learners: u64,
    /// True while a change of the voters is not committed, or the membership is joint.
    pub membership_changing: bool,
    /// Index of the last entry in the log.
    pub last_log_index: LogIndex,
    /// Index of the last entry that the node knows to be committed.
    pub committed: LogIndex,
    /// Index of the last entry that the node has applied.
    pub applied: LogIndex,
    /// Index of the last entry in the newest snapshot; 0 without a snapshot.
    pub snapshot_index: LogIndex,
    /// Index of the last entry that was purged from the log; 0 if none was.
    pub purged_index: LogIndex,
    /// Number of entries that each other member has not acknowledged. Empty on a node that does not
    /// lead.
    pub peer_lag: BTreeMap<NodeId, u64>,
    /// Bytes of the entries in the log, overestimated by up to 64 KiB.
    pub log_bytes: u64,
    /// Writes of the log since the process started.
    pub log: LogCounters,
    /// Applied entries since the process started.
    pub apply: ApplyCounters,
    /// Changes of the leader since the process started.
    pub leader_changes: u64,
    /// Elections that this node won since the process started.
    pub elections_won: u64,
    /// Snapshots that another node received and installed.
    pub snapshots_sent: u64,
    /// Snapshots whose transfer failed.
    pub snapshots_not_sent: u64,
    /// Number of envelopes that wait to be packed into an entry.
    pub batcher_queue: u64,
    /// Encoded bytes of these envelopes.
    pub batcher_queue_bytes: u64,
    /// Number of claims that wait for a message.
    pub waiting_claims: u64,
    /// Number of entries that are proposed and have no outcome yet.
    pub entries_in_flight: u64,
}

/// Memory and files of the storage engines.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StorageObserved {
    /// The log's engine.
    pub log: Usage,
    /// The state's engine.
    pub state: Usage,
    /// The data directory. It holds the directories `log`, `state` and `snapshots`.
    pub data_dir: PathBuf,
}

/// Reads the metrics of a replica.
pub(crate) fn observe(replica: &Replica) -> Observed {
    let Replica {
        log,
        events,
        batcher,
        ..
    } = replica;
    let applied = replica.applied();
    let observed = read_metrics(&replica.core, |metrics| of_core(metrics, applied));
    Observed {
        purged_index: log.purged().map_or(0, |id| id.index),
        log_bytes: log.bytes_after(None),
        log: log.counters(),
        apply: replica.machine.counters(),
        leader_changes: events.leader_changes.get(),
        elections_won: events.elections_won.get(),
        snapshots_sent: events.snapshots_sent.get(),
        snapshots_not_sent: events.snapshots_not_sent.get(),
        batcher_queue: batcher.queued(),
        batcher_queue_bytes: batcher.queued_bytes(),
        waiting_claims: batcher.waiting_claims(),
        entries_in_flight: batcher.entries_in_flight(),
        ..observed
    }
}

/// Reads the memory and files of a replica's engines.
pub(crate) fn observe_storage(replica: &Replica) -> storage::Result<StorageObserved> {
    Ok(StorageObserved {
        log: replica.log.usage()?,
        state: replica.store.usage()?,
        data_dir: replica.store.data_dir().to_owned(),
    })
}

fn of_core(metrics: &Metrics, applied: LogIndex) -> Observed {
    let membership = metrics.membership_config.membership();
    let last_log_index = metrics.last_log_index.unwrap_or(0);
    let is_leader = metrics.state.is_leader();
    let replication = metrics.replication.iter().flatten();
    let peer_lag = replication
        .filter(|(node_id, _)| is_leader && **node_id != metrics.id)
        .map(|(node_id, matching)| {
            let acknowledged = matching.as_ref().map_or(0, |log_id| log_id.index);
            (*node_id, last_log_index.saturating_sub(acknowledged))
        });
    let voter_sets = membership.get_joint_config();
    let committed_sets = metrics.committed_membership_config.get_joint_config();
    Observed {
        node_id: metrics.id,
        term: metrics.current_term,
        leader: metrics.current_leader,
        is_leader,
        voters: membership.voter_ids().count() as u64,
        learners: membership.non_write_voter_ids().count() as u64,
        membership_changing: voter_sets.len() > 1 || voter_sets != committed_sets,
        last_log_index,
        committed: committed_index(metrics).max(applied),
        applied,
        snapshot_index: metrics.snapshot.map_or(0, |log_id| log_id.index),
        peer_lag: peer_lag.collect(),
        ..Observed::default()
    }
}
