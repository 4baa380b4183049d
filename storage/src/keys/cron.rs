//! Keys of the schedules of CREATE SCHEDULE.
//!
//! | kind | fields | value after the version | written by |
//! |---|---|---|---|
//! | Cron | topic id, name | `types::cron::Schedule` as JSON | statements |
//! | CronTime | 0, topic id, name | the next time (i64) | statements and the leader |
//! | CronTime | 1, topic id, name | all times up to this one (i64) are done | the leader |

use types::ids::TopicId;

use super::Kind;
use super::encoding::{MalformedKey, put_bytes, take_name, take_u32};
use super::topics::topic_prefix;
use crate::Key;

const NEXT: u8 = 0;
const LAST: u8 = 1;

/// The key of a schedule's definition.
pub fn definition(topic: TopicId, name: &str) -> Key {
    named(definitions(topic), name)
}

/// The prefix of all [`definition`] keys of a topic.
pub fn definitions(topic: TopicId) -> Key {
    topic_prefix(Kind::Cron, topic)
}

/// The key of a schedule's next time.
pub fn next(topic: TopicId, name: &str) -> Key {
    named(times(NEXT, topic), name)
}

/// The prefix of the [`next`] keys of all topics.
pub fn next_prefix() -> Key {
    Kind::CronTime.prefix().with(&[NEXT])
}

/// The key of the time up to which a schedule is done. It exists after the first message.
pub fn last(topic: TopicId, name: &str) -> Key {
    named(times(LAST, topic), name)
}

/// The prefixes of all keys that the schedules of a topic have.
pub fn topic_prefixes(topic: TopicId) -> [Key; 3] {
    [definitions(topic), times(NEXT, topic), times(LAST, topic)]
}

/// Returns the topic and the name in a [`next`] or [`last`] key.
pub fn split_time(key: &[u8]) -> Result<(TopicId, String), MalformedKey> {
    let fields = key.strip_prefix(Kind::CronTime.prefix().as_slice());
    let Some((&(NEXT | LAST), mut rest)) = fields.and_then(<[u8]>::split_first) else {
        return Err(MalformedKey);
    };
    Ok((take_u32(&mut rest)?, take_name(&mut rest)?))
}

fn times(part: u8, topic: TopicId) -> Key {
    let mut key = Kind::CronTime.prefix();
    key.push(part);
    key.extend_from_slice(&topic.to_be_bytes());
    key
}

fn named(mut key: Key, name: &str) -> Key {
    put_bytes(&mut key, name.as_bytes());
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_time_decodes_to_its_schedule() {
        for key in [next(4, "s"), last(4, "s")] {
            assert_eq!(split_time(&key).ok(), Some((4, "s".to_owned())));
        }
        assert!(split_time(&definition(4, "s")).is_err());
    }
}
