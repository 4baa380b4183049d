//! A client for Duet. It knows several nodes, logs in, and retries a request when that is safe.
//!
//! The client retries a request only if
//! - it certainly had no effect: no connection was made, or the server says so (`retryable` and
//!   not `maybe_applied`), or
//! - repeating it is harmless: a read, an ack, or a write with an idempotency key.
//!
//! Any other failure becomes [`Error::Unknown`]. For example, a write whose response was lost may
//! have succeeded, so the client does not report it as failed.
//!
//! A client with several URLs leaves a node that hangs after about 3 s, and retries the harmless
//! requests on another one. Any other write then ends with an unknown outcome.
//!
//! ```no_run
//! # async fn example() -> Result<(), client::Error> {
//! let duet = client::Client::builder()
//!     .url("http://127.0.0.1:8080")
//!     .url("http://127.0.0.1:8081")
//!     .credentials("root", "secret")
//!     .build()?;
//! let answer = duet.sql("INSERT INTO demo.messages (msg) VALUES ('hi')").await?;
//! println!("written at {:?}", answer.index);
//! # Ok(()) }
//! ```
//!
//! This crate depends on `api`, `types` and HTTP only. It knows nothing about how the server works.

#![allow(
    clippy::field_reassign_with_default,
    reason = "outside this workspace, the structs of `api` are `non_exhaustive`"
)]

mod admin;
mod backup;
mod builder;
mod claims;
mod consumer;
mod error;
mod files;
mod lock;
mod options;
mod rows;
mod send;
mod sql;
mod topics;
mod trace;
mod worker;

pub use api;
pub use backup::{BackupStream, Part};
pub use builder::Builder;
pub use consumer::{Batch, Consumer, ConsumerOptions, Record};
pub use error::{Error, UnknownCause};
pub use files::{Download, Upload};
pub use options::{Answer, RequestOptions, Safety};
pub use reqwest::Body;
pub use rows::{ArrowParts, RowLines};
pub use types::file::FileReference;
pub use types::{ErrorCode, SqlState};
pub use worker::{
    Child, ChildFailed, ChildOutcome, ChildState, Failure, Job, JobState, JobStatus, JobWrite,
    Parent, RaceMember, RaceWinner, Signal, TokenWriter, WaitError, WakeHandler, WakeOptions,
    WakeResponse, Worker, WorkerOptions,
};

use std::sync::Arc;

/// A client. Clones are cheap and share connections, tokens and the preferred node.
#[derive(Clone, Debug)]
pub struct Client {
    inner: Arc<send::Sender>,
}

impl Client {
    /// Returns a builder with the default settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns the URLs of the nodes, in the order given.
    pub fn urls(&self) -> &[String] {
        self.inner.urls()
    }

    /// Returns a client that sends requests only to the node at this position, modulo the number of
    /// nodes.
    ///
    /// It is for tools that compare nodes. Both clients share their tokens.
    #[must_use]
    pub fn pinned_to(&self, node: usize) -> Client {
        Client {
            inner: Arc::new(self.inner.pinned_to(node)),
        }
    }

    /// Returns a client whose timeouts start again whenever long work makes progress: the
    /// background job of a statement, a scan of the state, or the removal of a voter.
    #[must_use]
    pub fn patient(&self) -> Client {
        Client {
            inner: Arc::new(self.inner.patient()),
        }
    }

    /// Returns a client whose statements `SELECT pg_cancel_backend(pid)` cancels, unless they
    /// belong to an open transaction. Choose a random positive number.
    #[must_use]
    pub fn with_pid(&self, pid: i32) -> Client {
        Client {
            inner: Arc::new(self.inner.with_pid(pid)),
        }
    }

    /// See [`send::Sender::single_attempts`].
    fn single_attempts(&self, leaves_hung: bool) -> Client {
        Client {
            inner: Arc::new(self.inner.single_attempts(leaves_hung)),
        }
    }
}
