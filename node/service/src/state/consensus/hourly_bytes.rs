//! Adds up the bytes of each user in the last hour. Times are seconds of a clock that never runs
//! backwards.

use std::collections::HashMap;

use crate::limits::LOG_BYTES_SLOT_SECONDS;

pub(super) const HOUR_SECONDS: u64 = 3_600;

/// Bytes that were added at about the same time.
struct Slot {
    /// The time from which they do not count.
    end: u64,
    bytes: u64,
}

/// The slots of each user, oldest first.
#[derive(Default)]
pub(super) struct HourlyBytes {
    users: HashMap<String, Vec<Slot>>,
    next_sweep: u64,
}

impl HourlyBytes {
    /// Returns the seconds until the user has at most `room` bytes, or none if that is so now.
    pub fn wait(&self, user: &str, mut room: u64, now: u64) -> Option<u64> {
        let newest_first = self.users.get(user)?.iter().rev();
        for slot in newest_first.take_while(|slot| slot.end > now) {
            if slot.bytes > room {
                return Some(slot.end - now);
            }
            room -= slot.bytes;
        }
        None
    }

    pub fn add(&mut self, user: &str, bytes: u64, now: u64) {
        if now >= self.next_sweep {
            self.next_sweep = now + LOG_BYTES_SLOT_SECONDS;
            self.users.retain(|_, slots| {
                slots.retain(|slot| slot.end > now);
                !slots.is_empty()
            });
        }
        let slots = self.users.entry(user.to_owned()).or_default();
        let end = now + HOUR_SECONDS;
        let number = |end: u64| end / LOG_BYTES_SLOT_SECONDS;
        let shared = slots.pop_if(|last| number(last.end) >= number(end));
        let bytes = bytes + shared.map_or(0, |slot| slot.bytes);
        slots.push(Slot { end, bytes });
    }

    /// Takes back bytes that were just added.
    pub fn remove(&mut self, user: &str, bytes: u64) {
        if let Some(last) = self.users.get_mut(user).and_then(|slots| slots.last_mut()) {
            last.bytes = last.bytes.saturating_sub(bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_count_for_an_hour_and_idle_users_are_forgotten() {
        let mut bytes = HourlyBytes::default();
        for now in [0, 10, 1_000, 1_000] {
            bytes.add("ann", 30, now);
        }
        bytes.remove("ann", 30);
        let waits = [90, 89, 30, 29].map(|room| bytes.wait("ann", room, 1_000));
        assert_eq!(waits, [None, Some(2_610), Some(2_610), Some(3_600)]);
        assert_eq!(bytes.wait("ann", 30, 3_610), None);
        assert_eq!(bytes.wait("bob", 0, 1_000), None);
        bytes.add("bob", 1, 4_600);
        assert_eq!(bytes.users.len(), 1);
    }
}
