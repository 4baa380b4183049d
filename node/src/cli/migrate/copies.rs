//! Refuses a DROP in a cluster in which an earlier release has let a file copy only the rows of its
//! caller. That release has listed such copies in `duet.migrations`.

use client::Client;
use serde_json::Value;

use super::files::Migration;
use super::retry::{self, Retries};
use crate::cli::error::CliError;

/// Each row has the copies of the earlier rows too. New rows have NULL.
const READ: &str = "\
    SELECT copies FROM duet.migrations WHERE copies IS NOT NULL ORDER BY position DESC LIMIT 1";

/// Fails if a file may drop something while the cluster lists a partial copy.
pub async fn check(client: &Client, file: &Migration) -> Result<(), CliError> {
    let Some(drop) = file.statements.iter().find(|of| of.may_drop()) else {
        return Ok(());
    };
    let answer = retry::send(client, READ, Retries::Short).await?;
    let mut rows = answer
        .results
        .iter()
        .flat_map(|of| of.rows.iter().flatten());
    let text = rows.next().and_then(|row| row.first()?.as_str());
    let invalid = |error| CliError::Answer(format!("duet.migrations has invalid copies: {error}"));
    let copies: Vec<Value> = serde_json::from_str(text.unwrap_or("[]")).map_err(invalid)?;
    let partial = Vec::from_iter(
        copies
            .iter()
            .filter(|of| of["owners"]["caller"].is_string()),
    );
    if partial.is_empty() {
        return Ok(());
    }
    let columns = partial.iter().filter_map(|of| of["columns"].as_array());
    let mut columns = Vec::from_iter(columns.flatten().filter_map(|column| column[1].as_str()));
    columns.sort_unstable();
    columns.dedup();
    Err(CliError::Migration(format!(
        "{}: cannot run this DROP, because duet.migrations.copies lists a partial copy: an earlier \
         file has copied only its caller's rows of a USER or STREAM table (columns: {}).\nRepeat \
         each such statement as EXECUTE AS EVERY USER (…), with `duet sql` or in a file before \
         this one. Then run: UPDATE duet.migrations SET copies = '[]'",
        file.place(drop.line),
        columns.join(", ")
    )))
}
