//! Lets the checker ([`crate::check`]) judge stored rows with the code that has written them.

use std::slice;
use std::sync::Arc;

use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_query::StoredRow;
use storage::{Pair, Snapshot};
use types::ids::{TableId, TopicId, WallTimeUs};
use types::schema::Table;

use super::index_entries::IndexedRow;
use super::references;
use crate::plan::context::{Context, Planner};
use crate::plan::messages::schedules::Pending;
use crate::plan::schema::constraints::contains_null_error;
use crate::plan::schema::expressions::{compile_for_session, prepared};

/// The compiled definitions of one state.
pub(crate) struct RowRules {
    planner: Planner,
    read: Arc<dyn Snapshot>,
    types: UserTypes,
}

impl RowRules {
    /// Shares no cache with `planner`. Caches go by versions, which repeat in other states, and
    /// they would hide a record that was damaged after it was read.
    pub fn new(planner: &Planner, read: &Arc<dyn Snapshot>) -> RowRules {
        let engine = planner.engine.with_empty_caches();
        RowRules {
            types: UserTypes::new(read, engine.catalog()),
            planner: Planner::new(engine, planner.inject.clone()),
            read: Arc::clone(read),
        }
    }

    pub fn catalog(&self) -> &Catalog {
        self.planner.engine.catalog()
    }

    fn context(&self) -> Context<'_> {
        Context::new(
            &self.planner,
            &self.read,
            Session::of_server(0, &self.types),
        )
    }

    /// Returns the error that every write to the table would get from its expressions.
    pub fn compile(&self, table: &Found<Table>) -> Result<()> {
        Ok(prepared(&self.context(), table).map(drop)?)
    }

    /// Returns the key and the value of a row's entry in the index at position `number`, or `None`
    /// if the index does not contain the row.
    pub fn entry(
        &self,
        table: &Found<Table>,
        number: usize,
        owner: Option<&str>,
        row: &StoredRow,
    ) -> Result<Option<Pair>> {
        let (prepared, table) = (prepared(&self.context(), table)?, &*table.record);
        let (values, key) = (&row.values[..], &row.key[..]);
        let indexed = IndexedRow { owner, values, key };
        let mut entries = prepared.indexes[number].whole_entries(table, number, &[indexed])?;
        let entry = entries.pop().flatten();
        Ok(entry.map(|entry| (entry.key, entry.value)))
    }

    /// Returns the error of the first constraint that a row violates, except for unique ones. Skips
    /// those that existing rows may violate.
    pub fn constraints(&self, table: &Found<Table>, row: &StoredRow) -> Result<()> {
        let context = self.context();
        let (prepared, table) = (prepared(&context, table)?, &*table.record);
        for (column, value) in table.columns.iter().zip(&row.values) {
            if value.is_null() && !column.nullable {
                return Err(contains_null_error(table, &column.name).into());
            }
        }
        for check in prepared.checks.iter().filter(|check| check.is_valid) {
            let compile = |condition: &_| compile_for_session(&context, table, condition);
            if check.first_violation(&[&row.values], compile)?.is_some() {
                return Err(check.violation.clone().into());
            }
        }
        for key in table.foreign_keys.iter().filter(|key| key.is_valid()) {
            references::check_rows(&context, table, key, slice::from_ref(row))?;
        }
        Ok(())
    }

    /// Returns the time of a row's scheduled message. `row` is the part of its key after the table.
    pub fn due_at(
        &self,
        (table, topic): (TableId, TopicId),
        row: &[u8],
    ) -> storage::Result<Option<WallTimeUs>> {
        let keys = storage::keys::schedules::ScheduleKeys { table, topic };
        Ok(Pending::load(&*self.read, keys, row)?.map(|pending| pending.due_at))
    }
}
