//! Removes old messages. This raises the floor of a partition, which is its first existing offset,
//! and deletes all messages below it in one range.
//!
//! The leader finds the messages that are [`due`], and proposes to remove them. Apply checks that
//! neither the floor nor their size has changed meanwhile. A queue keeps copies of its
//! unfinished messages (`groups/queue/copies.rs`). The position of another group moves up at its
//! next claim, and the group counts the messages that it has missed (`groups/missed.rs`).

use storage::keys;
use storage::{Batch, Direction, Error, KeyRange, Read};
use types::Feature;
use types::command::{ClearTopic, PartitionSize, Retain};
use types::ids::{Offset, PartitionId, TopicId, WallTimeUs};

use crate::groups::queue::{copies, removal};
use crate::groups::steps::stored::clear as clear_steps;
use crate::limits::{COPY_COST, COPY_COST_BYTES};
use crate::{ApplyContext, Tail, chain, message, owners};

/// The retention limits of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// Messages from before this time are removed, in µs since 1970.
    pub oldest: Option<WallTimeUs>,
    /// Maximum size of all messages and copies in stored bytes. The oldest messages are removed
    /// until the rest fits, and then the oldest copies.
    pub max_bytes: Option<u64>,
    /// True while apply makes no copies, because some members lack its version 15.
    pub lacks_copies: bool,
}

/// Returns the command that removes the messages beyond the limits. None if there are none.
/// Subtracts the number of scanned messages from `scan_left`, and stops when it is 0. The next call
/// finds the rest.
pub fn due(
    read: &dyn Read,
    topic: TopicId,
    partition: PartitionId,
    limits: RetentionLimits,
    scan_left: &mut usize,
) -> storage::Result<Option<Retain>> {
    let tail = Tail::load(read, topic, partition)?;
    let range = KeyRange::new(
        keys::topics::message(topic, partition, tail.earliest),
        keys::topics::message(topic, partition, tail.next),
    );
    let mut cut = Retain {
        topic_id: topic,
        partition,
        earliest: tail.earliest,
        from: tail.earliest,
        bytes: 0,
        seen: Some(PartitionSize {
            end: tail.next,
            bytes: tail.bytes,
        }),
        copies_max_bytes: None,
    };
    let queues = match limits.lacks_copies {
        true => Vec::new(),
        false => copies::cursors(read, (topic, partition))?,
    };
    let max_bytes = limits.max_bytes.unwrap_or(u64::MAX);
    let copy_bytes: u64 = queues.iter().map(|(_, cursor)| cursor.copy_bytes).sum();
    // The size of the partition with its copies, and the copies that its messages would need.
    let (mut total, mut needed) = (tail.bytes + copy_bytes, copies::needed(&queues, tail));
    let mut is_complete = true;
    let messages = (!tail.is_empty()).then(|| read.scan(&range, Direction::Forward));
    for (offset, pair) in (tail.earliest..).zip(messages.into_iter().flatten()) {
        if *scan_left == 0 {
            is_complete = false;
            break;
        }
        *scan_left -= 1;
        let (key, stored) = pair?;
        if key != keys::topics::message(topic, partition, offset) {
            let what = format!("offset {offset} is missing at {key:02x?}");
            return Err(Error::Corrupt { what });
        }
        // Message times do not decrease within a partition, so all later messages are younger.
        let is_due = match limits.oldest {
            _ if tail.bytes.saturating_sub(cut.bytes) > max_bytes => true,
            Some(oldest) => message::decode(&key, &stored)?.wall_time < oldest,
            None => false,
        };
        if !is_due && total <= max_bytes {
            break;
        }
        let unfinished = copies::count_unfinished(read, (topic, partition), &queues, offset)?;
        let copies = unfinished * u64::from(!message::is_erased(&stored));
        // Finished messages give way to copies, even if unfinished ones come before them.
        if !is_due && copies > 0 && needed >= tail.next - offset {
            break;
        }
        let (bytes, blocks) = (stored.len() as u64, 1 + stored.len() / COPY_COST_BYTES);
        *scan_left = scan_left.saturating_sub(queues.len() * blocks * COPY_COST);
        (cut.earliest, cut.bytes) = (offset + 1, cut.bytes + bytes);
        total = (total + copies * bytes).saturating_sub(bytes);
        needed = needed.saturating_sub(unfinished);
    }
    let left = tail.bytes.saturating_sub(cut.bytes);
    // The next round may remove further messages.
    let room = max_bytes.saturating_sub(if is_complete { left } else { 0 });
    cut.copies_max_bytes = (total.saturating_sub(left) > room).then_some(room);
    Ok((cut.earliest > cut.from || cut.copies_max_bytes.is_some()).then_some(cut))
}

/// Removes all messages of a topic. New messages continue with the next offsets.
pub fn clear(batch: &mut Batch, at: ApplyContext, command: &ClearTopic) -> storage::Result<()> {
    for partition in 0..command.partitions {
        let tail = Tail::load(batch, command.topic_id, partition)?;
        let place = (command.topic_id, partition);
        raise_floor(batch, at, place, tail, (tail.next, 0))?;
        removal::clear(batch, at, command.topic_id, partition)?;
        owners::forget_below(batch, place, tail.next)?;
    }
    clear_steps(batch, at, command.topic_id)
}

/// Removes the messages of a partition below an offset. Does nothing if the floor has changed since
/// the leader proposed this. The floor never falls, and never rises above the end of the partition.
pub fn retain(batch: &mut Batch, at: ApplyContext, command: &Retain) -> storage::Result<()> {
    let Retain {
        topic_id,
        partition,
        earliest,
        from,
        bytes,
        seen,
        copies_max_bytes,
    } = *command;
    let tail = Tail::load(batch, topic_id, partition)?;
    if let Some(seen) = seen.filter(|_| Feature::SeenSizes.is_in(at.apply_version)) {
        let key = |offset| keys::topics::message(topic_id, partition, offset);
        let mut expected = seen.bytes;
        for pair in batch.scan(
            &KeyRange::new(key(seen.end), key(tail.next)),
            Direction::Forward,
        ) {
            expected = expected.saturating_add(pair?.1.len() as u64);
        }
        if expected != tail.bytes {
            return Ok(());
        }
    }
    if tail.earliest != from {
        return Ok(());
    }
    let (place, left) = ((topic_id, partition), tail.bytes.saturating_sub(bytes));
    let keeps_copies = Feature::JobCopies.is_in(at.apply_version);
    if keeps_copies {
        let room = copies_max_bytes.unwrap_or(u64::MAX);
        copies::keep_unfinished(batch, at, place, (earliest, room))?;
    }
    raise_floor(batch, at, place, tail, (earliest, left))?;
    if let Some(max_bytes) = copies_max_bytes.filter(|_| keeps_copies) {
        copies::limit(batch, at, place, max_bytes)?;
    }
    // A copy may be the message of a user.
    if (copies::cursors(batch, place)?.iter()).all(|(_, cursor)| cursor.copies == 0) {
        owners::forget_below(batch, place, earliest.clamp(tail.earliest, tail.next))?;
    }
    Ok(())
}

/// Sets the floor to `earliest` and removes all messages below it. `bytes` is the size of the
/// remaining ones.
fn raise_floor(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, partition): (TopicId, PartitionId),
    tail: Tail,
    (earliest, bytes): (Offset, u64),
) -> storage::Result<()> {
    let floor = earliest.min(tail.next);
    if floor <= tail.earliest {
        return Ok(());
    }
    // Read the chain value before the message is removed.
    let floor_chain = chain::at(batch, topic, partition, tail, floor - 1)?;
    batch.delete_range(KeyRange::new(
        keys::topics::message(topic, partition, tail.earliest),
        keys::topics::message(topic, partition, floor),
    ));
    removal::forget_dead_letters(batch, at, (topic, partition), tail.earliest..floor)?;
    let tail = Tail {
        earliest: floor,
        bytes: if floor == tail.next { 0 } else { bytes },
        floor_chain,
        ..tail
    };
    tail.store(batch, topic, partition);
    Ok(())
}
