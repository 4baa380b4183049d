//! The leader's end of an append stream. Requests are sent as the log grows, without waiting for
//! the responses, which arrive in order.
//!
//! A request without entries only reports a commit. If the follower allows it, such a request waits
//! for the next entry, which reports the commit too. A single client would otherwise cause two
//! requests for each of its writes, with two responses. Such a follower also learns of commits only
//! every few milliseconds, so that it applies several entries in one run.
//!
//! If the quorum does not need such a follower either, its stream pauses after each request. The
//! next request then has several entries, which share one fsync. Only one stream pauses at a time,
//! so the others still form a quorum. If one of them fails, a commit waits until the pause ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::peers::Peer;
use crate::rpc::convert::append_result;
use crate::rpc::messages::{AppendRequest, AppendResponse};
use crate::rpc::path;
use crate::type_config::TypeConfig;

/// Timeout of a response. It is long enough for a slow fsync of a large request. The core has no
/// timeout of its own, and sends no further heartbeat to a node while it waits for a response.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum timeout for opening a stream. The core's own timeout fits a heartbeat and is too short.
const OPEN_TIMEOUT_MIN: Duration = Duration::from_secs(1);
/// Longest time for which the report of a commit waits for the next entry. Also the time for which
/// requests with entries repeat the last report, instead of reporting later commits, and the length
/// of a pause.
const COMMIT_DELAY: Duration = Duration::from_millis(5);
/// Maximum number of encoded requests that wait for the connection.
const ENCODED_MAX: usize = 4;

type Response = Result<AppendResult<TypeConfig>, Status>;

/// An open stream.
struct AppendStream {
    answers: Streaming<AppendResponse>,
    peer: Peer,
    shared: Arc<Shared>,
    /// Number of responses received so far.
    answered: u64,
    /// Stops the sending task when the stream is dropped. The task may be waiting for room in the
    /// queue, and the connection alone may notice the end late.
    _sending: AbortOnDrop,
}

/// State that the sending task and the receiver of the responses share.
#[derive(Default)]
struct Shared {
    /// Number of requests sent so far.
    sent: AtomicU64,
    /// See [`AppendResponse::commits_can_wait`].
    commits_can_wait: AtomicBool,
    /// Index of the last entry that the follower has acknowledged.
    acknowledged: AtomicU64,
}

struct AbortOnDrop(JoinHandle<()>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Opens a stream and sends `requests` on it as they come.
pub(super) async fn open<S>(
    peer: &Peer,
    requests: S,
    timeout: Duration,
) -> Result<impl Stream<Item = Response> + Send + use<S>, Status>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let (encoded, queue) = mpsc::channel::<AppendRequest>(ENCODED_MAX);
    let shared = Arc::<Shared>::default();
    let sending = send(
        requests,
        encoded,
        Arc::clone(&shared),
        peer.pauses(),
        COMMIT_DELAY,
    );
    let sending = AbortOnDrop(tokio::spawn(sending));
    let timeout = timeout.max(OPEN_TIMEOUT_MIN);
    let answers = peer
        .streaming(path::APPEND, ReceiverStream::new(queue), timeout)
        .await?;
    let stream = AppendStream {
        answers,
        peer: peer.clone(),
        shared,
        answered: 0,
        _sending: sending,
    };
    Ok(stream::unfold(Some(stream), |stream| async move {
        let mut stream = stream?;
        match stream.next().await {
            Some(Ok(Ok(matching))) => Some((Ok(Ok(matching)), Some(stream))),
            // The stream ends after a conflict, a later vote or an error.
            Some(last) => Some((last, None)),
            None => None,
        }
    }))
}

/// Encodes and sends the requests, except for reports of commits that the next request repeats. A
/// report that has replaced another one is sent at once. Otherwise a series of commits could delay
/// the first of them for long. `delay` is [`COMMIT_DELAY`], except in tests.
async fn send<S>(
    requests: S,
    encoded: mpsc::Sender<AppendRequest>,
    shared: Arc<Shared>,
    pauses: Arc<Semaphore>,
    delay: Duration,
) where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin,
{
    let mut requests = requests.fuse();
    let mut next = requests.next().await;
    let (mut reported, mut report_again_at) = (None, Instant::now());
    while let Some(mut request) = next {
        let commits_can_wait = shared.commits_can_wait.load(Ordering::Relaxed);
        if request.entries.is_empty()
            && commits_can_wait
            && let Ok(Some(later)) = tokio::time::timeout(delay, requests.next()).await
        {
            request = later;
        }
        let may_pause = commits_can_wait && is_spare(&request, &shared);
        // A commit that is left out here is not lost, because the commit of these entries will be
        // reported too.
        let now = Instant::now();
        if commits_can_wait && !request.entries.is_empty() && now < report_again_at {
            request.leader_commit = reported;
        } else {
            (reported, report_again_at) = (request.leader_commit, now + delay);
        }
        shared.sent.fetch_add(1, Ordering::Relaxed);
        if encoded.send(request.into()).await.is_err() {
            return;
        }
        if may_pause && let Ok(_only_pause) = pauses.try_acquire() {
            tokio::time::sleep(delay).await;
        }
        next = requests.next().await;
    }
}

/// Returns true if an entry was committed without the follower, although the follower is not
/// catching up: with this request, it has been sent all committed entries.
fn is_spare(request: &AppendEntriesRequest<TypeConfig>, shared: &Shared) -> bool {
    let last = request
        .entries
        .last()
        .map(|entry| entry.log_id)
        .or(request.prev_log_id);
    let acknowledged = shared.acknowledged.load(Ordering::Relaxed);
    request
        .leader_commit
        .is_some_and(|committed| acknowledged < committed.index && Some(committed) <= last)
}

impl AppendStream {
    async fn next(&mut self) -> Option<Response> {
        loop {
            // The timeout applies only to a request that is already waiting now. One that is sent
            // during the wait gets another full timeout.
            let is_waiting = self.shared.sent.load(Ordering::Relaxed) > self.answered;
            match tokio::time::timeout(ANSWER_TIMEOUT, self.answers.message()).await {
                Ok(Ok(Some(answer))) => {
                    self.answered += 1;
                    let commits_can_wait = &self.shared.commits_can_wait;
                    commits_can_wait.store(answer.commits_can_wait, Ordering::Relaxed);
                    let result = append_result(answer);
                    if let Ok(Ok(Some(matching))) = &result {
                        self.shared
                            .acknowledged
                            .fetch_max(matching.index, Ordering::Relaxed);
                    }
                    return Some(result);
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => {
                    self.peer.observe(&status);
                    return Some(Err(status));
                }
                Err(_) if is_waiting => {
                    return Some(Err(Status::deadline_exceeded(
                        "no response on the append stream",
                    )));
                }
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::{LeaderId, LogEntry, LogId, Payload, Vote};

    fn id(index: u64) -> LogId {
        let leader_id = LeaderId {
            term: 1,
            node_id: 1,
        };
        LogId { leader_id, index }
    }

    /// A request that reports the commit of the entry `committed`, with the entry `index`, if any.
    fn request(committed: u64, index: Option<u64>) -> AppendEntriesRequest<TypeConfig> {
        let entry = |index| LogEntry {
            log_id: id(index),
            payload: Payload::Blank,
        };
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: index.map(entry).into_iter().collect(),
            leader_commit: Some(id(committed)),
        }
    }

    /// Sends some requests, and returns for each one that was sent the commit that it reports.
    async fn sent(commits_can_wait: bool) -> Vec<u64> {
        let requests = [
            request(1, Some(2)),
            request(2, None),
            request(2, Some(3)),
            request(3, None),
            request(4, None),
            request(5, None),
        ];
        let shared = Arc::new(Shared {
            commits_can_wait: AtomicBool::new(commits_can_wait),
            ..Shared::default()
        });
        let (encoded, mut queue) = mpsc::channel(requests.len());
        let delay = Duration::from_secs(3_600);
        let no_pauses = Arc::new(Semaphore::new(0));
        send(
            stream::iter(requests),
            encoded,
            Arc::clone(&shared),
            no_pauses,
            delay,
        )
        .await;
        let mut commits = Vec::new();
        while let Some(request) = queue.recv().await {
            commits.extend(request.committed.map(|committed| committed.index));
        }
        assert_eq!(shared.sent.load(Ordering::Relaxed), commits.len() as u64);
        commits
    }

    #[tokio::test]
    async fn commits_are_reported_together_if_nobody_waits_for_them() {
        assert_eq!(sent(false).await, [1, 2, 2, 3, 4, 5]);
        // The second entry follows at once, so it repeats the first report. The last commits have
        // no next entry. The report of 4 has replaced that of 3, so it does not wait too.
        assert_eq!(sent(true).await, [1, 1, 4, 5]);
    }

    #[tokio::test]
    async fn only_a_follower_that_the_quorum_does_not_need_pauses() {
        // The acknowledged entry, the committed one, the one in the request, and the free permits.
        for (acknowledged, committed, entry, permits, pauses) in [
            (5, 7, 8, 1, true),
            (7, 7, 8, 1, false),
            (5, 99, 8, 1, false),
            (5, 7, 8, 0, false),
        ] {
            let shared = Arc::new(Shared {
                commits_can_wait: AtomicBool::new(true),
                acknowledged: AtomicU64::new(acknowledged),
                ..Shared::default()
            });
            let (encoded, mut queue) = mpsc::channel(1);
            let requests = stream::iter([request(committed, Some(entry))]);
            let sending = send(
                requests,
                encoded,
                shared,
                Arc::new(Semaphore::new(permits)),
                Duration::from_secs(3_600),
            );
            assert_eq!(
                futures::FutureExt::now_or_never(sending).is_none(),
                pauses,
                "{acknowledged}, {committed}, {permits}"
            );
            assert!(queue.try_recv().is_ok());
        }
    }
}
