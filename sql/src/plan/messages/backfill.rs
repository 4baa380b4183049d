//! Sends the rows that exist when a source is added `WITH (backfill = true)`.
//!
//! The rows of a small table are sent in the commit that adds the source. A large table gets a
//! background job, which reads it twice:
//!
//! 1. It checks that every row can have a message. The route sends nothing yet, but writers check
//!    their rows too. So a job that fails because of a row has had no effect.
//! 2. It sends the rows. The job and the writers mark those that they have sent
//!    ([`super::schedules`]), so each row is sent once.

use std::sync::Arc;

use prost::Message;
use sql_catalog::catalog::{Catalog, Found, unchanged};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_query::{Chunk, ChunkSize, StoredRow, SystemReason, rows_from};
use storage::Read;
use types::command::{CommandKind, Publish, Published};
use types::ids::JobId;
use types::job::{Job, JobWork};
use types::schema::{RowOp, Table, Topic};
use types::value::Value;

use super::schedules::{self, keys_of, row_of};
use crate::limits::{JOB_CHECK_ROWS, JOB_STEP_BYTES, SENT_ROWS_MAX, SENT_ROWS_MAX_BYTES};
use crate::plan::context::{Context, failed};
use crate::plan::draft::{Draft, json};
use crate::plan::jobs::whole::{self, Large};
use crate::plan::jobs::{self, StepResult};
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;

/// Sends the rows for the last route of a table, or starts the job that does so.
pub(super) fn begin(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &mut Table,
    topic: &Topic,
) -> Result<()> {
    let at = table.routes.len() - 1;
    let Some(rows) = whole::all_rows(context, draft, table, Large::of(context))? else {
        let (topic, source) = (topic.qualified_name(), table.qualified_name());
        let statement = format!("ALTER TOPIC {topic} ADD SOURCE {source} WITH (backfill = true)");
        let job = jobs::start(context, draft, table, statement, JobWork::Backfill)?;
        table.routes[at].backfilled_by = Some(job);
        table.routes[at].awaits_check = true;
        return Ok(());
    };
    let found = Found::provisional(table.clone());
    let owners = owners(table, &rows)?;
    let mut writer = RowWriter::unchecked(context, &found, SystemReason::Job)?;
    let mut messages = Vec::new();
    for (row, owner) in rows.iter().zip(&owners) {
        work::step(work::WRITE_STEPS)?;
        writer.owner = owner.as_deref();
        messages.extend(send(&mut writer, at, row)?);
    }
    draft.append(writer.draft);
    draft.command(CommandKind::Publish(Publish { messages }));
    Ok(())
}

/// Checks or sends the next rows of a job.
pub(in crate::plan) fn step(
    context: &Context<'_>,
    table: &Table,
    job: &Job,
    next: &[u8],
) -> Result<StepResult> {
    let gone = || failed("the source of the background job was dropped");
    let mut routes = table.routes.iter();
    let at = routes.position(|route| route.backfilled_by == Some(job.id));
    let at = at.ok_or_else(gone)?;
    let found = context
        .catalog()
        .table_by_id(context.snapshot(), table.id)?;
    let found = found.ok_or_else(gone)?;
    if table.routes[at].awaits_check {
        return check_next(context, &found, at, &job.next_checked);
    }
    send_next(context, &found, at, next).map_err(|failure| match failure {
        Failure::Refused(error) => error.maybe_applied().into(),
        Failure::Storage(_) => failure,
    })
}

/// Checks the next rows for the route at position `at`. After the last one, lets the route send.
fn check_next(
    context: &Context<'_>,
    found: &Found<Table>,
    at: usize,
    next: &[u8],
) -> Result<StepResult> {
    let size = ChunkSize {
        rows: JOB_CHECK_ROWS,
        bytes: JOB_STEP_BYTES,
    };
    let Chunk { rows, next } =
        rows_from(SystemReason::Job, &*context.read, &found.record, next, size)?;
    let writer = RowWriter::unchecked(context, found, SystemReason::Job)?;
    for row in &rows {
        if writer.check_message(at, &row.values)? {
            writer.image(row)?;
        }
    }
    let mut draft = Draft::default();
    if next.is_none() {
        let mut table = Table::clone(&found.record);
        table.routes[at].awaits_check = false;
        draft.put(found.key.clone(), json(&table));
    }
    Ok(StepResult {
        draft,
        next: Some(Vec::new()),
        next_checked: next.unwrap_or_default(),
        ..StepResult::default()
    })
}

impl RowWriter<'_> {
    /// Checks new rows for the routes that await their check, because the job may be past them.
    pub fn check_for_backfills(&self, changes: &[&RowChange]) -> types::Result<()> {
        let routes = self.prepared.table.routes.iter().enumerate();
        for (at, _) in routes.filter(|(_, route)| route.awaits_check) {
            for values in changes.iter().filter_map(|change| change.after()) {
                self.check_message(at, values)?;
            }
        }
        Ok(())
    }

    /// Evaluates the clauses of the route at position `at` for a row. Returns true if the route
    /// selects the row.
    fn check_message(&self, at: usize, values: &[Value]) -> types::Result<bool> {
        if !self.selects(at, values)? {
            return Ok(false);
        }
        self.route_key(at, values)?;
        self.route_tenant(at, values)?;
        self.due_at(at, values).map(|_| true)
    }
}

/// Sends the next rows for the route at position `at`.
fn send_next(
    context: &Context<'_>,
    found: &Found<Table>,
    at: usize,
    next: &[u8],
) -> Result<StepResult> {
    let table = &*found.record;
    let size = ChunkSize {
        rows: SENT_ROWS_MAX,
        bytes: SENT_ROWS_MAX_BYTES,
    };
    let Chunk { rows, mut next } = rows_from(SystemReason::Job, &*context.read, table, next, size)?;
    let (owners, topic) = (owners(table, &rows)?, table.routes[at].topic_id);
    let mut writer = RowWriter::unchecked(context, found, SystemReason::Job)?;
    let (mut messages, mut sent, mut bytes, mut done) = (Vec::new(), Vec::new(), 0, 0);
    for (row, owner) in rows.iter().zip(&owners) {
        if bytes >= SENT_ROWS_MAX_BYTES {
            next = Some(row.key.clone());
            break;
        }
        done += 1;
        let mark = keys_of(table, topic).sent(row_of(&row.key));
        if context.snapshot().get(&mark)?.is_some() {
            continue;
        }
        writer.owner = owner.as_deref();
        writer.draft.expect(unchanged(&row.key, row.version));
        let message = send(&mut writer, at, row)?;
        // The key is in the expectation, in the mark, and twice in a schedule.
        bytes += 4 * row.key.len() + message.as_ref().map_or(0, Message::encoded_len);
        messages.extend(message);
        sent.push(&row.key);
    }
    // The last step removes all marks.
    for key in sent.into_iter().filter(|_| next.is_some()) {
        writer.mark_sent(topic, key)?;
    }
    let mut draft = writer.draft;
    draft.command(CommandKind::Publish(Publish { messages }));
    Ok(StepResult {
        rows: done,
        draft,
        next,
        ..StepResult::default()
    })
}

/// Removes the id of a job that has ended from its route. If the job has failed, removes the route,
/// so that the statement can be run again.
pub(in crate::plan) fn finish(draft: &mut Draft, table: &mut Table, job: JobId, is_done: bool) {
    let before = table.clone();
    table
        .routes
        .retain(|route| is_done || route.backfilled_by != Some(job));
    for route in &mut table.routes {
        route.backfilled_by = route.backfilled_by.filter(|other| *other != job);
    }
    schedules::forget(draft, &before, &table.routes);
}

/// Removes a table from the sources of the topics to which a failed job has left it no route.
pub(in crate::plan) fn unlist(
    (catalog, read): (&Catalog, &dyn Read),
    draft: &mut Draft,
    before: &Table,
    after: &Table,
) -> Result<()> {
    for id in before.routes.iter().map(|route| route.topic_id) {
        if after.routes.iter().all(|route| route.topic_id != id)
            && let Some(found) = catalog.topic_by_id(read, id)?
        {
            let mut topic = Topic::clone(&found.record);
            topic.sources.retain(|source| *source != after.id);
            draft.put(found.key, json(&topic));
        }
    }
    Ok(())
}

/// Returns the owner of each row.
pub(super) fn owners(table: &Table, rows: &[StoredRow]) -> storage::Result<Vec<Option<String>>> {
    rows.iter().map(|row| row.owner(table)).collect()
}

/// Returns the message of an existing row for the route at position `at`, unless the route does not
/// select the row or schedules its message.
fn send(writer: &mut RowWriter<'_>, at: usize, row: &StoredRow) -> Result<Option<Published>> {
    if !writer.matches(at, &row.values)? {
        return Ok(None);
    }
    let table = Arc::clone(&writer.prepared.table);
    let topic = table.routes[at].topic_id;
    if let Some(planned) = writer.planned(at, &row.values)? {
        writer.reschedule(topic, &row.key, Some(planned))?;
        return Ok(None);
    }
    // The row may still wait for the source that this one replaces.
    if table.routes[at].deliver_at.is_some()
        && let Some(pending) = writer.pending(keys_of(&table, topic), row_of(&row.key))?
        && pending.op == RowOp::Insert
    {
        writer.reschedule(topic, &row.key, None)?;
    }
    Ok(Some(Published {
        event: writer.event_of(&[at], RowOp::Insert, (&row.values, None), &row.key)?,
        body: writer.image(row)?,
    }))
}
