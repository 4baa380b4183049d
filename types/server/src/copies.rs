//! What a session has copied out of the columns of USER tables, and for which owners.
//!
//! A statement reads only the rows of one owner, but DROP reaches those of all. The planner refuses
//! a DROP that follows the copy of only its caller's rows. These records are not in the state: the
//! result of a statement has them, and its client sends them with a later one.

use serde::{Deserialize, Serialize};

use crate::ids::{ColumnId, TableId};
use crate::schema::{Column, Table};

/// Maximum number of copies that a session remembers. Beyond: it forgets the oldest one.
pub const COPIES_MAX: usize = 256;
/// Maximum number of owners that one copy names. Beyond: it counts as a copy for all owners.
pub const COPY_OWNERS_MAX: usize = 1_000;

/// A part of a write whose values depend on columns of a table with owners.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// The table that was read.
    pub table: TableId,
    /// Its columns that were read.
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
    /// Returns true if both differ at most in the owners that they name.
    fn is_like(&self, other: &Copied) -> bool {
        let kind = |of: &Copied| {
            let is_plain = matches!(of.owners, Owners::Caller(_));
            (of.table, of.into, of.is_condition, of.fills_nulls, is_plain)
        };
        kind(self) == kind(other)
            && self.columns == other.columns
            && self.assigned == other.assigned
    }
}

/// Adds copies to the end of a session's list. Each replaces an earlier one of the same columns.
pub fn remember<'a>(all: &mut Vec<Copied>, new: impl IntoIterator<Item = &'a Copied>) {
    for copy in new {
        let earlier = all.iter().position(|of| of.is_like(copy));
        let owners = match (earlier.map(|at| all.remove(at).owners), &copy.owners) {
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
