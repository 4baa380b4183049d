//! Counts the keys that statements and subscriptions read.

use std::sync::Arc;

use storage::{Direction, KeyRange, Read, Scan, Snapshot, Visitor};

use crate::counters::Metrics;

/// Returns the same state, whose lookups and scanned pairs count in [`Metrics::keys_read_total`].
pub fn counted(state: Arc<dyn Snapshot>, metrics: &Arc<Metrics>) -> Arc<dyn Snapshot> {
    let metrics = Arc::clone(metrics);
    Arc::new(Counted { state, metrics })
}

struct Counted {
    state: Arc<dyn Snapshot>,
    metrics: Arc<Metrics>,
}

/// The keys of one scan. They are added at its end, because all threads share the counter.
struct Tally<'a> {
    keys: u64,
    metrics: &'a Metrics,
}

impl Tally<'_> {
    fn count(&mut self) {
        self.keys += 1;
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        self.metrics.keys_read(self.keys);
    }
}

impl Counted {
    fn tally(&self) -> Tally<'_> {
        Tally {
            keys: 0,
            metrics: &self.metrics,
        }
    }
}

impl Read for Counted {
    fn get(&self, key: &[u8]) -> storage::Result<Option<Vec<u8>>> {
        self.metrics.keys_read(1);
        self.state.get(key)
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

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.state.unrecorded()
    }
}
