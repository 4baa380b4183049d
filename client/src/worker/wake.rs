//! Runs a worker for the duration of a request, which the leader sends to a group's `wake_url`.

use std::fmt;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tokio::time::{sleep, timeout};

use super::failure::Failure;
use super::job::Job;
use super::lease::Group;
use super::places::Mode;
use super::signature::Verifier;
use super::{RELEASE_MAX, Worker};
use crate::Error;

/// A larger body gets the status 413.
const BODY_MAX_BYTES: usize = 16 * 1024;

type Work = Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>;

/// Options of a [`WakeHandler`].
#[derive(Clone)]
#[non_exhaustive]
pub struct WakeOptions {
    /// The group's `wake_secret`. While you replace it, list both the old and the new one.
    pub secrets: Vec<String>,
    /// Longest time until the response. Default: 25 s.
    ///
    /// The last 2 s, but at most a quarter, are kept for returning messages. A handler that still
    /// runs then is dropped. That costs an attempt only if its run began in the first quarter of
    /// the time for work, and has committed no step.
    pub time: Duration,
    /// Time before the handlers are dropped in which no job begins, and no step except the first
    /// new one of a run. Default: a third of `time`.
    pub grace: Option<Duration>,
}

impl WakeOptions {
    /// Returns the default options with this secret.
    pub fn new(secret: impl Into<String>) -> WakeOptions {
        WakeOptions {
            secrets: vec![secret.into()],
            time: Duration::from_secs(25),
            grace: None,
        }
    }
}

impl fmt::Debug for WakeOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WakeOptions")
            .field("time", &self.time)
            .field("grace", &self.grace)
            .finish_non_exhaustive()
    }
}

/// The response to a wake-up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "send it as the response to the request"]
pub struct WakeResponse {
    /// The HTTP status. It is 200 if the worker has run, even if jobs have failed or are left.
    pub status: u16,
    /// The body, which is empty or describes the error in plain text.
    pub text: String,
}

impl WakeResponse {
    fn new(status: u16, text: impl Into<String>) -> WakeResponse {
        let text = text.into();
        WakeResponse { status, text }
    }
}

/// Serves the requests to a group's `wake_url`, in any web framework. Clones are cheap.
///
/// ```no_run
/// # use client::{Client, Error, Job, WakeOptions};
/// # async fn example(duet: Client, secret: &str) -> Result<(), Error> {
/// # let (method, headers, body) = ("POST", [("", "")], b"");
/// let worker = duet.worker("chat.questions", "agent", Default::default());
/// let answer = async |_job: Job| Ok(());
/// let wake = worker.wake_handler(answer, WakeOptions::new(secret))?;
/// // In the route:
/// let response = wake.handle(method, headers, body).await;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct WakeHandler {
    group: Arc<Group>,
    verifier: Arc<Verifier>,
    /// Runs the worker once.
    work: Arc<dyn Fn() -> Work + Send + Sync>,
}

impl Worker {
    /// Returns a handler of wake-ups that calls `handler` for each message. Each request gets the
    /// worker's full concurrency, and [`WakeOptions::grace`] replaces its grace time.
    ///
    /// # Errors
    /// [`Error::Configuration`] if a secret or another option is invalid.
    pub fn wake_handler<H, F>(
        mut self,
        handler: H,
        options: WakeOptions,
    ) -> Result<WakeHandler, Error>
    where
        H: Fn(Job) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.options.check()?;
        let WakeOptions {
            secrets,
            time,
            grace,
        } = options;
        let (work_time, grace) = (time - RELEASE_MAX.min(time / 4), grace.unwrap_or(time / 3));
        if grace >= work_time {
            return Err(Error::Configuration(format!(
                "the grace time of a wake handler must be less than {work_time:?}; raise its time"
            )));
        }
        // Only `hurry` ends the grace time, also after an error.
        self.options.grace = Duration::MAX;
        let group = Arc::clone(&self.group);
        let (worker, handler) = (Arc::new(self.stop_between_steps(true)), Arc::new(handler));
        let work = move || -> Work {
            let (worker, handler) = (Arc::clone(&worker), Arc::clone(&handler));
            Box::pin(async move {
                let (stop, hurry) = (sleep(work_time - grace), sleep(work_time));
                let mode = Mode::WakeUp(work_time);
                let work = worker.work(move |job| handler(job), mode, stop, hurry);
                // Messages that could not be released in time return when their leases end.
                timeout(time, work).await.unwrap_or(Ok(()))
            })
        };
        Ok(WakeHandler {
            group,
            verifier: Arc::new(Verifier::new(&secrets)?),
            work: Arc::new(work),
        })
    }
}

impl WakeHandler {
    /// Verifies a request, and then runs jobs until none is left or the time is nearly over. Once
    /// begun, the work goes on even if the future is dropped.
    ///
    /// `headers` are names with their values, such as an `&http::HeaderMap`. `body` must be the
    /// bytes as they were received, of which the caller need not read more than 16 KiB.
    ///
    /// A refused request causes no request to Duet. It gets 405 unless it is a POST, 413 if it is
    /// too large, 401 without a valid signature, and 400 if it is not a wake-up of this group. An
    /// error of the worker, such as an unreachable cluster, gives 500.
    #[must_use = "no job runs until the future is awaited"]
    pub fn handle(
        &self,
        method: &str,
        headers: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<[u8]>)>,
        body: &[u8],
    ) -> Pin<Box<dyn Future<Output = WakeResponse> + Send>> {
        let refusal = if method != "POST" {
            WakeResponse::new(405, "a wake-up must be a POST")
        } else if body.len() > BODY_MAX_BYTES {
            WakeResponse::new(413, format!("the body exceeds {BODY_MAX_BYTES} bytes"))
        } else if !self.verifier.accepts(headers, body, SystemTime::now()) {
            WakeResponse::new(401, "the signature is missing, wrong or too old")
        } else if !self.is_own_wake_up(body) {
            let target = self.group.target();
            WakeResponse::new(400, format!("this URL takes only wake-ups of {target}"))
        } else {
            return Box::pin(respond((self.work)()));
        };
        Box::pin(ready(refusal))
    }

    fn is_own_wake_up(&self, body: &[u8]) -> bool {
        let event: Value = serde_json::from_slice(body).unwrap_or_default();
        let (data, group) = (&event["data"], &self.group);
        event["type"] == "duet.wake" && data["topic"] == group.topic && data["group"] == group.name
    }
}

impl fmt::Debug for WakeHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WakeHandler")
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}

async fn respond(work: Work) -> WakeResponse {
    // A web server drops this future if the leader goes away, which must not abort the jobs.
    let error = match tokio::spawn(work).await {
        Ok(Ok(())) => return WakeResponse::new(200, ""),
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::warn!(error, "the worker of a wake-up failed");
    WakeResponse::new(500, error)
}
