//! Connects a job with its dead letter, and separates them.

use prost::Message as _;
use storage::check::Fields;
use storage::keys::children::{dead_jobs, member};
use storage::keys::queues::numbered;
use storage::{Batch, Key, Read, Result, keys};
use types::children::DeadLetterPlace;
use types::ids::{Offset, Version, WallTimeUs};
use types::queue::{DeadJob, DeadLetterMark};

use crate::Tail;
use crate::groups::children::letters::{self, mark_key};
use crate::groups::queue::numbers::hash;
use crate::groups::queue::records::Place;
use crate::groups::queue::unfinished::is_unfinished;
use crate::groups::record;
use crate::groups::steps::stored::{self, Head, Stored, head_key};
use crate::message::{self, Message, Origin};

/// A dead letter that has a mark.
pub struct Letter {
    pub place: DeadLetterPlace,
    pub mark: DeadLetterMark,
}

impl Letter {
    /// Returns the letter, unless its mark was removed.
    pub fn load(read: &dyn Read, place: DeadLetterPlace) -> Result<Option<Letter>> {
        let mark = record::load(read, &mark_key(place))?;
        Ok(mark.map(|mark| Letter { place, mark }))
    }

    /// Returns the letter's job, unless that has ended with its group.
    pub fn job(&self, read: &dyn Read) -> Result<Option<(Place<'_>, Offset)>> {
        let Some(job) = &self.mark.job else {
            return Ok(None);
        };
        let place = (self.mark.topic_id, self.mark.group.as_str(), job.partition);
        let head: Option<Head> = record::load(read, &head_key(place, job.offset))?;
        let is_own = head.is_some_and(|head| head.dead == Some(self.place));
        Ok(is_own.then_some((place, job.offset)))
    }

    /// Returns true if REDRIVE can return the letter: it has a job, and its topic still has it.
    pub fn can_return(&self, read: &dyn Read) -> Result<bool> {
        let tail = Tail::load(read, self.place.topic_id, self.place.partition)?;
        Ok((tail.earliest..tail.next).contains(&self.place.offset) && self.job(read)?.is_some())
    }
}

/// The message of a job, restored from its dead letter.
pub struct Original {
    pub origin: Origin,
    /// The position of the letter in the log, and its time.
    pub sent: (Version, WallTimeUs),
    stored: Vec<u8>,
}

impl Original {
    /// Returns none if the letter was removed or erased.
    pub fn load(read: &dyn Read, letter: DeadLetterPlace) -> Result<Option<Original>> {
        let key = keys::topics::message(letter.topic_id, letter.partition, letter.offset);
        let Some(stored) = read.get(&key)? else {
            return Ok(None);
        };
        let letter = message::decode(&key, &stored)?;
        let mut notes = letter.notes()?;
        let Some(origin) = notes.origin.take() else {
            return Ok(None);
        };
        let original = Message {
            wall_time: origin.wall_time,
            notes: &notes.encode_to_vec(),
            ..letter
        };
        Ok(Some(Original {
            stored: original.encode(&[]),
            sent: (letter.version, letter.wall_time),
            origin,
        }))
    }

    pub fn message(&self) -> Result<Message<'_>> {
        message::decode(&[], &self.stored)
    }
}

/// Returns the place in the key of a letter, or of its mark.
pub fn place_of(mark: &[u8]) -> Result<DeadLetterPlace> {
    let mut fields = Fields::of(mark);
    Ok(DeadLetterPlace {
        topic_id: fields.u32()?,
        partition: fields.u32()?,
        offset: fields.u64()?,
    })
}

/// Returns the prefix of the listings of one author under [`dead_jobs`].
pub fn of_author(dead_jobs: &[u8], author: &str) -> Key {
    numbered(dead_jobs, hash(author, ""))
}

/// Stores the mark of a letter, which replaces an earlier one of the job with this message.
pub fn attach(
    batch: &mut Batch,
    (place, offset): (Place<'_>, Offset),
    message: &Message<'_>,
    letter: Letter,
) -> Result<()> {
    let mut stored = Stored::open(batch, place, offset)?;
    let head = &mut stored.head;
    let earlier = [head.dead.replace(letter.place), head.letter.take()];
    for earlier in earlier.into_iter().flatten() {
        remove_mark(batch, earlier)?;
    }
    (head.author, head.repeats_joins) = (message.author()?, true);
    let notes = message.notes()?;
    let root = match notes.lineage_in(place.1) {
        Some(of) => Some((of.root.place(), of.chain, of.root.offset)),
        None if message.key.is_empty() => None,
        None => Some((place, hash(message.user, message.key), offset)),
    };
    let mut listed = Key::new();
    if let Some((root, chain, root_offset)) = root {
        let own = of_author(&dead_jobs(root, chain), &head.author);
        listed = member(&numbered(&own, root_offset), place, offset);
        record::store(batch, listed.clone(), &letter.place);
    }
    stored.finish(batch);
    let job = Some(DeadJob {
        partition: place.2,
        offset,
        listed: listed.into(),
    });
    let mark = DeadLetterMark { job, ..letter.mark };
    record::store(batch, mark_key(letter.place), &mark);
    Ok(())
}

/// Removes the mark of a job's letter. Returns the job's head if it had one.
pub fn detach(batch: &mut Batch, place: Place<'_>, offset: Offset) -> Result<Option<Head>> {
    let key = head_key(place, offset);
    let mut head: Head = record::load(batch, &key)?.unwrap_or_default();
    let Some(letter) = head.dead.take() else {
        return Ok(None);
    };
    remove_mark(batch, letter)?;
    record::store(batch, key, &head);
    Ok(Some(head))
}

/// Same as [`detach`], but also removes the steps of a job that was dead.
pub fn end(batch: &mut Batch, place: Place<'_>, offset: Offset) -> Result<()> {
    if detach(batch, place, offset)?.is_some() && !is_unfinished(batch, place, offset)? {
        stored::forget(batch, place, offset)?;
    }
    Ok(())
}

/// Removes the mark of a letter, and ends its job if that is dead.
pub fn remove(batch: &mut Batch, place: DeadLetterPlace) -> Result<()> {
    if let Some(letter) = Letter::load(batch, place)?
        && let Some((job, offset)) = letter.job(batch)?
    {
        return end(batch, job, offset);
    }
    remove_mark(batch, place)
}

/// Removes a mark with its listing. No head may name the letter afterwards.
pub fn remove_mark(batch: &mut Batch, letter: DeadLetterPlace) -> Result<()> {
    let key = mark_key(letter);
    let mark: Option<DeadLetterMark> = record::load(batch, &key)?;
    let Some(DeadJob { listed, .. }) = mark.and_then(|mark| mark.job) else {
        return letters::remove(batch, key).map(drop);
    };
    // A later group of the same name may have listed its own letter there.
    if !listed.is_empty() && record::load(batch, &listed)? == Some(letter) {
        batch.delete(listed);
    }
    batch.delete(key);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_of_a_dead_job_are_frozen() {
        let job = Some(DeadJob {
            partition: 1,
            offset: 2,
            listed: vec![3],
        });
        let mark = DeadLetterMark {
            job,
            ..DeadLetterMark::default()
        };
        assert_eq!(
            mark.encode_to_vec(),
            b"\x32\x07\x08\x01\x10\x02\x1a\x01\x03"
        );
        let head = Head {
            dead: Some(DeadLetterPlace::default()),
            repeats_joins: true,
            ..Head::default()
        };
        assert_eq!(head.encode_to_vec(), b"\x12\x00\x1a\x00\x5a\x00\x60\x01");
    }
}
