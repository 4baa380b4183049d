//! Keys of the child jobs that have no outcome yet.
//!
//! ```text
//! job    := topic id, group, partition (u32), offset (u64)
//! link   := 1 job
//! family := 2 topic id, group, partition (u32), chain (u64), offset (u64) of the root
//! member := family job
//! review := 3 topic id, group, partition (u32)
//! ```

use types::ids::{Offset, PartitionId, TopicId};

use super::Kind;
use super::encoding::put_bytes;
use super::queues::numbered;

/// The first field of a [`link`].
pub const LINK: u8 = 1;
/// The first field of a [`family`] and its members.
pub const FAMILY: u8 = 2;
/// The first field of a [`review`].
pub const REVIEW: u8 = 3;

type Place<'a> = (TopicId, &'a str, PartitionId);

/// The prefix of the keys with this first field.
pub fn prefix(part: u8) -> Vec<u8> {
    [Kind::Child.prefix(), vec![part]].concat()
}

/// The key of the record that leads from a child to its parent.
pub fn link(place: Place<'_>, offset: Offset) -> Vec<u8> {
    numbered(&with_place(prefix(LINK), place), offset)
}

/// The key that counts the descendants of a job that is no child itself.
pub fn family(place: Place<'_>, chain: u64, offset: Offset) -> Vec<u8> {
    let families = numbered(&with_place(prefix(FAMILY), place), chain);
    numbered(&families, offset)
}

/// The key that lists a child in its [`family`].
pub fn member(family: &[u8], place: Place<'_>, offset: Offset) -> Vec<u8> {
    numbered(&with_place(family.to_vec(), place), offset)
}

/// The key that marks a group's partition which may have lost children.
pub fn review(place: Place<'_>) -> Vec<u8> {
    with_place(prefix(REVIEW), place)
}

fn with_place(mut key: Vec<u8>, (topic, group, partition): Place<'_>) -> Vec<u8> {
    key.extend_from_slice(&topic.to_be_bytes());
    put_bytes(&mut key, group.as_bytes());
    key.extend_from_slice(&partition.to_be_bytes());
    key
}
