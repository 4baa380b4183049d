//! Remembers the requests that were applied recently. A node that got no response because the
//! leader failed can then learn whether its request was applied.
//!
//! Only a later leader that is ready to plan can be sure that a request was not applied: it has
//! applied every entry of the failed leader that can ever be committed.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use types::ids::LogIndex;

use crate::limits::RECENT_REQUESTS_MAX;

/// Identifies a request: the 16 bytes of its ULID.
pub type RequestId = [u8; 16];

/// The requests of the last applied entries. They are kept in memory only, so requests from before
/// the process started are unknown.
pub struct RecentRequests(Mutex<Recent>);

struct Recent {
    /// All requests applied after this index are known.
    after: LogIndex,
    requests: VecDeque<(LogIndex, RequestId)>,
}

impl RecentRequests {
    /// Creates an empty memory, for a state that ends at the entry `applied`.
    pub fn new(applied: LogIndex) -> RecentRequests {
        let requests = VecDeque::new();
        RecentRequests(Mutex::new(Recent {
            after: applied,
            requests,
        }))
    }

    /// Adds requests of later entries, in order, and forgets the oldest ones beyond
    /// [`RECENT_REQUESTS_MAX`].
    pub fn add(&self, applied: impl IntoIterator<Item = (LogIndex, RequestId)>) {
        self.with(|recent| {
            recent.requests.extend(applied);
            while recent.requests.len() > RECENT_REQUESTS_MAX
                && let Some((index, _)) = recent.requests.pop_front()
            {
                recent.after = index;
            }
        });
    }

    /// Forgets all requests, because the state was replaced by one that ends at `applied`.
    pub fn reset(&self, applied: LogIndex) {
        self.with(|recent| {
            recent.after = applied;
            recent.requests.clear();
        });
    }

    /// Returns whether the request was applied in an entry after `after`. None if the requests of
    /// some of these entries are not known.
    pub fn contains(&self, request: &RequestId, after: LogIndex) -> Option<bool> {
        self.with(|recent| {
            let known = after >= recent.after;
            known.then(|| {
                recent
                    .requests
                    .iter()
                    .any(|(_, applied)| applied == request)
            })
        })
    }

    fn with<T>(&self, act: impl FnOnce(&mut Recent) -> T) -> T {
        // Only the apply thread changes the memory. If it panics, the node ends anyway.
        act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applied_and_unapplied_requests_are_distinguished() {
        let recent = RecentRequests::new(5);
        recent.add([(6, [1; 16]), (7, [2; 16])]);
        assert_eq!(recent.contains(&[1; 16], 5), Some(true));
        assert_eq!(recent.contains(&[3; 16], 6), Some(false));
        assert_eq!(
            recent.contains(&[3; 16], 4),
            None,
            "the requests of entry 5 are not known"
        );
    }

    #[test]
    fn a_forgotten_request_is_unknown() {
        let recent = RecentRequests::new(0);
        let many = u64::try_from(RECENT_REQUESTS_MAX).expect("fits") + 1;
        recent.add((1..=many).map(|index| (index, [0; 16])));
        assert_eq!(recent.contains(&[9; 16], 0), None);
        assert_eq!(recent.contains(&[9; 16], 1), Some(false));
        recent.reset(many + 10);
        assert_eq!(recent.contains(&[9; 16], many), None);
    }
}
