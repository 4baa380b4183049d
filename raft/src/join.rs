//! The new node's part of a join. `admission.rs` is the part of the leader.
//!
//! The node asks any member, which names the leader. The leader assigns it a node id through the
//! log, and adds it as a learner. The nonce makes the request idempotent: a node that did not get
//! the response asks again with the same nonce, and gets the same id. The caller has to store the
//! nonce on disk before the first request.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use tokio::runtime::Handle;
use tonic::{Code, Status};
use types::ids::NodeId;

use crate::network::peers::{Lane, Peers};
use crate::options::Secret;
use crate::rpc::auth::Identity;
use crate::rpc::messages::{HelloRequest, HelloResponse, JoinRequest, JoinResponse};
use crate::rpc::{path, versions};
use crate::type_config::Member;

/// Timeout of a join request.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of a hello request.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause after every member was asked without success.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Options of [`join`].
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// RPC addresses of one or more members, `host:port`.
    pub seeds: Vec<String>,
    /// The cluster's secret.
    pub secret: Secret,
    /// 16 random bytes that identify this node until it has an id. They must be on its disk.
    pub nonce: [u8; 16],
    /// The node id to request. None for any free id.
    pub requested_id: Option<NodeId>,
    /// The node's addresses and build, and whether it should vote.
    pub member: Member,
    /// The runtime that connections run on.
    pub runtime: Handle,
}

/// The result of a successful [`join`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Joined {
    /// The id assigned to this node.
    pub node_id: NodeId,
    /// The name of the cluster.
    pub cluster_id: String,
    /// All members, this node included.
    pub members: Vec<(NodeId, Member)>,
}

/// The reason why a node could not join.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// The cluster refused the node. Another attempt with the same options will fail too.
    #[error("the cluster refused this node: {0}")]
    Refused(String),
    /// No member accepted the node before the timeout. Holds the last member's response.
    #[error("no member accepted this node: {0}")]
    Unavailable(String),
}

/// The cluster and the id of a node, as it reports them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The node's cluster, and its id in that cluster. None if it has not joined a cluster yet.
    pub belongs_to: Option<(String, NodeId)>,
    /// The member that its cluster has at the caller's RPC address, if any.
    pub member_there: Option<NodeId>,
}

/// Asks the node at `address` for its cluster and its id.
pub async fn hello(address: &str, secret: &Secret, runtime: Handle) -> Result<Hello, JoinError> {
    hello_from(String::new(), address, secret, runtime).await
}

/// Like [`hello`], from a node with the RPC address `from`. The response says whether the cluster
/// has another member at that address.
pub async fn hello_from(
    from: String,
    address: &str,
    secret: &Secret,
    runtime: Handle,
) -> Result<Hello, JoinError> {
    let peers = anonymous_peers(secret, runtime);
    let ask = async {
        let peer = peers.peer(0, address, Lane::Requests)?;
        peer.unary(path::HELLO, HelloRequest { rpc: from }, HELLO_TIMEOUT)
            .await
    };
    let answer: HelloResponse = ask.await.map_err(|status| match is_final(&status) {
        true => JoinError::Refused(status.message().to_owned()),
        false => JoinError::Unavailable(format!("{address}: {status}")),
    })?;
    let belongs = !answer.cluster_id.is_empty();
    Ok(Hello {
        belongs_to: belongs.then_some((answer.cluster_id, answer.node_id)),
        member_there: Some(answer.member_there).filter(|id| *id != 0),
    })
}

/// Joins a cluster. Asks the seeds and the leaders that they name, until one accepts the node or
/// `timeout` has passed. Can be repeated with the same nonce.
pub async fn join(options: JoinOptions, timeout: Duration) -> Result<Joined, JoinError> {
    let peers = anonymous_peers(&options.secret, options.runtime.clone());
    let mut last = "no member was asked".to_owned();
    let asking = async {
        let mut usable: BTreeSet<&String> = options.seeds.iter().collect();
        loop {
            let seeds = options.seeds.iter().filter(|seed| usable.contains(seed));
            let mut queue: VecDeque<String> = seeds.cloned().collect();
            // A response may name a leader. The limit ends this loop if nodes with outdated
            // information name each other as the leader.
            for _ in 0..2 * options.seeds.len() + 2 {
                let Some(address) = queue.pop_front() else {
                    break;
                };
                match request(&peers, &address, &options).await {
                    Ok(answer) if answer.node_id != 0 => return Ok(joined(answer)),
                    Ok(answer) if !answer.refused.is_empty() => {
                        return Err(JoinError::Refused(answer.refused));
                    }
                    Ok(answer) if !answer.leader_rpc.is_empty() => {
                        queue.push_front(answer.leader_rpc);
                    }
                    Ok(_) => last = format!("{address} knows no leader"),
                    // A seed may be the only member that is not upgraded yet.
                    Err(status)
                        if versions::is_refusal(status.message())
                            && options.seeds.contains(&address)
                            && usable.iter().any(|seed| **seed != address) =>
                    {
                        usable.remove(&address);
                        last = format!("{address}: {}", status.message());
                    }
                    Err(status) if is_final(&status) => {
                        return Err(JoinError::Refused(format!(
                            "{address}: {}",
                            status.message()
                        )));
                    }
                    Err(status) => last = format!("{address}: {status}"),
                }
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    };
    let answer = tokio::time::timeout(timeout, asking).await;
    answer.unwrap_or(Err(JoinError::Unavailable(last)))
}

/// Connections of a node that has no cluster and no id yet.
pub(crate) fn anonymous_peers(secret: &Secret, runtime: Handle) -> Peers {
    let identity = Identity {
        cluster_id: String::new(),
        node_id: 0,
        secret: secret.clone(),
    };
    Peers::new(identity, runtime)
}

async fn request(
    peers: &Peers,
    address: &str,
    options: &JoinOptions,
) -> Result<JoinResponse, Status> {
    let request = JoinRequest {
        nonce: Bytes::copy_from_slice(&options.nonce),
        requested_id: options.requested_id.unwrap_or(0),
        member: Some(options.member.clone()),
    };
    let peer = peers.peer(0, address, Lane::Requests)?;
    let member = peer.unary(path::HELLO, HelloRequest::default(), HELLO_TIMEOUT);
    check_release(member.await?, address, options).await?;
    peer.unary(path::JOIN, request, JOIN_TIMEOUT).await
}

/// Refuses a member whose release is too old. Such a leader would add this node to its cluster,
/// although this node accepts none of its entries.
async fn check_release(
    member: HelloResponse,
    address: &str,
    options: &JoinOptions,
) -> Result<(), Status> {
    if member.cluster_id.is_empty() {
        return Ok(());
    }
    // Members tell their status only to a caller with their cluster's name and an id.
    let identity = Identity {
        cluster_id: member.cluster_id,
        node_id: NodeId::MAX,
        secret: options.secret.clone(),
    };
    let peers = Peers::new(identity, options.runtime.clone());
    let peer = peers.peer(member.node_id, address, Lane::Requests)?;
    peer.connect().await
}

/// Returns true if another attempt cannot succeed.
fn is_final(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unauthenticated
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::InvalidArgument
            | Code::Unimplemented
    )
}

fn joined(answer: JoinResponse) -> Joined {
    let members = answer.members.into_iter();
    Joined {
        node_id: answer.node_id,
        cluster_id: answer.cluster_id,
        members: members
            .filter_map(|record| Some((record.node_id, record.member?)))
            .collect(),
    }
}
