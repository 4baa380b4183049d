//! Tracks whether only its own session has written to a table since a copy for all owners began.
//!
//! A write of that session expects the last write to the table, and so extends the copy to its own
//! log entry. It is the last write in this entry (`raft/src/batcher.rs`). If another client was
//! faster, the write is planned again, and extends nothing.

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
    let read = context.unexpected(Reason::Search);
    for (table, since) in context.session.copies.iter().filter_map(Copied::covered) {
        // The transaction of a copy already expects that nobody else writes.
        if since != AT_COMMIT
            && let Some(found) = context.catalog().table_by_id(&read, table)?
            && writes_to(found.record.storage_id())
            && let Some(id) = if_unwritten(context, table, since)?
        {
            expectations.push(table_unchanged(context.snapshot(), id)?);
            copies.push(Copied::Extended(table, AT_COMMIT));
        }
    }
    Ok(copies)
}

/// Lets the plan of a statement extend the copies of its session.
pub(super) fn extend(context: &Context<'_>, plan: &mut Plan) -> Result<()> {
    if !plan.writes || plan.job.is_some() {
        return Ok(());
    }
    let writes_to = |id| {
        let mut writes = plan.commands.iter().filter_map(|of| match &of.kind {
            Some(CommandKind::Write(write)) => Some(write),
            _ => None,
        });
        plan.locked_tables.contains(&id)
            || writes.any(|write| {
                let starts = write.delete_ranges.iter().map(|range| &range.start);
                let mut keys = starts.chain(write.changes.iter().map(|change| &change.key));
                keys.any(|key| rows::storage_id(key) == Some(id))
            })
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
    for copy in copies {
        let Some((table, AT_COMMIT)) = copy.covered() else {
            continue;
        };
        match if_unwritten(context, table, since)? {
            Some(id) => expectations.push(table_unchanged(context.snapshot(), id)?),
            None => *copy = Copied::Complete(table, 0),
        }
    }
    Ok(expectations)
}
