//! The state of the other members, as openraft's metrics show it without a request to them: which
//! of them answer the leader, and how far their logs are behind.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant;
use types::ids::{LogIndex, NodeId};

use crate::consensus::{Core, Metrics, read_metrics, replication_lag, wait_for};
use crate::error::{MembershipError, Stopped};
use crate::type_config::{Member, StoredMembership};

/// Maximum number of entries that a node's log may lack for the node to count as caught up. Only a
/// node that has caught up can become a voter or the leader.
pub(crate) const CAUGHT_UP_LAG_MAX: LogIndex = 100;
/// Longest time that [`Members::wait_until`] waits.
const WAIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Reads the members' condition from the metrics of this node's core.
#[derive(Clone)]
pub(crate) struct Members {
    core: Core,
    /// A voter that has not answered the leader for this long counts as unreachable.
    silence_max: Duration,
}

impl Members {
    pub(crate) fn new(core: Core, silence_max: Duration) -> Members {
        Members { core, silence_max }
    }

    pub(crate) fn core(&self) -> &Core {
        &self.core
    }

    /// The current membership.
    ///
    /// # Errors
    /// [`MembershipError::NotLeader`] on a node that does not lead.
    pub(crate) fn as_leader(&self) -> Result<StoredMembership, MembershipError> {
        read_metrics(&self.core, |metrics| {
            if !metrics.state.is_leader() {
                return Err(MembershipError::NotLeader {
                    leader: metrics.current_leader,
                });
            }
            Ok(StoredMembership::clone(&metrics.membership_config))
        })
    }

    /// The member with this id, as the current membership describes it.
    pub(crate) fn get(&self, node_id: NodeId) -> Option<Member> {
        read_metrics(&self.core, |metrics| {
            let membership = metrics.membership_config.membership();
            membership.get_node(&node_id).cloned()
        })
    }

    /// The member with this id in the last membership that is known to be committed.
    pub(crate) fn get_committed(&self, node_id: NodeId) -> Option<Member> {
        read_metrics(&self.core, |metrics| {
            let membership = metrics.committed_membership_config.membership();
            membership.get_node(&node_id).cloned()
        })
    }

    /// The id of the member with this RPC address.
    pub(crate) fn at_address(&self, rpc: &str) -> Option<NodeId> {
        let members = self.all().into_iter();
        members
            .filter(|(_, member)| member.rpc == rpc)
            .map(|(node_id, _)| node_id)
            .next()
    }

    /// The sets of voters. A quorum is a majority of each set. There are two sets while the voters
    /// change, and otherwise one.
    pub(crate) fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        read_metrics(&self.core, |metrics| {
            let membership = metrics.membership_config.membership();
            membership.get_joint_config().clone()
        })
    }

    /// All members, voters and learners, ordered by id.
    pub(crate) fn all(&self) -> Vec<(NodeId, Member)> {
        read_metrics(&self.core, |metrics| {
            let nodes = metrics.membership_config.membership().nodes();
            nodes.map(|(id, member)| (*id, member.clone())).collect()
        })
    }

    /// Returns true if the node has answered this leader recently. Always true for this node.
    pub(crate) fn answers(&self, metrics: &Metrics, node_id: NodeId) -> bool {
        let heartbeats = metrics.heartbeat.as_ref();
        let last = heartbeats.and_then(|nodes| *nodes.get(&node_id)?);
        node_id == metrics.id || last.is_some_and(|at| at.elapsed() <= self.silence_max)
    }

    /// Returns true if the node has answered this leader recently.
    pub(crate) fn is_reachable(&self, node_id: NodeId) -> bool {
        read_metrics(&self.core, |metrics| self.answers(metrics, node_id))
    }

    /// Returns true if this node leads and a quorum has answered it recently.
    pub(crate) fn has_quorum(&self) -> bool {
        read_metrics(&self.core, |metrics| {
            let has_majority = |voters: &BTreeSet<NodeId>| {
                let answering = voters.iter().filter(|id| self.answers(metrics, **id));
                answering.count() > voters.len() / 2
            };
            let voter_sets = metrics.membership_config.membership().get_joint_config();
            metrics.state.is_leader() && voter_sets.iter().all(has_majority)
        })
    }

    /// Returns true if the node's log is at most [`CAUGHT_UP_LAG_MAX`] entries behind.
    pub(crate) fn is_caught_up(metrics: &Metrics, node_id: NodeId) -> bool {
        replication_lag(metrics, node_id) <= CAUGHT_UP_LAG_MAX
    }

    /// Waits until `condition` holds, for at most a second, and returns whether it does. A new
    /// leader needs some time until it knows which members answer.
    pub(crate) async fn wait_until(
        &self,
        condition: impl Fn(&Metrics) -> bool,
    ) -> Result<bool, Stopped> {
        let wait = wait_for(&self.core, |metrics| condition(metrics).then_some(()));
        match tokio::time::timeout(WAIT_TIMEOUT, wait).await {
            Ok(held) => held.map(|()| true),
            Err(_elapsed) => Ok(false),
        }
    }
}
