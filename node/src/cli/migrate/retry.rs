//! Sends a request until its outcome is known.

use std::time::Duration;

use api::SqlResponse;
use client::{Client, ErrorCode, RequestOptions, UnknownCause};
use ulid::Ulid;

use crate::cli::error::is_temporary;
use crate::cli::terminal;
use crate::limits::{MIGRATION_ATTEMPTS_MAX, MIGRATION_CONFLICTS_MAX, MIGRATION_REQUEST_MAX_MS};

/// SQLSTATE of a statement that has timed out.
const CANCELLED: &str = "57014";

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// Says what happens when a request reaches its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retries {
    /// The request fails.
    Short,
    /// The request is repeated, because it may be waiting for a background job.
    Long,
}

/// Runs statements once, also if the leader changes or a response is lost. All attempts have the
/// same idempotency key, so the server continues after the statements that it has committed.
pub async fn send(
    client: &Client,
    sql: &str,
    retries: Retries,
) -> Result<SqlResponse, client::Error> {
    send_text(client, sql, retries, false).await
}

/// Same as [`send`]. `is_file` is true for the statements of a file, whose retries are shown.
pub async fn send_text(
    client: &Client,
    sql: &str,
    retries: Retries,
    is_file: bool,
) -> Result<SqlResponse, client::Error> {
    let options = RequestOptions::idempotent(Ulid::generate().to_string());
    let options = options.timeout(Duration::from_millis(MIGRATION_REQUEST_MAX_MS));
    let (mut attempts, mut conflicts, mut unknown) = (0, 0, None);
    let request = api::sql::SqlRequest {
        sql: Some(sql.to_owned()),
        // PostgreSQL's tools begin in this namespace too.
        namespace_id: Some("public".to_owned()),
        script: is_file.then(|| serde_json::Value::from(true).into()),
        ..Default::default()
    };
    loop {
        let error = match client.execute(&request, &options).await {
            Ok(answer) => return Ok(answer.body),
            // The server knows that a job has failed, even if it has committed for some owners.
            // After a `statement_timeout`, the job goes on instead.
            Err(client::Error::Unknown(UnknownCause::Server(error))) if error.status == 400 => {
                return Err(match error.sqlstate.as_deref() {
                    Some(CANCELLED) => client::Error::Unknown(UnknownCause::Server(error)),
                    _ => client::Error::Refused(error),
                });
            }
            Err(error) if !is_temporary(&error) => return Err(error),
            Err(error) => error,
        };
        attempts += 1;
        let is_late = error.code() == Some(ErrorCode::DeadlineExceeded);
        conflicts += u32::from(error.code() == Some(ErrorCode::WriteConflict));
        if attempts == MIGRATION_ATTEMPTS_MAX
            || conflicts == MIGRATION_CONFLICTS_MAX
            || (is_late && retries == Retries::Short)
        {
            // A later refusal does not tell whether an earlier attempt took effect.
            return Err(unknown.unwrap_or(error));
        }
        if is_file {
            terminal::progress(format_args!("trying again after: {error}"));
        }
        if matches!(error, client::Error::Unknown(_)) {
            unknown = Some(error);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
