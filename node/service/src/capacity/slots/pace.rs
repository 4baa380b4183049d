//! Ends a transfer whose client keeps memory that all users share. A slow client may go on for as
//! long as nobody else needs that memory.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use types::Result;

use crate::limits::{TRANSFER_STEP_BYTES, TRANSFER_STEP_MAX_MS};
use crate::state::consensus::too_late;

/// Interval at which a waiting transfer looks for refusals.
const INTERVAL: Duration = Duration::from_millis(500);

/// Measures how long a transfer waits for its client.
pub struct Pace {
    /// Number of requests that have found no memory, although their users had little.
    refusals: Arc<AtomicU64>,
    idle_max: Duration,
    step: Mutex<Step>,
}

/// The way to the next [`TRANSFER_STEP_BYTES`].
#[derive(Default)]
struct Step {
    bytes: usize,
    waited: Duration,
    /// The number of refusals when the transfer last looked.
    refusals: u64,
}

impl Pace {
    pub(super) fn new(refusals: Arc<AtomicU64>, idle_max: Duration) -> Pace {
        let step = Step {
            refusals: refusals.load(Ordering::Relaxed),
            ..Step::default()
        };
        Pace {
            refusals,
            idle_max,
            step: Mutex::new(step),
        }
    }

    /// Notes that the client has sent or taken some bytes.
    pub fn moved(&self, bytes: usize) {
        let mut step = self.step.lock();
        step.bytes += bytes;
        if step.bytes >= TRANSFER_STEP_BYTES {
            (step.bytes, step.waited) = (0, Duration::ZERO);
            step.refusals = self.refusals.load(Ordering::Relaxed);
        }
    }

    /// Waits for something that depends on the client.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED if the client pauses for too long, or if it is slow and another user has
    /// found no memory meanwhile.
    pub async fn wait_for<T>(&self, client: impl Future<Output = T>) -> Result<T> {
        let (mut client, began) = (pin!(client), Instant::now());
        loop {
            let since = Instant::now();
            let done = tokio::time::timeout(INTERVAL, &mut client).await;
            if self.holds_up_others(since.elapsed()) {
                return Err(too_late(
                    "the transfer was too slow while other users needed its memory",
                ));
            }
            match done {
                Ok(done) => return Ok(done),
                Err(_) if began.elapsed() < self.idle_max => {}
                Err(_) => return Err(too_late("the client paused for too long in a transfer")),
            }
        }
    }

    fn holds_up_others(&self, waited: Duration) -> bool {
        let mut step = self.step.lock();
        step.waited += waited;
        step.waited >= Duration::from_millis(TRANSFER_STEP_MAX_MS)
            && step.refusals != self.refusals.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP_MAX: Duration = Duration::from_millis(TRANSFER_STEP_MAX_MS);

    #[tokio::test]
    async fn a_slow_client_goes_on_until_somebody_is_refused() {
        let refusals = Arc::<AtomicU64>::default();
        let pace = || Pace::new(Arc::clone(&refusals), Duration::ZERO);
        let (slow, fast) = (pace(), pace());
        for _ in 0..10 {
            assert!(!slow.holds_up_others(STEP_MAX));
            slow.moved(1);
        }
        for _ in 0..10 {
            refusals.fetch_add(1, Ordering::Relaxed);
            assert!(!fast.holds_up_others(STEP_MAX / 2));
            fast.moved(TRANSFER_STEP_BYTES);
        }
        assert!(slow.wait_for(async {}).await.is_err());
        assert!(fast.wait_for(async {}).await.is_ok());
        assert!(fast.wait_for(std::future::pending::<()>()).await.is_err());
    }
}
