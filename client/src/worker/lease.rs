//! The requests that lease a message, keep it, and return it.

use std::collections::HashSet;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;
use std::{env, fs, process};

use api::append::AppendFence;
use api::results::SchemaField;
use api::sql::SqlStatement;
use api::topics::{ExtendRequest, Message, NackRequest, PayloadFormat, StartPosition};
use api::{ConsumeRequest, ConsumeResponse, SqlRequest, SqlResponse, paths};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use types::ErrorCode;
use types::limits::NACK_DELAY_MAX_MS;

use super::failure::Failure;
use super::write::{Write, literal, qualified, statement};
use crate::claims::Claims;
use crate::lock::lock;
use crate::topics::once;
use crate::trace::Span;
use crate::{Client, Error, RequestOptions};

/// The host and the process id, by which the history of a group names this worker.
pub static WORKER_NAME: LazyLock<String> = LazyLock::new(|| {
    let host = fs::read_to_string("/proc/sys/kernel/hostname").or_else(|_| env::var("HOSTNAME"));
    let host = host.unwrap_or_else(|_| "unknown".to_owned());
    format!("{:.60}:{}", host.trim(), process::id())
});

/// Pause before a request is repeated that no node has served.
pub const PAUSE: Duration = Duration::from_millis(250);
/// Longest delay of a failed message in a group without a backoff, in seconds.
const BACKOFF_MAX_SECONDS: u64 = 300;
/// The server keeps 4 KiB of an error.
const ERROR_MAX_CHARACTERS: usize = 4_096;
/// Number of times that a request of a job can fail although the cluster works.
const OWN_FAILURES_MAX: u32 = 5;

/// A consumer group, as one worker uses it.
#[derive(Debug)]
pub struct Group {
    pub client: Client,
    pub topic: String,
    pub name: String,
    pub lease_seconds: u64,
    pub claims: Claims,
}

impl Group {
    pub fn new(client: Client, topic: &str, name: &str, lease_seconds: u64) -> Group {
        Group {
            client,
            topic: topic.to_owned(),
            name: name.to_owned(),
            lease_seconds,
            claims: Claims::default(),
        }
    }

    /// Returns the topic and the group as statements name them.
    pub fn target(&self) -> String {
        format!("{} GROUP {}", qualified(&self.topic), literal(&self.name))
    }

    /// Waits once for a message, for up to this number of seconds.
    pub async fn poll(self: &Arc<Group>, seconds: u64) -> Result<Option<Lease>, Error> {
        let mut request = ConsumeRequest::default();
        (request.topic_id, request.group_id) = (self.topic.clone(), Some(self.name.clone()));
        request.start = Some(StartPosition::Earliest);
        request.limit = Some(1);
        request.timeout_seconds = Some(seconds);
        request.lease_seconds = Some(self.lease_seconds);
        request.consumer_id = Some(WORKER_NAME.clone());
        request.payload_format = Some(PayloadFormat::Json);
        request.column_types = Some(true);
        let options = RequestOptions::read().timeout(Duration::from_secs(3));
        let polled = self.claims.poll(&self.client, &request, &options);
        Ok(self.lease(polled.await?.body))
    }

    /// Returns the messages of lost responses to the group. Only a poll can do that.
    pub async fn release_abandoned(self: &Arc<Group>) -> Result<(), Error> {
        if self.claims.has_abandoned()
            && let Some(lease) = self.poll(0).await?
        {
            lease.release(Failure::RetryLater(Duration::ZERO)).await?;
        }
        Ok(())
    }

    pub fn lease(self: &Arc<Group>, mut delivery: ConsumeResponse) -> Option<Lease> {
        let message = delivery.messages.pop()?;
        let mut schemas = delivery.schemas.into_iter();
        let columns = message.schema.and_then(|position| schemas.nth(position));
        Some(Lease {
            group: Arc::clone(self),
            id: delivery.lease_id?,
            message,
            columns: columns.unwrap_or_default(),
            received_at: Instant::now(),
            writes: Mutex::new(Writes::Open(Vec::new())),
            result: Mutex::default(),
            transaction: Mutex::default(),
            transaction_turn: tokio::sync::Mutex::new(()),
            is_cancelled: watch::Sender::new(false),
            has_new_step: AtomicBool::new(false),
            may_wait: AtomicBool::new(false),
            token_rows: AtomicU32::new(0),
            incurable: Mutex::default(),
            rejections: Mutex::default(),
            full_family: Mutex::default(),
            extensions: AtomicU32::new(0),
            is_over: AtomicBool::new(false),
            lost: Notify::new(),
        })
    }
}

/// The statements that commit with the acknowledgement.
#[derive(Debug)]
pub enum Writes {
    /// The handler runs, and can add more.
    Open(Vec<Write>),
    /// The handler has succeeded, and the commit has taken them.
    Taken,
    /// The attempt has failed or was cancelled.
    Discarded,
}

/// The failures of one request of a job.
#[derive(Debug, Default)]
pub struct Failures {
    /// The number of those that no outage explains.
    own: u32,
    /// The number of extensions at the last one.
    extensions: Option<u32>,
}

/// A worker's claim to a message.
#[derive(Debug)]
pub struct Lease {
    pub group: Arc<Group>,
    pub id: String,
    pub message: Message,
    /// The columns that its row had when it was written. Empty for a published message, and if the
    /// worker may not read the table.
    pub columns: Vec<SchemaField>,
    pub received_at: Instant,
    pub writes: Mutex<Writes>,
    /// The result of a child, as JSON text.
    pub result: Mutex<Option<String>>,
    /// The id of the open transaction in which the writes are being sent.
    pub transaction: Mutex<Option<String>>,
    /// Concurrent commits take turns to have an open transaction.
    pub transaction_turn: tokio::sync::Mutex<()>,
    /// True if the worker knows that the message is cancelled.
    pub is_cancelled: watch::Sender<bool>,
    /// True if this run of the handler has committed a step.
    pub has_new_step: AtomicBool,
    /// True if a WAIT may have ended the lease, which is no failure.
    pub may_wait: AtomicBool,
    /// The next `n` in ordinary tables, whose key need not include the question.
    pub token_rows: AtomicU32,
    /// The texts of the errors that each attempt would get again.
    incurable: Mutex<HashSet<String>>,
    /// The texts of the errors that reject the message in every group.
    rejections: Mutex<HashSet<String>>,
    /// The texts of the errors of spawns beyond the limit on unfinished descendants.
    full_family: Mutex<HashSet<String>>,
    /// The number of successful extensions.
    extensions: AtomicU32,
    /// True if the lease is no longer extended.
    is_over: AtomicBool,
    lost: Notify,
}

impl Lease {
    /// Returns the number of this attempt, from 1.
    pub fn attempt(&self) -> u32 {
        self.message.deliveries.unwrap_or(1)
    }

    /// Extends the lease. Returns when the cluster refuses that, however long it is unreachable.
    pub async fn keep(&self) {
        let length = Duration::from_secs(self.group.lease_seconds);
        let mut request = ExtendRequest::default();
        (request.topic_id, request.group_id) = (self.group.topic.clone(), self.group.name.clone());
        (request.lease_id, request.lease_seconds) = (self.id.clone(), self.group.lease_seconds);
        let options = RequestOptions::read().timeout(self.short_timeout());
        let extend = async {
            let mut extended_at = Instant::now();
            loop {
                tokio::time::sleep_until(extended_at + length / 3).await;
                extended_at = Instant::now();
                let extended = self.post::<IgnoredAny>(paths::TOPICS_EXTEND, &request, &options);
                if extended.await.is_err() {
                    return;
                }
                self.extensions.fetch_add(1, Ordering::Relaxed);
            }
        };
        tokio::select! {
            () = extend => {}
            () = self.lost.notified() => {}
        }
        self.end();
    }

    /// Notes that the lease is no longer extended.
    pub fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
        self.discard_writes();
    }

    /// Refuses further writes, and forgets those that no commit has taken.
    pub fn discard_writes(&self) {
        let mut writes = lock(&self.writes);
        if let Writes::Open(_) = *writes {
            *writes = Writes::Discarded;
        }
    }

    /// Commits a statement that may be repeated, if the lease still lasts.
    pub async fn write(&self, write: SqlStatement) -> Result<(), Error> {
        let options = RequestOptions::read().timeout(self.short_timeout());
        let body = SqlRequest::with_statements(vec![self.own("FENCE"), write]);
        let written = self.post::<IgnoredAny>(paths::SQL, &body, &options);
        written
            .await
            .map(drop)
            .inspect_err(|error| self.note(error))
    }

    /// Ends the handler if the error of a fenced write says that the lease is lost.
    pub fn note(&self, error: &Error) {
        if error.code() == Some(ErrorCode::LeaseLost) {
            self.lost.notify_one();
        }
    }

    /// Notes that no further attempt is useful if this failure ends the handler.
    pub fn note_incurable(&self, failure: &Failure) {
        if let Failure::Error(text) = failure {
            lock(&self.incurable).insert(text.clone());
        }
    }

    /// Notes that the message is rejected if an error with this text ends the handler.
    pub fn note_rejection(&self, text: String) {
        lock(&self.rejections).insert(text);
    }

    /// Notes that an error with this text passes when descendants of the job finish.
    pub fn note_full_family(&self, text: String) {
        lock(&self.full_family).insert(text);
    }

    /// Returns true if the limit on unfinished descendants has caused the failure with this text.
    pub fn is_full_family(&self, text: &str) -> bool {
        contains_any(text, &self.full_family) && !contains_any(text, &self.rejections)
    }

    /// Ends the handler, and commits none of its writes.
    pub fn lose(&self) {
        self.discard_writes();
        self.lost.notify_one();
    }

    /// Starts the span of the job.
    pub fn start_span(&self) -> Span {
        let (group, message) = (&self.group, &self.message);
        Span::of_job(
            (&group.topic, &group.name, WORKER_NAME.as_str()),
            (message.partition_id, message.offset),
            self.attempt(),
            message.traceparent.as_deref(),
        )
    }

    /// Marks the span of the job or of a step as failed. A cancel and a delay are no errors.
    pub fn fail_span(&self, span: &Span, failure: &Failure) {
        let is_cancelled = *self.is_cancelled.borrow();
        match failure {
            Failure::Error(_) if !is_cancelled => span.fail("Error"),
            Failure::Reject(_) if !is_cancelled => span.fail("Reject"),
            _ => {}
        }
    }

    /// Returns the condition that the lease still lasts.
    pub fn fence(&self) -> AppendFence {
        let mut fence = AppendFence::default();
        (fence.topic_id, fence.group_id) = (self.group.topic.clone(), self.group.name.clone());
        fence.lease_id.clone_from(&self.id);
        fence
    }

    /// Returns the message to its group.
    pub async fn release(&self, failure: Failure) -> Result<(), Error> {
        let mut body = NackRequest::default();
        (body.topic_id, body.group_id) = (self.group.topic.clone(), self.group.name.clone());
        body.lease_id.clone_from(&self.id);
        let shortened = |text: String| Some(text.chars().take(ERROR_MAX_CHARACTERS).collect());
        match failure {
            Failure::RetryLater(delay) => {
                let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
                body.delay_ms = Some(delay_ms.min(NACK_DELAY_MAX_MS));
                body.count_attempt = Some(false);
            }
            Failure::Reject(text) => (body.error, body.reject) = (shortened(text), Some(true)),
            Failure::Error(text) if contains_any(&text, &self.rejections) => {
                (body.error, body.reject) = (shortened(text), Some(true));
            }
            Failure::Error(text) => {
                let seconds = 2_u64.saturating_pow(self.attempt().saturating_sub(1));
                let delay_ms = seconds.min(BACKOFF_MAX_SECONDS) * 1_000;
                // If the options are unknown, a needless delay is better than a busy loop.
                let options = self.group_options().await.unwrap_or_default();
                let is_set = |name: &str| options[name].as_u64().is_some_and(|value| value > 0);
                // Any other group keeps the message until the code is repaired.
                let gives_up = is_set("max_deliveries") || options["dead_letter"].is_string();
                if gives_up && contains_any(&text, &self.incurable) {
                    body.reject = Some(true);
                } else if !is_set("backoff_ms") && !is_set("max_deliveries") {
                    body.delay_ms = Some(delay_ms);
                }
                body.error = shortened(text);
            }
        }
        match self.nack(&body).await {
            Err(Error::Refused(error)) if matches!(error.status, 400 | 413) => {
                tracing::warn!(lease = self.id, %error, "nack refused; sending a plain one");
                body.delay_ms = None;
                body.error = body.error.map(|_| format!("the nack was refused: {error}"));
                self.nack(&body).await
            }
            released => released,
        }
    }

    async fn nack(&self, body: &NackRequest) -> Result<(), Error> {
        let options = once().timeout(self.short_timeout());
        let released = self.post::<IgnoredAny>(paths::TOPICS_NACK, body, &options);
        released.await.map(drop)
    }

    /// Runs a statement that only reads.
    pub async fn read(&self, request: &SqlRequest) -> Result<SqlResponse, Error> {
        self.post(paths::SQL, request, &RequestOptions::read())
            .await
    }

    /// Returns a statement that runs as the message's user, if it has one.
    pub fn as_user(&self, sql: &str, params: Vec<Value>) -> SqlStatement {
        statement(self.message.user.as_deref(), sql, params)
    }

    /// Returns the options of the group as a JSON object.
    async fn group_options(&self) -> Result<Value, Error> {
        let sql = "SELECT options FROM system.consumer_groups \
                   WHERE topic_id = $1 AND group_id = $2 LIMIT 1";
        let names = [&self.group.topic, &self.group.name].map(|name| name.as_str().into());
        let found = self
            .read(&SqlRequest::with_params(sql, names.into()))
            .await?;
        let rows = found.results.into_iter().filter_map(|result| result.rows);
        let cell = rows.flatten().flatten().next().unwrap_or_default();
        Ok(cell.as_str().unwrap_or("").parse().unwrap_or_default())
    }

    /// A node that is cut off must not use up the lease, so this leaves time to try another one.
    pub fn short_timeout(&self) -> Duration {
        let sixth = Duration::from_secs(self.group.lease_seconds) / 6;
        sixth.clamp(Duration::from_secs(1), Duration::from_secs(10))
    }

    /// Returns the statement that acknowledges the message, with the result of a child.
    pub fn ack(&self) -> SqlStatement {
        match lock(&self.result).as_deref() {
            Some(result) => self.own_with("ACK", " RESULT $2", vec![result.into()]),
            None => self.own("ACK"),
        }
    }

    /// Returns the statement with this verb about the lease.
    pub fn own(&self, verb: &str) -> SqlStatement {
        self.own_with(verb, "", Vec::new())
    }

    /// Like [`Lease::own`], with the rest of the statement and its parameters from `$2`.
    pub fn own_with(&self, verb: &str, rest: &str, mut params: Vec<Value>) -> SqlStatement {
        let sql = format!("{verb} {} LEASE $1{rest}", self.group.target());
        params.insert(0, self.id.as_str().into());
        statement(None, &sql, params)
    }

    async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync),
        options: &RequestOptions,
    ) -> Result<T, Error> {
        let posted = self.repeat(|| self.group.client.post(path, body, options));
        Ok(posted.await?.body)
    }

    /// Repeats a request for as long as an outage lasts.
    pub async fn repeat<T, F>(&self, mut request: impl FnMut() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut failures = Failures::default();
        loop {
            match request().await {
                Err(error) if may_pass(&error) && !self.gives_up(&mut failures) => {}
                result => return result,
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Counts a failure that may pass. Returns true if the request must not be repeated.
    ///
    /// An extension between two failures shows that the cluster works. The request itself is then
    /// the cause, like a query that always exceeds its deadline, and must not keep the message for
    /// ever.
    pub fn gives_up(&self, failures: &mut Failures) -> bool {
        let extensions = self.extensions.load(Ordering::Relaxed);
        let seen = failures.extensions.replace(extensions);
        let is_extended = seen.is_some_and(|seen| seen < extensions);
        failures.own += u32::from(is_extended || self.is_over.load(Ordering::Relaxed));
        failures.own >= OWN_FAILURES_MAX
    }
}

fn contains_any(text: &str, parts: &Mutex<HashSet<String>>) -> bool {
    lock(parts).iter().any(|part| text.contains(part))
}

/// Returns true if the same request may succeed later.
pub fn may_pass(error: &Error) -> bool {
    match error {
        Error::Refused(error) => error.retryable,
        Error::Unknown(_) | Error::Unreachable { .. } => true,
        Error::Configuration(_) => false,
    }
}
