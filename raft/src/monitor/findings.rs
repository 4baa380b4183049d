//! Results of the leader's checks that other parts of the node read.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use types::ids::LogIndex;

/// Shared between the monitor and its readers. On a node that does not lead, nothing is refused and
/// no member differs.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    growth_refused: AtomicBool,
    least_free_bytes: AtomicU64,
    differing_members: AtomicU64,
    compared_at: AtomicU64,
}

impl Findings {
    /// Returns true while this leader refuses envelopes that make the state larger.
    pub fn growth_refused(&self) -> bool {
        self.growth_refused.load(Ordering::Acquire)
    }

    /// Sets whether growth is refused, and returns the previous value.
    pub fn set_growth_refused(&self, refused: bool) -> bool {
        self.growth_refused.swap(refused, Ordering::AcqRel)
    }

    /// The smallest free disk space among the voters that answer, in bytes.
    pub fn least_free_bytes(&self) -> u64 {
        self.least_free_bytes.load(Ordering::Relaxed)
    }

    pub fn set_least_free_bytes(&self, bytes: u64) {
        self.least_free_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Number of members whose state differed when this leader compared digests last.
    pub fn differing_members(&self) -> u64 {
        self.differing_members.load(Ordering::Relaxed)
    }

    pub fn set_differing_members(&self, count: u64) {
        self.differing_members.store(count, Ordering::Relaxed);
    }

    /// The entry at which this leader compared digests last; 0 if it has not compared any.
    pub fn compared_at(&self) -> LogIndex {
        self.compared_at.load(Ordering::Relaxed)
    }

    pub fn set_compared_at(&self, index: LogIndex) {
        self.compared_at.store(index, Ordering::Relaxed);
    }
}
