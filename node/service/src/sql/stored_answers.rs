//! Limits the responses that are stored with the idempotency keys of a user who has a
//! `user_max_bytes`. They stay for a day, and no table has them.

use std::collections::HashMap;

use parking_lot::Mutex;
use types::ids::WallTimeUs;
use types::limits::IDEMPOTENCY_KEEP_MS;

/// The bytes that this leader has stored for each user in the current day.
#[derive(Default)]
pub(super) struct StoredAnswers(Mutex<(u64, HashMap<String, u64>)>);

impl StoredAnswers {
    /// Counts a response and returns true, unless the user would exceed `max_bytes`.
    pub fn take(&self, user: &str, bytes: usize, max_bytes: u64, now: WallTimeUs) -> bool {
        let today = now.unsigned_abs() / (IDEMPOTENCY_KEEP_MS * 1_000);
        let (day, users) = &mut *self.0.lock();
        if std::mem::replace(day, today) != today {
            users.clear();
        }
        let used = users.entry(user.to_owned()).or_default();
        let fits = *used + bytes as u64 <= max_bytes;
        if fits {
            *used += bytes as u64;
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_user_has_room_again_on_the_next_day() {
        let (stored, tomorrow) = (StoredAnswers::default(), 24 * 3_600_000_000);
        assert!(stored.take("ann", 60, 100, 0) && stored.take("bob", 60, 100, 0));
        assert!(!stored.take("ann", 60, 100, tomorrow - 1));
        assert!(stored.take("ann", 60, 100, tomorrow));
    }
}
