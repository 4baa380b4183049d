//! Acknowledges, returns, extends and releases the leased messages of a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use storage::{Batch, Read};
use types::Feature;
use types::children::ChildState;
use types::command::{Ack, Nack, Release, Undeliverable};
use types::history::DeliveryOutcome::{Done, Failed, Released};
use types::ids::{LeaseTimeMs, Offset};
use types::queue::GroupOptions;

use super::due;
use super::index::{Index, LetGo};
use super::records::{Place, Status};
use crate::ApplyContext;
use crate::groups::children::links::Outcome;
use crate::groups::failure::{CommandFailure, invalid, lease_lost};
use crate::groups::lease::{Lease, Selection, held_by};
use crate::groups::lease_id::LeaseId;
use crate::groups::record::Cursor;
use crate::limits::NACK_STEPS_MAX_BYTES;

/// Marks the selected offsets of a lease as done. With a `result`, there must be only one.
pub fn ack(
    batch: &mut Batch,
    at: ApplyContext,
    (place, options): (Place<'_>, &GroupOptions),
    lease: &Lease,
    selection: &Selection<'_>,
    result: Option<&str>,
) -> Result<Cursor, CommandFailure> {
    let mut index = Index::open(batch, at, place, options)?;
    let held = held_by(&index, lease, selection)?.into_iter().flatten();
    if result.is_some() && held.clone().nth(1).is_some() {
        return Err(invalid("a RESULT is for one message; name it with OFFSETS"));
    }
    for offset in held {
        let outcome = Outcome::new(ChildState::Done, result.unwrap_or_default());
        index.end_child(offset, outcome)?;
        index.end_attempt(offset, Done, "")?;
        index.remove(offset, LetGo::Done)?;
    }
    Ok(index.finish()?)
}

/// Marks the offsets up to `upto` as done that the consumer has leased. That includes the expired
/// lease of `upto` itself, but no messages that wait for their first or for another delivery. A
/// consumer without a name has only that lease.
pub fn ack_upto(
    batch: &mut Batch,
    at: ApplyContext,
    options: &GroupOptions,
    command: &Ack,
    upto: Offset,
) -> Result<Cursor, CommandFailure> {
    let place = (command.topic_id, command.group.as_str(), command.partition);
    let mut index = Index::open(batch, at, place, options)?;
    let delivered_end = index.summary.granted_end.max(index.cursor.committed);
    if upto >= delivered_end {
        return Err(invalid(format!(
            "offset {upto} was not delivered to the group yet; only offsets below {delivered_end} \
             were"
        )));
    }
    let has_one = command.consumer_id.is_empty() && Feature::OwnLeases.is_in(at.apply_version);
    let leased = due::leased(index.batch, place, if has_one { 0 } else { usize::MAX })?.into_iter();
    let offsets = leased.map(|(_, offset)| offset).filter(|at| *at < upto);
    let mut leases = BTreeMap::new();
    for offset in offsets.chain([upto]) {
        if let Some(id) = index.get(offset)?.and_then(|item| item.lease())
            && !leases.contains_key(&id)
        {
            leases.insert(id, find(index.batch, place, id)?);
        }
    }
    leases.retain(|_, lease| lease.record.consumer_id == command.consumer_id);
    let mut held = BTreeSet::new();
    for lease in leases.values() {
        let own = held_by(&index, lease, &Selection::default())?.into_iter();
        held.extend(own.flatten().filter(|offset| *offset <= upto));
    }
    if command.strict && !held.contains(&upto) {
        return Err(lease_lost(format!(
            "offset {upto} is already acknowledged, or another consumer holds it"
        )));
    }
    for offset in held {
        index.end_attempt(offset, Done, "")?;
        index.remove(offset, LetGo::Done)?;
    }
    Ok(index.finish()?)
}

fn find(read: &dyn Read, place: Place<'_>, id: LeaseId) -> Result<Lease, CommandFailure> {
    Lease::find(read, place.0, place.1, &id.text())
}

/// Counts the deliveries of the selected offsets as failed, or does what else the command says.
pub fn nack(
    batch: &mut Batch,
    at: ApplyContext,
    options: &GroupOptions,
    command: &Nack,
    (lease, selection): (&Lease, &Selection<'_>),
) -> Result<(), CommandFailure> {
    let place = (
        command.topic_id,
        command.group.as_str(),
        lease.record.partition,
    );
    let mut index = Index::open(batch, at, place, options)?;
    let held = held_by(&index, lease, selection)?;
    let recorded_error = index.error_to_record(&held, &command.error)?;
    for offset in held.into_iter().flatten() {
        index.let_go(offset, LetGo::Returned)?;
        let is_failure = command.rejects || !command.is_free;
        let outcome = if is_failure { Failed } else { Released };
        index.end_attempt(offset, outcome, recorded_error)?;
        let item = index.item(offset)?;
        if !command.error.is_empty() {
            item.error.clone_from(&command.error);
        }
        if command.rejects {
            index.give_up(offset)?;
        } else if command.is_free {
            item.deliveries = item.deliveries.saturating_sub(1);
            index.retry_at(offset, at.lease_time.saturating_add(command.delay_ms))?;
        } else {
            let delay_ms = Some(command.delay_ms).filter(|ms| *ms > 0);
            index.fail(offset, at.lease_time, delay_ms, str::to_owned)?;
        }
        if index.moved_bytes > NACK_STEPS_MAX_BYTES {
            return Err(invalid(format!(
                "the steps of these dead letters exceed the limit of {NACK_STEPS_MAX_BYTES} bytes; \
                 return fewer offsets at once"
            )));
        }
    }
    index.finish()?;
    Ok(())
}

/// Lets the offsets of a live lease expire at another time, unless all are cancelled. Returns the
/// end of the lease.
pub fn extend(
    batch: &mut Batch,
    at: ApplyContext,
    (place, options): (Place<'_>, &GroupOptions),
    lease: &Lease,
    expires: LeaseTimeMs,
) -> Result<LeaseTimeMs, CommandFailure> {
    let mut index = Index::open(batch, at, place, options)?;
    let held = held_by(&index, lease, &Selection::default())?;
    if index.are_cancelled(&held)? {
        return Ok(lease.record.expires);
    }
    index.expire_at(held, expires)?;
    index.finish()?;
    Ok(expires)
}

/// Undoes the deliveries of a lease from an offset on. If there is a `failure`, the first of them
/// counts as failed instead. Returns the released offsets.
pub fn release(
    batch: &mut Batch,
    at: ApplyContext,
    options: &GroupOptions,
    command: &Release,
    (lease, mut failure): (&Lease, Option<&Undeliverable>),
) -> Result<Vec<Range<Offset>>, CommandFailure> {
    let place = (
        command.topic_id,
        command.group.as_str(),
        lease.record.partition,
    );
    let mut index = Index::open(batch, at, place, options)?;
    let mut released = held_by(&index, lease, &Selection::default())?;
    released.retain(|one| one.start >= command.from_offset);
    for offset in released.iter().cloned().flatten() {
        index.let_go(offset, LetGo::Returned)?;
        if let Some(Undeliverable { error, delay_ms }) = failure.take() {
            index.end_attempt(offset, Failed, error)?;
            index.item(offset)?.error.clone_from(error);
            let delay_ms = options.deliveries_max().is_none().then_some(*delay_ms);
            index.fail(offset, at.lease_time, delay_ms, str::to_owned)?;
        } else {
            index.end_attempt(offset, Released, "")?;
            let item = index.item(offset)?;
            item.deliveries = item.deliveries.saturating_sub(1);
            index.retry_at(offset, at.lease_time)?;
        }
    }
    index.finish()?;
    Ok(released)
}

/// Ends all leases of a partition after a restore. Their messages can be granted at once, even
/// after their last delivery, because their consumers have not failed.
pub fn end_leases(
    batch: &mut Batch,
    at: ApplyContext,
    place: Place<'_>,
    options: &GroupOptions,
) -> storage::Result<()> {
    let leases = super::removal::leases(batch, place)?;
    let mut index = Index::open(batch, at, place, options)?;
    for lease in leases {
        for offset in lease.granted().into_iter().flatten() {
            let Some(item) = index
                .get(offset)?
                .filter(|item| item.lease() == Some(lease.id))
            else {
                continue;
            };
            index.let_go(offset, LetGo::Lost)?;
            if item.status() == Status::Leased {
                index.end_attempt(offset, Released, "the cluster was restored")?;
                index.retry_at(offset, at.lease_time)?;
            }
        }
    }
    index.finish().map(drop)
}
