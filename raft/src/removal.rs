//! The leader removes a node from the cluster. The removed node does not receive the log entry that
//! removed it. So the leader notifies it, and the node also asks by itself; see `announce.rs`.

use std::time::Duration;

use types::ids::{LogIndex, NodeId};

use crate::consensus::wait_for;
use crate::error::MembershipError;
use crate::network::peers::Lane;
use crate::replica::Replica;
use crate::rpc::messages::{FarewellRequest, FarewellResponse};
use crate::rpc::path;

/// Timeout of the notification of a removed node.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest time that [`was_removed`] waits until this node has applied the log.
const APPLY_TIMEOUT: Duration = Duration::from_secs(12);

/// Implements [`crate::Raft::remove`].
pub(crate) async fn remove(
    replica: &Replica,
    node_id: NodeId,
    files_at: Option<LogIndex>,
) -> Result<(), MembershipError> {
    match replica.changes.remove(node_id, files_at).await {
        Ok(member) => {
            notify(replica, node_id, member.rpc);
            Ok(())
        }
        Err(MembershipError::UnknownNode(_)) if replica.is_registered(node_id) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Tells a removed node to ask whether it is still a member. Does not wait for the response.
fn notify(replica: &Replica, node_id: NodeId, rpc: String) {
    let peers = replica.peers.clone();
    tokio::spawn(async move {
        let call = async {
            let peer = peers.peer(node_id, &rpc, Lane::Requests)?;
            peer.unary::<_, FarewellResponse>(path::FAREWELL, FarewellRequest {}, NOTIFY_TIMEOUT)
                .await
        };
        if let Err(status) = call.await {
            tracing::info!(node_id, %status, "removed node not notified; it will ask by itself");
        }
    });
}

/// Returns true if the node was a member and no longer is. Only a leader that a quorum has just
/// confirmed can tell: another node may not know yet that the node has joined.
pub(crate) async fn was_removed(replica: &Replica, node_id: NodeId) -> bool {
    let Ok(index) = replica.read_index_as_leader().await else {
        return false;
    };
    let applied = wait_for(&replica.core, |metrics| {
        metrics.last_applied.filter(|log_id| log_id.index >= index)
    });
    let applied = tokio::time::timeout(APPLY_TIMEOUT, applied).await;
    matches!(applied, Ok(Ok(_)))
        && replica.is_registered(node_id)
        && replica.members.get_committed(node_id).is_none()
}
