//! Reads, changes and removes the records of a message.

use std::ops::Range;

use prost::Message;
use storage::check::{Fields, under};
use storage::keys::queues::numbered;
use storage::keys::{self, Kind};
use storage::{Batch, Direction, Key, KeyRange, Read, Result};
use types::children::DeadLetterPlace;
use types::ids::{Offset, TopicId};
use types::steps::Step;
use types::{Error, ErrorCode, Feature};

use crate::groups::queue::records::Place;
use crate::groups::record::{self, Cursor};
use crate::groups::segment::Segment;
use crate::limits::{SIGNALS_MAX, SIGNALS_MAX_BYTES, STEPS_MAX, STEPS_MAX_BYTES};
use crate::{ApplyContext, fetch};

/// Size of a message's results from which its records are removed as a range, without reading them.
/// Smaller ones are removed one by one, because each deleted range slows down later reads.
const RANGE_FROM_BYTES: u64 = 256 * 1024;

/// The summary of a message's records.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Head {
    /// The user to whom the message belongs, so that PURGE finds the records even after retention.
    #[prost(string, tag = "1")]
    pub author: String,
    /// The steps and waits.
    #[prost(message, required, tag = "2")]
    pub steps: Tally,
    /// The unused signals.
    #[prost(message, required, tag = "3")]
    pub signals: Tally,
    /// The [`Step::number`] of the next record.
    #[prost(uint64, tag = "4")]
    pub next_number: u64,
    /// Names of the signals that the message waits for. Entries before version 13 of apply have at
    /// most one, and leave it when the wait has ended.
    #[prost(string, repeated, tag = "5")]
    pub awaited: Vec<String>,
    /// True if the message is cancelled, but not in the index. It ends when that reaches it.
    #[prost(bool, tag = "6")]
    pub is_cancelled: bool,
    /// The waits for children at which the message has last stopped.
    #[prost(message, repeated, tag = "7")]
    pub joins: Vec<Join>,
    /// Size of the results and errors of its children, in bytes.
    #[prost(uint64, tag = "8")]
    pub outcome_bytes: u64,
    /// Number of its children whose steps name a dead letter.
    #[prost(uint64, tag = "9")]
    pub dead_children: u64,
    /// Its dead letter from before a reset of version 14 of apply, until that letter is adopted.
    #[prost(message, optional, tag = "10")]
    pub letter: Option<DeadLetterPlace>,
    /// Its dead letter, until that is redriven or the job ends. See `groups/dead/mod.rs`.
    #[prost(message, optional, tag = "11")]
    pub dead: Option<DeadLetterPlace>,
    /// True if it or a child has been dead or lost since its last delivery.
    #[prost(bool, tag = "12")]
    pub repeats_joins: bool,
}

/// A wait for children. With it, an outcome wakes its parent without a read of the other children.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Join {
    /// The [`Step::number`] of each of its children that has no outcome.
    #[prost(uint64, repeated, tag = "1")]
    pub running: Vec<u64>,
}

/// The number and the size of some records.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Tally {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// Size of their results, in bytes.
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

impl Head {
    /// Returns true if the message has no steps, waits or signals.
    pub fn is_empty(&self) -> bool {
        self.steps.count == 0 && self.signals.count == 0
    }

    /// Returns a number that no record has.
    pub fn take_number(&mut self) -> u64 {
        self.next_number += 1;
        self.next_number - 1
    }

    /// Counts a record.
    pub fn count(&mut self, step: &Step) {
        self.next_number = self.next_number.max(step.number + 1);
        let tally = self.tally(step);
        tally.count += 1;
        tally.bytes += counted_bytes(step);
        self.outcome_bytes += outcome_bytes(step);
        self.dead_children += u64::from(dead_child(step).is_some());
    }

    /// Stops counting a record.
    fn uncount(&mut self, step: &Step) {
        let tally = self.tally(step);
        tally.count = tally.count.saturating_sub(1);
        tally.bytes = tally.bytes.saturating_sub(counted_bytes(step));
        self.outcome_bytes = self.outcome_bytes.saturating_sub(outcome_bytes(step));
        self.dead_children = (self.dead_children).saturating_sub(dead_child(step).is_some().into());
    }

    fn tally(&mut self, step: &Step) -> &mut Tally {
        match step.is_unused {
            true => &mut self.signals,
            false => &mut self.steps,
        }
    }
}

fn counted_bytes(step: &Step) -> u64 {
    (step.result.len() + step.children.iter().map(String::len).sum::<usize>()) as u64
}

/// Returns the size of the result or the error of a step's child.
pub fn outcome_bytes(step: &Step) -> u64 {
    step.child.as_ref().map_or(0, |of| of.text.len() as u64)
}

/// Returns the dead letter of a step's child.
pub fn dead_child(step: &Step) -> Option<DeadLetterPlace> {
    step.child.as_ref()?.letter
}

/// The records of a message, open for changes. Nothing is written before [`Stored::finish`].
pub struct Stored {
    pub head: Head,
    /// True if the message had no records. The caller must then note in its group that it has some.
    pub is_new: bool,
    key: Key,
    /// The changed keys, in order. A removed record is none.
    changes: Vec<(Key, Option<Vec<u8>>)>,
}

impl Stored {
    /// Opens the records of a message that its group is not done with.
    pub fn open(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<Stored> {
        let key = head_key(place, offset);
        let head: Option<Head> = record::load(read, &key)?;
        let is_new = head.is_none();
        let mut head = head.unwrap_or_default();
        if is_new
            && let Some(fetched) = fetch::fetch_one(read, (place.0, place.1), place.2, offset)?
        {
            head.author = fetched.message()?.author()?;
        }
        Ok(Stored {
            head,
            is_new,
            key,
            changes: Vec::new(),
        })
    }

    /// Returns the stored step or wait with this name.
    pub fn step(&self, read: &dyn Read, name: &str) -> Result<Option<Step>> {
        record::load(read, &keys::steps::step(&self.key, name))
    }

    /// Returns the oldest unused signal with this name.
    pub fn signal(&self, read: &dyn Read, name: &str) -> Result<Option<Step>> {
        if self.head.signals.count == 0 {
            return Ok(None);
        }
        let first = under(read, &keys::steps::signals(&self.key, name)).next();
        let first = first.transpose()?;
        let decoded = first.map(|(key, stored)| record::decode(&key, &stored));
        decoded.transpose()
    }

    /// Adds a record whose key is free.
    pub fn add(&mut self, step: &Step) {
        self.head.count(step);
        let key = key_of(&self.key, step);
        self.changes.push((key, Some(step.encode_to_vec())));
    }

    /// Removes a stored record.
    pub fn remove(&mut self, step: &Step) {
        self.head.uncount(step);
        self.changes.push((key_of(&self.key, step), None));
    }

    /// Returns `VALUE_TOO_LARGE` if the records exceed a limit after the changes.
    pub fn check_limits(&self) -> types::Result<()> {
        let Head { steps, signals, .. } = self.head;
        for (tally, what, count, bytes) in [
            (steps, "steps and waits", STEPS_MAX, STEPS_MAX_BYTES),
            (signals, "unused signals", SIGNALS_MAX, SIGNALS_MAX_BYTES),
        ] {
            if tally.count > count as u64 || tally.bytes > bytes as u64 {
                let message = format!(
                    "the message would have {} {what} with {} bytes, which exceeds the limit of \
                     {count} with {bytes} bytes",
                    tally.count, tally.bytes
                );
                return Err(Error::new(ErrorCode::ValueTooLarge, message));
            }
        }
        Ok(())
    }

    /// Writes the changes and the head.
    pub fn finish(self, batch: &mut Batch) {
        for (key, change) in self.changes {
            match change {
                Some(stored) => batch.put(key, stored),
                None => batch.delete(key),
            }
        }
        record::store(batch, self.key, &self.head);
    }
}

/// Returns the key of a message's [`Head`].
pub fn head_key((topic, group, partition): Place<'_>, offset: Offset) -> Key {
    keys::steps::head(topic, group, partition, offset)
}

/// Returns the key of a record of the message with this head.
pub fn key_of(head: &[u8], step: &Step) -> Key {
    match step.is_unused {
        true => numbered(&keys::steps::signals(head, &step.name), step.number),
        false => keys::steps::step(head, &step.name),
    }
}

/// Returns all records of a message, in the order of their numbers.
pub fn all(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<Vec<Step>> {
    let head = head_key(place, offset);
    let mut steps: Vec<Step> = Vec::new();
    for pair in under(read, &head) {
        let (key, stored) = pair?;
        if key != head {
            steps.push(record::decode(&key, &stored)?);
        }
    }
    steps.sort_by_key(|step| step.number);
    Ok(steps)
}

/// Returns what remains of a record when its sender is purged. A wait keeps its result without the
/// value, because its job would otherwise wait again.
pub fn without_sender(step: Step) -> Option<Step> {
    (!step.is_unused).then(|| Step {
        result: "null".to_owned(),
        sender: String::new(),
        ..step
    })
}

/// Removes the records of a message that has some.
pub fn forget(batch: &mut Batch, place: Place<'_>, offset: Offset) -> Result<()> {
    let key = head_key(place, offset);
    let head: Head = record::required(batch, &key)?;
    if head.steps.bytes + head.outcome_bytes >= RANGE_FROM_BYTES {
        batch.delete_range(KeyRange::prefix(&key));
        return Ok(());
    }
    let pairs = under(batch, &key).collect::<Result<Vec<_>>>()?;
    for (key, _) in pairs {
        batch.delete(key);
    }
    Ok(())
}

/// Removes the records of the messages in a range, except for those that have a dead letter.
/// Returns the number of messages that have lost some.
pub fn forget_range(batch: &mut Batch, place: Place<'_>, mut range: Range<Offset>) -> Result<u64> {
    let mut count = 0;
    while !range.is_empty() {
        let heads = KeyRange::new(head_key(place, range.start), head_key(place, range.end));
        let first = batch.scan(&heads, Direction::Forward).next().transpose()?;
        let Some((key, stored)) = first else {
            break;
        };
        let offset = offset_in(&key)?;
        if record::decode::<Head>(&key, &stored)?.dead.is_none() {
            forget(batch, place, offset)?;
            count += 1;
        }
        range.start = offset + 1;
    }
    Ok(count)
}

/// Returns the offset in the key of a head, a step or a cancel.
pub fn offset_in(key: &[u8]) -> Result<Offset> {
    let mut fields = Fields::of(key);
    let _place = (fields.u32()?, fields.name()?, fields.u32()?);
    fields.u64()
}

/// Removes the steps and cancels of a topic, a group or a group's partition. `prefix` is a prefix
/// of any kind that names it.
pub fn forget_under(batch: &mut Batch, prefix: &[u8]) -> Result<()> {
    record::forget_kinds(batch, &keys::steps::KINDS, prefix)
}

/// Removes the steps and cancels of a topic whose messages CLEAR TOPIC has removed. The leases of a
/// group without options go on, so their steps stay, and cannot commit a second time. Dead jobs
/// stay too.
pub fn clear(batch: &mut Batch, at: ApplyContext, topic: TopicId) -> Result<()> {
    let keeps_leased = Feature::LeasedSteps.is_in(at.apply_version);
    let cursors = keys::topics::topic_prefix(Kind::Cursor, topic);
    for (key, stored) in under(batch, &cursors).collect::<Result<Vec<_>>>()? {
        let mut cursor: Cursor = record::decode(&key, &stored)?;
        if cursor.with_steps > 0 {
            cursor.with_steps = match keeps_leased {
                true => cursor
                    .with_steps
                    .saturating_sub(forget_unleased(batch, &key)?),
                false => 0,
            };
            record::store(batch, key, &cursor);
        } else if cursor.dead_lettered > 0 && Feature::DeadJobs.is_in(at.apply_version) {
            forget_unleased(batch, &key)?;
            record::forget_kinds(batch, &[Kind::Cancel], &key)?;
        } else if keeps_leased {
            forget_under(batch, &key)?;
        }
    }
    match keeps_leased {
        true => Ok(()),
        false => forget_under(batch, &cursors),
    }
}

/// Same as [`forget_range`], for the messages without a lease in the partition of a cursor's key.
fn forget_unleased(batch: &mut Batch, cursor: &[u8]) -> Result<u64> {
    let mut fields = Fields::of(cursor);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let place = (topic, &*group, partition);
    let segments = [&Kind::Segment.prefix()[..], Fields::of(cursor).rest()].concat();
    let (mut count, mut from) = (0, 0);
    for (key, stored) in under(batch, &segments).collect::<Result<Vec<_>>>()? {
        let segment = Segment::decode(&key, &stored)?;
        if segment.state.lease().is_some() {
            count += forget_range(batch, place, from..segment.start)?;
            from = segment.end;
        }
    }
    Ok(count + forget_range(batch, place, from..Offset::MAX)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_head_are_frozen() {
        let head = Head {
            is_cancelled: false,
            author: "u".to_owned(),
            steps: Tally { count: 1, bytes: 2 },
            signals: Tally::default(),
            next_number: 4,
            awaited: vec!["s".to_owned()],
            ..Head::default()
        };
        let frozen = b"\x0a\x01u\x12\x04\x08\x01\x10\x02\x1a\x00\x20\x04\x2a\x01s";
        assert_eq!(head.encode_to_vec(), frozen);
        let cancelled = Head {
            is_cancelled: true,
            joins: vec![Join { running: vec![7] }],
            outcome_bytes: 8,
            dead_children: 9,
            letter: Some(DeadLetterPlace::default()),
            ..head
        };
        assert_eq!(
            cancelled.encode_to_vec(),
            [
                &frozen[..],
                b"\x30\x01\x3a\x03\x0a\x01\x07\x40\x08\x48\x09\x52\x00"
            ]
            .concat()
        );
    }
}
