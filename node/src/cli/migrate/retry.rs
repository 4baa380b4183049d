//! Sends a request until its outcome is known.

use std::time::Duration;

use client::api::SqlResponse;
use client::{Client, ErrorCode, RequestOptions, UnknownCause};
use types::copies::Copied;
use ulid::Ulid;

use crate::cli::error::is_temporary;
use crate::cli::sql::copies;
use crate::limits::{MIGRATION_ATTEMPTS_MAX, MIGRATION_REQUEST_MAX_MS};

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
    send_after(client, sql, retries, &mut Vec::new()).await
}

/// Same as [`send`] for statements that follow these copies. Adds their own.
pub async fn send_after(
    client: &Client,
    sql: &str,
    retries: Retries,
    copied: &mut Vec<Copied>,
) -> Result<SqlResponse, client::Error> {
    let options = RequestOptions::idempotent(Ulid::generate().to_string());
    let options = options.timeout(Duration::from_millis(MIGRATION_REQUEST_MAX_MS));
    let (mut attempts, mut unknown) = (0, None);
    loop {
        // PostgreSQL's tools begin in this namespace too.
        let namespace = Some("public".to_owned());
        let error = match copies::execute(client, sql, namespace, &options, copied).await {
            Ok(answer) => return Ok(answer),
            // The server knows that a job has failed, even if it has committed for some owners.
            Err(client::Error::Unknown(UnknownCause::Server(error))) if error.status == 400 => {
                return Err(client::Error::Refused(error));
            }
            Err(error) if !is_temporary(&error) => return Err(error),
            Err(error) => error,
        };
        attempts += 1;
        let is_late = error.code() == Some(ErrorCode::DeadlineExceeded);
        if attempts == MIGRATION_ATTEMPTS_MAX || (is_late && retries == Retries::Short) {
            // A later refusal does not tell whether an earlier attempt took effect.
            return Err(unknown.unwrap_or(error));
        }
        if error.maybe_applied() {
            unknown = Some(error);
        }
        tokio::time::sleep(PAUSE).await;
    }
}
