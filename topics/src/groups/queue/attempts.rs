//! Records the attempts of a queue in its history, and counts their times.

use std::ops::Range;

use storage::{Batch, Result, keys, purges};
use types::history::{Delivery, DeliveryOutcome, StepTime};
use types::ids::{Offset, WallTimeUs};
use types::steps::{Step, StepState};

use super::index::Index;
use crate::fetch;
use crate::groups::history::Recorder;
use crate::groups::record::{self, Group};
use crate::limits::HISTORY_STEPS_MAX;
use crate::message::Message;

/// Replaces an error that a consumer gave for the messages of several users.
const SHARED_ERROR: &str = "the error is not kept, because it was for several users' messages";

impl Index<'_> {
    /// Records that a consumer has just leased an item.
    pub fn begin_attempt(&mut self, offset: Offset, worker: &str) -> Result<()> {
        let now = self.at.wall_time;
        self.item(offset)?.delivery = 0;
        let Some(delivery) = self.new_delivery(offset)? else {
            return Ok(());
        };
        let (_, recorder) = self.recorder()?;
        recorder.history.waits.add(delivery.queued_at, now);
        let delivery = Delivery {
            attempt: self.item(offset)?.deliveries,
            worker: worker.to_owned(),
            leased_at: Some(now),
            ..delivery
        };
        let number = self.record(&delivery)?;
        let item = self.item(offset)?;
        (item.delivery, item.leased_at) = (number, Some(now));
        Ok(())
    }

    /// Ends the last attempt at an item now. If its lease had expired, this replaces that outcome.
    pub fn end_attempt(&mut self, offset: Offset, how: DeliveryOutcome, error: &str) -> Result<()> {
        self.end_attempt_at(offset, how, error, self.at.wall_time)
    }

    /// Same as [`Index::end_attempt`], at another time.
    pub fn end_attempt_at(
        &mut self,
        offset: Offset,
        outcome: DeliveryOutcome,
        error: &str,
        ended_at: WallTimeUs,
    ) -> Result<()> {
        let item = self.item(offset)?;
        let outcome = match item.is_cancelled() {
            true => DeliveryOutcome::Cancelled,
            false => outcome,
        };
        let number = item.delivery;
        if let Some(leased_at) = item.leased_at.take() {
            let (_, recorder) = self.recorder()?;
            recorder.history.durations.add(leased_at, ended_at);
        }
        self.change_delivery(number, |delivery| {
            delivery.set_outcome(outcome);
            delivery.ended_at = Some(ended_at.max(delivery.recorded_at()));
            error.clone_into(&mut delivery.error);
        })
    }

    /// Returns the text that the history keeps of one error for all these items. The error can
    /// quote any of their messages, and a purge removes only the records of its own user.
    pub fn error_to_record<'e>(&self, held: &[Range<Offset>], error: &'e str) -> Result<&'e str> {
        let offsets = || held.iter().cloned().flatten();
        if error.is_empty() || offsets().nth(1).is_none() || !self.options.keeps_history() {
            return Ok(error);
        }
        let (topic, group, partition) = self.place;
        let mut first = None;
        for offset in offsets() {
            // A message that retention has removed may have been another user's.
            let Some(found) = fetch::fetch_one(self.batch, (topic, group), partition, offset)?
            else {
                return Ok(SHARED_ERROR);
            };
            let user = found.message()?.author()?;
            if *first.get_or_insert_with(|| user.clone()) != user {
                return Ok(SHARED_ERROR);
            }
        }
        Ok(error)
    }

    /// Records the cancel of an item that no consumer has.
    pub fn record_cancel(&mut self, offset: Offset) -> Result<()> {
        let delivery = self.new_delivery(offset)?;
        delivery.map_or(Ok(()), |delivery| self.record_as_cancelled(delivery))
    }

    /// Records the cancel of the dead job with this message.
    pub fn record_dead_cancel(&mut self, offset: Offset, message: &Message<'_>) -> Result<()> {
        let delivery = self.delivery_of(offset, message, message.wall_time)?;
        self.record_as_cancelled(delivery)
    }

    fn record_as_cancelled(&mut self, mut delivery: Delivery) -> Result<()> {
        delivery.set_outcome(DeliveryOutcome::Cancelled);
        delivery.ended_at = Some(self.at.wall_time);
        self.record(&delivery).map(drop)
    }

    /// Adds steps or waits that have just got their state to the last attempt at an item. Each
    /// gets the note.
    pub fn record_steps(&mut self, offset: Offset, steps: &[Step], note: &str) -> Result<()> {
        let number = self.get(offset)?.map_or(0, |item| item.delivery);
        let now = self.at.wall_time;
        self.change_delivery(number, |delivery| {
            for step in steps {
                let at = match step.state() {
                    StepState::Signalled => step.at,
                    _ => now,
                };
                if delivery.steps.len() < HISTORY_STEPS_MAX {
                    let (name, state) = (step.name.clone(), step.state);
                    let child = step.child.as_ref().and_then(|of| of.job.clone());
                    delivery.steps.push(StepTime {
                        name,
                        state,
                        at,
                        child,
                        note: note.to_owned(),
                    });
                } else {
                    delivery.steps_omitted = delivery.steps_omitted.saturating_add(1);
                }
            }
        })
    }

    /// Changes the record with this number, if the history has one.
    pub fn change_delivery(&mut self, number: u64, how: impl FnOnce(&mut Delivery)) -> Result<()> {
        if number == 0 {
            return Ok(());
        }
        let (batch, recorder) = self.recorder()?;
        recorder.change(batch, number, how)
    }

    /// Returns a record with the facts of an item's message, unless retention has removed that.
    fn new_delivery(&mut self, offset: Offset) -> Result<Option<Delivery>> {
        if !self.keeps_times() {
            return Ok(None);
        }
        let (topic, group, partition) = self.place;
        let Some(fetched) = fetch::fetch_one(self.batch, (topic, group), partition, offset)? else {
            return Ok(None);
        };
        let message = fetched.message()?;
        let queued_at = self.item(offset)?.queued_at.unwrap_or(message.wall_time);
        self.delivery_of(offset, &message, queued_at).map(Some)
    }

    fn delivery_of(
        &self,
        offset: Offset,
        message: &Message<'_>,
        queued_at: WallTimeUs,
    ) -> Result<Delivery> {
        let ((_, group, partition), notes) = (self.place, message.notes()?);
        Ok(Delivery {
            partition,
            offset,
            user: message.author()?,
            key: message.key.to_owned(),
            queued_at: queued_at.min(self.at.wall_time),
            parent: notes.lineage_in(group).map(|of| of.parent.clone()),
            traceparent: notes.traceparent,
            ..Delivery::default()
        })
    }

    /// Adds a record to the history. Returns its number, or 0 if the history does not keep it.
    fn record(&mut self, delivery: &Delivery) -> Result<u64> {
        // The purge may have passed the history already.
        if !self.options.keeps_history() || purges::is_unfinished(self.batch, &delivery.user)? {
            return Ok(0);
        }
        let (batch, recorder) = self.recorder()?;
        Ok(recorder.add(batch, delivery))
    }

    /// Opens the history, which [`Index::finish`] then stores.
    fn recorder(&mut self) -> Result<(&mut Batch, &mut Recorder)> {
        let (topic, group, _) = self.place;
        let recorder = match self.recorder.take() {
            Some(open) => open,
            None => {
                let key = keys::topics::group(topic, group);
                let found: Group = record::required(self.batch, &key)?;
                Recorder::new(topic, group, found.history)
            }
        };
        Ok((self.batch, self.recorder.insert(recorder)))
    }
}
