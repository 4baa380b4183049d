//! The members of the cluster and the operations that change them.

pub mod findings;
mod progress;
pub mod quorum;
mod readable;
pub mod readiness;
mod report;

use std::sync::Arc;
use std::time::{Duration, Instant};

use api::cluster as body;
use api::cluster::{ClusterStatus, Diagnosis};
use api::paths;
use raft::{MembershipError, Raft};
use sql::{Catalog, Planner};
use types::cell::timestamp_text;
use types::ids::NodeId;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use self::findings::findings;
pub use self::progress::has_advanced;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::handler::{
    CallContext, ClientRequest, Handler, HandlerResult, Json, NoBody, Request,
};
use crate::requests::operation::{Access, BodyFrom, Operation, Retry, Route, ServedBy};
use crate::state::consensus::{Consensus, stopping, too_late};

const ADMIN: Access = Access::Role(Role::Dba, "administer the cluster");
/// Time between two attempts to remove a voter whose files the others are copying.
const REMOVAL_PAUSE: Duration = Duration::from_millis(100);

/// Serves the operations under `/v1/api/cluster`.
pub struct ClusterService {
    consensus: Consensus,
    catalog: Catalog,
    planner: Arc<Planner>,
}

/// Returns the members, the leader and the term.
pub struct ReportStatus;

impl Handler for ReportStatus {
    const OPERATION: &'static Operation = &Operation {
        number: 15,
        name: "cluster_status",
        summary: "Get the members, the leader and the term",
        routes: &[Route::get(paths::CLUSTER)],
        access: Access::Role(Role::User, "see the cluster"),
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = ClusterService;
    type Request = NoBody;
    type Reply = ClusterStatus;

    async fn run(
        service: &ClusterService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<ClusterStatus> {
        Ok(service.status(context.account()?.role).await?)
    }
}

/// Returns the health of the members, in the format that load balancers and KalamDB's tools read.
pub struct ClusterHealth;

impl Handler for ClusterHealth {
    const OPERATION: &'static Operation = &Operation {
        number: 16,
        name: "cluster_health",
        summary: "Get the health of the cluster, in the form that KalamDB's tools read",
        routes: &[Route::get(paths::CLUSTER_HEALTH)],
        access: Access::Anyone,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = ClusterService;
    type Request = NoBody;
    type Reply = body::ClusterHealth;

    async fn run(
        service: &ClusterService,
        _: NoBody,
        _: CallContext<'_>,
    ) -> HandlerResult<body::ClusterHealth> {
        let raft = service.raft();
        let status = raft.status().await;
        let leader = quorum::of_node(&status).leader_id;
        let is_leader = leader == Some(status.node_id);
        let all_there = status.members.iter().all(|m| m.connection_error.is_none());
        let health = match (leader, all_there) {
            (None, _) => "unhealthy",
            (Some(_), false) => "degraded",
            (Some(_), true) => "healthy",
        };
        let nodes = status.members.iter().map(|m| body::ClusterHealthNode {
            node_id: m.node_id,
            role: m.role.as_str().into(),
            status: if m.role == raft::Role::Unreachable {
                "unreachable"
            } else {
                "active"
            }
            .into(),
            api_addr: m.http.clone(),
            is_self: m.node_id == status.node_id,
            is_leader: Some(m.node_id) == leader,
            replication_lag: (m.role != raft::Role::Unreachable).then_some(m.lag),
            catchup_progress_pct: None,
        });
        let body = body::ClusterHealth {
            status: health.into(),
            version: env!("CARGO_PKG_VERSION").into(),
            is_cluster_mode: true,
            cluster_id: status.cluster_id.clone(),
            node_id: status.node_id,
            is_leader,
            total_groups: 1,
            groups_leading: u32::from(is_leader),
            current_term: status.term,
            last_applied: raft.applied(),
            millis_since_quorum_ack: None,
            nodes: nodes.collect(),
        };
        Ok(Reply::json(&body, raft.applied())?)
    }
}

/// Returns the findings of `duet cluster doctor`, and the last backup.
pub struct Doctor;

impl Handler for Doctor {
    const OPERATION: &'static Operation = &Operation {
        number: 53,
        name: "doctor",
        summary: "Get the problems of the cluster, and its last backup",
        routes: &[Route::get(paths::CLUSTER_DOCTOR)],
        access: ADMIN,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = ClusterService;
    type Request = NoBody;
    type Reply = Diagnosis;

    async fn run(
        service: &ClusterService,
        _: NoBody,
        _: CallContext<'_>,
    ) -> HandlerResult<Diagnosis> {
        let findings = findings(&service.report(Role::Dba).await?, &[]);
        let view = service.consensus.local_view();
        let last = service
            .consensus
            .checked(crate::state::backup::last(&*view.state))?;
        let last_backup = last.map(|record| body::LastBackup {
            finished_at: timestamp_text(record.finished_at),
            log_index: record.log_index,
            bytes: record.bytes,
        });
        let unfilled = service.planner.unfilled_indexes(&view.state);
        let readable = readable::tables(&*view.state, &service.catalog);
        let body = Diagnosis {
            findings,
            last_backup,
            provider_tables: service.consensus.stored(readable)?,
            unfilled_indexes: service.consensus.planned(unfilled)?,
        };
        Ok(Reply::json(&body, view.index)?)
    }
}

/// Adds a member, or updates the address of an existing one.
pub struct AddMember;

impl Handler for AddMember {
    const OPERATION: &'static Operation = &Operation {
        number: 17,
        name: "add_member",
        summary: "Add a member, or change the address of one",
        routes: &[Route::post(paths::CLUSTER_MEMBERS)],
        access: ADMIN,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = ClusterService;
    type Request = Json<body::AddMemberRequest>;
    type Reply = ClusterStatus;

    async fn run(
        service: &ClusterService,
        Json(request): Json<body::AddMemberRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ClusterStatus> {
        if request.node_id == Some(0) {
            return Err(input("node_id must be 1 or higher").into());
        }
        let wish = raft::AddMember {
            node_id: request.node_id,
            rpc: request.rpc,
            http: request.http,
            voter: request.voter,
        };
        let raft = service.raft().clone();
        let step = async move { raft.add_member(wish).await.map(drop) };
        service.step(context.call, step).await
    }
}

/// Promotes a learner to a voter.
pub struct Promote;

impl Handler for Promote {
    const OPERATION: &'static Operation = &Operation {
        number: 18,
        name: "promote",
        summary: "Promote a learner to a voter",
        routes: &[Route::post(paths::CLUSTER_PROMOTE).body_from(BodyFrom::Path)],
        access: ADMIN,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = ClusterService;
    type Request = MemberInPath;
    type Reply = ClusterStatus;

    async fn run(
        service: &ClusterService,
        MemberInPath(node_id): MemberInPath,
        context: CallContext<'_>,
    ) -> HandlerResult<ClusterStatus> {
        let raft = service.raft().clone();
        let step = async move { raft.promote(node_id).await };
        service.step(context.call, step).await
    }
}

/// Removes a member.
pub struct RemoveMember;

impl Handler for RemoveMember {
    const OPERATION: &'static Operation = &Operation {
        number: 19,
        name: "remove_member",
        summary: "Remove a member",
        routes: &[Route::delete(paths::CLUSTER_MEMBER).body_from(BodyFrom::Path)],
        access: ADMIN,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = ClusterService;
    type Request = MemberInPath;
    type Reply = ClusterStatus;

    async fn run(
        service: &ClusterService,
        MemberInPath(node_id): MemberInPath,
        context: CallContext<'_>,
    ) -> HandlerResult<ClusterStatus> {
        service.remove(context.call, node_id).await
    }
}

/// Transfers leadership to another member.
pub struct TransferLeader;

impl Handler for TransferLeader {
    const OPERATION: &'static Operation = &Operation {
        number: 20,
        name: "transfer_leader",
        summary: "Transfer leadership to another member",
        routes: &[Route::post(paths::CLUSTER_LEADER)],
        access: ADMIN,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = ClusterService;
    type Request = Json<body::TransferLeaderRequest>;
    type Reply = ClusterStatus;

    async fn run(
        service: &ClusterService,
        Json(request): Json<body::TransferLeaderRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ClusterStatus> {
        let raft = service.raft().clone();
        let step = async move { raft.transfer_leader(request.node_id).await };
        service.step(context.call, step).await
    }
}

/// Drains a node: it gives up leadership and is not ready until it is restarted.
pub struct Drain;

impl Handler for Drain {
    const OPERATION: &'static Operation = &Operation {
        number: 32,
        name: "drain",
        summary: "Drain a node until it is restarted",
        routes: &[Route::post(paths::CLUSTER_DRAIN)],
        access: ADMIN,
        served_by: ServedBy::ThisNode,
        retry: Retry::Always,
    };
    type Service = ClusterService;
    type Request = Json<body::DrainRequest>;
    type Reply = ClusterStatus;

    async fn run(
        service: &ClusterService,
        Json(request): Json<body::DrainRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ClusterStatus> {
        let raft = service.raft().clone();
        match request.node_id.filter(|id| *id != raft.node_id()) {
            // Only a node itself can drain it, so forward the call to that node.
            Some(other) => Ok(context.calls.serve_at(other, context.call).await?.cast()),
            None => {
                let step = async move { raft.drain().await };
                service.step(context.call, step).await
            }
        }
    }
}

/// Takes a snapshot on the node that was asked.
pub struct Snapshot;

impl Handler for Snapshot {
    const OPERATION: &'static Operation = &Operation {
        number: 21,
        name: "snapshot",
        summary: "Take a snapshot on this node",
        routes: &[Route::post(paths::CLUSTER_SNAPSHOT)],
        access: ADMIN,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = ClusterService;
    type Request = NoBody;
    type Reply = body::SnapshotResponse;

    async fn run(
        service: &ClusterService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<body::SnapshotResponse> {
        let raft = service.raft();
        if raft.disk().full && !raft.snapshot_frees_log() {
            let message =
                "this node's disk is nearly full, and a snapshot would not free any space";
            return Err(CallFailure::new(ErrorCode::DiskFull, message));
        }
        let (deadline, mut steps) = (&context.call.deadline, raft.snapshot_steps());
        let mut taking = std::pin::pin!(raft.take_snapshot());
        let snapshot_index = loop {
            if let Some(taken) = deadline.wait_for(&mut taking).await {
                break taken.map_err(|_| stopping())?;
            }
            let before = std::mem::replace(&mut steps, raft.snapshot_steps());
            if steps != before {
                deadline.note_progress();
            }
            if Instant::now() >= deadline.at() {
                let error = too_late("timed out while the snapshot was being taken");
                return Err(error.maybe_applied().into());
            }
        };
        let body = body::SnapshotResponse {
            node_id: raft.node_id(),
            snapshot_index,
        };
        Ok(Reply::json(&body, raft.applied())?)
    }
}

/// The node id in a path.
pub struct MemberInPath(NodeId);

impl ClientRequest for MemberInPath {}

impl Request for MemberInPath {
    fn read(call: &Call) -> Result<MemberInPath> {
        let text = std::str::from_utf8(&call.body).unwrap_or_default();
        text.parse()
            .map(MemberInPath)
            .map_err(|_| input("the node id in the path must be a whole number"))
    }
}

impl ClusterService {
    /// Creates a service that uses this node's raft.
    pub fn new(consensus: Consensus, catalog: Catalog, planner: Arc<Planner>) -> ClusterService {
        ClusterService {
            consensus,
            catalog,
            planner,
        }
    }

    fn raft(&self) -> &Raft {
        self.consensus.raft()
    }

    async fn status(&self, role: Role) -> Result<Reply<ClusterStatus>> {
        Reply::json(&self.report(role).await?, self.raft().applied())
    }

    /// Returns the cluster's status as far as a user with this role may see it.
    async fn report(&self, role: Role) -> Result<ClusterStatus> {
        let status = self.raft().status().await;
        let archive = crate::state::backup::archive(&*self.consensus.local_view().state);
        let archive = self
            .consensus
            .checked(archive)?
            .filter(|_| role >= Role::Dba);
        let now = self.raft().now().wall_time;
        let age_s = |at: i64| u64::try_from(now.saturating_sub(at) / 1_000_000).unwrap_or(0);
        let archived_seconds_ago = archive.map(|record| age_s(record.finished_at));
        Ok(report::of(&status, role, archived_seconds_ago))
    }

    /// Makes a membership change, and returns the status afterwards.
    async fn step(
        &self,
        call: &Call,
        step: impl Future<Output = Result<(), MembershipError>> + Send + 'static,
    ) -> HandlerResult<ClusterStatus> {
        attempt(call, step).await?.map_err(refusal)?;
        Ok(self.status(Role::Dba).await?)
    }

    /// Removes a member when the other voters have its files. Their copying counts as progress.
    /// Nothing is removed if the caller leaves meanwhile.
    async fn remove(&self, call: &Call, node_id: NodeId) -> HandlerResult<ClusterStatus> {
        let (mut needed, mut before) = (None, Vec::<body::Member>::new());
        loop {
            let (raft, began) = (self.raft().clone(), Instant::now());
            let step = async move { raft.retry_removal(node_id, needed).await };
            let Err(error) = attempt(call, step).await? else {
                return Ok(self.status(Role::Dba).await?);
            };
            let MembershipError::FilesAtRisk {
                lacking, files_at, ..
            } = &error
            else {
                return Err(refusal(error));
            };
            needed = Some(*files_at);
            tokio::time::sleep(REMOVAL_PAUSE).await;
            let mut members = self.report(Role::Dba).await?.members;
            members.retain(|member| lacking.contains(&member.node_id));
            let mut pairs = before.iter().zip(&members);
            if pairs.any(|(old, new)| old.node_id != new.node_id || has_advanced(old, new)) {
                call.deadline.note_progress();
            }
            before = members;
            // A timeout during the next attempt would leave the outcome unknown.
            if Instant::now() + began.elapsed() >= call.deadline.at() {
                return Err(refusal(error));
            }
        }
    }
}

/// Runs a membership change and waits for it until the call's deadline. A change that has started
/// is completed even if the caller leaves.
async fn attempt<T: Send + 'static>(
    call: &Call,
    step: impl Future<Output = T> + Send + 'static,
) -> Result<T> {
    let error = match call.deadline.wait_for(tokio::spawn(step)).await {
        Some(Ok(taken)) => return Ok(taken),
        Some(Err(_)) => stopping(),
        None => too_late("timed out; the membership change may still complete"),
    };
    Err(error.maybe_applied())
}

/// Returns the health of a node that has not joined a cluster or not opened its state yet.
pub fn health_before_start() -> Result<Reply<body::ClusterHealth>> {
    let body = body::ClusterHealth {
        status: "unhealthy".into(),
        version: env!("CARGO_PKG_VERSION").into(),
        is_cluster_mode: true,
        cluster_id: String::new(),
        node_id: 0,
        is_leader: false,
        total_groups: 1,
        groups_leading: 0,
        current_term: 0,
        last_applied: 0,
        millis_since_quorum_ack: None,
        nodes: Vec::new(),
    };
    Reply::json(&body, 0)
}

fn input(message: &str) -> Error {
    Error::new(ErrorCode::InvalidInput, message)
}

fn refusal(error: MembershipError) -> CallFailure {
    let message = error.to_string();
    match error {
        MembershipError::NotLeader { .. } => CallFailure::NotLeader,
        MembershipError::UnknownNode(_) => CallFailure::new(ErrorCode::NotFound, message),
        MembershipError::NumberTaken(_)
        | MembershipError::Refused(_)
        | MembershipError::InProgress
        | MembershipError::FilesAtRisk { .. }
        | MembershipError::Lagging { .. }
        | MembershipError::CopyingFiles(_) => CallFailure::new(ErrorCode::Conflict, message),
        // The next leader knows whether the change was made, so it can serve the call again.
        MembershipError::Unknown => {
            CallFailure::Lost(Error::new(ErrorCode::ClusterUnavailable, message).maybe_applied())
        }
        MembershipError::Overloaded => CallFailure::new(ErrorCode::Overloaded, message),
        MembershipError::Stopped(_) => stopping().into(),
    }
}
