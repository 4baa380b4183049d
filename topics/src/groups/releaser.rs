//! Remembers who has released offsets. Only that consumer's cumulative acknowledgement covers them,
//! because they still wait for an attempt that succeeds.

use storage::chain;
use types::Feature;

use crate::ApplyContext;

/// The consumer that has released offsets, as an odd hash of its name, or a constant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Releaser(pub u64);

impl Releaser {
    /// Nobody knows who had the offsets. Before version 15 of apply, any consumer can acknowledge
    /// them.
    pub const ANYBODY: Releaser = Releaser(0);
    /// The server has released the offsets. They must be delivered again.
    const SERVER: Releaser = Releaser(2);
    /// The message sleeps. It must be delivered again, which is no repeated delivery.
    pub const WAIT: Releaser = Releaser(4);

    /// Returns the releaser to store for a consumer, or for the server if there is none.
    pub fn of(at: ApplyContext, consumer: Option<&str>) -> Releaser {
        match Feature::Releasers.is_in(at.apply_version) {
            true => consumer.map_or(Releaser::SERVER, Releaser::named),
            false => Releaser::ANYBODY,
        }
    }

    /// Returns true if a cumulative acknowledgement of this consumer covers the offsets.
    pub fn allows(self, consumer: &str) -> bool {
        self == Releaser::ANYBODY || self == Releaser::named(consumer)
    }

    fn named(consumer: &str) -> Releaser {
        Releaser(chain::link(0, &[consumer.as_bytes()]) | 1)
    }
}

#[cfg(test)]
mod tests {
    use types::ids::Version;

    use super::*;

    #[test]
    fn older_entries_store_no_releaser() {
        let at = |apply_version| ApplyContext {
            version: Version::default(),
            lease_time: 0,
            wall_time: 0,
            apply_version,
        };
        for consumer in [None, Some(""), Some("a")] {
            assert_eq!(Releaser::of(at(10), consumer), Releaser(0));
            assert!(Releaser::of(at(10), consumer).allows("b"));
            assert!(!Releaser::of(at(11), consumer).allows("b"));
        }
    }
}
