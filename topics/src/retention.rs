//! Removes old messages. This raises the floor of a partition, which is its first existing offset,
//! and deletes all messages below it in one range.
//!
//! The leader finds the messages that are [`due`], and proposes to remove them. Apply only checks
//! that neither the floor nor their size has changed meanwhile. The positions of groups stay as
//! they are; a position below the floor moves up at the group's next claim, and the group counts
//! the messages that it has missed (`groups/missed.rs`).

use storage::keys;
use storage::{Batch, Direction, Error, KeyRange, Read};
use types::Feature;
use types::command::{ClearTopic, PartitionSize, Retain};
use types::ids::{Offset, PartitionId, TopicId, WallTimeUs};

use crate::groups::queue::removal;
use crate::groups::steps::stored::clear as clear_steps;
use crate::{ApplyContext, Tail, chain, message, owners};

/// The retention limits of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionLimits {
    /// Messages from before this time are removed, in µs since 1970.
    pub oldest: Option<WallTimeUs>,
    /// Maximum size of all messages in stored bytes. The oldest ones are removed until the rest
    /// fits.
    pub max_bytes: Option<u64>,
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
    };
    if tail.is_empty() {
        return Ok(None);
    }
    for pair in read.scan(&range, Direction::Forward) {
        if *scan_left == 0 {
            break;
        }
        *scan_left -= 1;
        let (key, stored) = pair?;
        if key != keys::topics::message(topic, partition, cut.earliest) {
            let what = format!("offset {} is missing at {key:02x?}", cut.earliest);
            return Err(Error::Corrupt { what });
        }
        let too_many = limits
            .max_bytes
            .is_some_and(|most| tail.bytes.saturating_sub(cut.bytes) > most);
        // Message times do not decrease within a partition, so all later messages are younger.
        let too_old = match limits.oldest {
            Some(oldest) if !too_many => message::decode(&key, &stored)?.wall_time < oldest,
            Some(_) | None => false,
        };
        if !too_many && !too_old {
            break;
        }
        cut.earliest += 1;
        cut.bytes += stored.len() as u64;
    }
    Ok((cut.earliest > cut.from).then_some(cut))
}

/// Removes all messages of a topic. New messages continue with the next offsets.
pub fn clear(batch: &mut Batch, at: ApplyContext, command: &ClearTopic) -> storage::Result<()> {
    for partition in 0..command.partitions {
        let tail = Tail::load(batch, command.topic_id, partition)?;
        raise_floor(batch, command.topic_id, partition, tail, tail.next, 0)?;
        removal::clear(batch, at, command.topic_id, partition)?;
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
    if tail.earliest == from {
        let left = tail.bytes.saturating_sub(bytes);
        raise_floor(batch, topic_id, partition, tail, earliest, left)?;
    }
    Ok(())
}

/// Sets the floor to `earliest` and removes all messages below it. `bytes` is the size of the
/// remaining ones.
fn raise_floor(
    batch: &mut Batch,
    topic: TopicId,
    partition: PartitionId,
    tail: Tail,
    earliest: Offset,
    bytes: u64,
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
    removal::forget_dead_letters(batch, topic, partition, tail.earliest..floor)?;
    owners::forget_below(batch, (topic, partition), floor)?;
    let tail = Tail {
        earliest: floor,
        bytes: if floor == tail.next { 0 } else { bytes },
        floor_chain,
        ..tail
    };
    tail.store(batch, topic, partition);
    Ok(())
}
