//! Refuses to drop a column or a table of which the session has copied only its caller's part.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_query::{RowAccess, StoredRow, SystemReason};
use sql_syntax::statement::{Statement, TableChange};
use storage::keys::Kind;
use storage::{Direction, KeyRange, Read};
use types::SqlState;
use types::command::CommandKind;
use types::copies::{Copied, Owners};
use types::job::JobWork;
use types::schema::Table;

use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::owners::next_owner;
use crate::plan::transaction::reshaped::decode;
use crate::plan::unchanged::table_unchanged;

/// Returns the keys of the tables that a plan changes, each with its new record.
pub(super) fn changed_tables(plan: &Plan) -> BTreeMap<&[u8], Option<&[u8]>> {
    let changes = plan
        .commands
        .iter()
        .flat_map(|command| match &command.kind {
            Some(CommandKind::Write(write)) => write.changes.as_slice(),
            _ => &[],
        });
    let tables = changes.filter(|change| Kind::of(&change.key) == Some(Kind::Table));
    tables.map(|of| (&*of.key, of.after.as_deref())).collect()
}

/// A table that a plan drops, or one of its columns by position.
struct Loss {
    table: Arc<Table>,
    column: Option<usize>,
}

impl Loss {
    /// Returns true if a copy has saved this for its owners.
    fn is_saved_by(&self, copy: &Copied) -> bool {
        copy.table == self.table.id
            && match self.column {
                Some(at) => copy
                    .columns
                    .iter()
                    .any(|of| of.position(&self.table) == Some(at)),
                None => copy.into != copy.table,
            }
    }

    fn refusal(&self, reason: &str) -> types::Error {
        let name = self.table.qualified_name();
        let what = match self.column {
            Some(at) => format!("column \"{}\" of table {name}", self.table.columns[at].name),
            None => format!("table {name}"),
        };
        let error = SqlState::WrongState.failed(format!("cannot drop {what}: {reason}"));
        error.of_table(&self.table.name)
    }
}

fn losses(context: &Context<'_>, statement: &Statement, plan: &Plan) -> Result<Vec<Loss>> {
    let mut losses = Vec::new();
    for (key, after) in changed_tables(plan) {
        let Some(stored) = context.unexpected(Reason::Search).get(key)? else {
            continue;
        };
        let table = Arc::new(decode(versioned(key, &stored)?.1)?);
        let Some(after) = after.map(decode).transpose()? else {
            let column = None;
            losses.push(Loss { table, column });
            continue;
        };
        for (at, old) in table.columns.iter().enumerate() {
            // A column gets another id with its new type.
            let is_retyped =
                after.column_named(&old.name).is_some() && !drops(statement, &old.name);
            if after.column(old.id).is_none() && !is_retyped {
                let (table, column) = (Arc::clone(&table), Some(at));
                losses.push(Loss { table, column });
            }
        }
    }
    Ok(losses)
}

fn drops(statement: &Statement, name: &str) -> bool {
    let Statement::AlterTable(alter) = statement else {
        return false;
    };
    let mut changes = alter.changes.iter();
    changes.any(|change| matches!(change, TableChange::Drop { column, .. } if column == name))
}

/// Returns the table and the position of the column that a copy has written. Returns `None` if they
/// are gone or go now, as in DROP NAMESPACE, because the copy is then no part of a migration.
fn target(
    context: &Context<'_>,
    copy: &Copied,
    losses: &[Loss],
) -> Result<Option<(Arc<Table>, Option<usize>)>> {
    let read = context.unexpected(Reason::Search);
    let Some(found) = context.catalog().table_by_id(&read, copy.into)? else {
        return Ok(None);
    };
    let column = (copy.assigned.as_ref()).and_then(|of| of.position(&found.record));
    let is_lost =
        |of: &Loss| of.table.id == copy.into && (of.column.is_none() || of.column == column);
    let stays = column.is_some() == copy.assigned.is_some() && !losses.iter().any(is_lost);
    Ok(stays.then_some((found.record, column)))
}

/// Checks the columns and tables that a plan drops against the copies of the session and of jobs.
pub(super) fn check(context: &Context<'_>, statement: &Statement, plan: &mut Plan) -> Result<()> {
    let losses = losses(context, statement, plan)?;
    if !losses.iter().any(|of| of.table.kind.has_owner()) {
        return Ok(());
    }
    let jobs = (context.catalog()).all_jobs(&context.unexpected(Reason::Search))?;
    for loss in &losses {
        for job in jobs
            .iter()
            .map(|of| &of.record)
            .filter(|job| job.is_running())
        {
            let JobWork::EveryUser(work) = &job.work else {
                continue;
            };
            for copy in work.copies.iter().filter(|of| loss.is_saved_by(of)) {
                if target(context, copy, &losses)?.is_some() {
                    let reason = format!("job {} in system.jobs is still copying it", job.id);
                    return Err(loss.refusal(&reason).into());
                }
            }
        }
        for copy in context
            .session
            .copies
            .iter()
            .filter(|of| loss.is_saved_by(of))
        {
            if let Owners::Caller(caller) = &copy.owners
                && let Some(target) = target(context, copy, &losses)?
            {
                check_owners(context, loss, (copy, caller), target)?;
                let unchanged = table_unchanged(context.snapshot(), loss.table.storage_id())?;
                plan.expectations.push(unchanged);
            }
        }
    }
    Ok(())
}

/// Checks that the session has repeated a plain copy for all who would lose something. `into` and
/// `assigned` are its [`target`].
fn check_owners(
    context: &Context<'_>,
    loss: &Loss,
    (plain, caller): (&Copied, &str),
    (into, assigned): (Arc<Table>, Option<usize>),
) -> Result<()> {
    let repeats = |other: &&Copied| {
        let column = (other.assigned.as_ref()).and_then(|of| of.position(&into));
        loss.is_saved_by(other)
            && (other.into, column) == (into.id, assigned)
            && (plain.is_condition || !other.is_condition)
    };
    let mut saved = vec![caller];
    for other in context.session.copies.iter().filter(repeats) {
        match &other.owners {
            Owners::All => return Ok(()),
            Owners::Named(names) => saved.extend(names.iter().map(String::as_str)),
            Owners::Caller(_) => {}
        }
    }
    // The copy would have skipped the rows that already have their new value.
    let filled = assigned.filter(|_| plain.fills_nulls && into.id == loss.table.id);
    let is_lost = |row: &StoredRow| {
        loss.column.is_none_or(|at| !row.values[at].is_null())
            && filled.is_none_or(|at| row.values[at].is_null())
    };
    let (read, mut after) = (context.snapshot(), String::new());
    while let Some(owner) = next_owner(read, slice::from_ref(&loss.table), &after)? {
        if !saved.contains(&owner.as_str()) && has_row(read, &loss.table, &owner, is_lost)? {
            let reason = format!(
                "an earlier statement has copied only the rows of \"{caller}\", and not those of \
                 other owners such as \"{owner}\"; run that statement as EXECUTE AS EVERY USER \
                 (…). To discard their data, send the DROP alone in a new session"
            );
            return Err(loss.refusal(&reason).into());
        }
        after = owner;
    }
    Ok(())
}

fn has_row(
    read: &dyn Read,
    table: &Table,
    owner: &str,
    is_meant: impl Fn(&StoredRow) -> bool,
) -> Result<bool> {
    let access = RowAccess::for_system(SystemReason::Job, table, Some(owner));
    let range = KeyRange::prefix(&access.prefix());
    let reader = access.reader(read)?;
    for pair in read.scan(&range, Direction::Forward) {
        work::step(1)?;
        if reader.row(read, pair?)?.is_some_and(|row| is_meant(&row)) {
            return Ok(true);
        }
    }
    Ok(false)
}
