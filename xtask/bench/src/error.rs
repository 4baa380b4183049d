//! Errors that end a measurement, because it has no result or a wrong one.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};

use crate::connection::ConnectionError;

#[derive(Debug, thiserror::Error)]
pub enum BenchError {
    #[error("{0}")]
    Usage(String),
    #[error("{0}")]
    Arguments(#[from] clap::Error),
    #[error(transparent)]
    Client(#[from] client::Error),
    #[error("{address}: {source}")]
    Connection {
        address: String,
        source: ConnectionError,
    },
    /// A request outside a measured step was refused.
    #[error("{request}: {code}")]
    Refused { request: &'static str, code: String },
    #[error("{request}: invalid response: {source}")]
    Unreadable {
        request: &'static str,
        source: serde_json::Error,
    },
    #[error("rows and messages do not match: {0}")]
    Discrepancy(#[from] Discrepancy),
    #[error("{answered} of {questions} questions were answered, with {answers} answers")]
    Answers {
        questions: i64,
        answers: i64,
        answered: i64,
    },
    #[error("an answer of {tokens} tokens is wrong: received {received:?}, stored {stored:?}")]
    WrongText {
        tokens: u32,
        received: String,
        stored: String,
    },
    #[error("{0} users did not get their whole answers; see worker.log")]
    Unfinished(u32),
    #[error("found offset {found} instead of {expected}")]
    Gap { expected: u64, found: u64 },
    #[error("the topic {0} is empty; run `insert` first")]
    Empty(String),
    #[error(
        "only {acked} of {total} messages were acknowledged, and none for {seconds} s; errors: \
         {errors}"
    )]
    NotDrained {
        acked: u64,
        total: u64,
        seconds: u64,
        errors: String,
    },
    #[error("a client failed: {0}")]
    Task(#[from] tokio::task::JoinError),
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    #[error("{name} {what}\n  {log}")]
    Server {
        name: String,
        what: String,
        log: String,
    },
    /// An error of another system or of its client.
    #[error("{system}: {source}")]
    Peer {
        system: &'static str,
        source: Box<dyn Error + Send + Sync>,
    },
    #[error("{step}: no request succeeded: {errors}")]
    NoSuccess { step: String, errors: String },
    #[error("cannot read the servers' CPU time from /proc, which only Linux has")]
    NoUsage,
    #[error("cannot find {0} free ports")]
    Ports(usize),
    #[error("counts are outside of their budgets: {0}")]
    Budgets(String),
    #[error("interrupted")]
    Interrupted,
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl BenchError {
    /// Returns a function that adds a path to an error.
    pub fn at(path: impl AsRef<Path>) -> impl FnOnce(io::Error) -> BenchError {
        let path = path.as_ref().to_owned();
        move |source| BenchError::File { path, source }
    }

    /// Returns a function that adds the name of a system to its error.
    pub fn of<E: Into<Box<dyn Error + Send + Sync>>>(
        system: &'static str,
    ) -> impl FnOnce(E) -> BenchError {
        move |error| BenchError::Peer {
            system,
            source: error.into(),
        }
    }

    /// Returns the exit code, as for all client commands: 2 for an invalid command line, else 1.
    pub fn exit_code(&self) -> u8 {
        match self {
            BenchError::Usage(_) | BenchError::Arguments(_) => 2,
            _ => 1,
        }
    }
}

/// Differences between rows and messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Discrepancy {
    #[error("two rows have the same offset {0}")]
    Twice(u64),
    #[error("a row has the offset {0}, which the topic did not assign during the step")]
    Outside(u64),
    #[error(
        "{messages} messages for {rows} acknowledged rows and {unknown} with an unknown outcome"
    )]
    Surplus {
        messages: u64,
        rows: u64,
        unknown: u64,
    },
}
