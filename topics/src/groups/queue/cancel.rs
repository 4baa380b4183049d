//! Cancels messages and their descendants.
//!
//! A cancel removes a message that is not leased. It marks a leased one, which
//! [`Index::retry_at`] and [`Index::give_up`] then remove.

use std::collections::BTreeSet;

use storage::{Batch, keys};
use types::Feature;
use types::children::{ChildState, DeadLetterPlace};
use types::history::DeliveryOutcome;
use types::ids::Offset;
use types::queue::GroupOptions;

use super::index::{Index, LetGo};
use super::options::options;
use super::records::{Place, Status};
use super::unfinished::{is_ahead, is_unfinished};
use crate::ApplyContext;
use crate::groups::children::links::{Link, Outcome};
use crate::groups::children::{letters, outcomes};
use crate::groups::dead::letter::{self, Letter, Original};
use crate::groups::lease::{HoldsLeases, Lease};
use crate::groups::lease_id::LeaseId;
use crate::groups::record;
use crate::groups::steps::stored::Stored;
use crate::limits::CANCEL_GRACE_MS;

/// Cancels these messages of a partition, unless the group is done with them.
pub fn messages(
    batch: &mut Batch,
    at: ApplyContext,
    (place, options): (Place<'_>, &GroupOptions),
    offsets: impl Iterator<Item = Offset>,
) -> storage::Result<()> {
    let mut index = Index::open(batch, at, place, options)?;
    let mut leases = BTreeSet::new();
    for offset in offsets {
        match Feature::DeadJobs.is_in(at.apply_version) {
            true => letter::end(index.batch, place, offset)?,
            false => letters::cancel_below(index.batch, place, offset)?,
        }
        if is_ahead(index.batch, place, &index.cursor, offset)? {
            // The index skips the message when it gets there, as after a reset.
            let mut stored = Stored::open(index.batch, place, offset)?;
            stored.head.is_cancelled = true;
            stored.finish(index.batch);
            index.note_head(offset)?;
        } else if index.get(offset)?.is_some() {
            leases.extend(index.cancel(offset)?);
        }
    }
    for lease in leases {
        index.begin_grace(lease)?;
    }
    index.finish().map(drop)
}

/// Ends the job of a dead letter if it is dead, and in any case keeps the letter from returning.
pub fn dead_job(
    batch: &mut Batch,
    at: ApplyContext,
    place: DeadLetterPlace,
) -> storage::Result<()> {
    if let Some(letter) = Letter::load(batch, place)?
        && let Some((job, offset)) = letter.job(batch)?
        && !is_unfinished(batch, job, offset)?
        && let Some(original) = Original::load(batch, place)?
        && let Some(options) = options(batch, job.0, job.1)?
    {
        let mut index = Index::open(batch, at, job, &options)?;
        index.record_dead_cancel(offset, &original.message()?)?;
        index.finish()?;
    }
    letter::remove(batch, place)
}

/// Cancels children, and stores that outcome.
pub fn children(batch: &mut Batch, at: ApplyContext, links: &[Link]) -> storage::Result<()> {
    let outcome = |link: &Link| (link.clone(), Outcome::new(ChildState::Cancelled, ""));
    outcomes::store(batch, at, links.iter().map(outcome).collect())?;
    for links in links.chunk_by(|a, b| a.child.place() == b.child.place()) {
        let place = links[0].child.place();
        if let Some(options) = options(batch, place.0, place.1)? {
            let offsets = links.iter().map(|link| link.child.offset);
            messages(batch, at, (place, &options), offsets)?;
        }
    }
    Ok(())
}

impl Index<'_> {
    /// Removes an item, or marks it if a live lease holds it. Returns the lease at the first mark.
    fn cancel(&mut self, offset: Offset) -> storage::Result<Option<LeaseId>> {
        self.keep_in_new_index(offset);
        let (at, item) = (self.at, self.item(offset)?);
        if item.status() != Status::Leased || item.until <= at.lease_time {
            match item.status() {
                Status::Leased => self.end_attempt(offset, DeliveryOutcome::Cancelled, "")?,
                _ => self.record_cancel(offset)?,
            }
            return self.remove(offset, LetGo::Lost).map(|()| None);
        }
        if item.is_cancelled() {
            return Ok(None);
        }
        item.cancelled_at = at.version.index;
        let lease = item.lease();
        let key = keys::steps::cancel(self.place.0, self.place.1, self.place.2, offset);
        self.batch.put(key, Vec::new());
        Ok(lease)
    }

    /// Lets a lease expire after the grace time, if it holds only cancelled messages.
    fn begin_grace(&mut self, id: LeaseId) -> storage::Result<()> {
        let key = keys::topics::lease(self.place.0, self.place.1, &id.text());
        let mut lease = Lease {
            id,
            record: record::required(self.batch, &key)?,
        };
        let held = self.find_offsets(id, &lease.granted())?.held;
        if self.are_cancelled(&held)? {
            lease.record.expires = self.at.lease_time.saturating_add(CANCEL_GRACE_MS);
            self.expire_at(held, lease.record.expires)?;
            record::store(self.batch, key, &lease.record);
        }
        Ok(())
    }
}
