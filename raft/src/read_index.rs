//! Read indexes. A read that waits until this node has applied the read index sees every write that
//! was acknowledged before the read began.
//!
//! Requests share rounds: a round starts when the previous one has ended, and serves the requests
//! that were waiting when it started. In a round, this node asks the leader for its read index, and
//! voters for their votes until a quorum, which may include this node, has confirmed the leader
//! (`confirmation.rs`). So a read takes one round trip on any node. In a cluster of three voters it
//! takes one question: the leader asks a follower, and a follower asks the leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{Interval, MissedTickBehavior};
use tonic::Status;
use types::ids::{LogIndex, NodeId};

use crate::confirmation::{OwnVote, Tally};
use crate::error::{ReadIndexError, Stopped};
use crate::leadership::Leadership;
use crate::network::VoterStream;
use crate::rpc::messages::{ConfirmResponse, VoterSet};

/// Maximum number of requests in the queue for the next round. More callers wait for a free slot.
const QUEUE_MAX: usize = 16_384;
/// Longest time of a round. A change of the leadership ends it early.
const ROUND_TIMEOUT: Duration = Duration::from_secs(1);
/// Time after which a round asks all voters, and asks those again that could not be reached.
const SLOW_AFTER: Duration = Duration::from_millis(20);
/// Pause after a round that found no leader. A change of the leadership ends it early.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// No leader confirmed its leadership in a round.
#[derive(Clone, Debug)]
pub(crate) struct NoLeader;

type Request = oneshot::Sender<Result<LogIndex, NoLeader>>;

/// A handle for requesting read indexes. Cheap to clone.
#[derive(Clone)]
pub(crate) struct ReadIndex {
    requests: mpsc::Sender<Request>,
    leadership: watch::Receiver<Leadership>,
    own: Arc<OwnVote>,
}

impl ReadIndex {
    /// Starts the task that runs the rounds. It ends when the last handle is dropped.
    pub(crate) fn start(
        own: OwnVote,
        leadership: watch::Receiver<Leadership>,
    ) -> (ReadIndex, JoinHandle<()>) {
        let own = Arc::new(own);
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        let mut ticks = tokio::time::interval(SLOW_AFTER);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rounds = Rounds {
            own: Arc::clone(&own),
            leadership: leadership.clone(),
            round: 0,
            voter_sets: Vec::new(),
            idle: Vec::new(),
            in_flight: FuturesUnordered::new(),
            ticks,
        };
        let task = tokio::spawn(rounds.run(queue));
        let handle = ReadIndex {
            requests,
            leadership,
            own,
        };
        (handle, task)
    }

    /// This node's vote, for other nodes that ask.
    pub(crate) fn own_vote(&self) -> &Arc<OwnVote> {
        &self.own
    }

    /// Returns a read index. While there is no leader, it tries again until `timeout`.
    pub(crate) async fn get(&self, timeout: Duration) -> Result<LogIndex, ReadIndexError> {
        if let Some(index) = self.alone() {
            return Ok(index);
        }
        // True once a round has found no leader, or none with a quorum.
        let mut found_no_leader = false;
        let attempts = async {
            let mut leadership = self.leadership.clone();
            loop {
                leadership.mark_unchanged();
                match self.next_round().await? {
                    Ok(index) => return Ok(index),
                    Err(NoLeader) => found_no_leader = true,
                }
                let pause = tokio::time::timeout(RETRY_PAUSE, leadership.changed());
                if let Ok(Err(_ended)) = pause.await {
                    return Err(Stopped.into());
                }
            }
        };
        match tokio::time::timeout(timeout, attempts).await {
            Ok(result) => result,
            Err(_) if found_no_leader || self.leadership.borrow().leader.is_none() => {
                Err(ReadIndexError::Unavailable)
            }
            Err(_) => Err(ReadIndexError::TimedOut),
        }
    }

    /// Returns the read index if this leader's own vote is a quorum. A round would only pass the
    /// request to another thread and back.
    fn alone(&self) -> Option<LogIndex> {
        if !self.leadership.borrow().is_leader || self.requests.is_closed() {
            return None;
        }
        self.own.index_of_only_voter()
    }

    /// Waits for the next round and returns its result.
    pub(crate) async fn next_round(&self) -> Result<Result<LogIndex, NoLeader>, Stopped> {
        let (request, result) = oneshot::channel();
        self.requests.send(request).await.map_err(|_| Stopped)?;
        result.await.map_err(|_| Stopped)
    }
}

/// The task that runs the rounds.
struct Rounds {
    own: Arc<OwnVote>,
    leadership: watch::Receiver<Leadership>,
    /// Number of the current round.
    round: u64,
    /// The voters that the streams belong to.
    voter_sets: Vec<VoterSet>,
    /// Streams to other voters without a question in flight. The first ones are asked first.
    idle: Vec<VoterStream>,
    /// Questions in flight. Those to slow voters can be from earlier rounds.
    in_flight: FuturesUnordered<BoxFuture<'static, Answered>>,
    /// Ticks every [`SLOW_AFTER`]. A timer for each round would wake another thread each time.
    ticks: Interval,
}

/// The answer of a voter, with its stream for the next question.
struct Answered {
    voter: VoterStream,
    /// The round in which the voter was asked.
    round: u64,
    answer: Result<ConfirmResponse, Status>,
}

async fn ask(mut voter: VoterStream, round: u64) -> Answered {
    let answer = voter.ask().await;
    Answered {
        voter,
        round,
        answer,
    }
}

impl Rounds {
    async fn run(mut self, mut queue: mpsc::Receiver<Request>) {
        let mut waiting = Vec::new();
        while queue.recv_many(&mut waiting, QUEUE_MAX).await > 0 {
            let result = self.run_round().await;
            for request in waiting.drain(..) {
                // The receiver may be gone; ignore the error.
                drop(request.send(result.clone()));
            }
        }
    }

    async fn run_round(&mut self) -> Result<LogIndex, NoLeader> {
        let leader = self.leadership.borrow_and_update().leader.ok_or(NoLeader)?;
        let own = self.own.answer();
        self.follow_voters(&own.voter_sets);
        self.idle.sort_by_key(|voter| voter.node_id() != leader);
        self.round += 1;
        let mut tally = Tally::default();
        tally.count(self.own.node_id, own);
        let (started, mut ask_all) = (Instant::now(), false);
        loop {
            if let Some(index) = tally.read_index() {
                return Ok(index);
            }
            self.ask_voters(leader, ask_all, &mut tally);
            if self.in_flight.is_empty() {
                return Err(NoLeader);
            }
            tokio::select! {
                biased;
                Some(answered) = self.in_flight.next() => self.receive(answered, &mut tally),
                _ = self.ticks.tick() => {
                    let elapsed = started.elapsed();
                    // If only answers to earlier rounds are missing, this round cannot succeed any
                    // more. End it, so that another one begins.
                    if elapsed >= ROUND_TIMEOUT || !tally.is_waiting() {
                        return Err(NoLeader);
                    }
                    ask_all = elapsed >= SLOW_AFTER;
                    tally.forget_failed();
                }
                _ = self.leadership.changed() => return Err(NoLeader),
            }
        }
    }

    /// Prepares a stream to each other voter, if the voters have changed.
    fn follow_voters(&mut self, voter_sets: &[VoterSet]) {
        if self.voter_sets == voter_sets {
            return;
        }
        self.voter_sets = voter_sets.to_vec();
        let voters: BTreeSet<NodeId> = voter_sets
            .iter()
            .flat_map(|set| set.ids.iter().copied())
            .collect();
        let others = voters.into_iter().filter(|id| *id != self.own.node_id);
        self.idle = others
            .map(|id| VoterStream::new(id, self.own.peers.clone()))
            .collect();
        self.in_flight = FuturesUnordered::new();
    }

    /// Asks the leader, and as many other voters as a quorum needs, or all of them. Skips voters
    /// that were asked before in this round, and those that still have to answer an earlier
    /// question.
    fn ask_voters(&mut self, leader: NodeId, all: bool, tally: &mut Tally) {
        while all || !tally.includes(leader) || !tally.may_suffice(&self.voter_sets) {
            let is_next = |voter: &VoterStream| !tally.includes(voter.node_id());
            let Some(next) = self.idle.iter().position(is_next) else {
                return;
            };
            let voter = self.idle.remove(next);
            tally.ask(voter.node_id());
            self.in_flight.push(Box::pin(ask(voter, self.round)));
        }
    }

    /// Counts an answer, and keeps the stream for the next question.
    fn receive(&mut self, answered: Answered, tally: &mut Tally) {
        let Answered {
            voter,
            round,
            answer,
        } = answered;
        let node_id = voter.node_id();
        match answer {
            // An answer to an earlier round does not count: the voter may have voted for another
            // leader since then.
            _ if round < self.round => self.idle.push(voter),
            Ok(answer) => {
                tally.count(node_id, answer);
                self.idle.insert(0, voter);
            }
            Err(status) => {
                tracing::debug!(node_id, %status, "a voter did not confirm the leader");
                tally.fail(node_id);
                self.idle.push(voter);
            }
        }
    }
}
