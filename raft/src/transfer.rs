//! Transfers the leadership to another voter, so that clients see a short pause instead of errors:
//!
//! 1. Wait until the successor's log is nearly complete. A voter that does not keep up is refused
//!    before anything is paused.
//! 2. Let short transactions finish, and make new ones wait ([`delays`]).
//! 3. Pause the batcher, and wait until no entry is in flight.
//! 4. Wait until the successor has the whole log, and transfer the leadership to it.
//! 5. Wait until it leads. The envelopes that were queued meanwhile are refused as `NotLeader`, and
//!    the new leader plans them again.

mod delays;

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use types::ids::{LogIndex, NodeId};

use crate::limits::TRANSFER_DELAY_MAX_MS;

pub use self::delays::{TransferDelay, TransferDelays};
use crate::batcher::Batcher;
use crate::consensus::{Metrics, read_metrics, replication_lag};
use crate::error::{MembershipError, Stopped};
use crate::members::{CAUGHT_UP_LAG_MAX, Members};
use crate::network::peers::Peers;
use crate::rpc::messages::StatusRequest;
use crate::status;

/// Longest time that a transfer waits for the entries in flight.
const IN_FLIGHT_TIMEOUT: Duration = Duration::from_secs(1);

type Result<T, E = MembershipError> = std::result::Result<T, E>;

/// Determines what a transfer does with entries that are not committed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InFlight {
    /// The transfer waits until these entries are committed.
    Wait,
    /// The transfer does not wait. The next leader commits those entries that its log contains.
    Leave,
}

/// A voter that may lead next. The most suitable one is the smallest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Successor {
    draining: bool,
    /// True if it did not respond, so that it is unknown whether it is draining.
    silent: bool,
    lag: LogIndex,
    node_id: NodeId,
}

/// Transfers the leadership, and chooses the successor.
pub(crate) struct LeaderTransfers {
    members: Members,
    batcher: Batcher,
    peers: Peers,
    /// Held during a transfer or a membership change, so that they run one at a time.
    turn: Mutex<()>,
    /// True once this node was told not to lead any more.
    draining: AtomicBool,
    delays: TransferDelays,
}

impl LeaderTransfers {
    pub(crate) fn new(members: Members, batcher: Batcher, peers: Peers) -> LeaderTransfers {
        LeaderTransfers {
            members,
            batcher,
            peers,
            turn: Mutex::new(()),
            draining: AtomicBool::new(false),
            delays: TransferDelays::default(),
        }
    }

    pub(crate) fn delays(&self) -> &TransferDelays {
        &self.delays
    }

    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    /// Waits until no transfer and no membership change is running, and prevents others from
    /// starting while the guard is held.
    pub(crate) async fn take_turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Transfers the leadership to a voter. Succeeds at once if that voter is this node.
    pub(crate) async fn transfer(&self, node_id: NodeId) -> Result<()> {
        let _turn = self.take_turn().await;
        let stored = self.members.as_leader()?;
        if stored.membership().get_node(&node_id).is_none() {
            return Err(MembershipError::UnknownNode(node_id));
        }
        if node_id == *self.members.core().node_id() {
            return Ok(());
        }
        if !stored.voter_ids().any(|voter| voter == node_id) {
            let why = format!("node {node_id} is not a voter, so it cannot lead");
            return Err(MembershipError::Refused(why));
        }
        let answers = |metrics: &_| self.members.answers(metrics, node_id);
        if !self.members.wait_until(answers).await? {
            let why = format!("node {node_id} does not respond, so it cannot lead");
            return Err(MembershipError::Refused(why));
        }
        self.transfer_in_turn(node_id).await
    }

    /// Transfers the leadership to a voter that answers. The caller has [taken its
    /// turn](LeaderTransfers::take_turn), and this node leads.
    pub(crate) async fn transfer_in_turn(&self, node_id: NodeId) -> Result<()> {
        self.run_steps(node_id, InFlight::Wait).await
    }

    /// Transfers the leadership away from this node while its log disk is stalled. Entries in
    /// flight stay in the log: the next leader commits those that it has. Their callers get the
    /// outcome when this node's disk works again.
    pub(crate) async fn transfer_from_stalled_disk(&self, node_id: NodeId) -> Result<()> {
        let _turn = self.take_turn().await;
        self.members.as_leader()?;
        match self.run_steps(node_id, InFlight::Leave).await {
            // A node that cannot store its vote does not learn about the new leader, so an unknown
            // result is no error.
            Ok(()) | Err(MembershipError::Unknown) => Ok(()),
            Err(error) => Err(error),
        }
    }

    async fn run_steps(&self, node_id: NodeId, in_flight: InFlight) -> Result<()> {
        let caught_up = |metrics: &_| Members::is_caught_up(metrics, node_id);
        if !self.members.wait_until(caught_up).await? {
            let why = format!("the log of node {node_id} is too far behind, so it cannot lead");
            return Err(MembershipError::Refused(why));
        }
        let (delay, timeout) = match in_flight {
            InFlight::Wait => (
                Duration::from_millis(TRANSFER_DELAY_MAX_MS),
                IN_FLIGHT_TIMEOUT,
            ),
            InFlight::Leave => (Duration::ZERO, Duration::ZERO),
        };
        let _closed = self.delays.close(delay).await;
        // The batcher proposes nothing from the first poll on, even if the wait ends early.
        let mut paused = pin!(self.batcher.pause());
        let finished = tokio::time::timeout(timeout, &mut paused).await;
        if finished.is_err() && in_flight == InFlight::Wait {
            return Err(refused("timed out waiting for the writes in flight"));
        }
        let has_all = |metrics: &_| replication_lag(metrics, node_id) == 0;
        if !self.members.wait_until(has_all).await? {
            let why = format!("node {node_id} timed out while receiving the end of the log");
            return Err(MembershipError::Refused(why));
        }
        self.members
            .core()
            .trigger()
            .transfer_leader(node_id)
            .await
            .map_err(|_| Stopped)?;
        let leads = |metrics: &Metrics| metrics.current_leader == Some(node_id);
        match self.members.wait_until(leads).await? {
            true => Ok(()),
            // The successor was told to start an election, which may still succeed.
            false => Err(MembershipError::Unknown),
        }
    }

    /// Implements [`crate::Raft::drain`].
    pub(crate) async fn drain(&self) -> Result<()> {
        let (leads, other_voters) = read_metrics(self.members.core(), |metrics| {
            let voters = metrics.membership_config.voter_ids();
            let others = voters.filter(|voter| *voter != metrics.id).count();
            (metrics.state.is_leader(), others)
        });
        if leads && other_voters == 0 {
            return Err(refused(
                "this node is the only voter, so no other node can lead",
            ));
        }
        let successors = match leads {
            true => self.successors_for_drain().await?,
            false => Vec::new(),
        };
        if !successors.is_empty() && successors.iter().all(|successor| successor.draining) {
            return Err(refused(
                "all other voters that respond are draining, so none of them can lead",
            ));
        }
        self.draining.store(true, Ordering::Relaxed);
        let Some(successor) = successors.first() else {
            return Ok(());
        };
        match self.transfer(successor.node_id).await {
            Ok(()) | Err(MembershipError::NotLeader { .. }) => Ok(()),
            // The node stays draining, and tries again by itself.
            Err(error) => Err(error),
        }
    }

    /// Like [`LeaderTransfers::successors`], but waits briefly for the other voters if all that
    /// have answered are draining. A new leader has heard only from a quorum.
    async fn successors_for_drain(&self) -> Result<Vec<Successor>> {
        let successors = self.successors().await;
        if successors.iter().any(|successor| !successor.draining) {
            return Ok(successors);
        }
        let all_answer = |metrics: &Metrics| {
            let mut voters = metrics.membership_config.voter_ids();
            voters.all(|voter| self.members.answers(metrics, voter))
        };
        self.members.wait_until(all_answer).await?;
        Ok(self.successors().await)
    }

    /// Returns true once this node was told to drain.
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Transfers the leadership away from this draining node, if a voter that does not drain has
    /// caught up.
    pub(crate) async fn transfer_if_possible(&self) -> Result<()> {
        let successors = self.successors().await;
        let suitable = |voter: &&Successor| !voter.draining && voter.lag <= CAUGHT_UP_LAG_MAX;
        match successors.iter().find(suitable) {
            Some(successor) => self.transfer(successor.node_id).await,
            None => Ok(()),
        }
    }

    /// The most suitable voter to lead next. None if no other voter answers.
    pub(crate) async fn successor(&self) -> Option<NodeId> {
        let successors = self.successors().await;
        successors.first().map(|successor| successor.node_id)
    }

    /// The other voters that answer, the most suitable first. Voters that drain come last, since
    /// they would transfer the leadership again at once. Each is asked for its state now, because
    /// its last report may be older than the order to drain.
    async fn successors(&self) -> Vec<Successor> {
        let others: Vec<(NodeId, String, LogIndex)> =
            read_metrics(self.members.core(), |metrics| {
                let stored = &metrics.membership_config;
                let voters = stored.voter_ids();
                let others =
                    voters.filter(|id| *id != metrics.id && self.members.answers(metrics, *id));
                let known = others.filter_map(|id| {
                    let member = stored.membership().get_node(&id)?;
                    Some((id, member.rpc.clone(), replication_lag(metrics, id)))
                });
                known.collect()
            });
        let asked = others.iter().map(|(node_id, rpc, lag)| async {
            let status = status::ask(&self.peers, *node_id, rpc, StatusRequest::default()).await;
            Successor {
                draining: status.as_ref().is_some_and(|status| status.draining),
                silent: status.is_none(),
                lag: *lag,
                node_id: *node_id,
            }
        });
        let mut successors = futures::future::join_all(asked).await;
        successors.sort_unstable();
        successors
    }
}

fn refused(why: &str) -> MembershipError {
    MembershipError::Refused(why.to_owned())
}
