//! Inserts the rows of a loaded backup into tables of a running cluster.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use api::{Param, SqlRequest, SqlResponse};
use client::{Body, Client, FileReference, RequestOptions, Upload};
use futures::StreamExt;
use indicatif::ProgressBar;
use serde_json::{Value as Json, json};
use sql::plan::ScheduledMessage;
use sql::query::{ChunkSize, StoredRow, SystemReason, rows_from};
use sql::recreate::NewTable;
use storage::Snapshot;
use storage::check::versioned;
use storage::chunks::{ChunkStore, HEADER_BYTES};
use storage::keys::{catalog, rows};
use tokio::task::{block_in_place, spawn_blocking};
use types::cell::to_text;
use types::file::{ChunkName, FileRecord};
use types::limits::{
    BATCH_PARAMS_MAX, DEADLINE_MAX_MS, PG_COPY_INSERT_BYTES, PG_COPY_INSERT_ROWS, SQL_MAX_BYTES,
};
use types::value::Value;
use ulid::Ulid;

use super::dropped::DroppedUsers;
use super::requests::{Attempts, is_about_rows, persist, refusal};
use super::transaction::Transaction;
use crate::backup::load::failed;
use crate::backup::progress;
use crate::cli::error::CliError;
use crate::cli::file_labels;
use crate::cli::output::hex;
use crate::limits::FILES_PER_REQUEST_MAX;

/// Maximum number and size of the rows that are read from the backup at once.
const CHUNK: ChunkSize = ChunkSize {
    rows: 10_000,
    bytes: 4 << 20,
};
/// Maximum number of owners in a transaction. They share one check for dropped users, which reads
/// the last minutes of the audit log.
const OWNERS_MAX: usize = 100;
/// Size of the scheduled messages after which a batch is full. They are in the text of statements.
const SCHEDULED_MAX_BYTES: usize = SQL_MAX_BYTES / 2;

/// Writes to a running cluster. A failed request is repeated, but takes effect only once.
pub struct Writer<'a> {
    client: &'a Client,
    /// The loaded state.
    state: Arc<dyn Snapshot>,
    /// The content of the files in the loaded state.
    chunks: Arc<ChunkStore>,
    /// Start of the idempotency key of each request. The number of the request follows.
    id: Ulid,
    requests: u64,
    inserted: usize,
    /// The users whose rows are left out, or none to restore all rows.
    dropped: Option<DroppedUsers>,
    /// Number of these rows.
    left_out: usize,
    clock: ProgressBar,
}

/// A file in a row.
struct File {
    reference: FileReference,
    chunks: Vec<ChunkName>,
    /// True if the cell differs from the file's record, which earlier releases allowed.
    is_rewritten: bool,
}

/// A value to insert.
enum Cell {
    Param(Param),
    File(File),
}

impl Cell {
    fn is_rewritten(&self) -> bool {
        matches!(self, Cell::File(file) if file.is_rewritten)
    }
}

/// A row to insert.
pub struct Row {
    /// The owner of the row, in USER and STREAM tables.
    owner: Option<String>,
    cells: Vec<Cell>,
    /// The messages that wait for the row's DELIVER AT.
    pub scheduled: Vec<ScheduledMessage>,
}

/// Rows that are inserted by one transaction.
#[derive(Default)]
pub struct RowBatch {
    parts: Vec<Part>,
    /// Number of the rows.
    count: usize,
    /// Size of their parameters, in bytes.
    bytes: usize,
    /// Size of their scheduled messages, in bytes.
    scheduled_bytes: usize,
}

/// Rows of one owner that are inserted by one statement.
#[derive(Default)]
pub struct Part {
    pub owner: Option<String>,
    /// Each row as SQL.
    pub rows: Vec<String>,
    pub scheduled: Vec<ScheduledMessage>,
    params: Vec<Param>,
    files: Vec<File>,
}

impl<'a> Writer<'a> {
    /// Creates a writer that copies rows from `state`, except those of the `dropped` users.
    pub fn new(
        client: &'a Client,
        state: Arc<dyn Snapshot>,
        chunks: ChunkStore,
        dropped: Option<DroppedUsers>,
    ) -> Writer<'a> {
        Writer {
            client,
            state,
            chunks: Arc::new(chunks),
            id: Ulid::generate(),
            requests: 0,
            inserted: 0,
            dropped,
            left_out: 0,
            clock: progress::clock(),
        }
    }

    /// Ends the progress bar. Returns the number of inserted rows.
    pub fn finish(self) -> usize {
        self.clock.finish_and_clear();
        if self.left_out > 0 {
            let count = self.left_out;
            eprintln!("duet: not restored: {count} rows of dropped users; see --dropped-users");
        }
        self.inserted
    }

    /// Returns true if the rows of this owner are not restored, and then counts `rows` of them.
    pub fn leaves_out(&mut self, owner: Option<&str>, rows: usize) -> bool {
        let is_dropped = self.is_dropped(owner);
        if is_dropped {
            self.left_out += rows;
        }
        is_dropped
    }

    fn is_dropped(&self, owner: Option<&str>) -> bool {
        let known = self.dropped.as_ref().zip(owner);
        known.is_some_and(|(dropped, owner)| dropped.contains(owner))
    }

    /// Inserts all rows of a new table.
    pub async fn copy(&mut self, table: &NewTable) -> Result<(), CliError> {
        let columns: Vec<usize> = table.inserted_columns().collect();
        let statement = |part: &Part| table.insert(part.owner.as_deref(), &part.rows);
        let check = async || Ok::<(), CliError>(());
        let mut start = Vec::new();
        let mut batch = RowBatch::default();
        loop {
            let (reason, state) = (SystemReason::Restore, &*self.state);
            let read = || rows_from(reason, state, &table.original, &start, CHUNK);
            let chunk = block_in_place(read).map_err(failed)?;
            for stored in chunk.rows {
                let row = self.row(&columns, &stored)?;
                if self.leaves_out(row.owner.as_deref(), 1) {
                    continue;
                }
                if row.cells.iter().any(Cell::is_rewritten) {
                    Box::pin(self.copy_rewritten(table, &columns, &stored)).await?;
                    continue;
                }
                if !batch.has_room(&row) {
                    self.insert(std::mem::take(&mut batch), &statement, &check)
                        .await?;
                }
                batch.add(row);
            }
            match chunk.next {
                Some(next) => start = next,
                None => return self.insert(batch, &statement, &check).await.map(drop),
            }
        }
    }

    /// Inserts a row with a rewritten cell, whose real file may violate a constraint. The cell then
    /// becomes NULL. If the table refuses that too, the row is left out.
    async fn copy_rewritten(
        &mut self,
        table: &NewTable,
        columns: &[usize],
        stored: &StoredRow,
    ) -> Result<(), CliError> {
        let statement = |part: &Part| table.insert(part.owner.as_deref(), &part.rows);
        let check = async || Ok::<(), CliError>(());
        let (whole, mut without) = (self.row(columns, stored)?, self.row(columns, stored)?);
        let mut id = String::new();
        for cell in without.cells.iter_mut().filter(|cell| cell.is_rewritten()) {
            if let Cell::File(file) = std::mem::replace(cell, Cell::Param(Json::Null.into())) {
                id = file.reference.id;
            }
        }
        for (row, lost) in [(whole, "file"), (without, "the row of file")] {
            let mut batch = RowBatch::default();
            batch.add(row);
            let Err(error) = self.insert(batch, &statement, &check).await else {
                break;
            };
            let Some(refusal) = refusal(&error).filter(|refusal| is_about_rows(refusal)) else {
                return Err(error);
            };
            let reason = &refusal.message;
            eprintln!("duet: not restored: {lost} {id}, whose cell was rewritten: {reason}");
        }
        Ok(())
    }

    /// Returns the values that a row has in the columns at these positions.
    pub fn row(&self, columns: &[usize], stored: &StoredRow) -> Result<Row, CliError> {
        let cells = columns.iter().map(|at| match &stored.values[*at] {
            Value::File(cell) => self.file(cell),
            value => Ok(Cell::Param(Param::from(parameter(value)?))),
        });
        let cells: Result<Vec<Cell>, CliError> = cells.collect();
        Ok(Row {
            owner: owner_of(stored)?,
            cells: cells?,
            scheduled: Vec::new(),
        })
    }

    /// Returns the file that a cell refers to, or NULL if the archive or a recovery has lost it.
    fn file(&self, cell: &str) -> Result<Cell, CliError> {
        let wrong = || failed(format!("the backup has an invalid file: {cell}"));
        let mut reference = FileReference::parse(cell).ok_or_else(wrong)?;
        let id = reference.file_id().ok_or_else(wrong)?;
        let mut record = None;
        if let Some(stored) = self.state.get(&catalog::file(id)).map_err(failed)? {
            let (_, bytes) = versioned(&stored).map_err(failed)?;
            record = Some(FileRecord::from_bytes(bytes).ok_or_else(wrong)?);
        }
        let Some(record) = record.filter(|record| !record.lost) else {
            eprintln!("duet: restored as NULL, because the file is lost: {cell}");
            return Ok(Cell::Param(Param::from(Json::Null)));
        };
        let is_rewritten = record.reference(id) != reference;
        if file_labels::name(&reference) != reference.name
            || file_labels::mime(&reference) != reference.mime
        {
            reference = record.reference(id);
        }
        Ok(Cell::File(File {
            reference,
            chunks: record.chunk_names().collect(),
            is_rewritten,
        }))
    }

    /// Inserts all rows of a batch or none, except those of dropped users. `statement` returns the
    /// INSERT for the rows of an owner. Returns the number of rows that these statements skipped.
    ///
    /// `check` and the search for dropped users run between the statements and their COMMIT. They
    /// see every earlier change of the table or of an owner's account, and a later one makes the
    /// COMMIT fail.
    pub async fn insert(
        &mut self,
        mut batch: RowBatch,
        statement: &impl Fn(&Part) -> String,
        check: &impl AsyncFn() -> Result<(), CliError>,
    ) -> Result<usize, CliError> {
        let (client, mut attempts) = (self.client, Attempts::begin());
        let inserted = loop {
            batch
                .parts
                .retain(|part| !self.is_dropped(part.owner.as_deref()));
            if batch.parts.is_empty() {
                break 0;
            }
            // A new user with the same name must not get the answers to these messages.
            for message in batch.parts.iter_mut().flat_map(|part| &mut part.scheduled) {
                if self.is_dropped(Some(message.writer.as_str())) {
                    message.writer.clear();
                }
            }
            let transaction = match Transaction::begin(client).await {
                Ok(transaction) => transaction,
                Err(error) => {
                    attempts.wait(error).await?;
                    continue;
                }
            };
            // The box keeps the futures of the callers small.
            let prepared = Box::pin(self.prepare(&transaction, &batch.parts, statement, check));
            let failure = match prepared.await {
                Ok(Some(inserted)) => match transaction.commit(&mut attempts).await {
                    Ok(()) => break inserted,
                    Err(error) => Some(CliError::Client(error)),
                },
                Ok(None) => None,
                Err(error) => Some(error),
            };
            transaction.roll_back().await;
            match failure {
                Some(CliError::Client(error)) => attempts.wait(error).await?,
                Some(error) => return Err(error),
                None => {}
            }
        };
        let sent: usize = batch.parts.iter().map(|part| part.rows.len()).sum();
        self.left_out += batch.count - sent;
        self.inserted += inserted;
        self.clock.set_message(format!("{} rows", self.inserted));
        Ok(sent.saturating_sub(inserted))
    }

    /// Does everything before the COMMIT of [`Writer::insert`]. Returns the number of inserted
    /// rows, or none if one of their owners or writers was dropped.
    async fn prepare(
        &mut self,
        transaction: &Transaction<'_>,
        parts: &[Part],
        statement: &impl Fn(&Part) -> String,
        check: &impl AsyncFn() -> Result<(), CliError>,
    ) -> Result<Option<usize>, CliError> {
        let mut inserted = 0;
        for part in parts {
            let request = SqlRequest {
                sql: Some(statement(part)),
                params: Some(part.params.clone()),
                ..SqlRequest::default()
            };
            let sent = self.send(transaction, &request, &part.files).await;
            let response = sent.map_err(|error| CliError::statement(error, request.text()))?;
            inserted += response.results.first().map_or(0, |set| set.row_count) as usize;
        }
        check().await?;
        if parts.iter().flat_map(Part::users).next().is_some()
            && let Some(dropped) = &mut self.dropped
        {
            dropped.update(self.client).await?;
        }
        let is_dropped = |part: &Part| part.users().any(|user| self.is_dropped(Some(user)));
        Ok((!parts.iter().any(is_dropped)).then_some(inserted))
    }

    /// Runs the statements of a request.
    pub async fn execute(&mut self, request: &SqlRequest) -> Result<SqlResponse, CliError> {
        let options = self.next_options();
        let send = async || self.client.execute(request, &options).await;
        let sent = persist(send).await;
        sent.map(|answer| answer.body)
            .map_err(|error| CliError::statement(error, request.text()))
    }

    /// Runs a statement that the restore does not depend on. Returns the reason if the cluster
    /// refuses it.
    pub async fn try_execute(&mut self, sql: &str) -> Result<Option<String>, CliError> {
        let request = SqlRequest::new(sql);
        let options = self.next_options();
        let send = async || self.client.execute(&request, &options).await;
        match persist(send).await {
            Ok(_) => Ok(None),
            Err(client::Error::Refused(refused)) if !refused.retryable => Ok(Some(refused.message)),
            Err(error) => Err(CliError::statement(error, sql)),
        }
    }

    /// Runs a statement in a transaction, with the files that it refers to.
    async fn send(
        &self,
        transaction: &Transaction<'_>,
        request: &SqlRequest,
        files: &[File],
    ) -> Result<SqlResponse, client::Error> {
        let (client, options) = (&transaction.client, transaction.options.clone());
        if files.is_empty() {
            return Ok(client.execute(request, &options).await?.body);
        }
        let uploads = files.iter().enumerate();
        let uploads = uploads.map(|(number, file)| Upload {
            name: number.to_string(),
            file_name: file_labels::name(&file.reference),
            mime: file_labels::mime(&file.reference),
            content: content(&self.chunks, file.chunks.clone()),
        });
        let options = options.timeout(Duration::from_millis(DEADLINE_MAX_MS));
        let sent = client.execute_with_files(request, uploads.collect(), &options);
        Ok(sent.await?.body)
    }

    fn next_options(&mut self) -> RequestOptions {
        self.requests += 1;
        RequestOptions::idempotent(format!("restore-{}-{}", self.id, self.requests))
    }
}

impl Part {
    /// Returns the owner of the rows, and the writers of their scheduled messages.
    fn users(&self) -> impl Iterator<Item = &str> {
        let writers = self.scheduled.iter().map(|message| &message.writer);
        let all = self.owner.iter().chain(writers).map(String::as_str);
        all.filter(|name| !name.is_empty())
    }
}

impl RowBatch {
    /// Returns true if the row fits into the same transaction.
    pub fn has_room(&self, row: &Row) -> bool {
        let Some(last) = self.parts.last() else {
            return true;
        };
        let is_file = |cell: &&Cell| matches!(cell, Cell::File(_));
        let files = row.cells.iter().filter(is_file).count();
        // Only the first statement has files. A transaction that has written would expire during a
        // long upload.
        let fits = match last.owner == row.owner {
            true => {
                last.params.len() + row.cells.len() <= BATCH_PARAMS_MAX
                    && last.files.len() + files <= FILES_PER_REQUEST_MAX
                    && (files == 0 || self.parts.len() == 1)
            }
            false => files == 0 && self.parts.len() < OWNERS_MAX,
        };
        fits && self.count < PG_COPY_INSERT_ROWS
            && self.bytes < PG_COPY_INSERT_BYTES
            && self.scheduled_bytes < SCHEDULED_MAX_BYTES
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Adds a row, for which the batch must have room.
    pub fn add(&mut self, row: Row) {
        let same_owner = self.parts.pop_if(|last| last.owner == row.owner);
        let mut part = same_owner.unwrap_or_default();
        part.owner = row.owner;
        let mut values = Vec::with_capacity(row.cells.len());
        for cell in row.cells {
            values.push(match cell {
                Cell::Param(param) => {
                    self.bytes += param.json().len();
                    part.params.push(param);
                    format!("${}", part.params.len())
                }
                Cell::File(file) => {
                    part.files.push(file);
                    format!("FILE('{}')", part.files.len() - 1)
                }
            });
        }
        for mut message in row.scheduled {
            message.row = part.rows.len();
            self.scheduled_bytes += json!(message).to_string().len();
            part.scheduled.push(message);
        }
        part.rows.push(format!("({})", values.join(", ")));
        self.parts.push(part);
        self.count += 1;
    }
}

/// Returns the owner of a row, or none in a SHARED table.
pub fn owner_of(row: &StoredRow) -> Result<Option<String>, CliError> {
    let (_, owner, _) = rows::split_row(&row.key).map_err(failed)?;
    Ok(owner)
}

/// Returns a value as the text of a parameter, or as null.
pub fn parameter(value: &Value) -> Result<Json, CliError> {
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bytes(bytes) => Json::from(hex(bytes)),
        Value::Array(elements) => {
            Json::from(sql::values::array_text::to_text(elements).map_err(failed)?)
        }
        value => Json::from(to_text(value)),
    })
}

/// Returns the content of a file. It is read while it is sent.
fn content(chunks: &Arc<ChunkStore>, names: Vec<ChunkName>) -> Body {
    let chunks = Arc::clone(chunks);
    let parts = futures::stream::iter(names).then(move |name| {
        let chunks = Arc::clone(&chunks);
        async move {
            let chunk = spawn_blocking(move || chunks.get(&name)).await;
            let chunk = chunk.map_err(io::Error::other)??;
            let chunk = chunk.filter(|chunk| chunk.len() >= HEADER_BYTES);
            let missing = || io::Error::other("a part of a file is missing");
            Ok::<Vec<u8>, io::Error>(chunk.ok_or_else(missing)?.split_off(HEADER_BYTES))
        }
    });
    Body::wrap_stream(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(owner: &str, files: usize) -> Row {
        let file = || File {
            reference: FileReference {
                id: String::new(),
                sub: String::new(),
                name: "a".into(),
                size: 0,
                mime: "b".into(),
                sha256: String::new(),
            },
            chunks: Vec::new(),
            is_rewritten: false,
        };
        let mut cells = vec![Cell::Param(Param::from(Json::from("x")))];
        cells.extend((0..files).map(|_| Cell::File(file())));
        Row {
            owner: Some(owner.into()),
            cells,
            scheduled: Vec::new(),
        }
    }

    #[test]
    fn a_batch_has_a_statement_for_each_owner_within_the_limits() {
        let mut batch = RowBatch::default();
        assert!(batch.has_room(&row("ann", FILES_PER_REQUEST_MAX + 1)));
        batch.add(row("ann", 1));
        batch.add(row("ann", 0));
        assert_eq!(batch.parts[0].rows, ["($1, FILE('0'))", "($2)"]);
        assert!(!batch.has_room(&row("bob", 1)));
        assert!(!batch.has_room(&row("ann", FILES_PER_REQUEST_MAX)));
        while batch.has_room(&row("ann", 0)) {
            batch.add(row("ann", 0));
        }
        assert_eq!(batch.count(), PG_COPY_INSERT_ROWS);

        let mut batch = RowBatch::default();
        while batch.has_room(&row(&batch.count().to_string(), 0)) {
            batch.add(row(&batch.count().to_string(), 0));
        }
        assert_eq!(batch.parts.len(), OWNERS_MAX);
        assert_eq!(batch.parts[1].rows, ["($1)"]);
        let last = (OWNERS_MAX - 1).to_string();
        assert!(batch.has_room(&row(&last, 0)) && !batch.has_room(&row(&last, 1)));
    }
}
