//! Writes the tokens of an answer to a table while the model produces them.

use std::collections::HashMap;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};

use serde_json::Value;

use super::answer::Answer;
use super::failure::Failure;
use super::lease::Lease;
use super::sender::TokenSender;
use super::steps::StepWrites;
use crate::lock::lock;

/// The answers of one job. They are kept while its handler runs, because a node may lose them.
#[derive(Debug)]
pub struct Streams {
    sender: TokenSender,
    /// The answers for each table and question.
    transcripts: Mutex<HashMap<(String, String), Transcript>>,
}

/// The answers whose text readers show as one.
#[derive(Debug, Default)]
struct Transcript {
    answers: Vec<Arc<Answer>>,
    /// The next `n` of the current attempt.
    numbers: Arc<AtomicU32>,
    restarts: u32,
}

impl Transcript {
    /// Takes the text of void answers back with a new attempt, because readers show only the latest
    /// one. Returns the text of the other answers that the next one must then repeat.
    fn drop_void(&mut self) -> String {
        // A new attempt would hide the rest of an answer that is still being written.
        let has_void = self.answers.iter().any(|answer| answer.is_void());
        if !has_void || self.answers.iter().any(|answer| answer.is_open()) {
            return String::new();
        }
        self.answers.retain(|answer| !answer.is_void());
        self.restarts += 1;
        self.numbers = Arc::default();
        self.answers.iter().map(|answer| answer.text()).collect()
    }
}

impl Streams {
    pub fn new(sender: TokenSender) -> Streams {
        Streams {
            sender,
            transcripts: Mutex::default(),
        }
    }

    pub fn start(&self, lease: Arc<Lease>, table: &str, question: Value) -> TokenWriter {
        // A column makes the same key of 7 and "7".
        let text = question.as_str().map(str::to_owned);
        let key = (
            table.to_owned(),
            text.unwrap_or_else(|| question.to_string()),
        );
        let mut transcripts = lock(&self.transcripts);
        let transcript = transcripts.entry(key).or_default();
        let (repeated, step) = (transcript.drop_void(), StepWrites::current(&lease));
        let answer = Answer::new(lease, table, question, Arc::clone(&transcript.numbers));
        let answer = Arc::new(answer.after(transcript.restarts, repeated.len()));
        transcript.answers.push(Arc::clone(&answer));
        if let Some(step) = step {
            lock(&step.answers).push(Arc::clone(&answer));
        }
        self.sender.add(&answer);
        let sender = self.sender.clone();
        let writer = TokenWriter { answer, sender };
        writer.push(&repeated);
        writer
    }
}

/// Gathers tokens into rows, and writes one row at most every 40 ms. For a table in memory, all
/// writers of a worker share their requests.
///
/// Its writes fail with `LEASE_LOST` after the end of the job, so finish it in the handler.
///
/// For readers, the next writer of the same table and question continues its text. It replaces the
/// text instead if this writer was dropped before it finished, or if its step has failed.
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
