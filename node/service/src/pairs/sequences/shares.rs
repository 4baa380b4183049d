//! The promises of `max_in_flight_per_user`: no claim exceeds it, and it holds back nobody else.

use std::collections::BTreeSet;

use storage::Read;
use topics::groups;
use types::command::Claim;
use types::outcome::CommandResult;
use types::pending::PendingState;

use super::queues::{Reached, is_leased, pending};

/// Checks the state after a claim.
pub fn check(
    state: &dyn Read,
    claim: &Claim,
    result: &CommandResult,
    reached: &mut Reached,
) -> Result<(), String> {
    let options = groups::options(state, claim.topic_id, &claim.group).unwrap();
    let options = options.unwrap_or_default();
    let Some(cap) = options.max_in_flight_per_user else {
        return Ok(());
    };
    let mut all = pending(state, claim.topic_id);
    all.retain(|id, _| id.1 == claim.group);
    let partitions_of_leases = |user: &str| -> Vec<_> {
        let own = all
            .iter()
            .filter(|(_, of)| of.user == user && is_leased(of));
        own.map(|(id, _)| id.2).collect()
    };
    for (id, message) in all.iter().filter(|(_, of)| !of.user.is_empty()) {
        let (user, leases) = (&message.user, partitions_of_leases(&message.user));
        let count = leases.len() as u64;
        if let CommandResult::Granted(grant) = result {
            let mut ranges = grant.ranges.iter().map(|range| range.start..range.end);
            if count > cap && id.2 == grant.partition && ranges.any(|of| of.contains(&id.3)) {
                return Err(format!("{user} has {count} leases, with a cap of {cap}"));
            }
            if count == cap && BTreeSet::from_iter(leases).len() > 1 {
                reached.insert("a user at the cap in several partitions");
            }
        } else if message.state == PendingState::Ready && options.max_per_second.is_none() {
            // A leased message that retention has removed shows no user.
            if count + (partitions_of_leases("").len() as u64) < cap {
                return Err(format!("{user} is below the cap, but does not get {id:?}"));
            }
            reached.insert("a claim that the cap leaves empty");
        }
    }
    Ok(())
}
