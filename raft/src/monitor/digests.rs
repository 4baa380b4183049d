//! Compares the members' states, and stops members whose state differs from the majority's.
//!
//! From time to time the leader asks all members for the digest of their state at one entry. If a
//! majority of the voters agrees and some members differ, it proposes an entry with the majority's
//! digest. A member that applies that entry and has another digest stops. If no majority agrees,
//! the right state is unknown, and the leader only reports the difference.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use types::command::{CommandKind, CompareDigest, Envelope};
use types::ids::{LogIndex, NodeId, Term};

use super::findings::Findings;
use super::survey::Survey;
use crate::batcher::Batcher;
use crate::error::ProposeError;
use crate::limits::DIGEST_COMPARE_INTERVAL_MS;
use crate::state_machine::StateStore;

/// Pause between two comparisons, and the longest time that a comparison waits for missing digests.
const COMPARE_INTERVAL: Duration = Duration::from_millis(DIGEST_COMPARE_INTERVAL_MS);

/// The state that this check keeps between its runs, until another node leads.
#[derive(Default)]
pub(super) struct DigestCheck {
    comparison: Option<Comparison>,
    last_compared: Option<Instant>,
}

/// A comparison that is waiting for digests.
struct Comparison {
    index: LogIndex,
    started: Instant,
    digests: BTreeMap<NodeId, u64>,
}

impl DigestCheck {
    /// Abandons the current comparison, because another node leads.
    pub fn reset(&mut self) {
        self.comparison = None;
    }

    /// Returns the entry whose digests are needed. Starts a comparison if one is due and entries
    /// were written since the last one.
    pub fn index(&mut self, store: &StateStore, findings: &Findings) -> Option<LogIndex> {
        let due = self
            .last_compared
            .is_none_or(|at| at.elapsed() >= COMPARE_INTERVAL);
        if self.comparison.is_none() && due {
            let newest = store.digests().newest();
            let new = newest.filter(|(index, _)| *index > findings.compared_at());
            self.comparison = new.map(|(index, _)| Comparison {
                index,
                started: Instant::now(),
                digests: BTreeMap::new(),
            });
        }
        self.comparison.as_ref().map(|comparison| comparison.index)
    }

    /// Collects digests, and compares them once all are there or the comparison has waited long
    /// enough.
    pub async fn run(
        &mut self,
        survey: &Survey,
        term: Term,
        batcher: &Batcher,
        findings: &Findings,
    ) {
        let Some(comparison) = &mut self.comparison else {
            return;
        };
        let digests = survey
            .answers
            .iter()
            .filter_map(|(id, answer)| Some((*id, answer.digest?)));
        comparison.digests.extend(digests);
        let members = survey.membership.membership().nodes().count();
        if comparison.digests.len() < members && comparison.started.elapsed() < COMPARE_INTERVAL {
            return;
        }
        let Some(Comparison { index, digests, .. }) = self.comparison.take() else {
            return;
        };
        self.last_compared = Some(Instant::now());
        findings.set_compared_at(index);
        let agreement = compare(survey.voter_sets(), &digests);
        findings.set_differing_members(agreement.differing_members());
        match agreement {
            Agreement::Full => {}
            Agreement::None => tracing::error!(
                index,
                ?digests,
                "replicas have diverged, and no majority agrees on one state"
            ),
            Agreement::Majority { digest, differing } => {
                tracing::error!(
                    index,
                    ?differing,
                    "replicas have diverged; stopping the members that differ from the majority"
                );
                if let Err(error) = propose_digest(batcher, index, digest, term).await {
                    tracing::error!(index, %error, "diverged members not stopped; retrying");
                    findings.set_compared_at(0);
                }
            }
        }
    }
}

/// Replicates the majority's digest. Members with another digest stop when they apply the entry.
async fn propose_digest(
    batcher: &Batcher,
    index: LogIndex,
    digest: u64,
    term: Term,
) -> Result<(), ProposeError> {
    let compare = CommandKind::CompareDigest(CompareDigest { index, digest });
    let envelope = Envelope {
        term,
        commands: vec![compare.into()],
        ..Envelope::default()
    };
    batcher.propose(envelope).await.map(drop)
}

/// The result of comparing digests at one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Agreement {
    /// All known digests are equal.
    Full,
    /// A majority of the voters has this digest, and some members have another one.
    Majority { digest: u64, differing: Vec<NodeId> },
    /// Digests differ, and no majority of the voters has the same one.
    None,
}

impl Agreement {
    fn differing_members(&self) -> u64 {
        match self {
            Agreement::Full => 0,
            Agreement::Majority { differing, .. } => differing.len() as u64,
            // At least one member is wrong, but it is unknown which one.
            Agreement::None => 1,
        }
    }
}

fn compare(voter_sets: &[BTreeSet<NodeId>], digests: &BTreeMap<NodeId, u64>) -> Agreement {
    let values: BTreeSet<u64> = digests.values().copied().collect();
    if values.len() <= 1 {
        return Agreement::Full;
    }
    // This needs a majority of all voters, not only of those that answered: the others may agree
    // with either side.
    let has_majority = |value: &u64| {
        voter_sets.iter().all(|voters| {
            let holders = voters.iter().filter(|id| digests.get(id) == Some(value));
            holders.count() > voters.len() / 2
        })
    };
    let Some(majority) = values.into_iter().find(has_majority) else {
        return Agreement::None;
    };
    let differing = digests.iter().filter(|(_, digest)| **digest != majority);
    Agreement::Majority {
        digest: majority,
        differing: differing.map(|(id, _)| *id).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compared(voters: &[NodeId], digests: &[(NodeId, u64)]) -> Agreement {
        let voters = [voters.iter().copied().collect()];
        compare(&voters, &digests.iter().copied().collect())
    }

    fn majority_without(nodes: &[NodeId]) -> Agreement {
        Agreement::Majority {
            digest: 7,
            differing: nodes.to_vec(),
        }
    }

    #[test]
    fn a_member_is_wrong_only_if_a_majority_of_all_voters_disagrees_with_it() {
        let three = [1, 2, 3];
        assert_eq!(compared(&three, &[(1, 7), (2, 7), (3, 7)]), Agreement::Full);
        assert_eq!(compared(&three, &[(1, 7)]), Agreement::Full);
        assert_eq!(
            compared(&three, &[(1, 7), (2, 7), (3, 8)]),
            majority_without(&[3])
        );
        assert_eq!(
            compared(&three, &[(1, 8), (2, 7), (3, 7)]),
            majority_without(&[1])
        );
        // The third voter does not answer, so neither digest has a majority.
        assert_eq!(compared(&three, &[(1, 8), (2, 7)]), Agreement::None);
        assert_eq!(compared(&[1, 2], &[(1, 8), (2, 7)]), Agreement::None);
        // Learners are compared, but do not count towards the majority.
        let two_learners = [(1, 7), (2, 8), (3, 8)];
        assert_eq!(compared(&[1], &two_learners), majority_without(&[2, 3]));
    }
}
