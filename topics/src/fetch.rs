//! Reads the messages of a partition, and finds offsets by time. The floor of a partition is the
//! first offset that still exists.

use std::ops::ControlFlow;
use std::ops::Range;

use storage::Key;
use storage::keys;
use storage::{Direction, Error, KeyRange, Read};
use types::ids::{Offset, PartitionId, TopicId, WallTimeUs};
use types::outcome::Grant;

use crate::message::{self, Message};
pub use crate::tail::Tail;

/// A stored message with its offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetched {
    /// The message's offset.
    pub offset: Offset,
    /// Number of deliveries to the group, including this one; 0 without a group.
    pub deliveries: u32,
    key: Key,
    stored: Vec<u8>,
}

impl Fetched {
    /// Decodes the message.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the bytes are damaged.
    pub fn message(&self) -> storage::Result<Message<'_>> {
        message::decode(&self.key, &self.stored)
    }

    /// Returns true if DROP USER … PURGE has erased the message. No reader may return it then.
    pub fn is_erased(&self) -> bool {
        message::is_erased(&self.stored)
    }

    /// The stored bytes, which are the same on every node.
    pub fn raw(&self) -> &[u8] {
        &self.stored
    }
}

/// Returns the first and the next offset of a partition. Both are 0 if it never had a message.
pub fn tail(read: &dyn Read, topic: TopicId, partition: PartitionId) -> storage::Result<Tail> {
    Tail::load(read, topic, partition)
}

/// Checks that a reader can start at `from`: the offset must not be below the floor or beyond the
/// end of the partition. A reader that starts at the end waits for the next message.
pub fn check_start(tail: Tail, from: Offset) -> types::Result<()> {
    if from < tail.earliest || from > tail.next {
        return Err(types::Error::offset_out_of_range(
            from,
            tail.earliest,
            tail.next,
        ));
    }
    Ok(())
}

/// Reads messages in offset order, starting at `from`. Returns at most `limit` messages with at
/// most `max_bytes` stored bytes, but always the first one. If `from` is below the floor, it starts
/// at the floor; callers that do not want that use [`check_start`] before. The result includes
/// the erased messages, so that the caller can move past them.
pub fn fetch(
    read: &dyn Read,
    topic: TopicId,
    partition: PartitionId,
    from: Offset,
    limit: u32,
    max_bytes: usize,
) -> storage::Result<Vec<Fetched>> {
    let tail = Tail::load(read, topic, partition)?;
    let mut out = Vec::new();
    let range = from.max(tail.earliest)..tail.next;
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    read_range(
        read,
        topic,
        partition,
        range,
        0,
        &mut Remaining {
            limit,
            bytes: max_bytes,
        },
        &mut out,
    )?;
    Ok(out)
}

/// Reads the messages of a grant in offset order. Returns at most `max_bytes` stored bytes, but
/// always the first message. If some messages did not fit, the second value is the offset of the
/// first of them. The caller then has to release the lease's offsets from this one on. Skips
/// messages that retention has removed since the grant, unless the group has a copy,
/// and those that were erased since.
pub fn fetch_granted(
    read: &dyn Read,
    (topic, group): (TopicId, &str),
    grant: &Grant,
    max_bytes: usize,
) -> storage::Result<(Vec<Fetched>, Option<Offset>)> {
    let tail = Tail::load(read, topic, grant.partition)?;
    let mut out = Vec::new();
    let mut remaining = Remaining {
        limit: usize::MAX,
        bytes: max_bytes,
    };
    for granted in &grant.ranges {
        let range = granted.start.max(tail.earliest)..granted.end.min(tail.next);
        let (partition, deliveries) = (grant.partition, granted.deliveries);
        for offset in granted.start..granted.end.min(tail.earliest) {
            let key = keys::queues::job_copy(topic, group, partition, offset);
            let Some(stored) = read.get(&key)? else {
                continue;
            };
            if stored.len() > remaining.bytes && !out.is_empty() {
                return Ok((out, Some(offset)));
            }
            remaining.bytes = remaining.bytes.saturating_sub(stored.len());
            out.push(Fetched {
                offset,
                deliveries,
                key,
                stored,
            });
        }
        let left = read_range(
            read,
            topic,
            partition,
            range,
            deliveries,
            &mut remaining,
            &mut out,
        )?;
        out.retain(|fetched| !fetched.is_erased());
        if left.is_some() {
            return Ok((out, left));
        }
    }
    Ok((out, None))
}

/// Reads one message of a group: that in the topic, or else the group's copy.
pub(crate) fn fetch_one(
    read: &dyn Read,
    (topic, group): (TopicId, &str),
    partition: PartitionId,
    offset: Offset,
) -> storage::Result<Option<Fetched>> {
    let copy = keys::queues::job_copy(topic, group, partition, offset);
    for key in [keys::topics::message(topic, partition, offset), copy] {
        if let Some(stored) = read.get(&key)? {
            return Ok(Some(Fetched {
                offset,
                deliveries: 0,
                key,
                stored,
            }));
        }
    }
    Ok(None)
}

/// The remaining space in a response.
struct Remaining {
    limit: usize,
    bytes: usize,
}

/// Appends the messages of `range` to `out` while they fit. The first message is added even if it
/// is too large. Returns the first offset that did not fit. The partition must contain the whole
/// range.
fn read_range(
    read: &dyn Read,
    topic: TopicId,
    partition: PartitionId,
    range: Range<Offset>,
    deliveries: u32,
    remaining: &mut Remaining,
    out: &mut Vec<Fetched>,
) -> storage::Result<Option<Offset>> {
    if range.is_empty() {
        return Ok(None);
    }
    let keys = KeyRange::new(
        keys::topics::message(topic, partition, range.start),
        keys::topics::message(topic, partition, range.end),
    );
    let has_room = |remaining: &Remaining, out: &[Fetched]| {
        remaining.limit > 0 && (remaining.bytes > 0 || out.is_empty())
    };
    let (mut offset, mut is_full) = (range.start, !has_room(remaining, out));
    if is_full {
        return Ok(Some(offset));
    }
    read.visit(&keys, Direction::Forward, &mut |found, stored| {
        let key = keys::topics::message(topic, partition, offset);
        if key != found {
            return ControlFlow::Break(());
        }
        is_full = stored.len() > remaining.bytes && !out.is_empty();
        if !is_full {
            remaining.limit -= 1;
            remaining.bytes = remaining.bytes.saturating_sub(stored.len());
            out.push(Fetched {
                offset,
                deliveries,
                key,
                stored: stored.to_vec(),
            });
            offset += 1;
            is_full = !has_room(remaining, out);
        }
        match is_full || offset == range.end {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    })?;
    match offset == range.end {
        true => Ok(None),
        false if is_full => Ok(Some(offset)),
        false => Err(missing(&keys, offset)),
    }
}

/// The error for a missing offset. Offsets have no gaps, so the state is damaged.
pub(crate) fn missing(keys: &KeyRange, offset: Offset) -> Error {
    Error::Corrupt {
        what: format!("offset {offset} is missing at {:02x?}", keys.start),
    }
}

/// Returns the offset of the first message with a time at or after `timestamp` (µs since 1970), or
/// the end of the partition if there is none. Uses a binary search, so it reads at most 64
/// messages.
///
/// Message times never decrease, unless the clock of a leader was ahead for some time. The result
/// may then be too early, but no message with a correct time is skipped.
pub fn offset_at(
    read: &dyn Read,
    topic: TopicId,
    partition: PartitionId,
    timestamp: WallTimeUs,
) -> storage::Result<Offset> {
    offset_after(read, topic, partition, |message| {
        message.wall_time < timestamp
    })
}

/// Returns the offset of the first message that is not earlier, or the end of the partition if
/// there is none. All earlier messages must come first, because this is a binary search.
pub fn offset_after(
    read: &dyn Read,
    topic: TopicId,
    partition: PartitionId,
    is_earlier: impl Fn(&Message<'_>) -> bool,
) -> storage::Result<Offset> {
    let Tail {
        earliest: mut low,
        next: mut high,
        ..
    } = Tail::load(read, topic, partition)?;
    while low < high {
        let middle = low + (high - low) / 2;
        let key = keys::topics::message(topic, partition, middle);
        let Some(stored) = read.get(&key)? else {
            return Err(missing(&KeyRange::prefix(&key), middle));
        };
        if is_earlier(&message::decode(&key, &stored)?) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}
