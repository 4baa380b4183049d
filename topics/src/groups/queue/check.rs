//! The rules of the options of groups and of their indexes ([`crate::check`]).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use storage::check::{Fields, under, violation};
use storage::keys::Kind;
use storage::keys::queues::{self as keys, Part};
use storage::keys::topics as topic_keys;
use storage::{Direction, KeyRange, Result, ensure};
use types::ids::{LeaseTimeMs, Offset, TopicId};

use super::numbers::{Lists, NOBODY, lists_of, with_priority};
use super::records::{Item, Lane, Links, List, NextTurn, Place, Share, Status, Summary};
use super::shares::{Loads, all_loads};
use super::{due, options};
use crate::check::state::State;
use crate::groups::lease::Lease;
use crate::groups::lease_id::LeaseId;
use crate::groups::record::{self, Cursor, Group};
use crate::groups::steps::stored::head_key;
use crate::{fetch, message};

pub(crate) fn queue(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, name) = (fields.u32()?, fields.name()?);
    let partitions = state.partitions_with_queues(topic)?;
    let options = options::options(state.read, topic, &name)?;
    let options = options.ok_or_else(|| violation("the key is too long"))?;
    let group: Option<Group> = record::load(state.read, &topic_keys::group(topic, &name))?;
    ensure!(
        group.is_some_and(|group| group.complete),
        "group {name:?} of topic {topic} has options, but no positions"
    );
    if options.cap().is_some() {
        loads(state, (topic, &name), partitions)?;
    }
    let Some(dead) = options.dead_letter else {
        return Ok(());
    };
    ensure!(
        state.partitions_with_queues(dead.topic_id)? == dead.partitions,
        "the dead-letter topic of group {name:?} has another number of partitions"
    );
    let (mut seen, mut pending) = (BTreeSet::new(), vec![dead.topic_id]);
    while let Some(next) = pending.pop() {
        ensure!(
            next != topic,
            "the dead letters of group {name:?} go in a loop"
        );
        if seen.insert(next) {
            let queues = options::all(state.read, Some(next))?.into_iter();
            pending.extend(queues.filter_map(|(_, _, of)| Some(of.dead_letter?.topic_id)));
        }
    }
    Ok(())
}

/// The loads of a group count the leased items of each user.
fn loads(state: &State<'_>, (topic, group): (TopicId, &str), partitions: u32) -> Result<()> {
    let mut found = BTreeMap::new();
    for place in (0..partitions).map(|partition| (topic, group, partition)) {
        for (_, offset) in due::leased(state.read, place, usize::MAX)? {
            let user = item_at(state, place, offset)?.share.unwrap_or(NOBODY);
            *found.entry(user).or_insert(0) += 1;
        }
    }
    found.remove(&NOBODY);
    ensure!(
        found == all_loads(state.read, topic, group)?,
        "group {group:?} has miscounted the leases of a user"
    );
    Ok(())
}

/// The numbers of the items in a partition's index.
#[derive(Debug, Default, PartialEq, Eq)]
struct Counts {
    open: u64,
    leased: u64,
    delayed: u64,
    copies: u64,
    /// The items in lanes.
    ready: u64,
    /// The items in chains.
    chained: u64,
}

/// The cursor counts the items, and its lanes and the chains lead to all that belong into one.
pub(crate) fn summary(state: &State<'_>, place: Place<'_>, cursor: &Cursor) -> Result<()> {
    let summary = cursor.queue.unwrap_or_default();
    let (mut found, mut first) = (Counts::default(), None);
    for pair in under(state.read, &prefix(place, Part::Item)) {
        let (key, stored) = pair?;
        let item: Item = record::decode(&key, &stored)?;
        first = first.or(Some(number_in(&key)));
        found.open += 1;
        found.leased += u64::from(item.status() == Status::Leased);
        found.delayed += u64::from(item.status() == Status::Delayed);
        found.copies += u64::from(item.has_copy);
        found.ready += u64::from(matches!(item.status(), Status::Fresh | Status::Retry));
        found.chained += u64::from(item.chain.is_some());
    }
    let (committed, first) = (cursor.committed, first.unwrap_or(cursor.next));
    ensure!(
        committed == first,
        "it is at {committed}, but {first} is the first open offset"
    );
    let counted = Counts {
        open: cursor.open,
        leased: summary.leased,
        delayed: summary.delayed,
        copies: summary.copies,
        ready: in_lanes(state, place, summary)?,
        chained: in_chains(state, place)?,
    };
    ensure!(
        found == counted,
        "it has {counted:?}, but its items are {found:?}"
    );
    let (mut found, counted) = ((0, 0), (cursor.copies, cursor.copy_bytes));
    let copies = topic_keys::group_partition_prefix(Kind::JobCopy, place.0, place.1, place.2);
    for pair in under(state.read, &copies) {
        found = (found.0 + 1, found.1 + pair?.1.len() as u64);
    }
    // Entries before version 15 of apply count none.
    ensure!(
        [found, (0, 0)].contains(&counted),
        "it counts the copies and their bytes as {counted:?} instead of {found:?}"
    );
    Ok(())
}

/// A list of lanes with its holder, if the group has a cap, and its priority.
type Lanes = (Option<u64>, u32, List);

/// Returns the lists of lanes. Exactly the shares of the holders below the cap have a turn.
fn lists_of_lanes(state: &State<'_>, place: Place<'_>, mut summary: Summary) -> Result<Vec<Lanes>> {
    let all = summary.priorities().iter();
    let all = Vec::from_iter(all.map(|priority| (None, *priority, *summary.turns_of(*priority))));
    let options = options::options(state.read, place.0, place.1)?.unwrap_or_default();
    if options.cap().is_none() {
        return Ok(all);
    }
    let mut with_turn = BTreeSet::new();
    for (_, priority, turns) in all {
        walk(turns, |number| {
            with_turn.insert((number, priority));
            Ok(record::required::<Share>(state.read, &key(place, Part::Share, number))?.in_turns)
        })?;
    }
    let (loads, mut lists) = (Loads::new(place, &options), Vec::new());
    for pair in under(state.read, &prefix(place, Part::Share)) {
        let (key, stored) = pair?;
        let (number, share): (_, Share) = (number_in(&key), record::decode(&key, &stored)?);
        let user = with_priority(number, share.priority);
        let has_room = loads.has_room(state.read, user)?;
        ensure!(
            [
                share.has_turn,
                with_turn.contains(&(number, share.priority))
            ] == [has_room; 2],
            "the turn of share {user:x} does not follow its load"
        );
        ensure!(share.lanes.first.is_some(), "the share {user:x} is empty");
        lists.push((Some(user), share.priority, share.lanes));
    }
    Ok(lists)
}

/// Returns the number of items in the lanes. Each lane must have a turn and items of its own.
fn in_lanes(state: &State<'_>, place: Place<'_>, summary: Summary) -> Result<u64> {
    let (mut ready, mut with_turn) = (0, 0);
    for (share, priority, lanes) in lists_of_lanes(state, place, summary)? {
        with_turn += walk(lanes, |number| {
            let mut lane: Lane = record::required(state.read, &key(place, Part::Lane, number))?;
            ensure!(
                lane.first().is_some(),
                "the empty lane {number:x} has a turn"
            );
            for status in [Status::Retry, Status::Fresh] {
                ready += walk(*lane.list(status), |offset| {
                    let item = item_at(state, place, offset)?;
                    let found = (item.status(), item.share, item.priority, item.lane);
                    let belongs = found == (status, share, priority, number);
                    ensure!(belongs, "offset {offset} is in the wrong lane");
                    Ok(item.in_lane)
                })?;
            }
            Ok(lane.in_turns)
        })?;
    }
    let mut lanes = under(state.read, &prefix(place, Part::Lane));
    let lanes = lanes.try_fold(0, |lanes, pair| pair.map(|_| lanes + 1))?;
    ensure!(
        lanes == with_turn,
        "only {with_turn} of {lanes} lanes have a turn"
    );
    Ok(ready)
}

/// Returns the number of items in the chains. The first item of a chain is never blocked, and only
/// the first can be ready.
fn in_chains(state: &State<'_>, place: Place<'_>) -> Result<u64> {
    let mut chained = 0;
    for pair in under(state.read, &prefix(place, Part::Chain)) {
        let (key, stored) = pair?;
        let (number, chain): (_, List) = (number_in(&key), record::decode(&key, &stored)?);
        ensure!(chain.first.is_some(), "the chain {number:x} is empty");
        chained += walk(chain, |offset| {
            let item = item_at(state, place, offset)?;
            ensure!(
                item.chain == Some(number),
                "offset {offset} is in the wrong chain"
            );
            let (status, is_first) = (item.status(), chain.first == Some(offset));
            let fits = match status {
                Status::Blocked => !is_first,
                Status::Fresh | Status::Retry => is_first,
                Status::Leased | Status::Delayed => true,
            };
            ensure!(
                fits,
                "offset {offset} is {status:?} at the wrong place in its chain"
            );
            Ok(item.in_chain)
        })?;
    }
    Ok(chained)
}

/// Follows a linked list, and returns its length. `visit` returns the links of a record.
fn walk(list: List, mut visit: impl FnMut(u64) -> Result<Links>) -> Result<u64> {
    let (mut previous, mut next, mut len) = (None, list.first, 0);
    while let Some(number) = next {
        let links = visit(number)?;
        // This also ends the walk if the list has a cycle.
        let is_linked = previous.is_none() || (links.previous == previous && next != list.first);
        ensure!(is_linked, "a list of the index is broken at {number}");
        (previous, next, len) = (next, links.next, len + 1);
    }
    ensure!(
        previous == list.last,
        "a list of the index does not reach its end"
    );
    Ok(len)
}

pub(crate) fn index_record(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    const ITEM: u8 = Part::Item as u8;
    const CHAIN: u8 = Part::Chain as u8;
    const LANE: u8 = Part::Lane as u8;
    const DELAY: u8 = Part::Delay as u8;
    const SHARE: u8 = Part::Share as u8;
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let place = (topic, group.as_str(), partition);
    if key.starts_with(&keys::rounds_prefix(topic, &group)) {
        cursor_at(state, (topic, &group, 0))?;
        return record::decode::<NextTurn>(key, stored).map(drop);
    }
    if key.starts_with(&keys::loads_prefix(topic, &group)) || fields.rest().first() == Some(&SHARE)
    {
        // With a cap, `queue` and `summary` check these records.
        let options = options::options(state.read, topic, &group)?.unwrap_or_default();
        ensure!(options.cap().is_some(), "group {group:?} has no cap");
        return Ok(());
    }
    let cursor = cursor_at(state, place)?;
    ensure!(cursor.queue.is_some(), "group {group:?} has no index");
    match (fields.byte()?, fields.u64()?) {
        (ITEM, offset) => item(state, place, &cursor, offset, &record::decode(key, stored)?),
        (DELAY, at) => waits_until(state, place, fields.u64()?, Status::Delayed, at),
        // `summary` follows these lists.
        (CHAIN | LANE, _) => Ok(()),
        (part, _) => Err(violation(format!("an index has no part {part}"))),
    }
}

fn item(
    state: &State<'_>,
    place: Place<'_>,
    cursor: &Cursor,
    offset: Offset,
    item: &Item,
) -> Result<()> {
    let ((topic, group, partition), summary) = (place, cursor.queue.unwrap_or_default());
    let was_granted = item.until > 0 || item.has_steps;
    let end = if was_granted {
        summary.granted_end
    } else {
        cursor.next
    };
    ensure!(
        offset < end.min(cursor.next),
        "offset {offset} is beyond the index"
    );
    let (status, until) = (item.status(), item.until);
    let is_found = match status {
        Status::Leased => {
            let deadline = topic_keys::deadline(topic, group, partition, until, offset);
            item.lease().is_some() && state.has(&deadline)?
        }
        Status::Delayed => {
            (summary.first_delay..=summary.last_delay).contains(&until)
                && state.has(&keys::delay(topic, group, partition, until, offset))?
        }
        Status::Blocked => item.chain.is_some(),
        Status::Fresh | Status::Retry => true,
    };
    ensure!(is_found, "offset {offset} would stay {status:?} for ever");
    if let Some(lease) = item.lease() {
        let expires = (status == Status::Leased).then_some(until);
        held_by(state, place, lease, offset..offset + 1, expires)?;
    }
    let has_copy = !item.has_copy || state.has(&keys::job_copy(topic, group, partition, offset))?;
    ensure!(has_copy, "the copy of offset {offset} is missing");
    ensure!(
        !item.has_steps || state.has(&head_key(place, offset))?,
        "the steps of offset {offset} are missing"
    );
    ensure!(
        !item.has_waited || item.lease().is_none(),
        "offset {offset} waits in a lease"
    );
    let listed = storage::keys::steps::cancel(topic, group, partition, offset);
    ensure!(
        !item.is_cancelled() || (status == Status::Leased && state.has(&listed)?),
        "the cancelled offset {offset} is not leased, or not listed"
    );
    // Retention may have removed the message.
    if let Some(fetched) = fetch::fetch_one(state.read, (topic, group), partition, offset)?
        && let Some(options) = options::options(state.read, topic, group)?
    {
        let lists = lists_of(&options, Some(&fetched.message()?))?;
        let fits = lists
            == Lists {
                holder: item.share,
                lane: item.lane,
                chain: item.chain,
                priority: item.priority,
            };
        ensure!(fits, "offset {offset} was indexed for other options");
    }
    Ok(())
}

pub(crate) fn job_copy(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (topic, group, partition) = (fields.u32()?, fields.name()?, fields.u32()?);
    let offset = fields.u64()?;
    let place = (topic, group.as_str(), partition);
    let cursor = cursor_at(state, place)?;
    let is_known = match offset >= cursor.next {
        true => cursor.copies_ahead() > 0,
        false => item_at(state, place, offset)?.has_copy,
    };
    ensure!(is_known, "the copy of offset {offset} would stay for ever");
    state.renderable(&message::decode(key, stored)?)
}

/// Requires an item that has this status until a lease time.
pub(crate) fn waits_until(
    state: &State<'_>,
    place: Place<'_>,
    offset: Offset,
    status: Status,
    at: LeaseTimeMs,
) -> Result<()> {
    let item = item_at(state, place, offset)?;
    let waits = (item.status(), item.until) == (status, at);
    ensure!(waits, "offset {offset} is not {status:?} until {at}");
    Ok(())
}

/// Requires a lease that was granted these offsets and, if `expires` is given, ends then.
pub(crate) fn held_by(
    state: &State<'_>,
    (topic, group, partition): Place<'_>,
    id: LeaseId,
    mut offsets: Range<Offset>,
    expires: Option<LeaseTimeMs>,
) -> Result<()> {
    let text = id.text();
    let record = record::load(state.read, &topic_keys::lease(topic, group, &text))?;
    let record = record.ok_or_else(|| violation(format!("lease {text} does not exist")))?;
    let lease = Lease { id, record };
    ensure!(
        lease.record.partition == partition && offsets.all(|offset| lease.was_granted(offset)),
        "lease {text} holds an offset that it was never granted"
    );
    let ends_then = expires.is_none_or(|expires| expires == lease.record.expires);
    ensure!(ends_then, "lease {text} expires at another time");
    Ok(())
}

/// Returns the number of items in a range that a lease holds.
pub(crate) fn count_held(
    state: &State<'_>,
    place: Place<'_>,
    lease: LeaseId,
    offsets: Range<Offset>,
) -> Result<u64> {
    let [start, end] = [offsets.start, offsets.end].map(|offset| key(place, Part::Item, offset));
    let mut held = 0;
    for pair in state
        .read
        .scan(&KeyRange::new(start, end), Direction::Forward)
    {
        let (key, stored) = pair?;
        held += u64::from(record::decode::<Item>(&key, &stored)?.lease() == Some(lease));
    }
    Ok(held)
}

/// Returns the position of a group in a partition, which must exist.
pub(crate) fn cursor_at(state: &State<'_>, (topic, group, partition): Place<'_>) -> Result<Cursor> {
    let cursor = record::load(state.read, &topic_keys::cursor(topic, group, partition))?;
    let missing = || format!("group {group:?} has no position in partition {partition}");
    cursor.ok_or_else(|| violation(missing()))
}

/// Returns an item, which must exist.
pub(crate) fn item_at(state: &State<'_>, place: Place<'_>, offset: Offset) -> Result<Item> {
    let item = record::load(state.read, &key(place, Part::Item, offset))?;
    item.ok_or_else(|| violation(format!("offset {offset} is not in the index")))
}

fn prefix((topic, group, partition): Place<'_>, part: Part) -> Vec<u8> {
    keys::part_prefix(topic, group, partition, part).into()
}

fn key(place: Place<'_>, part: Part, number: u64) -> Vec<u8> {
    keys::numbered(&prefix(place, part), number).into()
}

/// Returns the number at the end of a [`key`].
fn number_in(key: &[u8]) -> u64 {
    key.last_chunk()
        .map_or(0, |bytes| u64::from_be_bytes(*bytes))
}
