//! Decides what happens to a message whose delivery has failed.

use prost::Message as _;
use storage::purges;
use types::Feature;
use types::children::{ChildState, DeadLetterPlace};
use types::history::DeliveryOutcome;
use types::ids::{LeaseTimeMs, Offset};
use types::partition::partition_of;
use types::queue::DeadLetterMark;
use types::steps::Step;

use super::index::{Index, LetGo};
use super::records::Status;
use crate::fetch::{self, Fetched};
use crate::groups::children::letters;
use crate::groups::children::links::Outcome;
use crate::groups::dead::adoption;
use crate::groups::dead::letter::{self, Letter};
use crate::groups::record;
use crate::groups::steps::stored::{self, Head, head_key};
use crate::message::{Message, Notes, Origin};
use crate::{Tail, append};

impl Index<'_> {
    /// Handles an item whose delivery failed at `failed_at`: gives it up after its last delivery,
    /// and else delays it by `delay_ms` or by the backoff. Returns the size of a dead letter.
    pub fn fail(
        &mut self,
        offset: Offset,
        failed_at: LeaseTimeMs,
        delay_ms: Option<u64>,
        reason: impl FnOnce(&str) -> String,
    ) -> storage::Result<usize> {
        let (options, item) = (self.options, self.item(offset)?);
        if options
            .deliveries_max()
            .is_some_and(|max| item.deliveries >= max)
        {
            item.error = reason(&item.error);
            return self.give_up(offset);
        }
        let delay_ms = delay_ms.unwrap_or_else(|| options.backoff_after_ms(item.deliveries));
        self.retry_at(offset, failed_at.saturating_add(delay_ms))?;
        Ok(0)
    }

    /// Lets an item be delivered again from a lease time on, if its message still exists and is not
    /// cancelled.
    pub fn retry_at(&mut self, offset: Offset, at: LeaseTimeMs) -> storage::Result<()> {
        if self.item(offset)?.is_cancelled() {
            return self.remove(offset, LetGo::Lost);
        }
        if self.is_removed(offset, Tail::load(self.batch, self.place.0, self.place.2)?)? {
            return self.remove_missed(offset);
        }
        self.detach(offset)?;
        self.delay(offset, at)
    }

    /// Lets an item be delivered again now, if a wait has delayed it. A backoff goes on.
    pub fn end_wait(&mut self, offset: Offset) -> storage::Result<()> {
        let item = self.get(offset)?;
        match item.is_some_and(|item| item.has_waited && item.status() == Status::Delayed) {
            true => self.retry_at(offset, self.at.lease_time),
            false => Ok(()),
        }
    }

    /// Returns true if retention has removed the message of an item.
    pub fn is_removed(&mut self, offset: Offset, tail: Tail) -> storage::Result<bool> {
        Ok(offset < tail.earliest && !self.item(offset)?.has_copy)
    }

    /// Removes an item, and appends its message to the dead-letter topic if there is one, unless it
    /// is cancelled. Returns the size of the dead letter with its steps.
    pub fn give_up(&mut self, offset: Offset) -> storage::Result<usize> {
        if self.item(offset)?.is_cancelled() {
            return self.remove(offset, LetGo::Lost).map(|()| 0);
        }
        let (topic, group, partition) = self.place;
        let (mut bytes, mut letter) = (0, None);
        if self.options.dead_letter.is_some()
            && let Some(fetched) = fetch::fetch_one(self.batch, (topic, group), partition, offset)?
            // The purge may have passed the dead-letter topic already.
            && !purges::is_unfinished(self.batch, &fetched.message()?.author()?)?
        {
            let (place, size) = self.send_dead_letter(&fetched)?;
            let names_letter = Feature::RevivedChildren.is_in(self.at.apply_version);
            letter = (names_letter && !self.keeps_dead_jobs()).then_some(place);
            bytes = size;
            self.cursor.dead_lettered += 1;
        } else {
            let number = self.item(offset)?.delivery;
            self.change_delivery(number, |last| last.set_outcome(DeliveryOutcome::Dropped))?;
            self.cursor.dropped += 1;
        }
        let outcome = Outcome::new(ChildState::Failed, &self.item(offset)?.error);
        self.end_child(offset, Outcome { letter, ..outcome })?;
        self.remove(offset, LetGo::Lost)?;
        Ok(bytes)
    }

    /// Removes the steps of a message that leaves the index, unless it has a dead letter and was
    /// not acknowledged. An acknowledged job's letter can no longer return.
    pub fn forget_steps(&mut self, offset: Offset, reason: LetGo) -> storage::Result<()> {
        let head: Head = record::required(self.batch, &head_key(self.place, offset))?;
        if head.dead.is_some() && reason != LetGo::Done {
            return Ok(());
        }
        stored::forget(self.batch, self.place, offset)?;
        // An entry before version 15 of apply has left this letter to a job that it has reset.
        let floor = || Tail::load(self.batch, self.place.0, self.place.2);
        let earlier = match head.letter {
            Some(_) if reason != LetGo::Done && offset < floor()?.earliest => None,
            earlier => earlier,
        };
        (head.dead.or(earlier)).map_or(Ok(()), |of| letter::remove_mark(self.batch, of))
    }

    fn keeps_dead_jobs(&self) -> bool {
        Feature::DeadJobs.is_in(self.at.apply_version)
    }

    /// Returns the place of the letter, and its size with its steps.
    fn send_dead_letter(&mut self, fetched: &Fetched) -> storage::Result<(DeadLetterPlace, usize)> {
        let (topic_id, group, partition) = self.place;
        let (message, dead) = (
            fetched.message()?,
            self.options.dead_letter.unwrap_or_default(),
        );
        let keeps_job = self.keeps_dead_jobs();
        let (options, item) = (self.options, self.item(fetched.offset)?);
        let origin = Origin {
            topic_id,
            topic: options.topic.clone(),
            group: group.to_owned(),
            partition,
            offset: fetched.offset,
            deliveries: item.deliveries,
            error: item.error.clone(),
            wall_time: (message.notes()?.origin).map_or(message.wall_time, |of| of.wall_time),
        };
        let delivery = item.delivery;
        let steps = match item.has_steps && !keeps_job {
            true => stored::all(self.batch, self.place, fetched.offset)?,
            false => Vec::new(),
        };
        let steps_bytes: usize = steps.iter().map(Step::encoded_len).sum();
        self.moved_bytes += steps_bytes;
        let notes = Notes {
            origin: Some(origin),
            ..message.notes()?
        };
        let notes = notes.encode_to_vec();
        let mut letter = Message {
            version: self.at.version,
            wall_time: self.at.wall_time,
            notes: &notes,
            ..message
        };
        let to = partition_of(message.user, message.key, dead.partitions);
        // The planner refuses loops, so this never changes the index that is open here.
        let offset = append::append_one(self.batch, self.at, dead.topic_id, to, &mut letter)?;
        let bytes = fetched.raw().len() + notes.len() + steps_bytes;
        let letter = DeadLetterPlace {
            topic_id: dead.topic_id,
            partition: to,
            offset,
        };
        let mark = DeadLetterMark {
            topic_id,
            group: group.to_owned(),
            bytes: bytes as u64,
            steps,
            delivery,
            job: None,
        };
        if keeps_job {
            adoption::skip_first(self.batch)?;
            let (job, place) = ((self.place, fetched.offset), letter);
            letter::attach(self.batch, job, &message, Letter { place, mark })?;
        } else {
            letters::follow(self.batch, self.at, &mark.steps, letter)?;
            record::store(self.batch, letters::mark_key(letter), &mark);
        }
        self.change_delivery(delivery, |last| {
            last.set_outcome(DeliveryOutcome::DeadLetter);
            last.dead_letter = Some(letter);
        })?;
        Ok((letter, bytes))
    }
}
