//! Queues dead jobs again.
//!
//! The message is not appended to its topic again, because the other groups would then get it
//! twice. Its group gets an item at the original offset, and a copy if retention has removed it.

use storage::{Batch, Read, Result, purges};
use types::Feature;
use types::children::DeadLetterPlace;
use types::command::{DeadLetterId, Redrive};
use types::ids::{Offset, PartitionId};

use super::adoption;
use super::letter::{self, Letter, Original};
use crate::groups::queue::dead_letters;
use crate::groups::queue::index::Index;
use crate::groups::queue::records::Item;
use crate::groups::queue::repair::indexed_options;
use crate::groups::queue::unfinished::is_ahead;
use crate::groups::steps::stored::{self, Stored};
use crate::message::Message;
use crate::{ApplyContext, Tail};

/// Returns dead letters to their groups, where they start with no deliveries. Skips those whose job
/// was redriven or has ended, and those whose user is being purged.
pub fn redrive(batch: &mut Batch, at: ApplyContext, command: &Redrive) -> Result<()> {
    if !Feature::DeadJobs.is_in(at.apply_version) {
        return dead_letters::redrive(batch, at, command);
    }
    adoption::finish(batch, at)?;
    for id in &command.letters {
        if let Some(letter) = Letter::load(batch, place_in(command, *id))? {
            redrive_one(batch, at, &letter)?;
        }
    }
    Ok(())
}

/// Returns the first letter of the command that can no longer return, although its group will not
/// deliver its message either.
pub fn ended_letter(read: &dyn Read, command: &Redrive) -> Result<Option<DeadLetterId>> {
    for id in &command.letters {
        let place = place_in(command, *id);
        let has_ended = match Letter::load(read, place)? {
            Some(letter) => letter.mark.job.is_some() && letter.job(read)?.is_none(),
            None => match Original::load(read, place)? {
                Some(original) => !dead_letters::is_pending(read, &original.origin)?,
                None => false,
            },
        };
        if has_ended {
            return Ok(Some(*id));
        }
    }
    Ok(None)
}

/// Returns false if the job of the letter with this mark has ended with its group.
pub fn has_job(read: &dyn Read, mark: &[u8]) -> Result<bool> {
    let place = letter::place_of(mark)?;
    match Letter::load(read, place)? {
        Some(letter) if letter.mark.job.is_some() => Ok(letter.job(read)?.is_some()),
        _ => adoption::has_group(read, place),
    }
}

/// Returns the partition of a letter's job, if the job needs a copy of its message to return.
pub fn copy_needed(read: &dyn Read, mark: &[u8]) -> Result<Option<PartitionId>> {
    let Some(Original { origin, .. }) = Original::load(read, letter::place_of(mark)?)? else {
        return Ok(None);
    };
    let floor = Tail::load(read, origin.topic_id, origin.partition)?.earliest;
    let is_needed = origin.offset < floor && !dead_letters::is_pending(read, &origin)?;
    Ok(is_needed.then_some(origin.partition))
}

fn place_in(command: &Redrive, id: DeadLetterId) -> DeadLetterPlace {
    DeadLetterPlace {
        topic_id: command.topic_id,
        partition: id.partition,
        offset: id.offset,
    }
}

fn redrive_one(batch: &mut Batch, at: ApplyContext, letter: &Letter) -> Result<()> {
    let (job, original) = (letter.job(batch)?, Original::load(batch, letter.place)?);
    let Some(((place, offset), original)) = job.zip(original) else {
        return Ok(());
    };
    let message = original.message()?;
    if !purges::is_unfinished(batch, &message.author()?)?
        && let Some(options) = indexed_options(batch, place.0, place.1)?
    {
        let mut index = Index::open(batch, at, place, &options)?;
        index.change_delivery(letter.mark.delivery, |last| {
            last.redriven_at = Some(at.wall_time);
        })?;
        index.requeue(offset, &message)?;
        index.finish()?;
    }
    Ok(())
}

impl Index<'_> {
    /// Takes the letter from a job, and queues the job unless a reset has done that.
    fn requeue(&mut self, offset: Offset, message: &Message<'_>) -> Result<()> {
        let tail = Tail::load(self.batch, self.place.0, self.place.2)?;
        self.skip_removed(tail)?;
        let head = letter::detach(self.batch, self.place, offset)?.unwrap_or_default();
        if self.get(offset)?.is_some() {
            return Ok(());
        }
        if !head.is_empty() && !head.repeats_joins {
            // A reset has let the job run since its letter was written.
            let mut stored = Stored::open(self.batch, self.place, offset)?;
            stored.head.repeats_joins = true;
            stored.finish(self.batch);
        }
        let is_child = self.link_child(offset, message)?;
        if is_ahead(self.batch, self.place, &self.cursor, offset)? {
            return Ok(());
        }
        let has_copy = offset < tail.earliest;
        if has_copy {
            self.store_copy(offset, message)?;
        }
        if offset >= self.cursor.next {
            return self.note_head(offset);
        }
        if head.is_empty() {
            stored::forget(self.batch, self.place, offset)?;
        }
        let item = Item {
            has_copy,
            is_child,
            has_steps: !head.is_empty(),
            queued_at: Some(self.at.wall_time),
            ..Item::default()
        };
        self.keep_in_new_index(offset);
        self.add(offset, Some(message), item)
    }
}
