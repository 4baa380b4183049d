//! The thread that writes the log.
//!
//! It takes all changes from its queue, writes them to the engine in order, with one write and one
//! fsync, and then notifies the callers. Votes, appends, truncations and purges all use this queue,
//! so they reach the disk in the order of the calls.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use openraft::storage::IOFlushed;
use storage::keys::log as keys;
use storage::{Durability, Op};
use tokio::sync::{mpsc, oneshot, watch};
use types::ids::{LogIndex, Term};
use types::planted::{self, Bug, CrashPoint};

use super::marker::MarkerKeeper;
use super::records;
use super::shared::Shared;
use crate::codec;
use crate::limits::LOG_WRITE_GROUP_MAX_BYTES;
use crate::type_config::{LogEntry, LogId, TypeConfig, Vote};

/// A change of the log or the vote.
pub(super) enum LogChange {
    /// Append entries.
    Append {
        entries: Vec<LogEntry>,
        flushed: IOFlushed<TypeConfig>,
    },
    /// Replace the vote.
    Vote { vote: Vote, done: Done },
    /// Remove the entries after `last`. `end` is the index after the last of them.
    Truncate {
        last: Option<LogId>,
        end: LogIndex,
        done: Done,
    },
    /// Remove the entries from `first` up to and including `upto`.
    Purge {
        first: LogIndex,
        upto: LogId,
        done: Done,
    },
}

/// Duration of a write while [`Bug::CallbackBeforeSync`] is planted.
const SLOW_DISK: std::time::Duration = std::time::Duration::from_millis(50);

/// Receives the result of a change.
pub(super) type Done = oneshot::Sender<io::Result<()>>;

/// A caller that waits until its change is durable.
enum Waiter {
    Flushed(IOFlushed<TypeConfig>),
    Done(Done),
}

impl Waiter {
    fn complete(self, result: io::Result<()>) {
        match self {
            Waiter::Flushed(flushed) => flushed.io_completed(result),
            // The receiver is gone if consensus is shutting down; ignore the error.
            Waiter::Done(done) => drop(done.send(result)),
        }
    }
}

/// Changes that are written together.
#[derive(Default)]
struct WriteGroup {
    ops: Vec<Op>,
    waiters: Vec<Waiter>,
    entries: u64,
    bytes: usize,
    /// Index after the last entry on the disk, once the group is written.
    durable_end: LogIndex,
    /// The last entry on the disk, once the group is written.
    durable_last: Option<LogId>,
    /// Term of the vote on the disk, once the group is written; 0 without a vote.
    vote_term: Term,
}

/// The state of the thread that writes the log.
pub(super) struct Writer {
    pub shared: Arc<Shared>,
    pub queue: mpsc::Receiver<LogChange>,
    pub durable_end: watch::Sender<LogIndex>,
    pub marker: MarkerKeeper,
    /// The last entry on the disk.
    pub durable_last: Option<LogId>,
    /// Term of the vote on the disk; 0 without a vote.
    pub vote_term: Term,
    /// The committed position on the disk.
    pub committed: Option<LogId>,
    /// A newer committed position, to be written once its entry is on the disk.
    pub committed_next: Option<LogId>,
}

impl Writer {
    /// Runs until the store is dropped and the queue is empty. After a failed write, all later
    /// changes fail with the same error: the content of the disk is unknown, and the process has to
    /// exit.
    pub(super) fn run(mut self) {
        while let Some(change) = self.queue.blocking_recv() {
            let mut group = WriteGroup {
                durable_end: *self.durable_end.borrow(),
                durable_last: self.durable_last,
                vote_term: self.vote_term,
                ..WriteGroup::default()
            };
            let collected = self.collect(change, &mut group);
            if planted::has(Bug::CallbackBeforeSync) {
                // The planted bug notifies the callers before their changes are on the disk.
                self.publish(&group);
                notify(&mut group);
                std::thread::sleep(SLOW_DISK);
            }
            if let Err(error) = collected.and_then(|()| self.write(&group)) {
                return self.fail(error, group.waiters);
            }
            planted::crash_at(CrashPoint::AfterSync);
            self.publish(&group);
            notify(&mut group);
        }
    }

    /// Adds `change` and the changes in the queue to the group.
    fn collect(&mut self, change: LogChange, group: &mut WriteGroup) -> storage::Result<()> {
        let mut next = Some(change);
        while let Some(change) = next {
            self.add(change, group)?;
            if group.bytes >= LOG_WRITE_GROUP_MAX_BYTES {
                break;
            }
            next = self.queue.try_recv().ok();
        }
        self.add_committed(group);
        Ok(())
    }

    /// Adds the committed position to the group, if its entry is on the disk once the group is
    /// written.
    ///
    /// An entry can be committed by other nodes while it is still in this queue, and a node cannot
    /// recover from a committed position ahead of its log. Such a position waits until its entry is
    /// written. Using the log's current end instead would be wrong, since that entry may not be
    /// committed. And dropping the position is no option: while the queue is busy, every later one
    /// would be ahead too.
    fn add_committed(&mut self, group: &mut WriteGroup) {
        let end = group.durable_end;
        let durable = |id: &LogId| id.index < end;
        if self.committed_next.is_none_or(|next| durable(&next)) {
            let newest = self.shared.memory().committed;
            if let Some(id) = newest.filter(durable).or(self.committed_next)
                && self.committed != Some(id)
            {
                group
                    .ops
                    .push(Op::put(keys::committed(), records::encode_position(&id)));
                self.committed = Some(id);
                planted::crash_at(CrashPoint::BeforeCommitted);
            }
            self.committed_next = newest.filter(|id| !durable(id));
        }
    }

    fn add(&mut self, change: LogChange, group: &mut WriteGroup) -> storage::Result<()> {
        match change {
            LogChange::Append { entries, flushed } => {
                for entry in &entries {
                    let record = codec::encode(entry);
                    group.bytes += record.len();
                    group.entries += 1;
                    group
                        .ops
                        .push(Op::put(keys::entry(entry.log_id.index), record));
                }
                if let Some(last) = entries.last() {
                    group.durable_end = last.log_id.index + 1;
                    group.durable_last = Some(last.log_id);
                }
                group.waiters.push(Waiter::Flushed(flushed));
            }
            LogChange::Vote { vote, done } => {
                group
                    .ops
                    .push(Op::put(keys::vote(), records::encode_vote(&vote)));
                group.vote_term = group.vote_term.max(vote.leader_id.term);
                group.waiters.push(Waiter::Done(done));
            }
            LogChange::Truncate { last, end, done } => {
                group.waiters.push(Waiter::Done(done));
                let start = last.map_or(0, |id| id.index + 1);
                if start < end {
                    // The marker must never be ahead of the log, so lower it first.
                    self.marker.lower(last)?;
                    planted::crash_at(CrashPoint::MidTruncate);
                    group.ops.push(Op::DeleteRange {
                        range: keys::entries(start, end),
                    });
                    group.durable_end = group.durable_end.min(start);
                    group.durable_last = last;
                }
            }
            LogChange::Purge { first, upto, done } => {
                planted::crash_at(CrashPoint::MidPurge);
                group.waiters.push(Waiter::Done(done));
                group
                    .ops
                    .push(Op::put(keys::purged(), records::encode_position(&upto)));
                group.ops.push(Op::DeleteRange {
                    range: keys::entries(first, upto.index + 1),
                });
                if group.durable_end <= upto.index {
                    group.durable_end = upto.index + 1;
                    group.durable_last = Some(upto);
                }
            }
        }
        Ok(())
    }

    fn write(&self, group: &WriteGroup) -> storage::Result<()> {
        if group.ops.is_empty() {
            return Ok(());
        }
        let started = Instant::now();
        planted::crash_at(CrashPoint::BeforeSync);
        let engine = &self.shared.engine;
        let write = || engine.write(&group.ops, durability(group));
        self.shared.write_timer.measure(write)?;
        self.shared
            .counters
            .add_write(group.entries, group.bytes as u64, started.elapsed());
        Ok(())
    }

    /// Records that the group is durable.
    fn publish(&mut self, group: &WriteGroup) {
        self.shared.memory().set_durable(group.durable_end);
        self.durable_last = group.durable_last;
        self.durable_end.send_replace(group.durable_end);
        self.vote_term = group.vote_term;
        self.marker.raise(group.durable_last, group.vote_term);
    }

    /// Refuses all changes until the store is dropped. The queue stays open, so that every caller
    /// gets an error instead of waiting forever.
    fn fail(self, error: storage::Error, waiters: Vec<Waiter>) {
        let Writer {
            shared,
            mut queue,
            durable_end,
            marker,
            ..
        } = self;
        tracing::error!(%error, "log write failed; this node has to stop");
        shared.fail(error.to_string());
        // Apply waits on this channel; closing it ends the wait.
        drop(durable_end);
        drop(marker);
        for waiter in waiters {
            waiter.complete(Err(shared.error()));
        }
        while let Some(change) = queue.blocking_recv() {
            let waiter = match change {
                LogChange::Append { flushed, .. } => Waiter::Flushed(flushed),
                LogChange::Vote { done, .. }
                | LogChange::Truncate { done, .. }
                | LogChange::Purge { done, .. } => Waiter::Done(done),
            };
            waiter.complete(Err(shared.error()));
        }
    }
}

/// Tells the callers that their changes are durable.
fn notify(group: &mut WriteGroup) {
    for waiter in group.waiters.drain(..) {
        waiter.complete(Ok(()));
    }
}

/// Every change of the log is synced, unless a planted bug prevents it.
fn durability(group: &WriteGroup) -> Durability {
    let only_votes = group.entries == 0;
    if planted::has(Bug::AckBeforeSync) || (only_votes && planted::has(Bug::VoteNotSynced)) {
        return Durability::Flushed;
    }
    Durability::Synced
}
