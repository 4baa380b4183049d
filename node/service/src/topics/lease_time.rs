//! Records the lease time in the log while there are leases.
//!
//! Every log entry contains the lease time, and a restarted leader continues from the last one.
//! Without new entries, each restart would lose the time since the last entry, and a lease could
//! last much longer than it should. The leader therefore writes an empty entry right after its
//! election, and whenever some time has passed without one, until the last lease or delay has
//! ended and no message counts towards a user's limit. That time is [`LEASE_TIME_RECORD_MS`], or
//! longer while the next end is far away. A wait without a timeout needs no such entries.

use std::time::{Duration, Instant};

use types::command::Envelope;
use types::ids::{LeaseTimeMs, LogIndex, Term};

use super::TopicService;
use crate::limits::{LEASE_TIME_RECORD_MAX_MS, LEASE_TIME_RECORD_MS};
use crate::requests::call::CallFailure;
use crate::state::consensus::View;
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

/// A restart loses at most this part of the time that a long lease or delay has left.
const LOST_PART: u64 = 50;
/// The search for the next end reads the counts of all users. It takes at most this part of the
/// time.
const SEARCH_PART: u32 = 100;

/// Results of earlier checks.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// Log index of the state in which `next_deadline` was found.
    index: LogIndex,
    /// The first end of a lease or delay that the log had not reached.
    next_deadline: Option<LeaseTimeMs>,
    /// The last term in which this leader has recorded the time since its election, or did not need
    /// to.
    recorded_in: Term,
    /// The earliest time of the next search.
    search_from: Option<Instant>,
}

/// Returns true if it is time to record the lease time `now`. `recorded` is the last one in the
/// log, and `next` the end of the next lease or delay. A new leader records its lease time at once.
/// Otherwise, if several leaders fail one soon after the other, the time of all would be lost.
fn is_due(now: LeaseTimeMs, recorded: LeaseTimeMs, next: LeaseTimeMs, is_new_leader: bool) -> bool {
    let unrecorded_ms = now.saturating_sub(recorded);
    let interval_ms = next.saturating_sub(recorded) / LOST_PART;
    let interval_ms = interval_ms.clamp(LEASE_TIME_RECORD_MS, LEASE_TIME_RECORD_MAX_MS);
    unrecorded_ms >= interval_ms || (is_new_leader && unrecorded_ms > 0)
}

impl TopicService {
    /// Records the lease time for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn keep_lease_time(self, mut task: Task) {
        let mut known = Known::default();
        let pause = Duration::from_millis(LEASE_TIME_RECORD_MS);
        loop {
            task.pause(pause, |now| now.ready_to_plan).await;
            task.report(self.record_lease_time(&mut known).await);
        }
    }

    async fn record_lease_time(&self, known: &mut Known) -> Result<(), CallFailure> {
        let raft = self.consensus.raft();
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (View { state, index }, term) = self.consensus.planning_view(deadline).await?;
        let (now, recorded) = (raft.now().lease_time, raft.last_stamps().lease_time);
        let is_new_leader = known.recorded_in != term;
        // Look for the next end only if even the nearest one could need an entry.
        if !is_due(now, recorded, recorded, is_new_leader) {
            return Ok(());
        }
        let is_outdated =
            known.index != index || known.next_deadline.is_some_and(|next| next <= recorded);
        let began = Instant::now();
        if is_outdated && known.search_from.is_some_and(|from| began < from) {
            // An entry costs less than another search, so assume that an end is near.
            known.next_deadline = Some(recorded);
        } else if is_outdated {
            let find = move || -> storage::Result<_> {
                let lease = topics::groups::next_deadline(&*state, recorded)?;
                let began = Instant::now();
                let count = topics::message_limits::next_end(&*state, recorded)?;
                Ok((lease.into_iter().chain(count).min(), began.elapsed()))
            };
            let (next, took) = self.consensus.blocking(find).await?;
            known.next_deadline = next;
            known.search_from = Some(began + took * SEARCH_PART);
            known.index = index;
        }
        let is_needed = |next| is_due(now, recorded, next, is_new_leader);
        if !known.next_deadline.is_some_and(is_needed) {
            known.recorded_in = term;
            return Ok(());
        }
        let empty = Envelope {
            term,
            ..Envelope::default()
        };
        let (written, _) = self.consensus.propose(empty, deadline).await?;
        known.recorded_in = term;
        // Nothing else was written in between, so the leases are still the same.
        if written == index + 1 {
            known.index = written;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_leader_records_the_time_since_the_last_entry_at_once() {
        assert!(is_due(1_001, 1_000, 60_000, true));
        assert!(!is_due(1_000, 1_000, 60_000, true), "nothing to record");
        assert!(!is_due(999 + LEASE_TIME_RECORD_MS, 1_000, 60_000, false));
        assert!(is_due(1_000 + LEASE_TIME_RECORD_MS, 1_000, 60_000, false));
    }

    #[test]
    fn a_long_delay_needs_few_entries() {
        for (next, interval) in [(3_600_000, 72_000), (86_400_000, LEASE_TIME_RECORD_MAX_MS)] {
            assert!(!is_due(interval - 1, 0, next, false));
            assert!(is_due(interval, 0, next, false));
        }
    }
}
