//! Lists the unfinished and the failed jobs of one user and key.

use std::collections::BTreeMap;

use storage::keys::history::{self, HistoryKeys};
use storage::{Direction, KeyRange, Read, Result};
use types::command::{APPLY_VERSION, Notify};
use types::history::{Delivery, DeliveryOutcome};
use types::ids::{Offset, PartitionId, TopicId};
use types::{Error, ErrorCode};

use super::notify::still_indexing;
use super::records::Status;
use super::search::{Excess, Rules, item_at, search};
use crate::fetch::{self, Fetched};
use crate::groups::failure::{CommandFailure, into_result};
use crate::groups::record;
use crate::limits::{JOBS_ATTEMPTS_MAX, NOTIFY_PASSES_MAX};

/// A message that a group is not done with, or has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    /// The name of the group.
    pub group: String,
    /// The partition.
    pub partition: PartitionId,
    /// The offset.
    pub offset: Offset,
    /// `queued`, `running`, `waiting` or `failed`.
    pub state: &'static str,
}

impl Job {
    /// Returns the message, unless retention has removed it.
    pub fn message(&self, read: &dyn Read, topic: TopicId) -> Result<Option<Fetched>> {
        fetch::fetch_one(read, (topic, &self.group), self.partition, self.offset)
    }
}

/// Returns the jobs that this cancel would reach, and those of its user and key that have failed.
///
/// # Refusals
/// `VALUE_TOO_LARGE` if a limit has ended the search. `OVERLOADED` while a group indexes messages.
pub fn jobs(read: &dyn Read, cancel: &Notify) -> Result<types::Result<Vec<Job>>> {
    into_result(list(read, cancel))
}

fn list(read: &dyn Read, cancel: &Notify) -> std::result::Result<Vec<Job>, CommandFailure> {
    let mut rules = Rules::of(APPLY_VERSION, NOTIFY_PASSES_MAX);
    rules.only_lists = true;
    let (mut groups, mut jobs) = (search(read, cancel, rules)?, Vec::new());
    groups.retain(|group| group.options.ordered_by_key);
    if groups
        .iter()
        .any(|group| group.is_cut_off || group.has_more_found || group.excess == Some(Excess::Dead))
    {
        let message = "too many messages wait under this key to list them; try again when the \
                       group has caught up";
        return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
    }
    if let Some(search) = groups.iter().find(|search| search.is_indexing) {
        return Err(still_indexing(&search.group).into());
    }
    for search in groups {
        let mut states = failed(read, cancel, &search.group)?;
        let dead = search.dead.iter().filter(|listed| listed.is_root);
        states.extend(dead.filter_map(|listed| Some((listed.root?, "failed"))));
        for found in search.found {
            let place = (cancel.topic_id, search.group.as_str(), found.partition);
            let item = item_at(read, place, found.offset)?;
            let state = match item.status() {
                Status::Leased => "running",
                Status::Delayed if item.has_waited => "waiting",
                Status::Blocked | Status::Fresh | Status::Retry | Status::Delayed => "queued",
            };
            states.insert((found.partition, found.offset), state);
        }
        jobs.extend(states.into_iter().map(|((partition, offset), state)| Job {
            group: search.group.clone(),
            partition,
            offset,
            state,
        }));
    }
    Ok(jobs)
}

/// Returns the messages whose last attempt in the history has made their group give up.
fn failed(
    read: &dyn Read,
    cancel: &Notify,
    group: &str,
) -> Result<BTreeMap<(PartitionId, Offset), &'static str>> {
    use DeliveryOutcome::{DeadLetter, Dropped};
    let keys = HistoryKeys::new(cancel.topic_id, group);
    let entries = keys.of_sender(cancel.user.as_deref().unwrap_or_default(), &cancel.key);
    let mut last = BTreeMap::new();
    let newest = read.scan(&KeyRange::prefix(&entries), Direction::Reverse);
    for entry in newest.take(JOBS_ATTEMPTS_MAX) {
        let key = keys.record(history::number(&entry?.0).unwrap_or_default());
        let of: Delivery = record::required(read, &key)?;
        let has_failed = matches!(of.outcome(), DeadLetter | Dropped) && of.redriven_at.is_none();
        last.entry((of.partition, of.offset)).or_insert(has_failed);
    }
    last.retain(|_, has_failed| *has_failed);
    Ok(last.into_keys().map(|place| (place, "failed")).collect())
}
