//! `duet import`: inserts the rows of a file into a table. It reads the file twice, so that nothing
//! is inserted from a file that is malformed or ambiguous.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::path::PathBuf;

use api::Param;
use api::results::DataType;
use clap::Args;
use client::Client;
use encoding_rs::Encoding;
use sql::names::quoted;

use super::columns::{Columns, Target};
use super::csv::Layout;
use super::inserts::{Cell, Inserts, NewRow};
use super::json_strings::JsonStrings;
use super::rows::{BadLine, Row, Rows};
use super::spelling::{DateOrder, DecimalMark, Spelling};
use super::times::TimeNumbers;
use super::{FileFormat, OWNER, Table, files, first_column, json, memory, parse_table, warn};
use crate::cli::connection::ConnectionArgs;
use crate::cli::error::CliError;
use crate::cli::text_file::{self, Source};
use crate::cli::topic::select;
use crate::limits::{IMPORT_MEMORY_MAX_BYTES, IMPORT_OWNERS_MAX};

/// Number of bytes at the start of a file in which its format and its header are looked for.
const START_BYTES: u64 = 1 << 20;
/// Number of characters after which the reason in an error is cut off, because it may quote a cell.
const REASON_CHARACTERS: usize = 10_000;

/// Arguments of `duet import`.
#[derive(Args, Debug)]
pub struct ImportArgs {
    /// Table, such as chat.messages; columns that the file lacks get their defaults
    table: String,
    /// File to read, also compressed with gzip or zstd [default: standard input]
    #[arg(long, value_name = "FILE")]
    from: Option<PathBuf>,
    /// Format of the file; ndjson also reads an array of objects [default: detected]
    #[arg(long, value_enum)]
    format: Option<FileFormat>,
    /// Encoding of the file, such as windows-1252 [default: UTF-8 or UTF-16]
    #[arg(long, value_name = "NAME", value_parser = text_file::encoding)]
    encoding: Option<&'static Encoding>,
    /// Character between the cells of CSV, or `tab` [default: detected]
    #[arg(long, value_name = "CHARACTER", value_parser = separator)]
    separator: Option<u8>,
    /// Number of lines before the header of CSV [default: detected]
    #[arg(long, value_name = "N")]
    skip_lines: Option<u64>,
    /// Order in dates such as 04/03/2024 [default: detected]
    #[arg(long, value_enum, value_name = "ORDER")]
    date_order: Option<DateOrder>,
    /// Mark before the fraction of a number; allows separators of thousands
    #[arg(long, value_enum, value_name = "MARK")]
    decimal_mark: Option<DecimalMark>,
    /// Meaning of a number in a column of dates, times or intervals
    #[arg(long, value_enum, value_name = "UNIT")]
    time_numbers: Option<TimeNumbers>,
    /// Meaning of a string in a JSON column [default: detected]
    #[arg(long, value_enum, value_name = "MEANING")]
    json_strings: Option<JsonStrings>,
    /// Text that stands for NULL, such as NA
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Leave out this column of the file; can be repeated
    #[arg(long, value_name = "NAME")]
    ignore_column: Vec<String>,
    /// Upload the files of FILE columns from this directory, as `duet export --files` wrote it
    #[arg(long, value_name = "DIRECTORY")]
    files: Option<PathBuf>,
    /// Most memory for reading the file
    #[arg(long, value_name = "N", default_value_t = IMPORT_MEMORY_MAX_BYTES)]
    memory_max_bytes: usize,
    #[command(flatten)]
    pub(in crate::cli) connection: ConnectionArgs,
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if !b"\"\r\n".contains(byte) => Ok(*byte),
        _ => Err("give one ASCII character other than a quote, or `tab`"),
    }
}

/// Runs `duet import`.
pub async fn run(args: ImportArgs) -> Result<(), CliError> {
    let (table, columns) = parse_table(&args.table)?;
    if !columns.is_empty() {
        return Err(CliError::Usage(
            "give the table without columns, because the file names them".into(),
        ));
    }
    if args.from.is_none() && io::stdin().is_terminal() {
        return Err(CliError::Usage(
            "give --from FILE, or pass the file on standard input".into(),
        ));
    }
    let client = args.connection.client()?;
    let unreadable = |source| match &args.from {
        Some(path) => CliError::File {
            path: path.clone(),
            source,
        },
        None => CliError::Terminal(source),
    };
    let (source, format, start) = open(&args).map_err(unreadable)?;
    let unit = if format == FileFormat::Parquet {
        "row"
    } else {
        "line"
    };
    let refused = |BadLine { line, reason }| {
        CliError::Transfer(format!(
            "{unit} {line}: {reason:.REASON_CHARACTERS$}\nno rows were inserted"
        ))
    };
    let mut import = Import::new(&args, format, &client, &table).await?;
    let mut layout = Layout::default();
    if format == FileFormat::Csv {
        let is_column = |name: &str| import.columns.find(name).is_some();
        layout =
            Layout::find(&start, (args.separator, args.skip_lines), is_column).map_err(refused)?;
        import.spelling.may_have_decimal_comma = layout.separator == b';';
    }
    import.spelling.json.is_like_export = json::is_like_export(&start);
    // The second reading does the same work, so this limits its memory too.
    memory::limited(args.memory_max_bytes, || {
        let (rows, bar) = Rows::open(&source, format, layout).map_err(unreadable)?;
        bar.set_message("checking");
        let surveyed = import.survey(rows);
        bar.finish_and_clear();
        surveyed.map_err(refused)
    })?;
    if layout.skipped_lines > args.skip_lines.unwrap_or(0) {
        warn(&format!(
            "left out {} line(s) before the header",
            layout.skipped_lines
        ));
    }
    if let Some((first, count)) = import.empty_lines {
        warn(&format!(
            "{count} line(s) have only empty cells, such as line {first}; each becomes a row"
        ));
    }
    if let Err(error) = check_owners(&client, std::mem::take(&mut import.owners)).await {
        warn(&format!("cannot check the owners of the rows: {error}"));
    }
    let (mut rows, bar) = Rows::open(&source, format, layout).map_err(unreadable)?;
    let mut inserts = Inserts::new(&client, &table, unit);
    loop {
        let row = rows
            .next_row()
            .and_then(|row| row.map(|row| import.converted(&row)).transpose());
        match row.map_err(|bad| inserts.stopped(bad.line, &bad.reason))? {
            Some(Some(row)) => inserts.add(row).await?,
            Some(None) => {}
            None => break,
        }
        bar.set_message(format!("{} rows", inserts.inserted));
    }
    inserts.flush().await?;
    bar.finish_and_clear();
    writeln!(io::stdout(), "inserted {} rows", inserts.inserted)?;
    if let Err(error) = check_sequences(&client, &table).await {
        warn(&format!("cannot check the sequences of the table: {error}"));
    }
    Ok(())
}

/// Opens the file. Also returns its format and, if it is a text, its start.
fn open(args: &ImportArgs) -> io::Result<(Source, FileFormat, Vec<u8>)> {
    let source = Source::open(args.from.as_deref(), args.encoding)?;
    // A header that begins with PAR1 continues with a printable character.
    let is_parquet = matches!(*source.head(5)?, [b'P', b'A', b'R', b'1', 0x15 | 0x19]);
    if args
        .format
        .map_or(is_parquet, |format| format == FileFormat::Parquet)
    {
        return Ok((source, FileFormat::Parquet, Vec::new()));
    }
    let start = source.start(START_BYTES)?;
    let format = match (args.format, json::begins(&start)) {
        (Some(FileFormat::Csv), true) => {
            return Err(io::Error::other("the file is JSON; leave out --format"));
        }
        (Some(given), _) => given,
        (None, true) => FileFormat::Ndjson,
        (None, false) => FileFormat::Csv,
    };
    Ok((source, format, start))
}

/// Converts the rows of a file to those of a table.
struct Import {
    columns: Columns,
    spelling: Spelling,
    /// The columns in which a row must have a value, if the file has them. Empty except for CSV.
    required: Vec<String>,
    /// The directory with the content of files.
    files: Option<PathBuf>,
    /// The owners that the survey has found.
    owners: BTreeSet<String>,
    /// The first of the lines such as `,,,` that become rows, and their number.
    empty_lines: Option<(u64, u64)>,
}

impl Import {
    async fn new(
        args: &ImportArgs,
        format: FileFormat,
        client: &Client,
        table: &Table,
    ) -> Result<Import, CliError> {
        let (columns, has_owners) = (
            table.columns(client).await?,
            table.has_owners(client).await?,
        );
        let required = "SELECT column_name FROM system.columns WHERE namespace_id = $1 AND \
                        table_name = $2 AND NOT is_nullable";
        let mut spelling = Spelling::default();
        spelling.date_order = args.date_order;
        spelling.time_numbers = args.time_numbers;
        spelling.json.given = args.json_strings;
        spelling.null.clone_from(&args.null);
        spelling.has_strings = format != FileFormat::Csv;
        spelling.decimal_mark = match format {
            FileFormat::Parquet => Some(DecimalMark::Point),
            _ => args.decimal_mark,
        };
        Ok(Import {
            columns: Columns::new(columns, has_owners, args.ignore_column.clone()),
            spelling,
            required: match format {
                FileFormat::Csv => table.names(client, required).await?,
                _ => Vec::new(),
            },
            files: args.files.clone(),
            owners: BTreeSet::new(),
            empty_lines: None,
        })
    }

    /// Checks all rows, and finds their spelling.
    fn survey(&mut self, mut rows: Rows) -> Result<(), BadLine> {
        if let Rows::Parquet(parquet) = &rows {
            self.spelling.json.is_like_export = parquet.reader.is_like_export();
            for name in parquet.reader.json_columns() {
                if let Some(Target::Column(at)) = self.columns.find(name)
                    && self.columns.all[at].data_type == DataType::Json
                {
                    let name = self.columns.all[at].name.clone();
                    self.spelling.json.declared.insert(name);
                }
            }
        }
        while let Some(row) = rows.next_row()? {
            self.survey_row(&row)?;
            memory::count_row();
        }
        self.spelling.conclude()
    }

    fn survey_row(&mut self, row: &Row) -> Result<(), BadLine> {
        let line = row.line;
        let bad = |reason| BadLine { line, reason };
        let is_name = |(name, cell): (&String, &Param)| {
            serde_json::from_str(cell.json()).is_ok_and(|text: String| text == *name)
        };
        if row.values.len() > 1
            && !self.spelling.has_strings
            && row.columns.iter().zip(&row.values).all(is_name)
        {
            return Err(bad(
                "it repeats the header; import each file on its own".to_owned()
            ));
        }
        let targets = self.columns.targets(&row.columns).map_err(bad)?;
        for (target, cell) in targets.iter().zip(&row.values) {
            if let Target::Column(at) = target {
                let column = &self.columns.all[*at];
                let surveyed = self.spelling.survey(cell, column, line);
                surveyed.map_err(|reason| bad(format!("column {:?}: {reason}", column.name)))?;
            }
        }
        let Some(converted) = self.converted(row)? else {
            return Ok(());
        };
        if row.values.len() > 1 && !self.spelling.has_strings && row.values.iter().all(is_blank) {
            self.empty_lines.get_or_insert((line, 0)).1 += 1;
        }
        if self.owners.len() < IMPORT_OWNERS_MAX {
            self.owners.extend(converted.owner);
        }
        for cell in &converted.cells {
            if let Cell::File(reference, path) = cell {
                files::check_content(reference, path).map_err(bad)?;
            }
        }
        Ok(())
    }

    /// Returns the row for the table, or `None` for an empty row of a spreadsheet, which the table
    /// could not contain.
    fn converted(&mut self, row: &Row) -> Result<Option<NewRow>, BadLine> {
        let line = row.line;
        let bad = |reason| BadLine { line, reason };
        let (mut owner, mut columns, mut cells, mut is_empty) =
            (None, Vec::new(), Vec::new(), true);
        for (target, cell) in self
            .columns
            .targets(&row.columns)
            .map_err(bad)?
            .iter()
            .zip(&row.values)
        {
            let column = match target {
                Target::Column(at) => &self.columns.all[*at],
                Target::Unnamed if !is_blank(cell) => {
                    return Err(bad("a column without a name has a value; name it, or give `--ignore-column \"\"`".to_owned()));
                }
                Target::Owner => {
                    owner = Some(serde_json::from_str::<String>(cell.json()));
                    continue;
                }
                Target::Ignored | Target::Unnamed => continue,
            };
            let param = self.spelling.param(cell, column);
            let is_null = param.json() == "null";
            is_empty &= is_null;
            columns.push(column.name.clone());
            cells.push(match &self.files {
                Some(directory) if column.data_type == DataType::File && !is_null => {
                    let (reference, path) = files::content(param.json(), directory).map_err(bad)?;
                    Cell::File(Box::new(reference), path)
                }
                _ => Cell::Param(param),
            });
        }
        if is_empty && columns.iter().any(|name| self.required.contains(name)) {
            return Ok(None);
        }
        let owner = owner
            .transpose()
            .map_err(|_| bad(format!("{OWNER} must be the id of a user")))?;
        Ok(Some(NewRow {
            line,
            owner,
            columns,
            cells,
        }))
    }
}

fn is_blank(cell: &Param) -> bool {
    ["null", "\"\""].contains(&cell.json())
}

/// Warns about owners without an account, because whoever gets such a name later reads their rows.
/// The users of identity providers never have one.
async fn check_owners(client: &Client, mut owners: BTreeSet<String>) -> Result<(), CliError> {
    owners.retain(|owner| !owner.starts_with("oidc:"));
    if owners.is_empty() {
        return Ok(());
    }
    let users = first_column(select(client, "SELECT user_id FROM system.users", Vec::new()).await?);
    // A caller who does not see root does not see the other accounts either.
    if !users.iter().any(|user| user == "root") {
        return Ok(());
    }
    for user in users {
        owners.remove(&user);
    }
    if let Some(first) = owners.first() {
        warn(&format!(
            "{} owner(s) have no account, such as {first:?}; a later account with such a name \
             gets their rows",
            owners.len()
        ));
    }
    Ok(())
}

/// Warns if the sequence of a column would return a number that a row already has. Changing the
/// sequence could move it backward while another client takes numbers.
async fn check_sequences(client: &Client, table: &Table) -> Result<(), CliError> {
    let name = format!("{}.{}", quoted(&table.namespace), quoted(&table.name));
    let serial = "SELECT column_name, format('%I.%I', schemaname, sequencename), \
                  coalesce(last_value, start_value - 1) FROM system.columns, pg_sequences WHERE \
                  namespace_id = $1 AND table_name = $2 AND increment_by > 0 AND \
                  pg_get_serial_sequence($3, column_name) = format('%I.%I', schemaname, sequencename)";
    let params = [&table.namespace, &table.name, &name].map(|text| text.as_str().into());
    for row in select(client, serial, params.into()).await? {
        let [Some(column), Some(sequence), Some(last)] = [0, 1, 2].map(|at| row.get(at)?.as_str())
        else {
            continue;
        };
        let column = quoted(column);
        let highest = format!("SELECT max({column})::TEXT FROM {name} WHERE {column} > $1");
        for highest in first_column(select(client, &highest, vec![last.into()]).await?) {
            warn(&format!(
                "the sequence of column {column} is behind the rows, so the next INSERT may fail; run \
                 SELECT setval('{}', {highest})",
                sequence.replace('\'', "''")
            ));
        }
    }
    Ok(())
}
