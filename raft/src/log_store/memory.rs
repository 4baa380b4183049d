//! The log's positions and latest entries, held in memory.

use std::collections::VecDeque;

use types::ids::LogIndex;

use crate::codec;
use crate::limits::{LOG_BYTES_STEP, LOG_TAIL_MAX_BYTES, LOG_TAIL_MAX_ENTRIES};
use crate::type_config::{LogEntry, LogId, Vote};

/// Appending these entries would leave a gap in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot append entry {found}: the next entry of the log is {expected}")]
pub struct Gap {
    found: LogIndex,
    expected: LogIndex,
}

/// The log's positions and its latest entries.
///
/// Invariants:
/// - The log holds exactly the entries from `first` to before [`LogMemory::next`].
/// - `tail` holds the entries from `tail_start` on. All earlier ones are durable in the engine.
/// - The entries from `durable_end` on are not durable yet, and all of them are in `tail`.
#[derive(Debug)]
pub(super) struct LogMemory {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    /// The last entry. If the log is empty, the last purged entry.
    pub last: Option<LogId>,
    first: LogIndex,
    tail: VecDeque<LogEntry>,
    tail_start: LogIndex,
    tail_bytes: usize,
    durable_end: LogIndex,
    growth: Growth,
}

/// The sources of the entries for one read.
pub(super) struct ReadPlan {
    /// True if the first entries of the requested range were purged.
    pub start_purged: bool,
    /// The entries to read from the engine; may be empty.
    pub stored: std::ops::Range<LogIndex>,
    /// The entries after `stored`, from memory.
    pub tail: Vec<LogEntry>,
}

impl LogMemory {
    /// A log whose entries are all in the engine.
    pub(super) fn new(
        vote: Option<Vote>,
        committed: Option<LogId>,
        purged: Option<LogId>,
        last: Option<LogId>,
        growth: Growth,
    ) -> LogMemory {
        let first = purged.map_or(0, |id| id.index + 1);
        let next = last.map_or(first, |id| id.index + 1);
        LogMemory {
            vote,
            committed,
            purged,
            last,
            first,
            tail: VecDeque::new(),
            tail_start: next,
            tail_bytes: 0,
            durable_end: next,
            growth,
        }
    }

    /// Index of the next entry to append.
    pub(super) fn next(&self) -> LogIndex {
        self.last.map_or(self.first, |id| id.index + 1)
    }

    /// Index of the first entry. If the log is empty, the index that its first entry will get.
    pub(super) fn first(&self) -> LogIndex {
        self.first
    }

    /// Index after the last durable entry.
    pub(super) fn durable_end(&self) -> LogIndex {
        self.durable_end
    }

    /// Appends entries, which are readable from then on. A log that never held an entry accepts any
    /// first index: openraft starts at 0, but its conformance suite does not.
    pub(super) fn append(&mut self, entries: &[LogEntry]) -> Result<(), Gap> {
        let Some(head) = entries.first() else {
            return Ok(());
        };
        if self.last.is_none() {
            self.first = head.log_id.index;
            self.tail_start = self.first;
            self.durable_end = self.first;
        }
        for entry in entries {
            let expected = self.next();
            if entry.log_id.index != expected {
                return Err(Gap {
                    found: entry.log_id.index,
                    expected,
                });
            }
            let bytes = codec::encoded_len(entry);
            self.tail_bytes += bytes;
            self.growth.add(expected, bytes as u64);
            self.tail.push_back(entry.clone());
            self.last = Some(entry.log_id);
        }
        Ok(())
    }

    /// Records that all entries before `end` are durable in the engine. Then drops the oldest
    /// durable entries from the tail until it is within its limits.
    pub(super) fn set_durable(&mut self, end: LogIndex) {
        self.durable_end = end.min(self.next());
        while self.tail_start < self.durable_end
            && (self.tail_bytes > LOG_TAIL_MAX_BYTES || self.tail.len() > LOG_TAIL_MAX_ENTRIES)
        {
            self.pop_front();
        }
    }

    /// Removes the entries after `last`, or all entries if `last` is none.
    pub(super) fn truncate_after(&mut self, last: Option<LogId>) {
        let end = last.map_or(0, |id| id.index + 1);
        if end >= self.next() {
            return;
        }
        while self.tail_start + (self.tail.len() as u64) > end.max(self.tail_start) {
            if let Some(entry) = self.tail.pop_back() {
                self.tail_bytes -= codec::encoded_len(&entry);
            }
        }
        self.tail_start = self.tail_start.min(end.max(self.first));
        self.durable_end = self.durable_end.min(end);
        self.last = if end > self.first { last } else { self.purged };
        self.growth.truncate(end);
    }

    /// Removes the entries up to and including `upto`. If the log ends before `upto`, it is empty
    /// afterwards and continues after `upto`.
    pub(super) fn purge(&mut self, upto: LogId) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        let first = upto.index + 1;
        while self.tail_start < first && !self.tail.is_empty() {
            self.pop_front();
        }
        self.tail_start = self.tail_start.max(first);
        self.durable_end = self.durable_end.max(first);
        if self.next() <= first {
            self.last = Some(upto);
        }
        self.first = first;
        self.purged = Some(upto);
        self.growth.purge(first);
    }

    /// Plans a read of the entries from `start` to before `end`, as far as the log holds them. The
    /// part from memory has at most `max_bytes`, or one entry if that is larger.
    pub(super) fn plan(&self, start: LogIndex, end: LogIndex, max_bytes: usize) -> ReadPlan {
        let start_purged = start < self.first.min(end);
        let start = start.max(self.first);
        let end = end.min(self.next()).max(start);
        let stored = start..end.min(self.tail_start).max(start);
        let mut tail = Vec::new();
        let mut bytes = 0;
        if stored.end < end {
            // By the invariants these positions are inside the tail, so they fit a usize.
            let skip = (stored.end - self.tail_start) as usize;
            let take = (end - stored.end) as usize;
            for entry in self.tail.range(skip..skip + take) {
                bytes += codec::encoded_len(entry);
                if bytes > max_bytes && !tail.is_empty() {
                    break;
                }
                tail.push(entry.clone());
            }
        }
        ReadPlan {
            start_purged,
            stored,
            tail,
        }
    }

    /// Bytes of the entries after `index`, overestimated by at most [`LOG_BYTES_STEP`].
    pub(super) fn bytes_after(&self, index: Option<LogIndex>) -> u64 {
        self.growth.bytes_after(index)
    }

    /// Returns the last entry that can be purged if about `bytes` of the entries after it must
    /// stay. Up to [`LOG_BYTES_STEP`] less may stay. None if the whole log is not larger than
    /// `bytes`.
    pub(super) fn last_before(&self, bytes: u64) -> Option<LogIndex> {
        self.growth.last_before(bytes)
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.tail.pop_front() {
            self.tail_bytes -= codec::encoded_len(&entry);
            self.tail_start += 1;
        }
    }
}

/// The size of the log by index, with one sample for each [`LOG_BYTES_STEP`].
#[derive(Debug, Default)]
pub(super) struct Growth {
    /// Each sample has the index of an entry and the bytes of all entries before it.
    samples: VecDeque<(LogIndex, u64)>,
    /// Bytes of all entries that were ever added and not truncated.
    total: u64,
}

impl Growth {
    /// Adds the next entry, which has the index `index` and `bytes` bytes.
    pub(super) fn add(&mut self, index: LogIndex, bytes: u64) {
        let due = self
            .samples
            .back()
            .is_none_or(|(_, before)| self.total >= before + LOG_BYTES_STEP);
        if due {
            self.samples.push_back((index, self.total));
        }
        self.total += bytes;
    }

    fn truncate(&mut self, end: LogIndex) {
        while self.samples.back().is_some_and(|(index, _)| *index >= end) {
            if let Some((_, before)) = self.samples.pop_back() {
                self.total = before;
            }
        }
    }

    fn purge(&mut self, first: LogIndex) {
        while self
            .samples
            .get(1)
            .is_some_and(|(index, _)| *index <= first)
        {
            self.samples.pop_front();
        }
    }

    fn last_before(&self, bytes: u64) -> Option<LogIndex> {
        let fits = |(_, before): &(LogIndex, u64)| self.total - before <= bytes;
        let at = self.samples.partition_point(|sample| !fits(sample));
        // If no sample fits, the last entries alone are larger than `bytes`, and are kept. If the
        // first sample fits, the whole log fits.
        let at = at.min(self.samples.len().saturating_sub(1));
        match self.samples.get(at) {
            Some((index, _)) if at > 0 => index.checked_sub(1),
            _ => None,
        }
    }

    fn bytes_after(&self, index: Option<LogIndex>) -> u64 {
        let first = index.map_or(0, |index| index + 1);
        let after = self.samples.partition_point(|(sample, _)| *sample <= first);
        match after
            .checked_sub(1)
            .and_then(|at| self.samples.get(at))
            .or(self.samples.front())
        {
            Some((_, before)) => self.total - before,
            None => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::type_config::{LeaderId, Payload};

    #[test]
    fn entries_that_are_larger_than_the_limit_are_purged_except_the_last() {
        let mut growth = Growth::default();
        assert_eq!(growth.last_before(LOG_BYTES_STEP), None);
        for index in 1..=5 {
            growth.add(index, 2 * LOG_BYTES_STEP);
        }
        assert_eq!(growth.last_before(LOG_BYTES_STEP), Some(4));
    }

    #[test]
    fn the_tail_keeps_a_limited_number_of_small_entries() {
        let leader_id = LeaderId {
            term: 1,
            node_id: 1,
        };
        let blank = |index| LogEntry {
            log_id: LogId::new(leader_id, index),
            payload: Payload::Blank,
        };
        let count = 2 * LOG_TAIL_MAX_ENTRIES as u64;
        let entries: Vec<LogEntry> = (0..count).map(blank).collect();
        let mut memory = LogMemory::new(None, None, None, None, Growth::default());
        memory.append(&entries).unwrap();
        let all = |memory: &LogMemory| memory.plan(0, count, usize::MAX).tail.len() as u64;
        assert_eq!(
            all(&memory),
            count,
            "entries that are not durable stay in memory"
        );
        memory.set_durable(count);
        let plan = memory.plan(0, count, usize::MAX);
        assert_eq!(plan.stored, 0..count - LOG_TAIL_MAX_ENTRIES as u64);
        assert_eq!(plan.tail.len(), LOG_TAIL_MAX_ENTRIES);
    }
}
