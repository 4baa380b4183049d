//! Keys of the steps, waits and signals of messages, and of cancelled messages.
//!
//! ```text
//! head   := topic id, group, partition (u32), offset (u64)
//! step   := head 1 name
//! signal := head 2 name number (u64)
//! ```

use types::ids::{Offset, PartitionId, TopicId};

use super::Kind;
use super::encoding::put_bytes;
use super::queues::numbered;
use super::topics::{group_partition_prefix, group_prefix};
use crate::Key;

/// The kinds of keys in this file. Older builds do not know them, so no plan may name them.
pub const KINDS: [Kind; 2] = [Kind::Step, Kind::Cancel];

/// The key of the record that counts a message's steps and signals. It is the prefix of their keys.
pub fn head(topic: TopicId, group: &str, partition: PartitionId, offset: Offset) -> Key {
    let prefix = group_partition_prefix(Kind::Step, topic, group, partition);
    numbered(&prefix, offset)
}

/// The key of a step or wait of the message with this [`head`].
pub fn step(head: &[u8], name: &str) -> Key {
    named(head, 1, name)
}

/// The prefix of the keys of a message's unused signals with this name. [`numbered`] completes it.
pub fn signals(head: &[u8], name: &str) -> Key {
    named(head, 2, name)
}

fn named(head: &[u8], part: u8, name: &str) -> Key {
    let mut key = Key::from(head);
    key.push(part);
    put_bytes(&mut key, name.as_bytes());
    key
}

/// The key that lists a message which is cancelled and still leased.
pub fn cancel(topic: TopicId, group: &str, partition: PartitionId, offset: Offset) -> Key {
    let prefix = group_partition_prefix(Kind::Cancel, topic, group, partition);
    numbered(&prefix, offset)
}

/// The prefix of a group's [`cancel`] keys. A watch of it wakes at each cancel in the group.
pub fn last_cancel(topic: TopicId, group: &str) -> Key {
    group_prefix(Kind::Cancel, topic, group)
}

/// Returns the [`last_cancel`] that a [`cancel`] key starts with.
pub fn last_cancel_of(key: &[u8]) -> &[u8] {
    let place = size_of::<PartitionId>() + size_of::<Offset>();
    &key[..key.len().saturating_sub(place)]
}
