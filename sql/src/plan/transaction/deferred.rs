//! References to missing parent rows. Deferrable foreign keys allow them until the transaction
//! checks the constraint.

use std::collections::BTreeMap;

use types::ids::{ColumnId, TableId};
use types::schema::{CheckTime, ForeignKey, Table};
use types::value::Value;

/// Identifies a foreign key: its table and its columns. Its name may change within the transaction.
pub type ForeignKeyId = (TableId, Vec<ColumnId>);

/// A reference whose parent row was missing after a statement.
#[derive(Clone, Debug, PartialEq)]
pub struct DeferredReference {
    /// The foreign key.
    pub(in crate::plan) id: ForeignKeyId,
    /// The time at which the reference is checked, unless SET CONSTRAINTS has changed that.
    pub(in crate::plan) initially: CheckTime,
    /// The owner of the row that the statement changed.
    pub(in crate::plan) owner: Option<String>,
    /// The referenced key, in the order of the foreign key's columns.
    pub(in crate::plan) values: Vec<Value>,
    /// True if the statement has removed the parent row, and false if it wrote the referencing row.
    pub(in crate::plan) is_lost: bool,
}

/// Returns the foreign keys against which references from these columns are checked.
///
/// ALTER COLUMN … TYPE gives a column a new and higher id. So a column that no longer exists
/// matches any later one. This can also check another foreign key, which only finds real
/// violations.
pub(in crate::plan) fn foreign_keys<'a>(
    table: &'a Table,
    columns: &'a [ColumnId],
) -> impl Iterator<Item = &'a ForeignKey> {
    let is_same = |(before, now): (&ColumnId, &ColumnId)| {
        before == now || (before < now && table.column(*before).is_none())
    };
    table.foreign_keys.iter().filter(move |key| {
        key.columns.len() == columns.len() && columns.iter().zip(&key.columns).all(is_same)
    })
}

/// The effect of SET CONSTRAINTS.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckTimeChange {
    /// The foreign keys. `None` stands for all.
    pub(in crate::plan) keys: Option<Vec<ForeignKeyId>>,
    /// The new time.
    pub(in crate::plan) time: CheckTime,
}

/// The times at which a transaction checks its deferrable foreign keys.
#[derive(Clone, Debug, Default)]
pub(super) struct CheckTimes {
    /// The check time that SET CONSTRAINTS ALL has set for all foreign keys.
    all: Option<CheckTime>,
    /// The check times that were set for single foreign keys after that.
    single: BTreeMap<ForeignKeyId, CheckTime>,
}

impl CheckTimes {
    pub fn change(&mut self, change: CheckTimeChange) {
        match change.keys {
            Some(keys) => {
                let times = keys.into_iter().map(|key| (key, change.time));
                self.single.extend(times);
            }
            None => {
                self.all = Some(change.time);
                self.single.clear();
            }
        }
    }

    pub fn of(&self, reference: &DeferredReference) -> CheckTime {
        let single = self.single.get(&reference.id).copied();
        single.or(self.all).unwrap_or(reference.initially)
    }
}
