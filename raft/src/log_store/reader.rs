//! Reads entries of the log, from memory and from the engine.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, Stream, TryStreamExt};
use openraft::storage::RaftLogReader;
use storage::keys::log as keys;
use storage::{Direction, Read, Snapshot};
use types::ids::LogIndex;

use super::recovery::checked_entry;
use super::shared::Shared;
use crate::limits::{APPLY_RUN_MAX_BYTES, REPLICATION_READ_MAX_BYTES};
use crate::type_config::{LogEntry, TypeConfig, Vote};

/// Reads the log. Cheap to clone; it may outlive the store.
#[derive(Clone)]
pub struct LogReader {
    pub(super) shared: Arc<Shared>,
}

/// Says what a read returns if its first entries were purged.
#[derive(Clone, Copy)]
pub(super) enum IfPurged {
    /// The remaining entries.
    ReturnRest,
    /// No entries. The caller would take the remaining ones for those it asked for.
    ReturnNothing,
    /// An error.
    Fail,
}

/// The entries that a read returns, as far as they are in memory.
#[derive(Default)]
struct PlannedRead {
    /// The first entries, if they are not in memory, and a snapshot that contains them.
    stored: Option<(Arc<dyn Snapshot>, Range<LogIndex>)>,
    /// The entries after `stored`, from memory.
    tail: Vec<LogEntry>,
    max_bytes: usize,
}

impl PlannedRead {
    /// Returns the entries. Blocks on the disk if some are not in memory.
    fn run(self) -> io::Result<Vec<LogEntry>> {
        let Some((snapshot, range)) = self.stored else {
            return Ok(self.tail);
        };
        let (mut entries, complete) =
            read_stored(snapshot.as_ref(), range, self.max_bytes).map_err(io::Error::other)?;
        if complete {
            entries.extend(self.tail);
        }
        Ok(entries)
    }
}

impl LogReader {
    /// Returns the entries from `start` to before `end` that the log holds. The result has at most
    /// `max_bytes`, or one entry if that is larger. Blocks on the disk if some entries are not in
    /// memory.
    pub(super) fn read(
        &self,
        start: LogIndex,
        end: LogIndex,
        max_bytes: usize,
        if_purged: IfPurged,
    ) -> io::Result<Vec<LogEntry>> {
        self.plan(start, end, max_bytes, if_purged)?.run()
    }

    /// Like [`LogReader::read`], but reads the disk on another thread, because the calling thread
    /// also sends heartbeats.
    async fn read_without_blocking(
        &self,
        start: LogIndex,
        end: LogIndex,
        max_bytes: usize,
        if_purged: IfPurged,
    ) -> io::Result<Vec<LogEntry>> {
        let planned = self.plan(start, end, max_bytes, if_purged)?;
        if planned.stored.is_none() {
            return Ok(planned.tail);
        }
        tokio::task::spawn_blocking(move || planned.run())
            .await
            .map_err(io::Error::other)?
    }

    fn plan(
        &self,
        start: LogIndex,
        end: LogIndex,
        max_bytes: usize,
        if_purged: IfPurged,
    ) -> io::Result<PlannedRead> {
        let (plan, snapshot) = {
            let memory = self.shared.memory();
            let plan = memory.plan(start, end, max_bytes);
            let snapshot = (!plan.stored.is_empty()).then(|| self.shared.engine.snapshot());
            (plan, snapshot)
        };
        if plan.start_purged {
            match if_purged {
                IfPurged::ReturnRest => {}
                IfPurged::ReturnNothing => return Ok(PlannedRead::default()),
                IfPurged::Fail => {
                    let what = format!("log entry {start} is needed but was purged");
                    return Err(io::Error::other(storage::Error::Corrupt { what }));
                }
            }
        }
        Ok(PlannedRead {
            stored: snapshot.map(|snapshot| (snapshot, plan.stored)),
            tail: plan.tail,
            max_bytes,
        })
    }
}

/// Reads the entries of `range` from the engine. The second value is false if `max_bytes` ended the
/// read early.
fn read_stored(
    read: &dyn Read,
    range: Range<LogIndex>,
    max_bytes: usize,
) -> storage::Result<(Vec<LogEntry>, bool)> {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    let mut expected = range.start;
    for pair in read.scan(&keys::entries(range.start, range.end), Direction::Forward) {
        let (key, record) = pair?;
        let record = Bytes::from(record);
        bytes += record.len();
        if bytes > max_bytes && !entries.is_empty() {
            return Ok((entries, false));
        }
        entries.push(checked_entry(&key, &record, expected)?);
        expected += 1;
    }
    if expected != range.end {
        let what = format!("log entry {expected} is missing from the range {range:?}");
        return Err(storage::Error::Corrupt { what });
    }
    Ok((entries, true))
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<LogEntry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = half_open(&range);
        // openraft checks the first entry of the result by itself.
        self.read_without_blocking(start, end, usize::MAX, IfPurged::ReturnRest)
            .await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: LogIndex,
        end: LogIndex,
    ) -> io::Result<Vec<LogEntry>> {
        // The core purges no entries that it is sending. If it did, an error would stop this node,
        // although only the follower is too far behind.
        self.read_without_blocking(
            start,
            end,
            REPLICATION_READ_MAX_BYTES,
            IfPurged::ReturnNothing,
        )
        .await
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<LogEntry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (reader, (start, end)) = (self.clone(), half_open(&range));
        stream::try_unfold(start, move |next| {
            let reader = reader.clone();
            async move {
                // Apply must not skip entries.
                let read =
                    reader.read_without_blocking(next, end, APPLY_RUN_MAX_BYTES, IfPurged::Fail);
                let entries = read.await?;
                let after = entries.last().map(|entry| entry.log_id.index + 1);
                Ok::<_, io::Error>(
                    after.map(|after| (stream::iter(entries.into_iter().map(Ok)), after)),
                )
            }
        })
        .try_flatten()
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.memory().vote)
    }
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}
