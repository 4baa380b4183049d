//! Decides whether a read index is valid. No clock is involved, so neither paused processes nor
//! wrong clocks can make a read outdated.
//!
//! A node that needs a read index asks the leader and other voters, once the read has begun. Each
//! returns its vote, and the leader also a read index. The index is valid if a quorum, which may
//! include the reading node, has not voted for a later leader. The reasons are:
//!
//! - A later leader would have needed one of these votes, and a node stores its vote before it
//!   grants it. So no later leader existed when the read began.
//! - The index covers every entry whose effects a client can have seen. These are the entries that
//!   the leader has applied, and those that it has reported as committed, because other nodes apply
//!   no others. Entries of earlier leaders come before the leader's first entry. Until it has
//!   applied that one, the index is the end of its log. This is also the case after a restart,
//!   because a restarted node leads only if it is elected again.
//!
//! The leader's metrics name the voters. They can lag behind its core by one change of the voters,
//! because `membership.rs` bases each change on the metrics. That does no harm, because the quorums
//! before and after a change always overlap.

use std::collections::BTreeMap;
use std::sync::Arc;

use types::ids::{LogIndex, NodeId};
use types::planted::{self, Bug};

use crate::consensus::{Core, Metrics, read_metrics};
use crate::leadership::{last_applied_leader, own_leadership};
use crate::log_store::LogHandle;
use crate::network::peers::Peers;
use crate::rpc::messages::{ConfirmResponse, VoteRecord, VoterSet};
use crate::state_machine::StateStore;
use crate::type_config::{LeaderId, Vote};

/// This node's vote and, if it leads, its read index.
pub(crate) struct OwnVote {
    pub node_id: NodeId,
    pub core: Core,
    pub peers: Peers,
    store: Arc<StateStore>,
    log: LogHandle,
}

impl OwnVote {
    pub(crate) fn new(
        node_id: NodeId,
        core: &Core,
        store: &Arc<StateStore>,
        log: &LogHandle,
        peers: &Peers,
    ) -> OwnVote {
        OwnVote {
            node_id,
            core: core.clone(),
            peers: peers.clone(),
            store: Arc::clone(store),
            log: log.clone(),
        }
    }

    /// Returns this node's response to a node that needs a read index, which may be this node
    /// itself. Does not wait for the core.
    pub(crate) fn answer(&self) -> ConfirmResponse {
        let (vote, read_index, voter_sets) = self.read(voter_sets);
        ConfirmResponse {
            vote: vote.as_ref().map(VoteRecord::from),
            read_index,
            voter_sets,
        }
    }

    /// Returns the read index if this node leads, and its own vote is a quorum.
    pub(crate) fn index_of_only_voter(&self) -> Option<LogIndex> {
        let (_, read_index, is_only_voter) = self.read(|metrics| {
            let sets = metrics.membership_config.membership().get_joint_config();
            !sets.is_empty() && sets.iter().all(|ids| ids.iter().eq([&self.node_id]))
        });
        (is_only_voter && read_index > 0).then_some(read_index)
    }

    /// Returns the vote, the read index or 0, and what `voters` finds in the same metrics.
    fn read<T>(&self, voters: impl FnOnce(&Metrics) -> T) -> (Option<Vote>, LogIndex, T) {
        let (leader, inherited, voters) = read_metrics(&self.core, |metrics| {
            let leader = own_leadership(metrics);
            let is_new = leader != last_applied_leader(metrics);
            let inherited = metrics.last_log_index.filter(|_| is_new);
            (leader, inherited.unwrap_or(0), voters(metrics))
        });
        let vote = self.log.vote();
        // The metrics may still show this node as the leader after it has voted for another one.
        let leads = leader.is_some() && leader == vote.map(|vote| vote.leader_id);
        let applied = self.store.applied().index();
        let visible = applied.max(self.peers.reported_committed());
        let read_index = match leads {
            true => visible.max(inherited),
            false => 0,
        };
        (vote, read_index, voters)
    }
}

fn voter_sets(metrics: &Metrics) -> Vec<VoterSet> {
    let membership = metrics.membership_config.membership();
    let sets = membership.get_joint_config().iter();
    sets.map(|ids| VoterSet {
        ids: ids.iter().copied().collect(),
    })
    .collect()
}

/// The nodes that were asked for one read index, and their answers.
#[derive(Default)]
pub(crate) struct Tally {
    nodes: BTreeMap<NodeId, Reply>,
    /// The latest leader that has answered, with its answer.
    leader: Option<(LeaderId, ConfirmResponse)>,
}

enum Reply {
    Awaited,
    Failed,
    /// The leader that the node has voted for, if any.
    Voted(Option<LeaderId>),
}

impl Tally {
    /// Records that a node is asked.
    pub(crate) fn ask(&mut self, node_id: NodeId) {
        self.nodes.insert(node_id, Reply::Awaited);
    }

    /// Records that a node could not be asked.
    pub(crate) fn fail(&mut self, node_id: NodeId) {
        self.nodes.insert(node_id, Reply::Failed);
    }

    /// Records the answer of a node.
    pub(crate) fn count(&mut self, node_id: NodeId, answer: ConfirmResponse) {
        let vote = answer.vote.map(|vote| Vote::from(vote).leader_id);
        self.nodes.insert(node_id, Reply::Voted(vote));
        let latest = self.leader.as_ref().map(|(leader, _)| *leader);
        if let Some(leader) = vote.filter(|_| answer.read_index > 0 && vote > latest) {
            self.leader = Some((leader, answer));
        }
    }

    /// Returns true if the node was asked, whether or not it has answered.
    pub(crate) fn includes(&self, node_id: NodeId) -> bool {
        self.nodes.contains_key(&node_id)
    }

    /// Forgets the nodes that could not be asked, so that they are asked again.
    pub(crate) fn forget_failed(&mut self) {
        self.nodes
            .retain(|_, reply| !matches!(reply, Reply::Failed));
    }

    /// Returns true if an answer is still missing.
    pub(crate) fn is_waiting(&self) -> bool {
        let mut replies = self.nodes.values();
        replies.any(|reply| matches!(reply, Reply::Awaited))
    }

    /// Returns true if the nodes that were asked can still confirm the leader. Nodes that have
    /// voted for a later leader cannot, so others have to be asked instead.
    pub(crate) fn may_suffice(&self, voter_sets: &[VoterSet]) -> bool {
        let latest = self.leader.as_ref().map(|(leader, _)| *leader);
        is_quorum(voter_sets, |node_id| match self.nodes.get(node_id) {
            Some(Reply::Awaited) => true,
            Some(Reply::Voted(vote)) => latest.is_none() || *vote <= latest,
            Some(Reply::Failed) | None => false,
        })
    }

    /// The leader's read index, once a quorum has confirmed it.
    pub(crate) fn read_index(&self) -> Option<LogIndex> {
        let (leader, answer) = self.leader.as_ref()?;
        let confirmed = is_quorum(&answer.voter_sets, |node_id| {
            let reply = self.nodes.get(node_id);
            matches!(reply, Some(Reply::Voted(vote)) if *vote <= Some(*leader))
        });
        // The planted bug skips the quorum, so reads can miss writes that a newer leader has
        // acknowledged.
        (confirmed || planted::has(Bug::ReadWithoutQuorum)).then_some(answer.read_index)
    }
}

/// Returns true if `counts` is true for a majority of each set.
fn is_quorum(voter_sets: &[VoterSet], counts: impl Fn(&NodeId) -> bool) -> bool {
    let is_majority = |set: &VoterSet| {
        let counted = set.ids.iter().filter(|node_id| counts(node_id)).count();
        counted > set.ids.len() / 2
    };
    !voter_sets.is_empty() && voter_sets.iter().all(is_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The vote for a node in a term. Not committed, because a vote for a candidate counts too.
    fn vote(term: u64, node_id: NodeId) -> Option<VoteRecord> {
        Some(VoteRecord {
            term,
            node_id,
            committed: false,
        })
    }

    fn follower(vote: Option<VoteRecord>) -> ConfirmResponse {
        ConfirmResponse {
            vote,
            ..ConfirmResponse::default()
        }
    }

    fn leader(vote: Option<VoteRecord>, read_index: u64, voters: &[&[NodeId]]) -> ConfirmResponse {
        let sets = voters.iter().map(|ids| VoterSet { ids: ids.to_vec() });
        ConfirmResponse {
            vote,
            read_index,
            voter_sets: sets.collect(),
        }
    }

    #[test]
    fn a_read_index_needs_the_leader_and_a_quorum() {
        let mut tally = Tally::default();
        tally.count(2, follower(vote(4, 1)));
        tally.count(3, follower(vote(4, 1)));
        assert_eq!(tally.read_index(), None);
        tally.count(1, leader(vote(4, 1), 7, &[&[1, 2, 3]]));
        assert_eq!(tally.read_index(), Some(7));

        let mut tally = Tally::default();
        tally.count(1, leader(vote(4, 1), 7, &[&[1, 2, 3]]));
        tally.ask(2);
        // The fourth node is a learner.
        tally.count(4, follower(vote(4, 1)));
        assert_eq!(tally.read_index(), None);
        tally.fail(2);
        assert_eq!(tally.read_index(), None);
        // The third node has not heard of the leader yet.
        tally.count(3, follower(None));
        assert_eq!(tally.read_index(), Some(7));
    }

    #[test]
    fn votes_for_a_later_leader_do_not_confirm() {
        let mut tally = Tally::default();
        tally.count(1, leader(vote(4, 1), 7, &[&[1, 2, 3]]));
        tally.count(2, follower(vote(5, 3)));
        assert_eq!(tally.read_index(), None);
        // A term can have several leaders, with increasing ids.
        tally.count(2, follower(vote(4, 2)));
        assert_eq!(tally.read_index(), None);
        tally.count(3, leader(vote(5, 3), 9, &[&[1, 2, 3]]));
        assert_eq!(tally.read_index(), Some(9));
    }

    #[test]
    fn a_voter_that_cannot_confirm_the_leader_is_replaced() {
        let sets: &[&[NodeId]] = &[&[1, 2, 3]];
        let mut tally = Tally::default();
        // The second node wanted to lead, and the leader cannot reach it.
        tally.count(2, follower(vote(5, 2)));
        tally.count(1, leader(vote(4, 1), 7, sets));
        let voter_sets = leader(None, 0, sets).voter_sets;
        assert!(!tally.may_suffice(&voter_sets));
        tally.ask(3);
        assert!(tally.may_suffice(&voter_sets));
        tally.count(3, follower(vote(4, 1)));
        assert_eq!(tally.read_index(), Some(7));
    }

    #[test]
    fn while_the_voters_change_both_sets_must_confirm() {
        let mut tally = Tally::default();
        let sets: &[&[NodeId]] = &[&[1, 2, 3], &[1, 4, 5]];
        tally.count(1, leader(vote(4, 1), 7, sets));
        tally.count(2, follower(vote(4, 1)));
        assert_eq!(tally.read_index(), None);
        tally.count(4, follower(vote(4, 1)));
        assert_eq!(tally.read_index(), Some(7));
    }

    #[test]
    fn nodes_that_failed_are_replaced_and_can_be_asked_again() {
        let sets = leader(None, 0, &[&[1, 2, 3]]).voter_sets;
        let mut tally = Tally::default();
        tally.count(1, follower(vote(4, 1)));
        assert!(!tally.may_suffice(&sets) && !tally.is_waiting());
        tally.ask(2);
        assert!(tally.may_suffice(&sets) && tally.is_waiting());
        tally.fail(2);
        assert!(!tally.may_suffice(&sets) && !tally.is_waiting());
        assert!(tally.includes(2));
        tally.forget_failed();
        assert!(!tally.includes(2) && tally.includes(1));
    }
}
