//! Plans DELETE.

use std::borrow::Cow;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::permissions;
use sql_query::{Chunk, Keep, TargetRows, params};
use sql_syntax::statement::Delete;
use types::ErrorCode;
use types::grant::Privilege;
use types::schema::{Route, RowOp, Table};

use super::alias::Alias;
use super::reads::{self, Clauses};
use super::returning::Returning;
use super::{joined, rounds, view_writes};
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::jobs::{self, rewrite};
use crate::plan::rows::changes::RowChange;
use crate::plan::rows::policies::Usage;
use crate::plan::rows::{RowWriter, growth, references};

pub(in crate::plan) async fn plan(context: &Context<'_>, delete: &Delete) -> Result<Plan> {
    let found = context.written(&delete.table)?;
    if found.record.view.is_none() {
        return plan_for(context, found, delete).await;
    }
    let new = view_writes::delete(context, found, delete)?;
    Box::pin(plan_for(context, new.table, &new.statement)).await
}

async fn plan_for(context: &Context<'_>, table: Found<Table>, delete: &Delete) -> Result<Plan> {
    let clauses = Clauses {
        alias: delete.alias.as_deref(),
        others: &delete.using,
        assignments: &[],
        selection: delete.selection.as_ref(),
        returning: delete.returning.as_deref(),
    };
    let is_blind = clauses.are_blind(context, &table.record)?;
    let usage = Usage::Statement(Privilege::Delete, !is_blind);
    let mut writer = RowWriter::new(context, &table, permissions::DELETE, usage)?;
    if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
        return Ok(plan);
    }
    params::check_count(highest_param(delete)?, context.params)?;
    if joined::delete_needs_query(delete) {
        return joined::delete(context, writer, delete).await;
    }
    let delete = without_alias(delete, &table.record)?;
    let delete = &*delete;
    let too_large = |error| match rounds::current(context) {
        Some(round) => rounds::smaller(round, error),
        None => rewrite::delete(context, &table, delete, error),
    };
    let (alias, returning) = (delete.alias.as_deref(), delete.returning.as_deref());
    let returning = Returning::new(context, &table.record, alias, returning)?;
    let target = TargetRows {
        access: &writer.reader.access,
        selection: delete.selection.as_ref(),
        keep: match growth::command(context, &table.record)? {
            // The plan states how many bytes it frees.
            Some(_) => Keep::Rows,
            None => needed(&table.record, returning.as_ref()),
        },
    };
    rounds::check_worthwhile(context, target)?;
    let Chunk { rows: stored, next } = match rounds::rows(context, target).await {
        Err(Failure::Refused(error)) if error.code == ErrorCode::ValueTooLarge => {
            return too_large(error);
        }
        stored => stored?,
    };
    let row_count = rounds::changed(context, stored.len());
    let returned = match returning {
        Some(returning) => {
            let values = stored
                .iter()
                .map(|row| reads::returned(&row.values, is_blind));
            Some(returning.rows(context, values.collect()).await?)
        }
        None => None,
    };
    let changes: Vec<RowChange> = stored
        .into_iter()
        .map(|before| RowChange::Delete { before })
        .collect();
    match writer.write(&changes) {
        Err(Failure::Refused(error)) if writer.is_full => return too_large(error),
        written => written?,
    }
    let message = format!("Deleted {row_count} row(s)");
    let answer = Answer::changed(message, row_count, returned);
    let owner = writer.owner;
    let mut plan = match changes.is_empty() {
        true => Plan::nothing(answer),
        false => match writer.draft.into_plan(answer) {
            Ok(plan) => references::enforce(context, &table.record, owner, changes, plan)?,
            Err(error) => return too_large(error),
        },
    };
    plan.next_round = rounds::following(context, next, row_count);
    Ok(plan)
}

/// Returns the parts of each row that the plan needs. The whole row is needed for index entries,
/// messages, RETURNING, expiry and policies. Otherwise its key is enough.
fn needed(table: &Table, returning: Option<&Returning>) -> Keep {
    // The time in the row finds the message that an UPDATE of this transaction has scheduled.
    let is_scheduled = |route: &Route| route.op == RowOp::Update && route.deliver_at.is_some();
    let reads_row = |route: &Route| route.op == RowOp::Delete || is_scheduled(route);
    let has_messages = table.routes.iter().any(reads_row);
    let has_keys =
        !table.indexes.is_empty() || !table.referenced_by.is_empty() || table.ttl_seconds.is_some();
    match has_messages || has_keys || returning.is_some() || table.row_security {
        true => Keep::Rows,
        false => Keep::Keys,
    }
}

/// Removes the alias of the table from the statement, except from RETURNING.
fn without_alias<'a>(delete: &'a Delete, table: &Table) -> types::Result<Cow<'a, Delete>> {
    let Some(name) = &delete.alias else {
        return Ok(Cow::Borrowed(delete));
    };
    let mut plain = delete.clone();
    Alias::new(name, table).remove(&mut plain.selection)?;
    Ok(Cow::Owned(plain))
}

/// Returns the highest parameter number in the statement.
pub(in crate::plan) fn highest_param(delete: &Delete) -> types::Result<usize> {
    let mut highest = delete.selection.as_ref().map_or(Ok(0), params::highest)?;
    highest = highest.max(params::highest(&delete.using)?);
    for item in delete.returning.iter().flatten() {
        highest = highest.max(params::highest(item)?);
    }
    Ok(highest)
}
