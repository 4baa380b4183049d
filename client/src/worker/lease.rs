//! The requests that lease a message, keep it, and end the lease.

use std::collections::HashMap;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::topics::{ConsumeRequest, ExtendRequest, NackRequest, Op, StartPosition};
use api::workers::{
    ConsumeBody, DeadLetter, NackBody, NextMessages, PayloadFormat, SqlBody, SqlStatement,
};
use api::{Param, SqlRequest, SqlResponse, paths};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::Instant;
use types::ErrorCode;

use super::failure::Failure;
use crate::topics::once;
use crate::{Client, Error, RequestOptions};

/// Pause before a request is repeated that no node has served.
pub const PAUSE: Duration = Duration::from_millis(250);
/// A stopping worker waits for its polls, because an abandoned one may have leased a message.
const POLL_SECONDS: u64 = 2;
/// Longest delay of a failed message in a group without a backoff, in seconds.
const BACKOFF_MAX_SECONDS: u64 = 300;
/// The server keeps 4 KiB of an error.
const ERROR_MAX_CHARACTERS: usize = 4_096;

/// The BIGINT columns of tables, and the time until which they are taken as current.
type IntegerColumns = HashMap<String, (Instant, Vec<String>)>;

/// A consumer group, as one worker uses it.
#[derive(Debug)]
pub struct Group {
    pub client: Client,
    pub topic: String,
    name: String,
    lease_seconds: u64,
    pub integer_columns: Mutex<IntegerColumns>,
}

/// A message with its payload as JSON.
#[derive(Debug, Deserialize)]
pub struct Message {
    pub payload: Value,
    pub key: Option<String>,
    pub user: Option<String>,
    pub op: Op,
    pub deliveries: u32,
    pub dead_letter: Option<DeadLetter>,
}

#[derive(Deserialize)]
struct Delivery {
    messages: Vec<Message>,
    lease_id: Option<String>,
}

#[derive(Deserialize)]
struct Committed {
    next: Option<Delivery>,
}

impl Group {
    pub fn new(client: Client, topic: &str, name: &str, lease_seconds: u64) -> Group {
        Group {
            client,
            topic: topic.to_owned(),
            name: name.to_owned(),
            lease_seconds,
            integer_columns: Mutex::default(),
        }
    }

    /// Waits once for a message.
    pub async fn poll(self: &Arc<Group>) -> Result<Option<Lease>, Error> {
        let body = ConsumeBody {
            request: ConsumeRequest {
                topic_id: self.topic.clone(),
                group_id: Some(self.name.clone()),
                start: Some(StartPosition::Earliest),
                limit: Some(1),
                timeout_seconds: Some(POLL_SECONDS),
                lease_seconds: Some(self.lease_seconds),
                ..ConsumeRequest::default()
            },
            payload_format: Some(PayloadFormat::Json),
            ack: None,
        };
        let options = RequestOptions::read().timeout(Duration::from_secs(POLL_SECONDS + 3));
        let polled = self.client.post(paths::TOPICS_CONSUME, &body, &options);
        Ok(self.lease(polled.await?.body))
    }

    fn lease(self: &Arc<Group>, mut delivery: Delivery) -> Option<Lease> {
        Some(Lease {
            group: Arc::clone(self),
            id: delivery.lease_id?,
            message: delivery.messages.pop()?,
            writes: Mutex::default(),
            token_rows: AtomicU32::new(0),
            lost: Notify::new(),
        })
    }
}

/// A worker's claim to a message.
#[derive(Debug)]
pub struct Lease {
    pub group: Arc<Group>,
    pub id: String,
    pub message: Message,
    /// The statements that commit with the acknowledgement.
    pub writes: Mutex<Vec<SqlStatement>>,
    /// The number of the next row of tokens.
    pub token_rows: AtomicU32,
    lost: Notify,
}

impl Lease {
    /// Extends the lease. Returns when it is lost, or has expired without a response.
    pub async fn keep(&self) {
        let length = Duration::from_secs(self.group.lease_seconds);
        let request = ExtendRequest {
            topic_id: self.group.topic.clone(),
            group_id: self.group.name.clone(),
            partition_id: None,
            lease_id: self.id.clone(),
            lease_seconds: self.group.lease_seconds,
        };
        let options = RequestOptions::read().timeout(self.short_timeout());
        let mut extended_at = Instant::now();
        loop {
            let lost = tokio::time::timeout_at(extended_at + length / 3, self.lost.notified());
            if lost.await.is_ok() {
                return;
            }
            // After a stall of this process the lease may still hold, so ask at least once.
            let deadline = (extended_at + length).max(Instant::now() + self.short_timeout());
            extended_at = Instant::now();
            let extend = self.post::<IgnoredAny>(paths::TOPICS_EXTEND, &request, &options);
            if !matches!(tokio::time::timeout_at(deadline, extend).await, Ok(Ok(_))) {
                return;
            }
        }
    }

    /// Commits a statement that may be repeated, if the lease still lasts.
    pub async fn write(&self, write: SqlStatement) -> Result<(), Error> {
        let options = RequestOptions::read().timeout(self.short_timeout());
        let written = self.transaction(vec![self.own("FENCE"), write], None, &options);
        written.await.map(drop).inspect_err(|error| {
            if error.code() == Some(ErrorCode::LeaseLost) {
                self.lost.notify_one();
            }
        })
    }

    /// Commits the writes together with the acknowledgement. With `wants_next`, the same commit
    /// leases the next message, if one is ready.
    pub async fn commit(&self, wants_next: bool) -> Result<Option<Lease>, Error> {
        let mut statements = std::mem::take(&mut *lock(&self.writes));
        statements.push(self.own("ACK"));
        let next = wants_next.then(|| NextMessages {
            lease_seconds: Some(self.group.lease_seconds),
            payload_format: Some(PayloadFormat::Json),
            ..NextMessages::default()
        });
        let committed = self.transaction(statements, next, &once()).await?;
        Ok(committed.next.and_then(|next| self.group.lease(next)))
    }

    /// Returns the message to its group.
    pub async fn release(&self, failure: Failure) -> Result<(), Error> {
        let mut body = NackBody::default();
        body.request = NackRequest {
            topic_id: self.group.topic.clone(),
            group_id: self.group.name.clone(),
            lease_id: self.id.clone(),
            ..body.request
        };
        let shortened = |text: String| Some(text.chars().take(ERROR_MAX_CHARACTERS).collect());
        match failure {
            Failure::RetryLater(delay) => {
                body.request.delay_ms = Some(delay.as_millis().try_into().unwrap_or(u64::MAX));
                body.count_attempt = Some(false);
            }
            Failure::Reject(text) => (body.error, body.reject) = (shortened(text), Some(true)),
            Failure::Error(text) => {
                let seconds = 2_u64.saturating_pow(self.message.deliveries.saturating_sub(1));
                let delay_ms = seconds.min(BACKOFF_MAX_SECONDS) * 1_000;
                body.request.delay_ms = self.retries_without_end().await?.then_some(delay_ms);
                body.error = shortened(text);
            }
        }
        let options = once().timeout(self.short_timeout());
        let released = self.post::<IgnoredAny>(paths::TOPICS_NACK, &body, &options);
        released.await.map(drop)
    }

    /// Runs a statement that only reads.
    pub async fn read(&self, request: &SqlRequest) -> Result<SqlResponse, Error> {
        self.post(paths::SQL, request, &RequestOptions::read())
            .await
    }

    /// Returns a statement that runs as the message's user, if it has one.
    pub fn as_user(&self, sql: &str, mut params: Vec<Value>) -> SqlStatement {
        let Some(user) = &self.message.user else {
            return statement(sql.to_owned(), params);
        };
        let mut name = format!("${}", params.len() + 1);
        if sql.contains(&name) {
            // The statement lacks this parameter, and must not get the user's name for it.
            name = literal(user);
        } else {
            params.push(user.as_str().into());
        }
        // The line break ends a comment.
        let sql = sql.trim_end().trim_end_matches(';');
        statement(format!("EXECUTE AS USER {name} ({sql}\n)"), params)
    }

    /// Returns true if the group has neither a backoff nor a limit on attempts.
    async fn retries_without_end(&self) -> Result<bool, Error> {
        let sql = "SELECT options FROM system.consumer_groups \
                   WHERE topic_id = $1 AND group_id = $2 LIMIT 1";
        let names = [&self.group.topic, &self.group.name].map(|name| name.as_str().into());
        let found = self
            .read(&SqlRequest::with_params(sql, names.into()))
            .await?;
        let rows = found.results.into_iter().filter_map(|result| result.rows);
        let cell = rows.flatten().flatten().next().unwrap_or_default();
        let options: Value = cell.as_str().unwrap_or("").parse().unwrap_or_default();
        let is_set = |name: &str| options[name].as_u64().is_some_and(|value| value > 0);
        Ok(!is_set("backoff_ms") && !is_set("max_deliveries"))
    }

    /// A node that hangs must not use up the lease, so this leaves time to try another one.
    fn short_timeout(&self) -> Duration {
        let sixth = Duration::from_secs(self.group.lease_seconds) / 6;
        sixth.clamp(Duration::from_secs(1), Duration::from_secs(10))
    }

    fn own(&self, verb: &str) -> SqlStatement {
        let (topic, group) = (qualified(&self.group.topic), literal(&self.group.name));
        let sql = format!("{verb} {topic} GROUP {group} LEASE $1");
        statement(sql, vec![self.id.as_str().into()])
    }

    async fn transaction(
        &self,
        statements: Vec<SqlStatement>,
        next: Option<NextMessages>,
        options: &RequestOptions,
    ) -> Result<Committed, Error> {
        let body = SqlBody {
            statements: Some(statements),
            next,
            ..SqlBody::default()
        };
        self.post(paths::SQL, &body, options).await
    }

    /// Repeats a request for up to the length of a lease after its first failure.
    async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync),
        options: &RequestOptions,
    ) -> Result<T, Error> {
        let length = Duration::from_secs(self.group.lease_seconds);
        let mut first_failure = None;
        loop {
            let error = match self.group.client.post(path, body, options).await {
                Ok(answer) => return Ok(answer.body),
                Err(error) => error,
            };
            if !may_pass(&error) || first_failure.get_or_insert(Instant::now()).elapsed() > length {
                return Err(error);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Returns true if the same request may succeed later.
pub fn may_pass(error: &Error) -> bool {
    match error {
        Error::Refused(error) => error.retryable,
        Error::Unknown(_) | Error::Unreachable { .. } => true,
        Error::Configuration(_) => false,
    }
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic cannot leave a list or a map half updated.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn statement(sql: String, params: Vec<Value>) -> SqlStatement {
    SqlStatement {
        sql,
        params: Some(params.into_iter().map(Param::from).collect()),
        param_types: Vec::new(),
    }
}

/// Returns `namespace.name` with both parts in quotes.
pub fn qualified(name: &str) -> String {
    let quoted = name.replace('"', "\"\"").replacen('.', "\".\"", 1);
    format!("\"{quoted}\"")
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
