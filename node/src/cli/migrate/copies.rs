//! Carries what the files have copied for only one owner on to later files and runs, so that the
//! server can refuse a DROP that would lose the rows of the others.

use std::time::Duration;

use client::Client;
use client::api::SqlResponse;
use types::copies::{Copied, Owners};

use super::history::literal;
use super::retry::{self, Retries};
use crate::cli::error::CliError;
use crate::cli::terminal;

const READ: &str = "\
    SELECT copies FROM duet.migrations WHERE state = 'applied' ORDER BY position DESC";
/// Number of pauses for which a run waits until another one has stored the copies of its file.
const PAUSES_MAX: usize = 20;
const PAUSE: Duration = Duration::from_millis(100);

/// The advice after a refused DROP.
pub const ADVICE: &str = "Copies in earlier files count too. Repeat such a copy above the DROP, as \
                          EXECUTE AS EVERY USER (…). To discard the data instead, run: UPDATE \
                          duet.migrations SET copies = '[]'";

/// Returns the copies of the applied files. Each row has those of the earlier rows too.
pub async fn read(client: &Client) -> Result<Vec<Copied>, CliError> {
    let mut pauses = 0;
    loop {
        let answer = retry::send(client, READ, Retries::Short).await?;
        let rows = answer
            .results
            .iter()
            .flat_map(|of| of.rows.iter().flatten());
        let texts: Vec<Option<&str>> = rows.map(|row| row.first()?.as_str()).collect();
        if texts.first() != Some(&None) || pauses == PAUSES_MAX {
            if texts.first() == Some(&None) {
                terminal::progress(format_args!(
                    "the last migration has not recorded its copies, so a DROP is not checked \
                     against them"
                ));
            }
            let text = texts.into_iter().flatten().next().unwrap_or("[]");
            let invalid = |error| format!("duet.migrations has invalid copies: {error}");
            return serde_json::from_str(text).map_err(|error| CliError::Answer(invalid(error)));
        }
        pauses += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Stores the copies in the row of a run. `earlier` are those from before its file.
pub async fn store(
    client: &Client,
    run: &str,
    answer: &SqlResponse,
    (earlier, mut copies): (&[Copied], Vec<Copied>),
) -> Result<(), CliError> {
    let is_plain = |copy: &Copied| matches!(copy.owners, Owners::Caller(_));
    // A copy without a notice has skipped nobody's rows.
    if answer
        .results
        .iter()
        .all(|result| result.notices.is_empty())
    {
        copies.retain(|copy| !is_plain(copy) || earlier.contains(copy));
    }
    if !copies
        .iter()
        .any(|of| is_plain(of) && !of.columns.is_empty())
    {
        copies.clear();
    }
    // Before a later file, new code may have begun to write the new column.
    for copy in copies.iter_mut().filter(|copy| !is_plain(copy)) {
        (copy.statement, copy.covers) = (None, None);
    }
    let text = literal(&serde_json::json!(copies).to_string());
    let sql = format!("UPDATE duet.migrations SET copies = {text} WHERE run = '{run}'");
    retry::send(client, &sql, Retries::Short).await?;
    Ok(())
}
