//! What a handler gets: one message, and the means to answer it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::ResultSet;
use api::results::{DataType, SchemaField};
use api::sql::SqlStatement;
use api::topics::{DeadLetter, Op, Payload};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::children::{Child, Parent};
use super::failure::Failure;
use super::lease::{Lease, Writes};
use super::steps::{
    RESULT_MAX_BYTES, RaceMember, RaceWinner, Signal, StepWrites, Steps, WaitError,
};
use super::tokens::{Streams, TokenWriter};
use super::write::{JobWrite, Write, Writer, statement};
use crate::files::FileInMemory;
use crate::lock::lock;
use crate::options::named;
use crate::{Error, FileReference};

/// A message that a handler is working on.
#[derive(Debug)]
pub struct Job {
    /// The row, in which a BIGINT is a number. For the payload `'diff'` it has `before` and
    /// `after`, and for a published message it is the payload.
    pub row: Value,
    /// The table of the row, or none for a published message.
    pub table: Option<String>,
    /// The owner of the row, or none for a SHARED table.
    pub user: Option<String>,
    /// For a SHARED table, the user whose statement has changed the row. None for the system's own
    /// work, such as a backfill or a scheduled message.
    pub writer: Option<String>,
    /// The change of the row.
    pub op: Op,
    /// The message key.
    pub key: Option<String>,
    /// The number of this attempt, from 1.
    pub attempt: u32,
    /// The origin and last error of a dead letter.
    pub dead_letter: Option<DeadLetter>,
    /// The W3C `traceparent` of the write that has created the message, if it had one.
    pub traceparent: Option<String>,
    /// The job that has [spawned](Job::spawn) this one, if it is a child.
    pub parent: Option<Parent>,
    lease: Arc<Lease>,
    streams: Arc<Streams>,
    steps: Arc<Steps>,
}

impl Job {
    pub(super) fn decode(
        lease: Arc<Lease>,
        streams: Arc<Streams>,
        steps: Arc<Steps>,
    ) -> Result<Job, Failure> {
        let message = &lease.message;
        let mut row = match &message.payload {
            Payload::Text(text) => Value::from(text.as_str()),
            Payload::Json(json) => serde_json::from_str(json.get())
                .map_err(|error| format!("the payload of the message cannot be read: {error}"))?,
        };
        let table = row["_table"].as_str().map(str::to_owned);
        // The payload of a child is no row, whatever fields it has.
        let table = table.filter(|_| message.parent.is_none());
        if let (Some(_), Some(cells)) = (&table, row.as_object_mut()) {
            cells.remove("_table");
            let is_diff = cells.remove("_deleted").is_none() && cells.contains_key("after");
            let columns = integers(&lease.columns);
            match is_diff {
                true => cells.values_mut().for_each(|side| parse(side, &columns)),
                false => parse(&mut row, &columns),
            }
        }
        Ok(Job {
            row,
            table,
            user: message.user.clone(),
            writer: message.writer.clone(),
            op: message.op,
            key: message.key.clone(),
            attempt: lease.attempt(),
            dead_letter: message.dead_letter.clone(),
            traceparent: message.traceparent.clone(),
            parent: message.parent.clone().map(Parent::from),
            lease,
            streams,
            steps,
        })
    }

    /// Returns the partition of the message.
    pub fn partition(&self) -> u32 {
        self.lease.message.partition_id
    }

    /// Returns the offset of the message in its partition.
    pub fn offset(&self) -> u64 {
        self.lease.message.offset
    }

    /// Returns the time of the message, which is the same in each attempt.
    pub fn timestamp(&self) -> SystemTime {
        let ms = u64::try_from(self.lease.message.timestamp_ms).unwrap_or(0);
        SystemTime::UNIX_EPOCH + Duration::from_millis(ms)
    }

    /// Returns the row as a type of the caller.
    pub fn row_as<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        T::deserialize(&self.row)
    }

    /// Adds a statement to the transaction that acknowledges the message, or inside a
    /// [step](Job::step) to that of the step. It runs as the message's user.
    ///
    /// # Panics
    /// If the handler has already returned `Ok`, because the message is then acknowledged without
    /// this write. After a failed or cancelled attempt, it is discarded like the other writes.
    #[track_caller]
    pub fn write(&self, sql: &str, params: Vec<Value>) {
        self.write_or_panic(JobWrite::new(sql, params));
    }

    /// Like [`Job::write`], but runs as the worker's own user, whom no policy binds.
    #[track_caller]
    pub fn write_as_worker(&self, sql: &str, params: Vec<Value>) {
        self.write_or_panic(JobWrite::new(sql, params).by_worker());
    }

    /// Like [`Job::write`], for a statement that can run as any user and have files.
    ///
    /// # Errors
    /// [`Error::Configuration`] if the handler has ended, if the name of the user is empty, or if a
    /// file's content is a stream.
    pub fn try_write(&self, write: JobWrite) -> Result<(), Error> {
        let refused = |reason: &str| Err(Error::Configuration(reason.to_owned()));
        let user = match &write.writer {
            Writer::Owner => self.lease.message.user.as_deref(),
            Writer::Worker => None,
            Writer::User(user) => Some(named(user)?),
        };
        let statement = statement(user, &write.sql, write.params);
        let Ok(files) = FileInMemory::all(write.files) else {
            return refused("a job cannot write a stream; read the file into memory first");
        };
        let write = Write { statement, files };
        match &mut *lock(&self.lease.writes) {
            Writes::Open(writes) => match StepWrites::current(&self.lease) {
                Some(step) => lock(&step.writes).push(write),
                None => writes.push(write),
            },
            Writes::Taken => {
                return refused("the handler has already returned; await the task that writes");
            }
            Writes::Discarded => return refused("the attempt has failed or was cancelled"),
        }
        Ok(())
    }

    #[track_caller]
    fn write_or_panic(&self, write: JobWrite) {
        if let Err(error) = self.try_write(write) {
            tracing::warn!(lease = self.lease.id, %error, "a write of a job was refused");
            let is_lost = matches!(*lock(&self.lease.writes), Writes::Taken);
            // A second panic in a destructor would abort the process.
            let is_quiet = !is_lost || std::thread::panicking();
            assert!(is_quiet, "a write of a job is lost: {error}");
        }
    }

    /// Runs a query now, as the message's user. It sees the job's writes only if a step has
    /// committed them. It must not write, because it may be repeated.
    pub async fn query(&self, sql: &str, params: Vec<Value>) -> Result<ResultSet, Error> {
        self.read(self.lease.as_user(sql, params)).await
    }

    /// Like [`Job::query`], but runs as this user, for example [`Job::writer`]. It sees only the
    /// rows that the user may select. An empty name is an [`Error::Configuration`].
    pub async fn query_as(
        &self,
        user: &str,
        sql: &str,
        params: Vec<Value>,
    ) -> Result<ResultSet, Error> {
        self.read(statement(Some(named(user)?), sql, params)).await
    }

    async fn read(&self, query: SqlStatement) -> Result<ResultSet, Error> {
        let mut response = self.lease.read(&query.into()).await?;
        Ok(response.results.pop().unwrap_or_default())
    }

    /// Returns the content of a file in the message's row.
    pub async fn download(&self, file: &FileReference) -> Result<Vec<u8>, Error> {
        let name = self.table.as_deref().and_then(|name| name.split_once('.'));
        let (namespace, table) =
            name.ok_or_else(|| Error::Configuration("the message has no table".into()))?;
        let (client, user) = (&self.lease.group.client, self.user.as_deref());
        let download = || client.download(namespace, table, file, user);
        self.lease.repeat(download).await
    }

    /// Returns a writer that appends the tokens of the answer to `question` to the table `into`.
    pub fn stream(&self, into: &str, question: impl Into<Value>) -> TokenWriter {
        let lease = Arc::clone(&self.lease);
        self.streams.start(lease, into, question.into())
    }

    /// Runs `work`, and commits its result together with the writes that it has made. If an earlier
    /// run of the handler has stored the step, `work` is not polled. The result is always read back
    /// from JSON, and has at most 1 MiB there.
    ///
    /// A name that this run has used becomes `name#2`, `name#3` and so on, in the order in which
    /// the steps are first polled. The writes of a task that `work` spawns are not part of the
    /// step. If the step is dropped after `work` has ended, it can still commit.
    ///
    /// Steps and waits that are awaited together return in their stored order, so a race has the
    /// same winner in each run. `select!` polls in a random order, and needs `biased;` if two of
    /// its calls have the same name. `try_join!` drops the siblings of a failed step, while `join!`
    /// lets them commit.
    ///
    /// ```no_run
    /// # async fn model() -> std::io::Result<String> { Ok(String::new()) }
    /// async fn answer(job: client::Job) -> Result<(), client::Failure> {
    ///     let plan = job.step("plan", async { Ok(model().await?) }).await?;
    ///     if job.wait_for::<bool>("approval", None).await? {
    ///         let refund = async {
    ///             job.write("INSERT INTO shop.refunds (plan) VALUES ($1)", vec![plan.into()]);
    ///             Ok(())
    ///         };
    ///         job.step("refund", refund).await?;
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// The failure of `work` or of its commit. Its writes are then discarded, and its name is free
    /// again. A step also fails inside another step, and in a cancelled job unless it is stored.
    /// If the handler returns the error of a result that is too large or not JSON, a group with
    /// `dead_letter` or `max_deliveries` gives the message up at once.
    pub async fn step<T: Serialize + DeserializeOwned>(
        &self,
        name: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        self.steps.step(name, work).await
    }

    /// Returns the value of the next [signal](crate::Client::signal) of this name. The group needs
    /// `ordered_by_key`, and the timeout can be at most 366 days.
    ///
    /// It first lets running steps finish. If the signal has not come yet, the worker then drops
    /// the handler and discards its writes outside of steps. That costs no attempt. After the
    /// signal or the timeout, the handler runs again from the top.
    ///
    /// Of several waits, the one whose signal or deadline came first returns first. A wait that is
    /// dropped or no longer polled uses no signal.
    pub async fn wait_for<T: DeserializeOwned>(
        &self,
        name: &str,
        timeout: Option<Duration>,
    ) -> Result<T, WaitError> {
        Ok(self.wait_for_signal::<T>(name, timeout).await?.value)
    }

    /// Like [`Job::wait_for`], but also returns the sender.
    pub async fn wait_for_signal<T: DeserializeOwned>(
        &self,
        name: &str,
        timeout: Option<Duration>,
    ) -> Result<Signal<T>, WaitError> {
        self.steps.signal(name, timeout).await
    }

    /// Like [`Job::wait_for`], but waits only for the time to pass. It works in every group.
    ///
    /// Sleeps are numbered like [steps](Job::step), so a `select!` over two needs `biased;`.
    pub async fn sleep(&self, time: Duration) -> Result<(), WaitError> {
        self.steps.sleep(time).await
    }

    /// Appends a child job for a group of a topic, whose handler gets `payload` as its row. This is
    /// a [step](Job::step), so later runs return the same child. The child has the user and the
    /// trace of this job, and no key. A cancel of this job cancels it too.
    ///
    /// ```no_run
    /// async fn plan(job: client::Job) -> Result<(), client::Failure> {
    ///     let mut children = Vec::new();
    ///     for topic in ["prices", "reviews"] {
    ///         children.push(job.spawn("research", "desk.tasks", "researcher", topic).await?);
    ///     }
    ///     let notes: Vec<String> = job.join(&children, None).await?;
    ///     job.write("INSERT INTO desk.reports (body) VALUES ($1)", vec![notes.concat().into()]);
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// Those of a step, also if one of the two groups was not made by CREATE CONSUMER GROUP. If the
    /// handler returns the error of an exceeded limit, or of a payload that is not JSON, the
    /// message is rejected. After the limit on unfinished descendants, it returns later instead, at
    /// no cost in attempts, for at most an hour.
    pub async fn spawn(
        &self,
        name: &str,
        topic: &str,
        group: &str,
        payload: impl Serialize,
    ) -> Result<Child, Failure> {
        self.steps.spawn(name, topic, group, payload).await
    }

    /// Returns the [results](Job::set_result) of these children in their order. It waits like
    /// [`Job::sleep`], so it holds no worker, and joins are numbered like sleeps.
    ///
    /// # Errors
    /// [`WaitError::ChildFailed`] as soon as a child has ended without success, and
    /// [`WaitError::TimedOut`]. The unfinished children go on, and can be joined again.
    pub async fn join<T: DeserializeOwned>(
        &self,
        children: &[Child],
        timeout: Option<Duration>,
    ) -> Result<Vec<T>, WaitError> {
        self.steps.join(children, timeout).await
    }

    /// Waits like [`Job::wait_for`] until the first of these named members ends, and returns it.
    /// Each run gets the same winner. The losers use no signal, and their children go on. Races are
    /// numbered like [steps](Job::step).
    ///
    /// ```no_run
    /// use client::RaceMember::{Signal, Sleep};
    ///
    /// async fn is_approved(job: &client::Job) -> Result<bool, client::Failure> {
    ///     let hour = std::time::Duration::from_secs(3600);
    ///     let members = [("ok", Signal("ok")), ("late", Sleep(hour))];
    ///     let winner = job.race("approval", &members).await?;
    ///     Ok(winner.name == "ok" && winner.signal::<bool>()?.value)
    /// }
    /// ```
    ///
    /// # Errors
    /// [`WaitError::ChildFailed`] if children win because one has failed. [`WaitError::Failed`] if
    /// there is no member, if two have the same name, or if a list of children is empty.
    pub async fn race(
        &self,
        name: &str,
        members: &[(&str, RaceMember<'_>)],
    ) -> Result<RaceWinner, WaitError> {
        self.steps.race(name, members).await
    }

    /// Sets the result that the parent gets if the handler succeeds. The default is null. In a job
    /// without a [parent](Job::parent), the call does nothing.
    ///
    /// # Errors
    /// [`Failure::Reject`] if the result is not JSON or exceeds 1 MiB. It also fails after the end
    /// of the handler, and inside a step, which a later run would skip.
    pub fn set_result(&self, result: impl Serialize) -> Result<(), Failure> {
        if self.lease.message.parent.is_none() {
            return Ok(());
        }
        if StepWrites::current(&self.lease).is_some() {
            return Err("`set_result` is inside a step; move it out".into());
        }
        let json = serde_json::to_string(&result).map_err(|error| {
            Failure::Reject(format!("the result of the job is not JSON: {error}"))
        })?;
        if json.len() > RESULT_MAX_BYTES {
            return Err(Failure::Reject(format!(
                "the result of the job has {} bytes, and the limit is {RESULT_MAX_BYTES}; write it \
                 to a table instead",
                json.len()
            )));
        }
        match *lock(&self.lease.writes) {
            Writes::Open(_) => *lock(&self.lease.result) = Some(json),
            _ => return Err("the handler has already ended".into()),
        }
        Ok(())
    }

    /// Returns when the message is [cancelled](crate::Client::cancel). The handler then has up to
    /// 10 s to return, which commits its writes. The message is not delivered again.
    ///
    /// It also returns when the handler has ended, so that the tasks which it has spawned can stop.
    pub async fn cancelled(&self) {
        let mut is_cancelled = self.lease.is_cancelled.subscribe();
        tokio::select! {
            // This cannot fail, because the sender is in the lease.
            _ = is_cancelled.wait_for(|is_cancelled| *is_cancelled) => {}
            () = self.steps.handler.closed() => {}
        }
    }

    /// Returns true if [`Job::cancelled`] would return at once.
    pub fn is_cancelled(&self) -> bool {
        *self.lease.is_cancelled.borrow() || self.steps.handler.is_closed()
    }
}

/// Converts these cells of a row from strings to numbers.
fn parse(row: &mut Value, columns: &[String]) {
    for column in columns {
        if let Some(cell) = row.get_mut(column)
            && let Some(Ok(number)) = cell.as_str().map(str::parse::<i64>)
        {
            *cell = number.into();
        }
    }
}

/// Returns the names of the BIGINT columns.
fn integers(columns: &[SchemaField]) -> Vec<String> {
    let integers = columns.iter().filter(|it| it.data_type == DataType::BigInt);
    integers.map(|column| column.name.clone()).collect()
}
