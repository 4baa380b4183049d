//! Finds the time at which the next lease or delay ends. It is measured in lease time, which a
//! restarted node knows only from log entries. So until then, the leader has to write an entry now
//! and then, even if no client writes anything.

use storage::keys::{self, Kind};
use storage::{KeyRange, Read};
use types::ids::LeaseTimeMs;

use super::describe::positions;
use super::partition;
use super::queue::due::timers;

/// Returns the first lease time after `after` at which a lease or delay of any group may end. None
/// if there is none; a wait without a timeout has no end. Reads every position, and one more key
/// for each position with messages in flight.
pub fn next_deadline(read: &dyn Read, after: LeaseTimeMs) -> storage::Result<Option<LeaseTimeMs>> {
    let (mut next, from) = (LeaseTimeMs::MAX, after.saturating_add(1));
    for position in positions(read, None) {
        let position = position?;
        if position.in_flight == 0 {
            continue;
        }
        // A delay that has ended causes an entry anyway, which tends its queue.
        if let Some(first) = position.report.first_delay.filter(|at| *at > after) {
            next = next.min(first);
        }
        let (topic, group, number) = (position.topic_id, &position.group, position.partition);
        let later = KeyRange {
            start: keys::topics::deadline(topic, group, number, from, 0),
            ..partition::all(Kind::Deadline, topic, group, number)
        };
        if let Some((at, _)) = timers(read, &later).next().transpose()? {
            next = next.min(at);
        }
    }
    Ok((next < LeaseTimeMs::MAX).then_some(next))
}
