//! Writes the tokens of an answer to a table while the model produces them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::failure::Failure;
use super::lease::Lease;
use super::write::qualified;
use crate::Error;

/// Each write is a commit, so let some tokens gather.
const PAUSE: Duration = Duration::from_millis(40);
/// Far below the limit of a row.
const ROW_MAX_BYTES: usize = 256 * 1024;

/// Keeps one write in flight, and puts the tokens that arrive meanwhile into the next row.
/// Its writes fail with `LEASE_LOST` after the end of the job, so finish it in the handler.
#[derive(Debug)]
pub struct TokenWriter {
    text: watch::Sender<String>,
    /// Dropping the set stops the writes.
    writing: JoinSet<Result<(), Error>>,
}

impl TokenWriter {
    pub(super) fn start(lease: Arc<Lease>, table: &str, question: Value) -> TokenWriter {
        let sql = format!(
            "INSERT INTO {} (question, attempt, n, text) VALUES ($1, $2, $3, $4) \
             ON CONFLICT DO NOTHING",
            qualified(table)
        );
        let (text, changes) = watch::channel(String::new());
        let mut writing = JoinSet::new();
        writing.spawn(write(lease, sql, question, changes));
        TokenWriter { text, writing }
    }

    /// Adds a token without waiting. [`TokenWriter::finish`] reports a failed write.
    pub fn push(&self, token: &str) {
        self.text.send_modify(|text| text.push_str(token));
    }

    /// Waits for the last write, and returns the whole text.
    pub async fn finish(self) -> Result<String, Failure> {
        let TokenWriter { text, mut writing } = self;
        let whole = text.borrow().clone();
        drop(text);
        if let Some(written) = writing.join_next().await {
            written??;
        }
        Ok(whole)
    }
}

/// Writes the new parts of the text until its sender is dropped.
async fn write(
    lease: Arc<Lease>,
    sql: String,
    question: Value,
    mut text: watch::Receiver<String>,
) -> Result<(), Error> {
    let (mut sent, mut next_write_at) = (0, Instant::now());
    while text.wait_for(|text| text.len() > sent).await.is_ok() {
        tokio::time::sleep_until(next_write_at).await;
        next_write_at = Instant::now() + PAUSE;
        let part = {
            let text = text.borrow();
            text[sent..text.floor_char_boundary(sent + ROW_MAX_BYTES)].to_owned()
        };
        sent += part.len();
        let number = lease.token_rows.fetch_add(1, Ordering::Relaxed);
        let attempt = lease.id.as_str().into();
        let params = vec![question.clone(), attempt, number.into(), part.into()];
        if let Err(error) = lease.write(lease.as_user(&sql, params)).await {
            // A writer that has outlived its handler may never be finished.
            tracing::warn!(lease = lease.id, %error, "tokens were not written");
            return Err(error);
        }
    }
    Ok(())
}
