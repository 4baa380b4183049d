//! Reads the next events of a subscription from a snapshot. Nothing here has side effects, so a
//! read can be repeated on another thread, or when there is memory for its events.

use std::sync::Arc;

use sql::{LiveFilter, LiveQuery};
use storage::{Direction, KeyRange, Read};
use topics::changes::{self, ChangeLog, RowChange};
use types::ids::Version;
use types::limits::{LIVE_MEMORY_MAX_BYTES, LIVE_READ_MAX, LIVE_READ_MAX_BYTES};
use types::{Error, ErrorCode};

use super::events::{Column, Event, Row};
use crate::consensus::View;

/// Reasons of [`Event::Reset`].
pub(super) const TOO_OLD: &str = "the changes since this position are no longer kept";
const CLEARED: &str = "all rows were removed";

/// The query of a subscription, with the columns of its events.
pub(super) struct Followed {
    pub query: LiveQuery,
    pub columns: Arc<[Column]>,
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
    /// Number of rows or changes that were read, including those that gave no event.
    count: usize,
}

/// The position of a subscription after a read of changes.
pub(super) enum Reached {
    /// There are more changes after this position.
    Part(Version),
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
        let (filter, mut found) = (self.query.filter()?, Found::default());
        let (first, mut last) = rows.next.clone();
        for (at, range) in rows.ranges.iter().enumerate().skip(first) {
            let mut range = range.clone();
            if let Some(last) = last.take() {
                range.start = [&last[..], &[0]].concat();
            }
            if range.is_empty() {
                continue;
            }
            let state = &*rows.view.state;
            let has_ended = filter.scan(state, &range, Direction::Forward, |key, row| {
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

    /// Returns the next changes after `position`.
    pub fn changes(
        &self,
        state: &dyn Read,
        log: &ChangeLog,
        position: Version,
    ) -> sql::Result<(Found, Reached)> {
        let (filter, mut found) = (self.query.filter()?, Found::default());
        let owner = self.query.owner.as_deref();
        let Some(changes) = changes::after(state, log, owner, position)? else {
            return Ok((found, Reached::Reset(TOO_OLD)));
        };
        for change in changes {
            let (at, change) = change?;
            if change.key.is_empty() {
                return Ok((found, Reached::Reset(CLEARED)));
            }
            if !found.has_room_after(self.event(&filter, at, &change)?)? {
                return Ok((found, Reached::Part(at)));
            }
        }
        Ok((found, Reached::End))
    }

    /// Returns the event for a change, or none if the row satisfies the condition neither before
    /// nor after it.
    fn event(
        &self,
        filter: &LiveFilter<'_>,
        at: Version,
        change: &RowChange,
    ) -> sql::Result<Option<Event>> {
        let id = self.query.row_id(&change.key)?;
        let row = |stored: Option<&[u8]>| -> sql::Result<Option<Row>> {
            let row = stored.map(|stored| filter.row(&change.key, stored));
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
