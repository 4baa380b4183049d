//! Reads the unfinished messages of groups with options, for the checks of the ledger.

use std::collections::{BTreeMap, BTreeSet};

use storage::Read;
use topics::{fetch, groups};
use types::ids::{Offset, PartitionId, TopicId};
use types::pending::{PendingMessage, PendingState};

/// A message of a group.
pub type Id = (TopicId, String, PartitionId, Offset);

/// The situations that a sequence has reached, as the section `[reaches]` of a theme names them.
pub type Reached = BTreeSet<&'static str>;

/// Returns the unfinished messages in the indexes of a topic's groups.
pub fn pending(state: &dyn Read, topic: TopicId) -> BTreeMap<Id, PendingMessage> {
    let mut all = BTreeMap::new();
    for at in groups::positions(state, Some(topic)).map(Result::unwrap) {
        let found = groups::pending(
            state,
            (topic, &at.group, at.partition),
            0..Offset::MAX,
            true,
        );
        for message in found.unwrap().map(Result::unwrap) {
            all.insert(
                (topic, at.group.clone(), at.partition, message.offset),
                message,
            );
        }
    }
    all
}

/// Returns a message if it is in the index of its group.
pub fn message(state: &dyn Read, id: &Id) -> Option<PendingMessage> {
    let mut found = groups::pending(state, (id.0, &id.1, id.2), id.3..id.3 + 1, true).unwrap();
    found.next().map(Result::unwrap)
}

/// Returns true if a message is in the index of its group, or if the index has yet to reach it.
pub fn is_open(state: &dyn Read, id: &Id) -> bool {
    let position = groups::position(state, id.0, &id.1, id.2).unwrap();
    let position = position.filter(|_| groups::options(state, id.0, &id.1).unwrap().is_some());
    let earliest = fetch::tail(state, id.0, id.2).unwrap().earliest;
    position.is_some_and(|at| id.3 >= at.next.max(earliest)) || message(state, id).is_some()
}

pub fn is_leased(message: &PendingMessage) -> bool {
    [PendingState::Running, PendingState::Cancelled].contains(&message.state)
}
