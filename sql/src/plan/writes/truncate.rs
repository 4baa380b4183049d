//! Plans TRUNCATE, which deletes all rows of tables.
//!
//! If a topic receives messages for deleted rows, the rows are deleted one by one, as by DELETE.
//! Other tables are emptied with range deletes, regardless of the number of rows. A SHARED table
//! then stores new rows under other keys. Otherwise readers would have to skip the tombstones of
//! the old rows.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::permissions;
use sql_query::owner;
use sql_syntax::statement::Truncate;
use storage::keys::{catalog as keys, rows};
use storage::{Direction, KeyRange};
use types::schema::{RowOp, Table};
use types::{Error, ErrorCode, SqlState};

use crate::plan::accounts::owned;
use crate::plan::context::Context;
use crate::plan::copies;
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::messages::dropped_sources::cancel_messages;
use crate::plan::schema::column_sequences;
use crate::plan::schema::edits::remove_storage;
use crate::plan::schema::foreign_keys::referencing;
use crate::plan::unchanged::rows_unchanged;

/// Plans the statement. In a USER table, it deletes only the rows of the caller.
pub(in crate::plan) async fn plan(context: &Context<'_>, truncate: &Truncate) -> Result<Plan> {
    let mut tables: Vec<Found<Table>> = Vec::new();
    for name in &truncate.tables {
        let found = context.table(name)?;
        require(context, &found.record)?;
        found.record.require_durable("TRUNCATE")?;
        if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
            return Ok(plan);
        }
        let is_named = |other: &Found<Table>| other.record.id == found.record.id;
        if !tables.iter().any(is_named) {
            tables.push(found);
        }
    }
    if let Some(plan) = add_referencing(context, &mut tables, truncate.cascade)? {
        return Ok(plan);
    }
    for found in &tables {
        copies::refuse_other_owners(context, &found.record)?;
    }
    let names: Vec<String> = tables.iter().map(|t| t.record.qualified_name()).collect();
    let answer = Answer::done(match names.as_slice() {
        [name] => format!("Table {name} truncated"),
        names => format!("Tables {} truncated", names.join(", ")),
    });
    let mut draft = Draft::default();
    let (mut moved, mut is_empty) = (Vec::new(), true);
    if truncate.restarts {
        for found in &tables {
            is_empty &= !column_sequences::restart(context, &mut draft, &found.record)?;
        }
    }
    for found in tables {
        let table = &found.record;
        let owner = owner(table, &context.session);
        // CASCADE has searched for some of the tables.
        draft.expect_unchanged(&found);
        let has_rows = has_rows(context, table, owner)?;
        // Other clients can write between this statement and the commit of its transaction.
        let is_exposed = context.in_transaction && !table.is_temporary();
        let id = table.storage_id();
        let expect_same_rows = |draft: &mut Draft| -> Result<()> {
            draft.expect([rows_unchanged(context.snapshot(), id, owner)?]);
            Ok(())
        };
        // Skip an empty table, unless it has foreign keys: a row that is inserted in the meantime
        // could reference a row that this statement deletes from another table.
        if !has_rows && table.foreign_keys.is_empty() {
            if is_exposed {
                expect_same_rows(&mut draft)?;
            }
            continue;
        }
        is_empty &= !has_rows;
        let sends_messages = table.routes.iter().any(|route| route.op == RowOp::Delete);
        // Index entries cannot be deleted as one range if the index covers all owners.
        let has_shared_index = table.indexes.iter().any(|index| index.all_owners);
        if sends_messages || has_shared_index {
            // This returns an error if there are too many rows for one log entry.
            owned::delete_each(context, &mut draft, &found).await?;
            if is_exposed || !table.foreign_keys.is_empty() {
                expect_same_rows(&mut draft)?;
            }
        } else if let Some(owner) = owner {
            owned::remove_ranges(context, &mut draft, table, owner)?;
            jobs::left_times::remove(context.snapshot(), &mut draft, table, owner)?;
            if is_exposed {
                expect_same_rows(&mut draft)?;
            }
        } else {
            remove_storage(&mut draft, table, table.storage_id());
            cancel_messages(context, &mut draft, table, None)?;
            // Do not use new keys if a job is running, because it uses the current ones. Do not use
            // them for temporary tables either: their transactions would conflict, because all of
            // them would change the counter for storage ids.
            let is_moved = table.jobs().next().is_none() && !table.is_temporary();
            // A transaction notices new keys itself, and needs no scan of the rows then.
            if is_exposed && !(is_moved && has_rows) {
                expect_same_rows(&mut draft)?;
            }
            if is_moved {
                moved.push(found);
            }
        }
    }
    let count = u32::try_from(moved.len()).unwrap_or(u32::MAX);
    if count > 0 {
        let first = draft.next_ids(context.snapshot(), keys::COUNTER_TABLE, count)?;
        for (found, id) in moved.into_iter().zip(first..) {
            let table = Table {
                storage_id: Some(id),
                ..Table::clone(&found.record)
            };
            draft.put(found.key, json(&table));
        }
    }
    match is_empty {
        true => Ok(draft.into_checks(answer)),
        false => Ok(draft.into_plan(answer)?),
    }
}

/// Checks that the caller may delete all rows of a table.
fn require(context: &Context<'_>, table: &Table) -> Result<()> {
    context.permissions().require(table, permissions::DELETE)?;
    if !context.permissions().is_bound(table)? {
        return Ok(());
    }
    let message = format!(
        "permission denied for table {}: it has row-level security, so TRUNCATE requires role \
         service; use DELETE",
        table.name
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).into())
}

/// Adds the tables whose foreign keys reference one of `tables`. If a background job is rewriting
/// an added table, returns a plan that waits for the job.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if there are such tables and `cascade` is false, or if they have rows of
/// other users.
fn add_referencing(
    context: &Context<'_>,
    tables: &mut Vec<Found<Table>>,
    cascade: bool,
) -> Result<Option<Plan>> {
    let mut next = 0;
    while let Some(parent) = tables.get(next).map(|found| Arc::clone(&found.record)) {
        next += 1;
        for child in referencing(context, &parent)? {
            let is_included = tables
                .iter()
                .any(|found| found.record.id == child.record.id);
            let has_other_owners = child.record.kind.has_owner() && !parent.kind.has_owner();
            if has_other_owners || !(is_included || cascade) {
                let hint = match has_other_owners {
                    true => "the referencing table has rows of all users",
                    false => "truncate it at the same time, or use TRUNCATE … CASCADE",
                };
                let message = format!(
                    "cannot truncate a table referenced in a foreign key constraint: table {} \
                     references {}; {hint}",
                    child.record.qualified_name(),
                    parent.qualified_name()
                );
                return Err(SqlState::Unsupported.failed(message).into());
            }
            if is_included {
                continue;
            }
            require(context, &child.record)?;
            if let Some(plan) = jobs::wait_for_rewrite(&child.record) {
                return Ok(Some(plan));
            }
            tables.push(child);
        }
    }
    Ok(None)
}

fn has_rows(context: &Context<'_>, table: &Table, owner: Option<&str>) -> Result<bool> {
    let range = KeyRange::prefix(&rows::owner_prefix(table.storage_id(), owner));
    let first = context.snapshot().scan(&range, Direction::Forward).next();
    Ok(first.transpose()?.is_some())
}
