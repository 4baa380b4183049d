//! The replicated log on this node's disk, together with the vote of this node.
//!
//! - [`writer`] is the only thread that writes to the log's engine.
//! - [`memory`] holds the log's positions and its latest entries.
//! - [`reader`] reads entries; [`handle`] shows positions and counters to the rest of the node.
//! - [`recovery`] opens a log and checks every entry.
//! - [`marker`] detects a log that has lost its end, and [`write_timer`] a stalled disk.
//! - [`records`] encodes the vote and the positions.
//!
//! openraft's contract for log storage requires:
//! - `save_vote`, `truncate_after` and `purge` return when their change is durable.
//! - Entries are readable when `append` returns. Its callback runs when they are durable.
//! - Changes reach the disk in the order of the calls.
//! - The log has no gaps. A read that finds one, or a wrong checksum, returns an error.
//!
//! In addition:
//! - The committed position is written together with a later change, without an fsync of its own.
//!   On the disk it is never ahead of the log.
//! - After a failed write, all further writes fail, and the process has to exit.

mod handle;
mod marker;
mod memory;
mod reader;
mod records;
mod recovery;
mod shared;
mod write_timer;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use storage::Engine;
use tokio::sync::{mpsc, oneshot, watch};
use types::planted::{self, CrashPoint};

use crate::limits::LOG_WRITER_QUEUE_MAX;

pub use self::handle::LogHandle;
pub use self::reader::LogReader;
pub use self::shared::LogCounters;

use self::marker::MarkerKeeper;
use self::shared::Shared;
use self::writer::{LogChange, Writer};
use crate::type_config::{LogEntry, LogId, TypeConfig, Vote};

/// The log as openraft uses it. It has one owner, which makes one call at a time.
pub struct LogStore {
    handle: LogHandle,
    /// None only while the store is dropped.
    queue: Option<mpsc::Sender<LogChange>>,
    writer: Option<JoinHandle<()>>,
    /// Turns true when the store is dropped.
    is_dropped: watch::Sender<bool>,
}

impl LogStore {
    /// Opens the log in `engine` and its marker, the file `marker`, and starts the writer thread.
    ///
    /// Reads the whole log, so that damage is found now and not in the middle of an election.
    ///
    /// # Errors
    /// [`storage::Error::Corrupt`] if an entry is damaged or missing, or if the log or the vote is
    /// older than the marker says. [`storage::Error::Io`] if the engine fails or a thread cannot be
    /// started.
    pub fn open(engine: Arc<dyn Engine>, marker: &Path) -> storage::Result<LogStore> {
        let (marker, required) = marker::open(marker)?;
        let memory = recovery::recover(engine.snapshot().as_ref(), &required)?;
        let (durable_last, committed) = (memory.last, memory.committed);
        let vote_term = memory.vote.map_or(0, |vote| vote.leader_id.term);
        let (durable_end, durable_end_receiver) = watch::channel(memory.durable_end());
        let (is_dropped, is_dropped_receiver) = watch::channel(false);
        let shared = Arc::new(Shared::new(engine, memory));
        let (queue, receiver) = mpsc::channel(LOG_WRITER_QUEUE_MAX);
        let writer = Writer {
            marker: MarkerKeeper::start(marker, Arc::clone(&shared)).map_err(thread_error)?,
            shared: Arc::clone(&shared),
            queue: receiver,
            durable_end,
            durable_last,
            vote_term,
            committed,
            committed_next: None,
        };
        let writer = std::thread::Builder::new()
            .name("log-writer".into())
            .spawn(move || writer.run())
            .map_err(thread_error)?;
        Ok(LogStore {
            handle: LogHandle {
                shared,
                durable_end: durable_end_receiver,
                is_dropped: is_dropped_receiver,
            },
            queue: Some(queue),
            writer: Some(writer),
            is_dropped,
        })
    }

    /// A handle through which the rest of the node reads positions and counters of the log.
    pub fn handle(&self) -> LogHandle {
        self.handle.clone()
    }

    /// A reader of this log.
    pub fn reader(&self) -> LogReader {
        LogReader {
            shared: Arc::clone(&self.handle.shared),
        }
    }

    /// Reserves a slot in the writer's queue. Callers reserve it before they change the memory:
    /// if the caller is cancelled while it waits, neither memory nor queue has changed.
    async fn reserve(&self) -> io::Result<mpsc::Permit<'_, LogChange>> {
        let shared = &self.handle.shared;
        if shared.failure().is_some() {
            return Err(shared.error());
        }
        let queue = self.queue.as_ref().ok_or_else(|| shared.error())?;
        queue.reserve().await.map_err(|_closed| shared.error())
    }

    /// Waits until the writer reports the result of a change.
    async fn wait(&self, done: oneshot::Receiver<io::Result<()>>) -> io::Result<()> {
        done.await
            .unwrap_or_else(|_dropped| Err(self.handle.shared.error()))
    }
}

impl Drop for LogStore {
    /// Waits until the writer has processed its queue, so that the engine can be opened again.
    fn drop(&mut self) {
        // Report this first, because the writer may hang on a stalled disk.
        self.is_dropped.send_replace(true);
        self.queue = None;
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("log writer thread panicked");
        }
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let memory = self.handle.shared.memory();
        Ok(LogState {
            last_purged_log_id: memory.purged,
            last_log_id: memory.last,
        })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, finished) = oneshot::channel();
        self.reserve()
            .await?
            .send(LogChange::Vote { vote: *vote, done });
        self.wait(finished).await?;
        self.handle.shared.memory().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.handle.shared.memory().committed = committed;
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.handle.shared.memory().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<LogEntry> = entries.into_iter().collect();
        let slot = self.reserve().await?;
        self.handle
            .shared
            .memory()
            .append(&entries)
            .map_err(io::Error::other)?;
        planted::crash_at(CrashPoint::BeforeAppend);
        slot.send(LogChange::Append {
            entries,
            flushed: callback,
        });
        planted::crash_at(CrashPoint::AfterAppend);
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let (done, finished) = oneshot::channel();
        let slot = self.reserve().await?;
        let (last, end) = {
            let mut memory = self.handle.shared.memory();
            let end = memory.next();
            memory.truncate_after(last_log_id);
            (memory.last, end)
        };
        slot.send(LogChange::Truncate { last, end, done });
        self.wait(finished).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let (done, finished) = oneshot::channel();
        let slot = self.reserve().await?;
        let first = {
            let mut memory = self.handle.shared.memory();
            let first = memory.first();
            memory.purge(log_id);
            first
        };
        slot.send(LogChange::Purge {
            first,
            upto: log_id,
            done,
        });
        self.wait(finished).await
    }
}

fn thread_error(error: io::Error) -> storage::Error {
    storage::Error::Io {
        operation: "start of a log thread",
        message: error.to_string(),
    }
}
