//! Finds the subscribers that a change of a SHARED table may concern, and lets the others skip it
//! (`docs/adr/0052-fan-out-by-index.md`).
//!
//! For each column on which subscribers have an equality, one task reads the table's change log. It
//! only gives hints: a subscriber still reads and tests each change that it cannot skip.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use raft::KeyWatch;
use sql::catalog::Found;
use sql::query::{ColumnReader, Equality};
use storage::keys::changes as change_keys;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use topics::changes::{self, ChangeLog};
use types::ids::{TableId, Version};
use types::schema::Table;

use crate::limits::{LIVE_READ_MAX, LIVE_READ_MAX_BYTES, STREAM_PAUSE_MS};
use crate::state::consensus::{Consensus, View};

/// Number of spans that are kept for a subscriber. Further matches lengthen the last one.
const SPANS_MAX: usize = 4;

/// The storage id of a table, the version of its definition, and the position of a column.
type ColumnOf = (TableId, Version, usize);

/// The indexes of a node.
#[derive(Default)]
pub struct FanOut(Mutex<HashMap<ColumnOf, Weak<Fan>>>);

/// The index of one column with its task, which ends with the last subscriber.
struct Fan {
    index: Arc<Mutex<Index>>,
    task: AbortHandle,
}

/// The subscribers that have an equality on one column.
#[derive(Default)]
struct Index {
    /// The changes up to this position have been matched.
    position: Version,
    by_value: HashMap<Vec<u8>, BTreeSet<u64>>,
    entries: HashMap<u64, Entry>,
    last_id: u64,
}

struct Entry {
    values: Vec<Vec<u8>>,
    /// Each change that may match is after the first position of a pair, and not after the second.
    spans: Vec<(Version, Version)>,
    matched: Arc<Notify>,
}

/// The changes after the previous step, up to a position.
struct Step {
    to: Version,
    /// The values that the column had before or after them, or none if they are unknown.
    values: Option<Vec<Vec<u8>>>,
}

/// The entry of a subscriber in an index. It is removed when this is dropped.
pub struct Interest {
    fan: Arc<Fan>,
    id: u64,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning can be ignored, because an index moves its position last.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl FanOut {
    /// Notifies `matched` of each change that satisfies an equality before or after, unless the
    /// state of this node has that change already.
    pub fn register(
        &self,
        consensus: &Consensus,
        table: &Found<Table>,
        equality: &Equality,
        matched: &Arc<Notify>,
    ) -> Interest {
        let key = (table.record.storage_id(), table.version, equality.column);
        let mut fans = lock(&self.0);
        let fan = fans.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
            let fan = Arc::new(Fan::start(consensus, &table.record, equality.column));
            fans.retain(|_, fan| fan.strong_count() > 0);
            fans.insert(key, Arc::downgrade(&fan));
            fan
        });
        drop(fans);
        let id = lock(&fan.index).add(equality.values.clone(), Arc::clone(matched));
        Interest { fan, id }
    }
}

impl Fan {
    fn start(consensus: &Consensus, table: &Arc<Table>, column: usize) -> Fan {
        let id = table.storage_id();
        // The watch comes first, so that it reports all changes after the position.
        let keys = vec![change_keys::last_change(id, None)];
        let watch = consensus.raft().key_watch(keys);
        let index = Arc::new(Mutex::new(Index {
            position: Version::end_of(consensus.local_view().index),
            ..Index::default()
        }));
        let reader = ColumnReader::new(table, column).ok();
        let run = follow(consensus.clone(), id, reader, watch, Arc::clone(&index));
        let task = tokio::spawn(run).abort_handle();
        Fan { index, task }
    }
}

impl Drop for Fan {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Matches the changes of a table with an index.
async fn follow(
    consensus: Consensus,
    table: TableId,
    reader: Option<ColumnReader>,
    watch: KeyWatch,
    index: Arc<Mutex<Index>>,
) {
    let advance = || {
        let (view, position) = (consensus.local_view(), lock(&index).position);
        let end = Version::end_of(view.index);
        let read = |reader| steps(&view, table, reader, position);
        // After a failure, all subscribers read for themselves, and report it if it concerns them.
        let steps = reader.as_ref().and_then(read).unwrap_or_else(|| {
            vec![Step {
                to: end,
                values: None,
            }]
        });
        let mut index = lock(&index);
        steps.into_iter().for_each(|step| index.advance(step));
        index.position >= end
    };
    loop {
        watch.changed().await;
        while !advance() {
            tokio::task::yield_now().await;
        }
        // Let the writes of a busy table gather.
        tokio::time::sleep(Duration::from_millis(STREAM_PAUSE_MS)).await;
    }
}

/// Returns the next changes after `position`, or none if one is missing, cannot be decoded, or has
/// removed all rows.
fn steps(
    view: &View,
    table: TableId,
    reader: &ColumnReader,
    position: Version,
) -> Option<Vec<Step>> {
    let log = ChangeLog::load(&*view.state, table).ok()?;
    let log = log.filter(|log| log.is_on && log.started() <= position)?;
    let (mut steps, mut bytes) = (Vec::new(), 0);
    for change in changes::after(&*view.state, &log, None, position).ok()?? {
        let (to, change) = change.ok().filter(|(_, change)| !change.key.is_empty())?;
        let mut values = Vec::new();
        for stored in [&change.before, &change.after].into_iter().flatten() {
            values.push(reader.value(&change.key, stored).ok()??);
            bytes += stored.len();
        }
        values.dedup();
        let values = Some(values);
        steps.push(Step { to, values });
        if steps.len() == LIVE_READ_MAX || bytes >= LIVE_READ_MAX_BYTES {
            return Some(steps);
        }
    }
    steps.push(Step {
        to: Version::end_of(view.index),
        values: Some(Vec::new()),
    });
    Some(steps)
}

impl Index {
    fn add(&mut self, values: Vec<Vec<u8>>, matched: Arc<Notify>) -> u64 {
        self.last_id += 1;
        for value in &values {
            let ids = self.by_value.entry(value.clone()).or_default();
            ids.insert(self.last_id);
        }
        let entry = Entry {
            values,
            // Any earlier change may match.
            spans: vec![(Version::default(), self.position)],
            matched,
        };
        self.entries.insert(self.last_id, entry);
        self.last_id
    }

    fn remove(&mut self, id: u64) {
        for value in self.entries.remove(&id).into_iter().flat_map(|e| e.values) {
            if let Some(ids) = self.by_value.get_mut(&value) {
                ids.remove(&id);
                if ids.is_empty() {
                    self.by_value.remove(&value);
                }
            }
        }
    }

    fn advance(&mut self, Step { to, values }: Step) {
        let from = self.position;
        if to <= from {
            return;
        }
        match values {
            None => self.entries.values_mut().for_each(|of| of.wake(from, to)),
            Some(values) => {
                let ids = values.iter().filter_map(|value| self.by_value.get(value));
                for id in ids.flatten() {
                    if let Some(entry) = self.entries.get_mut(id) {
                        entry.wake(from, to);
                    }
                }
            }
        }
        self.position = to;
    }

    fn skip(&mut self, id: u64, position: Version) -> Version {
        let Some(entry) = self.entries.get_mut(&id) else {
            return position;
        };
        entry.spans.retain(|(_, to)| *to > position);
        position.max(entry.spans.first().map_or(self.position, |span| span.0))
    }
}

impl Entry {
    fn wake(&mut self, from: Version, to: Version) {
        let is_full = self.spans.len() == SPANS_MAX;
        match self.spans.last_mut() {
            Some(last) if is_full || last.1 >= from => last.1 = to,
            _ => self.spans.push((from, to)),
        }
        self.matched.notify_one();
    }
}

impl Interest {
    /// Returns a position up to which no change after `position` matches. `position` must not be
    /// earlier than in the previous call.
    pub fn skip(&self, position: Version) -> Version {
        lock(&self.fan.index).skip(self.id, position)
    }
}

impl Drop for Interest {
    fn drop(&mut self) {
        lock(&self.fan.index).remove(self.id);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn step(to: u64, value: Option<u8>) -> Step {
        Step {
            to: Version::end_of(to),
            values: value.map(|value| vec![vec![value]]),
        }
    }

    #[test]
    fn a_subscriber_skips_only_changes_that_are_known_not_to_match() {
        let (mut index, matched) = (Index::default(), Arc::new(Notify::new()));
        let is_woken = || matched.notified().now_or_never().is_some();
        index.advance(step(5, Some(1)));
        let id = index.add(vec![vec![1]], Arc::clone(&matched));
        let skip = |index: &mut Index, from| index.skip(id, Version::end_of(from)).index;
        index.advance(step(6, Some(2)));
        assert!(!is_woken());
        assert_eq!([skip(&mut index, 3), skip(&mut index, 5)], [3, 6]);

        // Every third change matches, and they are more than there are spans.
        (7..=30).for_each(|at| index.advance(step(at, Some((at % 3) as u8))));
        assert!(is_woken());
        let skipped = [6, 7, 10, 13, 20, 28].map(|from| skip(&mut index, from));
        assert_eq!(skipped, [6, 9, 12, 15, 20, 30]);

        index.advance(step(40, None));
        assert!(is_woken());
        assert_eq!([skip(&mut index, 30), skip(&mut index, 41)], [30, 41]);
        index.remove(id);
        assert!(index.by_value.is_empty() && index.entries.is_empty());
    }
}
