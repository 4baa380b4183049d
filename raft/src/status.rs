//! The status of the whole cluster, as one of its nodes collects it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use types::ids::{LogIndex, NodeId, Term, WallTimeUs};

use crate::consensus::{Core, Metrics, committed_index, read_metrics};
use crate::disk::Disk;
use crate::network::is_closed;
use crate::network::peers::{Lane, Peers};
use crate::report::{ConnectionError, Report, one_line};
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::rpc::path;
use crate::snapshot::SnapshotProgress;

/// The cluster as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// Name of the cluster.
    pub cluster_id: String,
    /// The node that collected this status.
    pub node_id: NodeId,
    /// The last leader that this node has known, if any. It may no longer lead.
    pub leader: Option<NodeId>,
    /// The member that has answered that it leads the latest term, if any.
    pub claim: Option<LeaderClaim>,
    /// The voters. There are two sets while they change.
    pub voter_sets: Vec<BTreeSet<NodeId>>,
    /// Current term of the node that collected this status.
    pub term: Term,
    /// Index of the last entry that is known to be committed.
    pub committed: LogIndex,
    /// All members, ordered by node id.
    pub members: Vec<MemberStatus>,
}

/// A member's answer that it is the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderClaim {
    /// Node id of the member.
    pub node_id: NodeId,
    /// True if a quorum has answered it recently. None if that is not known.
    pub has_quorum: Option<bool>,
    /// The last entry that it has purged. A member whose log ends before it needs a snapshot.
    pub purged: LogIndex,
}

/// The status of one member. If the member did not answer, its log indexes are those that the
/// leader knows, or 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Node id.
    pub node_id: NodeId,
    /// Current role.
    pub role: Role,
    /// True if the member is a voter.
    pub voter: bool,
    /// True if a learner becomes a voter once it has caught up.
    pub voter_wanted: bool,
    /// Address of the member's RPC listener, `host:port`.
    pub rpc: String,
    /// URL of the member's HTTP listener.
    pub http: String,
    /// Version of its build.
    pub version: String,
    /// Index of the last entry in the member's log.
    pub last_log_index: LogIndex,
    /// Index of the last entry that the member has applied.
    pub applied: LogIndex,
    /// Number of committed entries that the member has not applied.
    pub lag: LogIndex,
    /// Index of the last entry in the member's newest snapshot; 0 if there is none.
    pub snapshot_index: LogIndex,
    /// The snapshot that the member is receiving, if any.
    pub snapshot_transfer: Option<SnapshotProgress>,
    /// Free space on the member's disk.
    pub disk: Disk,
    /// True if the member was told not to lead.
    pub draining: bool,
    /// Seconds until the first of the member's certificates expires. None if the member has no
    /// certificate or did not answer.
    pub certificate_expires_in_s: Option<i64>,
    /// True if newer certificate files exist but cannot be used.
    pub certificate_refused: bool,
    /// The reason for `certificate_refused`.
    pub certificate_refusal: Option<String>,
    /// The reason why the member did not answer. If it did: a rejected connection to it that
    /// another member reports.
    pub connection_error: Option<ConnectionError>,
    /// Milliseconds by which the member's clock is ahead of the clock of the node that collected
    /// this status, accurate to within the round trip. None if not known.
    pub clock_ahead_ms: Option<i64>,
    /// The member's report for operators. Empty if it did not answer.
    pub report: Report,
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The leader.
    Leader,
    /// A voter that does not lead.
    Follower,
    /// A member without a vote.
    Learner,
    /// A voter that asks for votes.
    Candidate,
    /// A member that did not answer.
    Unreachable,
}

impl Role {
    /// The role's name in the HTTP API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Learner => "learner",
            Role::Candidate => "candidate",
            Role::Unreachable => "unreachable",
        }
    }
}

/// Timeout of a status request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// A member's response, and the milliseconds by which its clock is ahead of this node's.
type Answer = (StatusResponse, i64);

/// Asks all members at once for their status. `own` is the status of this node, and `wall` reads
/// its wall clock. Takes at most about a second.
pub(crate) async fn collect(
    core: &Core,
    peers: &Peers,
    cluster_id: &str,
    own: StatusResponse,
    wall: impl Fn() -> WallTimeUs + Sync,
) -> Status {
    let (mut status, acknowledged) = read_metrics(core, |metrics| {
        (
            without_answers(metrics, cluster_id),
            acknowledged_entries(metrics),
        )
    });
    status.committed = status.committed.max(own.committed);
    let node_id = status.node_id;
    let asked = status.members.iter().map(|member| async {
        if member.node_id == node_id {
            return Ok((own.clone(), 0));
        }
        let before = wall();
        let request = StatusRequest::default();
        let answer = try_ask(peers, member.node_id, &member.rpc, request).await?;
        let after = wall();
        let ahead_ms = (answer.wall_time - before.midpoint(after)) / 1_000;
        Ok::<Answer, ConnectionError>((answer, ahead_ms))
    });
    let answers = futures::future::join_all(asked).await;
    let responses: Vec<(NodeId, &StatusResponse)> = (status.members.iter().zip(&answers))
        .filter_map(|(member, answer)| Some((member.node_id, &answer.as_ref().ok()?.0)))
        .collect();
    let highest = responses.iter().map(|(_, answer)| answer.committed).max();
    status.committed = status.committed.max(highest.unwrap_or(0));
    status.claim = claim(&responses);
    let mut rejections = rejections(&responses, node_id);
    for (member, answer) in status.members.iter_mut().zip(answers) {
        match answer {
            Ok(answer) => {
                fill_in(member, answer, status.committed, status.leader);
                member.connection_error = rejections.remove(&member.node_id);
            }
            Err(error) => {
                member.last_log_index = acknowledged.get(&member.node_id).copied().unwrap_or(0);
                member.lag = status.committed.saturating_sub(member.last_log_index);
                member.connection_error = Some(error);
            }
        }
    }
    status
}

/// Returns the member that says that it leads, unless another one knows a later term.
fn claim(responses: &[(NodeId, &StatusResponse)]) -> Option<LeaderClaim> {
    let term = responses.iter().map(|(_, answer)| answer.term).max()?;
    let mut latest = responses.iter().filter(|(_, answer)| answer.term == term);
    let (node_id, answer) = latest.find(|(node_id, answer)| answer.leader == *node_id)?;
    Some(LeaderClaim {
        node_id: *node_id,
        has_quorum: answer.leads_quorum,
        purged: answer.purged_index,
    })
}

/// Returns the rejected connections that the members other than `own` report, by the node that
/// they have called.
fn rejections(
    responses: &[(NodeId, &StatusResponse)],
    own: NodeId,
) -> BTreeMap<NodeId, ConnectionError> {
    let mut rejections = BTreeMap::new();
    for (from, answer) in responses.iter().filter(|(from, _)| *from != own) {
        for mut error in answer.rejections.iter().cloned() {
            error.message = one_line(&format!("from node {from}: {}", error.message));
            rejections.insert(error.node_id, error);
        }
    }
    rejections
}

/// Asks another node for its status. Returns none if it does not answer within a second.
pub(crate) async fn ask(
    peers: &Peers,
    node_id: NodeId,
    rpc: &str,
    request: StatusRequest,
) -> Option<StatusResponse> {
    try_ask(peers, node_id, rpc, request).await.ok()
}

/// Like [`ask`], but returns the reason why there is no answer.
async fn try_ask(
    peers: &Peers,
    node_id: NodeId,
    rpc: &str,
    request: StatusRequest,
) -> Result<StatusResponse, ConnectionError> {
    let call = || async move {
        let peer = peers.peer(node_id, rpc, Lane::Requests)?;
        peer.unary(path::STATUS, request, ANSWER_TIMEOUT).await
    };
    let answer = match call().await {
        // Only a new connection tells whether the node has stopped or rejects this one.
        Err(status) if is_closed(status.message()) => call().await,
        answer => answer,
    };
    let failures = peers.failures();
    match answer {
        Ok(answer) => {
            failures.clear(node_id);
            Ok(answer)
        }
        Err(status) => {
            tracing::debug!(node = node_id, %status, "status request failed");
            Err(failures.record(node_id, status.message(), peers.has_tls()))
        }
    }
}

fn fill_in(
    member: &mut MemberStatus,
    (answer, clock_ahead_ms): Answer,
    committed: LogIndex,
    leader: Option<NodeId>,
) {
    member.role = if leader == Some(member.node_id) {
        Role::Leader
    } else if answer.candidate {
        Role::Candidate
    } else if member.voter {
        Role::Follower
    } else {
        Role::Learner
    };
    member.disk = Disk::from(&answer);
    member.version = answer.version;
    member.last_log_index = answer.last_log_index;
    member.applied = answer.applied;
    member.lag = committed.saturating_sub(answer.applied);
    member.snapshot_index = answer.snapshot_index;
    member.snapshot_transfer = answer.snapshot_transfer;
    member.draining = answer.draining;
    member.certificate_expires_in_s = answer.certificate_expires_in_s;
    member.certificate_refused = answer.certificate_refused;
    member.certificate_refusal = answer.certificate_refusal;
    member.clock_ahead_ms = Some(clock_ahead_ms);
    member.report = answer.report.unwrap_or_default();
}

/// The status as this node's metrics show it, with all members as unreachable.
fn without_answers(metrics: &Metrics, cluster_id: &str) -> Status {
    let membership = metrics.membership_config.membership();
    let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
    let members = membership.nodes().map(|(node_id, member)| MemberStatus {
        node_id: *node_id,
        role: Role::Unreachable,
        voter: voters.contains(node_id),
        voter_wanted: member.voter_wanted,
        rpc: member.rpc.clone(),
        http: member.http.clone(),
        version: member.version.clone(),
        last_log_index: 0,
        applied: 0,
        lag: 0,
        snapshot_index: 0,
        snapshot_transfer: None,
        disk: Disk::UNKNOWN,
        draining: false,
        certificate_expires_in_s: None,
        certificate_refused: false,
        certificate_refusal: None,
        connection_error: None,
        clock_ahead_ms: None,
        report: Report::default(),
    });
    Status {
        cluster_id: cluster_id.to_owned(),
        node_id: metrics.id,
        leader: metrics.current_leader,
        claim: None,
        voter_sets: membership.get_joint_config().clone(),
        term: metrics.current_term,
        committed: committed_index(metrics),
        members: members.collect(),
    }
}

/// The last entry that each member has acknowledged. Empty on a node that does not lead.
fn acknowledged_entries(metrics: &Metrics) -> BTreeMap<NodeId, LogIndex> {
    let replication = metrics.replication.iter().flatten();
    replication
        .filter_map(|(id, log_id)| Some((*id, log_id.as_ref()?.index)))
        .collect()
}
