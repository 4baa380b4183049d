//! Keeps a migration from losing the rows of other owners (docs/adr/0074-every-user.md).
//!
//! A write reaches the rows of one owner, and DROP those of all. So the plain write of a `dba` gets
//! a notice, its plan says what it has copied, and a DROP of what is only partly copied is refused.

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_query::{RowAccess, SystemReason};
use sql_syntax::statement::Statement;
use storage::keys::Kind;
use storage::{Direction, KeyRange, Read};
use types::SqlState;
use types::command::CommandKind;
use types::copies::{Copied, Owners};
use types::ids::{ColumnId, TableId};
use types::job::JobWork;
use types::schema::{Role, Table};

use super::context::Context;
use super::draft::Plan;
use super::mentions::Mentions;
use super::owners::{BaseTable, base_tables, next_owner};
use super::transaction::reshaped::decode;
use super::unchanged::table_unchanged;
use super::writes::insert;

/// Adds the copies and the notice to the finished plan of a statement.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it drops something that is only partly copied.
pub(super) fn follow(context: &Context<'_>, statement: &Statement, mut plan: Plan) -> Result<Plan> {
    let session = &context.session;
    // The statements in DO have done this themselves.
    if session.role < Role::Dba || matches!(statement, Statement::Do(_)) {
        return Ok(plan);
    }
    if statement.may_define() {
        check_drops(context, &mut plan)?;
    }
    match statement {
        Statement::ExecuteAs(execute) if reads_rows(&execute.statement) => {
            let owners = Owners::Named(vec![execute.user(context.params)?]);
            plan.copies = made_by(context, &execute.statement, &owners)?;
        }
        Statement::CreateTableAs(create) if !create.with_data || !plan.writes => {}
        _ if reads_rows(statement) => {
            let created = match statement {
                Statement::CreateTableAs(_) => changed_tables(&plan).into_values().flatten().next(),
                _ => None,
            };
            let created = created.map(decode).transpose()?.map(|table| table.id);
            let mentions = Mentions::of(statement);
            let sources = sources(context, &mentions)?;
            let owners = Owners::Caller(session.user.to_owned());
            plan.copies = of_sources(context, (&mentions, &sources), &owners, created)?;
            if let Some(table) = first_with_others(context, &sources)? {
                plan.answer = plan.answer.with_notice(format!(
                    "table {} also has rows of other owners, which this statement has skipped; \
                     EXECUTE AS EVERY USER (…) reaches them",
                    table.qualified_name()
                ));
            }
        }
        _ => {}
    }
    Ok(plan)
}

/// Returns true for a write that may depend on existing rows.
fn reads_rows(statement: &Statement) -> bool {
    use Statement::*;
    match statement {
        Insert(insert) => insert::needs_query(insert),
        Update(_) | Delete(_) | Merge(_) | With(_) | Truncate(_) | CreateTableAs(_) => true,
        _ => false,
    }
}

/// A table with owners that a statement reads, and the columns on which its changes depend.
type Source = (Arc<Table>, Vec<ColumnId>);

fn sources(context: &Context<'_>, mentions: &Mentions) -> Result<Vec<Source>> {
    let mut sources = Vec::new();
    for mention in mentions.tables.iter().filter(|of| of.is_read) {
        for BaseTable { table, columns } in base_tables(context, &mention.name)? {
            if table.kind.has_owner() && !table.is_relayed() {
                let used = table.columns.iter();
                let used = used.filter(|column| mentions.uses(mention, &column.name));
                let columns = columns.unwrap_or_else(|| used.map(|column| column.id).collect());
                sources.push((table, columns));
            }
        }
    }
    Ok(sources)
}

/// Returns what a statement copies for these owners.
pub(super) fn made_by(
    context: &Context<'_>,
    statement: &Statement,
    owners: &Owners,
) -> Result<Vec<Copied>> {
    let mentions = Mentions::of(statement);
    let sources = sources(context, &mentions)?;
    of_sources(context, (&mentions, &sources), owners, None)
}

/// `created` is the table of CREATE TABLE AS.
fn of_sources(
    context: &Context<'_>,
    (mentions, sources): (&Mentions, &[Source]),
    owners: &Owners,
    created: Option<TableId>,
) -> Result<Vec<Copied>> {
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let mut targets = Vec::from_iter(created.map(|id| (id, Vec::new())));
    for mention in &mentions.tables {
        if let Some(assigned) = &mention.written {
            let tables = base_tables(context, &mention.name)?.into_iter();
            targets.extend(tables.map(|of| (of.table.id, assigned.clone())));
        }
    }
    let mut copies = Vec::new();
    for (table, columns) in sources.iter().filter(|(_, columns)| !columns.is_empty()) {
        for (into, assigned) in targets.iter().cloned() {
            let copy = Copied {
                table: table.id,
                columns: columns.clone(),
                into,
                assigned,
                owners: owners.clone(),
            };
            types::copies::remember(&mut copies, [&copy]);
        }
    }
    Ok(copies)
}

/// Returns the first table in which somebody else than the caller has rows.
fn first_with_others<'s>(
    context: &Context<'_>,
    sources: &'s [Source],
) -> Result<Option<&'s Table>> {
    // A notice must not make a transaction conflict with these owners.
    let read = context.snapshot();
    let read: &dyn Read = read.unrecorded().map_or(read, |base| base);
    for (table, _) in sources {
        let owner = match next_owner(read, slice::from_ref(table), "")? {
            Some(first) if first == context.session.user => {
                next_owner(read, slice::from_ref(table), &first)?
            }
            first => first,
        };
        if owner.is_some() {
            return Ok(Some(table));
        }
    }
    Ok(None)
}

// ---- DROP ---------------------------------------------------------------------------------------

/// Returns the keys of the tables that a plan changes, each with its new record.
fn changed_tables(plan: &Plan) -> BTreeMap<&[u8], Option<&[u8]>> {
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
                Some(at) => copy.columns.contains(&self.table.columns[at].id),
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

fn losses(context: &Context<'_>, plan: &Plan) -> Result<Vec<Loss>> {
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
        // A column gets another id when its rows are copied with a new type.
        let is_copied = after.storage_id() != table.storage_id();
        for (at, old) in table.columns.iter().enumerate() {
            let is_retyped = is_copied && after.column_named(&old.name).is_some();
            if after.column(old.id).is_none() && !is_retyped {
                let (table, column) = (Arc::clone(&table), Some(at));
                losses.push(Loss { table, column });
            }
        }
    }
    Ok(losses)
}

fn check_drops(context: &Context<'_>, plan: &mut Plan) -> Result<()> {
    let losses = losses(context, plan)?;
    // A copy that goes too, as in DROP NAMESPACE, is no part of a migration.
    let stays = |copy: &Copied| {
        let mut dropped = losses.iter().filter(|of| of.column.is_none());
        dropped.all(|of| of.table.id != copy.into)
    };
    let with_owners = losses.iter().filter(|of| of.table.kind.has_owner());
    let with_owners: Vec<&Loss> = with_owners.collect();
    if with_owners.is_empty() {
        return Ok(());
    }
    let jobs = (context.catalog()).all_jobs(&context.unexpected(Reason::Search))?;
    for loss in with_owners {
        let is_needed = |copy: &Copied| loss.is_saved_by(copy) && stays(copy);
        for job in jobs.iter().map(|found| &found.record) {
            if let (true, JobWork::EveryUser(work)) = (job.is_running(), &job.work)
                && work.copies.iter().any(is_needed)
            {
                let reason = format!("job {} in system.jobs is still copying it", job.id);
                return Err(loss.refusal(&reason).into());
            }
        }
        for (at, copy) in context.session.copies.iter().enumerate() {
            if let (true, Owners::Caller(caller)) = (is_needed(copy), &copy.owners) {
                check_owners(context, loss, (at, caller), plan)?;
            }
        }
    }
    Ok(())
}

/// Checks that the session has repeated its plain copy at `at` for all who would lose something.
fn check_owners(
    context: &Context<'_>,
    loss: &Loss,
    (at, caller): (usize, &str),
    plan: &mut Plan,
) -> Result<()> {
    let (copies, read) = (context.session.copies, context.snapshot());
    let mut saved = vec![caller];
    for (other_at, other) in copies.iter().enumerate() {
        if loss.is_saved_by(other) && (other_at > at || other.has_target_of(&copies[at])) {
            match &other.owners {
                Owners::All => return Ok(()),
                Owners::Named(names) => saved.extend(names.iter().map(String::as_str)),
                Owners::Caller(_) => {}
            }
        }
    }
    let mut after = String::new();
    while let Some(owner) = next_owner(read, slice::from_ref(&loss.table), &after)? {
        if !saved.contains(&owner.as_str()) && would_lose(read, loss, &owner)? {
            let reason = format!(
                "an earlier statement has copied only the rows of \"{caller}\", and not those of \
                 other owners such as \"{owner}\"; run that statement as EXECUTE AS EVERY USER \
                 (…). To discard their data, send the DROP alone in a new session"
            );
            return Err(loss.refusal(&reason).into());
        }
        after = owner;
    }
    let unchanged = table_unchanged(read, loss.table.storage_id())?;
    plan.expectations.push(unchanged);
    Ok(())
}

/// Returns true if an owner has a row in the table, or a value in the column.
fn would_lose(read: &dyn Read, loss: &Loss, owner: &str) -> Result<bool> {
    let access = RowAccess::for_system(SystemReason::Job, &*loss.table, Some(owner));
    let range = KeyRange::prefix(&access.prefix());
    let reader = access.reader(read)?;
    for pair in read.scan(&range, Direction::Forward) {
        work::step(1)?;
        let row = reader.row(read, pair?)?;
        if row.is_some_and(|row| loss.column.is_none_or(|at| !row.values[at].is_null())) {
            return Ok(true);
        }
    }
    Ok(false)
}
