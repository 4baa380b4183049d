//! A transaction that stays open between requests.

use std::time::Duration;

use api::SqlRequest;
use client::ErrorCode;
use client::{Client, RequestOptions};

use super::requests::Attempts;

/// Deadline of a ROLLBACK.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(2);

/// An open transaction.
pub struct Transaction<'a> {
    cluster: &'a Client,
    /// The client for the statements. It sends each one only once, because an error ends the
    /// transaction, and the response to a second attempt would hide the reason.
    pub client: Client,
    /// The options for the statements.
    pub options: RequestOptions,
}

impl<'a> Transaction<'a> {
    /// Begins a transaction. `cluster` must try each node only once.
    pub async fn begin(cluster: &'a Client) -> Result<Transaction<'a>, client::Error> {
        let begun = cluster.begin().await?;
        let node = cluster.urls().iter().position(|url| *url == begun.url);
        let mut options = RequestOptions::default();
        options.transaction = Some(begun.body.transaction_id);
        Ok(Transaction {
            cluster,
            client: cluster.pinned_to(node.unwrap_or_default()),
            options,
        })
    }

    /// Commits, and asks again while the outcome is unknown. If `attempts` allows another attempt
    /// after the returned error, nothing was committed.
    pub async fn commit(&self, attempts: &mut Attempts) -> Result<(), client::Error> {
        let request = SqlRequest::new("COMMIT");
        let (mut client, mut is_unknown) = (&self.client, false);
        loop {
            let error = match client.execute(&request, &self.options).await {
                Ok(answer) if answer.is_rolled_back() => {
                    let message = "the transaction was rolled back by one of its statements";
                    return Err(client::Error::Configuration(message.into()));
                }
                Ok(_) => return Ok(()),
                Err(error) => error,
            };
            // Only a conflict tells that an earlier COMMIT has had no effect.
            let is_conflict = error.code() == Some(ErrorCode::WriteConflict);
            is_unknown = error.maybe_applied() || (is_unknown && !is_conflict);
            if !is_unknown {
                return Err(error);
            }
            attempts.wait(error).await?;
            client = self.cluster;
        }
    }

    /// Rolls back, which releases the locks.
    pub async fn roll_back(self) {
        let options = self.options.timeout(ROLLBACK_TIMEOUT);
        let request = SqlRequest::new("ROLLBACK");
        // If this fails, the transaction has already ended, or it will expire.
        drop(self.cluster.execute(&request, &options).await);
    }
}
