//! Caches data that is derived from a table's record: compiled route filters, constraints and
//! indexes, and the values of literal defaults.

use std::iter;
use std::sync::Arc;

use quick_cache::sync::Cache;
use sql_catalog::catalog::{Found, PROVISIONAL_INDEX};
use sql_functions::values::datetime::zone_data::ZoneData;
use sql_query::CompiledExpr;
use sql_syntax::parse;
use sql_syntax::statement::{DoBlock, DoStep};
use sqlparser::ast::Expr;
use types::Error;
use types::ids::{TableId, Version};
use types::schema::Table;
use types::value::Value;

use super::rows::index_entries::{IndexEntry, IndexedRow, PreparedIndex};

/// Maximum number of cached tables.
const TABLES_MAX: usize = 10_000;

/// A table's record with the data derived from it.
pub(super) struct Prepared {
    pub table: Arc<Table>,
    /// The expressions of each route.
    pub routes: Vec<PreparedRoute>,
    /// The constraints of domains and the CHECK constraints, in the order in which PostgreSQL
    /// checks them.
    pub checks: Vec<PreparedCheck>,
    /// The positions of generated columns, and their expressions.
    pub generated: Vec<(usize, CompiledExpr)>,
    /// The triggers that are enabled, in the order of their names.
    pub triggers: Vec<PreparedTrigger>,
    /// The literal default of each column, which is NULL for columns without a default. `None` if
    /// the default is a function.
    pub literals: Vec<Option<Value>>,
    /// Positions of the columns of the primary key.
    pub primary_key: Vec<usize>,
    /// The indexes, as in the table's record.
    pub indexes: Vec<PreparedIndex>,
    /// Positions of all columns in the order of their ids, which is the order of fields in a row.
    pub by_id: Vec<usize>,
}

/// The parsed texts of a trigger.
pub(super) struct PreparedTrigger {
    /// Position of the trigger in the table's record.
    pub at: usize,
    /// WHEN.
    pub condition: Option<Expr>,
    pub body: DoBlock,
}

impl PreparedTrigger {
    /// Parses the enabled triggers of a table.
    pub fn all(table: &Table) -> types::Result<Vec<PreparedTrigger>> {
        let mut all = Vec::new();
        for (at, trigger) in table.triggers.iter().enumerate() {
            if trigger.is_enabled {
                let condition = trigger.condition.as_deref().map(parse::expression);
                all.push(PreparedTrigger {
                    at,
                    condition: condition.transpose()?,
                    body: parse::function_body(&trigger.function.body)?,
                });
            }
        }
        Ok(all)
    }
}

/// The compiled expressions of a route.
#[derive(Default)]
pub(super) struct PreparedRoute {
    /// WHERE. `None` if the route takes all rows.
    pub filter: Option<CompiledExpr>,
    /// The values of KEY.
    pub key: Vec<CompiledExpr>,
    /// DELIVER AT, unless it depends on the time. Each statement compiles it then.
    pub deliver_at: Option<CompiledExpr>,
    /// TENANT.
    pub tenant: Option<CompiledExpr>,
    /// PRIORITY.
    pub priority: Option<CompiledExpr>,
}

/// A constraint that is ready to check rows.
pub(super) struct PreparedCheck {
    pub condition: Condition,
    /// False if existing rows may violate the constraint, as for NOT VALID.
    pub is_valid: bool,
    /// The error for a row that violates the constraint.
    pub violation: Error,
}

/// The condition of a constraint.
pub(super) enum Condition {
    /// A CHECK constraint of the table.
    Row(CompiledExpr),
    /// A constraint of the domain of the column at this position. It sees only this column.
    Column(usize, CompiledExpr),
    /// A CHECK constraint that depends on the time or the session, so each statement compiles it.
    OfSession(Box<Expr>),
}

impl PreparedCheck {
    /// Returns the position of the first row that violates the constraint. `compile` compiles a
    /// [`Condition::OfSession`].
    pub fn first_violation(
        &self,
        rows: &[&[Value]],
        compile: impl FnOnce(&Expr) -> types::Result<CompiledExpr>,
    ) -> types::Result<Option<usize>> {
        match &self.condition {
            Condition::Row(condition) => first_violation(condition, rows),
            Condition::Column(at, condition) => {
                let values: Vec<&[Value]> = rows.iter().map(|row| &row[*at..=*at]).collect();
                first_violation(condition, &values)
            }
            Condition::OfSession(condition) => first_violation(&compile(condition)?, rows),
        }
    }
}

/// Returns the position of the first row for which the condition is false. NULL satisfies a
/// constraint.
pub(super) fn first_violation(
    condition: &CompiledExpr,
    rows: &[&[Value]],
) -> types::Result<Option<usize>> {
    let mut results = condition.eval_slices(rows)?.into_iter();
    Ok(results.position(|holds| holds == Value::Boolean(false)))
}

impl Prepared {
    fn update_triggers(&self) -> impl Iterator<Item = &PreparedTrigger> {
        let triggers = self.triggers.iter();
        triggers.filter(|trigger| self.table.triggers[trigger.at].on_update)
    }

    /// Returns true if a trigger may assign to the column at this position in an update.
    pub fn trigger_assigns(&self, column: usize) -> bool {
        let name = &self.table.columns[column].name;
        let mut steps = self.update_triggers().flat_map(|of| of.body.all_steps());
        steps.any(|step| matches!(step, DoStep::Assign(target, _) if target == name))
    }

    /// Returns true if a trigger may call one of these functions in an update.
    pub fn trigger_calls(&self, functions: &[&str]) -> bool {
        self.update_triggers().any(|trigger| {
            let mut all = trigger.body.expressions();
            all.extend(&trigger.condition);
            all.into_iter().any(|expr| parse::calls(expr, functions))
        })
    }

    /// Returns the entries of each row in all indexes.
    pub fn entries(&self, rows: &[IndexedRow<'_>]) -> types::Result<Vec<Vec<IndexEntry>>> {
        self.by_row(rows.len(), |index, at| index.entries(&self.table, at, rows))
    }

    /// Same as [`Prepared::entries`], with their values.
    pub fn whole_entries(&self, rows: &[IndexedRow<'_>]) -> types::Result<Vec<Vec<IndexEntry>>> {
        self.by_row(rows.len(), |index, at| {
            index.whole_entries(&self.table, at, rows)
        })
    }

    fn by_row(
        &self,
        rows: usize,
        of_index: impl Fn(&PreparedIndex, usize) -> types::Result<Vec<Option<IndexEntry>>>,
    ) -> types::Result<Vec<Vec<IndexEntry>>> {
        let count = self.indexes.len();
        let none = iter::repeat_with(|| Vec::with_capacity(count));
        let mut entries: Vec<Vec<IndexEntry>> = none.take(rows).collect();
        for (number, index) in self.indexes.iter().enumerate() {
            let found = of_index(index, number)?;
            for (entries, entry) in iter::zip(&mut entries, found) {
                entries.extend(entry);
            }
        }
        Ok(entries)
    }
}

/// A cache of prepared tables by id. It contains only the latest version of each table that was
/// used.
pub(super) struct PreparedTables {
    tables: Cache<TableId, ((Version, ZoneData), Arc<Prepared>)>,
}

impl Default for PreparedTables {
    fn default() -> PreparedTables {
        PreparedTables {
            tables: Cache::new(TABLES_MAX),
        }
    }
}

impl PreparedTables {
    /// Returns the prepared table from the cache. If the cache does not contain it, calls `prepare`
    /// and caches the result.
    pub fn get(
        &self,
        found: &Found<Table>,
        prepare: impl FnOnce() -> types::Result<Prepared>,
    ) -> types::Result<Arc<Prepared>> {
        // Expressions contain the instants that their literals have with these zones.
        let current = (found.version, ZoneData::in_use());
        if let Some((version, prepared)) = self.tables.get(&found.record.id)
            && version == current
        {
            return Ok(prepared);
        }
        let prepared = Arc::new(prepare()?);
        if found.version.index != PROVISIONAL_INDEX {
            let cached = (current, Arc::clone(&prepared));
            self.tables.insert(found.record.id, cached);
        }
        Ok(prepared)
    }
}
