//! Keys by which a job's relatives are found: the children that have no outcome yet, and dead jobs.
//!
//! ```text
//! job    := topic id, group, partition (u32), offset (u64)
//! link   := 1 job
//! family := 2 topic id, group, partition (u32), chain (u64), offset (u64) of the root
//! member := family job
//! review := 3 topic id, group, partition (u32)
//! dead   := 4 topic id, group, partition (u32), chain (u64), hash of the author (u64),
//!           offset (u64) of the root, job
//! sweep  := 5 first key of a range of marks
//! adopt  := 6
//! edge   := 7 topic id, group of a root, topic id, group of a descendant
//! ```

use types::ids::{Offset, PartitionId, TopicId};

use super::Kind;
use super::encoding::put_bytes;
use super::queues::numbered;
use crate::Key;

/// The first field of a [`link`].
pub const LINK: u8 = 1;
/// The first field of a [`family`] and its members.
pub const FAMILY: u8 = 2;
/// The first field of a [`review`].
pub const REVIEW: u8 = 3;
/// The first field of the keys under [`dead_jobs`].
pub const DEAD: u8 = 4;
/// The first field of a range of marks whose dead letters are gone. The value is its end.
pub const SWEEP: u8 = 5;
/// The only field of the record with the first mark that may still have the steps of its job.
pub const ADOPT: u8 = 6;
/// The first field of an [`edge`].
pub const EDGE: u8 = 7;

type Place<'a> = (TopicId, &'a str, PartitionId);

/// The prefix of the keys with this first field.
pub fn prefix(part: u8) -> Key {
    Kind::Child.prefix().with(&[part])
}

/// The key of the record that leads from a child to its parent.
pub fn link(place: Place<'_>, offset: Offset) -> Key {
    numbered(&with_place(prefix(LINK), place), offset)
}

/// The key that counts the descendants of a job that is no child itself.
pub fn family(place: Place<'_>, chain: u64, offset: Offset) -> Key {
    let families = numbered(&with_place(prefix(FAMILY), place), chain);
    numbered(&families, offset)
}

/// The key that lists a child in its [`family`].
pub fn member(family: &[u8], place: Place<'_>, offset: Offset) -> Key {
    numbered(&with_place(family.into(), place), offset)
}

/// The key that marks a group's partition which may have lost children.
pub fn review(place: Place<'_>) -> Key {
    with_place(prefix(REVIEW), place)
}

/// The prefix of the dead jobs of a chain, and of the dead descendants of its jobs.
pub fn dead_jobs(place: Place<'_>, chain: u64) -> Key {
    numbered(&with_place(prefix(DEAD), place), chain)
}

/// The prefix of the [`edge`] keys of a group.
pub fn edges(group: (TopicId, &str)) -> Key {
    with_group(prefix(EDGE), group)
}

/// The key which says that jobs of one group have had descendants in another.
pub fn edge(from: (TopicId, &str), to: (TopicId, &str)) -> Key {
    with_group(edges(from), to)
}

fn with_group(mut key: Key, (topic, group): (TopicId, &str)) -> Key {
    key.extend_from_slice(&topic.to_be_bytes());
    put_bytes(&mut key, group.as_bytes());
    key
}

fn with_place(key: Key, (topic, group, partition): Place<'_>) -> Key {
    let mut key = with_group(key, (topic, group));
    key.extend_from_slice(&partition.to_be_bytes());
    key
}
