//! Writes the tokens of an answer to a table while the model produces them.

use std::collections::HashMap;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use super::answer::Answer;
use super::failure::Failure;
use super::lease::Lease;
use super::sender::TokenSender;
use crate::lock::lock;

/// The answers of one job. They are kept while its handler runs, because a node may lose them.
#[derive(Debug)]
pub struct Streams {
    sender: TokenSender,
    answers: Mutex<Vec<Arc<Answer>>>,
    /// The next `n` for each table and question.
    numbers: Mutex<HashMap<(String, String), Arc<AtomicU32>>>,
}

impl Streams {
    pub fn new(sender: TokenSender) -> Streams {
        Streams {
            sender,
            answers: Mutex::default(),
            numbers: Mutex::default(),
        }
    }

    pub fn start(&self, lease: Arc<Lease>, table: &str, question: Value) -> TokenWriter {
        // A column makes the same key of 7 and "7".
        let text = question.as_str().map(str::to_owned);
        let key = (
            table.to_owned(),
            text.unwrap_or_else(|| question.to_string()),
        );
        let numbers = Arc::clone(lock(&self.numbers).entry(key).or_default());
        let answer = Arc::new(Answer::new(lease, table, question, numbers));
        lock(&self.answers).push(Arc::clone(&answer));
        self.sender.add(&answer);
        let sender = self.sender.clone();
        TokenWriter { answer, sender }
    }
}

/// Gathers tokens into rows, and writes one row at most every 40 ms. For a table in memory, all
/// writers of a worker share their requests.
///
/// Its writes fail with `LEASE_LOST` after the end of the job, so finish it in the handler.
#[derive(Debug)]
pub struct TokenWriter {
    answer: Arc<Answer>,
    sender: TokenSender,
}

impl TokenWriter {
    /// Adds a token without waiting. [`TokenWriter::finish`] reports a failed write.
    pub fn push(&self, token: &str) {
        if self.answer.push(token) {
            self.sender.wake();
        }
    }

    /// Waits for the last write, and returns the whole text.
    pub async fn finish(self) -> Result<String, Failure> {
        tokio::select! {
            biased;
            written = self.answer.written() => written,
            () = self.sender.ended() => Err("the runtime of the worker has shut down".into()),
        }
    }
}

impl Drop for TokenWriter {
    fn drop(&mut self) {
        self.answer.close();
    }
}
