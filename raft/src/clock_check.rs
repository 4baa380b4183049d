//! Compares this machine's wall clock with the clocks of the voters. Every node does so, so that a
//! new leader knows the right time already.
//!
//! A comparison counts only if a majority of the voters takes part, this node included. Without a
//! majority, the time of day advances with the monotonic clock. A node that is the only voter uses
//! its own clock. The responses of a majority also keep the lease time running.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use types::ids::{NodeId, WallTimeUs};

use crate::clock::{Clock, Reading};
use crate::consensus::{Core, Metrics, read_metrics, wait_for};
use crate::limits::{
    CLOCK_COMPARE_INTERVAL_MS, CLOCK_COMPARE_PATIENCE_MS, CLOCK_COMPARE_RETRY_MS,
    CLOCK_ROUND_TRIP_MAX_MS,
};
use crate::network::peers::Peers;
use crate::own_status::OwnStatus;
use crate::rpc::messages::StatusRequest;
use crate::state_machine::StateStore;
use crate::status;

const INTERVAL: Duration = Duration::from_millis(CLOCK_COMPARE_INTERVAL_MS);
const RETRY: Duration = Duration::from_millis(CLOCK_COMPARE_RETRY_MS);
const FIRST_TIMEOUT: Duration = Duration::from_millis(CLOCK_COMPARE_PATIENCE_MS);
const ROUND_TRIP_MAX: Duration = Duration::from_millis(CLOCK_ROUND_TRIP_MAX_MS);

/// The task that compares clocks.
pub(crate) struct ClockCheck {
    core: Core,
    peers: Peers,
    store: Arc<StateStore>,
    clock: Arc<Clock>,
}

impl ClockCheck {
    pub(crate) fn new(own: &OwnStatus, peers: &Peers) -> ClockCheck {
        ClockCheck {
            core: own.core.clone(),
            peers: peers.clone(),
            store: own.store.clone(),
            clock: own.clock.clone(),
        }
    }

    /// Compares clocks until the core ends or the task is aborted.
    pub(crate) async fn run(self) {
        // Before it has joined a cluster, a node knows no voters and cannot lead.
        let first_voter = |metrics: &Metrics| metrics.membership_config.voter_ids().next();
        if wait_for(&self.core, first_voter).await.is_err() {
            return;
        }
        // A node that starts during an outage must not count that either.
        self.clock.saw_quorum();
        let started = Instant::now();
        let mut compared = false;
        loop {
            if let Some(others) = self.ask_voters(!compared).await {
                self.compare(&others);
                compared = true;
            } else if !*self.clock.checked().borrow() && started.elapsed() >= FIRST_TIMEOUT {
                tracing::warn!("too few voters report their time; using this machine's clock");
                self.compare(&[]);
            }
            tokio::time::sleep(if compared { INTERVAL } else { RETRY }).await;
        }
    }

    fn compare(&self, others: &[i64]) {
        self.clock.compare(others, self.store.applied().wall_time);
    }

    /// Asks all other voters for their wall clocks. Returns the offset of each clock from this
    /// machine's monotonic time, in µs, or none without a majority. With `first_majority`, it
    /// returns as soon as a majority has responded.
    async fn ask_voters(&self, first_majority: bool) -> Option<Vec<i64>> {
        let own = *self.core.node_id();
        let stored = read_metrics(&self.core, |metrics| metrics.membership_config.clone());
        let voters: Vec<NodeId> = stored.voter_ids().collect();
        let others = stored
            .membership()
            .nodes()
            .filter(|(id, _)| **id != own && voters.contains(id));
        let mut answers: FuturesUnordered<_> = others
            .map(|(id, member)| self.ask_one(*id, &member.rpc))
            .collect();
        let own_votes = usize::from(voters.contains(&own));
        let is_majority = |others: usize| 2 * (others + own_votes) > voters.len();
        let (mut offsets, mut responses) = (Vec::new(), 0);
        while let Some(answer) = answers.next().await {
            responses += usize::from(answer.is_some());
            offsets.extend(answer.flatten());
            if first_majority && is_majority(offsets.len()) {
                break;
            }
        }
        if is_majority(responses) {
            self.clock.saw_quorum();
        }
        is_majority(offsets.len()).then_some(offsets)
    }

    /// Returns `None` without a response, and `Some(None)` for one without a usable time.
    async fn ask_one(&self, node_id: NodeId, rpc: &str) -> Option<Option<i64>> {
        let before = self.clock.read().monotonic;
        let answer = status::ask(&self.peers, node_id, rpc, StatusRequest::default()).await?;
        let Reading { monotonic, .. } = self.clock.read();
        let round_trip = monotonic.saturating_sub(before);
        let usable = round_trip <= ROUND_TRIP_MAX;
        Some(usable.then(|| offset(answer.wall_time, before + round_trip / 2)))
    }
}

/// The difference between `wall_time` and the monotonic time at which it was read, in µs.
fn offset(wall_time: WallTimeUs, monotonic: Duration) -> i64 {
    wall_time.saturating_sub(i64::try_from(monotonic.as_micros()).unwrap_or(i64::MAX))
}
