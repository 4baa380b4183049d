//! Lists the messages in the index of a queue, with their states.

use std::ops::Range;

use storage::keys::queues::{Part, numbered, part_prefix};
use storage::{Direction, KeyRange, Pair, Read, Result, keys};
use types::ids::{Offset, WallTimeUs};
use types::pending::{PendingMessage, PendingState};

use super::records::{Item, Place, Status};
use crate::fetch;
use crate::groups::record::{self, Cursor};

/// Returns the messages with these offsets that a group's partition has indexed and is not done
/// with, in offset order. Their users and keys cost a read of each message, so they are empty
/// unless `with_senders` is set.
pub fn pending<'a>(
    read: &'a dyn Read,
    place: Place<'a>,
    offsets: Range<Offset>,
    with_senders: bool,
) -> Result<impl Iterator<Item = Result<PendingMessage>> + 'a> {
    let (topic, group, partition) = place;
    let cursor: Option<Cursor> =
        record::load(read, &keys::topics::cursor(topic, group, partition))?;
    let cursor = cursor.unwrap_or_default();
    // The keys before the position are tombstones.
    let start = offsets.start.max(cursor.committed);
    let end = offsets.end.min(cursor.next).max(start);
    let prefix = part_prefix(topic, group, partition, Part::Item);
    let items = KeyRange::new(numbered(&prefix, start), numbered(&prefix, end));
    let pairs = read.scan(&items, Direction::Forward);
    Ok(pairs.map(move |pair| -> Result<PendingMessage> {
        let mut pending = of_item(pair?)?;
        if with_senders
            && let Some(found) = fetch::fetch_one(read, (topic, group), partition, pending.offset)?
        {
            let message = found.message()?;
            (pending.user, pending.key) = (message.author()?, message.key.to_owned());
        }
        Ok(pending)
    }))
}

fn of_item((key, stored): Pair) -> Result<PendingMessage> {
    let offset = keys::topics::split_segment(&key);
    let item: Item = record::decode(&key, &stored)?;
    let state = match item.status() {
        Status::Blocked => PendingState::Blocked,
        Status::Fresh | Status::Retry => PendingState::Ready,
        Status::Leased if item.is_cancelled() => PendingState::Cancelled,
        Status::Leased => PendingState::Running,
        Status::Delayed if item.has_waited => PendingState::Waiting,
        Status::Delayed => PendingState::Delayed,
    };
    let is_delayed = item.status() == Status::Delayed;
    let available_at = item
        .queued_at
        .filter(|at| is_delayed && *at < WallTimeUs::MAX);
    Ok(PendingMessage {
        offset: offset.map_err(|error| record::corrupt(&key, &error.to_string()))?,
        user: String::new(),
        key: String::new(),
        state,
        attempts: item.deliveries,
        error: item.error,
        available_at,
    })
}
