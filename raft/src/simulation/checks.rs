//! Checks the invariants of Raft on all nodes of a simulated cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::{EntryPayload, ServerState};
use storage::Direction;
use storage::keys::log;
use types::ids::{LeaseTimeMs, LogIndex, NodeId, Term};

use super::node::Node;
use crate::codec;
use crate::consensus::read_metrics;
use crate::type_config::{LeaderId, Vote};

/// The leader that wrote an entry. A term can have several leaders, one after the other, with
/// increasing ids.
type Leader = (Term, NodeId);

/// The fields of a log entry that are compared. `crc` covers its bytes. Only entries made by the
/// batcher have a lease time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    leader: Leader,
    crc: u32,
    lease_time: Option<LeaseTimeMs>,
}

/// The state of a node's consensus core at one moment.
#[derive(Clone, Debug)]
struct CoreState {
    vote: Vote,
    leads: bool,
    last: Option<LogIndex>,
    applied: Option<LogIndex>,
    snapshot: Option<LogIndex>,
    purged: Option<LogIndex>,
}

/// Everything observed so far in a run.
#[derive(Default)]
pub(super) struct Checks {
    leaders: BTreeSet<Leader>,
    /// Every entry that a node had applied and its log still held.
    committed: BTreeMap<LogIndex, Entry>,
    /// The checksum of every entry in any log, and the leader of the entry before it.
    entries: BTreeMap<(LogIndex, Leader), (u32, Option<Leader>)>,
    digests: BTreeMap<LogIndex, u64>,
    /// For each applied entry: when that was first observed, and its lease time.
    stamped: BTreeMap<LogIndex, (Instant, LeaseTimeMs)>,
    /// The previous state of each running node.
    previous: BTreeMap<NodeId, CoreState>,
    /// The last leadership of each node. Its vote for itself was on its disk.
    led: BTreeMap<NodeId, Leader>,
    /// Number of times that all nodes were checked.
    pub rounds: u64,
}

impl Checks {
    /// The number of applied entries and the number of leaders.
    pub(super) fn counts(&self) -> (usize, usize) {
        (self.committed.len(), self.leaders.len())
    }

    /// Forgets the state of a node that lost power, because unsynced data may be lost.
    pub(super) fn power_lost(&mut self, node: NodeId) {
        self.previous.remove(&node);
    }

    /// Checks all running nodes once.
    pub(super) fn check<'n>(&mut self, nodes: impl Iterator<Item = &'n Node>) {
        self.rounds += 1;
        for node in nodes {
            self.check_vote(node);
            let Some(state) = core_state(node) else {
                continue;
            };
            self.check_order(node.id, &state);
            if state.leads {
                let leader = leader(&state.vote.leader_id);
                assert_eq!(leader.1, node.id, "a node leads with another node's vote");
                self.leaders.insert(leader);
                self.led.insert(node.id, leader);
            }
            let entries = stored(node);
            self.check_matching(node.id, &entries);
            self.check_committed(node.id, &state, &entries);
            self.check_digest(node);
            self.previous.insert(node.id, state);
        }
    }

    /// Checks that the purged, snapshot, applied and last index are in this order, and that none of
    /// them has decreased.
    fn check_order(&self, node: NodeId, state: &CoreState) {
        assert!(state.purged <= state.snapshot, "{node}: {state:?}");
        assert!(state.snapshot <= state.applied, "{node}: {state:?}");
        assert!(state.applied <= state.last, "{node}: {state:?}");
        if let Some(previous) = self.previous.get(&node) {
            let term = |state: &CoreState| state.vote.leader_id.term;
            assert!(
                term(previous) <= term(state),
                "{node}: {previous:?} {state:?}"
            );
            assert!(
                previous.vote <= state.vote,
                "{node}: {previous:?} {state:?}"
            );
            assert!(
                previous.applied <= state.applied,
                "{node}: {previous:?} {state:?}"
            );
            assert!(
                previous.purged <= state.purged,
                "{node}: {previous:?} {state:?}"
            );
        }
    }

    /// Checks that the vote of a node never falls below its last leadership, even after a power
    /// loss.
    fn check_vote(&self, node: &Node) {
        let vote = node.raft.log().vote().map(|vote| leader(&vote.leader_id));
        let led = self.led.get(&node.id).copied();
        assert!(led <= vote, "{} led in {led:?} and has {vote:?}", node.id);
    }

    /// Checks that entries with the same index and leader are equal in all logs, and follow equal
    /// entries.
    fn check_matching(&mut self, node: NodeId, entries: &BTreeMap<LogIndex, Entry>) {
        for (index, Entry { leader, crc, .. }) in entries {
            let before = index.checked_sub(1).and_then(|before| entries.get(&before));
            let before = before.map(|entry| entry.leader);
            let known = self
                .entries
                .entry((*index, *leader))
                .or_insert((*crc, before));
            assert_eq!(
                known.0, *crc,
                "{node}: entry {index} of {leader:?} differs from the same entry on another node"
            );
            known.1 = known.1.or(before);
            let same = before.is_none() || known.1 == before;
            assert!(
                same,
                "{node}: entry {index} of {leader:?} follows another entry than on other nodes"
            );
        }
    }

    /// Checks that all nodes applied the same entries, and that every later leader has them.
    fn check_committed(
        &mut self,
        node: NodeId,
        state: &CoreState,
        entries: &BTreeMap<LogIndex, Entry>,
    ) {
        let Some((last, _)) = entries.last_key_value() else {
            return;
        };
        let purged = state.purged.map_or(0, |purged| purged + 1);
        if state.leads {
            let leader = leader(&state.vote.leader_id);
            for (index, entry) in self.committed.range(purged..=*last) {
                let has = entry.leader >= leader || entries.get(index) == Some(entry);
                assert!(
                    has,
                    "{node} leads as {leader:?} without entry {index}: {entry:?}"
                );
            }
        }
        let applied = state.applied.map_or(0..0, |applied| 0..applied + 1);
        let now = Instant::now();
        for (index, entry) in entries.range(applied) {
            let known = self.committed.entry(*index).or_insert(*entry);
            assert_eq!(known, entry, "{node} applied another entry {index}");
            if let Some(lease_time) = entry.lease_time {
                self.stamped.entry(*index).or_insert((now, lease_time));
            }
        }
    }

    /// Checks that lease time never runs faster than real time, which would end leases early. It
    /// may run slower or stop. `acknowledged` has entries, each with a time before it got its time
    /// stamps. Until a later entry was observed, at least as much real time has passed as between
    /// the moments at which both entries got their time stamps.
    pub(super) fn check_lease_time(&self, acknowledged: &[(LogIndex, Instant)]) {
        for (index, before) in acknowledged {
            let Some((_, stamp)) = self.stamped.get(index) else {
                continue;
            };
            for (later, (seen, later_stamp)) in self.stamped.range(index + 1..) {
                let counted = Duration::from_millis(later_stamp.saturating_sub(*stamp));
                let passed = seen.saturating_duration_since(*before);
                // Stamps are whole milliseconds.
                assert!(
                    counted <= passed + Duration::from_millis(1),
                    "{counted:?} of lease time in {passed:?}, from entry {index} to {later}"
                );
            }
        }
    }

    /// Checks that nodes with the same last entry have the same digest.
    fn check_digest(&mut self, node: &Node) {
        let applied = node.raft.replica().store.applied();
        if let Some(last) = applied.last {
            let known = *self.digests.entry(last.index).or_insert(applied.digest);
            assert_eq!(
                known, applied.digest,
                "{} differs at {}",
                node.id, last.index
            );
        }
    }
}

/// The state of a node's core. None before it has published any.
fn core_state(node: &Node) -> Option<CoreState> {
    let state = read_metrics(&node.raft.replica().core, |metrics| CoreState {
        vote: metrics.vote,
        leads: metrics.state == ServerState::Leader,
        last: metrics.last_log_index,
        applied: metrics.last_applied.map(|id| id.index),
        snapshot: metrics.snapshot.map(|id| id.index),
        purged: metrics.purged.map(|id| id.index),
    });
    (state.vote.leader_id.term > 0).then_some(state)
}

fn leader(id: &LeaderId) -> Leader {
    (id.term, id.node_id)
}

/// Reads the whole log of a node.
fn stored(node: &Node) -> BTreeMap<LogIndex, Entry> {
    let engine = node.log();
    let all = engine.scan(&log::all_entries(), Direction::Forward);
    all.map(|pair| {
        let (key, record) = pair.unwrap();
        let crc = crc32fast::hash(&record);
        let entry = codec::decode(&Bytes::from(record)).unwrap();
        let lease_time = match &entry.payload {
            EntryPayload::Normal(proposal) => Some(proposal.decode().unwrap().lease_time),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        };
        let entry = Entry {
            leader: leader(&entry.log_id.leader_id),
            crc,
            lease_time,
        };
        (log::split_entry(&key).unwrap(), entry)
    })
    .collect()
}

#[test]
#[should_panic(expected = "of lease time in")]
fn lease_time_faster_than_real_time_is_detected() {
    let start = Instant::now();
    let at = |ms| start + Duration::from_millis(ms);
    // Lease time stops for a while, then runs at the right speed.
    let mut checks = Checks {
        stamped: [(1, (at(2), 100)), (2, (at(50), 100)), (4, (at(60), 110))].into(),
        ..Checks::default()
    };
    checks.check_lease_time(&[(1, start), (2, at(45)), (3, at(50))]);
    checks.stamped.insert(5, (at(70), 151));
    checks.check_lease_time(&[(2, at(45))]);
}
