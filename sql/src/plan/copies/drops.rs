//! Refuses to drop a table, or a column of it, whose copy may have missed rows of other owners.

use std::sync::Arc;

use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::unexpected::Reason;
use sql_query::other_owner;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{Statement, TableChange};
use storage::Read;
use storage::keys::{Kind, catalog as keys};
use types::SqlState;
use types::command::{CommandKind, RequireVersion};
use types::copies::{Copied, WAY_TO_REWRITE};
use types::ids::JobId;
use types::job::JobWork;
use types::schema::{Column, Table};

use crate::plan::context::Context;
use crate::plan::coverage;
use crate::plan::draft::Plan;
use crate::plan::owners::base_tables;
use crate::plan::transaction::reshaped::decode;
use crate::plan::unchanged::{key_unchanged, table_unchanged};

/// The version of apply from which all members pass on the records of their sessions.
const RECORDS_APPLY_VERSION: u32 = 15;

/// Checks the columns and tables that a plan drops against the copies of the session and of jobs.
pub(super) fn check(context: &Context<'_>, statement: &Statement, plan: &mut Plan) -> Result<()> {
    // The statement may rename a table, so this is the last chance to find it by its name.
    plan.copies.extend(resolved(context)?);
    if matches!(statement, Statement::DropNamespace(_)) {
        return Ok(());
    }
    for (table, column) in losses(context, statement, plan)? {
        let refusal = |reason: &str| {
            let column = column.as_ref().map(|of| format!("column \"{of}\" of "));
            let (column, name) = (column.unwrap_or_default(), table.qualified_name());
            let message = format!("cannot drop {column}table {name}: {reason}");
            SqlState::WrongState.failed(message).of_table(&table.name)
        };
        if let Some(job) = running_copy(context, &table)? {
            return Err(refusal(&format!("task {job} in system.jobs is still copying it")).into());
        }
        // No job may start before the commit either.
        let jobs = key_unchanged(context.snapshot(), keys::counter(keys::COUNTER_JOB).into())?;
        plan.expectations.push(jobs);
        // The client of a member with an earlier version sends no records.
        // This read must not make a transaction conflict with the owners.
        let read = context.snapshot();
        let read: &dyn Read = read.unrecorded().map_or(read, |base| base);
        if other_owner(read, &table, &context.session)?.is_some() {
            let apply_version = RECORDS_APPLY_VERSION;
            let required = CommandKind::RequireVersion(RequireVersion { apply_version });
            plan.commands.insert(0, required.into());
        }
        let all = || plan.copies.iter().chain(context.session.copies);
        let any = all().find(|of| **of == Copied::AnyTable);
        let Some(copy) = any.or_else(|| all().find(|of| of.table() == Some(table.id))) else {
            continue;
        };
        let problem = match copy.covered() {
            Some((id, since)) if coverage::if_unwritten(context, id, since)?.is_some() => None,
            Some(_) => Some("another client has written to it since this session began to copy it"),
            None => Some(
                "this session has tried to update or copy it, and that was no EXECUTE AS EVERY \
                 USER, has failed, or was rolled back",
            ),
        };
        if let Some(problem) = problem
            && let Some(owner) = other_owner(context.snapshot(), &table, &context.session)?
        {
            let reason = format!(
                "{problem}, so other owners such as \"{owner}\" may lose values. In a new session \
                 or file, copy with EXECUTE AS EVERY USER and DROP in one transaction, or send the \
                 DROP alone to discard the values. {WAY_TO_REWRITE}"
            );
            return Err(refusal(&reason).into());
        }
        let id = table.storage_id();
        let unchanged = table_unchanged(context.snapshot(), id)?;
        plan.expectations.push(unchanged);
        plan.locked_tables.push(id);
    }
    Ok(())
}

/// Returns the records that replace the session's names.
fn resolved(context: &Context<'_>) -> Result<Vec<Copied>> {
    let mut copies = Vec::new();
    for copy in context.session.copies {
        let Copied::Named {
            namespace,
            name,
            path,
        } = copy.clone()
        else {
            continue;
        };
        let earlier = Context {
            read: Arc::clone(&context.read),
            session: Session {
                namespace: None,
                search_path: &path,
                ..context.session
            },
            ..*context
        };
        let tables = base_tables(&earlier, &QualifiedName { namespace, name })?;
        if tables.is_empty() {
            // A view or a new name may have been rolled back with the statement.
            copies.push(Copied::AnyTable);
        }
        let tables = tables.iter().filter(|table| table.kind.has_owner());
        copies.extend(tables.map(|table| Copied::Partial(table.id)));
    }
    if context.session.copies.iter().any(Copied::is_name) {
        copies.push(Copied::Resolved);
    }
    Ok(copies)
}

/// Returns the USER and STREAM tables that a plan drops, and those from which it drops columns,
/// with the name of the first one.
fn losses(
    context: &Context<'_>,
    statement: &Statement,
    plan: &Plan,
) -> Result<Vec<(Table, Option<String>)>> {
    let changes = plan.commands.iter().flat_map(|of| match &of.kind {
        Some(CommandKind::Write(write)) => write.changes.as_slice(),
        _ => &[],
    });
    let mut losses = Vec::new();
    for change in changes.filter(|change| Kind::of(&change.key) == Some(Kind::Table)) {
        let Some(stored) = context.unexpected(Reason::Search).get(&change.key)? else {
            continue;
        };
        let table = decode(versioned(&change.key, &stored)?.1)?;
        if !table.kind.has_owner() || table.view.is_some() {
            continue;
        }
        let Some(after) = change.after.as_deref().map(decode).transpose()? else {
            losses.push((table, None));
            continue;
        };
        // RENAME keeps the id of a column, and a change of its type keeps the name.
        let is_lost = |old: &&Column| {
            (after.column(old.id).is_none() && after.column_named(&old.name).is_none())
                || drops(statement, &table, &old.name)
        };
        if let Some(name) = table.columns.iter().find(is_lost).map(|of| of.name.clone()) {
            losses.push((table, Some(name)));
        }
    }
    Ok(losses)
}

/// Returns true if a statement drops this column, even if it adds another one with the same name.
fn drops(statement: &Statement, table: &Table, name: &str) -> bool {
    let Statement::AlterTable(alter) = statement else {
        return false;
    };
    let is_drop =
        |of: &TableChange| matches!(of, TableChange::Drop { column, .. } if column == name);
    alter.table.name == table.name && alter.changes.iter().any(is_drop)
}

/// Returns the id of a job of any user that is updating or copying a table.
fn running_copy(context: &Context<'_>, table: &Table) -> Result<Option<JobId>> {
    let jobs = (context.catalog()).all_jobs(&context.unexpected(Reason::Search))?;
    let mut running = jobs
        .iter()
        .map(|of| &of.record)
        .filter(|of| of.is_running());
    let copying = running.find(|job| match &job.work {
        JobWork::EveryUser(work) => work.may_copy(table.id),
        _ => false,
    });
    Ok(copying.map(|job| job.id))
}
