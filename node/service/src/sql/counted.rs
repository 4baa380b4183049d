//! Counts the keys that statements and subscriptions read.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::{Direction, KeyRange, Read, Scan, Snapshot, Visitor};

use crate::requests::counters::Metrics;

/// The numbers of keys and rows that one request has read and returned so far.
#[derive(Debug, Default)]
pub struct RequestCounts {
    keys: AtomicU64,
    rows: AtomicU64,
}

impl RequestCounts {
    /// Counts rows that the request has returned or changed.
    pub fn add_rows(&self, rows: u64) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
    }

    /// Returns the number of those rows.
    pub fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    /// Returns the number of keys that the request has read.
    pub fn keys(&self) -> u64 {
        self.keys.load(Ordering::Relaxed)
    }
}

/// Returns the same state, whose lookups and scanned pairs count in [`Metrics::keys_read_total`],
/// and for the request if there is one.
pub fn counted(
    state: Arc<dyn Snapshot>,
    metrics: &Arc<Metrics>,
    request: Option<&Arc<RequestCounts>>,
) -> Arc<dyn Snapshot> {
    Arc::new(Counted {
        state,
        metrics: Arc::clone(metrics),
        request: request.cloned(),
    })
}

struct Counted {
    state: Arc<dyn Snapshot>,
    metrics: Arc<Metrics>,
    request: Option<Arc<RequestCounts>>,
}

/// The keys of one scan. They are added at its end, because all threads share the counter.
struct Tally<'a> {
    keys: u64,
    of: &'a Counted,
}

impl Tally<'_> {
    fn count(&mut self) {
        self.keys += 1;
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        self.of.add(self.keys);
    }
}

impl Counted {
    fn tally(&self) -> Tally<'_> {
        Tally { keys: 0, of: self }
    }

    fn add(&self, keys: u64) {
        self.metrics.keys_read(keys);
        if let Some(request) = &self.request {
            request.keys.fetch_add(keys, Ordering::Relaxed);
        }
    }
}

impl Read for Counted {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.add(1);
        self.state.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let (mut tally, pairs) = (self.tally(), self.state.scan(range, direction));
        Box::new(pairs.inspect(move |_| tally.count()))
    }

    fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        visitor: Visitor<'_>,
    ) -> storage::Result<()> {
        let mut tally = self.tally();
        self.state.visit(range, direction, &mut |key, value| {
            tally.count();
            visitor(key, value)
        })
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.state.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.state.is_serializable()
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.state.unrecorded()
    }
}
