//! Plans UPDATE.

use std::borrow::Cow;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::permissions;
use sql_catalog::rounds::Pass;
use sql_query::{Chunk, Keep, TargetRows, params};
use sql_syntax::statement::{InsertValue, Update};
use types::grant::Privilege;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode};

use super::alias::Alias;
use super::assignments::{Assignments, check_kind};
use super::reads::{self, Clauses};
use super::released_keys::{self, Updated};
use super::returning::Returning;
use super::{joined, rounds, view_writes};
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::jobs::{self, rewrite};
use crate::plan::rows::changes::RowChange;
use crate::plan::rows::policies::Usage;
use crate::plan::rows::{RowWriter, references};

pub(in crate::plan) async fn plan(context: &Context<'_>, update: &Update) -> Result<Plan> {
    let found = context.written(&update.table)?;
    if found.record.view.is_none() {
        return plan_for(context, found, update).await;
    }
    let mut new = view_writes::update(context, found, update)?;
    new.checks.add_to(&mut new.statement.returning);
    let plan = Box::pin(plan_for(context, new.table, &new.statement)).await?;
    new.checks.verify(plan)
}

async fn plan_for(context: &Context<'_>, table: Found<Table>, update: &Update) -> Result<Plan> {
    check_kind(&table.record)?;
    let clauses = Clauses {
        alias: update.alias.as_deref(),
        others: &update.from,
        assignments: &update.assignments,
        selection: update.selection.as_ref(),
        returning: update.returning.as_deref(),
    };
    let is_blind = clauses.are_blind(context, &table.record)?;
    let usage = Usage::Statement(Privilege::Update, !is_blind);
    let writer = RowWriter::new(context, &table, permissions::UPDATE, usage)?;
    match plan_with(writer, &table, update, is_blind).await {
        Err(Failure::Refused(error)) if is_blind => Err(without_values(error).into()),
        planned => planned,
    }
}

/// Removes the values from an error of an UPDATE that can change rows which its user cannot see.
fn without_values(mut error: Error) -> Error {
    drop(error.take_detail());
    // The error of an expression or a cast can contain a value anywhere.
    if error.state.as_str().starts_with("22") {
        "the UPDATE has failed for a value; add a WHERE on a column to see the reason"
            .clone_into(&mut error.message);
    }
    error
}

async fn plan_with(
    mut writer: RowWriter<'_>,
    table: &Found<Table>,
    update: &Update,
    is_blind: bool,
) -> Result<Plan> {
    let context = writer.context;
    if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
        return Ok(plan);
    }
    params::check_count(highest_param(update)?, context.params)?;
    if joined::needs_query(update) {
        return joined::update(context, writer, update).await;
    }
    let update = without_alias(update, &table.record)?;
    let update = &*update;
    let too_large = |error| match rounds::current(context) {
        Some(round) => rounds::smaller(round, error),
        None => rewrite::update(context, table, update, error),
    };
    let engine = &context.planner.engine;
    let assignments = Assignments::new(&table.record, &update.assignments, |expr| {
        engine.compile(&table.record, expr, &context.session, context.params)
    })?;
    let (alias, returning) = (update.alias.as_deref(), update.returning.as_deref());
    let returning = Returning::new(context, &table.record, alias, returning)?;
    let target = TargetRows {
        access: &writer.reader.access,
        selection: update.selection.as_ref(),
        keep: Keep::Rows,
    };
    let Chunk { rows: stored, next } = match rounds::rows(context, target).await {
        Err(Failure::Refused(error)) if error.code == ErrorCode::ValueTooLarge => {
            return too_large(error);
        }
        stored => stored?,
    };
    if let Err(error) = assignments.check_size(stored.len()) {
        return too_large(error);
    }
    let old: Vec<Vec<Value>> = stored.iter().map(|row| row.values.clone()).collect();
    let new = assignments.apply(&writer, &old)?;
    let row_count = rounds::changed(context, stored.len());
    let returned = match returning {
        Some(returning) => {
            let values = new.iter().map(|row| reads::returned(row, is_blind));
            Some(returning.rows(context, values.collect()).await?)
        }
        None => None,
    };
    let message = format!("Updated {row_count} row(s)");
    let answer = Answer::changed(message, row_count, returned);
    let rows = (stored.into_iter().zip(new).collect(), next.clone());
    let (round, has_next) = (rounds::current(context), next.is_some());
    let mut plan = match (write(&mut writer, &assignments, rows, answer), round) {
        (Err(Failure::Refused(error)), _) if writer.is_full => return too_large(error),
        (Err(Failure::Refused(error)), Some(round))
            if has_next && error.code == ErrorCode::UniqueViolation =>
        {
            return released_keys::begin(&writer, round, update.selection.as_ref(), error);
        }
        (plan, _) => plan?,
    };
    if plan.next_round.is_none() {
        plan.next_round = rounds::following(context, next, row_count);
    }
    Ok(plan)
}

/// Returns the plan that changes the rows. The rows of the next round begin at the key `next`.
fn write(
    writer: &mut RowWriter<'_>,
    assignments: &Assignments,
    (rows, next): (Vec<Updated>, Option<Vec<u8>>),
    answer: Answer,
) -> Result<Plan> {
    let context = writer.context;
    let changes = match rounds::current(context).map(|round| (round, &round.pass)) {
        Some((round, Pass::Release { first })) => {
            return released_keys::release(writer, (round, first, next), assignments, rows);
        }
        Some((_, Pass::Finish)) => released_keys::finish(writer, assignments, rows)?,
        Some((_, Pass::Change)) | None => {
            let change = |(before, values)| RowChange::Update { before, values };
            writer.without_unchanged(rows.into_iter().map(change).collect())?
        }
    };
    writer.write(&changes)?;
    let draft = std::mem::take(&mut writer.draft);
    if changes.is_empty() {
        return Ok(draft.into_checks(answer));
    }
    let plan = draft.into_plan(answer);
    let plan = plan.inspect_err(|_| writer.is_full = true)?;
    references::enforce(context, &writer.prepared.table, writer.owner, changes, plan)
}

/// Removes the alias of the table from the statement, except from RETURNING.
fn without_alias<'a>(update: &'a Update, table: &Table) -> types::Result<Cow<'a, Update>> {
    let Some(name) = &update.alias else {
        return Ok(Cow::Borrowed(update));
    };
    let mut alias = Alias::new(name, table);
    let mut plain = update.clone();
    for set in &mut plain.assignments {
        if let InsertValue::Expr(expr) = &mut set.value {
            alias.remove(expr)?;
        }
    }
    alias.remove(&mut plain.selection)?;
    Ok(Cow::Owned(plain))
}

/// Returns the highest parameter number in the statement.
pub(in crate::plan) fn highest_param(update: &Update) -> types::Result<usize> {
    let mut highest = update.selection.as_ref().map_or(Ok(0), params::highest)?;
    highest = highest.max(params::highest(&update.from)?);
    for assignment in &update.assignments {
        if let InsertValue::Expr(expr) = &assignment.value {
            highest = highest.max(params::highest(expr)?);
        }
    }
    for item in update.returning.iter().flatten() {
        highest = highest.max(params::highest(item)?);
    }
    Ok(highest)
}
