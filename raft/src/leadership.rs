//! Follows the leadership of the cluster, and updates the parts of this node that depend on it.

use std::sync::Arc;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use types::command::APPLY_VERSION_MIN;
use types::ids::{NodeId, Term};

use crate::clock::{Clock, LastStamped, Stamps};
use crate::consensus::{Core, Metrics};
use crate::events::EventCounters;
use crate::network::peers::Peers;
use crate::state_machine::StateStore;
use crate::type_config::{LeaderId, LogId, Member};

/// The leader as this node knows it. A leader that is cut off may consider itself the leader for a
/// while: only a read index or a committed entry proves that it still leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The leader's addresses and build, if known.
    pub leader_member: Option<Arc<Member>>,
    /// The current term of this node.
    pub term: Term,
    /// True if this node is the leader.
    pub is_leader: bool,
    /// True if this node may propose entries: it leads, has applied the first entry of its term
    /// and with it everything that was committed before, and has compared its clock with the other
    /// voters.
    pub ready_to_propose: bool,
    /// True if this node may plan writes: it may propose entries, and its state has at least
    /// [`APPLY_VERSION_MIN`].
    pub ready_to_plan: bool,
}

/// The part of the metrics that a [`Leadership`] depends on. Metrics change with every entry, so
/// these few values are compared first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LeadershipFacts {
    leader: Option<NodeId>,
    term: Term,
    is_leader: bool,
    ready_to_propose: bool,
    ready_to_plan: bool,
    membership: Option<LogId>,
}

impl LeadershipFacts {
    fn of(metrics: &Metrics, is_clock_checked: bool, apply_version: u32) -> LeadershipFacts {
        let own = own_leadership(metrics);
        // A new leader must not propose entries before its clock was compared with others.
        let ready_to_propose =
            own.is_some() && own == last_applied_leader(metrics) && is_clock_checked;
        LeadershipFacts {
            leader: metrics.current_leader,
            term: metrics.current_term,
            is_leader: own.is_some(),
            ready_to_propose,
            ready_to_plan: ready_to_propose && apply_version >= APPLY_VERSION_MIN,
            membership: *metrics.membership_config.log_id(),
        }
    }
}

/// This node's leadership, if it leads.
pub(crate) fn own_leadership(metrics: &Metrics) -> Option<LeaderId> {
    let own = LeaderId {
        term: metrics.current_term,
        node_id: metrics.id,
    };
    let leads = metrics.state == ServerState::Leader && metrics.current_leader == Some(metrics.id);
    leads.then_some(own)
}

/// The leader that wrote the last entry that this node has applied. Once that is this node's own
/// leadership, it has applied everything that earlier leaders committed.
pub(crate) fn last_applied_leader(metrics: &Metrics) -> Option<LeaderId> {
    let applied = metrics.last_applied.as_ref();
    applied.map(|log_id| log_id.leader_id)
}

/// Starts a task that follows the core's metrics. It publishes the [`Leadership`], starts and stops
/// `clock` with this node's leadership, and passes the members' addresses to `peers`. The returned
/// channel closes when the core ends.
pub(crate) fn follow(
    core: &Core,
    peers: &Peers,
    store: &Arc<StateStore>,
    clock: &Arc<Clock>,
    events: &Arc<EventCounters>,
) -> (watch::Receiver<Leadership>, JoinHandle<()>) {
    let (peers, store) = (peers.clone(), Arc::clone(store));
    let (clock, events) = (Arc::clone(clock), Arc::clone(events));
    let mut metrics = core.metrics();
    let (sender, receiver) = watch::channel(Leadership::default());
    let mut clock_checked = clock.checked();
    let following = tokio::spawn(async move {
        let mut known = LeadershipFacts::default();
        loop {
            let changed = {
                let metrics = metrics.borrow_and_update();
                let is_clock_checked = *clock_checked.borrow_and_update();
                let apply_version = store.applied().apply_version;
                let facts = LeadershipFacts::of(&metrics, is_clock_checked, apply_version);
                if facts.membership != known.membership {
                    update_addresses(&metrics, &peers);
                }
                (facts != known).then(|| (facts, member(&metrics, facts.leader)))
            };
            clock.saw_applied(last_stamped(&store));
            if let Some((facts, leader_member)) = changed {
                count_changes(&known, &facts, &events);
                known = facts;
                publish(facts, leader_member, &store, &clock, &sender);
            }
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() { return },
                // `clock` holds the sender, so this cannot fail.
                Ok(()) = clock_checked.changed() => {}
            }
        }
    });
    (receiver, following)
}

fn update_addresses(metrics: &Metrics, peers: &Peers) {
    let membership = metrics.membership_config.membership();
    peers.keep_only(|node_id| membership.get_node(&node_id).is_some());
    let nodes = membership.nodes();
    let addresses = nodes.map(|(node_id, member)| (*node_id, member.rpc.as_str()));
    peers.addresses().set_members(addresses);
}

fn count_changes(before: &LeadershipFacts, now: &LeadershipFacts, events: &EventCounters) {
    if now.leader.is_some() && (now.leader, now.term) != (before.leader, before.term) {
        events.leader_changes.increment();
    }
    if now.is_leader && (!before.is_leader || before.term != now.term) {
        events.elections_won.increment();
    }
}

fn member(metrics: &Metrics, node_id: Option<NodeId>) -> Option<Arc<Member>> {
    let members = metrics.membership_config.membership();
    members.get_node(&node_id?).cloned().map(Arc::new)
}

fn publish(
    facts: LeadershipFacts,
    leader_member: Option<Arc<Member>>,
    store: &StateStore,
    clock: &Clock,
    sender: &watch::Sender<Leadership>,
) {
    // Start the lease clock before other tasks see that this node may propose, and stop it before
    // they see that it may not.
    if facts.ready_to_propose {
        clock.lead(facts.term, last_stamped(store));
    } else {
        clock.follow();
    }
    let LeadershipFacts {
        leader,
        term,
        is_leader,
        ready_to_propose,
        ready_to_plan,
        ..
    } = facts;
    let now = Leadership {
        leader,
        leader_member,
        term,
        is_leader,
        ready_to_propose,
        ready_to_plan,
    };
    let before = sender.send_replace(now);
    if (before.leader, before.term, before.ready_to_plan) != (leader, term, ready_to_plan) {
        tracing::info!(leader, term, is_leader, ready_to_plan, "leadership changed");
    }
}

/// The index and the time stamps of the last applied entry that has time stamps.
pub(crate) fn last_stamped(store: &StateStore) -> LastStamped {
    let applied = store.applied();
    LastStamped {
        index: applied.stamped,
        stamps: Stamps {
            lease_time: applied.lease_time,
            wall_time: applied.wall_time,
        },
    }
}
