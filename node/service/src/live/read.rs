//! Reads the next events of a subscription from a snapshot. Nothing here has side effects, so a
//! read can be repeated on another thread, or when there is memory for its events.

use std::sync::Arc;

use sql::LiveQuery;
use sql::query::RowReader;
use storage::{KeyRange, Read};
use topics::changes::{self, ChangeLog, Changes, RowChange};
use types::ids::Version;
use types::{Error, ErrorCode};

use super::events::{Column, Event, Row};
use crate::capacity::share::Share;
use crate::limits::{LIVE_MEMORY_MAX_BYTES, LIVE_READ_MAX, LIVE_READ_MAX_BYTES};
use crate::live::relay::Unread;
use crate::state::consensus::View;

/// Reasons of [`Event::Reset`].
pub(super) const TOO_OLD: &str = "the changes since this position are no longer kept";
pub(super) const IN_MEMORY: &str = "a table in memory keeps no changes from which to resume";
const CLEARED: &str = "all rows were removed";

/// The query of a subscription, with the columns of its events.
pub(super) struct Followed {
    pub query: LiveQuery,
    pub columns: Arc<[Column]>,
    /// The memory of the query.
    pub _memory: Share<String>,
}

/// The first rows that are still to be sent.
#[derive(Clone)]
pub(super) struct FirstRows {
    /// The state that has them.
    pub view: View,
    /// Their keys, in the order in which they are sent.
    pub ranges: Arc<[KeyRange]>,
    /// The next range, and the last key that was read in it.
    pub next: (usize, Option<Vec<u8>>),
}

/// The events of one read.
#[derive(Default)]
pub(super) struct Found {
    pub events: Vec<Event>,
    /// The memory of the events.
    pub bytes: usize,
    /// True if the commit of the last event has further events.
    pub is_unfinished: bool,
    /// See [`super::Events::is_indivisible`].
    pub is_indivisible: bool,
    /// Number of rows or changes that were read, including those that gave no event.
    count: usize,
}

/// The position of a subscription after a read of changes.
pub(super) enum Reached {
    /// There are more changes after this position.
    Part(Version),
    /// The change after `position` has an event, which must wait until it is known whether its
    /// commit has another. The following changes up to `searched` have none.
    Undecided {
        position: Version,
        searched: Version,
    },
    /// The changes of a table in memory were read up to the version `to`.
    Relayed { to: Version, has_more: bool },
    /// All changes of the snapshot were read.
    End,
    /// The subscription must begin again, for this reason.
    Reset(&'static str),
}

impl Found {
    pub fn push(&mut self, event: Event) {
        self.bytes += event.bytes();
        self.events.push(event);
    }

    /// Takes the last event back.
    fn pop(&mut self) {
        if let Some(event) = self.events.pop() {
            self.bytes -= event.bytes();
            self.is_unfinished = self.events.last().and_then(Event::commit) == event.commit();
        }
    }

    /// Counts a row or change, and returns true if there is room for another.
    fn has_room_after(&mut self, event: Option<Event>) -> sql::Result<bool> {
        self.count += 1;
        event.into_iter().for_each(|event| self.push(event));
        // A subscription would wait for ever for this much memory.
        if self.bytes > LIVE_MEMORY_MAX_BYTES / 4 {
            let message = "a row is too large for a subscription; select fewer columns";
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
        Ok(self.count < LIVE_READ_MAX && self.bytes < LIVE_READ_MAX_BYTES)
    }
}

impl Followed {
    /// Returns the next of the first rows, and those that are left.
    pub fn rows(&self, rows: &FirstRows) -> sql::Result<(Found, Option<FirstRows>)> {
        let mut found = Found::default();
        let (first, mut last) = rows.next.clone();
        let state = &*rows.view.state;
        let reader = self.query.rows(state)?;
        for (at, range) in rows.ranges.iter().enumerate().skip(first) {
            let mut range = range.clone();
            if let Some(last) = last.take() {
                range.start = [&last[..], &[0]].concat().into();
            }
            if range.is_empty() {
                continue;
            }
            let has_ended = self.query.scan((state, &reader), &range, |key, row| {
                let id = self.query.row_id(&key)?;
                let event = row.map(|row| Event::Row(Row::new(id, &row, &self.columns)));
                last = Some(key);
                found.has_room_after(event)
            })?;
            if !has_ended {
                let next = (at, last);
                return Ok((
                    found,
                    Some(FirstRows {
                        next,
                        ..rows.clone()
                    }),
                ));
            }
            last = None;
        }
        Ok((found, None))
    }

    /// Returns the next changes after `position`. A read that is full looks ahead in the commit of
    /// its last event, to learn whether that has another. `searched` is that of the previous read,
    /// if it was [`Reached::Undecided`].
    pub fn changes(
        &self,
        state: &dyn Read,
        log: &ChangeLog,
        position: Version,
        searched: Option<Version>,
    ) -> sql::Result<(Found, Reached)> {
        let (reader, mut found) = (self.query.changes(), Found::default());
        let Some(changes) = self.unsearched(state, log, position, searched)? else {
            return Ok((found, Reached::Reset(TOO_OLD)));
        };
        let (mut reached, mut has_room) = (position, true);
        // The position before the last event, as long as its commit has not ended.
        let mut undecided = None;
        for change in changes {
            let (at, change) = change?;
            undecided = undecided.filter(|_| at.index == reached.index);
            if change.key.is_empty() {
                found.is_unfinished = undecided.is_some();
                return Ok((found, Reached::Reset(CLEARED)));
            }
            match undecided {
                None if !has_room => return Ok((found, Reached::Part(reached))),
                Some(position) if found.count >= 2 * LIVE_READ_MAX => {
                    found.pop();
                    let searched = reached;
                    return Ok((found, Reached::Undecided { position, searched }));
                }
                _ => {}
            }
            let event = self.event(&reader, at, &change)?;
            if event.is_some() {
                if !has_room {
                    found.is_unfinished = true;
                    return Ok((found, Reached::Part(reached)));
                }
                undecided = Some(reached);
            }
            has_room = found.has_room_after(event)?;
            reached = searched.map_or(at, |searched| searched.max(at));
        }
        Ok((found, Reached::End))
    }

    /// Returns the events for the next changes of a table in memory.
    pub fn relayed(&self, unread: &Unread) -> sql::Result<(Found, Reached)> {
        let (reader, mut found) = (self.query.changes(), Found::default());
        for (at, change) in unread.changes() {
            if !found.has_room_after(self.event(&reader, at, &change)?)? {
                let (to, has_more) = (at, true);
                return Ok((found, Reached::Relayed { to, has_more }));
            }
        }
        let (to, has_more) = (unread.to, unread.has_more);
        Ok((found, Reached::Relayed { to, has_more }))
    }

    /// Returns the changes after `position`, or none if one is no longer kept. With `searched`,
    /// returns the first of them and those after `searched`.
    fn unsearched<'a>(
        &self,
        state: &'a dyn Read,
        log: &ChangeLog,
        position: Version,
        searched: Option<Version>,
    ) -> storage::Result<Option<Changes<'a>>> {
        let after = |position| changes::after(state, log, self.query.access.owner(), position);
        let Some(searched) = searched else {
            return after(position);
        };
        let both = after(position)?.zip(after(searched)?);
        Ok(both.map(|(first, rest)| Box::new(first.take(1).chain(rest)) as Changes<'a>))
    }

    /// Returns the event for a change, or none if the row satisfies the condition neither before
    /// nor after it.
    fn event(
        &self,
        reader: &RowReader,
        at: Version,
        change: &RowChange,
    ) -> sql::Result<Option<Event>> {
        let id = self.query.row_id(&change.key)?;
        let row = |stored: Option<&[u8]>| -> sql::Result<Option<Row>> {
            let row = stored.map(|stored| self.query.row(reader, &change.key, stored));
            let row = row.transpose()?.flatten();
            Ok(row.map(|row| Row::new(id, &row, &self.columns)))
        };
        let (before, after) = (change.before.as_deref(), change.after.as_deref());
        Ok(match (row(before)?, row(after)?) {
            (None, None) => None,
            (None, Some(after)) => Some(Event::Insert(after)),
            (Some(before), Some(after)) => Some(Event::Update(before, after)),
            (Some(before), None) => Some(Event::Delete(before, at)),
        })
    }
}
