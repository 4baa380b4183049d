//! Changes of the cluster's membership.
//!
//! - One change runs at a time. Callers on this node take turns, and each change is proposed on the
//!   condition that the membership is still the one it was decided on. If another leader has
//!   changed it meanwhile, the change fails and overwrites nothing.
//! - A change adds or removes at most one voter, so it is one log entry. The leaders of earlier
//!   releases take two, of which the first makes the membership joint.
//! - A node joins as a learner. If the membership says that it should vote, the leader makes it a
//!   voter once it has caught up. A new leader continues with that, and completes a change that its
//!   predecessor left half done.
//! - A change that would leave the cluster without a quorum is refused, with the reason.
//! - Every change is idempotent: repeating one that is already done succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};
use types::ids::{LogIndex, NodeId};

use crate::consensus::{Core, Metrics, read_metrics, replication_lag, wait_for};
use crate::error::{MembershipError, Stopped};
use crate::leadership::own_leadership;
use crate::members::Members;
use crate::network::peers::Peers;
use crate::own_status::OwnStatus;
use crate::rpc::messages::StatusRequest;
use crate::status;
use crate::transfer::LeaderTransfers;
use crate::type_config::{LogId, Member, StoredMembership, TypeConfig};

/// Interval at which the leader looks for unfinished membership changes.
const MAINTENANCE_INTERVAL: Duration = Duration::from_millis(200);
/// Longest time until a change is committed and applied.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time between two questions whether a node has all files.
const FILES_PAUSE: Duration = Duration::from_millis(100);

type Result<T, E = MembershipError> = std::result::Result<T, E>;

/// Changes the membership, on the leader.
pub(crate) struct MembershipChanges {
    members: Members,
    transfers: Arc<LeaderTransfers>,
    peers: Peers,
    own: Arc<OwnStatus>,
}

impl MembershipChanges {
    pub(crate) fn new(own: Arc<OwnStatus>, peers: Peers) -> MembershipChanges {
        let transfers = own.transfers.clone();
        MembershipChanges {
            members: transfers.members().clone(),
            transfers,
            peers,
            own,
        }
    }

    fn core(&self) -> &Core {
        self.members.core()
    }

    /// Adds a learner.
    pub(crate) async fn add_learner(&self, node_id: NodeId, member: Member) -> Result<()> {
        let _turn = self.transfers.take_turn().await;
        let stored = self.members.as_leader()?;
        match stored.membership().get_node(&node_id) {
            Some(known) if *known == member => return Ok(()),
            Some(known) if known.rpc != member.rpc => {
                return Err(MembershipError::Refused(format!(
                    "node {node_id} is already a member, at {}",
                    known.rpc
                )));
            }
            _ => {}
        }
        self.set_node(node_id, member, &stored).await
    }

    /// Replaces the addresses and the build of a member, and whether it should vote.
    pub(crate) async fn set_member(&self, node_id: NodeId, member: Member) -> Result<()> {
        let _turn = self.transfers.take_turn().await;
        let stored = self.members.as_leader()?;
        if *known(&stored, node_id)? == member {
            return Ok(());
        }
        self.set_node(node_id, member, &stored).await
    }

    /// Records the build that a member runs. Its other attributes stay as they are.
    pub(crate) async fn set_build(
        &self,
        node_id: NodeId,
        version: &str,
        apply_version: u32,
    ) -> Result<()> {
        let _turn = self.transfers.take_turn().await;
        let stored = self.members.as_leader()?;
        let known = known(&stored, node_id)?;
        let member = Member {
            version: version.to_owned(),
            apply_version,
            ..known.clone()
        };
        if member == *known {
            return Ok(());
        }
        self.set_node(node_id, member, &stored).await
    }

    /// Makes a learner that has caught up a voter.
    pub(crate) async fn promote(&self, node_id: NodeId) -> Result<()> {
        let _turn = self.transfers.take_turn().await;
        let stored = self.members.as_leader()?;
        if stored.voter_ids().any(|voter| voter == node_id) {
            return Ok(());
        }
        let rpc = &known(&stored, node_id)?.rpc;
        let caught_up = |metrics: &_| Members::is_caught_up(metrics, node_id);
        if !self.members.wait_until(caught_up).await? {
            let lag = read_metrics(self.core(), |metrics| replication_lag(metrics, node_id));
            return Err(match lag {
                LogIndex::MAX => MembershipError::Refused(format!(
                    "node {node_id} has not reported the end of its log yet"
                )),
                lag => MembershipError::Lagging { node_id, lag },
            });
        }
        let answers = |metrics: &_| self.members.answers(metrics, node_id);
        if !self.members.wait_until(answers).await? {
            return Err(no_response(node_id));
        }
        // The learner needs the files that were stored before the last change of the membership.
        // Newer ones are on a majority of the current voters. With one more voter, they still
        // survive the loss of any minority.
        let last_change = stored.log_id().map_or(0, |log_id| log_id.index);
        self.wait_for_files(node_id, rpc, last_change).await?;
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([node_id]));
        self.change(change, &stored).await
    }

    /// Waits until a learner has all files of the state at an entry, for at most a second.
    async fn wait_for_files(&self, node_id: NodeId, rpc: &str, index: LogIndex) -> Result<()> {
        for _ in 0..10 {
            let status = status::ask(&self.peers, node_id, rpc, StatusRequest::default()).await;
            let status = status.ok_or_else(|| no_response(node_id))?;
            if status.files_complete_at.is_none_or(|at| at >= index) {
                return Ok(());
            }
            tokio::time::sleep(FILES_PAUSE).await;
        }
        Err(MembershipError::CopyingFiles(node_id))
    }

    /// Removes a node, and returns its entry of the membership.
    ///
    /// # Errors
    /// [`MembershipError::NotLeader`] with the new leader if the node is this one: it transfers its
    /// leadership first, and the new leader removes it. So the response comes from a node that
    /// stays, and no write is in flight on the node that leaves.
    /// [`MembershipError::FilesAtRisk`] with the `files_at` for the next attempt.
    pub(crate) async fn remove(
        &self,
        node_id: NodeId,
        files_at: Option<LogIndex>,
    ) -> Result<Member> {
        let _turn = self.transfers.take_turn().await;
        let stored = self.members.as_leader()?;
        let Ok(member) = known(&stored, node_id).cloned() else {
            self.wait_committed(&stored).await?;
            return Err(MembershipError::UnknownNode(node_id));
        };
        let nodes = BTreeSet::from([node_id]);
        let voters: BTreeSet<NodeId> = stored.voter_ids().collect();
        if !voters.contains(&node_id) {
            self.change(ChangeMembers::RemoveNodes(nodes), &stored)
                .await?;
            return Ok(member);
        }
        self.check_quorum_without(&voters, node_id).await?;
        if node_id == *self.core().node_id() {
            let successor = self.transfers.successor().await.ok_or_else(|| {
                MembershipError::Refused("no other voter responds, so no node could lead".into())
            })?;
            self.transfers.transfer_in_turn(successor).await?;
            return Err(MembershipError::NotLeader {
                leader: Some(successor),
            });
        }
        // Nobody can copy the files of a lost node, and its removal must stay possible. A node
        // that has responded to an earlier attempt may only be restarting.
        if files_at.is_some() || self.members.is_reachable(node_id) {
            self.check_files_without(&stored, node_id, files_at).await?;
        }
        self.change(ChangeMembers::RemoveVoters(nodes), &stored)
            .await?;
        Ok(member)
    }

    /// Checks that a majority of the other voters has all files. A file is only certain to be on a
    /// majority of the current voters, so two removals in a row could remove all its copies.
    ///
    /// Copying can take hours. This does not wait for it, because it holds up other changes and
    /// transfers of the leadership.
    async fn check_files_without(
        &self,
        stored: &StoredMembership,
        node_id: NodeId,
        files_at: Option<LogIndex>,
    ) -> Result<()> {
        let files_at = match files_at {
            // Another voter may have been removed since the first attempt.
            Some(index) => index.max(stored.log_id().map_or(0, |log_id| log_id.index)),
            None => read_metrics(self.core(), |metrics| metrics.last_log_index.unwrap_or(0)),
        };
        let others: Vec<NodeId> = stored.voter_ids().filter(|id| *id != node_id).collect();
        let minority = others.len().saturating_sub(1) / 2;
        let request = StatusRequest {
            digest_at: None,
            wants_files: true,
        };
        let mut lacking = Vec::new();
        for voter in others {
            let status = match voter == *self.core().node_id() {
                true => Some(self.own.read(request)),
                false => status::ask(&self.peers, voter, &known(stored, voter)?.rpc, request).await,
            };
            if status.is_none_or(|it| it.files_complete_at.is_some_and(|at| at < files_at)) {
                lacking.push(voter);
            }
        }
        if lacking.len() <= minority {
            return Ok(());
        }
        Err(MembershipError::FilesAtRisk {
            node_id,
            lacking,
            files_at,
        })
    }

    /// Waits until a membership that was read from the metrics is committed.
    async fn wait_committed(&self, stored: &StoredMembership) -> Result<()> {
        let wanted = *stored.log_id();
        let committed = wait_for(self.core(), |metrics| {
            let committed = *metrics.committed_membership_config.log_id();
            (committed >= wanted || !metrics.state.is_leader()).then_some(())
        });
        let committed = tokio::time::timeout(CHANGE_TIMEOUT, committed).await;
        committed.map_err(|_| MembershipError::Unknown)??;
        self.members.as_leader().map(drop)
    }

    /// Refuses to remove a voter if too few of the others answer to form a quorum.
    async fn check_quorum_without(&self, voters: &BTreeSet<NodeId>, node_id: NodeId) -> Result<()> {
        let rest: Vec<NodeId> = voters
            .iter()
            .copied()
            .filter(|voter| *voter != node_id)
            .collect();
        if rest.is_empty() {
            let why = format!("node {node_id} is the only voter, so the cluster needs it");
            return Err(MembershipError::Refused(why));
        }
        let (count, quorum) = (rest.len(), rest.len() / 2 + 1);
        let reachable = |metrics: &Metrics| {
            let answering = rest
                .iter()
                .filter(|voter| self.members.answers(metrics, **voter));
            answering.count()
        };
        if self
            .members
            .wait_until(|metrics| reachable(metrics) >= quorum)
            .await?
        {
            return Ok(());
        }
        let reachable = read_metrics(self.core(), reachable);
        Err(MembershipError::Refused(format!(
            "without node {node_id} there are {count} voters; {quorum} of them have to agree on \
             every write, and only {reachable} can be reached"
        )))
    }

    async fn set_node(
        &self,
        node_id: NodeId,
        member: Member,
        decided_on: &StoredMembership,
    ) -> Result<()> {
        let nodes = BTreeMap::from([(node_id, member)]);
        self.change(ChangeMembers::SetNodes(nodes), decided_on)
            .await
    }

    /// Proposes a change of the membership `decided_on`, and waits until the metrics show it.
    ///
    /// # Errors
    /// [`MembershipError::InProgress`] if the membership is no longer `decided_on`, or is still
    /// joint afterwards. [`MembershipError::NotLeader`] if this leader has committed nothing yet.
    async fn change(
        &self,
        change: ChangeMembers<NodeId, Member>,
        decided_on: &StoredMembership,
    ) -> Result<()> {
        // The core refuses a change until the leader has committed an entry of its own.
        let has_committed = |metrics: &Metrics| {
            let committed = metrics.cluster_committed.map(|log_id| log_id.leader_id);
            own_leadership(metrics).is_none_or(|own| Some(own) == committed)
        };
        if !self.members.wait_until(has_committed).await? {
            return Err(MembershipError::NotLeader { leader: None });
        }
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: *decided_on.log_id(),
        };
        tracing::info!(%change, "changing the membership");
        let changing = self.core().change_membership_if(change, false, [unchanged]);
        let changed = tokio::time::timeout(CHANGE_TIMEOUT, changing).await;
        let changed = changed.map_err(|_| MembershipError::Unknown)?;
        let log_id = changed.map_err(MembershipError::from)?.log_id;
        // The caller bases its next step on the metrics.
        let is_joint = wait_for(self.core(), |metrics| {
            let stored = &metrics.membership_config;
            let joint = stored.membership().get_joint_config().len() > 1;
            (*stored.log_id() >= Some(log_id)).then_some(joint)
        });
        if is_joint.await? {
            return Err(MembershipError::InProgress);
        }
        Ok(())
    }

    /// Completes unfinished work while this node leads: joint memberships, promotions, and the
    /// transfer away from a draining node. Returns when the core ends.
    pub(crate) async fn maintain(&self) -> std::result::Result<Infallible, Stopped> {
        let mut interval = tokio::time::interval(MAINTENANCE_INTERVAL);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut copying = None;
        loop {
            interval.tick().await;
            let task = read_metrics(self.core(), |metrics| match metrics.running_state {
                Ok(()) => Ok(self.next_task(metrics, copying)),
                Err(_) => Err(Stopped),
            });
            let Some(task) = task? else {
                continue;
            };
            let result = match task {
                MembershipTask::Promote(node_id) => self.promote(node_id).await,
                MembershipTask::TransferLeadership => self.transfers.transfer_if_possible().await,
                MembershipTask::LeaveJoint(log_id) => self.leave_joint(log_id).await,
            };
            match result {
                Ok(()) => {}
                // This can take long, and is no failure. Try the next learner meanwhile.
                Err(MembershipError::CopyingFiles(node_id)) => {
                    tracing::debug!(node = node_id, "the learner is still copying files");
                    copying = Some(node_id);
                }
                Err(error) => {
                    tracing::warn!(%error, ?task, "membership maintenance failed; retrying");
                }
            }
        }
    }

    /// Returns the next unfinished work. `copying` is the last learner that could not be promoted
    /// because it was copying files. The learners after it are tried first.
    fn next_task(&self, metrics: &Metrics, copying: Option<NodeId>) -> Option<MembershipTask> {
        let stored = &metrics.membership_config;
        let committed = metrics.committed_membership_config.log_id() == stored.log_id();
        if !metrics.state.is_leader() || !committed {
            return None;
        }
        if stored.membership().get_joint_config().len() > 1 {
            return stored.log_id().map(MembershipTask::LeaveJoint);
        }
        let is_ready = |node_id: NodeId| {
            Members::is_caught_up(metrics, node_id) && self.members.answers(metrics, node_id)
        };
        let mut others = stored.voter_ids().filter(|voter| *voter != metrics.id);
        if self.transfers.is_draining() && others.any(is_ready) {
            return Some(MembershipTask::TransferLeadership);
        }
        let should_vote = |node_id: &NodeId| {
            stored
                .membership()
                .get_node(node_id)
                .is_some_and(|member| member.voter_wanted)
        };
        let learners = stored
            .membership()
            .non_write_voter_ids()
            .filter(should_vote);
        // Take the lowest id above `copying`, or the lowest of all if there is none.
        let next = learners
            .filter(|id| is_ready(*id))
            .min_by_key(|id| (Some(*id) <= copying, *id));
        next.map(MembershipTask::Promote)
    }

    /// Completes the change that made the membership of entry `log_id` joint.
    async fn leave_joint(&self, log_id: LogId) -> Result<()> {
        let _turn = self.transfers.take_turn().await;
        let stored = self.members.as_leader()?;
        if *stored.log_id() != Some(log_id) {
            return Ok(());
        }
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new()), &stored)
            .await
    }
}

/// Unfinished work that the leader completes by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MembershipTask {
    /// This node is draining, but still leads.
    TransferLeadership,
    /// A learner that should vote has caught up.
    Promote(NodeId),
    /// The membership of this entry is joint: a change was left half done.
    LeaveJoint(LogId),
}

fn no_response(node_id: NodeId) -> MembershipError {
    let why = format!("node {node_id} does not respond, so it cannot become a voter");
    MembershipError::Refused(why)
}

fn known(stored: &StoredMembership, node_id: NodeId) -> Result<&Member> {
    let node = stored.membership().get_node(&node_id);
    node.ok_or(MembershipError::UnknownNode(node_id))
}

impl From<RaftError<TypeConfig, ClientWriteError<TypeConfig>>> for MembershipError {
    fn from(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> MembershipError {
        let RaftError::APIError(error) = error else {
            return Stopped.into();
        };
        match error {
            ClientWriteError::ForwardToLeader(forward) => MembershipError::NotLeader {
                leader: forward.leader_id,
            },
            ClientWriteError::LogEntryDiscarded(_) => MembershipError::Unknown,
            ClientWriteError::PreconditionFailed(_) => MembershipError::InProgress,
            ClientWriteError::ChangeMembershipError(error) => match error {
                ChangeMembershipError::InProgress(_) => MembershipError::InProgress,
                ChangeMembershipError::UncommittedLeaderLog(_) => {
                    MembershipError::NotLeader { leader: None }
                }
                ChangeMembershipError::LearnerNotFound(error) => {
                    MembershipError::UnknownNode(error.node_id)
                }
                other => MembershipError::Refused(other.to_string()),
            },
        }
    }
}
