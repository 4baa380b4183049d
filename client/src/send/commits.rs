//! Sends the waiting commits of a worker in one request, in which each keeps its own outcome.
//!
//! That request is only the first attempt of a commit. Further ones go singly, with the same key.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use api::{ReceivedError, paths};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::nodes::{Node, REQUEST_SILENCE};
use super::tries::AttemptError;
use super::{ANSWER_GRACE, Attempt, Call, Sender, decode, not_json, root_cause};
use crate::lock::lock;
use crate::{Answer, Error, RequestOptions, trace};

/// Longest time for which a request without an outcome holds back later commits.
const HOLD_MAX: Duration = Duration::from_millis(10);
/// A larger commit goes singly at once.
const COMMIT_MAX_BYTES: usize = 64 * 1024;
/// Largest number of commits in a request. Further ones get another request.
const REQUEST_MAX_COMMITS: usize = 256;
/// Largest size of a request. Further commits get another request.
const REQUEST_MAX_BYTES: usize = 1024 * 1024;
/// Largest number of queued commits. Further jobs wait for room.
const QUEUE_MAX_COMMITS: usize = 4_096;
/// Room for the key, the trace and the field names of a commit.
const FRAME_BYTES: usize = 256;
/// Time for which commits go singly after a proxy has refused the route.
const SINGLY_TIME: Duration = Duration::from_secs(60);

/// An SQL request that has the same bytes on both routes.
#[derive(Serialize)]
pub(crate) struct KeyedCommit {
    idempotency_key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    traceparent: Option<String>,
    request: Box<RawValue>,
    #[serde(skip)]
    attempts: AtomicU32,
}

impl KeyedCommit {
    /// Returns a commit in the current trace.
    pub fn new(idempotency_key: String, body: &impl Serialize) -> Result<Arc<KeyedCommit>, Error> {
        Ok(Arc::new(KeyedCommit {
            idempotency_key,
            traceparent: trace::traceparent(),
            request: to_raw_value(body).map_err(not_json)?,
            attempts: AtomicU32::new(0),
        }))
    }

    /// Returns the number of its attempts on both routes.
    pub fn attempts(&self) -> u32 {
        self.attempts.load(Ordering::Relaxed)
    }
}

#[derive(Serialize)]
struct SharedBody<'a> {
    commits: Vec<&'a KeyedCommit>,
}

/// One line of the response.
#[derive(Deserialize)]
struct Line {
    commit: usize,
    status: u16,
    index: Option<u64>,
    response: Box<RawValue>,
}

/// Dropping this lets the commits leave that wait behind a request.
type Hold = oneshot::Sender<()>;

/// The reply to a waiting commit.
enum Reply {
    /// The commit has had no effect, and its job sends it.
    Singly(Option<Hold>),
    Sent(Node, Outcome),
}

/// The outcome of a commit in a shared request.
#[derive(Clone)]
enum Outcome {
    /// The status, the log index and the body.
    Response(StatusCode, Option<u64>, Vec<u8>),
    /// The reason why it has no response.
    Lost(String),
    Hung,
}

impl Outcome {
    /// Returns the result that a request of its own would have.
    fn into_attempt<T: DeserializeOwned>(self, node: &Node) -> Option<Attempt<T>> {
        let url = node.url().to_owned();
        match self {
            Outcome::Response(status, index, body) => {
                let answer = Answer {
                    body,
                    index,
                    node: None,
                    url,
                };
                Some(decode(status, answer))
            }
            Outcome::Lost(reason) => {
                let failure = AttemptError::Connection { url, reason };
                Some(Attempt::MaybeHappened(failure))
            }
            Outcome::Hung => None,
        }
    }
}

struct Waiting {
    commit: Arc<KeyedCommit>,
    reply: oneshot::Sender<Reply>,
}

impl Waiting {
    fn finish(self, reply: Reply) {
        // The job may have stopped.
        drop(self.reply.send(reply));
    }
}

/// A handle of the task that groups commits. The task ends when all handles are dropped.
#[derive(Clone, Debug)]
pub(crate) struct Commits {
    route: Arc<Route>,
    queue: mpsc::Sender<Waiting>,
}

impl Commits {
    pub fn start(sender: Arc<Sender>) -> Commits {
        let refused_at = Mutex::default();
        let route = Arc::new(Route { sender, refused_at });
        let (queue, queued) = mpsc::channel(QUEUE_MAX_COMMITS);
        tokio::spawn(run(Arc::clone(&route), queued));
        Commits { route, queue }
    }

    /// Sends a commit, and retries it like [`Sender::send`]. If the future is dropped while the
    /// commit waits, it is not sent.
    pub async fn send<T: DeserializeOwned>(
        &self,
        commit: &Arc<KeyedCommit>,
    ) -> Result<Answer<T>, Error> {
        let (first, _hold) = match self.share(commit).await {
            Reply::Singly(hold) => (None, hold),
            Reply::Sent(node, outcome) => {
                commit.attempts.fetch_add(1, Ordering::Relaxed);
                let attempted = outcome.into_attempt::<T>(&node);
                (Some(Box::new((node, attempted))), None)
            }
        };
        let attach = |request: RequestBuilder, _: bool| {
            commit.attempts.fetch_add(1, Ordering::Relaxed);
            Ok(request.json(&commit.request))
        };
        let options = RequestOptions::idempotent(commit.idempotency_key.as_str());
        let call = post(paths::SQL, &options);
        self.route.sender.send_after(first, call, &attach).await
    }

    async fn share(&self, commit: &Arc<KeyedCommit>) -> Reply {
        let is_large = commit.request.get().len() > COMMIT_MAX_BYTES;
        if is_large || commit.attempts() > 0 || self.route.is_refused() {
            return Reply::Singly(None);
        }
        let (commit, (reply, replied)) = (Arc::clone(commit), oneshot::channel());
        // An error drops `reply`, which is handled below.
        drop(self.queue.send(Waiting { commit, reply }).await);
        replied.await.unwrap_or_else(|_| {
            let lost = Outcome::Lost("the runtime is shutting down".to_owned());
            Reply::Sent(self.route.sender.nodes.preferred(), lost)
        })
    }
}

/// Lets all waiting commits leave as soon as the latest request no longer holds them back.
async fn run(route: Arc<Route>, mut queued: mpsc::Receiver<Waiting>) {
    let mut latest: Option<(Instant, oneshot::Receiver<()>)> = None;
    while let Some(first) = queued.recv().await {
        if let Some((began_at, released)) = latest.take() {
            // Both outcomes end the wait.
            let _ = timeout_at(began_at + HOLD_MAX, released).await;
        }
        let others = std::iter::from_fn(|| queued.try_recv().ok());
        for mut group in groups(std::iter::once(first).chain(others)) {
            let (hold, released) = oneshot::channel();
            latest = Some((Instant::now(), released));
            if group.len() == 1 {
                group.remove(0).finish(Reply::Singly(Some(hold)));
            } else {
                tokio::spawn(Arc::clone(&route).send(group, hold));
            }
        }
    }
}

/// Divides the commits whose jobs still wait into requests that the server accepts.
fn groups(all: impl Iterator<Item = Waiting>) -> Vec<Vec<Waiting>> {
    let (mut groups, mut bytes) = (Vec::<Vec<Waiting>>::new(), 0);
    for waiting in all.filter(|waiting| !waiting.reply.is_closed()) {
        let size = waiting.commit.request.get().len() + FRAME_BYTES;
        bytes += size;
        match groups.last_mut() {
            Some(last) if bytes <= REQUEST_MAX_BYTES && last.len() < REQUEST_MAX_COMMITS => {
                last.push(waiting);
            }
            _ => {
                bytes = size;
                groups.push(vec![waiting]);
            }
        }
    }
    groups
}

fn post<'a>(path: &'a str, options: &'a RequestOptions) -> Call<'a> {
    Call {
        method: Method::POST,
        path,
        body: None,
        options,
        with_token: true,
        waits: Duration::ZERO,
    }
}

/// Sends the shared requests.
#[derive(Debug)]
struct Route {
    sender: Arc<Sender>,
    refused_at: Mutex<Option<Instant>>,
}

impl Route {
    fn is_refused(&self) -> bool {
        lock(&self.refused_at).is_some_and(|at| at.elapsed() < SINGLY_TIME)
    }

    /// Sends one request, and replies to each of its commits.
    async fn send(self: Arc<Self>, group: Vec<Waiting>, hold: Hold) {
        let node = self.sender.nodes.preferred();
        let mut group: Vec<Option<Waiting>> = group.into_iter().map(Some).collect();
        let exchange = Box::pin(self.exchange(&node, &mut group, hold));
        let ended = node.unless_hung(exchange, REQUEST_SILENCE, true).await;
        let outcome = ended.unwrap_or(Some(Outcome::Hung));
        for waiting in group.into_iter().flatten() {
            waiting.finish(match &outcome {
                Some(outcome) => Reply::Sent(node.clone(), outcome.clone()),
                None => Reply::Singly(None),
            });
        }
    }

    /// Returns the outcome of the commits that get no line, or none if they have had no effect.
    async fn exchange(
        &self,
        node: &Node,
        group: &mut [Option<Waiting>],
        hold: Hold,
    ) -> Option<Outcome> {
        let response = match self.request(node, group)?.send().await {
            Ok(response) => response,
            Err(error) if error.is_connect() || error.is_builder() => {
                node.leave();
                return None;
            }
            Err(error) => return Some(Outcome::Lost(root_cause(&error))),
        };
        node.hear();
        let status = response.status();
        if status.is_success() {
            return Some(Outcome::Lost(read_lines(node, response, group, hold).await));
        }
        if matches!(status.as_u16(), 403..=405) {
            *lock(&self.refused_at) = Some(Instant::now());
        }
        // Without the body, the status decides.
        let body = response.bytes().await.unwrap_or_default();
        let is_in_doubt = ReceivedError::read(status.as_u16(), &body).maybe_applied;
        is_in_doubt.then(|| Outcome::Response(status, None, body.to_vec()))
    }

    /// Returns none if the client has not logged in.
    fn request(&self, node: &Node, group: &[Option<Waiting>]) -> Option<RequestBuilder> {
        let token = self.sender.tokens().access.clone()?;
        let (options, left) = (RequestOptions::default(), self.sender.request_timeout());
        let call = post(paths::SQL_COMMITS, &options);
        let request = self.sender.request(node.url(), &call, Some(&token), left);
        let commits = group.iter().flatten().map(|it| &*it.commit).collect();
        let body = SharedBody { commits };
        Some(request.json(&body).timeout(left + ANSWER_GRACE))
    }
}

/// Replies to each commit when its line arrives. Returns the reason why no more lines will.
async fn read_lines(
    node: &Node,
    mut response: Response,
    group: &mut [Option<Waiting>],
    hold: Hold,
) -> String {
    let (mut text, mut hold) = (Vec::<u8>::new(), Some(hold));
    loop {
        let chunk = match response.chunk().await {
            Ok(Some(chunk)) => chunk,
            Ok(None) => return "the response has no outcome of the commit".to_owned(),
            Err(error) => return root_cause(&error),
        };
        node.hear();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            text.extend_from_slice(part);
            if !part.ends_with(b"\n") {
                break;
            }
            // The commit of an invalid line stays in doubt.
            if let Ok(line) = serde_json::from_slice::<Line>(&text)
                && let Ok(status) = StatusCode::from_u16(line.status)
                && let Some(waiting) = group.get_mut(line.commit).and_then(Option::take)
            {
                let body = line.response.get().as_bytes().to_vec();
                let outcome = Outcome::Response(status, line.index, body);
                waiting.finish(Reply::Sent(node.clone(), outcome));
                drop(hold.take());
            }
            text.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the sizes of the groups of `count` commits, of which `stopped` have lost their jobs.
    fn sizes(count: usize, bytes: usize, stopped: usize) -> Vec<usize> {
        let (mut all, mut jobs) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let commit = KeyedCommit::new("key".to_owned(), &"x".repeat(bytes)).unwrap();
            let (reply, replied) = oneshot::channel();
            all.push(Waiting { commit, reply });
            jobs.push(replied);
        }
        jobs.truncate(count - stopped);
        groups(all.into_iter()).iter().map(Vec::len).collect()
    }

    #[test]
    fn groups_keep_the_limits_and_leave_out_stopped_jobs() {
        assert_eq!(sizes(257, 1, 0), [256, 1]);
        assert_eq!(sizes(32, COMMIT_MAX_BYTES - 2, 0), [15, 15, 2]);
        assert_eq!(sizes(3, 1, 2), [1]);
    }
}
