//! Plans the messages of DELIVER AT whose time has come ([`super::schedules`]).

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, unchanged, versioned};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_query::{SystemReason, corrupt};
use storage::keys::rows::{split_row, table_prefix};
use storage::{Direction, KeyRange, Pair, Snapshot};
use types::Error;
use types::command::{CommandKind, Expectation, Publish, Published};
use types::ids::{TopicId, Version, WallTimeUs};
use types::schema::{RowOp, Table};

use super::schedules::{Pending, SHARED_BY_UPDATE, keys_of, row_of, scheduled_route};
use crate::limits::{SENT_ROWS_MAX, SENT_ROWS_MAX_BYTES};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::Plan;
use crate::plan::rows::RowWriter;

/// A search for the messages of one table and one topic that are due.
pub struct DueSearch {
    /// The table.
    pub table: Found<Table>,
    /// The topic.
    pub topic: TopicId,
    /// The current time.
    pub now: WallTimeUs,
    /// [`DueMessages::reached`] of the search before, which saves reading its tombstones. Empty to
    /// search from the beginning. A transaction can commit a time before that key, so the caller
    /// must sometimes search from the beginning.
    pub from: Vec<u8>,
    /// True if the plan before was outdated. The messages may then lack a concurrent update of
    /// their rows, so that a row which changes all the time cannot hold up the others.
    pub is_contended: bool,
}

/// The first messages that are due.
#[derive(Debug)]
pub struct DueMessages {
    /// Appends the messages, and removes them from the schedule. `None` if none is due.
    pub plan: Option<Plan>,
    /// The key at which the next search can begin after the plan is applied.
    pub reached: Vec<u8>,
    /// The errors that the plan has worked around, because one row must not stop the others.
    pub errors: Vec<Error>,
}

/// A key in the index by time.
struct Due {
    key: Vec<u8>,
    version: Version,
    at: WallTimeUs,
    /// True if its value starts with [`SHARED_BY_UPDATE`].
    is_shared: bool,
    /// The rest of its value.
    traceparent: String,
    row_key: Vec<u8>,
    owner: Option<String>,
}

impl Due {
    fn decode(search: &DueSearch, (key, stored): Pair) -> storage::Result<Due> {
        let table = &search.table.record;
        let (version, value) = versioned(&key, &stored)?;
        let damaged = |_| corrupt(table, &key);
        let split = keys_of(table, search.topic).split_due(&key);
        let (at, row) = split.map_err(damaged)?;
        let row_key = [&table_prefix(table.storage_id()), row].concat();
        let (_, owner, _) = split_row(&row_key).map_err(damaged)?;
        let after_mark = value.strip_prefix(&SHARED_BY_UPDATE[..]);
        Ok(Due {
            is_shared: after_mark.is_some(),
            traceparent: String::from_utf8_lossy(after_mark.unwrap_or(value)).into_owned(),
            key,
            version,
            at,
            row_key,
            owner,
        })
    }
}

impl Planner {
    /// Plans the first messages that are due, if there are any.
    ///
    /// # Errors
    /// [`sql_catalog::failure::Failure::Refused`] if the definition of the table is invalid.
    pub fn due_messages(
        &self,
        read: &Arc<dyn Snapshot>,
        search: &DueSearch,
    ) -> Result<DueMessages> {
        let keys = keys_of(&search.table.record, search.topic);
        let start = keys.due_prefix().max(search.from.clone().into());
        let range = KeyRange::new(start, keys.due(search.now.saturating_add(1), &[]));
        let pairs = read.scan(&range, Direction::Forward).take(SENT_ROWS_MAX);
        let all = pairs.map(|pair| Due::decode(search, pair?));
        let all = all.collect::<storage::Result<Vec<Due>>>()?;
        let mut found = DueMessages {
            plan: None,
            reached: range.end.unwrap_or_default().into(),
            errors: Vec::new(),
        };
        if all.is_empty() {
            return Ok(found);
        }
        let types = UserTypes::new(read, self.engine.catalog());
        let context = Context::new(self, read, Session::of_server(search.now, &types));
        let mut writer = RowWriter::unchecked(&context, &search.table, SystemReason::Schedule)?;
        let (mut messages, mut bytes) = (Vec::new(), 0);
        for due in &all {
            writer.owner = due.owner.as_deref();
            let message = take(&mut writer, search, due, &mut found.errors)?;
            // The key of the row is in four expectations and in three deletions.
            bytes += 7 * due.key.len() + message.as_ref().map_or(0, Message::encoded_len);
            messages.extend(message);
            found.reached = [&due.key[..], &[0]].concat();
            if bytes >= SENT_ROWS_MAX_BYTES {
                break;
            }
        }
        let mut draft = writer.draft;
        draft.command(CommandKind::Publish(Publish { messages }));
        found.plan = Some(draft.into_plan(Answer::done(""))?);
        Ok(found)
    }
}

/// Removes a message from the schedule, and returns it unless its row or its source is gone.
///
/// The definitions may have changed since the row was written, so their expressions can fail now.
/// The message is then sent as well as possible, and the error is added to `errors`.
fn take(
    writer: &mut RowWriter<'_>,
    search: &DueSearch,
    due: &Due,
    errors: &mut Vec<Error>,
) -> Result<Option<Published>> {
    let (table, read) = (&search.table.record, writer.context.snapshot());
    let (keys, row) = (keys_of(table, search.topic), row_of(&due.row_key));
    writer.draft.expect(unchanged(&due.key, due.version));
    writer.draft.delete(due.key.clone());
    let stored = Pending::load(read, keys, row)?;
    let pending = stored.filter(|pending| pending.due_at == due.at);
    let last_writer = writer.take_writer(keys, row, stored.is_none() || pending.is_some())?;
    if let Some(pending) = pending {
        let key = keys.pending(row);
        writer.draft.expect(unchanged(&key, pending.version));
        writer.draft.delete(key);
    }
    let Some(row) = writer.reader.get(read, &due.row_key)? else {
        return Ok(None);
    };
    let ops = pending.map(|pending| pending.op).into_iter();
    let ops = ops.chain(due.is_shared.then_some(RowOp::Update));
    let mut routes = ops.filter_map(|op| scheduled_route(table, search.topic, op));
    let selects = |at: &usize| noted(writer.matches(*at, &row.values), errors).unwrap_or(true);
    let Some(at) = routes.find(selects) else {
        return Ok(None);
    };
    writer.draft.expect(match search.is_contended {
        true => Some(Expectation::exists(row.key.clone())),
        false => unchanged(&row.key, row.version),
    });
    let event = writer.event_of(&[at], table.routes[at].op, (&row.values, None), &row.key);
    let mut event = noted(event, errors).map_or_else(|| writer.event_without_key(at, &row), Ok)?;
    event.traceparent.clone_from(&due.traceparent);
    event.writer = last_writer;
    // The defaults of new columns can make a row too large. It is then sent without them.
    let body = noted(writer.image(&row), errors);
    let body = body.unwrap_or_else(|| Bytes::copy_from_slice(&row.row));
    Ok(Some(Published { event, body }))
}

/// Returns the value of a result, or adds its error to `errors`.
fn noted<T>(result: types::Result<T>, errors: &mut Vec<Error>) -> Option<T> {
    result.map_err(|error| errors.push(error)).ok()
}
