//! Keys of consumer groups with options, and of their dead letters.
//!
//! A key of the kind QueueIndex ends with a [`Part`] and a number (u64). That of a delay ends with
//! its part, a lease time (u64) and an offset (u64).

use types::ids::{LeaseTimeMs, Offset, PartitionId, TopicId};

use super::Kind;
use super::encoding::{MalformedKey, take_name, take_u32, take_u64};
use super::topics::{group_partition_prefix, group_prefix, topic_prefix};
use crate::Key;

/// The records in the index of a group's partition. The numbers must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Part {
    /// A message that is not done, by its offset.
    Item = 0,
    /// The messages of a user and key, by the hash of both.
    Chain = 1,
    /// The ready messages that take one turn together, by a hash.
    Lane = 2,
    /// The end of a message's delay.
    Delay = 3,
    /// The lanes of one user, by the hash of the name.
    Share = 4,
    /// The number of one user's leased messages, by the same hash. See [`loads_prefix`].
    Load = 5,
    /// The round of a user's or a tenant's next turn. See [`rounds_prefix`].
    Round = 6,
}

/// The key of a group's options.
pub fn options(topic: TopicId, group: &str) -> Key {
    group_prefix(Kind::Queue, topic, group)
}

/// Splits an [`options`] key into the topic and the group.
pub fn split_options(key: &[u8]) -> Result<(TopicId, String), MalformedKey> {
    let mut rest = key
        .strip_prefix(Kind::Queue.prefix().as_slice())
        .ok_or(MalformedKey)?;
    Ok((take_u32(&mut rest)?, take_name(&mut rest)?))
}

/// The prefix of the keys of one part of an index.
pub fn part_prefix(topic: TopicId, group: &str, partition: PartitionId, part: Part) -> Key {
    let mut key = group_partition_prefix(Kind::QueueIndex, topic, group, partition);
    key.push(part as u8);
    key
}

/// The prefix of a group's loads. They count over all partitions, so their keys name none of them.
pub fn loads_prefix(topic: TopicId, group: &str) -> Key {
    part_prefix(topic, group, PartitionId::MAX, Part::Load)
}

/// The prefix of the rounds of a group's users or tenants, which hold for all partitions.
pub fn rounds_prefix(topic: TopicId, group: &str) -> Key {
    part_prefix(topic, group, PartitionId::MAX, Part::Round)
}

/// The key with this number after a prefix, such as a [`part_prefix`].
pub fn numbered(prefix: &[u8], number: u64) -> Key {
    Key::from(prefix).with(&number.to_be_bytes())
}

/// The key that marks the end of a message's delay. [`super::topics::split_deadline`] splits it.
pub fn delay(
    topic: TopicId,
    group: &str,
    partition: PartitionId,
    at: LeaseTimeMs,
    offset: Offset,
) -> Key {
    let prefix = part_prefix(topic, group, partition, Part::Delay);
    numbered(&numbered(&prefix, at), offset)
}

/// The key of a group's copy of a message that its topic may no longer have.
pub fn job_copy(topic: TopicId, group: &str, partition: PartitionId, offset: Offset) -> Key {
    let prefix = group_partition_prefix(Kind::JobCopy, topic, group, partition);
    numbered(&prefix, offset)
}

/// The key that marks a message of a dead-letter topic as not yet returned.
pub fn dead_letter(topic: TopicId, partition: PartitionId, offset: Offset) -> Key {
    let mut key = topic_prefix(Kind::DeadLetter, topic);
    key.extend_from_slice(&partition.to_be_bytes());
    numbered(&key, offset)
}

/// The records that follow the `types::queue::DeadLetterMark` under a [`dead_letter`] key, and are
/// removed with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beside {
    /// The size of the outcomes of the letter's children.
    Size = 1,
    /// An outcome that has changed since the letter was sent. The name of the child follows.
    Outcome = 2,
    /// The place of the dead letter of its parent.
    Parent = 3,
    /// Says that an open transaction returns the letter. Only that transaction's state has it.
    Taken = 4,
}

/// The key or the prefix of such a record.
pub fn beside(mark: &[u8], part: Beside) -> Key {
    Key::from(mark).with(&[part as u8])
}

/// Splits a key of that kind into its [`dead_letter`] key and the rest, which is empty for a mark.
pub fn split_mark(key: &[u8]) -> (&[u8], &[u8]) {
    key.split_at(key.len().min(dead_letter(0, 0, 0).len()))
}

/// Returns the partition and the offset in a [`dead_letter`] key.
pub fn split_dead_letter(key: &[u8]) -> Result<(PartitionId, Offset), MalformedKey> {
    let mut rest = key
        .strip_prefix(Kind::DeadLetter.prefix().as_slice())
        .ok_or(MalformedKey)?;
    take_u32(&mut rest)?;
    Ok((take_u32(&mut rest)?, take_u64(&mut rest)?))
}

/// The kinds of keys that only groups with options have.
const OF_GROUPS: [Kind; 3] = [Kind::Queue, Kind::QueueIndex, Kind::JobCopy];

/// The prefixes of a group's keys in this file.
pub fn group_prefixes(topic: TopicId, group: &str) -> [Key; 3] {
    OF_GROUPS.map(|kind| group_prefix(kind, topic, group))
}

/// The prefixes of a topic's keys in this file.
pub fn topic_prefixes(topic: TopicId) -> impl Iterator<Item = Key> {
    let kinds = OF_GROUPS.into_iter().chain([Kind::DeadLetter]);
    kinds.map(move |kind| topic_prefix(kind, topic))
}
