//! Judges whether the cluster has a leader with a quorum. The health route, the status, the doctor
//! and the console all show this judgement.

use std::collections::BTreeSet;

use api::cluster::{ClusterStatus, Quorum};
use raft::{LeaderClaim, Role};
use types::ids::NodeId;

/// Returns the quorum in the status that this node has collected.
pub fn of_node(status: &raft::Status) -> Quorum {
    let responding = |from_index| {
        let members = status.members.iter();
        let members = members.filter(|it| it.role != Role::Unreachable);
        let members = members.filter(|it| it.last_log_index >= from_index);
        members
            .map(|member| member.node_id)
            .collect::<BTreeSet<_>>()
    };
    let claim = status.claim.map(|claim| match claim.has_quorum {
        // A leader notices lost voters only after two seconds, but this node has just asked them.
        Some(true) if claim.node_id == status.node_id => unconfirmed(claim.node_id),
        _ => claim,
    });
    let quorum = judge(&status.voter_sets, &responding(0), claim);
    let purged = status.claim.map_or(0, |claim| claim.purged);
    without_snapshots(quorum, &status.voter_sets, &responding(purged))
}

/// Takes the leader from a quorum that is reached only with voters that need a snapshot. `able` are
/// the responding members that need none.
fn without_snapshots(
    mut quorum: Quorum,
    voter_sets: &[BTreeSet<NodeId>],
    able: &BTreeSet<NodeId>,
) -> Quorum {
    if quorum.spare().is_some() && !judge(voter_sets, able, None).reached {
        (quorum.leader_id, quorum.awaits_snapshot) = (None, true);
    }
    quorum
}

/// Returns the quorum in a response. For a server of an earlier release, which does not send it,
/// it is judged from the members.
pub fn of_report(report: &ClusterStatus) -> Quorum {
    report.quorum.unwrap_or_else(|| {
        let members = || report.members.iter();
        let voters = members().filter(|it| it.voter).map(|it| it.node_id);
        let responding = members().filter(|it| it.responds()).map(|it| it.node_id);
        let responding: BTreeSet<NodeId> = responding.collect();
        let leader = report.leader_id.filter(|id| responding.contains(id));
        judge(&[voters.collect()], &responding, leader.map(unconfirmed))
    })
}

fn unconfirmed(node_id: NodeId) -> LeaderClaim {
    LeaderClaim {
        node_id,
        has_quorum: None,
        purged: 0,
    }
}

/// A quorum is a majority of each set of voters. A leader that says whether it has one decides,
/// because it may reach other voters than this node does. Otherwise the responses decide.
fn judge(
    voter_sets: &[BTreeSet<NodeId>],
    responding: &BTreeSet<NodeId>,
    claim: Option<LeaderClaim>,
) -> Quorum {
    let count = |voters: &BTreeSet<NodeId>| Quorum {
        voters: voters.len(),
        responding: voters.intersection(responding).count(),
        needed: voters.len() / 2 + 1,
        ..Quorum::default()
    };
    let weakest = voter_sets.iter().map(count).min_by_key(Quorum::spare);
    let mut quorum = weakest.unwrap_or_else(|| count(&BTreeSet::new()));
    let enough_respond = quorum.spare().is_some();
    let leader = claim.filter(|claim| claim.has_quorum.unwrap_or(enough_respond));
    quorum.leader_id = leader.map(|claim| claim.node_id);
    quorum.reached = enough_respond || leader.is_some();
    quorum.changing = voter_sets.len() > 1;
    quorum
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether there is a quorum, and its leader, if node 1 says that it leads.
    fn judged(
        voter_sets: &[&[NodeId]],
        responding: &[NodeId],
        has_quorum: Option<bool>,
    ) -> (bool, Option<NodeId>) {
        let set = |nodes: &[NodeId]| nodes.iter().copied().collect::<BTreeSet<_>>();
        let voter_sets: Vec<_> = voter_sets.iter().copied().map(set).collect();
        let claim = responding.contains(&1).then_some(LeaderClaim {
            node_id: 1,
            has_quorum,
            purged: 0,
        });
        let quorum = judge(&voter_sets, &set(responding), claim);
        (quorum.reached, quorum.leader_id)
    }

    #[test]
    fn learners_do_not_count_and_a_silent_leader_does_not_lead() {
        assert_eq!(judged(&[&[1, 2, 3]], &[1, 2], None), (true, Some(1)));
        assert_eq!(judged(&[&[1, 2, 3]], &[1, 4, 5], None), (false, None));
        assert_eq!(judged(&[&[1, 2, 3]], &[2, 3], None), (true, None));
        assert_eq!(judged(&[], &[], None), (false, None));
    }

    #[test]
    fn a_joint_membership_needs_a_majority_of_both_sets() {
        let joint: [&[NodeId]; 2] = [&[1, 2, 3], &[1, 2, 3, 4, 5]];
        assert_eq!(judged(&joint, &[1, 4, 5], None), (false, None));
        assert_eq!(judged(&joint, &[1, 2], None), (false, None));
        assert_eq!(judged(&joint, &[1, 2, 4], None), (true, Some(1)));
    }

    #[test]
    fn writes_wait_for_a_voter_that_needs_a_snapshot() {
        let voters = [BTreeSet::from([1, 2, 3])];
        let judged = |responding: &[NodeId]| {
            let responding = responding.iter().copied().collect::<BTreeSet<_>>();
            let quorum = judge(&voters, &responding, Some(unconfirmed(1)));
            let able = &responding - &BTreeSet::from([3]);
            let quorum = without_snapshots(quorum, &voters, &able);
            (quorum.leader_id, quorum.awaits_snapshot)
        };
        assert_eq!(judged(&[1, 2, 3]), (Some(1), false));
        assert_eq!(judged(&[1, 3]), (None, true));
        assert_eq!(judged(&[1]), (None, false));
    }

    #[test]
    fn the_leader_may_reach_other_voters_than_this_node() {
        let five: [&[NodeId]; 1] = [&[1, 2, 3, 4, 5]];
        assert_eq!(judged(&five, &[1, 2], Some(true)), (true, Some(1)));
        assert_eq!(judged(&five, &[1, 2, 3], Some(false)), (true, None));
    }
}
