//! The records beside the mark of a dead letter that is a parent or a child, in entries before
//! version 15 of apply. `groups/dead/adoption.rs` converts them.
//!
//! A mark has all steps of its message, so an outcome is stored beside it. The steps get these
//! outcomes when the letter returns.

use prost::Message;
use storage::check::under;
use storage::keys::children::link as link_key;
use storage::keys::queues::{Beside, beside, dead_letter};
use storage::{Batch, Key, Read, Result};
use types::Feature;
use types::children::{Child, DeadLetterPlace};
use types::ids::Offset;
use types::queue::DeadLetterMark;
use types::steps::Step;

use super::links::{Link, failed, running};
use crate::ApplyContext;
use crate::groups::queue::records::Place;
use crate::groups::record;
use crate::groups::steps::stored::{self, Head, dead_child, head_key, outcome_bytes};

/// The part of its link that a dead child keeps. Its message has the rest.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Parent {
    /// See [`Link::letter`].
    #[prost(message, optional, tag = "1")]
    pub letter: Option<DeadLetterPlace>,
}

/// Returns the key of a letter's mark.
pub fn mark_key(letter: DeadLetterPlace) -> Key {
    dead_letter(letter.topic_id, letter.partition, letter.offset)
}

/// Returns the key of the outcome of the child with this name.
pub fn outcome_key(mark: &[u8], name: &str) -> Key {
    [&beside(mark, Beside::Outcome), name.as_bytes()]
        .concat()
        .into()
}

/// Stores the last dead letter of a dead child's parent.
pub fn keep_parent(batch: &mut Batch, child: DeadLetterPlace, letter: Option<DeadLetterPlace>) {
    let key = beside(&mark_key(child), Beside::Parent);
    record::store(batch, key, &Parent { letter });
}

/// Tells the children that can still get an outcome that a dead letter has taken these steps.
pub fn follow(
    batch: &mut Batch,
    at: ApplyContext,
    steps: &[Step],
    letter: DeadLetterPlace,
) -> Result<()> {
    let mut links = Vec::new();
    for child in steps.iter().filter_map(running) {
        links.push(record::required(
            batch,
            &link_key(child.place(), child.offset),
        )?);
    }
    if Feature::RevivedChildren.is_in(at.apply_version) {
        for child in steps.iter().filter_map(failed) {
            if let Some(job) = &child.job {
                links.extend(Link::load(batch, job.place(), job.offset)?);
            }
            if let Some(own) = child.letter
                && batch
                    .get(&beside(&mark_key(own), Beside::Parent))?
                    .is_some()
            {
                keep_parent(batch, own, Some(letter));
            }
        }
        if steps.iter().any(|step| step.child.is_some()) {
            let size: u64 = steps.iter().map(outcome_bytes).sum();
            record::store(batch, beside(&mark_key(letter), Beside::Size), &size);
        }
    }
    for link in links {
        let (key, letter) = (
            link_key(link.child.place(), link.child.offset),
            Some(letter),
        );
        record::store(batch, key, &Link { letter, ..link });
    }
    Ok(())
}

/// Stores a child of a dead letter, unless that has returned or is gone. `child` gets the size of
/// the other outcomes.
pub fn store(
    batch: &mut Batch,
    mark: &[u8],
    name: &str,
    child: impl FnOnce(u64) -> Child,
) -> Result<()> {
    let (size_key, key) = (beside(mark, Beside::Size), outcome_key(mark, name));
    let size: u64 = match record::load(batch, &size_key)? {
        Some(size) => size,
        // The letter may be older than version 14 of apply.
        None => match record::load::<DeadLetterMark>(batch, mark)? {
            Some(mark) if mark.job.is_none() => mark.steps.iter().map(outcome_bytes).sum(),
            _ => return Ok(()),
        },
    };
    let before: Child = record::load(batch, &key)?.unwrap_or_default();
    let used = size.saturating_sub(before.text.len() as u64);
    let child = child(used);
    record::store(batch, size_key, &(used + child.text.len() as u64));
    record::store(batch, key, &child);
    Ok(())
}

/// Returns the last dead letter of a dead child's parent.
pub fn parent(read: &dyn Read, mark: &[u8]) -> Result<Option<DeadLetterPlace>> {
    let found: Option<Parent> = record::load(read, &beside(mark, Beside::Parent))?;
    Ok(found.and_then(|parent| parent.letter))
}

/// Removes a mark with the records beside it, so that its letter cannot return. Returns the
/// children that have ended or returned since the letter was sent.
pub fn remove(batch: &mut Batch, mark: Key) -> Result<Vec<Child>> {
    let (mut children, outcomes) = (Vec::new(), beside(&mark, Beside::Outcome));
    for (key, stored) in under(batch, &outcomes).collect::<Result<Vec<_>>>()? {
        children.push(record::decode(&key, &stored)?);
        batch.delete(key);
    }
    for key in [Beside::Size, Beside::Parent].map(|part| beside(&mark, part)) {
        if batch.get(&key)?.is_some() {
            batch.delete(key);
        }
    }
    batch.delete(mark);
    Ok(children)
}

/// Removes the marks of a cancelled job's dead children, and those of their dead descendants.
pub fn cancel_below(batch: &mut Batch, place: Place<'_>, offset: Offset) -> Result<()> {
    let head: Option<Head> = record::load(batch, &head_key(place, offset))?;
    if head.is_none_or(|head| head.dead_children == 0) {
        return Ok(());
    }
    let steps = stored::all(batch, place, offset)?;
    let mut letters = Vec::from_iter(steps.iter().filter_map(dead_child));
    while let Some(mark) = letters.pop().map(mark_key) {
        if batch.get(&beside(&mark, Beside::Size))?.is_some() {
            let DeadLetterMark { steps, .. } = record::required(batch, &mark)?;
            letters.extend(steps.iter().filter_map(dead_child));
        }
        letters.extend(remove(batch, mark)?.iter().filter_map(|child| child.letter));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_parent_are_frozen() {
        let letter = Some(DeadLetterPlace::default());
        assert_eq!(Parent { letter }.encode_to_vec(), b"\x0a\x00");
    }
}
