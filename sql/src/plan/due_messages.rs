//! Plans the messages of DELIVER AT whose time has come ([`super::schedules`]).

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, unchanged};
use sql_catalog::expiry::Expiry;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_query::{StoredRow, corrupt};
use storage::keys::rows::table_prefix;
use storage::{Direction, KeyRange, Snapshot};
use types::command::{CommandKind, Expectation, Publish, Published};
use types::ids::{TopicId, WallTimeUs};
use types::limits::{SENT_ROWS_MAX, SENT_ROWS_MAX_BYTES};
use types::schema::Table;

use super::backfill::owners;
use super::context::{Context, Planner};
use super::draft::{Draft, Plan};
use super::rows::RowWriter;
use super::schedules::{Pending, keys_of, scheduled_route};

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
        let (table, keys) = (
            &search.table.record,
            keys_of(&search.table.record, search.topic),
        );
        let start = keys.due_prefix().max(search.from.clone());
        let due = KeyRange::new(start, keys.due(search.now.saturating_add(1), &[]));
        let expiry = Expiry::of(&**read, table)?;
        let mut draft = Draft::default();
        let (mut rows, mut routes, mut bytes, mut last) = (Vec::new(), Vec::new(), 0, None);
        for pair in read.scan(&due, Direction::Forward).take(SENT_ROWS_MAX) {
            if bytes >= SENT_ROWS_MAX_BYTES {
                break;
            }
            let (key, _) = pair?;
            let (due_at, row) = keys.split_due(&key).map_err(|_| corrupt(table, &key))?;
            let pending = Pending::load(&**read, keys, row)?;
            if let Some(pending) = pending.filter(|pending| pending.due_at == due_at) {
                draft.expect(unchanged(&keys.pending(row), pending.version));
                draft.delete(keys.pending(row));
                let row_key = [&table_prefix(table.storage_id()), row].concat();
                let stored = read.get(&row_key)?.filter(|row| !expiry.has_expired(row));
                let route = scheduled_route(table, search.topic, pending.op);
                if let Some((stored, route)) = stored.zip(route) {
                    // The KEY of the route may be as long as the row.
                    bytes += 2 * stored.len();
                    rows.push(StoredRow::decode(table, row_key, &stored)?);
                    routes.push(route);
                }
            }
            bytes += 5 * key.len();
            draft.delete(key.clone());
            last = Some(key);
        }
        let Some(last) = last else {
            let (plan, reached) = (None, due.end.unwrap_or_default());
            return Ok(DueMessages { plan, reached });
        };
        let types = UserTypes::new(read, self.engine.catalog());
        let context = Context {
            planner: self,
            read: Arc::clone(read),
            session: Session::of_server(search.now, &types),
            params: &[],
            in_transaction: false,
        };
        let owners = owners(table, &rows)?;
        let mut writer = RowWriter::unchecked(&context, &search.table)?;
        let mut messages = Vec::with_capacity(rows.len());
        for ((row, owner), at) in rows.iter().zip(&owners).zip(routes) {
            writer.owner = owner.as_deref();
            draft.expect(match search.is_contended {
                true => Some(Expectation::exists(row.key.clone())),
                false => unchanged(&row.key, row.version),
            });
            let op = table.routes[at].op;
            messages.push(Published {
                event: writer.event_of(&[at], op, (&row.values, None), &row.key)?,
                body: writer.image(row)?,
            });
        }
        draft.append(writer.draft);
        draft.command(CommandKind::Publish(Publish { messages }));
        Ok(DueMessages {
            plan: Some(draft.into_plan(Answer::done(""))?),
            reached: [&last[..], &[0]].concat(),
        })
    }
}
