//! Threads for reading and writing chunks.
//!
//! A stalled disk blocks a thread until the disk works again, even if the request has failed long
//! before. The number of threads is therefore limited, and an operation counts until its thread is
//! free again, even if the request has failed before.

use std::time::Duration;

use bytes::Bytes;
use storage::chunks::name_of;
use tokio::time::Instant;
use types::file::ChunkName;
use types::{Error, ErrorCode, Result};

use crate::capacity::share::Turns;
use crate::limits;
use crate::state::consensus::stopping;

/// Timeout for reading or writing one chunk.
const TIMEOUT: Duration = Duration::from_millis(limits::FILE_CHUNK_SEND_MAX_MS);
/// Stands for the node itself where a user is expected, for work that no user has requested.
pub const NODE: &str = "";

/// Runs file operations. Clones share the limits.
#[derive(Clone)]
pub struct FileThreads {
    reads: Turns<String>,
    writes: Turns<String>,
}

impl Default for FileThreads {
    fn default() -> FileThreads {
        let turns = || Turns::new(limits::FILE_THREADS_MAX, limits::FILE_THREADS_PER_USER_MAX);
        FileThreads {
            reads: turns(),
            writes: turns(),
        }
    }
}

impl FileThreads {
    /// Runs an operation that reads files for a user.
    ///
    /// # Errors
    /// `OVERLOADED` if too many earlier operations are still running, and `CLUSTER_UNAVAILABLE` if
    /// the operation itself takes too long. It may still end later.
    pub async fn read<T: Send + 'static>(
        &self,
        user: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        run(&self.reads, user, Instant::now() + TIMEOUT, work).await
    }

    /// Runs an operation that changes files for a user. It has the errors of [`FileThreads::read`].
    pub async fn write<T: Send + 'static>(
        &self,
        user: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        run(&self.writes, user, Instant::now() + TIMEOUT, work).await
    }
}

/// Returns true if the hash of a chunk is `name`.
pub(super) async fn has_name(chunk: Bytes, name: ChunkName) -> Result<bool> {
    let found = tokio::task::spawn_blocking(move || name_of(&chunk)).await;
    Ok(found.map_err(|_| stopping())? == name)
}

async fn run<T: Send + 'static>(
    turns: &Turns<String>,
    user: &str,
    until: Instant,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    let turn = tokio::time::timeout_at(until, turns.turn(user.to_owned())).await;
    let turn = turn.map_err(|_| {
        let message = "this node's disk has not finished earlier reads and writes of files; try \
                       again later, or use another node";
        Error::new(ErrorCode::Overloaded, message)
    })?;
    let done = tokio::task::spawn_blocking(move || {
        let _until_the_end = turn;
        work()
    });
    match tokio::time::timeout_at(until, done).await {
        Ok(done) => done.map_err(|_| stopping()),
        Err(_) => {
            let message = "this node's disk does not respond; try again later, or use another node";
            Err(Error::new(ErrorCode::ClusterUnavailable, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_stalled_disk_blocks_a_limited_number_of_threads() {
        let turns = Turns::new(3, 2);
        let mut stalled = Vec::new();
        for (user, code) in [
            ("ann", ErrorCode::ClusterUnavailable),
            ("ann", ErrorCode::ClusterUnavailable),
            ("ann", ErrorCode::Overloaded),
            ("bob", ErrorCode::ClusterUnavailable),
            ("bob", ErrorCode::Overloaded),
        ] {
            let (end, ended) = mpsc::channel::<()>();
            stalled.push(end);
            let work = move || ended.recv().unwrap_or_default();
            let error = run(&turns, user, Instant::now(), work).await.unwrap_err();
            assert!(error.code == code && error.retryable(), "{user}: {error}");
        }
        // The threads are free again when the disk works again.
        drop(stalled);
        for user in ["ann", "bob"] {
            let until = Instant::now() + TIMEOUT;
            assert_eq!(run(&turns, user, until, || 7).await, Ok(7));
        }
    }
}
