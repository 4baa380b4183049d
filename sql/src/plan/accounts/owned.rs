//! Deletes the rows of a user who is dropped.
//!
//! Rows store the name of their owner, and a new user can get the same name. DROP USER therefore
//! deletes the rows of that name from all USER and STREAM tables (docs/adr/0007). Writes of such
//! rows expect the owner's account to be unchanged, so a write that was planned before DROP USER
//! cannot add rows after it.

use std::sync::Arc;

use sql_catalog::catalog::{Found, versioned};
use sql_catalog::failure::Result;
use sql_query::{Keep, SystemReason, TargetRows};
use storage::keys::{Kind, catalog, rows as keys};
use storage::{Direction, KeyRange};
use types::command::Expectation;
use types::schema::{RowOp, Table};

use crate::plan::context::Context;
use crate::plan::draft::{Draft, within_plan};
use crate::plan::jobs::left_times;
use crate::plan::messages::dropped_sources::cancel_messages;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;
use crate::plan::unchanged::{key_unchanged, rows_unchanged};

/// Deletes all rows of `owner`. The draft must expect the owner's account to be unchanged.
///
/// # Errors
/// `VALUE_TOO_LARGE` if a table with a route ON DELETE, or with a foreign key to a SHARED table,
/// has more of these rows than one statement can delete.
pub(super) async fn remove(context: &Context<'_>, draft: &mut Draft, owner: &str) -> Result<()> {
    expect_no_new_table(context, draft)?;
    void_relayed(context, draft, owner)?;
    for table in context.search_tables()? {
        let is_stored = table.record.view.is_none() && !table.record.is_relayed();
        if !table.record.kind.has_owner() || !is_stored {
            continue;
        }
        let rows = keys::owner_prefix(table.record.storage_id(), Some(owner));
        let range = KeyRange::prefix(&rows);
        let first = context.snapshot().scan(&range, Direction::Forward).next();
        let has_rows = first.transpose()?.is_some();
        let sends_messages = |table: &Table| table.routes.iter().any(|r| r.op == RowOp::Delete);
        // Index entries cannot be deleted as one range if the index covers all owners.
        let has_shared_index = table.record.indexes.iter().any(|index| index.all_owners);
        let is_one_by_one = has_shared_index || sends_messages(&table.record);
        if has_rows && is_one_by_one {
            // A row that the user inserts meanwhile would remain.
            let id = table.record.storage_id();
            draft.expect([rows_unchanged(context.snapshot(), id, Some(owner))?]);
            let mut as_owner = context.for_owner(Some(owner));
            as_owner.params = &[];
            delete_each(&as_owner, draft, &table).await?;
            if table.record.ttl_seconds.is_some() {
                remove_expired(&as_owner, draft, &table, &range)?;
            }
        } else if has_rows || (context.in_transaction && !is_one_by_one) {
            draft.expect_unchanged(&table);
            remove_ranges(context, draft, &table.record, owner)?;
            left_times::remove(context.snapshot(), draft, &table.record, owner)?;
        } else {
            // Do not delete empty ranges. Most users have rows in few tables, and every deleted
            // range slows down later reads.
            draft.expect([Expectation::prefix_empty(rows)]);
        }
    }
    Ok(())
}

/// Removes the expired rows in a range, which [`delete_each`] does not see. Their later removal
/// would be a change of the next user with this name.
fn remove_expired(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Found<Table>,
    range: &KeyRange,
) -> Result<()> {
    let mut writer = RowWriter::unchecked(context, table, SystemReason::Job)?;
    let (read, all) = (
        context.snapshot(),
        writer.reader.access.clone().with_expired(),
    );
    let (mut changes, mut bytes) = (Vec::new(), 0);
    for pair in read.scan(range, Direction::Forward) {
        let (key, stored) = pair?;
        if writer.reader.has_expired(versioned(&key, &stored)?.1) {
            bytes += key.len() + stored.len();
            within_plan(bytes)?;
            let row = all.get(read, &key)?;
            changes.extend(row.map(|before| RowChange::Expire { before }));
        }
    }
    if !changes.is_empty() {
        writer.write(&changes)?;
        draft.append(writer.draft);
    }
    Ok(())
}

/// Makes the rows of `owner` in tables in memory void, if there are such tables.
pub(in crate::plan) fn void_relayed(
    context: &Context<'_>,
    draft: &mut Draft,
    owner: &str,
) -> Result<()> {
    let tables = context.search_tables()?;
    let Some(table) = tables.iter().find(|table| table.record.is_relayed()) else {
        return expect_no_new_table(context, draft);
    };
    draft.expect_unchanged(table);
    draft.put(catalog::last_drop(owner), Vec::new());
    Ok(())
}

/// The plan would miss the rows of a table that is created in the meantime.
fn expect_no_new_table(context: &Context<'_>, draft: &mut Draft) -> Result<()> {
    let tables = catalog::counter(catalog::COUNTER_TABLE);
    draft.expect([key_unchanged(context.snapshot(), tables.into())?]);
    Ok(())
}

/// Deletes all rows, index entries and scheduled messages of `owner` with range deletes.
pub(in crate::plan) fn remove_ranges(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    owner: &str,
) -> storage::Result<()> {
    let (id, owner) = (table.storage_id(), Some(owner));
    draft.delete_prefix(&keys::owner_prefix(id, owner));
    for index in &table.indexes {
        let kind = match index.unique {
            true => Kind::UniqueIndex,
            false => Kind::Index,
        };
        draft.delete_prefix(&keys::index_owner_prefix(kind, id, index.id, owner));
    }
    cancel_messages(context, draft, table, owner)
}

/// Deletes the rows of the session's effective user one by one, because they send messages, or have
/// entries in an index that covers all owners.
pub(in crate::plan) async fn delete_each(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Found<Table>,
) -> Result<()> {
    let mut writer = RowWriter::unchecked(context, table, SystemReason::Job)?;
    let target = TargetRows {
        access: &writer.reader.access,
        selection: None,
        keep: Keep::Rows,
    };
    let engine = &context.planner.engine;
    let stored = engine.matching_rows(Arc::clone(&context.read), target, &context.session, &[]);
    let changes: Vec<RowChange> = stored
        .await?
        .into_iter()
        .map(|before| RowChange::Delete { before })
        .collect();
    writer.write(&changes)?;
    draft.append(writer.draft);
    Ok(())
}
