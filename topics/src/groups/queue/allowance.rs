//! The limits of a whole queue: `max_in_flight` and `max_per_second`.

use types::ids::LeaseTimeMs;
use types::queue::GroupOptions;

use crate::groups::record::{Deliveries, Group};
use crate::limits::RATE_STEP_MS;

/// Returns the lease time until which a delivery at `now` counts.
fn counts_until(options: &GroupOptions, now: LeaseTimeMs) -> LeaseTimeMs {
    let until = now.saturating_add(options.rate_window_ms());
    until.div_ceil(RATE_STEP_MS).saturating_mul(RATE_STEP_MS)
}

/// Returns true if deliveries count at `now`. Those of an earlier, slower rate do not hold up a
/// faster one.
fn count_at(options: &GroupOptions, deliveries: &Deliveries, now: LeaseTimeMs) -> bool {
    deliveries.until > now && deliveries.until <= counts_until(options, now)
}

/// Returns the number of messages that may be granted at `now`.
pub fn allowed(options: &GroupOptions, group: &Group, now: LeaseTimeMs) -> u64 {
    let recent = group.recent.iter().filter(|of| count_at(options, of, now));
    let recent: u64 = recent.map(|recent| recent.count).sum();
    let left = |limit: Option<u64>, used| limit.map_or(u64::MAX, |max| max.saturating_sub(used));
    left(options.max_in_flight, group.leased).min(left(options.max_per_second, recent))
}

/// Returns the first lease time from `now` on at which a message may be granted. Returns none if a
/// lease has to end first.
pub fn allowed_from(options: &GroupOptions, group: &Group, now: LeaseTimeMs) -> Option<u64> {
    let ends = group.recent.iter().map(|recent| recent.until);
    let mut times = [now].into_iter().chain(ends.filter(|until| *until > now));
    times.find(|at| allowed(options, group, *at) > 0)
}

/// Records deliveries for `max_per_second`, and forgets those that do not count any more.
pub fn record(options: &GroupOptions, group: &mut Group, count: u64, now: LeaseTimeMs) {
    group.recent.retain(|of| count_at(options, of, now));
    let until = counts_until(options, now);
    match group.recent.last_mut() {
        Some(last) if last.until == until => last.count += count,
        _ => group.recent.push(Deliveries { until, count }),
    }
}
