//! Lets an UPDATE in rounds give a row the unique key that a row of a later round gives up.
//!
//! One plan first deletes the keys that rows no longer have, and then puts the new rows. When a
//! round finds a key taken, the remaining rounds do the same in two [passes](Pass). Both find the
//! same rows in the state before the statement, and each of them evaluates SET.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::rounds::{Pass, Round};
use sql_query::StoredRow;
use sqlparser::ast::Expr;
use types::Error;
use types::schema::Route;
use types::value::Value;

use super::assignments::Assignments;
use super::rounds;
use crate::plan::draft::Plan;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;
use crate::plan::rows::index_entries::IndexEntry;

/// A row, and its values after the UPDATE.
pub(super) type Updated = (StoredRow, Vec<Value>);

/// Returns the plan that begins the two passes at this round, in which `violation` has occurred.
/// Returns the violation if they cannot help.
pub(super) fn begin(
    writer: &RowWriter<'_>,
    round: &Round,
    selection: Option<&Expr>,
    violation: Error,
) -> Result<Plan> {
    let (context, table) = (writer.context, &writer.prepared.table);
    let engine = &context.planner.engine;
    let compile = |selection| engine.compile(table, selection, &context.session, context.params);
    let condition = selection.map(compile).transpose()?;
    // With a volatile condition, the second pass could miss a row that has released its keys.
    if round.pass != Pass::Change || condition.is_some_and(|condition| condition.is_volatile()) {
        return Err(violation.into());
    }
    let first = round.from.clone();
    Ok(rounds::only(Round {
        pass: Pass::Release { first },
        ..round.clone()
    }))
}

/// Plans a round of [`Pass::Release`], which has begun at the key `first`. The following rows begin
/// at the key `next`.
pub(super) fn release(
    writer: &mut RowWriter<'_>,
    (round, first, next): (&Round, &[u8], Option<Vec<u8>>),
    assignments: &Assignments,
    rows: Vec<Updated>,
) -> Result<Plan> {
    let (prepared, may_leave) = (Arc::clone(&writer.prepared), may_leave(writer, assignments));
    // Foreign keys would act on a key that is missing for a moment, or on the wrong row.
    let may_release = |entry: &IndexEntry| {
        let table = &prepared.table;
        table.referenced_by.is_empty() || table.indexes[entry.index].deferrable
    };
    let mut leaving = Vec::new();
    for (before, values) in rows {
        if may_leave && writer.key(&values)? != before.key {
            leaving.push(RowChange::Delete { before });
            continue;
        }
        let kept = writer.unique_keys(&values, &before.key)?;
        for entry in unique_entries(writer, &before)? {
            let is_kept = kept.iter().any(|(_, key)| *key == entry.key);
            if !is_kept && may_release(&entry) && writer.has_entry(&entry, &before.key)? {
                writer.push(entry.key, None, None)?;
            }
        }
    }
    // The next pass expects the other rows.
    writer.write(&leaving)?;
    let (from, pass) = match next {
        Some(next) => (next, round.pass.clone()),
        None => (first.to_vec(), Pass::Finish),
    };
    let plan = std::mem::take(&mut writer.draft).into_plan(Answer::done(""));
    let mut plan = plan.inspect_err(|_| writer.is_full = true)?;
    plan.writes = !plan.commands.is_empty();
    plan.next_round = Some(Box::new(Round {
        from,
        pass,
        ..round.clone()
    }));
    Ok(plan)
}

/// Returns the changes of a round of [`Pass::Finish`].
pub(super) fn finish(
    writer: &mut RowWriter<'_>,
    assignments: &Assignments,
    rows: Vec<Updated>,
) -> Result<Vec<RowChange>> {
    writer.has_released = true;
    let may_leave = may_leave(writer, assignments);
    let (mut changes, mut restored) = (Vec::new(), Vec::new());
    for (before, values) in rows {
        if may_leave && writer.key(&values)? != before.key {
            changes.push(RowChange::Arrive { before, values });
        } else if writer.is_unchanged(&before, &values)? && lacks_entry(writer, &before)? {
            // A volatile value was another one in the first pass.
            restored.push(RowChange::Update { before, values });
        } else {
            changes.push(RowChange::Update { before, values });
        }
    }
    let mut changes = writer.without_unchanged(changes)?;
    changes.append(&mut restored);
    Ok(changes)
}

/// Returns true if the first pass deletes the rows that get another primary key. Both passes must
/// compute the same key, and nothing else may refer to a row by its key.
fn may_leave(writer: &RowWriter<'_>, assignments: &Assignments) -> bool {
    let (prepared, table) = (&writer.prepared, &writer.prepared.table);
    let may_differ = |at: usize| assignments.is_volatile(at) || prepared.trigger_assigns(at);
    let is_volatile = |at: &usize| match table.columns[*at].generated {
        Some(_) => (0..table.columns.len()).any(may_differ),
        None => may_differ(*at),
    };
    let follows_rows = |route: &Route| route.deliver_at.is_some() || route.backfilled_by.is_some();
    table.has_primary_key()
        && !prepared.primary_key.iter().any(is_volatile)
        && table.referenced_by.is_empty()
        && !writer.is_redefined
        && !table.routes.iter().any(follows_rows)
}

fn unique_entries(writer: &RowWriter<'_>, row: &StoredRow) -> types::Result<Vec<IndexEntry>> {
    let indexed = [writer.indexed(&row.values, &row.key)];
    let entries = writer.prepared.entries(&indexed)?.into_iter().flatten();
    Ok(entries.filter(|entry| entry.is_unique).collect())
}

fn lacks_entry(writer: &mut RowWriter<'_>, row: &StoredRow) -> Result<bool> {
    for entry in unique_entries(writer, row)? {
        if !writer.has_entry(&entry, &row.key)? {
            return Ok(true);
        }
    }
    Ok(false)
}
