//! Sends the tokens of all answers of a worker together.

use std::ops::Range;
use std::sync::{Arc, Mutex, Weak};

use api::append::{AppendRequest, AppendResponse, FailedWrite};
use api::{ReceivedError, paths};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::answer::{Answer, GATHER, Size};
use super::failure::Failure;
use super::lease::may_pass;
use crate::lock::lock;
use crate::{Error, RequestOptions, UnknownCause};

/// An answer is forgotten when its handler has ended and its writer is dropped.
type Answers = Mutex<Vec<Weak<Answer>>>;
/// For each write of a request, its answer and the positions of its rows.
type Sent = Vec<(Arc<Answer>, Range<usize>)>;

/// A handle of the task that sends. The task ends when all handles are dropped.
#[derive(Clone, Debug)]
pub struct TokenSender {
    answers: Arc<Answers>,
    wake: mpsc::Sender<()>,
}

impl TokenSender {
    pub fn start() -> TokenSender {
        let (answers, (wake, woken)) = (Arc::default(), mpsc::channel(1));
        tokio::spawn(run(Arc::clone(&answers), woken));
        TokenSender { answers, wake }
    }

    pub fn add(&self, answer: &Arc<Answer>) {
        let mut answers = lock(&self.answers);
        answers.retain(|answer| answer.strong_count() > 0);
        answers.push(Arc::downgrade(answer));
    }

    /// Says that an answer has new text.
    pub fn wake(&self) {
        // A full channel wakes the task too.
        let _ = self.wake.try_send(());
    }

    /// Returns if the task has ended, as it does with its runtime.
    pub async fn ended(&self) {
        self.wake.closed().await;
    }
}

/// Keeps one request in flight, and lets tokens gather unless a request was full.
async fn run(answers: Arc<Answers>, mut woken: mpsc::Receiver<()>) {
    // The processes that have accepted rows since the answers were last repeated.
    let mut epochs = std::collections::BTreeSet::new();
    let mut next_at = Instant::now();
    while woken.recv().await.is_some() {
        while alive(&answers).iter().any(|answer| answer.needs_sender()) {
            if next_at > Instant::now() {
                sleep_until(next_at).await;
            }
            let now = Instant::now();
            let (request, sent, is_full) = gather(&answers, now);
            next_at = if is_full { now } else { now + GATHER };
            let Some(lease) = sent.first().map(|(answer, _)| Arc::clone(&answer.lease)) else {
                continue;
            };
            let options = RequestOptions::read().timeout(lease.short_timeout());
            let client = &lease.group.client;
            let posted = client.post::<_, AppendResponse>(paths::TABLE_APPEND, &request, &options);
            match posted.await.map(|response| response.body) {
                Ok(response) => {
                    let works = |of: &String| *of == response.epoch || response.linked.contains(of);
                    if !epochs.iter().all(works) {
                        alive(&answers).iter().for_each(|answer| answer.doubt());
                        epochs.clear();
                    }
                    epochs.insert(response.epoch.clone());
                    settle(sent, response);
                }
                // A proxy does not pass the route on.
                Err(Error::Refused(error)) if matches!(error.status, 404 | 405) => {
                    for (answer, _) in sent {
                        answer.continue_with_sql();
                    }
                }
                Err(error) => {
                    let (may_pass, failure) = (may_pass(&error), Failure::from(error));
                    for (answer, _) in sent {
                        answer.fail(&failure, may_pass);
                    }
                }
            }
        }
    }
}

fn alive(answers: &Answers) -> Vec<Arc<Answer>> {
    lock(answers).iter().filter_map(Weak::upgrade).collect()
}

/// Returns the next request, its rows, and true if more rows are due than fit into it.
fn gather(answers: &Answers, now: Instant) -> (AppendRequest, Sent, bool) {
    let (mut request, mut sent, mut size) = (AppendRequest::default(), Vec::new(), Size::default());
    let (mut answers, mut served) = (lock(answers), 0);
    for (position, answer) in answers.iter().enumerate() {
        if let Some(answer) = answer.upgrade()
            && let Some((write, rows)) = answer.take(&mut size, now)
        {
            request.writes.push(write);
            sent.push((answer, rows));
            served = position + 1;
        }
        if size.is_full {
            break;
        }
    }
    // The answers that had no room are the first in the next request.
    answers.rotate_left(served);
    (request, sent, size.is_full)
}

/// Tells each answer the outcome of its write.
fn settle(sent: Sent, mut response: AppendResponse) {
    for (position, (answer, rows)) in sent.into_iter().enumerate() {
        let failed = &mut response.failed;
        if let Some(at) = failed.iter().position(|failed| failed.write == position) {
            let error = error_of(failed.swap_remove(at));
            answer.lease.note(&error);
            let may_pass = may_pass(&error);
            answer.fail(&error.into(), may_pass);
        } else if response.durable.contains(&position) {
            answer.continue_with_sql();
        } else {
            answer.accept(rows);
        }
    }
}

/// Returns the error that the same write would get as SQL.
fn error_of(failed: FailedWrite) -> Error {
    let body = serde_json::json!({
        "status": "error", "results": [], "took": 0, "error": failed.error,
    });
    let error = Box::new(ReceivedError::read(
        failed.status,
        body.to_string().as_bytes(),
    ));
    match error.maybe_applied {
        true => Error::Unknown(UnknownCause::Server(error)),
        false => Error::Refused(error),
    }
}
