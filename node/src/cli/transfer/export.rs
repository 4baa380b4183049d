//! `duet export`: writes the rows of a table or query to a file while they arrive.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use api::SqlRequest;
use api::results::DataType;
use clap::Args;
use client::{Client, RequestOptions};
use sql::query::ParquetWriter;

use super::cells::Elements;
use super::json::Cells;
use super::output::Output;
use super::{FileFormat, OWNER, Table, files, first_column, owners, parse_table, warn};
use crate::cli::connection::ConnectionArgs;
use crate::cli::error::CliError;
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
    /// Write CSV for a spreadsheet: a text that it would take for a formula gets a ' before it
    #[arg(long)]
    spreadsheet: bool,
    /// Export the rows of all users from a USER or STREAM table, with the column _owner
    #[arg(long, conflicts_with = "query")]
    all_owners: bool,
    /// Save the files of FILE columns in this directory
    #[arg(long, value_name = "DIRECTORY", conflicts_with = "query")]
    files: Option<PathBuf>,
    #[command(flatten)]
    pub(in crate::cli) connection: ConnectionArgs,
}

/// Runs `duet export`.
pub async fn run(args: ExportArgs) -> Result<(), CliError> {
    let is_parquet = args.format == FileFormat::Parquet;
    if is_parquet && args.to.is_none() && io::stdout().is_terminal() {
        return Err(CliError::Usage(
            "a Parquet file is not text; give --to FILE".into(),
        ));
    }
    if is_parquet && (args.all_owners || args.files.is_some()) {
        return Err(CliError::Usage(
            "--all-owners and --files need the format csv or ndjson".into(),
        ));
    }
    if args.spreadsheet && args.format != FileFormat::Csv {
        return Err(CliError::Usage("--spreadsheet needs the format csv".into()));
    }
    let source = args.table.as_deref().map(parse_table).transpose()?;
    let client = args.connection.client()?;
    let mut file = Output::new(args.to.clone(), args.format);
    file.is_spreadsheet = args.spreadsheet;
    match (source, &args.query) {
        (Some((table, columns)), _) => {
            export_table(&client, (&table, columns), &args, &mut file).await?;
        }
        (None, Some(query)) => {
            owners::refuse_partial(&client, query).await?;
            export_query(&client, query.clone(), &mut file, None).await?;
        }
        (None, None) => return Err(CliError::Usage("give a table or -c QUERY".into())),
    }
    file.finish()
}

async fn export_table(
    client: &Client,
    (table, mut columns): (&Table, Vec<String>),
    args: &ExportArgs,
    file: &mut Output,
) -> Result<(), CliError> {
    let all = table.columns(client).await?;
    if columns.is_empty() {
        columns =
            first_column(select(client, &table.statements.columns_query(), Vec::new()).await?);
    }
    let with_files = all
        .iter()
        .filter(|column| column.data_type == DataType::File);
    let with_files = with_files.map(|column| column.name.clone());
    let with_files: Vec<String> = with_files.filter(|name| columns.contains(name)).collect();
    if let Some(path) = &args.files {
        std::fs::create_dir_all(path).map_err(|source| CliError::File {
            path: path.clone(),
            source,
        })?;
    } else if !with_files.is_empty() {
        warn("the export only refers to the table's files; --files DIRECTORY saves them");
    }
    let downloads = args.files.as_deref().map(|directory| Downloads {
        client,
        table,
        columns: with_files,
        directory,
    });
    let query = table.statements.select(&columns);
    let has_owners = table.has_owners(client).await?;
    if !(has_owners && args.all_owners) {
        owners::refuse_partial(client, &query).await?;
        if has_owners {
            warn("each user has their own rows in this table, and only yours are exported");
        }
        return export_query(client, query, file, downloads.as_ref()).await;
    }
    if all.iter().any(|column| column.name == OWNER) {
        return Err(CliError::Usage(format!(
            "--all-owners needs the name {OWNER}, which a column has"
        )));
    }
    file.arrays = arrays(client, &query).await;
    let write = async |owner: &str, mut cells: Cells| {
        if let Some(downloads) = &downloads {
            downloads.save(&mut cells, Some(owner)).await?;
        }
        file.row(&cells)
    };
    owners::each_row(client, (table, &columns), write)
        .await
        .map_err(|error| file.incomplete(error))?;
    match file.rows {
        0 => file.begin([OWNER.to_owned()].into_iter().chain(columns)),
        _ => Ok(()),
    }
}

/// Saves the files of rows.
struct Downloads<'a> {
    client: &'a Client,
    table: &'a Table,
    /// The columns with files.
    columns: Vec<String>,
    directory: &'a Path,
}

impl Downloads<'_> {
    async fn save(&self, Cells(cells): &mut Cells, owner: Option<&str>) -> Result<(), CliError> {
        for (name, cell) in cells {
            if self.columns.contains(name) && cell.json() != "null" {
                let rows = (self.table, owner);
                let corrected =
                    files::download(self.client, rows, cell.json(), self.directory).await?;
                if let Some(corrected) = corrected {
                    *cell = serde_json::Value::from(corrected.to_json()).into();
                }
            }
        }
        Ok(())
    }
}

async fn export_query(
    client: &Client,
    query: String,
    file: &mut Output,
    downloads: Option<&Downloads<'_>>,
) -> Result<(), CliError> {
    match file.format {
        FileFormat::Parquet => return export_parquet(client, query, file).await,
        FileFormat::Csv => file.arrays = arrays(client, &query).await,
        FileFormat::Ndjson => {}
    }
    export_lines(client, query, file, downloads).await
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
    let columns = answer
        .body
        .results
        .into_iter()
        .flat_map(|set| set.schema.unwrap_or_default());
    let arrays = columns.filter_map(|column| Some((Elements::of(&column)?, column.name)));
    arrays.map(|(elements, name)| (name, elements)).collect()
}

/// Exports a query as Parquet. The server sends the types of the columns with the rows.
async fn export_parquet(client: &Client, sql: String, file: &mut Output) -> Result<(), CliError> {
    let request = SqlRequest::new(sql);
    let options = RequestOptions::read();
    let failed = |error| CliError::statement(error, request.text());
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
async fn export_lines(
    client: &Client,
    sql: String,
    file: &mut Output,
    downloads: Option<&Downloads<'_>>,
) -> Result<(), CliError> {
    let request = SqlRequest::new(sql);
    let options = RequestOptions::read();
    let failed = |error| CliError::statement(error, request.text());
    let mut rows = client.row_lines(&request, &options).await.map_err(failed)?;
    while let Some(line) = rows
        .next()
        .await
        .map_err(|error| file.incomplete(failed(error)))?
    {
        let mut cells =
            serde_json::from_slice(line).map_err(|error| CliError::Answer(error.to_string()))?;
        if let Some(downloads) = downloads {
            downloads
                .save(&mut cells, None)
                .await
                .map_err(|error| file.incomplete(error))?;
        }
        file.row(&cells)?;
    }
    if file.rows == 0 {
        // Without rows, the names of the columns are still unknown. Get them from the usual JSON
        // response.
        let answer = client.execute(&request, &options).await.map_err(failed)?;
        let schema = answer
            .body
            .results
            .into_iter()
            .flat_map(|set| set.schema.unwrap_or_default());
        file.begin(schema.map(|field| field.name))?;
    }
    Ok(())
}
