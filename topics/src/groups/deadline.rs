//! Finds the time at which the last lease or redelivery delay ends. It is measured in lease time,
//! which advances only with log entries. So until then, the leader has to write entries regularly,
//! even if no client writes anything.

use storage::keys::{self, Kind};
use storage::{Direction, Read};
use types::ids::LeaseTimeMs;

use super::describe::positions;
use super::{partition, record};

/// Returns the lease time at which the last lease or delay of all groups ends. None if there are
/// none. Reads every position, and one more key for each position with messages in flight.
pub fn last_deadline(read: &dyn Read) -> storage::Result<Option<LeaseTimeMs>> {
    let mut last = None;
    for position in positions(read, None) {
        let position = position?;
        if position.in_flight == 0 {
            continue;
        }
        last = last.max(position.report.delays_end);
        let deadlines = partition::all(
            Kind::Deadline,
            position.topic_id,
            &position.group,
            position.partition,
        );
        if let Some(pair) = read.scan(&deadlines, Direction::Reverse).next() {
            let (key, _) = pair?;
            let (at, _) = keys::topics::split_deadline(&key)
                .map_err(|e| record::corrupt(&key, &e.to_string()))?;
            last = last.max(Some(at));
        }
    }
    Ok(last)
}
