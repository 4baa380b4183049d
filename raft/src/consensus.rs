//! openraft's core with this crate's state machine, and functions that read its metrics.

use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use types::command::APPLY_VERSION_MIN;
use types::ids::{LogIndex, NodeId};

use crate::error::Stopped;
use crate::state_machine::StateMachine;
use crate::type_config::TypeConfig;

/// openraft's handle of this node.
pub(crate) type Core = openraft::Raft<TypeConfig, StateMachine>;

/// The core's metrics, which openraft updates with every entry.
pub(crate) type Metrics = RaftMetrics<TypeConfig>;

/// Reads the current metrics. They are locked while `read` runs, so it must not block.
pub(crate) fn read_metrics<T>(core: &Core, read: impl FnOnce(&Metrics) -> T) -> T {
    read(&core.metrics().borrow_watched())
}

/// Waits until `condition` returns a value for the current metrics, and returns that value.
pub(crate) async fn wait_for<T>(
    core: &Core,
    condition: impl Fn(&Metrics) -> Option<T>,
) -> Result<T, Stopped> {
    let mut metrics = core.metrics();
    loop {
        if let Some(value) = condition(&metrics.borrow_and_update()) {
            return Ok(value);
        }
        metrics.changed().await.map_err(|_| Stopped)?;
    }
}

/// Index of the last entry that this node knows to be committed; 0 if there is none.
pub(crate) fn committed_index(metrics: &Metrics) -> LogIndex {
    let known = metrics.cluster_committed.max(metrics.local_committed);
    known.map_or(0, |log_id| log_id.index)
}

/// Number of entries of the leader's log that `node_id` has not acknowledged. [`LogIndex::MAX`] if
/// it has acknowledged none yet, and on a node that does not lead.
pub(crate) fn replication_lag(metrics: &Metrics, node_id: NodeId) -> LogIndex {
    let replication = metrics.replication.as_ref();
    let acknowledged = replication.and_then(|nodes| *nodes.get(&node_id)?);
    let last = metrics.last_log_index.unwrap_or(0);
    acknowledged.map_or(LogIndex::MAX, |log_id| last.saturating_sub(log_id.index))
}

/// The highest version of apply that the builds of all members support. None if this node knows no
/// members. A member that is recorded with less than [`APPLY_VERSION_MIN`] counts as having that
/// version, because it cannot take part until it is upgraded.
pub(crate) fn common_apply_version(core: &Core) -> Option<u32> {
    read_metrics(core, |metrics| {
        let members = metrics.membership_config.membership().nodes();
        let lowest = members.map(|(_, member)| member.apply_version).min();
        lowest.map(|lowest| lowest.max(APPLY_VERSION_MIN))
    })
}
