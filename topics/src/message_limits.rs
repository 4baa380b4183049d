//! Limits on the messages that each user creates in a topic. ADR 0053 has the reasons.
//!
//! A user's count is a list of slots, oldest first. Each has the lease time of its last message
//! and its number of messages (u64 each). All messages of a slot count until `per_seconds` after
//! that time.

use std::collections::BTreeMap;

use storage::check::{under, versioned, violation};
use storage::keys::{Kind, message_limits as keys};
use storage::{Batch, Direction, KeyRange, Read, Result, ensure};
use types::Error;
use types::command::{Command, CommandKind};
use types::ids::{LeaseTimeMs, TopicId};
use types::limits::MESSAGE_COUNT_SLOTS;
use types::message_limit::{CountMessages, MessageLimit};
use types::outcome::Rejection;

use crate::check::state::State;
use crate::limits::MESSAGE_COUNTS_SWEPT;

const MS_PER_SECOND: u64 = 1_000;

/// Messages that a user has created at about the same time.
#[derive(Clone, Copy)]
struct Slot {
    last: LeaseTimeMs,
    messages: u64,
}

/// The messages that the commands of one envelope count.
#[derive(Default)]
pub struct Demand {
    /// For each topic and user, the number of the last command, and the sum of the messages.
    sums: BTreeMap<(TopicId, String), (usize, u64)>,
    commands: usize,
}

impl Demand {
    /// Adds the next commands of the envelope.
    pub fn add(&mut self, commands: &[Command]) {
        for (number, command) in (self.commands..).zip(commands) {
            if let Some(CommandKind::CountMessages(count)) = &command.kind {
                let of = (count.topic_id, count.user.clone());
                let sum = self.sums.entry(of).or_default();
                *sum = (number, sum.1.saturating_add(count.messages));
            }
        }
        self.commands += commands.len();
    }

    /// Returns the rejection of the envelope if it exceeds a limit at the lease time `now`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn rejection(&self, read: &dyn Read, now: LeaseTimeMs) -> Result<Option<Rejection>> {
        for ((topic, user), &(command, messages)) in &self.sums {
            if let Some(limit) = limit_of(read, *topic, user)? {
                let stored = read.get(&keys::count(*topic, user))?;
                let slots = recent(stored.as_deref(), limit, now)?;
                if let Some(error) = refusal(&slots, limit, messages, now) {
                    return Ok(Some(Rejection::Refused { command, error }));
                }
            }
        }
        Ok(None)
    }
}

/// Returns the error for `messages` further messages, or `None` if they fit. It does not name the
/// topic, which the user may not be allowed to know.
fn refusal(slots: &[Slot], limit: MessageLimit, messages: u64, now: LeaseTimeMs) -> Option<Error> {
    let (allowed, seconds) = (u64::from(limit.messages), limit.per_seconds);
    let rule = format!("the limit of {allowed} message(s) per {seconds} s for this user");
    let Some(mut room) = allowed.checked_sub(messages) else {
        let message = format!(
            "the write creates {messages} message(s), which is more than {rule}; it cannot \
             succeed even after a wait"
        );
        return Some(Error::over_quota(message, seconds));
    };
    // The newest slot that does not fit has to expire first.
    for slot in slots.iter().rev() {
        if slot.messages > room {
            let wait = (end(slot, limit) - now).div_ceil(MS_PER_SECOND);
            let wait = u32::try_from(wait).unwrap_or(u32::MAX);
            let message = format!("the write exceeds {rule}; try again in {wait} s");
            return Some(Error::over_quota(message, wait));
        }
        room -= slot.messages;
    }
    None
}

/// Adds messages to a user's count, if the user has a limit. [`Demand`] has checked that they fit.
///
/// # Errors
/// If the state cannot be read.
pub fn count(batch: &mut Batch, now: LeaseTimeMs, count: &CountMessages) -> Result<()> {
    let Some(limit) = limit_of(batch, count.topic_id, &count.user)? else {
        return Ok(());
    };
    let key = keys::count(count.topic_id, &count.user);
    let stored = batch.get(&key)?;
    if stored.is_none() {
        sweep(batch, count.topic_id, now)?;
    }
    let mut slots = recent(stored.as_deref(), limit, now)?;
    let width = span_ms(limit).div_ceil(MESSAGE_COUNT_SLOTS as u64).max(1);
    let shared = slots.pop_if(|slot| slot.last / width >= now / width);
    slots.push(Slot {
        last: shared.map_or(now, |slot| slot.last.max(now)),
        messages: (shared.map_or(0, |slot| slot.messages)).saturating_add(count.messages),
    });
    // This happens only after `per_seconds` was raised.
    if slots.len() > MESSAGE_COUNT_SLOTS + 1 {
        let oldest = slots.remove(0);
        slots[0].messages = slots[0].messages.saturating_add(oldest.messages);
    }
    let numbers = slots.iter().flat_map(|slot| [slot.last, slot.messages]);
    batch.put(key, numbers.flat_map(u64::to_be_bytes).collect::<Vec<_>>());
    Ok(())
}

/// Examines the next few counts of a topic, and removes those without recent messages. Each new
/// count does this, so outdated ones are removed faster than they are created.
fn sweep(batch: &mut Batch, topic: TopicId, now: LeaseTimeMs) -> Result<()> {
    let prefix = keys::counts(topic);
    let place = batch.get(&prefix)?;
    let range = KeyRange {
        start: (place.clone())
            .unwrap_or_else(|| [&prefix[..], &[0]].concat())
            .into(),
        ..KeyRange::prefix(&prefix)
    };
    let next = batch.scan(&range, Direction::Forward);
    let next = next.take(MESSAGE_COUNTS_SWEPT + 1);
    let mut next = next.collect::<Result<Vec<_>>>()?.into_iter();
    for (key, stored) in next.by_ref().take(MESSAGE_COUNTS_SWEPT) {
        let user = split(&key)?.1.unwrap_or_default();
        let is_outdated = match limit_of(batch, topic, &user)? {
            Some(limit) => recent(Some(&stored), limit, now)?.is_empty(),
            None => true,
        };
        if is_outdated {
            batch.delete(key);
        }
    }
    match next.next() {
        Some((key, _)) => batch.put(prefix, key),
        None if place.is_some() => batch.delete(prefix),
        None => {}
    }
    Ok(())
}

/// Returns the first lease time after `after` at which some messages stop counting. Reads all
/// counts.
///
/// # Errors
/// If the state cannot be read.
pub fn next_end(read: &dyn Read, after: LeaseTimeMs) -> Result<Option<LeaseTimeMs>> {
    let mut next = None;
    for pair in under(read, &Kind::MessageCount.prefix()) {
        let (key, stored) = pair?;
        if let (topic, Some(user)) = split(&key)?
            && let Some(limit) = limit_of(read, topic, &user)?
        {
            let slots = recent(Some(&stored), limit, after)?;
            next = slots.iter().map(|slot| end(slot, limit)).chain(next).min();
        }
    }
    Ok(next)
}

fn limit_of(read: &dyn Read, topic: TopicId, user: &str) -> Result<Option<MessageLimit>> {
    for user in [Some(user), None] {
        if let Some(stored) = read.get(&keys::limit(topic, user))? {
            return decode_limit(&stored).map(Some);
        }
    }
    Ok(None)
}

fn decode_limit(stored: &[u8]) -> Result<MessageLimit> {
    let limit = serde_json::from_slice(versioned(stored)?.1);
    limit.map_err(|_| violation("the limit of messages is damaged"))
}

/// Returns the slots of a stored count that still count.
fn recent(stored: Option<&[u8]>, limit: MessageLimit, now: LeaseTimeMs) -> Result<Vec<Slot>> {
    let mut slots = decode_slots(stored.unwrap_or_default())?;
    slots.retain(|slot| end(slot, limit) > now);
    Ok(slots)
}

fn decode_slots(stored: &[u8]) -> Result<Vec<Slot>> {
    let (numbers, rest) = stored.as_chunks::<8>();
    let (pairs, single) = numbers.as_chunks::<2>();
    let is_whole = rest.is_empty() && single.is_empty();
    ensure!(is_whole, "the count of messages is damaged");
    let slot = |[last, messages]: &[[u8; 8]; 2]| Slot {
        last: u64::from_be_bytes(*last),
        messages: u64::from_be_bytes(*messages),
    };
    Ok(pairs.iter().map(slot).collect())
}

/// Returns the lease time from which the messages of a slot do not count.
fn end(slot: &Slot, limit: MessageLimit) -> LeaseTimeMs {
    slot.last.saturating_add(span_ms(limit))
}

fn span_ms(limit: MessageLimit) -> u64 {
    u64::from(limit.per_seconds) * MS_PER_SECOND
}

fn split(key: &[u8]) -> Result<(TopicId, Option<String>)> {
    keys::split(key).map_err(|error| violation(error.to_string()))
}

/// The checker's rule for a limit.
pub(crate) fn check_limit(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    state.has_user_limits(split(key)?.0)?;
    ensure!(decode_limit(stored)?.per_seconds > 0, "the span is empty");
    Ok(())
}

/// The checker's rule for a count, and for the place of the sweep.
pub(crate) fn check_count(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let (topic, user) = split(key)?;
    state.has_user_limits(topic)?;
    if user.is_none() {
        let is_count = stored.starts_with(key) && split(stored)?.1.is_some();
        ensure!(is_count, "the sweep is not at a count of the topic");
        return Ok(());
    }
    let slots = decode_slots(stored)?;
    let is_bounded = (1..=MESSAGE_COUNT_SLOTS + 1).contains(&slots.len());
    ensure!(is_bounded, "the count has {} slots", slots.len());
    let ascends = slots.is_sorted_by_key(|slot| slot.last);
    ensure!(ascends, "the slots are not in order");
    Ok(())
}
