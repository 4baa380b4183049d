//! Decides where a subscription starts, and finds its first rows.

use std::collections::BTreeMap;
use std::ops::Range;

use sql::{LiveKeys, LiveQuery};
use storage::{KeyRange, Snapshot};
use topics::changes::ChangeLog;
use types::ids::Version;
use types::{Error, ErrorCode, Result};

use super::position::{EventId, EventIds};
use super::read::TOO_OLD;
use super::sets::OTHER_ROWS;
use crate::limits::{LIVE_LAST_MAX, LIVE_SORTED_MAX};
use crate::state::consensus::View;

/// Reasons of a reset.
pub(super) const REDEFINED: &str =
    "the table's definition or the user's rights are newer than this position";
const FOREIGN: &str = "the position belongs to another query, user or cluster";

/// The first events of a subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// The rows in the order of their primary key.
    ByKey {
        /// Only this many rows at the end of that order.
        last: Option<usize>,
        /// The changes after this event instead, if they are all known.
        after: Option<EventId>,
    },
    /// The rows in the order in which they were last written.
    ByWrite {
        /// Only this many rows at the end of that order.
        last: Option<usize>,
    },
    /// The changes after this position. Rows that are older than the change log come first.
    After(Version),
    /// No rows.
    Now,
}

/// The way in which a subscription begins.
pub(super) struct Beginning {
    /// The reason for which the subscriber must first discard its rows.
    pub reset: Option<&'static str>,
    /// The rows to send.
    pub rows: Wanted,
    /// The position after which changes are sent.
    pub position: Version,
}

/// A choice among the rows that satisfy the condition.
#[derive(Clone)]
pub(super) enum Wanted {
    None,
    All,
    LastKeys(usize),
    /// The rows with these versions, or the last of them, in that order.
    Written(Range<Version>, Option<usize>),
}

impl Start {
    /// Returns INVALID_INPUT if too many rows are requested.
    pub(super) fn check(self) -> Result<()> {
        match self {
            Start::ByKey { last, .. } | Start::ByWrite { last } if last > Some(LIVE_LAST_MAX) => {
                let message = format!("the number of last rows can be at most {LIVE_LAST_MAX}");
                Err(Error::new(ErrorCode::InvalidInput, message))
            }
            _ => Ok(()),
        }
    }

    /// Returns the position up to which the client has its rows, if it has any.
    pub(super) fn resumed(self) -> Option<Version> {
        match self {
            Start::ByKey { after, .. } => after.map(|id| id.position),
            Start::After(position) => Some(position),
            Start::ByWrite { .. } | Start::Now => None,
        }
    }

    /// Returns the start after a reset.
    pub(super) fn afresh(self) -> Start {
        match self {
            Start::ByKey { last, .. } => Start::ByKey { last, after: None },
            Start::After(_) => Start::ByWrite { last: None },
            other => other,
        }
    }

    /// Decides how to begin in a state. No position before `valid_from` can be resumed.
    ///
    /// # Errors
    /// INVALID_INPUT for an id that this subscription cannot have sent yet.
    pub(super) fn beginning(
        self,
        view: &View,
        log: &ChangeLog,
        valid_from: Version,
        ids: EventIds,
    ) -> Result<Beginning> {
        let (now, started) = (Version::end_of(view.index), log.started());
        let begin = |rows, position| Beginning {
            reset: None,
            rows,
            position,
        };
        let reason = match self {
            Start::ByKey { last, after: None } => {
                return Ok(begin(last.map_or(Wanted::All, Wanted::LastKeys), now));
            }
            Start::ByWrite { last } => {
                return Ok(begin(Wanted::Written(Version::default()..now, last), now));
            }
            Start::Now => return Ok(begin(Wanted::None, now)),
            Start::ByKey {
                after: Some(id), ..
            } => match id.position {
                _ if id.ids == ids.not_resumable() => OTHER_ROWS,
                _ if id.ids != ids => FOREIGN,
                position if position > now => {
                    let message = "Last-Event-ID is later than the last change of the cluster";
                    return Err(Error::new(ErrorCode::InvalidInput, message));
                }
                position if position < valid_from => REDEFINED,
                position if position < started => TOO_OLD,
                position => return Ok(begin(Wanted::None, position)),
            },
            Start::After(position) if position > now => FOREIGN,
            Start::After(position) if position < valid_from => REDEFINED,
            Start::After(position) if position >= started => {
                return Ok(begin(Wanted::None, position));
            }
            Start::After(_) if log.was_stopped() => TOO_OLD,
            // A client that has rows from a subscription got them after the first log was started.
            // Its position is that of its newest row, which can be older.
            Start::After(position) => {
                let next = Version {
                    ordinal: position.ordinal.saturating_add(1),
                    ..position
                };
                return Ok(begin(Wanted::Written(next..started, None), started));
            }
        };
        Ok(Beginning {
            reset: Some(reason),
            ..self.afresh().beginning(view, log, valid_from, ids)?
        })
    }
}

impl Wanted {
    /// Returns the keys of the wanted rows, in the order in which they are sent.
    pub fn keys(
        &self,
        query: &LiveQuery,
        state: &dyn Snapshot,
        by: &LiveKeys,
    ) -> sql::Result<Vec<KeyRange>> {
        match self {
            Wanted::None | Wanted::LastKeys(0) => Ok(Vec::new()),
            Wanted::All => by.ranges(query, state),
            Wanted::LastKeys(count) => by.last(query, state, *count),
            Wanted::Written(versions, last) => {
                let (mut keys, reader) = (BTreeMap::new(), query.rows(state)?);
                for range in by.ranges(query, state)? {
                    query.scan((state, &reader), &range, |key, row| {
                        if let Some(row) = row.filter(|row| versions.contains(&row.version)) {
                            keys.insert(row.version, key);
                        }
                        if last.is_some_and(|last| keys.len() > last) {
                            keys.pop_first();
                        }
                        match keys.len() <= LIVE_SORTED_MAX {
                            true => Ok(true),
                            false => Err(too_many_rows().into()),
                        }
                    })?;
                }
                Ok(keys.into_values().map(KeyRange::only).collect())
            }
        }
    }
}

fn too_many_rows() -> Error {
    let message = format!(
        "more than {LIVE_SORTED_MAX} rows match; add a condition, or ask for the last rows only"
    );
    Error::new(ErrorCode::InvalidInput, message)
}
