//! Tracks whether only its own session has written to a table since a copy for all owners began.
//!
//! A write of that session expects the last write to the table, and so extends [`Copied::covers`]
//! to its own log entry. It is the last write in this entry (`raft/src/batcher.rs`). If another
//! client was faster, the write is planned again, and extends nothing.

use sql_catalog::catalog::{PROVISIONAL_INDEX, versioned};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use storage::keys::{meta, rows};
use types::command::{CommandKind, Expectation};
use types::copies::{AT_COMMIT, Copied};
use types::ids::{LogIndex, TableId};

use super::context::Context;
use super::draft::Plan;
use super::unchanged::table_unchanged;

/// Returns the storage id of a table if nobody has written to it after the log index `since`.
pub(super) fn if_unwritten(
    context: &Context<'_>,
    table: TableId,
    since: LogIndex,
) -> Result<Option<TableId>> {
    let read = context.unexpected(Reason::Search);
    let Some(found) = context.catalog().table_by_id(&read, table)? else {
        return Ok(None);
    };
    let id = found.record.storage_id();
    let key = meta::last_write(id);
    let last = match context.snapshot().get(&key)? {
        Some(stored) => versioned(&key, &stored)?.0.index,
        // The transaction may have given the rows another storage id, which has no record yet.
        None if found.version.index == PROVISIONAL_INDEX => AT_COMMIT,
        None => 1,
    };
    Ok((last <= since).then_some(id))
}

/// Returns the copies of the session that a write extends, and adds the expectations for that.
/// `writes_to` gets the storage id of each table.
pub(super) fn extended(
    context: &Context<'_>,
    expectations: &mut Vec<Expectation>,
    writes_to: impl Fn(TableId) -> bool,
) -> Result<Vec<Copied>> {
    let mut copies = Vec::new();
    for copy in context.session.copies {
        if let Some(since) = copy.covers
            && let Some(id) = if_unwritten(context, copy.table, since)?
            && writes_to(id)
        {
            expectations.push(table_unchanged(context.snapshot(), id)?);
            copies.push(Copied {
                covers: Some(AT_COMMIT),
                ..copy.clone()
            });
        }
    }
    Ok(copies)
}

/// Lets the plan of a statement extend the copies of its session. A transaction would fail after a
/// concurrent write, so there only a plan that expects the last write anyway does that.
pub(super) fn extend(context: &Context<'_>, plan: &mut Plan) -> Result<()> {
    if !plan.writes || plan.job.is_some() {
        return Ok(());
    }
    let writes_to = |id| match context.in_transaction {
        true => plan.locked_tables.contains(&id),
        false => plan.commands.iter().any(|command| match &command.kind {
            Some(CommandKind::Write(write)) => {
                let starts = write.delete_ranges.iter().map(|range| &range.start);
                let mut keys = starts.chain(write.changes.iter().map(|change| &change.key));
                keys.any(|key| rows::storage_id(key) == Some(id))
            }
            _ => false,
        }),
    };
    let copies = extended(context, &mut plan.expectations, writes_to)?;
    plan.copies.splice(..0, copies);
    Ok(())
}

/// Lets a step of a job extend the job's copies. `since` is the log index of the previous step.
pub(super) fn extend_in_job(
    context: &Context<'_>,
    copies: &mut [Copied],
    since: LogIndex,
) -> Result<Vec<Expectation>> {
    let mut expectations = Vec::new();
    for copy in copies.iter_mut().filter(|of| of.covers == Some(AT_COMMIT)) {
        match if_unwritten(context, copy.table, since)? {
            Some(id) => expectations.push(table_unchanged(context.snapshot(), id)?),
            None => copy.covers = Some(0),
        }
    }
    expectations.dedup();
    Ok(expectations)
}

/// Replaces [`AT_COMMIT`] with a log index.
pub fn cover_until(copies: &mut [Copied], index: LogIndex) {
    for copy in copies.iter_mut().filter(|of| of.covers == Some(AT_COMMIT)) {
        copy.covers = Some(index);
    }
}
