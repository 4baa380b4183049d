//! The results of the subqueries in the policies of a subscription, and the changes that alter
//! them.

use std::fmt;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::work;
use types::schema::Table;
use types::value::Value;

use super::live_index::Equality;
use crate::tables::row_filter::{PolicySet, key_of};
use crate::tables::row_reader::{RowAccess, RowReader};

/// A table whose changes a subscription reads.
#[derive(Clone, Copy)]
pub struct LiveSource<'a> {
    /// The table.
    pub table: &'a Found<Table>,
    /// The owner of the rows, if they have one.
    pub owner: Option<&'a str>,
    /// Holds for all rows that matter to the subscription.
    pub equality: Option<&'a Equality>,
}

/// A set on which the visible rows of a subscription depend.
pub struct LiveSet {
    set: Arc<PolicySet>,
    reader: RowReader,
    equality: Option<Equality>,
    /// True if a new member may hide a row.
    is_negated: bool,
}

/// The effect of a row's change on a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetChange {
    /// The row adds the same as before.
    None,
    /// The row adds the same as before, but might not if an inner set had fewer members.
    Moved,
    /// The policies may admit further rows, and hide none.
    Widens,
    /// The policies may hide rows that they have admitted.
    Narrows,
}

impl LiveSet {
    pub(super) fn new(set: &Arc<PolicySet>, is_negated: bool, session: &Session<'_>) -> LiveSet {
        LiveSet {
            set: Arc::clone(set),
            reader: RowAccess::of_set(set, session).with_expired(),
            equality: Equality::choose(&set.table.record, None, set.rows.implied.iter()),
            is_negated,
        }
    }

    /// Returns the table that the subquery reads.
    pub fn source(&self) -> LiveSource<'_> {
        LiveSource {
            table: &self.set.table,
            owner: self.reader.access.owner(),
            equality: self.equality.as_ref(),
        }
    }

    /// Compares what a row adds to the set before and after a change.
    ///
    /// # Errors
    /// Those of the policy's expressions, and of the limits on work.
    pub fn effect(
        &self,
        key: &[u8],
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> Result<SetChange> {
        let (before, after) = (self.member(key, before)?, self.member(key, after)?);
        let added = |row: &Vec<Value>| key_of(&self.set.values, row);
        let old = before.as_ref().map(added).transpose()?;
        if old != after.as_ref().map(added).transpose()? {
            return Ok(match self.is_negated || old.flatten().is_some() {
                true => SetChange::Narrows,
                false => SetChange::Widens,
            });
        }
        let rows = &self.set.rows;
        let differs = before.zip(after).is_some_and(|(before, after)| {
            rows.positions.iter().any(|at| before[*at] != after[*at])
        });
        Ok(match differs && !rows.sets().is_empty() {
            true => SetChange::Moved,
            false => SetChange::None,
        })
    }

    /// Returns the values of a row if it belongs to the set.
    fn member(&self, key: &[u8], stored: Option<&[u8]>) -> Result<Option<Vec<Value>>> {
        let Some(stored) = stored else {
            return Ok(None);
        };
        work::step(1 + stored.len() / 1_024)?;
        let Some(row) = self.reader.visible(key, stored)? else {
            return Ok(None);
        };
        Ok(Some(self.reader.values(&row)?.1))
    }

    /// Returns true if the same subquery has had the same result at another time.
    pub(super) fn is_like(&self, other: &LiveSet) -> bool {
        self.equality == other.equality
            && self.set.has_null == other.set.has_null
            && self.set.members.keys().eq(other.set.members.keys())
    }
}

impl fmt::Debug for LiveSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LiveSet({})", self.set.table.record.qualified_name())
    }
}
