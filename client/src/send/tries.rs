//! The attempts of one request: their failures, their number and their time.

use std::time::Duration;

use api::ReceivedError;
use tokio::time::Instant;

use super::nodes::{Node, Nodes};
use crate::{Error, UnknownCause};

/// Pause after the first pass over all nodes. It doubles after each pass, up to [`PAUSE_MAX`].
const PAUSE_FIRST: Duration = Duration::from_millis(50);
/// Longest pause between passes.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Least time for a request that has waited for a hung node, unless its whole deadline is shorter.
const LEFT_AFTER_HANG: Duration = Duration::from_secs(5);
/// The reason why a request has left a hung node.
pub const HANGS: &str = "the node hangs";

/// Says who repeats a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retries {
    /// The sender does, if that is safe.
    BySender,
    /// The caller does, so each request has one attempt.
    ByCaller { leaves_hung: bool },
}

/// The deadline of a request.
pub struct Deadline<'a> {
    pub at: Instant,
    timeout: Duration,
    nodes: &'a Nodes,
    verdicts: u64,
}

impl Deadline<'_> {
    pub fn after(timeout: Duration, nodes: &Nodes) -> Deadline<'_> {
        Deadline {
            at: Instant::now() + timeout,
            timeout,
            nodes,
            verdicts: nodes.verdicts(),
        }
    }

    /// Returns the time for the next attempt. A hung node must not have used it up, whether the
    /// request or its login has waited there.
    pub fn left(&mut self) -> Duration {
        let (now, verdicts) = (Instant::now(), self.nodes.verdicts());
        if std::mem::replace(&mut self.verdicts, verdicts) != verdicts {
            self.at = self.at.max(now + self.timeout.min(LEFT_AFTER_HANG));
        }
        self.at.saturating_duration_since(now)
    }
}

/// The reason why an attempt failed.
#[expect(clippy::large_enum_variant, reason = "a request keeps only one")]
pub enum AttemptError {
    Connection { url: String, reason: String },
    Unreadable { url: String, reason: String },
    Server(ReceivedError),
}

impl AttemptError {
    pub fn hung(node: &Node) -> AttemptError {
        AttemptError::Connection {
            url: node.url().to_owned(),
            reason: HANGS.to_owned(),
        }
    }

    pub fn text(&self) -> String {
        match self {
            AttemptError::Connection { url, reason } | AttemptError::Unreadable { url, reason } => {
                format!("{url}: {reason}")
            }
            AttemptError::Server(error) => error.to_string(),
        }
    }

    pub fn into_unknown(self) -> Error {
        Error::Unknown(match self {
            AttemptError::Connection { url, reason } => UnknownCause::Connection { url, reason },
            AttemptError::Unreadable { url, reason } => UnknownCause::Unreadable { url, reason },
            AttemptError::Server(error) => UnknownCause::Server(Box::new(error)),
        })
    }
}

/// The failed attempts of one request.
pub struct Tries {
    nodes: usize,
    /// Number of attempts, not counting those that have left a hung node.
    count: usize,
    count_max: usize,
    pause: Duration,
    leaves_hung: bool,
    /// Positions of the hung nodes that the request has left.
    pub hung: Vec<usize>,
    pub texts: Vec<String>,
    pub last: Option<AttemptError>,
    /// True if any attempt may have taken effect.
    pub maybe_happened: bool,
    /// True if the last attempt may have taken effect.
    pub follows_doubt: bool,
}

impl Tries {
    pub fn new(nodes: usize, rounds: u32, retries: Retries) -> Tries {
        let (count_max, leaves_hung) = match retries {
            Retries::BySender => (nodes * rounds as usize, true),
            Retries::ByCaller { leaves_hung } => (1, leaves_hung),
        };
        Tries {
            nodes,
            count: 0,
            count_max,
            pause: PAUSE_FIRST,
            leaves_hung,
            hung: Vec::new(),
            texts: Vec::new(),
            last: None,
            maybe_happened: false,
            follows_doubt: false,
        }
    }

    /// A request leaves each hung node only once, so that false alarms cannot starve it.
    pub fn may_leave(&self, node: &Node) -> bool {
        self.leaves_hung && !self.hung.contains(&node.position)
    }

    pub fn note(&mut self, failure: AttemptError, maybe_happened: bool) {
        self.texts.push(failure.text());
        self.last = Some(failure);
        self.maybe_happened |= maybe_happened;
        self.follows_doubt = maybe_happened;
    }

    /// Leaves a node, and pauses after each pass over all nodes. Returns false if there are no
    /// attempts or no time left.
    pub async fn go_on(&mut self, node: &Node, deadline: Instant) -> bool {
        node.leave();
        self.count += 1;
        if self.count >= self.count_max || Instant::now() + self.pause >= deadline {
            return false;
        }
        if self.count.is_multiple_of(self.nodes) {
            tokio::time::sleep(self.pause).await;
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
        true
    }
}
