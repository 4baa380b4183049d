//! `duet export`: writes the rows of a table or query to a file while they arrive.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::PathBuf;

use clap::Args;
use client::api::{Param, SqlRequest};
use client::{Client, RequestOptions};
use indicatif::ProgressBar;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use sql::query::ParquetWriter;

use super::cells::{Elements, cell_text};
use super::{FileFormat, parse_table};
use crate::backup::progress;
use crate::cli::connection::ConnectionArgs;
use crate::cli::error::CliError;
use crate::cli::output::csv_line;
use crate::cli::topic::select;

/// Arguments of `duet export`.
#[derive(Args, Debug)]
pub struct ExportArgs {
    /// Table, such as chat.messages or "chat.messages (id, text)"
    #[arg(required_unless_present = "query")]
    table: Option<String>,
    /// Export the result of this query
    #[arg(
        short = 'c',
        long = "command",
        value_name = "QUERY",
        conflicts_with = "table"
    )]
    query: Option<String>,
    /// File to write; an existing file is replaced [default: standard output]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Format of the file
    #[arg(long, value_enum, default_value_t)]
    format: FileFormat,
    #[command(flatten)]
    pub(in crate::cli) connection: ConnectionArgs,
}

/// The names of a row's columns, and its cells. A number in a [`Param`] keeps all its digits.
struct Row(Vec<(String, Param)>);

impl<'de> Deserialize<'de> for Row {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Row, D::Error> {
        struct InOrder;
        impl<'de> Visitor<'de> for InOrder {
            type Value = Row;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a row as an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Row, A::Error> {
                let mut cells = Vec::new();
                while let Some(cell) = map.next_entry()? {
                    cells.push(cell);
                }
                Ok(Row(cells))
            }
        }
        deserializer.deserialize_map(InOrder)
    }
}

/// Runs `duet export`.
pub async fn run(args: ExportArgs) -> Result<(), CliError> {
    let is_parquet = args.format == FileFormat::Parquet;
    if is_parquet && args.to.is_none() && io::stdout().is_terminal() {
        return Err(CliError::Usage(
            "a Parquet file is not text; give --to FILE".into(),
        ));
    }
    let source = args.table.as_deref().map(parse_table).transpose()?;
    let client = args.connection.client()?;
    let query = match (source, args.query) {
        (Some((table, mut columns)), _) => {
            if columns.is_empty() {
                // If the table does not exist, no columns are found. The server then reports the
                // error.
                columns = names(&client, &table.columns_query()).await?;
            }
            table.select(&columns)
        }
        (None, Some(query)) => query,
        (None, None) => return Err(CliError::Usage("give a table or -c QUERY".into())),
    };
    let mut file = Output::new(args.to, args.format);
    match args.format {
        FileFormat::Parquet => export_parquet(&client, query, &mut file).await?,
        FileFormat::Csv => {
            file.arrays = arrays(&client, &query).await;
            export_lines(&client, query, &mut file).await?;
        }
        FileFormat::Ndjson => export_lines(&client, query, &mut file).await?,
    }
    file.finish()
}

/// Returns the names of the columns that contain arrays, and their elements.
async fn arrays(client: &Client, query: &str) -> BTreeMap<String, Elements> {
    let query = query.trim_end().trim_end_matches(';');
    // The line break ends a comment that the query may end with.
    let types = format!("SELECT * FROM ({query}\n) AS exported LIMIT 0");
    // SHOW and similar statements cannot be subqueries, but they return no arrays. Any other error
    // will occur again when the rows are requested.
    let Ok(answer) = client.query(types).await else {
        return BTreeMap::new();
    };
    let columns = answer.body.results.into_iter().flat_map(|set| set.schema);
    let arrays = columns.filter_map(|column| Some((Elements::of(&column)?, column.name)));
    arrays.map(|(elements, name)| (name, elements)).collect()
}

/// Exports a query as Parquet. The server sends the types of the columns with the rows.
async fn export_parquet(client: &Client, sql: String, file: &mut Output) -> Result<(), CliError> {
    let request = SqlRequest::new(sql);
    let options = RequestOptions::read();
    let failed = |error| CliError::statement(error, &request.sql);
    let parts = client.arrow_parts(&request, &options).await;
    let mut parts = parts.map_err(failed)?;
    let mut writer = ParquetWriter::new(file.create()?);
    loop {
        match parts.next().await {
            Ok(Some(part)) => writer.add(part).map_err(|source| file.failed(source))?,
            Ok(None) => break,
            Err(error) => {
                let (rows, error) = (writer.rows(), failed(error));
                return Err(CliError::Transfer(format!(
                    "the export is incomplete, and the file cannot be read: it ended after {rows} \
                     rows: {error}\nIf the query failed, `--format ndjson` shows the reason"
                )));
            }
        }
        file.count(writer.rows());
    }
    let rows = writer.finish().map_err(|source| file.failed(source))?;
    file.count(rows);
    Ok(())
}

/// Exports a query as CSV or NDJSON.
async fn export_lines(client: &Client, sql: String, file: &mut Output) -> Result<(), CliError> {
    let request = SqlRequest::new(sql);
    let options = RequestOptions::read();
    let failed = |error| CliError::statement(error, &request.sql);
    let mut rows = client.row_lines(&request, &options).await.map_err(failed)?;
    loop {
        match rows.next().await {
            Ok(Some(line)) => file.line(line)?,
            Ok(None) => break,
            Err(error) if file.rows > 0 => {
                let (rows, error) = (file.rows, failed(error));
                return Err(CliError::Transfer(format!(
                    "the export is incomplete: it ended after {rows} rows: {error}"
                )));
            }
            Err(error) => return Err(failed(error)),
        }
    }
    if file.rows == 0 {
        // Without rows, the names of the columns are still unknown. Get them from the usual JSON
        // response.
        let answer = client.execute(&request, &options).await.map_err(failed)?;
        let schema = answer.body.results.into_iter().flat_map(|set| set.schema);
        file.begin(schema.map(|field| field.name))?;
    }
    Ok(())
}

/// Runs a query that returns names in its first column.
async fn names(client: &Client, sql: &str) -> Result<Vec<String>, CliError> {
    let rows = select(client, sql, Vec::new()).await?;
    let names = rows.iter().filter_map(|row| row.first()?.as_str());
    Ok(names.map(str::to_owned).collect())
}

/// The file or pipe that gets the rows.
struct Output {
    out: Box<dyn Write>,
    path: Option<PathBuf>,
    format: FileFormat,
    /// The names of the columns with arrays, and their elements. Only CSV needs them.
    arrays: BTreeMap<String, Elements>,
    rows: u64,
    clock: ProgressBar,
}

impl Output {
    fn new(path: Option<PathBuf>, format: FileFormat) -> Output {
        let is_screen = path.is_none() && io::stdout().is_terminal();
        Output {
            out: Box::new(io::sink()),
            path,
            format,
            arrays: BTreeMap::new(),
            rows: 0,
            clock: match is_screen {
                true => ProgressBar::hidden(),
                false => progress::clock(),
            },
        }
    }

    /// Creates the file. This is called only when the result begins to arrive, so that an earlier
    /// error leaves an existing file unchanged.
    fn create(&self) -> Result<Box<dyn Write + Send>, CliError> {
        let out: Box<dyn Write + Send> = match &self.path {
            Some(path) => Box::new(File::create(path).map_err(|source| self.failed(source))?),
            None => Box::new(io::stdout()),
        };
        Ok(out)
    }

    /// Creates a file for lines, and writes the header of CSV.
    fn begin(&mut self, columns: impl Iterator<Item = String>) -> Result<(), CliError> {
        self.out = Box::new(BufWriter::new(self.create()?));
        if self.format == FileFormat::Csv {
            let written = csv_line(&mut self.out, columns.map(Some));
            written.map_err(|source| self.failed(source))?;
        }
        Ok(())
    }

    /// Writes a row, which is a JSON object, as a line.
    fn line(&mut self, line: &[u8]) -> Result<(), CliError> {
        let written = if self.format == FileFormat::Csv {
            let row = serde_json::from_slice(line);
            let Row(cells) = row.map_err(|error| CliError::Answer(error.to_string()))?;
            if self.rows == 0 {
                self.begin(cells.iter().map(|(name, _)| name.clone()))?;
            }
            let arrays = &self.arrays;
            let texts = cells
                .iter()
                .map(|(name, cell)| cell_text(cell.json(), arrays.get(name).copied()));
            csv_line(&mut self.out, texts)
        } else {
            if self.rows == 0 {
                self.begin(std::iter::empty())?;
            }
            let written = self.out.write_all(line);
            written.and_then(|()| self.out.write_all(b"\n"))
        };
        written.map_err(|source| self.failed(source))?;
        self.rows += 1;
        if self.rows.is_multiple_of(1_000) {
            self.count(self.rows);
        }
        Ok(())
    }

    /// Shows the number of rows so far.
    fn count(&mut self, rows: u64) {
        self.rows = rows;
        self.clock.set_message(format!("{rows} rows"));
    }

    fn finish(mut self) -> Result<(), CliError> {
        let flushed = self.out.flush();
        flushed.map_err(|source| self.failed(source))?;
        self.clock.finish_and_clear();
        // Do not print this to standard output, which may receive the rows.
        eprintln!("exported {} rows", self.rows);
        Ok(())
    }

    /// Returns an error with the name of the file.
    fn failed(&self, source: io::Error) -> CliError {
        match &self.path {
            Some(path) => CliError::File {
                path: path.clone(),
                source,
            },
            None => CliError::Terminal(source),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: [&str; 3] = [
        r#"{"a":0.10000000000000000001,"b\"c":"x,\ny"}"#,
        r#"{"a":null,"b\"c":[1,171]}"#,
        r#"{"a":true,"b\"c":""}"#,
    ];

    fn written(format: FileFormat) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut output = Output::new(Some(file.path().to_owned()), format);
        for row in ROWS {
            output.line(row.as_bytes()).unwrap();
        }
        output.finish().unwrap();
        std::fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn both_formats_keep_all_values() {
        let csv = [
            "a,\"b\"\"c\"",
            "0.10000000000000000001,\"x,\ny\"",
            ",\\x01ab",
            "true,\"\"",
            "",
        ];
        assert_eq!(written(FileFormat::Csv), csv.join("\r\n"));
        let ndjson = ROWS.map(|row| format!("{row}\n"));
        assert_eq!(written(FileFormat::Ndjson), ndjson.concat());
    }
}
