//! Sends requests that outlast an outage of the cluster.

use std::time::Duration;

use api::{ReceivedError, SqlRequest};
use client::ErrorCode;
use client::{Client, RequestOptions};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use tokio::time::Instant;

use crate::cli::error::{CliError, is_temporary};
use crate::cli::terminal::report;

/// Time without a successful request after which the command gives up.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// Time between two attempts.
pub const PAUSE: Duration = Duration::from_millis(500);

/// The attempts of one request or transaction.
pub struct Attempts {
    /// Time of the first failure. The request may have made progress for hours before it.
    failed_at: Option<Instant>,
}

impl Attempts {
    /// Call this before the first attempt.
    pub fn begin() -> Attempts {
        Attempts { failed_at: None }
    }

    /// Waits for the next attempt, and prints the reason the first time.
    ///
    /// # Errors
    /// The given one, if it is permanent or the time is up.
    pub async fn wait(&mut self, error: client::Error) -> Result<(), client::Error> {
        if !is_temporary(&error) || self.failed_at.is_some_and(|at| at.elapsed() >= OUTAGE_MAX) {
            return Err(error);
        }
        if self.failed_at.is_none() {
            self.failed_at = Some(Instant::now());
            let seconds = OUTAGE_MAX.as_secs();
            report(format!("duet: retrying for up to {seconds} s: {error}"));
        }
        tokio::time::sleep(PAUSE).await;
        Ok(())
    }
}

/// Repeats a request while the cluster does not respond. Repeating it must be harmless.
pub async fn persist<T>(
    mut send: impl AsyncFnMut() -> Result<T, client::Error>,
) -> Result<T, client::Error> {
    let mut attempts = Attempts::begin();
    loop {
        match send().await {
            Ok(answer) => return Ok(answer),
            Err(error) => attempts.wait(error).await?,
        }
    }
}

/// Returns the response with which the cluster has refused a statement.
pub fn refusal(error: &CliError) -> Option<&ReceivedError> {
    match error {
        CliError::Client(client::Error::Refused(refusal))
        | CliError::Statement {
            error: client::Error::Refused(refusal),
            ..
        } => Some(&**refusal),
        _ => None,
    }
}

/// Returns true for an invalid value (SQLSTATE class 22), a violated constraint (23) and an
/// exceeded limit (54). The table may accept other rows then.
pub fn is_about_rows(refusal: &ReceivedError) -> bool {
    let class = refusal.sqlstate.as_deref().and_then(|state| state.get(..2));
    !refusal.retryable && matches!(class, Some("22" | "23" | "54"))
}

/// Returns the rows of a query, each as a tuple or an array. Waits for a cluster that is down.
pub async fn query<T: DeserializeOwned>(
    client: &Client,
    sql: &str,
    params: Vec<Json>,
) -> Result<Vec<T>, CliError> {
    query_with(client, sql, params, &RequestOptions::read()).await
}

/// Same as [`query`], with other options.
pub async fn query_with<T: DeserializeOwned>(
    client: &Client,
    sql: &str,
    params: Vec<Json>,
    options: &RequestOptions,
) -> Result<Vec<T>, CliError> {
    let request = SqlRequest::with_params(sql, params);
    let answer = persist(async || client.execute(&request, options).await).await?;
    let rows = answer.body.results.into_iter().find_map(|set| set.rows);
    let rows = rows.ok_or_else(|| CliError::Answer(format!("no rows from {sql}")))?;
    let rows = rows.into_iter().map(Json::Array);
    rows.map(|row| serde_json::from_value(row).map_err(unexpected))
        .collect()
}

/// Reads a cell of the type BIGINT or JSON, which a response has as text.
pub fn parsed<T: DeserializeOwned>(cell: &str) -> Result<T, CliError> {
    serde_json::from_str(cell).map_err(unexpected)
}

fn unexpected(error: serde_json::Error) -> CliError {
    CliError::Answer(error.to_string())
}

/// Returns the advice to repeat a restore that has ended with this error.
pub fn repeat_after(error: &CliError) -> &'static str {
    match error.code() {
        Some(ErrorCode::PermissionDenied) => {
            "repeat the command as root, because only role system can write the rows of every user"
        }
        _ => "repeat the command",
    }
}
