//! A worker: runs a handler for each message of a consumer group.

mod failure;
mod job;
mod lease;
mod tokens;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use types::ErrorCode;

pub use self::failure::Failure;
pub use self::job::Job;
use self::lease::{Group, Lease, PAUSE, may_pass};
pub use self::tokens::TokenWriter;
use crate::{Client, Error};

/// Largest number of requests that wait for a message at once.
const POLLS_MAX: usize = 4;

/// Options of a worker.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct WorkerOptions {
    /// Number of handlers that run at once. Default: 8.
    pub concurrency: usize,
    /// Seconds after which another worker gets the messages of a dead one. Default: 15.
    pub lease_seconds: u64,
    /// Time in which handlers can finish after the worker was told to stop. Default: 25 s.
    pub grace: Duration,
}

impl Default for WorkerOptions {
    fn default() -> WorkerOptions {
        WorkerOptions {
            concurrency: 8,
            lease_seconds: 15,
            grace: Duration::from_secs(25),
        }
    }
}

/// A member of a consumer group.
///
/// ```no_run
/// # async fn example(duet: client::Client) -> Result<(), client::Error> {
/// # use serde_json::json;
/// let worker = duet.worker("chat.questions", "agent", Default::default());
/// let answer = async |job: client::Job| {
///     let sql = "INSERT INTO chat.messages (chat_id, author, body) VALUES ($1, 'agent', $2)";
///     job.write(sql, vec![job.row["chat_id"].clone(), json!("Yes, I am here.")]);
///     Ok(())
/// };
/// worker.run(answer).await
/// # }
/// ```
#[derive(Debug)]
pub struct Worker {
    group: Arc<Group>,
    options: WorkerOptions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Working,
    Finishing,
    OutOfTime,
}

impl Client {
    /// Returns a worker for a topic, whose name includes its namespace.
    pub fn worker(&self, topic: &str, group: &str, options: WorkerOptions) -> Worker {
        let group = Group::new(self.clone(), topic, group, options.lease_seconds);
        Worker {
            group: Arc::new(group),
            options,
        }
    }
}

impl Worker {
    /// Works until SIGTERM or SIGINT, see [`Worker::run_until`].
    #[cfg(unix)]
    pub async fn run<H, F>(&self, handler: H) -> Result<(), Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        use tokio::signal::unix::{SignalKind, signal};

        let failed = |error| Error::Configuration(format!("cannot handle signals: {error}"));
        let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
        let stop = async {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        };
        self.run_until(handler, stop).await
    }

    /// Calls `handler` for each message until `stop` completes, and then lets the handlers finish.
    /// A handler is dropped if its lease is lost. The worker outlasts outages of the cluster.
    ///
    /// # Errors
    /// Those that no retry can cure, such as an unknown topic.
    pub async fn run_until<H, F>(&self, handler: H, stop: impl Future) -> Result<(), Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        if self.options.concurrency == 0 {
            let message = "the concurrency of a worker must be at least 1";
            return Err(Error::Configuration(message.into()));
        }
        let (handler, polls) = (Arc::new(handler), Arc::new(Semaphore::new(POLLS_MAX)));
        let (phase, phases) = watch::channel(Phase::Working);
        let mut places = JoinSet::new();
        for _ in 0..self.options.concurrency {
            let (group, handler) = (Arc::clone(&self.group), Arc::clone(&handler));
            places.spawn(work(group, handler, Arc::clone(&polls), phases.clone()));
        }
        let first = tokio::select! {
            _ = stop => None,
            ended = places.join_next() => ended.and_then(Result::ok),
        };
        phase.send_replace(Phase::Finishing);
        let mut all = pin!(places.join_all());
        let others = match tokio::time::timeout(self.options.grace, &mut all).await {
            Ok(others) => others,
            Err(_) => {
                phase.send_replace(Phase::OutOfTime);
                all.await
            }
        };
        first.into_iter().chain(others).collect()
    }
}

/// Handles one message after the other.
async fn work<H, F>(
    group: Arc<Group>,
    handler: Arc<H>,
    polls: Arc<Semaphore>,
    mut phase: watch::Receiver<Phase>,
) -> Result<(), Error>
where
    H: Fn(Job) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let mut next = None;
    loop {
        let polled = if next.is_some() {
            Ok(next.take())
        } else {
            let _turn = polls.acquire().await;
            if *phase.borrow() != Phase::Working {
                return Ok(());
            }
            group.poll().await
        };
        let lease = match polled {
            Ok(Some(lease)) => Arc::new(lease),
            Ok(None) => continue,
            Err(error) if may_pass(&error) => {
                tracing::warn!(topic = group.topic, %error, "cannot consume; trying again");
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        let is_working = *phase.borrow() == Phase::Working;
        let (handler, leased) = (Arc::clone(&handler), Arc::clone(&lease));
        let attempt = async {
            // A task turns a panic into an error. The set cancels it when the lease is lost.
            let mut task = JoinSet::new();
            if is_working {
                task.spawn(async move { handler(Job::decode(leased).await?).await });
            }
            let outcome = tokio::select! {
                Some(ended) = task.join_next() => ended.unwrap_or_else(|panic| Err(panic.into())),
                _ = phase.wait_for(|phase| !is_working || *phase == Phase::OutOfTime) => {
                    Err(Failure::RetryLater(Duration::ZERO))
                }
            };
            task.abort_all();
            outcome
        };
        let mut keep = pin!(lease.keep());
        let outcome = tokio::select! {
            biased;
            outcome = attempt => outcome,
            () = &mut keep => {
                tracing::warn!(lease = lease.id, "lease lost; work cancelled");
                continue;
            }
        };
        let wants_next = *phase.borrow() == Phase::Working;
        let mut finished = pin!(finish(&lease, outcome, wants_next));
        next = tokio::select! {
            biased;
            next = &mut finished => next,
            // The commit itself may have ended the lease, and its response has the next one.
            () = keep => finished.await,
        };
    }
}

/// Commits or releases a message. Returns the next one if the commit has leased it.
async fn finish(lease: &Lease, outcome: Result<(), Failure>, wants_next: bool) -> Option<Lease> {
    let failure = match outcome {
        Err(failure) => failure,
        Ok(()) => match lease.commit(wants_next).await {
            Ok(next) => return next,
            Err(error) => error.into(),
        },
    };
    if !matches!(failure, Failure::RetryLater(_)) {
        tracing::warn!(lease = lease.id, ?failure, "the work on a message failed");
    }
    if let Err(error) = lease.release(failure).await
        && error.code() != Some(ErrorCode::LeaseLost)
    {
        tracing::warn!(lease = lease.id, %error, "the message returns only when its lease ends");
    }
    None
}
