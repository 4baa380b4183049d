//! Refuses growth of the state while too many disks are full.
//!
//! A node whose file system has less free space than its reserve is *full*. It continues to work,
//! so that data can be deleted, until no space is left at all, which ends the process. The leader
//! refuses envelopes that grow the state in two cases:
//!
//! - The voters that answer and are not full form no quorum. Every commit would need a full node,
//!   and the cluster would stop when that node's space runs out.
//! - The leader itself is full, and cannot transfer its leadership to a voter that is not.
//!
//! See `docs/adr/0003-disk-full.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use types::ids::NodeId;

use super::findings::Findings;
use super::survey::Survey;
use crate::disk::Disk;
use crate::transfer::LeaderTransfers;

/// Pause after a failed transfer from a full leader. Each attempt stops writes for a moment.
const TRANSFER_PAUSE: Duration = Duration::from_secs(10);

/// The state that this check keeps between its runs, until another node leads.
#[derive(Default)]
pub(super) struct DiskCheck {
    /// The last known disk of each member.
    disks: BTreeMap<NodeId, Disk>,
    /// Time of the last transfer, if it failed.
    transfer_failed_at: Option<Instant>,
}

impl DiskCheck {
    /// Remembers the disks of the members that answered.
    pub fn update(&mut self, survey: &Survey) {
        for (node_id, answer) in &survey.answers {
            self.disks.insert(*node_id, Disk::from(answer));
        }
        let membership = survey.membership.membership();
        self.disks
            .retain(|node_id, _| membership.get_node(node_id).is_some());
    }

    /// Decides whether growth is refused, and transfers the leadership away from a full leader.
    pub async fn run(&mut self, survey: &Survey, transfers: &LeaderTransfers, findings: &Findings) {
        let free_space = self.free_space(survey, transfers);
        findings.set_least_free_bytes(free_space.least_free_bytes());
        let refuse = match free_space.decide() {
            Decision::Allow => {
                self.transfer_failed_at = None;
                false
            }
            Decision::Refuse => true,
            // Growth stays allowed during the first transfer, so clients see a pause and no error.
            Decision::Transfer(successor) => !self.transfer(successor, transfers).await,
        };
        let refused_before = findings.set_growth_refused(refuse);
        let full: Vec<_> = self.disks.iter().filter(|(_, disk)| disk.full).collect();
        match (refused_before, refuse) {
            (false, true) => tracing::warn!(
                ?full,
                "too few voters have free disk space; refusing writes that grow the data"
            ),
            (true, false) => {
                tracing::info!(
                    ?full,
                    "enough voters have free disk space; accepting all writes again"
                );
            }
            _ => {}
        }
    }

    fn free_space(&self, survey: &Survey, transfers: &LeaderTransfers) -> FreeSpace<'_> {
        let draining = survey.answers.iter().filter(|(_, answer)| answer.draining);
        // A voter counts as responding if it has answered either a heartbeat or the status request.
        // A new leader has no answered heartbeats yet, and a busy node may be late with its status.
        let answers =
            |id: &NodeId| survey.answers.contains_key(id) || transfers.members().is_reachable(*id);
        let voters = survey.voter_sets().iter().flatten().copied();
        FreeSpace {
            leader: survey.leader,
            voter_sets: survey.voter_sets().to_vec(),
            answering: voters.filter(answers).collect(),
            disks: &self.disks,
            draining: draining.map(|(id, _)| *id).collect(),
        }
    }

    /// Transfers the leadership, unless an attempt has failed recently. Returns whether it
    /// succeeded.
    async fn transfer(&mut self, successor: NodeId, transfers: &LeaderTransfers) -> bool {
        let failed_at = self.transfer_failed_at;
        if failed_at.is_some_and(|at| at.elapsed() < TRANSFER_PAUSE) {
            return false;
        }
        tracing::warn!(successor, "disk nearly full; transferring leadership");
        self.transfer_failed_at = match transfers.transfer(successor).await {
            Ok(()) => None,
            Err(error) => {
                tracing::warn!(successor, %error, "leadership transfer failed");
                Some(Instant::now())
            }
        };
        self.transfer_failed_at.is_none()
    }
}

/// The leader's knowledge about free disk space in the cluster.
struct FreeSpace<'a> {
    leader: NodeId,
    /// One set of voters, or two while the membership is joint.
    voter_sets: Vec<BTreeSet<NodeId>>,
    /// The voters that answer, the leader included.
    answering: BTreeSet<NodeId>,
    disks: &'a BTreeMap<NodeId, Disk>,
    /// Nodes that would transfer the leadership away at once.
    draining: BTreeSet<NodeId>,
}

/// The decision about growth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    /// Growth is allowed.
    Allow,
    /// The leader is full; this voter has free space and can lead.
    Transfer(NodeId),
    /// Growth is refused.
    Refuse,
}

impl FreeSpace<'_> {
    fn is_full(&self, node_id: NodeId) -> bool {
        self.disks.get(&node_id).is_some_and(|disk| disk.full)
    }

    fn least_free_bytes(&self) -> u64 {
        let free = |voter| self.disks.get(voter)?.free_bytes;
        let least = self.answering.iter().filter_map(free).min();
        least.unwrap_or(u64::MAX)
    }

    /// Decides about growth. As long as no voter is full, growth is allowed even if some voters do
    /// not answer: a missing quorum stops writes anyway.
    fn decide(&self) -> Decision {
        let all = || self.voter_sets.iter().flatten().copied();
        if !all().any(|voter| self.is_full(voter)) {
            return Decision::Allow;
        }
        let has_space = |voter: &NodeId| self.answering.contains(voter) && !self.is_full(*voter);
        let quorum = self.voter_sets.iter().all(|voters| {
            let with_space = voters.iter().filter(|voter| has_space(voter)).count();
            with_space > voters.len() / 2
        });
        if !quorum {
            return Decision::Refuse;
        }
        if !self.is_full(self.leader) {
            return Decision::Allow;
        }
        all()
            .find(|voter| has_space(voter) && !self.draining.contains(voter))
            .map_or(Decision::Refuse, Decision::Transfer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decide(voters: &[&[NodeId]], answering: &[NodeId], full: &[NodeId]) -> Decision {
        let disk = |id: &NodeId| {
            let full = full.contains(id);
            (
                *id,
                Disk {
                    free_bytes: Some(1),
                    full,
                    ..Disk::UNKNOWN
                },
            )
        };
        let all = voters.iter().flat_map(|voters| voters.iter());
        FreeSpace {
            leader: 1,
            voter_sets: voters
                .iter()
                .map(|voters| voters.iter().copied().collect())
                .collect(),
            answering: answering.iter().copied().collect(),
            disks: &all.map(disk).collect(),
            draining: BTreeSet::from([5]),
        }
        .decide()
    }

    #[test]
    fn growth_needs_a_quorum_with_free_disk_space() {
        let three: &[&[NodeId]] = &[&[1, 2, 3]];
        assert_eq!(decide(three, &[1, 2, 3], &[]), Decision::Allow);
        assert_eq!(decide(three, &[1, 2, 3], &[3]), Decision::Allow);
        assert_eq!(decide(three, &[1, 2, 3], &[2, 3]), Decision::Refuse);
        assert_eq!(decide(three, &[1, 2, 3], &[1]), Decision::Transfer(2));
        assert_eq!(decide(three, &[1, 2, 3], &[1, 2]), Decision::Refuse);
        let drained: &[&[NodeId]] = &[&[1, 5, 6]];
        assert_eq!(decide(drained, &[1, 5, 6], &[1]), Decision::Transfer(6));
        // If one voter does not respond, every write needs the voter with the full disk.
        assert_eq!(decide(three, &[1, 3], &[3]), Decision::Refuse);
        assert_eq!(decide(three, &[1, 2], &[3]), Decision::Allow);
        // A voter that does not answer does not count as full.
        assert_eq!(decide(three, &[1], &[]), Decision::Allow);
        assert_eq!(decide(&[&[1]], &[1], &[1]), Decision::Refuse);
        // A joint membership needs a quorum with free space in both sets.
        let joint: &[&[NodeId]] = &[&[1, 2, 3], &[3, 4, 5]];
        assert_eq!(decide(joint, &[1, 2, 3, 4, 5], &[4, 5]), Decision::Refuse);
        assert_eq!(decide(joint, &[1, 2, 3, 4, 5], &[2, 5]), Decision::Allow);
    }
}
