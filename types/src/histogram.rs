//! Histograms for metrics. They can be updated from any thread without a lock.

use std::sync::atomic::{AtomicU64, Ordering};

/// Bounds for durations in ns, from a fast fsync to the default deadline of a request.
pub const DURATIONS_NS: &[u64] = &[
    100_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    5_000_000,
    10_000_000,
    25_000_000,
    50_000_000,
    100_000_000,
    250_000_000,
    500_000_000,
    1_000_000_000,
    2_500_000_000,
    5_000_000_000,
    10_000_000_000,
    30_000_000_000,
];

/// Bounds for batch sizes.
pub const COUNTS: &[u64] = &[0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1_024];

/// Counts values in buckets. Each bucket has an upper bound.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [u64],
    /// One counter for each bound, and a last one for values above all bounds.
    counts: Box<[AtomicU64]>,
    sum: AtomicU64,
}

/// The counts of a [`Histogram`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    /// Inclusive upper bounds, in ascending order.
    pub bounds: &'static [u64],
    /// Number of values in each bucket: at most its bound, and above the previous bound. The last
    /// count is for values above all bounds.
    pub counts: Vec<u64>,
    /// The sum of all values.
    pub sum: u64,
}

impl Histogram {
    /// Creates an empty histogram. `bounds` must be in ascending order.
    pub fn new(bounds: &'static [u64]) -> Histogram {
        Histogram {
            bounds,
            counts: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
            sum: AtomicU64::new(0),
        }
    }

    /// Counts a value.
    pub fn observe(&self, value: u64) {
        let bucket = self.bounds.partition_point(|bound| *bound < value);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum.fetch_add(value, Ordering::Relaxed);
    }

    /// Returns the current counts. A value that is counted at the same time may be in the sum but
    /// not in the counts.
    pub fn read(&self) -> Distribution {
        let counts = self.counts.iter().map(|n| n.load(Ordering::Relaxed));
        Distribution {
            bounds: self.bounds,
            counts: counts.collect(),
            sum: self.sum.load(Ordering::Relaxed),
        }
    }
}

impl Distribution {
    /// Number of values.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_counted_for_the_first_bound_that_is_not_below_it() {
        let histogram = Histogram::new(&[1, 10]);
        for value in [0, 1, 2, 10, 11, 1_000] {
            histogram.observe(value);
        }
        let seen = histogram.read();
        assert_eq!((seen.counts.as_slice(), seen.sum), (&[2, 2, 2][..], 1_024));
        assert_eq!(seen.count(), 6);
    }

    #[test]
    fn bounds_are_in_ascending_order() {
        for bounds in [DURATIONS_NS, COUNTS] {
            assert!(bounds.is_sorted_by(|a, b| a < b), "{bounds:?}");
        }
    }
}
