//! A member announces its addresses and its build, and learns whether it is still a member.
//!
//! When a node starts, it sends its addresses to the cluster. If they differ from the membership,
//! the leader first contacts the new address, and updates the membership once the node there has
//! proved its identity. Until then every node that receives the announcement also tries the new
//! address. So a cluster can recover after all of its nodes have moved.
//!
//! Afterwards a follower asks regularly whether it is still a member, because a
//! removed node does not receive the log entry that removed it.

use std::time::Duration;

use tokio::runtime::Handle;
use tonic::Status;
use types::ids::NodeId;

use crate::error::{MembershipError, Stopped};
use crate::join::hello;
use crate::network::peers::Lane;
use crate::removal::was_removed;
use crate::replica::Replica;
use crate::rpc::messages::{AnnounceRequest, AnnounceResponse};
use crate::rpc::{path, versions};
use crate::type_config::Member;

/// Time between announcements, until the membership agrees with them.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a follower asks again whether it is still a member.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Timeout of an announcement. It is long, because the leader may have to change the membership
/// before it responds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(12);
/// Maximum number of nodes to ask until one of them is the leader. Each other node names the leader
/// that it knows, which is asked next.
const HOPS_MAX: usize = 4;

/// The cluster has removed this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Removed {
    /// True if the node was removed after it started, false if it was removed before.
    pub while_running: bool,
}

/// Implements [`crate::Raft::stay_member`].
pub(crate) async fn stay_member(replica: &Replica, seeds: &[String]) -> Result<Removed, Stopped> {
    let mut announced = false;
    let mut refused = String::new();
    loop {
        let member = (!announced).then(|| replica.own.member.clone());
        let is_leader = replica.leadership.borrow().is_leader;
        let answer = if is_leader {
            answer_announcement(replica, replica.node_id, member).await
        } else {
            announce(replica, member, seeds).await
        };
        if answer.removed {
            replica.removed.send_replace(true);
            return Ok(Removed {
                while_running: announced,
            });
        }
        if !answer.refused.is_empty() && answer.refused != refused {
            tracing::warn!(
                reason = answer.refused,
                "cluster refused this node's addresses"
            );
            refused = answer.refused;
        }
        announced |= answer.known;
        let pause = match announced || !refused.is_empty() {
            true => CHECK_INTERVAL,
            false => ANNOUNCE_INTERVAL,
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = replica.check_membership.notified() => {}
            () = replica.ended() => return Err(Stopped),
        }
    }
}

/// Sends an announcement to the leader. If no leader answers, sends it to all members and `seeds`.
/// Returns an empty response if no leader is found.
async fn announce(replica: &Replica, member: Option<Member>, seeds: &[String]) -> AnnounceResponse {
    let request = AnnounceRequest { member };
    let leader = replica.leadership.borrow().leader;
    if let Some(rpc) = leader.and_then(|leader| replica.peers.addresses().get(leader))
        && let Some(answer) = ask_leader_from(replica, rpc, &request).await
    {
        return answer;
    }
    let members = replica.members.all().into_iter();
    let others = members.filter(|(node_id, _)| *node_id != replica.node_id);
    let mut addresses: Vec<String> = others.map(|(_, member)| member.rpc).collect();
    addresses.extend(seeds.iter().cloned());
    // Ask all of them: to elect a leader, each may need this node's new address.
    let asked = addresses
        .into_iter()
        .map(|rpc| ask_leader_from(replica, rpc, &request));
    let answers = futures::future::join_all(asked).await;
    answers.into_iter().flatten().next().unwrap_or_default()
}

/// Sends an announcement to the node at `rpc`, and then to the leader that it names. Returns none
/// if no leader has decided.
async fn ask_leader_from(
    replica: &Replica,
    rpc: String,
    request: &AnnounceRequest,
) -> Option<AnnounceResponse> {
    let mut next = rpc;
    for _ in 0..HOPS_MAX {
        let ask = async {
            // Id 0 stands for any node, because the id of a seed is not known.
            let peer = replica.peers.peer(0, &next, Lane::Requests)?;
            peer.unary(path::ANNOUNCE, request.clone(), ANSWER_TIMEOUT)
                .await
        };
        let answer: Result<AnnounceResponse, Status> = ask.await;
        match answer {
            Ok(answer) if !answer.leader_rpc.is_empty() && answer.leader_rpc != next => {
                next = answer.leader_rpc;
            }
            Ok(answer) => {
                let decided = answer.known || answer.removed || !answer.refused.is_empty();
                return decided.then_some(answer);
            }
            Err(status) => {
                tracing::debug!(rpc = next, %status, "announcement failed");
                return None;
            }
        }
    }
    None
}

/// Answers a node of this cluster that announces itself, or asks whether it is still a member.
pub(crate) async fn answer_announcement(
    replica: &Replica,
    from: NodeId,
    member: Option<Member>,
) -> AnnounceResponse {
    if let Some(member) = &member
        && let Err(refused) = check_member(replica, from, member).await
    {
        return AnnounceResponse {
            refused,
            ..AnnounceResponse::default()
        };
    }
    let leadership = replica.leadership.borrow().clone();
    if !leadership.is_leader {
        let leader = leadership.leader_member;
        return AnnounceResponse {
            leader_rpc: leader.map_or(String::new(), |member| member.rpc.clone()),
            ..AnnounceResponse::default()
        };
    }
    let Some(known) = replica.members.get_committed(from) else {
        return AnnounceResponse {
            removed: was_removed(replica, from).await,
            ..AnnounceResponse::default()
        };
    };
    let announced = member.map(|member| Member {
        // Once a node has joined, only the cluster decides whether it votes.
        voter_wanted: known.voter_wanted,
        ..member
    });
    let changed = match announced {
        Some(announced) if announced != known => replica.changes.set_member(from, announced).await,
        Some(_) | None => Ok(()),
    };
    match changed {
        Ok(()) => AnnounceResponse {
            known: true,
            ..AnnounceResponse::default()
        },
        Err(MembershipError::Refused(refused)) => AnnounceResponse {
            refused,
            ..AnnounceResponse::default()
        },
        Err(error) => {
            tracing::debug!(from, %error, "announcement not recorded yet");
            AnnounceResponse::default()
        }
    }
}

/// Checks the release and the address that a node announces. An older release logs the error.
async fn check_member(replica: &Replica, node_id: NodeId, member: &Member) -> Result<(), String> {
    versions::check(&format!("node {node_id}"), member.apply_version)?;
    check_address(replica, node_id, &member.rpc).await
}

/// Checks that the node at the address is node `node_id` of this cluster; the error names the node
/// that is there instead. A known address needs no check, since the called node proves its identity
/// in every call.
async fn check_address(replica: &Replica, node_id: NodeId, rpc: &str) -> Result<(), String> {
    let addresses = replica.peers.addresses();
    if addresses.get(node_id).as_deref() == Some(rpc) {
        return Ok(());
    }
    let found = hello(rpc, &replica.secret, Handle::current()).await;
    let found = found.map_err(|error| format!("no node responds at {rpc}: {error}"))?;
    match found.belongs_to {
        Some((cluster_id, id)) if id == node_id && cluster_id == replica.cluster_id => {
            addresses.set_proven(node_id, rpc);
            Ok(())
        }
        Some((cluster_id, id)) => Err(format!(
            "the node at {rpc} is node {id} of cluster {cluster_id}"
        )),
        None => Err(format!("the node at {rpc} has not joined a cluster")),
    }
}
