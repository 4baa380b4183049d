//! What a handler gets: one message, and the means to answer it.

use std::sync::Arc;
use std::time::Duration;

use api::sql::DataType;
use api::topics::Op;
use api::workers::{DeadLetter, SqlStatement};
use api::{ResultSet, SqlRequest};
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::failure::Failure;
use super::lease::{Lease, Writes, may_pass};
use super::tokens::{Streams, TokenWriter};
use super::write::{JobWrite, Write, Writer, qualified, statement};
use crate::files::FileInMemory;
use crate::lock::lock;
use crate::{Error, FileReference};

/// For this long, a worker does not notice a new BIGINT column.
const COLUMNS_KEPT: Duration = Duration::from_secs(10);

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
    lease: Arc<Lease>,
    streams: Arc<Streams>,
}

impl Job {
    pub(super) async fn decode(lease: Arc<Lease>, streams: Arc<Streams>) -> Result<Job, Failure> {
        let message = &lease.message;
        let mut row: Value = serde_json::from_str(message.payload.get())
            .map_err(|error| format!("the payload of the message cannot be read: {error}"))?;
        let table = row["_table"].as_str().map(str::to_owned);
        if let (Some(table), Some(cells)) = (&table, row.as_object_mut()) {
            cells.remove("_table");
            let is_diff = cells.remove("_deleted").is_none() && cells.contains_key("after");
            let columns = integer_columns(&lease, table).await?;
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
            attempt: message.deliveries,
            dead_letter: message.dead_letter.clone(),
            lease,
            streams,
        })
    }

    /// Returns the row as a type of the caller.
    pub fn row_as<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        T::deserialize(&self.row)
    }

    /// Adds a statement to the transaction that acknowledges the message. It runs as the message's
    /// user.
    ///
    /// # Panics
    /// If the handler has already returned `Ok`, because the message is then acknowledged without
    /// this write. After a failed or cancelled attempt, it is discarded like the other writes.
    #[track_caller]
    pub fn write(&self, sql: &str, params: Vec<Value>) {
        self.write_or_panic(JobWrite::new(sql, params));
    }

    /// Like [`Job::write`], but runs as the worker's own user, as SHARED tables require.
    #[track_caller]
    pub fn write_as_worker(&self, sql: &str, params: Vec<Value>) {
        self.write_or_panic(JobWrite::new(sql, params).by_worker());
    }

    /// Like [`Job::write`], for a statement that can run as any user and have files.
    ///
    /// # Errors
    /// [`Error::Configuration`] if the handler has ended, or if a file's content is a stream.
    pub fn try_write(&self, write: JobWrite) -> Result<(), Error> {
        let refused = |reason: &str| Err(Error::Configuration(reason.to_owned()));
        let user = match &write.writer {
            Writer::Owner => self.lease.message.user.as_deref(),
            Writer::Worker => None,
            Writer::User(user) => Some(user.as_str()),
        };
        let statement = statement(user, &write.sql, write.params);
        let Ok(files) = FileInMemory::all(write.files) else {
            return refused("a job cannot write a stream; read the file into memory first");
        };
        match &mut *lock(&self.lease.writes) {
            Writes::Open(writes) => writes.push(Write { statement, files }),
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

    /// Runs a query now, as the message's user. It does not see the job's writes. It must not
    /// write, because it may be repeated.
    pub async fn query(&self, sql: &str, params: Vec<Value>) -> Result<ResultSet, Error> {
        self.read(self.lease.as_user(sql, params)).await
    }

    /// Like [`Job::query`], but runs as this user, for example [`Job::writer`]. It sees only the
    /// rows that the user may select.
    pub async fn query_as(
        &self,
        user: &str,
        sql: &str,
        params: Vec<Value>,
    ) -> Result<ResultSet, Error> {
        self.read(statement(Some(user), sql, params)).await
    }

    async fn read(&self, query: SqlStatement) -> Result<ResultSet, Error> {
        let request = SqlRequest {
            params: query.params,
            ..SqlRequest::new(query.sql)
        };
        let mut response = self.lease.read(&request).await?;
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

/// Returns the names of a table's BIGINT columns, or none if the worker cannot see the table.
async fn integer_columns(lease: &Lease, table: &str) -> Result<Vec<String>, Error> {
    let known = &lease.group.integer_columns;
    if let Some((until, columns)) = lock(known).get(table)
        && Instant::now() < *until
    {
        return Ok(columns.clone());
    }
    let request = SqlRequest::new(format!("SELECT * FROM {} LIMIT 0", qualified(table)));
    let results = match lease.read(&request).await {
        Ok(response) => response.results,
        Err(error) if may_pass(&error) => return Err(error),
        Err(_) => return Ok(Vec::new()),
    };
    let schema = results.into_iter().flat_map(|result| result.schema);
    let integers = schema.filter(|column| column.data_type == DataType::BigInt);
    let columns: Vec<String> = integers.map(|column| column.name).collect();
    let entry = (Instant::now() + COLUMNS_KEPT, columns.clone());
    lock(known).insert(table.to_owned(), entry);
    Ok(columns)
}
