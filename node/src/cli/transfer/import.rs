//! `duet import`: inserts the rows of a file into a table.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use client::api::sql::{DataType, SchemaField};
use client::api::{Param, SqlRequest};
use client::{Client, RequestOptions};
use indicatif::ProgressBar;
use node_pg::CopyTable;
use serde_json::Value;
use sql::query::ParquetReader;
use tokio::time::Instant;
use types::limits::{PARAMS_MAX, PG_COPY_INSERT_BYTES, PG_COPY_INSERT_ROWS};
use ulid::Ulid;

use super::cells::{Elements, array_text, bytes_text};
use super::rows::{BadLine, Row, Rows};
use super::{FileFormat, parse_table};
use crate::backup::progress;
use crate::cli::connection::ConnectionArgs;
use crate::cli::error::{CliError, is_temporary};

/// Longest time without a response before the import gives up.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `duet import`.
#[derive(Args, Debug)]
pub struct ImportArgs {
    /// Table, such as chat.messages; columns that the file lacks get their defaults
    table: String,
    /// File to read [default: standard input]
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Format of the file
    #[arg(long, value_enum, default_value_t)]
    format: FileFormat,
    #[command(flatten)]
    pub(in crate::cli) connection: ConnectionArgs,
}

/// Runs `duet import`.
pub async fn run(args: ImportArgs) -> Result<(), CliError> {
    let (table, columns) = parse_table(&args.table)?;
    if !columns.is_empty() {
        return Err(CliError::Usage(
            "give the table without columns, because the file names them".into(),
        ));
    }
    let client = args.connection.client()?;
    let (rows, bar) = open(args.from.as_deref(), args.format)?;
    // This also returns the error for a table that does not exist.
    let schema = client
        .query(format!("{} LIMIT 0", table.select(&[])))
        .await?;
    let columns = schema.body.results.into_iter().flat_map(|set| set.schema);
    let mut import = Import {
        client,
        table,
        columns: columns
            .map(|column| (column.name.clone(), column))
            .collect(),
        unit: match args.format {
            FileFormat::Csv | FileFormat::Ndjson => "line",
            FileFormat::Parquet => "row",
        },
        id: Ulid::generate(),
        requests: 0,
        inserted: 0,
    };
    import.all(rows, &bar).await?;
    bar.finish_and_clear();
    writeln!(io::stdout(), "inserted {} rows", import.inserted)?;
    Ok(())
}

/// Opens the file. Also returns a progress bar that shows how much of the file was read.
fn open(path: Option<&Path>, format: FileFormat) -> Result<(Rows, ProgressBar), CliError> {
    if path.is_none() && io::stdin().is_terminal() {
        return Err(CliError::Usage(
            "give --from FILE, or pass the file on standard input".into(),
        ));
    }
    let opened = match format {
        FileFormat::Csv => open_lines(path, Rows::csv),
        FileFormat::Ndjson => open_lines(path, Rows::ndjson),
        FileFormat::Parquet => open_parquet(path),
    };
    opened.map_err(|source| match path {
        Some(path) => CliError::File {
            path: path.to_owned(),
            source,
        },
        None => CliError::Terminal(source),
    })
}

fn open_lines(
    path: Option<&Path>,
    rows: fn(Box<dyn BufRead>) -> Rows,
) -> io::Result<(Rows, ProgressBar)> {
    let Some(path) = path else {
        let input = Box::new(BufReader::new(io::stdin()));
        return Ok((rows(input), progress::clock()));
    };
    let file = File::open(path)?;
    let bar = progress::bar(file.metadata()?.len());
    let input = Box::new(BufReader::new(bar.wrap_read(file)));
    Ok((rows(input), bar))
}

fn open_parquet(path: Option<&Path>) -> io::Result<(Rows, ProgressBar)> {
    let file = match path {
        Some(path) => File::open(path)?,
        None => {
            // Copy standard input, because a Parquet file is read from its end.
            let mut copy = tempfile::tempfile()?;
            io::copy(&mut io::stdin().lock(), &mut copy)?;
            copy
        }
    };
    let reader = ParquetReader::open(file)?;
    let bar = progress::bar(reader.rows());
    Ok((Rows::parquet(reader, bar.clone()), bar))
}

/// A running import.
struct Import {
    client: Client,
    table: CopyTable,
    /// The columns of the table, by name.
    columns: BTreeMap<String, SchemaField>,
    /// Unit of the numbers in errors: `line` or `row`.
    unit: &'static str,
    /// Start of the idempotency key of each request. The number of the request follows.
    id: Ulid,
    requests: u64,
    inserted: usize,
}

impl Import {
    /// Inserts all rows, or those before the first invalid one.
    async fn all(&mut self, mut rows: Rows, bar: &ProgressBar) -> Result<(), CliError> {
        let mut batch: Vec<Row> = Vec::new();
        let mut bytes = 0;
        loop {
            let next = rows.next_row();
            let fits = match (&next, batch.first()) {
                (Ok(Some(row)), Some(first)) => {
                    let rows_max = (PARAMS_MAX / row.columns.len()).clamp(1, PG_COPY_INSERT_ROWS);
                    row.columns == first.columns
                        && batch.len() < rows_max
                        && bytes < PG_COPY_INSERT_BYTES
                }
                (Ok(Some(_)), None) => true,
                _ => false,
            };
            if !fits {
                self.insert(&batch).await?;
                bar.set_message(format!("{} rows", self.inserted));
                (batch, bytes) = (Vec::new(), 0);
            }
            match next {
                Ok(Some(row)) => {
                    let row = self.with_parameters(row);
                    bytes += row
                        .values
                        .iter()
                        .map(|value| value.json().len())
                        .sum::<usize>();
                    batch.push(row);
                }
                Ok(None) => return Ok(()),
                Err(BadLine { line, reason }) => return Err(self.stopped(line, &reason)),
            }
        }
    }

    /// Turns arrays and objects into text. The type of the column tells what they mean: `[1,2]` can
    /// be BYTES, an array or JSON.
    fn with_parameters(&self, mut row: Row) -> Row {
        for (name, value) in row.columns.iter().zip(&mut row.values) {
            let column = self.columns.get(name);
            let elements = column.and_then(Elements::of);
            // In Parquet files, arrays with several dimensions are texts that contain JSON.
            let text: Option<String> =
                elements.and_then(|_| serde_json::from_str(value.json()).ok());
            let nested = text.as_deref().filter(|text| text.starts_with('['));
            let json = nested.unwrap_or(value.json());
            if json.starts_with(['[', '{']) {
                let text = match (column, elements) {
                    (_, Some(of)) => array_text(json, of),
                    (Some(column), None) if column.data_type == DataType::Bytes => bytes_text(json),
                    _ => None,
                };
                let text = text.unwrap_or_else(|| json.to_owned());
                *value = Param::from(Value::from(text));
            }
        }
        row
    }

    /// Inserts rows with the same columns. If the server refuses them, sends smaller and smaller
    /// parts, which inserts the rows before the first invalid one and finds that row.
    async fn insert(&mut self, rows: &[Row]) -> Result<(), CliError> {
        let (mut rest, mut rows_max) = (rows, rows.len());
        while let Some(first) = rest.first() {
            let (part, after) = rest.split_at(rows_max.min(rest.len()));
            match self.send(&first.columns, part).await {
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

    /// Inserts rows in one transaction. After a failure the same request is repeated. Because of
    /// its idempotency key, it inserts the rows once.
    async fn send(&mut self, columns: &[String], rows: &[Row]) -> Result<(), client::Error> {
        self.requests += 1;
        let options = RequestOptions::idempotent(format!("import-{}-{}", self.id, self.requests));
        let request = SqlRequest {
            sql: self.table.insert(columns, rows.len()),
            params: Some(rows.iter().flat_map(|row| row.values.clone()).collect()),
            ..SqlRequest::default()
        };
        let until = Instant::now() + OUTAGE_MAX;
        loop {
            match self.client.execute(&request, &options).await {
                Err(error) if is_temporary(&error) && Instant::now() < until => {
                    tokio::time::sleep(PAUSE).await;
                }
                answer => return answer.map(drop),
            }
        }
    }

    fn stopped(&self, number: u64, reason: &str) -> CliError {
        let (inserted, unit) = (self.inserted, self.unit);
        CliError::Transfer(format!(
            "{unit} {number}: {reason}\n{inserted} rows before this {unit} were inserted"
        ))
    }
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
