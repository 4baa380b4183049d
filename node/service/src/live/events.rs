//! The events of a subscription, which each protocol sends in its own form.

use std::sync::Arc;

use sql::{LiveQuery, LiveRow};
use types::cell::{JsonStyle, push_json_string, write_json};
use types::ids::{LogIndex, Version};
use types::value::DataType;

use super::position::{EventId, EventIds};
use crate::capacity::share::Share;

/// Memory of a row or a cell beside its text, in bytes.
pub(super) const OVERHEAD_BYTES: usize = 64;

/// A selected column, or one of the primary key.
#[derive(Debug)]
pub struct Column {
    /// The name, as a JSON string with its quotes.
    pub json_name: String,
    /// The type of the values.
    pub data_type: DataType,
    /// True if the subscriber has selected it.
    pub is_selected: bool,
    /// True if it is part of the primary key.
    pub is_key: bool,
    /// True if it can be NULL.
    pub is_nullable: bool,
    /// Its position in the table.
    at: usize,
}

/// A version of a row.
#[derive(Debug)]
pub struct Row {
    /// Identifies the row among those of the subscription, also without a primary key.
    pub id: Vec<u8>,
    /// The position in the log at which it was written, or newly admitted.
    pub version: Version,
    /// The JSON of each [`Column`], as in the result of a SELECT.
    pub cells: Vec<String>,
}

/// An event of a subscription.
#[derive(Debug)]
pub enum Event {
    /// The subscriber must discard its rows, for this reason. The first rows follow again.
    Reset(&'static str),
    /// One of the first rows.
    Row(Row),
    /// The subscriber has the rows as of `position`.
    Ready {
        /// The end of a log entry.
        position: Version,
        /// The earliest position that stands for the same rows, and from which they can be resumed.
        earliest: Version,
    },
    /// A row has begun to satisfy the condition, or the policies have begun to admit it.
    Insert(Row),
    /// A row has changed from the first version to the second, and satisfies the condition in both.
    Update(Row, Row),
    /// This row was deleted at this position, or no longer satisfies the condition.
    Delete(Row, Version),
}

/// Consecutive events of a subscription.
pub struct Events {
    /// The events, at least one.
    pub events: Vec<Event>,
    /// True if the commit of the last event has further events.
    pub is_unfinished: bool,
    /// True for newly admitted rows and the changes before them. They count as one commit, within
    /// which a client cannot resume.
    pub is_indivisible: bool,
    /// The columns of their rows.
    pub columns: Arc<[Column]>,
    /// Makes the ids of their positions.
    pub(super) ids: EventIds,
    /// False if their table is in memory.
    pub is_durable: bool,
    /// Their memory. Keep it until they are sent.
    pub memory: Share<String>,
}

impl Column {
    /// Returns the selected columns of a query, followed by the rest of the primary key.
    pub(super) fn all(query: &LiveQuery) -> Arc<[Column]> {
        let table = &query.table.record;
        let is_key = |at: &usize| table.primary_key.contains(&table.columns[*at].id);
        let keys = (0..table.columns.len()).filter(is_key);
        let others = keys.filter(|at| !query.selected.contains(at));
        let selected = query.selected.iter().map(|at| (*at, true));
        let column = |(at, is_selected): (usize, bool)| {
            let (column, mut json_name) = (&table.columns[at], String::new());
            push_json_string(&mut json_name, &column.name);
            Column {
                json_name,
                data_type: column.data_type,
                is_selected,
                is_key: is_key(&at),
                is_nullable: column.nullable,
                at,
            }
        };
        let all = selected.chain(others.map(|at| (at, false)));
        all.map(column).collect()
    }
}

impl Row {
    pub(super) fn new(id: &[u8], row: &LiveRow, columns: &[Column]) -> Row {
        let cell = |column: &Column| {
            let mut json = String::new();
            write_json(&row.values[column.at], JsonStyle::Cell, &mut json);
            json
        };
        Row {
            id: id.to_vec(),
            version: row.version,
            cells: columns.iter().map(cell).collect(),
        }
    }

    /// Appends `"name":value,` for each column that `is_wanted` accepts with its position.
    pub fn push_fields(
        &self,
        out: &mut String,
        columns: &[Column],
        is_wanted: impl Fn(usize, &Column) -> bool,
    ) {
        for (at, (column, cell)) in columns.iter().zip(&self.cells).enumerate() {
            if is_wanted(at, column) {
                out.extend([&column.json_name, ":", cell, ","]);
            }
        }
    }

    fn bytes(&self) -> usize {
        let cells = self.cells.iter().map(|cell| cell.len() + OVERHEAD_BYTES);
        OVERHEAD_BYTES + self.id.len() + cells.sum::<usize>()
    }
}

impl Events {
    /// Returns the id of the event at this place, which has this position.
    pub fn id(&self, at: usize, position: Version) -> EventId {
        match self.is_indivisible && self.has_more(at) {
            true => self.ids.not_resumable().at(position),
            false => self.ids.at(position),
        }
    }

    /// Returns true if the event at this place is a change, and another event of its commit
    /// follows. All transactions of one log entry count as one commit.
    pub fn has_more(&self, at: usize) -> bool {
        let commit = self.events[at].commit();
        match self.events.get(at + 1) {
            Some(_) if self.is_indivisible => true,
            Some(next) => commit.is_some() && next.commit() == commit,
            None => commit.is_some() && self.is_unfinished,
        }
    }
}

impl Event {
    /// Returns the log index of a change, or none for other events.
    pub(super) fn commit(&self) -> Option<LogIndex> {
        match self {
            Event::Reset(_) | Event::Row(_) | Event::Ready { .. } => None,
            Event::Insert(row) | Event::Update(_, row) => Some(row.version.index),
            Event::Delete(_, at) => Some(at.index),
        }
    }

    /// Returns about the memory of the event, in bytes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Event::Reset(_) | Event::Ready { .. } => OVERHEAD_BYTES,
            Event::Row(row) | Event::Insert(row) | Event::Delete(row, _) => row.bytes(),
            Event::Update(before, after) => before.bytes() + after.bytes(),
        }
    }
}
