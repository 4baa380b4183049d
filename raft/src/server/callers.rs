//! Refuses the handshake of a member whose release is too old. Without a session, the member can
//! neither ask for votes, nor send entries or snapshots, nor forward requests.

use std::time::Duration;

use tonic::Status;
use types::command::APPLY_VERSION_MIN;
use types::ids::NodeId;

use crate::network::peers::Lane;
use crate::replica::Replica;
use crate::rpc::auth::HandshakeRequest;
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::rpc::{path, versions};
use crate::type_config::Member;

/// Timeout of the status request to a caller. The caller waits 2 s for its handshake.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

/// Checks the release of a caller. `replica` is an error while this node has not started.
pub(super) async fn check_release(
    replica: Result<&Replica, Status>,
    request: &HandshakeRequest,
) -> Result<(), Status> {
    // Such a session serves joins and announcements, whose requests contain the version.
    if request.from == 0 || request.to == 0 {
        return Ok(());
    }
    match request.apply_version {
        0 => call_back(replica?, request.from).await,
        version => versions::check(&format!("node {}", request.from), version)
            .map_err(Status::failed_precondition),
    }
}

/// Checks a caller that names no version, by a call in the other direction.
async fn call_back(replica: &Replica, node_id: NodeId) -> Result<(), Status> {
    // A node that has just joined knows no members yet, and has checked the leader in its join.
    let Some(member) = recorded(replica, node_id).await? else {
        return Ok(());
    };
    let address = replica.peers.addresses().get(node_id).unwrap_or(member.rpc);
    let ask = async {
        let peer = replica.peers.peer(node_id, &address, Lane::Requests)?;
        peer.unary(path::STATUS, StatusRequest::default(), STATUS_TIMEOUT)
            .await
    };
    let answer: Result<StatusResponse, Status> = ask.await;
    match answer {
        Ok(_) => Ok(()),
        Err(status) if versions::is_refusal(status.message()) => Err(status),
        // The network may work in one direction only. The membership decides until it works again.
        Err(_) if member.apply_version >= APPLY_VERSION_MIN => Ok(()),
        Err(_) => Err(Status::unavailable(format!(
            "node {node_id} does not respond at {address}, so its release is not known"
        ))),
    }
}

/// Returns a member as this node's membership describes it.
async fn recorded(replica: &Replica, node_id: NodeId) -> Result<Option<Member>, Status> {
    if let Some(member) = replica.members.get(node_id) {
        return Ok(Some(member));
    }
    // The core's metrics have no membership right after the start.
    let member = replica.core.with_raft_state(move |state| {
        let membership = state.membership_state.effective().membership();
        membership.get_node(&node_id).cloned()
    });
    member
        .await
        .map_err(|fatal| Status::unavailable(fatal.to_string()))
}
