//! Erases the messages of a user (`docs/adr/0056-purge.md`).
//!
//! An erased message keeps its offset, its times and its value of the hash chain. No group holds
//! one: a group is done with a message when it is erased, and later skips it.

use storage::check::Fields;
use storage::{Batch, Read, Result, keys};
use types::queue::DeadLetterMark;
use types::steps::Step;

pub use crate::groups::children::losses::purge as child;
use crate::groups::dead::letter;
pub use crate::groups::history::purge as delivery;
use crate::groups::steps::stored::{Head, Stored, without_sender};
use crate::groups::{erased, record};
use crate::{ApplyContext, Tail, message};

/// Erases the message under this key if it belongs to `user`.
pub fn message(batch: &mut Batch, at: ApplyContext, user: &str, key: &[u8]) -> Result<()> {
    let Some(stored) = batch.get(key)? else {
        return Ok(());
    };
    let found = message::decode(key, &stored)?;
    if found.is_erased() || found.author()? != user {
        return Ok(());
    }
    let mut fields = Fields::of(key);
    let (topic, partition, offset) = (fields.u32()?, fields.u32()?, fields.u64()?);
    for group in erased::groups(batch, topic)? {
        erased::forget(batch, at, (topic, &group, partition), offset)?;
    }
    if found.notes()?.origin.is_some() {
        letter::remove(batch, letter::place_of(key)?)?;
    }
    let empty = found.erased().encode(key);
    let mut tail = Tail::load(batch, topic, partition)?;
    tail.bytes = (tail.bytes + empty.len() as u64).saturating_sub(stored.len() as u64);
    tail.store(batch, topic, partition);
    batch.put(key.to_vec(), empty);
    Ok(())
}

/// Removes a group's copy of a message under this key if it belongs to `user`.
pub fn job_copy(batch: &mut Batch, at: ApplyContext, user: &str, key: &[u8]) -> Result<()> {
    let Some(stored) = batch.get(key)? else {
        return Ok(());
    };
    if message::decode(key, &stored)?.author()? != user {
        return Ok(());
    }
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    erased::forget(batch, at, (topic, &group, partition), fields.u64()?)
}

/// Erases the record of steps under this key if it has a signal of `user`. If it is the head of one
/// of the user's messages, which retention may have removed, the group is done with that message.
pub fn step(batch: &mut Batch, at: ApplyContext, user: &str, key: &[u8]) -> Result<()> {
    let Some(value) = batch.get(key)? else {
        return Ok(());
    };
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let (place, offset) = ((topic, group.as_str(), partition), fields.u64()?);
    if fields.rest().is_empty() {
        return match record::decode::<Head>(key, &value)?.author == user {
            true => erased::forget(batch, at, place, offset),
            false => Ok(()),
        };
    }
    let step: Step = record::decode(key, &value)?;
    if step.sender == user {
        let mut stored = Stored::open(batch, place, offset)?;
        stored.remove(&step);
        if let Some(rest) = without_sender(step) {
            stored.add(&rest);
        }
        stored.finish(batch);
    }
    Ok(())
}

/// Erases the signals of `user` from the mark of a dead letter under this key.
pub fn dead_letter(batch: &mut Batch, user: &str, key: &[u8]) -> Result<()> {
    // The records beside a mark go with it.
    if !keys::queues::split_mark(key).1.is_empty() {
        return Ok(());
    }
    let mark: Option<DeadLetterMark> = record::load(batch, key)?;
    let is_own = |step: &Step| step.sender == user;
    if let Some(mut mark) = mark.filter(|mark| mark.steps.iter().any(is_own)) {
        let erase = |step: Step| match is_own(&step) {
            true => without_sender(step),
            false => Some(step),
        };
        mark.steps = mark.steps.into_iter().filter_map(erase).collect();
        record::store(batch, key.to_vec(), &mark);
    }
    Ok(())
}
