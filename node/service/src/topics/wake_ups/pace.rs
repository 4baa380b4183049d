//! Decides when a group may get its next wake-up.

use std::time::{Duration, Instant};

use sql::query::WakeUpStatus;

use crate::limits::{
    WAKE_BACKOFF_MAX_MS, WAKE_BACKOFF_MS, WAKE_GROUP_REQUESTS_MAX, WAKE_INTERVAL_MS, WAKE_QUIET_MS,
    WAKE_START_MS,
};

/// The recent wake-ups and claims of one group.
#[derive(Default)]
pub struct Pace {
    pub status: WakeUpStatus,
    /// The end of the shortest interval after the last request.
    interval_end: Option<Instant>,
    /// Until this time, the consumer of the last claim is expected to ask again.
    quiet_end: Option<Instant>,
    backoff_end: Option<Instant>,
}

impl Pace {
    /// Returns the time until the next wake-up may be sent, or none if a request must end first.
    pub fn delay(&self, now: Instant) -> Option<Duration> {
        let end = self.interval_end.max(self.quiet_end).max(self.backoff_end);
        let delay = end.unwrap_or(now).saturating_duration_since(now);
        (self.status.open_requests < WAKE_GROUP_REQUESTS_MAX).then_some(delay)
    }

    /// Records the start of a request. Only a claim shows that it has worked.
    pub fn sent(&mut self, now: Instant) {
        self.status.sent += 1;
        self.status.open_requests += 1;
        self.status.unclaimed += 1;
        self.interval_end = Some(after(now, WAKE_INTERVAL_MS));
        self.backoff_end = Some(after(now, self.backoff_ms().max(WAKE_START_MS)));
    }

    /// Records a response with a status of 2xx. A function that has claimed messages has ended.
    pub fn succeeded(&mut self) {
        self.status.open_requests -= 1;
        self.quiet_end = None;
    }

    /// Records any other end of a request.
    pub fn failed(&mut self, now: Instant) {
        self.status.open_requests -= 1;
        self.backoff_end = Some(after(now, self.backoff_ms()));
    }

    /// Records that a consumer has got messages.
    pub fn claimed(&mut self, now: Instant) {
        self.end_backoff();
        self.quiet_end = Some(after(now, WAKE_QUIET_MS));
    }

    /// Forgets the wake-ups that have led to no claim.
    pub fn end_backoff(&mut self) {
        self.status.unclaimed = 0;
        self.backoff_end = None;
    }

    fn backoff_ms(&self) -> u64 {
        let doublings = self.status.unclaimed.saturating_sub(1).min(32);
        (WAKE_BACKOFF_MS << doublings).min(WAKE_BACKOFF_MAX_MS)
    }
}

fn after(now: Instant, ms: u64) -> Instant {
    now + Duration::from_millis(ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the delay after each of eight wake-ups that `then` follows, in ms.
    fn delays(then: impl Fn(&mut Pace, Instant)) -> [Option<u128>; 8] {
        let (mut pace, now) = (Pace::default(), Instant::now());
        std::array::from_fn(|_| {
            pace.sent(now);
            then(&mut pace, now);
            pace.delay(now).map(|delay| delay.as_millis())
        })
    }

    #[test]
    fn wake_ups_without_a_claim_back_off() {
        let ms = |seconds: u128| Some(seconds * 1_000);
        assert_eq!(delays(Pace::failed), [1, 2, 4, 8, 16, 32, 60, 60].map(ms));
        let useless = delays(|pace, _| pace.succeeded());
        assert_eq!(useless, [5, 5, 5, 8, 16, 32, 60, 60].map(ms));
    }

    #[test]
    fn a_function_that_has_worked_is_called_again_soon() {
        let ended = delays(|pace, now| {
            pace.claimed(now);
            pace.succeeded();
        });
        assert_eq!(ended, [Some(250); 8]);
    }

    #[test]
    fn busy_functions_get_help_up_to_a_limit() {
        assert_eq!(delays(Pace::claimed)[6..], [Some(1_000), None]);
    }
}
