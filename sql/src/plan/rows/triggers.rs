//! Completes the rows that a statement inserts or updates: runs the triggers, in the order of their
//! names, and then computes the generated columns. ADR 0065 has the reasons.
//!
//! Each step of a function is evaluated for all rows that reach it. As in PostgreSQL, an error in a
//! step that no row reaches has no effect.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use sql_catalog::session::Session;
use sql_catalog::work;
use sql_functions::settings::{REPLICA, REPLICATION_ROLE};
use sql_functions::time_zone::TimeZone;
use sql_query::CompiledExpr;
use sql_syntax::statement::{DoRaise, DoStep};
use sqlparser::ast::Expr;
use types::schema::{Role, Trigger};
use types::value::Value;
use types::{Error, ErrorCode, Result, SqlState};

use super::RowWriter;
use crate::plan::prepared::PreparedTrigger;
use crate::plan::raised::message;

/// The reason why rows are written.
#[derive(Clone, Copy)]
pub(in crate::plan) enum Event<'e> {
    Insert,
    Update {
        /// Each row before the update. Further values can follow its columns.
        old: &'e [Vec<Value>],
        /// The positions of the columns that the statement sets.
        columns: &'e [usize],
    },
}

/// The triggers of one [`RowWriter`].
#[derive(Default)]
pub(in crate::plan) struct TriggerState {
    /// True if the table has triggers, and they apply to this write.
    pub is_on: bool,
    /// The expressions that rows have reached, by their addresses in the prepared table and by the
    /// value of TG_OP.
    compiled: Mutex<BTreeMap<(usize, &'static str), Arc<CompiledExpr>>>,
}

/// Returns true with `session_replication_role = replica`.
pub(in crate::plan) fn is_replica(session: &Session<'_>) -> bool {
    let value = session.settings.and_then(|all| all.get(REPLICATION_ROLE));
    value.is_some_and(|value| value == REPLICA)
}

/// Returns true if the session's writes run no triggers and no actions of foreign keys.
pub(super) fn skips_triggers(session: &Session<'_>) -> bool {
    session.role >= Role::Dba && is_replica(session)
}

/// Call this before a trigger or an action runs. Refuses a session that wants to skip it, and may
/// not.
pub(super) fn refuse_replica(session: &Session<'_>) -> Result<()> {
    if !is_replica(session) {
        return Ok(());
    }
    let message = "permission denied: skipping triggers and the actions of foreign keys with \
                   session_replication_role = replica requires role dba";
    Err(Error::new(ErrorCode::PermissionDenied, message))
}

impl RowWriter<'_> {
    /// Lets the triggers of the table change the rows.
    pub fn enable_triggers(&mut self) {
        self.triggers.is_on =
            !self.prepared.triggers.is_empty() && !skips_triggers(&self.context.session);
    }

    /// Same as [`RowWriter::assign`], for a row that [`RowWriter::complete`] gets later. A trigger
    /// may still replace a NULL.
    pub fn given(&self, value: Value, at: usize) -> Result<Value> {
        match self.triggers.is_on {
            true => self.converted(value, at),
            false => self.assign(value, at),
        }
    }

    /// Runs the triggers, checks NOT NULL after them, and computes the generated columns. Values
    /// after the columns of a row may be removed.
    pub fn complete(&self, rows: &mut [Vec<Value>], event: Event<'_>) -> Result<()> {
        if self.triggers.is_on {
            self.fire(rows, event)?;
        }
        self.generate(rows)
    }

    /// Computes the generated columns of new rows.
    pub fn generate(&self, rows: &mut [Vec<Value>]) -> Result<()> {
        let _utc = TimeZone::UTC.enter();
        for (at, expr) in &self.prepared.generated {
            let values = expr.eval(rows)?;
            for (row, value) in rows.iter_mut().zip(values) {
                row[*at] = self.assign(value, *at)?;
            }
        }
        Ok(())
    }

    fn fire(&self, rows: &mut [Vec<Value>], event: Event<'_>) -> Result<()> {
        let table = &self.prepared.table;
        let width = table.columns.len();
        if let Event::Update { old, .. } = event {
            for (row, old) in rows.iter_mut().zip(old) {
                work::step(1)?;
                row.truncate(width);
                // As in PostgreSQL, NEW does not have the generated columns yet.
                for (at, _) in &self.prepared.generated {
                    row[*at] = Value::Null;
                }
                row.extend(old.iter().take(width).cloned());
            }
        }
        for prepared in &self.prepared.triggers {
            let trigger = &table.triggers[prepared.at];
            if self.runs_for(trigger, event) {
                refuse_replica(&self.context.session)?;
                let operation = match event {
                    Event::Insert => "INSERT",
                    Event::Update { .. } => "UPDATE",
                };
                let mut call = Call {
                    writer: self,
                    trigger,
                    operation,
                    rows: &mut *rows,
                };
                call.run(prepared)?;
            }
        }
        for row in rows {
            row.truncate(width);
            for (at, value) in row.iter().enumerate() {
                if table.columns[at].generated.is_none() {
                    self.check_null(value, at)?;
                }
            }
        }
        Ok(())
    }

    fn runs_for(&self, trigger: &Trigger, event: Event<'_>) -> bool {
        let Event::Update { columns, .. } = event else {
            return trigger.on_insert;
        };
        // As in PostgreSQL, every update counts as setting the generated columns.
        let generated = self.prepared.generated.iter().map(|(at, _)| at);
        let mut set = columns.iter().chain(generated);
        let is_listed = |at: &usize| {
            let column = &self.prepared.table.columns[*at];
            trigger.columns.contains(&column.id)
        };
        trigger.on_update && (trigger.columns.is_empty() || set.any(is_listed))
    }
}

/// One trigger that runs for some rows.
struct Call<'c> {
    writer: &'c RowWriter<'c>,
    trigger: &'c Trigger,
    /// The value of TG_OP.
    operation: &'static str,
    /// The values of NEW, followed by those of OLD in an update.
    rows: &'c mut [Vec<Value>],
}

impl Call<'_> {
    fn run(&mut self, prepared: &PreparedTrigger) -> Result<()> {
        let mut chosen: Vec<usize> = (0..self.rows.len()).collect();
        if let Some(condition) = &prepared.condition {
            (chosen, _) = self.split(condition, chosen)?;
        }
        match self.steps(&prepared.body.steps, chosen)?.is_empty() {
            true => Ok(()),
            false => Err(self.named(
                SqlState::NoReturnStatement
                    .failed("control reached end of trigger procedure without RETURN"),
            )),
        }
    }

    /// Runs steps for the rows at these positions. Returns those that have not reached RETURN.
    fn steps(&mut self, steps: &[DoStep], mut chosen: Vec<usize>) -> Result<Vec<usize>> {
        for step in steps {
            match step {
                _ if chosen.is_empty() => break,
                DoStep::Assign(column, value) => self.assign(column, value, &chosen)?,
                DoStep::If(branches) => {
                    let mut left = std::mem::take(&mut chosen);
                    for branch in branches {
                        let taken;
                        (taken, left) = match &branch.condition {
                            Some(condition) => self.split(condition, left)?,
                            None => (left, Vec::new()),
                        };
                        chosen.extend(self.steps(&branch.steps, taken)?);
                    }
                    chosen.extend(left);
                    chosen.sort_unstable();
                }
                DoStep::Raise(raise) => return Err(self.raised(raise, chosen[0])?),
                // The parser accepts no other step than RETURN NEW.
                _ => chosen.clear(),
            }
        }
        Ok(chosen)
    }

    /// Returns the error that RAISE gives for the row at this position.
    fn raised(&self, raise: &DoRaise, at: usize) -> Result<Error> {
        let mut values = Vec::with_capacity(raise.values.len());
        for value in &raise.values {
            values.extend(self.eval(&*self.compiled(value)?, &[at])?);
        }
        Ok(SqlState::RaiseException.failed(message(&raise.format, values)))
    }

    fn assign(&mut self, name: &str, value: &Expr, chosen: &[usize]) -> Result<()> {
        let mut columns = self.writer.prepared.table.columns.iter();
        let Some(column) = columns.position(|column| column.name == name) else {
            let message = format!("record \"new\" has no field \"{name}\"");
            return Err(self.named(SqlState::UndefinedColumn.invalid(message)));
        };
        let values = self.eval(&*self.compiled(value)?, chosen)?;
        for (at, value) in chosen.iter().zip(values) {
            self.rows[*at][column] = self.writer.converted(value, column)?;
        }
        Ok(())
    }

    /// Returns the rows for which a condition is true, and the others.
    fn split(&self, condition: &Expr, chosen: Vec<usize>) -> Result<(Vec<usize>, Vec<usize>)> {
        if chosen.is_empty() {
            return Ok((Vec::new(), chosen));
        }
        let condition = self.compiled(condition)?;
        condition.check_condition("IF").map_err(|e| self.named(e))?;
        let mut holds = self.eval(&condition, &chosen)?.into_iter();
        let is_true = |_: &usize| holds.next() == Some(Value::Boolean(true));
        Ok(chosen.into_iter().partition(is_true))
    }

    fn eval(&self, expr: &CompiledExpr, chosen: &[usize]) -> Result<Vec<Value>> {
        work::step(chosen.len())?;
        let rows: Vec<&[Value]> = chosen.iter().map(|at| self.rows[*at].as_slice()).collect();
        expr.eval_slices(&rows)
    }

    fn compiled(&self, expr: &Expr) -> Result<Arc<CompiledExpr>> {
        let (context, all) = (self.writer.context, &self.writer.triggers.compiled);
        let mut all = all.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (std::ptr::from_ref(expr).addr(), self.operation);
        if let Some(compiled) = all.get(&key) {
            return Ok(Arc::clone(compiled));
        }
        let session = context.session.within(&self.trigger.function_namespace);
        let (engine, table) = (&context.planner.engine, &*self.writer.prepared.table);
        let compiled = engine.compile_for_trigger((table, self.operation), expr, &session);
        let compiled = Arc::new(compiled.map_err(|error| self.named(error))?);
        all.insert(key, Arc::clone(&compiled));
        Ok(compiled)
    }

    /// Adds the name of the trigger to an error, whose cause is not in the statement.
    fn named(&self, mut error: Error) -> Error {
        error.message = format!("{} (trigger \"{}\")", error.message, self.trigger.name);
        error
    }
}
