//! Keys of the limits on the messages of each user, and of the messages that were counted.

use types::ids::TopicId;

use super::Kind;
use super::encoding::{MalformedKey, put_bytes, take_name, take_u32};
use super::topics::topic_prefix;
use crate::Key;

/// The key of a topic's limit for one user or, with `None`, for all others.
pub fn limit(topic: TopicId, user: Option<&str>) -> Key {
    let mut key = topic_prefix(Kind::MessageLimit, topic);
    if let Some(user) = user {
        put_bytes(&mut key, user.as_bytes());
    }
    key
}

/// The key of a user's recent messages in a topic.
pub fn count(topic: TopicId, user: &str) -> Key {
    let mut key = counts(topic);
    put_bytes(&mut key, user.as_bytes());
    key
}

/// The prefix of all [`count`] keys of a topic. It is also the key of the place at which the search
/// for outdated counts continues.
pub fn counts(topic: TopicId) -> Key {
    topic_prefix(Kind::MessageCount, topic)
}

/// The keys that a user can have for a topic with `Topic::has_user_limits`.
pub fn of_user(topic: TopicId, user: &str) -> [Key; 2] {
    [limit(topic, Some(user)), count(topic, user)]
}

/// Returns the topic and the user in any key of this module.
pub fn split(key: &[u8]) -> Result<(TopicId, Option<String>), MalformedKey> {
    let kind = Kind::of(key).ok_or(MalformedKey)?;
    let mut rest = &key[kind.prefix().len()..];
    let topic = take_u32(&mut rest)?;
    let user = (!rest.is_empty()).then(|| take_name(&mut rest));
    Ok((topic, user.transpose()?))
}
