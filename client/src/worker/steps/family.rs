//! Lets a job wait whose spawn has met the limit on unfinished descendants.

use std::time::{Duration, SystemTime};

use types::ErrorCode;

use super::Steps;
use crate::send::Commits;
use crate::worker::commit::commit;
use crate::worker::failure::Failure;

/// The step whose result is the time at which the job first met the limit, in seconds since 1970.
const MARKER: &str = "spawn:limit";
/// After this time the job is given up, because a family of waiting parents never shrinks.
const WAIT_MAX: Duration = Duration::from_secs(3_600);
const DELAY_MIN: Duration = Duration::from_secs(1);
const DELAY_MAX: Duration = Duration::from_secs(60);

impl Steps {
    /// Returns the way to release a job whose handler has failed with this error of a full family.
    pub async fn wait_for_room(&self, commits: &Commits, text: String) -> Failure {
        let (lease, now) = (&self.lease, SystemTime::UNIX_EPOCH.elapsed());
        let now = now.unwrap_or_default();
        if let Some(since) = self.full_since() {
            let delay = delay_after(now.saturating_sub(since));
            return delay.map_or(Failure::Reject(text), Failure::RetryLater);
        }
        let params = vec![MARKER.into(), now.as_secs().to_string().into()];
        let step = lease.own_with("STEP", " NAME $2 RESULT $3", params);
        let Err(failed) = commit(lease, commits, step, Vec::new(), false).await else {
            tracing::warn!(
                lease = lease.id,
                error = text,
                "job delayed until descendants finish"
            );
            return Failure::RetryLater(DELAY_MIN);
        };
        match failed.code() {
            Some(ErrorCode::ValueTooLarge) => Failure::Reject(text),
            _ => Failure::Error(format!("{text}; `{MARKER}` was not stored: {}", failed)),
        }
    }

    /// Returns the stored time of the marker. One that cannot be read counts as old.
    fn full_since(&self) -> Option<Duration> {
        let state = self.calls.lock();
        let (_, marker) = state.records.as_ref()?.finished(MARKER, false)?;
        Some(Duration::from_secs(marker.result.parse().unwrap_or(0)))
    }
}

/// Returns the next delay of a job that has waited for this long, or none if its time is over.
fn delay_after(waited: Duration) -> Option<Duration> {
    let left = WAIT_MAX.saturating_sub(waited);
    (!left.is_zero()).then(|| (waited / 4).clamp(DELAY_MIN, DELAY_MAX).min(left))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_and_ends_with_the_hour() {
        let delay = |waited| delay_after(Duration::from_secs(waited)).map(|delay| delay.as_secs());
        let delays = [0, 40, 1_000, 3_590, 3_600].map(delay);
        assert_eq!(delays, [Some(1), Some(10), Some(60), Some(10), None]);
    }
}
