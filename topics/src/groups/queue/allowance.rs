//! The limits of a whole queue: `max_in_flight` and `max_per_second`.

use types::ids::LeaseTimeMs;
use types::queue::GroupOptions;

use crate::groups::record::{Deliveries, Group};
use crate::limits::RATE_STEP_MS;

const SECOND_MS: u64 = 1_000;

/// Returns the number of messages that may be granted at `now`.
pub fn allowed(options: &GroupOptions, group: &Group, now: LeaseTimeMs) -> u64 {
    let recent = group.recent.iter().filter(|recent| recent.until > now);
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
pub fn record(group: &mut Group, count: u64, now: LeaseTimeMs) {
    group.recent.retain(|recent| recent.until > now);
    let until = now.saturating_add(SECOND_MS).div_ceil(RATE_STEP_MS);
    let until = until.saturating_mul(RATE_STEP_MS);
    match group.recent.last_mut() {
        Some(last) if last.until == until => last.count += count,
        _ => group.recent.push(Deliveries { until, count }),
    }
}
