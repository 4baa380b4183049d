//! Selects the node of a request, and finds nodes that hang.
//!
//! A deadline cannot tell a slow request from a stopped process. So a node that is silent while a
//! caller waits for it gets a probe. It hangs if it stays silent while another node responds.

use std::error::Error;
use std::future::pending;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use crate::lock::lock;

/// Silence after which a node with an outstanding request gets a probe.
pub const REQUEST_SILENCE: Duration = Duration::from_secs(1);
/// Silence after which a node with an open response gets a probe.
pub const BODY_SILENCE: Duration = Duration::from_secs(2);
/// Time after a probe at which the other nodes get one, and time that they have to respond.
const PROBE_WAIT: Duration = Duration::from_secs(1);
/// Pause before a failed probe is repeated. It may have used a connection that was being closed.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
const PROBE_PATH: &str = "/v1/api/healthcheck";
/// Time for which a client that leaves a node passes over one that has hung.
const AVOIDED: Duration = Duration::from_secs(10);

/// The nodes of a client.
#[derive(Debug)]
pub struct Nodes {
    pub http: reqwest::Client,
    pub urls: Vec<String>,
    /// Position of the node to which the next request is sent.
    preferred: AtomicUsize,
    verdicts: AtomicU64,
    has_answered: AtomicBool,
    /// For each node, its state and the signal that it hangs.
    states: Vec<(Mutex<State>, Notify)>,
}

#[derive(Debug, Default)]
struct State {
    heard_at: Option<Instant>,
    /// Time at which the node was found to hang, if it has been silent since.
    hung_at: Option<Instant>,
    /// The task that probes the node for all callers.
    judge: Option<JoinHandle<()>>,
}

/// One of the nodes of a client.
#[derive(Clone, Debug)]
pub struct Node {
    all: Arc<Nodes>,
    pub position: usize,
}

impl Nodes {
    pub fn new(http: reqwest::Client, urls: Vec<String>) -> Arc<Nodes> {
        Arc::new(Nodes {
            http,
            states: urls.iter().map(|_| Default::default()).collect(),
            urls,
            preferred: AtomicUsize::new(0),
            verdicts: AtomicU64::new(0),
            has_answered: AtomicBool::new(false),
        })
    }

    /// Returns the node to which the next request is sent.
    pub fn preferred(self: &Arc<Nodes>) -> Node {
        Node {
            all: Arc::clone(self),
            position: self.preferred.load(Ordering::Relaxed),
        }
    }

    /// Returns how often a node was found to hang.
    pub fn verdicts(&self) -> u64 {
        self.verdicts.load(Ordering::Relaxed)
    }

    /// Returns true if any of the nodes has ever answered a request.
    pub fn has_answered(&self) -> bool {
        self.has_answered.load(Ordering::Relaxed)
    }
}

impl Node {
    pub fn url(&self) -> &str {
        &self.all.urls[self.position]
    }

    /// Notes that bytes have arrived from the node.
    pub fn hear(&self) {
        let mut state = self.state();
        (state.heard_at, state.hung_at) = (Some(Instant::now()), None);
    }

    /// Notes that the node itself, and not a proxy before it, has answered a request.
    pub fn note_answer(&self) {
        self.all.has_answered.store(true, Ordering::Relaxed);
    }

    /// Makes the next request start with the following node.
    pub fn leave(&self) {
        let has_hung = |node: &Node| {
            node.state()
                .hung_at
                .is_some_and(|at| at.elapsed() < AVOIDED)
        };
        if let Some(next) = self.others().min_by_key(has_hung) {
            self.leave_for(&next);
        }
    }

    /// Waits for something that the node sends, and probes the node after `silence`. If the node
    /// hangs, later requests go to another one, and with `may_leave` this returns none.
    pub async fn unless_hung<T>(
        &self,
        awaited: impl Future<Output = T>,
        silence: Duration,
        may_leave: bool,
    ) -> Option<T> {
        let watch = async {
            if self.all.urls.len() == 1 {
                return pending().await;
            }
            tokio::select! {
                () = self.all.states[self.position].1.notified(), if may_leave => {}
                () = self.probe_when_silent(silence) => {}
            }
        };
        tokio::select! {
            biased;
            result = awaited => Some(result),
            () = watch => None,
        }
    }

    /// Returns when the node has not responded for this time, although it was probed after half
    /// of it.
    pub async fn until_silent_for(&self, time: Duration) {
        loop {
            sleep(time / 2).await;
            tokio::select! {
                biased;
                _ = self.clone().probe() => {}
                () = wait_awake(time / 2) => return,
            }
        }
    }

    /// Never returns.
    async fn probe_when_silent(&self, silence: Duration) {
        let mut due = Instant::now() + silence;
        loop {
            sleep_until(due).await;
            let (mut state, now) = (self.state(), Instant::now());
            let heard_at = state.heard_at.filter(|at| *at + silence > now);
            due = heard_at.unwrap_or(now) + silence;
            if heard_at.is_none() && state.judge.as_ref().is_none_or(JoinHandle::is_finished) {
                state.judge = Some(tokio::spawn(self.clone().judge()));
            }
        }
    }

    /// Decides within two seconds whether the node hangs.
    async fn judge(self) {
        let heard_at = self.state().heard_at;
        let is_silent = || self.state().heard_at == heard_at;
        let find_other = async {
            wait_awake(PROBE_WAIT).await;
            let others = self.others().filter(|_| is_silent());
            let mut probes: JoinSet<Node> = others.map(Node::probe).collect();
            wait_awake(PROBE_WAIT).await;
            probes.try_join_next()?.ok()
        };
        let other = tokio::select! {
            biased;
            _ = self.clone().probe() => None,
            other = find_other => other,
        };
        if let Some(other) = other.filter(|_| is_silent()) {
            tracing::warn!(url = self.url(), "node hangs; moving to another one");
            self.state().hung_at = Some(Instant::now());
            self.leave_for(&other);
            self.all.verdicts.fetch_add(1, Ordering::Relaxed);
            self.all.states[self.position].1.notify_waiters();
        }
    }

    /// Returns the node when it has responded.
    async fn probe(self) -> Node {
        let url = format!("{}{PROBE_PATH}", self.url());
        loop {
            match self.all.http.get(&url).send().await {
                // A proxy reports a node that it cannot reach with a status of 500 or above.
                Ok(response) if !response.status().is_server_error() => {
                    self.hear();
                    return self;
                }
                // A node that shuts down refuses connections while it completes its requests. It
                // does not hang, but no request can move to it.
                Err(error) if is_refused(&error) => self.hear(),
                _ => {}
            }
            sleep(PROBE_PAUSE).await;
        }
    }

    fn leave_for(&self, next: &Node) {
        let (preferred, order) = (&self.all.preferred, Ordering::Relaxed);
        // An error means that another task has already switched nodes.
        let _ = preferred.compare_exchange(self.position, next.position, order, order);
    }

    /// Returns the other nodes, starting with the following one.
    fn others(&self) -> impl Iterator<Item = Node> {
        let count = self.all.urls.len();
        (1..count).map(move |step| Node {
            all: Arc::clone(&self.all),
            position: (self.position + step) % count,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.all.states[self.position].0)
    }
}

/// Returns true if nothing listens at the address. The port of a hung node stays open.
fn is_refused(error: &reqwest::Error) -> bool {
    std::iter::successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
}

/// Waits in steps, so that a stall of this process counts as only one of them.
async fn wait_awake(time: Duration) {
    const STEPS: u32 = 10;
    for _ in 0..STEPS {
        sleep(time / STEPS).await;
    }
}
