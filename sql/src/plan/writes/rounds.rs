//! UPDATE and DELETE of more rows than one plan holds, without a background job.
//!
//! The statement runs in rounds, like several statements of one transaction. All rounds find their
//! rows in the state before the statement, so none is changed twice. `released_keys.rs` lets
//! rows take the unique keys of those in later rounds.

use std::collections::BTreeSet;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::permissions::{DELETE, Permissions, UPDATE};
use sql_catalog::rounds::{Round, Rounds};
use sql_catalog::session::Session;
use sql_query::{Chunk, TargetRows, owner};
use storage::Read;
use storage::keys::rows as keys;
use types::schema::Table;
use types::{Error, ErrorCode};

use crate::limits::{ROUND_BYTES, ROUND_ROWS};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::Plan;

/// Returns the plan that asks for the first round. If the statement cannot run in rounds, returns
/// `error`, which says that it is too large, together with the reason. `obstacle` is such a reason,
/// if the caller has found one.
pub(in crate::plan) fn begin(
    context: &Context<'_>,
    table: &Table,
    obstacle: Option<&'static str>,
    mut error: Error,
) -> Result<Plan> {
    // A round would otherwise change, or miss, rows that belong to a later one.
    let cycle = "foreign keys lead from its table back to it";
    if let Some(obstacle) = obstacle.or(is_in_cycle(context, table)?.then_some(cycle)) {
        error.message = format!("{}. It has this limit because {obstacle}", error.message);
        return Err(error.into());
    }
    Ok(only(first(context, table)?))
}

/// Returns the plan that asks for the first round of a statement that a job could run too. Returns
/// `None` if only the job can.
pub(in crate::plan) fn instead_of_job(
    context: &Context<'_>,
    table: &Table,
) -> Result<Option<Plan>> {
    if !matches!(context.session.rounds, Some(Rounds::Possible)) || is_in_cycle(context, table)? {
        return Ok(None);
    }
    Ok(Some(only(Round {
        replaces_job: true,
        ..first(context, table)?
    })))
}

/// Returns `VALUE_TOO_LARGE` before the first round of a DELETE whose job is far cheaper, because
/// it has little to copy. The caller of the planner then asks for that job.
pub(super) fn check_worthwhile(context: &Context<'_>, target: TargetRows<'_>) -> Result<()> {
    let (engine, session) = (&context.planner.engine, &context.session);
    if let Some(Rounds::Running { before, round }) = session.rounds
        && round.replaces_job
        && round.ranges.get().is_none()
        && engine.matches_nearly_all(&**before, target, session, context.params)?
    {
        let message = "the statement deletes nearly all rows, and needs a background job";
        return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
    }
    Ok(())
}

fn first(context: &Context<'_>, table: &Table) -> Result<Round> {
    let owner = owner(table, &context.session);
    let may_lock = owner.is_some() || !context.permissions().is_bound(table)?;
    Ok(Round {
        prefix: may_lock
            .then(|| keys::owner_prefix(table.storage_id(), owner))
            .map(Into::into),
        rows: ROUND_ROWS,
        ..Round::default()
    })
}

impl Planner {
    /// Returns the prefix that a large write of this session to the row with this key would lock.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn prefix_to_lock(
        &self,
        read: &dyn Read,
        session: &Session<'_>,
        key: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        let Ok((id, owner, _)) = keys::split_row(key) else {
            return Ok(None);
        };
        let prefix = keys::owner_prefix(id, owner.as_deref());
        if owner.is_some() {
            return Ok(Some(prefix.into()));
        }
        let catalog = self.engine.catalog();
        let tables = catalog.all_tables(read)?;
        let Some(found) = tables.iter().find(|of| of.record.storage_id() == id) else {
            return Ok(None);
        };
        let (rights, table) = (Permissions::new(read, catalog, session), &found.record);
        let may_write = [UPDATE, DELETE]
            .iter()
            .any(|of| rights.require(table, of).is_ok());
        Ok((may_write && !rights.is_bound(table)?).then_some(prefix.into()))
    }
}

/// Returns true if the table references itself, perhaps through other tables.
fn is_in_cycle(context: &Context<'_>, table: &Table) -> Result<bool> {
    let catalog = context.planner.engine.catalog();
    let (mut seen, mut next) = (BTreeSet::new(), table.referenced_by.clone());
    while let Some(id) = next.pop() {
        if seen.insert(id)
            && let Some(child) = catalog.table_by_id(context.snapshot(), id)?
        {
            next.extend(&child.record.referenced_by);
        }
    }
    let references_itself = table.foreign_keys.iter().any(|key| key.parent == table.id);
    Ok(references_itself || seen.contains(&table.id))
}

/// Returns the round that is being planned.
pub(in crate::plan) fn current<'a>(context: &Context<'a>) -> Option<&'a Round> {
    match context.session.rounds? {
        Rounds::Running { round, .. } => Some(round),
        Rounds::Possible | Rounds::OnFullDisks | Rounds::GivenUp => None,
    }
}

/// Returns the rows that the statement affects, or those of its current round.
pub(super) async fn rows(context: &Context<'_>, target: TargetRows<'_>) -> Result<Chunk> {
    let (engine, session, params) = (&context.planner.engine, &context.session, context.params);
    let Some(Rounds::Running { before, round }) = session.rounds else {
        let rows = engine.matching_rows(context.for_query(), target, session, params);
        let rows = rows.await?;
        return Ok(Chunk { rows, next: None });
    };
    engine.matching_chunk(before, target, (round, ROUND_BYTES), session, params)
}

/// Returns the number of rows that the statement has changed, with `rows` in this plan.
pub(super) fn changed(context: &Context<'_>, rows: usize) -> u64 {
    current(context).map_or(0, |round| round.changed) + rows as u64
}

/// Returns the round that begins at the key `next`, after `changed` rows.
pub(super) fn following(
    context: &Context<'_>,
    next: Option<Vec<u8>>,
    changed: u64,
) -> Option<Box<Round>> {
    Some(Box::new(Round {
        from: next?,
        changed,
        ..current(context)?.clone()
    }))
}

/// Returns the plan that asks for the same round with fewer rows, or `error` if it has only one.
pub(super) fn smaller(round: &Round, error: Error) -> Result<Plan> {
    match round.rows / 2 {
        0 => Err(error.into()),
        rows => Ok(only(Round {
            rows,
            ..round.clone()
        })),
    }
}

/// Returns the plan that only asks for a round.
pub(in crate::plan) fn only(round: Round) -> Plan {
    Plan {
        next_round: Some(Box::new(round)),
        ..Plan::nothing(Answer::done(""))
    }
}
