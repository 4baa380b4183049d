//! The deadline of a call.
//!
//! Work that grows with the data, such as a background job, reports its progress here. If the
//! client has asked for it, the timeout then starts again, so it ends only work that has stalled.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::limits::DEADLINE_EXTENSION_MAX_MS;

/// The time at which a caller stops waiting. Clones move together.
#[derive(Clone, Debug)]
pub struct Deadline {
    latest: Instant,
    /// None for a fixed deadline.
    moving: Option<Arc<Moving>>,
}

#[derive(Debug)]
struct Moving {
    timeout: Duration,
    at: Mutex<Instant>,
}

/// Creates a fixed deadline.
impl From<Instant> for Deadline {
    fn from(latest: Instant) -> Deadline {
        Deadline {
            latest,
            moving: None,
        }
    }
}

impl Deadline {
    /// Returns a deadline at `first`. Progress moves it to `timeout` later, by at most
    /// `extension_ms` in total. It is fixed if that is 0.
    pub fn extensible(first: Instant, timeout: Duration, extension_ms: u64) -> Deadline {
        if extension_ms == 0 {
            return first.into();
        }
        let at = Mutex::new(first);
        Deadline {
            latest: first + Duration::from_millis(extension_ms.min(DEADLINE_EXTENSION_MAX_MS)),
            moving: Some(Arc::new(Moving { timeout, at })),
        }
    }

    /// Returns the time at which the call ends without further progress.
    pub fn at(&self) -> Instant {
        self.moving.as_ref().map_or(self.latest, |it| *it.at.lock())
    }

    /// Returns the time at which the call ends in spite of progress.
    pub(crate) fn latest(&self) -> Instant {
        self.latest
    }

    /// Returns the longest time without progress, or none if the deadline is fixed.
    pub(crate) fn stall_timeout(&self) -> Option<Duration> {
        self.moving.as_ref().map(|moving| moving.timeout)
    }

    /// Starts the timeout again, unless the deadline is fixed.
    pub(crate) fn note_progress(&self) {
        self.allow(self.stall_timeout().unwrap_or_default());
    }

    /// Moves the deadline to at least `time` from now, as far as the client allows.
    pub(crate) fn allow(&self, time: Duration) {
        if let Some(moving) = &self.moving {
            let mut at = moving.at.lock();
            *at = self.latest.min(Instant::now() + time).max(*at);
        }
    }

    /// Waits for work that notes its progress on a clone. Returns none at the deadline.
    pub(crate) async fn wait_for<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        loop {
            let at = self.at();
            match tokio::time::timeout_at(at.into(), &mut work).await {
                Ok(result) => return Some(result),
                Err(_) if self.at() > at => {}
                Err(_) => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_moves_a_deadline_by_at_most_its_extension() {
        let (first, hour) = (Instant::now(), Duration::from_hours(1));
        let moved = |extension_ms| {
            let deadline = Deadline::extensible(first, hour, extension_ms);
            assert_eq!(deadline.at(), first);
            deadline.note_progress();
            deadline.at() - first
        };
        assert_eq!([0, 7].map(moved), [0, 7].map(Duration::from_millis));
        assert!((hour..2 * hour).contains(&moved(u64::MAX)));
    }

    #[tokio::test]
    async fn stalled_work_times_out() {
        let deadline = Deadline::extensible(Instant::now(), Duration::from_millis(5), u64::MAX);
        let stalls = async {
            deadline.note_progress();
            std::future::pending::<()>().await;
        };
        assert_eq!(deadline.wait_for(stalls).await, None);
    }
}
