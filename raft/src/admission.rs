//! The leader's part of a join: it assigns an id to the new node, and adds it as a learner.
//! `join.rs` is the part of the new node.

use bytes::Bytes;
use storage::keys::{Kind, catalog};
use storage::{Direction, KeyRange};
use tokio::runtime::Handle;
use types::command::{Command, CommandKind, Envelope, RegisterNode};
use types::ids::{NodeId, Term};
use types::outcome::{CommandResult, Outcome, Rejection};

use crate::consensus::common_apply_version;
use crate::error::{MembershipError, ProposeError};
use crate::join::{Hello, hello};
use crate::replica::Replica;
use crate::rpc::messages::{JoinRequest, JoinResponse, MemberRecord};
use crate::rpc::versions;
use crate::type_config::Member;

/// The reason why a node is not admitted.
enum NotAdmitted {
    /// This node cannot decide at the moment; the joining node should try again.
    Retry,
    /// The cluster will never admit the node with these options.
    Refused(String),
}

/// Answers a node that asks to join the cluster.
pub(crate) async fn admit(replica: &Replica, request: JoinRequest) -> JoinResponse {
    let is_leader = || replica.leadership.borrow().is_leader;
    let name_leader = || {
        let leader = replica.leadership.borrow().leader_member.clone();
        JoinResponse {
            leader_rpc: leader.map_or(String::new(), |member| member.rpc.clone()),
            ..JoinResponse::default()
        }
    };
    if !is_leader() {
        return name_leader();
    }
    match admit_as_leader(replica, request).await {
        Ok(node_id) => JoinResponse {
            node_id,
            cluster_id: replica.cluster_id.clone(),
            members: member_records(replica),
            ..JoinResponse::default()
        },
        Err(NotAdmitted::Retry) if is_leader() => JoinResponse::default(),
        Err(NotAdmitted::Retry) => name_leader(),
        Err(NotAdmitted::Refused(refused)) => JoinResponse {
            refused,
            ..JoinResponse::default()
        },
    }
}

async fn admit_as_leader(replica: &Replica, request: JoinRequest) -> Result<NodeId, NotAdmitted> {
    let refused = |why: &str| NotAdmitted::Refused(why.to_owned());
    let member = request
        .member
        .ok_or_else(|| refused("the join request has no addresses"))?;
    if request.nonce.len() != 16 {
        return Err(refused(
            "the nonce of the join request is not 16 bytes long",
        ));
    }
    let leadership = replica.leadership.borrow().clone();
    if !leadership.ready_to_plan || !is_founder_registered(replica) {
        return Err(NotAdmitted::Retry);
    }
    check_build(replica, &member)?;
    check_address(replica, &request.nonce, &member.rpc).await?;
    let node_id = register(
        replica,
        request.nonce,
        request.requested_id,
        leadership.term,
    )
    .await?;
    let added = replica.changes.add_learner(node_id, member).await;
    added.map_err(|error| match error {
        MembershipError::Refused(why) => NotAdmitted::Refused(why),
        _ => NotAdmitted::Retry,
    })?;
    tracing::info!(node_id, "node joined");
    Ok(node_id)
}

/// Returns true once the cluster's first node has registered its own id. No other node may join
/// before, or it could be assigned that id.
fn is_founder_registered(replica: &Replica) -> bool {
    let (_, state) = replica.store.snapshot();
    let nodes = KeyRange::prefix(&Kind::Node.prefix());
    let first = state.scan(&nodes, Direction::Forward).next();
    // If the state is unreadable, no node is admitted, and the next write stops this node.
    matches!(first, Some(Ok(_)))
}

/// Refuses a build that is too old for the entries in the log, since it would stop at the first of
/// them. During a rolling upgrade, both the old and the new build may join.
fn check_build(replica: &Replica, joining: &Member) -> Result<(), NotAdmitted> {
    versions::check(
        &format!("the node at {}", joining.rpc),
        joining.apply_version,
    )
    .inspect_err(|refusal| versions::log_refusal(refusal))
    .map_err(NotAdmitted::Refused)?;
    let applied = replica.store.applied().apply_version;
    let needs = common_apply_version(&replica.core).map_or(applied, |common| common.max(applied));
    if joining.apply_version >= needs {
        return Ok(());
    }
    Err(NotAdmitted::Refused(format!(
        "its build ({}) is too old: it has version {} of apply, and this cluster uses version \
         {needs}; install the build that the members have ({}) and start it again",
        joining.version, joining.apply_version, replica.own.member.version
    )))
}

/// Refuses a node whose RPC address leads to another node.
async fn check_address(replica: &Replica, nonce: &[u8], rpc: &str) -> Result<(), NotAdmitted> {
    let (_, state) = replica.store.snapshot();
    let registered = state.get(&catalog::node_nonce(nonce));
    let own_number = registered
        .ok()
        .flatten()
        .and_then(|id| id.try_into().ok())
        .map(u64::from_be_bytes);
    match hello(rpc, &replica.secret, Handle::current()).await {
        Ok(Hello {
            belongs_to: None, ..
        }) => Ok(()),
        Ok(Hello {
            belongs_to: Some((_, id)),
            ..
        }) if Some(id) == own_number => Ok(()),
        Ok(Hello {
            belongs_to: Some((cluster, id)),
            ..
        }) => Err(NotAdmitted::Refused(format!(
            "its RPC address {rpc} leads to node {id} of cluster {cluster}"
        ))),
        Err(error) => {
            // The joining node may not have opened its listener yet. An unreachable learner does no
            // harm.
            tracing::warn!(rpc, %error, "joining node not reachable yet");
            Ok(())
        }
    }
}

/// Proposes a log entry that assigns a node id to the nonce of the joining node.
async fn register(
    replica: &Replica,
    nonce: Bytes,
    requested_id: NodeId,
    term: Term,
) -> Result<NodeId, NotAdmitted> {
    let command = CommandKind::RegisterNode(RegisterNode {
        nonce: nonce.clone(),
        requested_id,
    });
    let envelope = Envelope {
        request_id: nonce,
        term,
        commands: vec![Command {
            kind: Some(command),
        }],
        ..Envelope::default()
    };
    let proposed = match replica.check_capacity(&envelope) {
        Ok(()) => replica.batcher.propose(envelope).await,
        Err(error) => Err(error),
    };
    let proposed = proposed.map_err(|error| match error {
        // The node asks again with the same nonce, and gets the same id.
        ProposeError::NotLeader { .. }
        | ProposeError::Overloaded
        | ProposeError::DiskFull
        | ProposeError::NotAllCanApply { .. }
        | ProposeError::Malformed(_)
        | ProposeError::Unknown
        | ProposeError::Withdrawn
        | ProposeError::TimedOut
        | ProposeError::Stopped(_) => NotAdmitted::Retry,
    })?;
    match proposed.outcome {
        Outcome::Applied(applied) => match applied.results.first() {
            Some(CommandResult::NodeRegistered(node_id)) => Ok(*node_id),
            _ => Err(NotAdmitted::Refused("no node id was assigned".into())),
        },
        Outcome::Rejected(Rejection::Refused { error, .. }) => {
            Err(NotAdmitted::Refused(error.message))
        }
        Outcome::Rejected(_) | Outcome::Replayed(_) => Err(NotAdmitted::Retry),
    }
}

fn member_records(replica: &Replica) -> Vec<MemberRecord> {
    let members = replica.members.all().into_iter();
    let record = |(node_id, member)| MemberRecord {
        node_id,
        member: Some(member),
    };
    members.map(record).collect()
}
