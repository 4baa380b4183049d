//! Refuses to drop a column or a table with values that the session's copy of it has missed: those
//! of other owners, of owners for whom it has failed, and those that were written after it.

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
use types::copies::{AT_COMMIT, Copied, NamedColumn, Owners, WAY_TO_REWRITE, remember};
use types::ids::TableId;
use types::job::JobWork;
use types::schema::Table;

use super::attempts;
use super::repetition::{Repeated, Repetition, overwrites};
use crate::plan::context::Context;
use crate::plan::coverage;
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

/// The end of each refusal.
const TO_DISCARD: &str = "To discard these values, send the DROP alone in a new session or file";

/// Checks the columns and tables that a plan drops against the copies of the session and of jobs.
pub(super) async fn check(
    context: &Context<'_>,
    statement: &Statement,
    plan: &mut Plan,
) -> Result<()> {
    let losses = losses(context, statement, plan)?;
    if !losses.iter().any(|of| of.table.kind.has_owner()) {
        return Ok(());
    }
    let copies = copies_before(context, &losses)?;
    for loss in &losses {
        for (at, copy) in copies.iter().enumerate() {
            let corrections = corrections(loss, copy, &copies[at + 1..]);
            if !loss.is_saved_by(copy) || corrections.iter().any(|of| !of.fills_nulls) {
                continue;
            }
            let Some((into, assigned)) = target(context, copy, &losses)? else {
                continue;
            };
            let target = (&*into, assigned);
            let is_complete = match (&copy.owners, copy.covers) {
                (Owners::Caller(caller), _) => {
                    check_owners(context, (loss, &copies), (copy, caller), target).await?
                }
                (_, Some(since)) => {
                    if coverage::if_unwritten(context, copy.table, since)?.is_none() {
                        let may_fail = !corrections.is_empty();
                        check_writes(context, loss, (copy, may_fail), target).await?;
                    }
                    true
                }
                (_, None) => continue,
            };
            let id = loss.table.storage_id();
            plan.expectations
                .push(table_unchanged(context.snapshot(), id)?);
            plan.locked_tables.push(id);
            // The copy cannot be repeated for the next DROP, because its column will be gone.
            plan.copies.extend(is_complete.then(|| Copied {
                owners: Owners::All,
                covers: Some(AT_COMMIT),
                ..copy.clone()
            }));
        }
    }
    Ok(())
}

/// Returns the `later` copies for all owners that correct such a copy, because they fill the same
/// column from the loss.
fn corrections<'c>(loss: &Loss, copy: &Copied, later: &'c [Copied]) -> Vec<&'c Copied> {
    let corrects = |of: &&Copied| {
        (of.into, &of.assigned) == (copy.into, &copy.assigned)
            && copy.covers.and(of.covers).is_some()
            && of.statement != copy.statement
            && loss.is_saved_by(of)
            && overwrites(of)
    };
    later.iter().filter(corrects).collect()
}

/// Returns the copies of the session, after those whose results it has not received.
///
/// # Errors
/// If any job is still copying one of the losses.
fn copies_before(context: &Context<'_>, losses: &[Loss]) -> Result<Vec<Copied>> {
    let (session, mut copies) = (&context.session, Vec::new());
    let jobs = (context.catalog()).all_jobs(&context.unexpected(Reason::Search))?;
    for job in jobs.iter().map(|of| &of.record) {
        let JobWork::EveryUser(work) = &job.work else {
            continue;
        };
        if !job.is_running() {
            let is_own = session.script.is_some() && work.script.as_deref() == session.script;
            remember(&mut copies, work.copies.iter().filter(|_| is_own));
            continue;
        }
        for copy in &work.copies {
            if let Some(loss) = losses.iter().find(|loss| loss.is_saved_by(copy))
                && target(context, copy, losses)?.is_some()
            {
                let reason = format!("job {} in system.jobs is still copying it", job.id);
                return Err(loss.refusal(&reason).into());
            }
        }
    }
    let results = session.copies.iter().filter(|of| of.attempted().is_none());
    remember(&mut copies, results);
    let mut all = Vec::new();
    for attempt in session.copies.iter().filter_map(Copied::attempted) {
        all.extend(attempts::copies_of(context, attempt, &copies)?);
    }
    all.extend(copies);
    Ok(all)
}

/// Checks a copy for all owners that has failed, or beside which another client has written.
/// `may_fail` is true if a later copy has filled the rows that it has left.
async fn check_writes(
    context: &Context<'_>,
    loss: &Loss,
    (copy, may_fail): (&Copied, bool),
    target: (&Table, Option<usize>),
) -> Result<()> {
    let repetition = Repetition::of(context, (copy, &loss.table), target)?;
    let mut after = String::new();
    while let Some(owner) = next_owner(context.snapshot(), slice::from_ref(&loss.table), &after)? {
        let problem = match &repetition {
            None => Some("it cannot be repeated".to_owned()),
            Some(repetition) => match repetition.run_for(&owner).await? {
                Repeated::Same => None,
                Repeated::Failed if may_fail => None,
                Repeated::Failed => Some(format!("repeating it would fail for \"{owner}\"")),
                Repeated::Changed => {
                    Some(format!("repeating it would change a row of \"{owner}\""))
                }
            },
        };
        if let Some(problem) = problem {
            let reason = format!(
                "its copy by EXECUTE AS EVERY USER has failed, or the table was written since the \
                 copy began, and {problem}. In a new session or file, copy again and DROP in one \
                 transaction. {WAY_TO_REWRITE}. {TO_DISCARD}"
            );
            return Err(loss.refusal(&reason).into());
        }
        after = owner;
    }
    Ok(())
}

/// Checks that no other owner loses a value which a plain copy has skipped. Returns true if its
/// repetition has shown that it is complete for all of them.
async fn check_owners(
    context: &Context<'_>,
    (loss, copies): (&Loss, &[Copied]),
    (plain, caller): (&Copied, &str),
    (into, assigned): (&Table, Option<usize>),
) -> Result<bool> {
    let repeats = |other: &&Copied| {
        let column = (other.assigned.as_ref()).and_then(|of| of.position(into));
        loss.is_saved_by(other)
            && (other.into, column) == (into.id, assigned)
            && (plain.is_condition || !other.is_condition)
    };
    let mut saved = vec![caller];
    for other in copies.iter().filter(repeats) {
        match &other.owners {
            Owners::All => return Ok(false),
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
    let repetition = Repetition::of(context, (plain, &loss.table), (into, assigned))?;
    let repetition = repetition.filter(|_| !builds_on_plain_write(plain, copies));
    let mut after = String::new();
    let mut is_complete = repetition.is_some();
    while let Some(owner) = next_owner(context.snapshot(), slice::from_ref(&loss.table), &after)? {
        let is_copied = match &repetition {
            _ if saved.contains(&owner.as_str()) => true,
            Some(repetition) => repetition.run_for(&owner).await? == Repeated::Same,
            None => false,
        };
        if !is_copied && has_row(context.snapshot(), &loss.table, &owner, is_lost)? {
            let reason = format!(
                "an earlier statement has copied only the rows of \"{caller}\", and not those of \
                 other owners such as \"{owner}\"; run that statement as EXECUTE AS EVERY USER \
                 (…). {TO_DISCARD}"
            );
            return Err(loss.refusal(&reason).into());
        }
        is_complete &= is_copied;
        after = owner;
    }
    Ok(is_complete)
}

/// Returns true if a plain copy reads or changes what another plain statement has written.
/// That one has skipped the other owners too, so a repetition for them would show nothing.
fn builds_on_plain_write(plain: &Copied, copies: &[Copied]) -> bool {
    let parts = || copies.iter().filter(|of| of.statement == plain.statement);
    let is_used = |table: TableId, column: Option<&NamedColumn>| {
        parts().any(|part| {
            let reads = column.is_none_or(|of| part.columns.contains(of));
            let changes = column.is_none_or(|of| part.assigned.as_ref() == Some(of));
            (part.table == table && reads) || (part.into == table && changes)
        })
    };
    copies.iter().any(|other| {
        matches!(other.owners, Owners::Caller(_))
            && other.statement != plain.statement
            && is_used(other.into, other.assigned.as_ref())
    })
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
