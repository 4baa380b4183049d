//! Keys of messages, partitions, consumer groups and idempotency keys.

use types::ids::{LeaseTimeMs, Offset, PartitionId, TopicId, WallTimeUs};

use super::Kind;
use super::encoding::{MalformedKey, put_bytes, take_name, take_u32, take_u64};
use crate::Key;

/// The key of a message.
pub fn message(topic: TopicId, partition: PartitionId, offset: Offset) -> Key {
    let mut key = partition_prefix(topic, partition);
    key.extend_from_slice(&offset.to_be_bytes());
    key
}

/// The prefix of the keys of all messages of a topic.
pub fn messages_prefix(topic: TopicId) -> Key {
    let mut key = Kind::Message.prefix();
    key.extend_from_slice(&topic.to_be_bytes());
    key
}

/// The prefix of the keys of all messages of a partition.
pub fn partition_prefix(topic: TopicId, partition: PartitionId) -> Key {
    let mut key = messages_prefix(topic);
    key.extend_from_slice(&partition.to_be_bytes());
    key
}

/// The key of a partition's first and next offset.
pub fn tail(topic: TopicId, partition: PartitionId) -> Key {
    let mut key = tails_prefix(topic);
    key.extend_from_slice(&partition.to_be_bytes());
    key
}

/// The prefix of all [`tail`] keys of a topic.
pub fn tails_prefix(topic: TopicId) -> Key {
    let mut key = Kind::Tail.prefix();
    key.extend_from_slice(&topic.to_be_bytes());
    key
}

/// The prefix of all keys of one `kind` that belong to the groups of a topic.
pub fn topic_prefix(kind: Kind, topic: TopicId) -> Key {
    let mut key = kind.prefix();
    key.extend_from_slice(&topic.to_be_bytes());
    key
}

/// The prefixes of all keys that have to be deleted when a topic is dropped, except its record and
/// its name.
pub fn all_prefixes(topic: TopicId) -> [Key; 8] {
    [
        messages_prefix(topic),
        tails_prefix(topic),
        topic_prefix(Kind::Group, topic),
        topic_prefix(Kind::Cursor, topic),
        topic_prefix(Kind::Segment, topic),
        topic_prefix(Kind::Lease, topic),
        topic_prefix(Kind::Deadline, topic),
        topic_prefix(Kind::LeaseEnd, topic),
    ]
}

/// The prefix of all keys of one `kind` that belong to a group.
pub fn group_prefix(kind: Kind, topic: TopicId, group: &str) -> Key {
    let mut key = topic_prefix(kind, topic);
    put_bytes(&mut key, group.as_bytes());
    key
}

/// The prefixes of all keys that have to be deleted when a group is dropped.
pub fn group_prefixes(topic: TopicId, group: &str) -> [Key; 6] {
    [
        Kind::Group,
        Kind::Cursor,
        Kind::Segment,
        Kind::Lease,
        Kind::Deadline,
        Kind::LeaseEnd,
    ]
    .map(|kind| group_prefix(kind, topic, group))
}

/// The prefix of all keys of one `kind` that belong to a group in one partition.
pub fn group_partition_prefix(
    kind: Kind,
    topic: TopicId,
    group: &str,
    partition: PartitionId,
) -> Key {
    let mut key = group_prefix(kind, topic, group);
    key.extend_from_slice(&partition.to_be_bytes());
    key
}

/// The key of a consumer group.
pub fn group(topic: TopicId, group: &str) -> Key {
    group_prefix(Kind::Group, topic, group)
}

/// Splits a [`group`] key into the topic and the group.
pub fn split_group(key: &[u8]) -> Result<(TopicId, String), MalformedKey> {
    let mut rest = key
        .strip_prefix(Kind::Group.prefix().as_slice())
        .ok_or(MalformedKey)?;
    Ok((take_u32(&mut rest)?, take_name(&mut rest)?))
}

/// The key of a group's position in a partition.
pub fn cursor(topic: TopicId, group: &str, partition: PartitionId) -> Key {
    group_partition_prefix(Kind::Cursor, topic, group, partition)
}

/// Splits a [`cursor`] key into the topic, the group and the partition.
pub fn split_cursor(key: &[u8]) -> Result<(TopicId, String, PartitionId), MalformedKey> {
    let mut rest = key
        .strip_prefix(Kind::Cursor.prefix().as_slice())
        .ok_or(MalformedKey)?;
    Ok((
        take_u32(&mut rest)?,
        take_name(&mut rest)?,
        take_u32(&mut rest)?,
    ))
}

/// The key of a group's segment in a partition. `start` is the first offset of the segment.
pub fn segment(topic: TopicId, group: &str, partition: PartitionId, start: Offset) -> Key {
    let mut key = group_partition_prefix(Kind::Segment, topic, group, partition);
    key.extend_from_slice(&start.to_be_bytes());
    key
}

/// Returns the first offset in a [`segment`] key.
pub fn split_segment(key: &[u8]) -> Result<Offset, MalformedKey> {
    let mut rest = key
        .len()
        .checked_sub(8)
        .map(|at| &key[at..])
        .ok_or(MalformedKey)?;
    take_u64(&mut rest)
}

/// The key of a lease.
pub fn lease(topic: TopicId, group: &str, lease_id: &str) -> Key {
    let mut key = group_prefix(Kind::Lease, topic, group);
    put_bytes(&mut key, lease_id.as_bytes());
    key
}

/// The key that marks the time from which a segment can be claimed.
pub fn deadline(
    topic: TopicId,
    group: &str,
    partition: PartitionId,
    at: LeaseTimeMs,
    start: Offset,
) -> Key {
    let mut key = group_partition_prefix(Kind::Deadline, topic, group, partition);
    key.extend_from_slice(&at.to_be_bytes());
    key.extend_from_slice(&start.to_be_bytes());
    key
}

/// Returns the time and the first offset of the segment in a [`deadline`] key.
pub fn split_deadline(key: &[u8]) -> Result<(LeaseTimeMs, Offset), MalformedKey> {
    let mut rest = key
        .len()
        .checked_sub(16)
        .map(|at| &key[at..])
        .ok_or(MalformedKey)?;
    Ok((take_u64(&mut rest)?, take_u64(&mut rest)?))
}

/// The key that marks the time at which the record of a fully acknowledged lease is removed.
pub fn lease_end(topic: TopicId, group: &str, at: LeaseTimeMs, lease_id: &str) -> Key {
    let mut key = group_prefix(Kind::LeaseEnd, topic, group);
    key.extend_from_slice(&at.to_be_bytes());
    put_bytes(&mut key, lease_id.as_bytes());
    key
}

/// Returns the time and the lease id in a [`lease_end`] key of this group.
pub fn split_lease_end(
    topic: TopicId,
    group: &str,
    key: &[u8],
) -> Result<(LeaseTimeMs, String), MalformedKey> {
    let prefix = group_prefix(Kind::LeaseEnd, topic, group);
    let mut rest = key.strip_prefix(prefix.as_slice()).ok_or(MalformedKey)?;
    Ok((take_u64(&mut rest)?, take_name(&mut rest)?))
}

/// A topic or one of its groups. A topic sorts before its groups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicScope {
    /// The topic.
    pub topic: TopicId,
    /// The group. None for the whole topic.
    pub group: Option<String>,
}

/// Returns the waiting consumers that have to be woken after a change of this key, or of a range
/// that starts with it. If a topic got a message, was changed or was dropped, these are all of its
/// consumers. If messages may be delivered again to a consumer group, these are the consumers of
/// the group. Returns none for all other keys.
pub fn affected_consumers(key: &[u8]) -> Option<TopicScope> {
    let kind = Kind::of(key)?;
    let mut rest = key.strip_prefix(kind.prefix().as_slice())?;
    let has_group = match kind {
        Kind::Topic | Kind::Tail => false,
        Kind::Cursor | Kind::Deadline | Kind::Queue => true,
        _ => return None,
    };
    let topic = take_u32(&mut rest).ok()?;
    // A range over all groups of a topic starts with a key that names no group.
    let group = has_group.then(|| take_name(&mut rest).ok()).flatten();
    Some(TopicScope { topic, group })
}

/// The key of the stored response to the request with an idempotency key.
pub fn idempotency(actor: &str, key: &str, ordinal: u32) -> Key {
    let mut bytes = Kind::Idempotency.prefix();
    put_scope(&mut bytes, actor, key, ordinal);
    bytes
}

/// The key in the index of idempotency keys by age. Times before 1970 count as 1970.
pub fn idempotency_age(at: WallTimeUs, actor: &str, key: &str, ordinal: u32) -> Key {
    let mut bytes = Kind::IdempotencyAge.prefix();
    bytes.extend_from_slice(&at.max(0).to_be_bytes());
    put_scope(&mut bytes, actor, key, ordinal);
    bytes
}

/// Returns the time in an [`idempotency_age`] key, and the matching [`idempotency`] key.
pub fn split_idempotency_age(key: &[u8]) -> Result<(WallTimeUs, Key), MalformedKey> {
    let rest = key
        .strip_prefix(Kind::IdempotencyAge.prefix().as_slice())
        .ok_or(MalformedKey)?;
    let (at, scope) = rest.split_first_chunk::<8>().ok_or(MalformedKey)?;
    let mut answer = Kind::Idempotency.prefix();
    answer.extend_from_slice(scope);
    Ok((i64::from_be_bytes(*at), answer))
}

fn put_scope(bytes: &mut Key, actor: &str, key: &str, ordinal: u32) {
    put_bytes(bytes, actor.as_bytes());
    put_bytes(bytes, key.as_bytes());
    bytes.extend_from_slice(&ordinal.to_be_bytes());
}
