//! Removes groups that are no longer used.
//!
//! A group is removed after [`GROUP_IDLE_MAX_MS`] in which no consumer requested its messages and
//! none of its positions moved. Otherwise the positions of abandoned groups would be kept forever.
//! A group with options is never removed.
//!
//! A consumer that finds no messages changes nothing in the state. So the leader records every
//! [`GROUP_USED_STEP_MS`] that the group is in use, and the consumers of a quiet topic keep their
//! positions.

use storage::keys::{self, Kind};
use storage::{Batch, Direction, KeyRange, Read};
use types::command::{CommandKind, GroupId};
use types::ids::{TopicId, WallTimeUs};

use super::history;
use super::queue::options::options;
use super::record::{self, Cursor, Group};
use super::steps::stored::forget_under;
use crate::ApplyContext;
use crate::limits::{GROUP_IDLE_MAX_MS, GROUP_USED_STEP_MS};

/// Records that consumers use the group, and trims its history. Does nothing if the group does not
/// exist.
pub fn record_use(batch: &mut Batch, at: ApplyContext, command: &GroupId) -> storage::Result<()> {
    let key = keys::topics::group(command.topic_id, &command.group);
    let group: Option<Group> = record::load(batch, &key)?;
    // Several consumers may have caused this command at the same time. Only the first one counts.
    if let Some(group) =
        group.filter(|group| has_passed(group.used_at, GROUP_USED_STEP_MS, at.wall_time))
    {
        let used = Group {
            used_at: at.wall_time,
            ..group
        };
        record::store(batch, key, &used);
        let id = (command.topic_id, command.group.as_str());
        if let Some(options) = options(batch, id.0, id.1)? {
            history::trim(batch, at.wall_time, id, &options)?;
        }
    }
    Ok(())
}

/// Removes the group if it has been unused for [`GROUP_IDLE_MAX_MS`].
pub fn expire(batch: &mut Batch, at: ApplyContext, command: &GroupId) -> storage::Result<()> {
    let GroupId { topic_id, group } = command;
    let key = keys::topics::group(*topic_id, group);
    let Some(record) = record::load::<Group>(batch, &key)? else {
        return Ok(());
    };
    let last_used = last_used(batch, *topic_id, group, &record)?;
    let has_options = options(batch, *topic_id, group)?.is_some();
    if !has_options && has_passed(last_used, GROUP_IDLE_MAX_MS, at.wall_time) {
        for prefix in keys::topics::group_prefixes(*topic_id, group) {
            batch.delete_range(KeyRange::prefix(&prefix));
        }
        forget_under(batch, &key)?;
    }
    Ok(())
}

/// Returns true if [`record_use`] is due at `now` for a consumer of this group.
pub fn is_use_record_due(
    read: &dyn Read,
    topic: TopicId,
    group: &str,
    now: WallTimeUs,
) -> storage::Result<bool> {
    let group: Option<Group> = record::load(read, &keys::topics::group(topic, group))?;
    let recorded_at = group.map(|group| group.created_at.max(group.used_at));
    Ok(recorded_at.is_some_and(|at| has_passed(at, GROUP_USED_STEP_MS, now)))
}

/// Returns the commands that remove groups which have been unused for too long at `now`, for at
/// most `max` groups. Older builds did not record the use of groups. If a group has no recorded
/// use, the command marks it as used now instead, and it is removed only after another
/// [`GROUP_IDLE_MAX_MS`].
pub fn unused(read: &dyn Read, now: WallTimeUs, max: usize) -> storage::Result<Vec<CommandKind>> {
    let all = KeyRange::prefix(&Kind::Group.prefix());
    let mut due = Vec::new();
    for pair in read.scan(&all, Direction::Forward) {
        if due.len() == max {
            break;
        }
        let (key, stored) = pair?;
        let record: Group = record::decode(&key, &stored)?;
        let (topic_id, group) =
            keys::topics::split_group(&key).map_err(|e| record::corrupt(&key, &e.to_string()))?;
        if !has_passed(
            record.created_at.max(record.used_at),
            GROUP_IDLE_MAX_MS,
            now,
        ) {
            continue;
        }
        let last_used = last_used(read, topic_id, &group, &record)?;
        let has_options = options(read, topic_id, &group)?.is_some();
        if has_options || !has_passed(last_used, GROUP_IDLE_MAX_MS, now) {
            continue;
        }
        let id = GroupId { topic_id, group };
        due.push(match record.used_at {
            0 => CommandKind::UseGroup(id),
            _ => CommandKind::ExpireGroup(id),
        });
    }
    Ok(due)
}

/// The time of the last recorded use or of the last change of a position, whichever is later.
fn last_used(
    read: &dyn Read,
    topic: TopicId,
    group: &str,
    record: &Group,
) -> storage::Result<WallTimeUs> {
    let cursors = KeyRange::prefix(&keys::topics::group_prefix(Kind::Cursor, topic, group));
    let mut last = record.created_at.max(record.used_at);
    for pair in read.scan(&cursors, Direction::Forward) {
        let (key, stored) = pair?;
        last = last.max(record::decode::<Cursor>(&key, &stored)?.updated_at);
    }
    Ok(last)
}

fn has_passed(since: WallTimeUs, ms: u64, now: WallTimeUs) -> bool {
    let span_us = i64::try_from(ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
    now.saturating_sub(since) >= span_us
}
