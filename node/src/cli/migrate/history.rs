//! The table in which a cluster lists its migrations, and which files it still lacks.

use client::Client;
use serde_json::Value;

use super::files::{Migration, is_repeatable, sort_key};
use super::retry::{self, Retries};
use crate::cli::error::CliError;

/// Each run inserts the position after the last one that it has read. So the primary key lets only
/// one of several runs apply the next file, even if their files differ.
///
/// Only a file without a transaction has a row before it is finished. `checksum` then covers the
/// statements before `step`, and its `run` sets `seen_at` regularly. Only earlier releases fill
/// `copies`, see [`super::copies`].
const CREATE: &str = "\
    CREATE NAMESPACE IF NOT EXISTS duet;
    CREATE TABLE IF NOT EXISTS duet.migrations (
      position INT PRIMARY KEY, name TEXT NOT NULL UNIQUE, checksum TEXT NOT NULL,
      state TEXT NOT NULL DEFAULT 'applied' CHECK (state IN ('applied', 'running', 'failed')),
      step INT, line INT, run TEXT NOT NULL DEFAULT '', seen_at TIMESTAMPTZ NOT NULL DEFAULT now(),
      copies TEXT
    ) WITH (ACCESS_LEVEL = 'DBA')";
const READ: &str = "\
    SELECT position, name, checksum, state, step, line, run, seen_at
    FROM duet.migrations ORDER BY position";

/// A row of `duet.migrations`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub position: u64,
    pub name: String,
    pub checksum: String,
    pub state: State,
    /// The number of the first statement that is not known to have run, from 1.
    pub step: u64,
    /// The line of that statement.
    pub line: u64,
    /// The id of the attempt that wrote the row.
    pub run: String,
    pub seen_at: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Applied,
    /// A run is applying the file, or was interrupted.
    Running,
    Failed,
}

/// Creates the table, unless it exists.
pub async fn create(client: &Client) -> Result<(), CliError> {
    retry::send(client, CREATE, Retries::Short).await?;
    Ok(())
}

/// Returns the rows in the order in which the files were applied.
pub async fn read(client: &Client) -> Result<Vec<Record>, CliError> {
    let answer = retry::send(client, READ, Retries::Short).await?;
    let rows = answer
        .results
        .iter()
        .flat_map(|result| result.rows.iter().flatten());
    let invalid = || CliError::Answer("duet.migrations has other columns than expected".into());
    rows.map(|row| record(row).ok_or_else(invalid)).collect()
}

fn record(row: &[Value]) -> Option<Record> {
    let [position, name, checksum, state, step, line, run, seen_at] = row else {
        return None;
    };
    Some(Record {
        position: position.as_u64()?,
        name: name.as_str()?.to_owned(),
        checksum: checksum.as_str()?.to_owned(),
        state: match state.as_str()? {
            "applied" => State::Applied,
            "running" => State::Running,
            _ => State::Failed,
        },
        step: step.as_u64().unwrap_or(1),
        line: line.as_u64().unwrap_or(1),
        run: run.as_str()?.to_owned(),
        seen_at: seen_at.to_string(),
    })
}

/// Returns a text as an SQL string.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Returns the first file that is not completely applied.
///
/// # Errors
/// If an applied file has changed, or if the order of the files differs from that of the records.
pub fn next<'a>(
    files: &'a [Migration],
    records: &[Record],
) -> Result<Option<&'a Migration>, CliError> {
    let mut next = None;
    for file in files {
        match records.iter().find(|record| record.name == file.name) {
            Some(record) if record.state == State::Applied => check_unchanged(file, record)?,
            // An empty file is not recorded, so that its author can still fill it.
            None if file.is_empty() => {}
            Some(_) => next = next.or(Some(file)),
            None => {
                check_order(file, records)?;
                next = next.or(Some(file));
            }
        }
    }
    let Some(lost) = missing(files, records).next() else {
        return Ok(next);
    };
    // Without new files, this is an older version of the application, which has nothing to do.
    let Some(file) = next else {
        return Ok(None);
    };
    Err(CliError::Migration(format!(
        "{}: not applied, because the cluster has the migration {}, which this directory lacks; \
         restore that file under its name, or if it was removed on purpose, run: DELETE FROM \
         duet.migrations WHERE name = {}",
        file.path.display(),
        lost.name,
        literal(&lost.name)
    )))
}

/// Returns the records that have no file.
pub fn missing<'a>(
    files: &'a [Migration],
    records: &'a [Record],
) -> impl Iterator<Item = &'a Record> {
    let has_file = |record: &Record| files.iter().any(|file| file.name == record.name);
    records.iter().filter(move |record| !has_file(record))
}

fn check_unchanged(file: &Migration, record: &Record) -> Result<(), CliError> {
    let checksum = file.checksum();
    if checksum == record.checksum {
        return Ok(());
    }
    Err(CliError::Migration(format!(
        "{}: the file has changed since it was applied; undo the change, and put it into a new \
         file.\nIn development, `duet dev --reset` starts again with an empty database. To accept \
         the file without running it: UPDATE duet.migrations SET checksum = '{checksum}' WHERE \
         name = {}",
        file.path.display(),
        literal(&file.name)
    )))
}

fn check_order(file: &Migration, records: &[Record]) -> Result<(), CliError> {
    // The rows are in another order if an earlier release has sorted their names differently.
    let ordered = records.iter().filter(|of| !is_repeatable(&of.name));
    match ordered.max_by_key(|of| sort_key(&of.name)) {
        Some(last) if sort_key(&last.name) > sort_key(&file.name) => {
            Err(CliError::Migration(format!(
                "{}: the file is new, but sorts before {}, which has already run; rename it so \
                 that it comes last",
                file.path.display(),
                last.name
            )))
        }
        _ => Ok(()),
    }
}
