//! Applies a file that has opted out of its transaction.
//!
//! Before each step of the file, the request writes its number into the file's record. So the
//! record says which steps have run, whenever the request ends.

use std::time::Duration;

use client::Client;

use super::files::Migration;
use super::history::{self, Record, State, literal};
use super::request::Request;
use super::retry::{self, Retries};
use crate::cli::error::CliError;
use crate::cli::sql::statements::Statement;
use crate::cli::terminal;
use crate::limits::MIGRATION_SILENCE_MAX_MS;

/// Interval at which a run shows that it is alive.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Interval at which a waiting run reads the records.
const POLL_MS: u64 = 250;

/// Runs the file from the step at position `first`. The statement `claim` must give the file's
/// record to `run`, and fail if another run was faster.
pub async fn apply(
    client: &Client,
    file: &Migration,
    first: usize,
    (run, claim): (&str, &str),
) -> Result<(), CliError> {
    let name = literal(&file.name);
    let mut request = Request::new(file);
    request.add_own(claim);
    let skipped = file.statements[..file.start_of(first)].iter();
    request.add(skipped.filter(|statement| lasts(statement)));
    // This fails, and ends the request, if another run has taken over.
    let update = format!("UPDATE duet.migrations SET {}", pass_on(run, run));
    for (at, step) in file.steps.iter().enumerate().skip(first) {
        request.add_own(&format!(
            "{update}, step = {}, line = {}, checksum = '{}' WHERE name = {name}",
            at + 1,
            file.statements[step.start].line,
            file.checksum_before(at)
        ));
        request.add(&file.statements[step.clone()]);
    }
    request.add_own(&format!(
        "{update}, state = 'applied', step = NULL, line = NULL, checksum = '{}', seen_at = now() \
         WHERE name = {name}",
        file.checksum()
    ));
    let own = format!("WHERE run = '{run}' AND state = 'running'");
    let heartbeats = async {
        let sql = format!("UPDATE duet.migrations SET seen_at = now() {own}");
        loop {
            tokio::time::sleep(HEARTBEAT).await;
            // Without heartbeats, other runs stop waiting. That does no harm to this one.
            let _ = client.sql(&sql).await;
        }
    };
    let sent = tokio::select! {
        sent = request.send(client, Retries::Long) => sent,
        never = heartbeats => never,
    };
    let Err(failure) = sent else { return Ok(()) };
    if failure.is_certain {
        let sql = format!("UPDATE duet.migrations SET state = 'failed' {own}");
        // If this fails too, the next run reports the file as interrupted.
        let _ = retry::send(client, &sql, Retries::Short).await;
    }
    Err(failure.error)
}

/// Returns true for a statement that chooses the namespace or a timeout of the later ones.
fn lasts(statement: &Statement) -> bool {
    statement.starts_with(&["USE"]) || statement.sets_timeout()
}

/// Returns an assignment that gives a record to the run `to`. It violates NOT NULL unless the
/// record belongs to the run `from`.
pub fn pass_on(from: &str, to: &str) -> String {
    format!(
        "run = CASE WHEN run = {} THEN {} END",
        literal(from),
        literal(to)
    )
}

/// Waits while another run applies the file of `record`. Returns true if that run is gone, and
/// false if the record has another state or owner now.
pub async fn is_abandoned(client: &Client, record: &Record) -> Result<bool, CliError> {
    terminal::progress(format_args!(
        "waiting for another run, which has begun {}",
        record.name
    ));
    let (mut last, mut silent_ms) = (record.clone(), 0);
    // Only pauses count, because the other run cannot write either while the cluster is away.
    while silent_ms < MIGRATION_SILENCE_MAX_MS {
        tokio::time::sleep(Duration::from_millis(POLL_MS)).await;
        let mut records = history::read(client).await?.into_iter();
        let Some(now) = records.find(|now| now.run == record.run && now.state == State::Running)
        else {
            return Ok(false);
        };
        silent_ms = if now == last { silent_ms + POLL_MS } else { 0 };
        last = now;
    }
    Ok(true)
}
