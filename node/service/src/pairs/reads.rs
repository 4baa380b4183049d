//! Counts the keys that are read from a state, by their kinds.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use storage::keys::Kind;
use storage::{Direction, KeyRange, Read, Scan, Snapshot};

/// Clones share their counts.
#[derive(Clone, Debug, Default)]
pub struct Reads(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    keys: BTreeMap<Option<Kind>, usize>,
    scanned: BTreeSet<Option<Kind>>,
}

struct Counted(Arc<dyn Snapshot>, Reads);

impl Reads {
    /// Returns the same state, whose reads count here.
    pub fn of(&self, state: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        Arc::new(Counted(state, self.clone()))
    }

    /// Returns the number of lookups and scanned pairs of a kind.
    pub fn keys(&self, kind: Kind) -> usize {
        *self.0.lock().unwrap().keys.entry(Some(kind)).or_default()
    }

    /// Returns true if an index of texts or vectors was scanned.
    pub fn has_searched(&self) -> bool {
        let scanned = &self.0.lock().unwrap().scanned;
        scanned.contains(&Some(Kind::Search)) || scanned.contains(&Some(Kind::Posting))
    }

    fn count(&self, kind: Option<Kind>) {
        *self.0.lock().unwrap().keys.entry(kind).or_default() += 1;
    }
}

impl Read for Counted {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.1.count(Kind::of(key));
        self.0.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let (Counted(state, reads), kind) = (self, Kind::of(&range.start));
        reads.0.lock().unwrap().scanned.insert(kind);
        Box::new(
            state
                .scan(range, direction)
                .inspect(move |_| reads.count(kind)),
        )
    }
}
