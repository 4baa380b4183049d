//! The results of the subqueries in the policies of a subscription, and the changes that alter
//! them.

use std::fmt;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::work;
use types::schema::Table;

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
}

impl LiveSet {
    pub(super) fn new(set: &Arc<PolicySet>, session: &Session<'_>) -> LiveSet {
        LiveSet {
            set: Arc::clone(set),
            reader: RowAccess::of_set(set, session).with_expired(),
            equality: Equality::choose(&set.table.record, None, set.rows.implied.iter()),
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

    /// Returns true if a row adds something else to the set after a change than before it.
    ///
    /// # Errors
    /// Those of the policy's expressions, and of the limits on work.
    pub fn is_altered_by(
        &self,
        key: &[u8],
        before: Option<&[u8]>,
        after: Option<&[u8]>,
    ) -> Result<bool> {
        let added = |stored: Option<&[u8]>| -> Result<Option<Option<Vec<u8>>>> {
            let Some(stored) = stored else {
                return Ok(None);
            };
            work::step(1 + stored.len() / 1_024)?;
            let Some(row) = self.reader.visible(key, stored)? else {
                return Ok(None);
            };
            let (_, values) = self.reader.values(&row)?;
            Ok(Some(key_of(&self.set.values, &values)?))
        };
        Ok(added(before)? != added(after)?)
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
