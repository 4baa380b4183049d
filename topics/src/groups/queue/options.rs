//! Reads the options of groups. The planner writes them, like other definitions.

use std::ops::ControlFlow;

use storage::keys::{self, Kind};
use storage::{Direction, KeyRange, Read};
use types::ids::{TopicId, Version};
use types::queue::GroupOptions;

use crate::groups::record;

/// Returns the options of a group, or none if it has none or does not exist.
pub fn options(
    read: &dyn Read,
    topic: TopicId,
    group: &str,
) -> storage::Result<Option<GroupOptions>> {
    let key = keys::queues::options(topic, group);
    let stored = read.lookup(&key)?;
    stored.map(|stored| decode(&key, &stored)).transpose()
}

/// Returns the groups with options of one topic, or of all.
pub fn all(
    read: &dyn Read,
    topic: Option<TopicId>,
) -> storage::Result<Vec<(TopicId, String, GroupOptions)>> {
    let prefix = topic.map_or_else(
        || Kind::Queue.prefix(),
        |topic| keys::topics::topic_prefix(Kind::Queue, topic),
    );
    let (mut all, mut damage) = (Vec::new(), None);
    let queue = |key: &[u8], stored: &[u8]| {
        let (topic, group) =
            keys::queues::split_options(key).map_err(|e| record::corrupt(key, &e.to_string()))?;
        Ok((topic, group, decode(key, stored)?))
    };
    read.visit(
        &KeyRange::prefix(&prefix),
        Direction::Forward,
        &mut |key, stored| {
            match queue(key, stored) {
                Ok(queue) => all.push(queue),
                Err(error) => damage = Some(error),
            }
            ControlFlow::Continue(())
        },
    )?;
    damage.map_or(Ok(all), Err)
}

fn decode(key: &[u8], stored: &[u8]) -> storage::Result<GroupOptions> {
    let (_, options) =
        Version::split(stored).ok_or_else(|| record::corrupt(key, "the value has no version"))?;
    record::decode(key, options)
}
