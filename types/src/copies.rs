//! The USER and STREAM tables that a session has tried to update or copy
//! (docs/adr/0098-rules-for-migrations.md).
//!
//! The result of a statement has new records, and its client sends all of them with a later
//! statement. The planner refuses a DROP that they do not allow.

use serde::{Deserialize, Serialize};

use crate::ids::{LogIndex, TableId};

/// Maximum number of records of a session. Beyond: they become [`Copied::AnyTable`].
pub const COPIES_MAX: usize = 256;
/// The log index of a record in a plan. The index of its commit replaces it.
pub const AT_COMMIT: LogIndex = LogIndex::MAX;
/// The advice of errors about a change that is too large, or that loses to other writers.
pub const WAY_TO_REWRITE: &str = "To rewrite a column of a large or busy table, add a column, keep \
    it current with a trigger, copy with EXECUTE AS EVERY USER or by ranges of keys, deploy, and \
    drop the trigger and the old column together; see docs/migrations.md#rewriting-a-column";

/// What a session knows about its updates and copies of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Copied {
    /// Each of them was a successful EXECUTE AS EVERY USER. From the start of the first one up to
    /// this log index, only the session has written to the table. 0 if another client has.
    Complete(TableId, LogIndex),
    /// The session's own write has moved the log index of a complete copy.
    Extended(TableId, LogIndex),
    /// One of them was another statement, has failed, or is not committed.
    Partial(TableId),
    /// One of them has failed. An error has no records, so the client knows only a name.
    Named {
        /// The namespace before the name, if the statement has one.
        namespace: Option<String>,
        /// The name of a table or view.
        name: String,
        /// The namespaces in which the statement has looked for unqualified names.
        path: Vec<String>,
    },
    /// The planner has replaced all earlier names with their tables.
    Resolved,
    /// Every table counts as partly copied.
    AnyTable,
}

impl Copied {
    /// Returns the table, if the record is about a known one.
    pub fn table(&self) -> Option<TableId> {
        match self {
            Copied::Complete(id, _) | Copied::Extended(id, _) | Copied::Partial(id) => Some(*id),
            Copied::Named { .. } | Copied::Resolved | Copied::AnyTable => None,
        }
    }

    /// Returns the table and the log index of a complete copy.
    pub fn covered(&self) -> Option<(TableId, LogIndex)> {
        match self {
            Copied::Complete(id, index) | Copied::Extended(id, index) => Some((*id, *index)),
            _ => None,
        }
    }

    /// Returns true for [`Copied::Named`].
    pub fn is_name(&self) -> bool {
        matches!(self, Copied::Named { .. })
    }

    /// Returns the record that holds if the statement with this one is not committed.
    pub fn uncommitted(self) -> Option<Copied> {
        match self {
            Copied::Complete(table, _) => Some(Copied::Partial(table)),
            Copied::Extended(..) => None,
            other => Some(other),
        }
    }
}

/// Adds records to those of a session. Each replaces the earlier one of its table.
pub fn remember<'a>(all: &mut Vec<Copied>, new: impl IntoIterator<Item = &'a Copied>) {
    for copy in new {
        if *copy == Copied::Resolved {
            all.retain(|of| !of.is_name());
            continue;
        }
        all.retain(|of| of != copy && (of.table().is_none() || of.table() != copy.table()));
        all.push(copy.clone());
        if all.len() > COPIES_MAX {
            *all = vec![Copied::AnyTable];
        }
    }
}

/// Replaces [`AT_COMMIT`] with a log index.
pub fn cover_until(copies: &mut [Copied], committed: LogIndex) {
    for copy in copies {
        if let Copied::Complete(_, index @ AT_COMMIT) | Copied::Extended(_, index @ AT_COMMIT) =
            copy
        {
            *index = committed;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_with_too_many_records_forgets_no_table() {
        let mut all = vec![Copied::Complete(1, 7)];
        let partial = Vec::from_iter((1..).take(COPIES_MAX).map(Copied::Partial));
        remember(&mut all, &partial);
        assert_eq!(all, partial);
        remember(&mut all, [&Copied::Partial(0), &Copied::Resolved]);
        assert_eq!(all, [Copied::AnyTable]);
    }
}
