//! Inserts the rows of a loaded backup into new tables of a running cluster.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use client::api::{Param, SqlRequest};
use client::{Body, Client, FileReference, RequestOptions, Upload};
use futures::StreamExt;
use indicatif::ProgressBar;
use serde_json::Value as Json;
use service::files::chunks_of;
use sql::query::{ChunkSize, StoredRow, rows_from};
use sql::recreate::NewTable;
use storage::Snapshot;
use storage::chunks::{ChunkStore, HEADER_BYTES};
use storage::keys::{catalog, rows};
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::Instant;
use types::cell::to_text;
use types::file::ChunkName;
use types::limits::{
    DEADLINE_MAX_MS, FILES_PER_REQUEST_MAX, PARAMS_MAX, PG_COPY_INSERT_BYTES, PG_COPY_INSERT_ROWS,
};
use types::value::Value;
use ulid::Ulid;

use crate::backup::load::failed;
use crate::backup::progress;
use crate::cli::error::{CliError, is_temporary};
use crate::cli::output::hex;

/// Maximum number and size of the rows that are read from the backup at once.
const CHUNK: ChunkSize = ChunkSize {
    rows: 10_000,
    bytes: 4 << 20,
};
/// Time without a successful request after which the restore gives up.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// Time between two attempts.
pub const PAUSE: Duration = Duration::from_millis(500);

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
    /// The users whose rows are left out.
    dropped: BTreeSet<String>,
    /// Number of these rows.
    left_out: usize,
    clock: ProgressBar,
}

/// A file in a row.
struct File {
    reference: FileReference,
    chunks: Vec<ChunkName>,
}

/// A value to insert.
enum Cell {
    Param(Param),
    File(File),
}

/// A row to insert.
struct Row {
    /// The owner of the row, in USER and STREAM tables.
    owner: Option<String>,
    cells: Vec<Cell>,
}

/// Rows of one owner that are inserted by one request.
#[derive(Default)]
struct RowBatch {
    owner: Option<String>,
    /// Each row as SQL.
    rows: Vec<String>,
    params: Vec<Param>,
    /// Size of the parameters, in bytes.
    bytes: usize,
    files: Vec<File>,
}

impl<'a> Writer<'a> {
    /// Creates a writer that copies rows from `state`, except those of the `dropped` users.
    pub fn new(
        client: &'a Client,
        state: Arc<dyn Snapshot>,
        chunks: ChunkStore,
        dropped: BTreeSet<String>,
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

    /// Inserts all rows of a table.
    pub async fn copy(&mut self, table: &NewTable) -> Result<(), CliError> {
        let columns: Vec<usize> = table.inserted_columns().collect();
        let mut start = Vec::new();
        let mut batch = RowBatch::default();
        loop {
            let read = || rows_from(&self.state, &table.original, &start, CHUNK);
            let chunk = block_in_place(read).map_err(failed)?;
            for stored in chunk.rows {
                let row = self.row(&columns, stored)?;
                if row
                    .owner
                    .as_ref()
                    .is_some_and(|owner| self.dropped.contains(owner))
                {
                    self.left_out += 1;
                    continue;
                }
                if !batch.has_room(&row) {
                    self.insert(table, std::mem::take(&mut batch)).await?;
                }
                batch.add(row);
            }
            match chunk.next {
                Some(next) => start = next,
                None => return self.insert(table, batch).await,
            }
        }
    }

    fn row(&self, columns: &[usize], stored: StoredRow) -> Result<Row, CliError> {
        let (_, owner, _) = rows::split_row(&stored.key).map_err(failed)?;
        let cells = columns.iter().map(|at| match &stored.values[*at] {
            Value::File(cell) => self.file(cell),
            Value::Null => Ok(Cell::Param(Param::from(Json::Null))),
            Value::Bytes(bytes) => Ok(Cell::Param(Param::from(Json::from(hex(bytes))))),
            Value::Array(elements) => {
                let literal = sql::values::array_text::to_text(elements).map_err(failed)?;
                Ok(Cell::Param(Param::from(Json::from(literal))))
            }
            value => Ok(Cell::Param(Param::from(Json::from(to_text(value))))),
        });
        let cells: Result<Vec<Cell>, CliError> = cells.collect();
        Ok(Row {
            owner,
            cells: cells?,
        })
    }

    /// Returns the file that a cell refers to, or NULL if the archive has lost it.
    fn file(&self, cell: &str) -> Result<Cell, CliError> {
        let wrong = || failed(format!("the backup has an invalid file: {cell}"));
        let reference = FileReference::parse(cell).ok_or_else(wrong)?;
        let key = catalog::file(reference.file_id().ok_or_else(wrong)?);
        if self.state.get(&key).map_err(failed)?.is_none() {
            eprintln!("duet: restored as NULL, because the file is lost: {cell}");
            return Ok(Cell::Param(Param::from(Json::Null)));
        }
        let chunks = chunks_of(&*self.state, &key).map_err(failed)?;
        Ok(Cell::File(File {
            reference,
            chunks: chunks.into_iter().map(|(name, _file)| name).collect(),
        }))
    }

    async fn insert(&mut self, table: &NewTable, batch: RowBatch) -> Result<(), CliError> {
        if batch.rows.is_empty() {
            return Ok(());
        }
        let request = SqlRequest {
            sql: table.insert(batch.owner.as_deref(), &batch.rows),
            params: Some(batch.params),
            ..SqlRequest::default()
        };
        match batch.files.is_empty() {
            true => self.execute(&request).await?,
            false => self.upload(&request, &batch.files).await?,
        }
        self.inserted += batch.rows.len();
        self.clock.set_message(format!("{} rows", self.inserted));
        Ok(())
    }

    /// Runs the statements of a request.
    pub async fn execute(&mut self, request: &SqlRequest) -> Result<(), CliError> {
        let options = self.next_options();
        let send = async || self.client.execute(request, &options).await;
        let sent = persist(send).await;
        sent.map(drop)
            .map_err(|error| CliError::statement(error, &request.sql))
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

    /// Runs a statement that refers to files.
    async fn upload(&mut self, request: &SqlRequest, files: &[File]) -> Result<(), CliError> {
        let options = self.next_options();
        let options = options.timeout(Duration::from_millis(DEADLINE_MAX_MS));
        let send = async || {
            // The upload below is sent only once, to one node. Send this request first, because it
            // finds a node that responds, and renews an expired token.
            self.client.query("SELECT 1").await?;
            let uploads = files.iter().enumerate();
            let uploads = uploads.map(|(number, file)| Upload {
                name: number.to_string(),
                file_name: file.reference.name.clone(),
                mime: file.reference.mime.clone(),
                content: content(&self.chunks, file.chunks.clone()),
            });
            let uploads = uploads.collect();
            self.client
                .execute_with_files(request, uploads, &options)
                .await
        };
        let sent = persist(send).await;
        sent.map(drop)
            .map_err(|error| CliError::statement(error, &request.sql))
    }

    fn next_options(&mut self) -> RequestOptions {
        self.requests += 1;
        RequestOptions::idempotent(format!("restore-{}-{}", self.id, self.requests))
    }
}

impl RowBatch {
    /// Returns true if the row fits into the same request.
    fn has_room(&self, row: &Row) -> bool {
        let is_file = |cell: &&Cell| matches!(cell, Cell::File(_));
        let files = row.cells.iter().filter(is_file).count();
        self.rows.is_empty()
            || (self.owner == row.owner
                && self.rows.len() < PG_COPY_INSERT_ROWS
                && self.bytes < PG_COPY_INSERT_BYTES
                && self.params.len() + row.cells.len() <= PARAMS_MAX
                && self.files.len() + files <= FILES_PER_REQUEST_MAX)
    }

    fn add(&mut self, row: Row) {
        self.owner = row.owner;
        let mut values = Vec::with_capacity(row.cells.len());
        for cell in row.cells {
            values.push(match cell {
                Cell::Param(param) => {
                    self.bytes += param.json().len();
                    self.params.push(param);
                    format!("${}", self.params.len())
                }
                Cell::File(file) => {
                    self.files.push(file);
                    format!("FILE('{}')", self.files.len() - 1)
                }
            });
        }
        self.rows.push(format!("({})", values.join(", ")));
    }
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

/// Repeats a request while the cluster does not respond. Repeating it must be harmless.
pub async fn persist<T>(
    mut send: impl AsyncFnMut() -> Result<T, client::Error>,
) -> Result<T, client::Error> {
    let until = Instant::now() + OUTAGE_MAX;
    loop {
        match send().await {
            Err(error) if is_temporary(&error) && Instant::now() < until => {
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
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
        };
        let mut cells = vec![Cell::Param(Param::from(Json::from("x")))];
        cells.extend((0..files).map(|_| Cell::File(file())));
        Row {
            owner: Some(owner.into()),
            cells,
        }
    }

    #[test]
    fn a_batch_has_rows_of_one_owner_within_the_limits() {
        let mut batch = RowBatch::default();
        assert!(batch.has_room(&row("ann", FILES_PER_REQUEST_MAX + 1)));
        batch.add(row("ann", 1));
        batch.add(row("ann", 0));
        assert_eq!(batch.rows, ["($1, FILE('0'))", "($2)"]);
        assert!(!batch.has_room(&row("bob", 0)));
        assert!(!batch.has_room(&row("ann", FILES_PER_REQUEST_MAX)));
        while batch.has_room(&row("ann", 0)) {
            batch.add(row("ann", 0));
        }
        assert_eq!(batch.rows.len(), PG_COPY_INSERT_ROWS);
    }
}
