//! A worker: runs a handler for each message of a consumer group.

mod answer;
mod cancels;
mod children;
mod commit;
mod failure;
mod job;
mod lease;
mod places;
mod results;
mod sender;
mod signals;
mod signature;
mod status;
mod steps;
mod tokens;
mod wake;
mod write;

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub use self::children::{Child, ChildFailed, ChildOutcome, ChildState, Parent};
pub use self::failure::Failure;
pub use self::job::Job;
use self::lease::Group;
use self::places::{Mode, Phase, Places};
pub use self::status::{JobState, JobStatus};
pub use self::steps::{RaceMember, RaceWinner, Signal, WaitError};
pub use self::tokens::TokenWriter;
pub use self::wake::{WakeHandler, WakeOptions, WakeResponse};
pub use self::write::JobWrite;
use crate::{Client, Error};

/// Longest time in which a worker that is out of time still tries to return its messages.
const RELEASE_MAX: Duration = Duration::from_secs(2);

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
    /// Seconds after which a handler is dropped and its attempt fails. Default: no limit.
    pub timeout_seconds: Option<u64>,
}

impl Default for WorkerOptions {
    fn default() -> WorkerOptions {
        WorkerOptions {
            concurrency: 8,
            lease_seconds: 15,
            grace: Duration::from_secs(25),
            timeout_seconds: None,
        }
    }
}

impl WorkerOptions {
    fn check(&self) -> Result<(), Error> {
        if self.concurrency == 0 || self.timeout_seconds == Some(0) {
            let message = "the concurrency and the timeout of a worker must be at least 1";
            return Err(Error::Configuration(message.into()));
        }
        Ok(())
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
    stops_between_steps: bool,
}

impl Client {
    /// Returns a worker for a topic, whose name includes its namespace.
    pub fn worker(&self, topic: &str, group: &str, options: WorkerOptions) -> Worker {
        let group = Group::new(self.clone(), topic, group, options.lease_seconds);
        Worker {
            group: Arc::new(group),
            options,
            stops_between_steps: false,
        }
    }
}

impl Worker {
    /// With `true`, a worker that was told to stop begins no new [step](Job::step). It lets the
    /// running steps commit, drops the handler, and returns the message, which costs no attempt.
    /// Default: `false`.
    #[must_use]
    pub fn stop_between_steps(mut self, stops: bool) -> Worker {
        self.stops_between_steps = stops;
        self
    }

    /// Works until SIGTERM or SIGINT, see [`Worker::run_until`]. A second signal ends the grace
    /// time.
    #[cfg(unix)]
    pub async fn run<H, F>(&self, handler: H) -> Result<(), Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let (stop, hurry) = (signals(1)?, signals(2)?);
        self.work(handler, Mode::UntilStopped, stop, hurry).await
    }

    /// Calls `handler` for each message until `stop` completes, and then lets the handlers finish.
    /// A handler is dropped if its lease is lost. The worker outlasts outages of the cluster.
    /// After the grace time it drops the handlers, and returns within 2 s.
    ///
    /// # Errors
    /// Those that no retry can cure, such as an unknown topic.
    pub async fn run_until<H, F>(&self, handler: H, stop: impl Future) -> Result<(), Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.work(handler, Mode::UntilStopped, stop, pending())
            .await
    }

    /// Calls `handler` for each message until none is ready and no handler runs. That includes the
    /// messages which the handlers cause, but not delayed or waiting ones. It is meant for tests.
    ///
    /// # Errors
    /// Those of [`Worker::run_until`].
    pub async fn run_until_idle<H, F>(&self, handler: H) -> Result<(), Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.work(handler, Mode::UntilIdle, pending::<()>(), pending())
            .await
    }

    /// Works until `stop` completes. `hurry` ends the grace time.
    async fn work<H, F>(
        &self,
        handler: H,
        mode: Mode,
        stop: impl Future,
        hurry: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let options = &self.options;
        options.check()?;
        let group = Arc::clone(&self.group);
        let places = Places::new(
            group,
            handler,
            options.timeout_seconds,
            mode,
            self.stops_between_steps,
        );
        let mut tasks = JoinSet::new();
        for _ in 0..options.concurrency {
            tasks.spawn(Arc::clone(&places).work());
        }
        let mut hurry = pin!(hurry);
        let (first, grace) = tokio::select! {
            _ = stop => (None, options.grace),
            () = &mut hurry => (None, Duration::ZERO),
            ended = tasks.join_next() => (ended.and_then(Result::ok), options.grace),
        };
        places.stop(Phase::Finishing);
        let finish = async {
            let others = tasks.join_all().await;
            // If this fails, the messages return when their leases end.
            drop(timeout(RELEASE_MAX, self.group.release_abandoned()).await);
            others
        };
        let give_up = async {
            if !grace.is_zero() {
                // Both outcomes end the grace time.
                drop(timeout(grace, hurry).await);
            }
            places.stop(Phase::OutOfTime);
            sleep(RELEASE_MAX).await;
        };
        let others = tokio::select! {
            others = finish => others,
            () = give_up => Vec::new(),
        };
        first.into_iter().chain(others).collect()
    }
}

/// Returns a future that completes after this number of the signals SIGTERM and SIGINT.
#[cfg(unix)]
fn signals(count: usize) -> Result<impl Future<Output = ()>, Error> {
    use tokio::signal::unix::{SignalKind, signal};

    let failed = |error| Error::Configuration(format!("cannot handle signals: {error}"));
    let mut terminate = signal(SignalKind::terminate()).map_err(failed)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failed)?;
    Ok(async move {
        for _ in 0..count {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = interrupt.recv() => {}
            }
        }
    })
}
