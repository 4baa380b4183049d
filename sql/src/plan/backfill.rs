//! Sends the rows that exist when a source is added `WITH (backfill = true)`.
//!
//! The rows of a small table are sent in the commit that adds the source. A large table gets a
//! background job. Meanwhile, the job and the writers mark the rows that they have sent
//! ([`super::schedules`]), so each row is sent once.

use std::sync::Arc;

use prost::Message;
use sql_catalog::catalog::{Found, PROVISIONAL_INDEX, unchanged};
use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_query::{Chunk, ChunkSize, StoredRow, corrupt, rows_from};
use storage::keys::{catalog as keys, rows};
use types::command::{CommandKind, Publish, Published};
use types::ids::{JobId, Version};
use types::job::JobWork;
use types::limits::{SENT_ROWS_MAX, SENT_ROWS_MAX_BYTES};
use types::schema::{RowOp, Table, Topic};

use super::context::{Context, failed};
use super::draft::Draft;
use super::jobs::{self, StepResult};
use super::rows::RowWriter;
use super::schedules::{self, keys_of, row_of};
use super::whole::{self, Large};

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
        return Ok(());
    };
    // The record with the new route is not stored yet.
    let found = Found {
        key: keys::table(table.id),
        version: Version {
            index: PROVISIONAL_INDEX,
            ordinal: 0,
        },
        record: Arc::new(table.clone()),
    };
    let owners = owners(table, &rows)?;
    let mut writer = RowWriter::unchecked(context, &found)?;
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

/// Sends the next rows of a job.
pub(super) fn step(
    context: &Context<'_>,
    table: &Table,
    job: JobId,
    next: &[u8],
) -> Result<StepResult> {
    let gone = || failed("the source of the background job was dropped");
    let mut routes = table.routes.iter();
    let at = routes.position(|route| route.backfilled_by == Some(job));
    let at = at.ok_or_else(gone)?;
    let found = context
        .catalog()
        .table_by_id(context.snapshot(), table.id)?;
    let size = ChunkSize {
        rows: SENT_ROWS_MAX,
        bytes: SENT_ROWS_MAX_BYTES,
    };
    let Chunk { rows, mut next } = rows_from(&context.read, table, next, size)?;
    let (owners, topic) = (owners(table, &rows)?, table.routes[at].topic_id);
    let mut writer = RowWriter::unchecked(context, &found.ok_or_else(gone)?)?;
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
pub(super) fn finish(draft: &mut Draft, table: &mut Table, job: JobId, is_done: bool) {
    let before = table.clone();
    table
        .routes
        .retain(|route| is_done || route.backfilled_by != Some(job));
    for route in &mut table.routes {
        route.backfilled_by = route.backfilled_by.filter(|other| *other != job);
    }
    schedules::forget(draft, &before, &table.routes);
}

/// Returns the owner of each row.
pub(super) fn owners(table: &Table, rows: &[StoredRow]) -> storage::Result<Vec<Option<String>>> {
    let owner = |row: &StoredRow| match rows::split_row(&row.key) {
        Ok((_, owner, _)) => Ok(owner),
        Err(_) => Err(corrupt(table, &row.key)),
    };
    rows.iter().map(owner).collect()
}

/// Returns the message of an existing row for the route at position `at`, unless the route does not
/// select the row or schedules its message.
fn send(writer: &mut RowWriter<'_>, at: usize, row: &StoredRow) -> Result<Option<Published>> {
    if !writer.matches(at, &row.values)? {
        return Ok(None);
    }
    if let Some(planned) = writer.planned(at, &row.values)? {
        let topic = writer.prepared.table.routes[at].topic_id;
        writer.reschedule(topic, &row.key, Some(planned))?;
        return Ok(None);
    }
    Ok(Some(Published {
        event: writer.event_of(&[at], RowOp::Insert, (&row.values, None), &row.key)?,
        body: writer.image(row)?,
    }))
}
