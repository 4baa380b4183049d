//! The rules of steps and of cancelled messages ([`crate::check`]).

use std::collections::BTreeSet;

use storage::check::{Fields, under};
use storage::keys::{self, Kind};
use storage::{Direction, KeyRange, Result, ensure};
use types::ids::Offset;
use types::steps::Step;

use super::stored::{self, Head};
use crate::check::state::State;
use crate::fetch;
use crate::groups::children::{check as children, links};
use crate::groups::dead::check as dead;
use crate::groups::queue::check::{cursor_at, item_at};
use crate::groups::queue::records::Place;
use crate::groups::queue::unfinished;
use crate::groups::record::{self, Cursor};
use crate::groups::segment::Segment;

pub(crate) fn step(state: &State<'_>, key: &[u8], value: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let (place, offset) = ((topic, group.as_str(), partition), fields.u64()?);
    if fields.rest().is_empty() {
        return head(state, place, offset, &record::decode(key, value)?);
    }
    let (head_key, step): (_, Step) =
        (stored::head_key(place, offset), record::decode(key, value)?);
    ensure!(
        stored::key_of(&head_key, &step) == key,
        "the record has the key of another one"
    );
    ensure!(
        state.has(&head_key)?,
        "the steps of offset {offset} have no head"
    );
    children::step(state, &step, |link| {
        (link.parent.place(), link.parent.offset) == (place, offset)
    })
}

/// The group knows that the message has records, and the head counts them.
fn head(state: &State<'_>, place: Place<'_>, offset: Offset, head: &Head) -> Result<()> {
    let cursor = cursor_at(state, place)?;
    let is_kept = (cursor.next..cursor.kept_end).contains(&offset);
    let is_known = match cursor.queue {
        _ if is_kept => true,
        Some(_) if head.dead.is_some() => {
            unfinished::item(state.read, place, offset)?.is_none_or(|item| item.has_steps)
        }
        Some(_) => item_at(state, place, offset)?.has_steps,
        None => is_open(state, place, offset)?,
    };
    ensure!(is_known, "the steps of offset {offset} would stay for ever");
    if let Some(letter) = head.dead {
        dead::head(state, (place, offset), letter)?;
    }
    let mut found = Head {
        author: head.author.clone(),
        next_number: head.next_number,
        awaited: head.awaited.clone(),
        joins: head.joins.clone(),
        is_cancelled: head.is_cancelled && is_kept,
        letter: head.letter,
        dead: head.dead,
        repeats_joins: head.repeats_joins,
        ..Head::default()
    };
    let mut running = BTreeSet::new();
    for step in stored::all(state.read, place, offset)? {
        found.count(&step);
        running.extend(links::running(&step).map(|_| step.number));
    }
    for join in &mut found.joins {
        join.running.retain(|number| running.contains(number));
    }
    // Retention may have removed the message.
    if let Some(fetched) = fetch::fetch_one(state.read, (place.0, place.1), place.2, offset)? {
        found.author = fetched.message()?.author()?;
    }
    ensure!(
        found == *head,
        "it is {head:?}, but the message has {found:?}"
    );
    Ok(())
}

/// Returns true if an offset is in a segment that is not done.
fn is_open(state: &State<'_>, place: Place<'_>, offset: Offset) -> Result<bool> {
    let key = |start| keys::topics::segment(place.0, place.1, place.2, start);
    let up_to = KeyRange::new(key(0), key(offset.saturating_add(1)));
    let last = state.read.scan(&up_to, Direction::Reverse).next();
    let Some((key, value)) = last.transpose()? else {
        return Ok(false);
    };
    let segment = Segment::decode(&key, &value)?;
    Ok(offset < segment.start + segment.open())
}

/// A cursor without an index counts the messages that have steps.
pub(crate) fn counted(state: &State<'_>, place: Place<'_>, cursor: &Cursor) -> Result<()> {
    let mut heads = 0;
    if cursor.queue.is_none() {
        let prefix = keys::topics::group_partition_prefix(Kind::Step, place.0, place.1, place.2);
        for pair in under(state.read, &prefix) {
            heads += u64::from(pair?.0.len() == prefix.len() + size_of::<Offset>());
        }
    }
    let counted = cursor.with_steps;
    ensure!(
        heads == counted,
        "it counts {counted} messages with steps instead of {heads}"
    );
    Ok(())
}

pub(crate) fn cancel(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let offset = fields.u64()?;
    let item = item_at(state, (topic, &group, partition), offset)?;
    ensure!(item.is_cancelled(), "offset {offset} is not cancelled");
    Ok(())
}
