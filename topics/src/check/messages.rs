//! The rules of messages, of the tails of partitions, and of the marks of dead letters.

use prost::Message as _;
use storage::check::{Fields, under, violation};
use storage::{Result, ensure, keys};
use types::children::DeadLetterPlace;
use types::queue::DeadLetterMark;

use super::state::State;
use crate::Tail;
use crate::groups::children::check as children;
use crate::groups::dead::check::is_swept;
use crate::message::decode;

pub(super) fn message(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, partition, offset) = (fields.u32()?, fields.u32()?, fields.u64()?);
    let Tail { earliest, next, .. } = Tail::load(state.read, topic, partition)?;
    ensure!(
        (earliest..next).contains(&offset),
        "offset {offset} is outside of its partition, which has {earliest}..{next}"
    );
    let message = decode(key, stored)?;
    if !message.user.is_empty() {
        // The messages of earlier versions of apply have no mark.
        let mark = state.read.get(&keys::meta::last_owned(topic, partition))?;
        let is_covered = mark.is_none_or(|last| *last >= offset.to_be_bytes()[..]);
        ensure!(
            is_covered,
            "the last message of a user is marked before this one"
        );
    }
    state.renderable(&message)
}

/// The rule for the marks of [`crate::owners`]. The crate `raft` has those of the other records.
pub(super) fn last_owned(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let place = fields
        .name()
        .and_then(|_| Ok((fields.u32()?, fields.u32()?)));
    let is_mark =
        |(topic, partition): &(u32, u32)| key == keys::meta::last_owned(*topic, *partition);
    let Some((topic, partition)) = place.ok().filter(is_mark) else {
        return Ok(());
    };
    // The message may be that of a group's copy, which the group may have finished since.
    let floor = Tail::load(state.read, topic, partition)?
        .earliest
        .to_be_bytes();
    if stored.len() == floor.len() && *stored < floor[..] {
        return Ok(());
    }
    let key = [&keys::topics::partition_prefix(topic, partition), stored].concat();
    let message = state.read.get(&key)?;
    let message = message.ok_or_else(|| violation("the marked message does not exist"))?;
    let message = decode(&key, &message)?;
    let is_owned = !message.user.is_empty() || message.is_erased();
    ensure!(is_owned, "the marked message belongs to no user");
    Ok(())
}

/// The partition has exactly the offsets of its tail, with the tail's size and hash chain.
pub(super) fn tail(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, partition) = (fields.u32()?, fields.u32()?);
    state.partition(topic, partition)?;
    let tail = Tail::decode(stored)?;
    let mut found = Tail {
        next: tail.earliest,
        bytes: 0,
        chain: tail.floor_chain,
        ..tail
    };
    let messages = keys::topics::partition_prefix(topic, partition);
    for pair in under(state.read, &messages) {
        let ((key, stored), offset) = (pair?, found.next);
        let is_next = key == keys::topics::message(topic, partition, offset);
        ensure!(is_next, "offset {offset} is not the next message");
        let mut message = decode(&key, &stored)?;
        // An erased message keeps the value that its content had.
        let is_linked = message.is_erased() || message.encode_after(&key, found.chain) == stored;
        ensure!(is_linked, "the hash chain breaks at offset {offset}");
        found.next += 1;
        found.bytes += stored.len() as u64;
        found.chain = message.chain;
    }
    ensure!(
        found == tail,
        "it is {tail:?}, but the messages have {found:?}"
    );
    Ok(())
}

pub(super) fn dead_letter(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    if is_swept(state, key)? {
        return Ok(());
    }
    if !keys::queues::split_mark(key).1.is_empty() {
        return children::beside(state, key, stored);
    }
    let mut fields = Fields::of(key);
    let (topic, partition, offset) = (fields.u32()?, fields.u32()?, fields.u64()?);
    state.partitions_with_queues(topic)?;
    let mark = DeadLetterMark::decode(stored).map_err(|error| violation(error.to_string()))?;
    let key = keys::topics::message(topic, partition, offset);
    let letter = state.read.get(&key)?;
    let letter = letter.ok_or_else(|| violation("the marked message does not exist"))?;
    let origin = decode(&key, &letter)?.notes()?.origin;
    ensure!(
        origin.is_some_and(|of| (of.topic_id, &of.group) == (mark.topic_id, &mark.group)),
        "the message is no dead letter of group {:?}",
        mark.group
    );
    let here = DeadLetterPlace {
        topic_id: topic,
        partition,
        offset,
    };
    children::letter(state, here, mark.steps)
}
