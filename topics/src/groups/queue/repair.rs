//! Repairs the options that 5024a059 could store for a group which was dropped at the same moment.
//!
//! - **Options without an index** are removed, as if DROP CONSUMER GROUP had come last. A group
//!   that a consumer has created since stays, without options.
//! - **A dead-letter topic that was dropped** is removed from the options.
//!
//! The leader finds both, and [`super::tend`] repairs them. Other commands may meet options without
//! an index earlier. They remove them only at the points at which 5024a059 stops with an error, so
//! they can do that in entries of every version.

use prost::Message as _;
use storage::keys::{self, Kind};
use storage::{Batch, KeyRange, Read};
use types::Feature;
use types::command::TendGroup;
use types::ids::TopicId;
use types::queue::GroupOptions;

use super::options;
use crate::ApplyContext;
use crate::groups::dead::sweep;
use crate::groups::record::{self, Cursor};
use crate::groups::{demand, partition};

/// Returns the commands that repair all groups.
pub fn commands(read: &dyn Read) -> storage::Result<Vec<TendGroup>> {
    let mut commands = Vec::new();
    for (topic_id, group, options) in options::all(read, None)? {
        if !has_index(read, topic_id, &group)? || lost_topic(read, topic_id, &options)?.is_some() {
            commands.push(TendGroup {
                topic_id,
                group,
                partition: 0,
            });
        }
    }
    Ok(commands)
}

/// Repairs the options of a group, if they need it and the version of apply allows it.
pub fn repair(
    batch: &mut Batch,
    at: ApplyContext,
    topic: TopicId,
    group: &str,
) -> storage::Result<()> {
    if Feature::RepairedOptions.is_in(at.apply_version)
        && let Some(mut options) = indexed_options(batch, topic, group)?
        && let Some(lost) = lost_topic(batch, topic, &options)?
    {
        options.dead_letter = None;
        let stored = [&at.version.to_bytes()[..], &options.encode_to_vec()].concat();
        batch.put(keys::queues::options(topic, group), stored);
        // Nobody can read the dead letters that the group has sent there.
        for prefix in [
            keys::topics::messages_prefix(lost),
            keys::topics::tails_prefix(lost),
            keys::meta::last_owned_prefix(lost),
        ] {
            batch.delete_range(KeyRange::prefix(&prefix));
        }
        let marks = keys::topics::topic_prefix(Kind::DeadLetter, lost);
        sweep::remove_letters(batch, at, KeyRange::prefix(&marks))?;
    }
    Ok(())
}

/// Returns the options of a group whose index a command is about to open. Removes options without
/// an index, and returns none then.
pub fn indexed_options(
    batch: &mut Batch,
    topic: TopicId,
    group: &str,
) -> storage::Result<Option<GroupOptions>> {
    let options = options::options(batch, topic, group)?;
    match options.is_some() && remove_unindexed(batch, topic, group)? {
        true => Ok(None),
        false => Ok(options),
    }
}

/// Removes the options of a group that has some, unless it has an index. Returns true if it did.
pub fn remove_unindexed(batch: &mut Batch, topic: TopicId, group: &str) -> storage::Result<bool> {
    if has_index(batch, topic, group)? {
        return Ok(false);
    }
    batch.delete(keys::queues::options(topic, group));
    // RESET and CLEAR TOPIC have taken the group for a queue, and have left its segments behind.
    for (number, view) in demand::positions(batch, topic, 0, group, None)?.unwrap_or_default() {
        if view.cursor.open == 0 {
            batch.delete_range(partition::all(Kind::Segment, topic, group, number));
        }
    }
    Ok(true)
}

/// A group has an index in all partitions, or in none.
pub fn has_index(read: &dyn Read, topic: TopicId, group: &str) -> storage::Result<bool> {
    let cursor: Option<Cursor> = record::load(read, &keys::topics::cursor(topic, group, 0))?;
    Ok(cursor.is_some_and(|cursor| cursor.queue.is_some()))
}

/// Returns the dead-letter topic of a group of `topic`, if it was dropped while `topic` was not.
fn lost_topic(
    read: &dyn Read,
    topic: TopicId,
    options: &GroupOptions,
) -> storage::Result<Option<TopicId>> {
    let Some(dead) = options.dead_letter.map(|dead| dead.topic_id) else {
        return Ok(None);
    };
    let exists = |id| read.get(&keys::catalog::topic(id)).map(|of| of.is_some());
    Ok((!exists(dead)? && exists(topic)?).then_some(dead))
}
