//! Inserts the rows of an import, many in each request.

use std::path::PathBuf;
use std::time::Duration;

use api::{Param, SqlRequest};
use client::{Body, Client, FileReference, RequestOptions, Upload};
use serde_json::Value as Json;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use types::limits::{BATCH_PARAMS_MAX, DEADLINE_MAX_MS, PG_COPY_INSERT_BYTES, PG_COPY_INSERT_ROWS};
use ulid::Ulid;

use super::Table;
use crate::cli::backup::persist;
use crate::cli::error::CliError;
use crate::cli::file_labels;
use crate::limits::FILES_PER_REQUEST_MAX;

/// A row for the table.
pub struct NewRow {
    /// Its line or number in the file.
    pub line: u64,
    /// Its owner, unless that is the caller.
    pub owner: Option<String>,
    pub columns: Vec<String>,
    /// One for each column.
    pub cells: Vec<Cell>,
}

/// A value of a new row.
pub enum Cell {
    Param(Param),
    /// A file, and the path of its content.
    File(Box<FileReference>, PathBuf),
}

/// The rows that wait for their request.
pub struct Inserts<'a> {
    client: &'a Client,
    table: &'a Table,
    /// Unit of the numbers in errors: `line` or `row`.
    unit: &'static str,
    /// Start of the idempotency key of each request. The number of the request follows.
    id: Ulid,
    requests: u64,
    waiting: Vec<NewRow>,
    /// Size of their parameters in bytes, and number of their files.
    size: (usize, usize),
    /// Number of rows that were inserted.
    pub inserted: usize,
}

impl<'a> Inserts<'a> {
    pub fn new(client: &'a Client, table: &'a Table, unit: &'static str) -> Inserts<'a> {
        Inserts {
            client,
            table,
            unit,
            id: Ulid::generate(),
            requests: 0,
            waiting: Vec::new(),
            size: (0, 0),
            inserted: 0,
        }
    }

    /// Adds a row. First inserts the waiting ones if it does not fit into their request.
    pub async fn add(&mut self, row: NewRow) -> Result<(), CliError> {
        let (mut bytes, mut files) = (0, 0);
        for cell in &row.cells {
            match cell {
                Cell::Param(param) => bytes += param.json().len(),
                Cell::File(..) => files += 1,
            }
        }
        // The owner needs a parameter, too.
        let rows_max = ((BATCH_PARAMS_MAX - 1) / row.cells.len()).clamp(1, PG_COPY_INSERT_ROWS);
        let is_alike = |first: &NewRow| first.columns == row.columns && first.owner == row.owner;
        let fits = self.waiting.first().is_none_or(is_alike)
            && self.waiting.len() < rows_max
            && self.size.0 < PG_COPY_INSERT_BYTES
            && self.size.1 + files <= FILES_PER_REQUEST_MAX;
        if !fits {
            self.flush().await?;
        }
        self.size = (self.size.0 + bytes, self.size.1 + files);
        self.waiting.push(row);
        Ok(())
    }

    /// Inserts the waiting rows. If the server refuses them, sends smaller and smaller parts, which
    /// inserts the rows before the first invalid one and finds that row.
    pub async fn flush(&mut self) -> Result<(), CliError> {
        let rows = std::mem::take(&mut self.waiting);
        self.size = (0, 0);
        let (mut rest, mut rows_max) = (rows.as_slice(), rows.len());
        while let Some(first) = rest.first() {
            let (part, after) = rest.split_at(rows_max.min(rest.len()));
            match self.send(first, part).await {
                Ok(()) => {
                    self.inserted += part.len();
                    rest = after;
                }
                Err(error) if part.len() > 1 && is_about_rows(&error) => rows_max = part.len() / 2,
                Err(error) => {
                    let error = CliError::statement(error, "").to_string();
                    return Err(self.stopped(first.line, &error));
                }
            }
        }
        Ok(())
    }

    /// Inserts rows like `first` in one transaction. After a failure the same request is repeated.
    /// Because of its idempotency key, it inserts the rows once.
    async fn send(&mut self, first: &NewRow, rows: &[NewRow]) -> Result<(), client::Error> {
        self.requests += 1;
        let options = RequestOptions::idempotent(format!("import-{}-{}", self.id, self.requests));
        let (mut params, mut files, mut lists) = (Vec::new(), Vec::new(), Vec::new());
        for row in rows {
            let values = row.cells.iter().map(|cell| match cell {
                Cell::Param(param) => {
                    params.push(param.clone());
                    format!("${}", params.len())
                }
                Cell::File(reference, path) => {
                    files.push((reference, path));
                    format!("FILE('{}')", files.len() - 1)
                }
            });
            lists.push(format!("({})", values.collect::<Vec<_>>().join(", ")));
        }
        let mut sql = self.table.statements.insert(&first.columns, 0) + &lists.join(", ");
        if let Some(owner) = &first.owner {
            params.push(Json::from(owner.as_str()).into());
            sql = format!("EXECUTE AS USER ${} ({sql})", params.len());
        }
        let request = SqlRequest {
            sql: Some(sql),
            params: Some(params),
            ..SqlRequest::default()
        };
        let client = self.client;
        if files.is_empty() {
            return persist(async || client.execute(&request, &options).await)
                .await
                .map(drop);
        }
        let options = options.timeout(Duration::from_millis(DEADLINE_MAX_MS));
        let upload = async || {
            // An upload is sent only once, to one node. This request finds a node that responds,
            // and renews an expired token.
            client.query("SELECT 1").await?;
            let mut uploads = Vec::new();
            for (number, (reference, path)) in files.iter().enumerate() {
                let unreadable =
                    |error| client::Error::Configuration(format!("{}: {error}", path.display()));
                let content = File::open(path).await.map_err(unreadable)?;
                uploads.push(Upload {
                    name: number.to_string(),
                    file_name: file_labels::name(reference),
                    mime: file_labels::mime(reference),
                    content: streamed(content),
                });
            }
            client.execute_with_files(&request, uploads, &options).await
        };
        persist(upload).await.map(drop)
    }

    /// Returns the error for a line or row.
    pub fn stopped(&self, number: u64, reason: &str) -> CliError {
        let (inserted, unit) = (self.inserted, self.unit);
        CliError::Transfer(format!(
            "{unit} {number}: {reason}\n{inserted} rows before this {unit} were inserted"
        ))
    }
}

/// Returns the content of a file, which is read while it is sent.
fn streamed(file: File) -> Body {
    Body::wrap_stream(futures::stream::try_unfold(file, |mut file| async {
        let mut part = Vec::with_capacity(64 * 1024);
        let length = file.read_buf(&mut part).await?;
        std::io::Result::Ok((length > 0).then_some((part, file)))
    }))
}

/// Returns true if the server may accept some of the rows without the others.
fn is_about_rows(error: &client::Error) -> bool {
    match error {
        client::Error::Refused(refused) => {
            !refused.retryable && !matches!(refused.status, 401 | 403 | 404)
        }
        client::Error::Unknown(_)
        | client::Error::Unreachable { .. }
        | client::Error::Configuration(_) => false,
    }
}
