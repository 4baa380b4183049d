//! What a session has copied out of the columns of USER tables, and for which owners.
//!
//! The planner refuses a DROP that would lose a value which such a copy has missed. The result of a
//! statement has these records, and its client sends them with a later one. An error has none, so
//! the record of a job keeps them too.

use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, LogIndex, TableId};
use crate::schema::{Column, Table};

/// Maximum number of copies that a session remembers. Beyond: it forgets the oldest one.
pub const COPIES_MAX: usize = 256;
/// Maximum number of owners that one copy names. Beyond: it counts as a copy for all owners.
pub const COPY_OWNERS_MAX: usize = 1_000;
/// Maximum size of the text and the parameters that a copy keeps. Beyond: it cannot be repeated.
pub const COPY_STATEMENT_MAX_BYTES: usize = 4_096;
/// The value of [`Copied::covers`] in a plan. The log index of its commit replaces it.
pub const AT_COMMIT: LogIndex = LogIndex::MAX;
/// The advice of errors about a change that is too large, or that loses to other writers.
pub const WAY_TO_REWRITE: &str = "To rewrite a column of a large or busy table, add a column, keep \
    it current with a trigger, copy with EXECUTE AS EVERY USER or by ranges of keys, deploy, and \
    drop the trigger and the old column together; see docs/migrations.md#rewriting-a-column";

/// A part of a write whose values depend on columns of a table with owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// The table that was read.
    pub table: TableId,
    /// Its columns that were read. Empty for another plain write that has skipped owners.
    pub columns: Vec<NamedColumn>,
    /// The table that was written.
    pub into: TableId,
    /// Its column that was assigned. `None` for new rows.
    pub assigned: Option<NamedColumn>,
    /// True if the columns have only selected the rows of an UPDATE.
    pub is_condition: bool,
    /// True if the UPDATE has only changed rows in which the assigned column was NULL.
    pub fills_nulls: bool,
    /// The owners whose rows were read.
    pub owners: Owners,
    /// The statement, so that a DROP can try it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<CopyStatement>,
    /// For EXECUTE AS EVERY USER: the log index up to which only the session has written to the
    /// table since the copy began. 0 if another client has, or if the copy has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub covers: Option<LogIndex>,
}

/// A statement with the parts of its session that decide its meaning. The fields are those of
/// [`crate::job::EveryUser`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CopyStatement {
    /// SQL text, without EXECUTE AS EVERY USER.
    pub text: String,
    /// Its parameters, encoded as the fields of a row.
    pub params: Vec<u8>,
    /// The type that the client has declared for each parameter.
    pub param_types: Vec<Option<String>>,
    /// The namespace for unqualified names.
    pub namespace: Option<String>,
    /// The session's `search_path`.
    pub search_path: Vec<String>,
    /// The session's time zone. `None` for UTC.
    pub time_zone: Option<String>,
}

/// The id and the name of a column. RENAME keeps the id, and a change of the type keeps the name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedColumn(pub ColumnId, pub String);

impl NamedColumn {
    /// Returns the id and the name of a column.
    pub fn of(column: &Column) -> NamedColumn {
        NamedColumn(column.id, column.name.clone())
    }

    /// Returns the position of the column in a later definition of its table.
    pub fn position(&self, table: &Table) -> Option<usize> {
        let by_id = table.columns.iter().position(|of| of.id == self.0);
        by_id.or_else(|| table.columns.iter().position(|of| of.name == self.1))
    }
}

/// The owners for whom a statement has run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Owners {
    /// Its caller, because it has named nobody.
    Caller(String),
    /// Those of EXECUTE AS USER.
    Named(Vec<String>),
    /// All, as in EXECUTE AS EVERY USER.
    All,
}

impl Copied {
    /// Returns the record of an EXECUTE AS whose success the session has not seen. A DROP finds its
    /// tables and columns in the text.
    pub fn attempt(statement: CopyStatement) -> Copied {
        Copied {
            table: 0,
            columns: Vec::new(),
            into: 0,
            assigned: None,
            is_condition: false,
            fills_nulls: false,
            owners: Owners::All,
            statement: Some(statement),
            covers: None,
        }
    }

    /// Returns the statement of an [`attempt`](Copied::attempt).
    pub fn attempted(&self) -> Option<&CopyStatement> {
        self.statement.as_ref().filter(|_| self.table == 0)
    }

    /// Returns true if both read and write the same columns in the same way.
    fn has_columns_of(&self, other: &Copied) -> bool {
        let kind = |of: &Copied| (of.table, of.into, of.is_condition, of.fills_nulls);
        kind(self) == kind(other)
            && self.columns == other.columns
            && self.assigned == other.assigned
    }

    /// Returns true if one record can stand for both. Different statements for all owners can each
    /// copy a part of the rows, so all of them are kept.
    fn is_like(&self, other: &Copied) -> bool {
        self.has_columns_of(other)
            && match (&self.owners, &other.owners) {
                (Owners::Caller(_), Owners::Caller(_)) => true,
                (Owners::Caller(_), _) | (_, Owners::Caller(_)) => false,
                _ => self.statement == other.statement,
            }
    }
}

/// Adds copies to the end of a session's list. Each replaces an earlier one of the same columns.
pub fn remember<'a>(all: &mut Vec<Copied>, new: impl IntoIterator<Item = &'a Copied>) {
    for copy in new {
        let earlier = all.iter().position(|of| of.is_like(copy));
        let earlier = earlier.map(|at| all.remove(at));
        let is_same = (earlier.as_ref()).is_none_or(|of| of.statement == copy.statement);
        let covers = copy.covers.or(earlier.as_ref().and_then(|of| of.covers));
        let owners = match (earlier.map(|of| of.owners), &copy.owners) {
            (Some(Owners::Named(mut names)), Owners::Named(more)) => {
                names.extend_from_slice(more);
                names.sort_unstable();
                names.dedup();
                match names.len() > COPY_OWNERS_MAX {
                    true => Owners::All,
                    false => Owners::Named(names),
                }
            }
            (Some(Owners::All), _) => Owners::All,
            (_, owners) => owners.clone(),
        };
        if all.len() >= COPIES_MAX {
            all.remove(0);
        }
        all.push(Copied {
            owners,
            statement: copy.statement.clone().filter(|_| is_same),
            covers,
            ..copy.clone()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(table: TableId, owners: Owners) -> Copied {
        Copied {
            table,
            columns: vec![NamedColumn(1, "a".into())],
            into: 9,
            assigned: None,
            is_condition: false,
            fills_nulls: false,
            owners,
            statement: None,
            covers: None,
        }
    }

    #[test]
    fn the_list_of_a_session_is_bounded() {
        let (mut all, plain) = (Vec::new(), copy(1, Owners::Caller("root".into())));
        let named = |n: usize| copy(1, Owners::Named(vec![n.to_string()]));
        remember(&mut all, [&plain, &named(0), &named(1), &named(0), &plain]);
        let both = copy(1, Owners::Named(vec!["0".into(), "1".into()]));
        assert_eq!(all, [both, plain.clone()]);

        remember(
            &mut all,
            &Vec::from_iter((0..COPY_OWNERS_MAX + 2).map(named)),
        );
        assert_eq!(all, [plain, copy(1, Owners::All)]);

        let others = (2..).take(COPIES_MAX).map(|table| copy(table, Owners::All));
        let others = Vec::from_iter(others);
        remember(&mut all, &others);
        assert_eq!(all, others);
    }
}
