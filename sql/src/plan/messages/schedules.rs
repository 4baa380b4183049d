//! Keeps track of the messages that rows still have to send: because of DELIVER AT, or because a
//! backfill has not reached them ([`storage::keys::schedules`]).
//!
//! A scheduled message is a reference to its row. [`super::due_messages`] builds the message when
//! it is due. A record without a row therefore sends nothing until `jobs/repairs.rs` removes it,
//! and a new row replaces the records of an earlier one with the same key.
//!
//! The message can be appended between the plan of an UPDATE and its commit. An UPDATE that shares
//! the message therefore writes [`SHARED_BY_UPDATE`] to its key in the index by time. If the record
//! of the row is gone by then, this key alone sends the message of the UPDATE, without a
//! conflict.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::catalog::{PROVISIONAL_INDEX, corrupt, unchanged, versioned};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_query::StoredRow;
use storage::Read;
use storage::keys::rows::table_prefix;
use storage::keys::schedules::ScheduleKeys;
use types::command::Expectation;
use types::ids::{TopicId, Version, WallTimeUs};
use types::schema::{Route, RowOp, Table};
use types::value::Value;

use crate::plan::draft::Draft;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;

/// The start of the value of a key in the index by time whose message is also that of an UPDATE.
pub(super) const SHARED_BY_UPDATE: [u8; 1] = [RowOp::Update as u8];

/// The messages of dropped sources that have left their records, by the new keys of their rows.
pub(in crate::plan) type Moved = BTreeMap<(TopicId, Vec<u8>), (WallTimeUs, RowOp)>;

/// The scheduled message of a row.
#[derive(Clone, Copy)]
pub(in crate::plan) struct Pending {
    /// The version of its record.
    pub version: Version,
    /// The time at which it is due.
    pub due_at: WallTimeUs,
    /// The operation of its route.
    pub op: RowOp,
}

impl Pending {
    /// Reads the scheduled message of a row. `row` is the part of its key after the table.
    pub fn load(
        read: &dyn Read,
        keys: ScheduleKeys,
        row: &[u8],
    ) -> storage::Result<Option<Pending>> {
        let key = keys.pending(row);
        let Some(stored) = read.get(&key)? else {
            return Ok(None);
        };
        let (version, value) = versioned(&key, &stored)?;
        let pending = match value.split_first_chunk::<8>() {
            Some((time, [op])) => RowOp::try_from(i32::from(*op)).ok().map(|op| Pending {
                version,
                due_at: i64::from_be_bytes(*time),
                op,
            }),
            _ => None,
        };
        let damaged = || corrupt(&key, "the value is not a scheduled message");
        pending.map(Some).ok_or_else(damaged)
    }
}

/// Returns the part of a row's key after the table.
pub(super) fn row_of(key: &[u8]) -> &[u8] {
    key.get(table_prefix(0).len()..).unwrap_or_default()
}

/// Returns the position of the table's route to a topic for an operation, if it has DELIVER AT.
pub(super) fn scheduled_route(table: &Table, topic: TopicId, op: RowOp) -> Option<usize> {
    let is_it = |route: &Route| route.topic_id == topic && route.op == op;
    let mut routes = table.routes.iter();
    routes.position(|route| is_it(route) && route.deliver_at.is_some())
}

/// Deletes the records that a table does not need any more if it has only these routes.
pub(in crate::plan) fn forget(draft: &mut Draft, table: &Table, left: &[Route]) {
    for route in &table.routes {
        let keys = keys_of(table, route.topic_id);
        let of_topic = || left.iter().filter(|left| left.topic_id == route.topic_id);
        if route.deliver_at.is_some() {
            cancel_unless_scheduled(draft, keys, left);
        }
        if route.backfilled_by.is_some() && of_topic().all(|left| left.backfilled_by.is_none()) {
            draft.delete_prefix(&keys.sent(&[]));
        }
    }
}

/// Cancels all messages of a schedule, unless one of the table's routes needs it.
pub(super) fn cancel_unless_scheduled(draft: &mut Draft, keys: ScheduleKeys, routes: &[Route]) {
    let mut of_topic = routes.iter().filter(|route| route.topic_id == keys.topic);
    if of_topic.all(|route| route.deliver_at.is_none()) {
        draft.delete_prefix(&keys.pending(&[]));
        draft.delete_prefix(&keys.due_prefix());
        draft.delete_prefix(&keys.writer(&[]));
    }
}

pub(super) fn keys_of(table: &Table, topic: TopicId) -> ScheduleKeys {
    let table = table.id;
    ScheduleKeys { table, topic }
}

impl RowWriter<'_> {
    /// Reads the scheduled message of a row. The plan does not expect it to be unchanged, because
    /// a writer must not fail when the message is appended before its commit.
    pub fn pending(&self, keys: ScheduleKeys, row: &[u8]) -> storage::Result<Option<Pending>> {
        Pending::load(&self.context.unexpected(Reason::Schedule), keys, row)
    }

    /// Updates the records for the changes of a statement, each with the key of its new row. Must
    /// be called before the rows are added to the draft.
    pub fn update_schedules(
        &mut self,
        changes: &[(&RowChange, Option<&[u8]>)],
        mut moved: Moved,
    ) -> Result<()> {
        let table = Arc::clone(&self.prepared.table);
        let scheduled = table.routes.iter().filter(|of| of.deliver_at.is_some());
        let mut topics: Vec<TopicId> = scheduled.map(|route| route.topic_id).collect();
        topics.sort_unstable();
        topics.dedup();
        let mut arrivals = Vec::new();
        for (change, new_key) in changes {
            let new = new_key.zip(change.after());
            let Some(before) = change.before() else {
                arrivals.extend(new.map(|new| (new, false)));
                continue;
            };
            if before.version.index == PROVISIONAL_INDEX && change.after() != Some(&before.values) {
                self.cancel_own_shares(&topics, before)?;
            }
            match new {
                Some((key, values))
                    if key == before.key && self.keeps_message_key(&before.values, values) =>
                {
                    self.follow_update(&topics, before, values)?;
                }
                _ => {
                    for topic in &topics {
                        self.reschedule(*topic, &before.key, None)?;
                    }
                    arrivals.extend(new.map(|new| (new, true)));
                }
            }
        }
        // New rows come last, because they may have the keys that other rows had.
        for ((key, values), has_moved) in arrivals {
            for route in table.routes.iter().filter(|of| of.is_backfilling()) {
                self.mark_sent(route.topic_id, key)?;
            }
            for topic in &topics {
                let mut next = self.matching_route(*topic, RowOp::Insert, values)?;
                if next.is_none() && has_moved {
                    next = self.matching_route(*topic, RowOp::Update, values)?;
                }
                // A row without messages must still remove the record of an earlier row.
                let next = next.filter(|_| !self.without_messages);
                let next = next.map(|at| self.planned(at, values)).transpose()?;
                let (next, kept) = (next.flatten(), moved.remove(&(*topic, key.to_vec())));
                match (next, kept) {
                    (Some((due_at, RowOp::Update)), Some((_, op))) => {
                        self.reschedule(*topic, key, Some((due_at, op)))?;
                        self.share(keys_of(&table, *topic).due(due_at, row_of(key)).into())?;
                    }
                    _ => self.reschedule(*topic, key, next.or(kept))?,
                }
                if next.or(kept).is_some() {
                    self.store_writer(keys_of(&table, *topic), row_of(key), true)?;
                }
            }
        }
        for ((topic, key), kept) in moved {
            self.reschedule(topic, &key, Some(kept))?;
            self.store_writer(keys_of(&table, topic), row_of(&key), true)?;
        }
        Ok(())
    }

    /// Marks a key in the index by time with [`SHARED_BY_UPDATE`].
    fn share(&mut self, key: Vec<u8>) -> types::Result<()> {
        let traceparent = self.context.session.traceparent.as_bytes();
        let value = [&SHARED_BY_UPDATE[..], traceparent].concat();
        self.push(key, Some(value), None)
    }

    /// Removes the keys with [`SHARED_BY_UPDATE`] that this transaction has written for a row, if
    /// the shared messages were appended since. The next change of the row replaces them.
    fn cancel_own_shares(&mut self, topics: &[TopicId], before: &StoredRow) -> Result<()> {
        let (table, row) = (Arc::clone(&self.prepared.table), row_of(&before.key));
        for topic in topics {
            let keys = keys_of(&table, *topic);
            if let Some(at) = scheduled_route(&table, *topic, RowOp::Update)
                && self.pending(keys, row)?.is_none()
                && let Ok(Some(due_at)) = self.due_at(at, &before.values)
            {
                self.push(keys.due(due_at, row), None, None)?;
            }
        }
        Ok(())
    }

    /// Updates the records of a row that keeps its key.
    fn follow_update(
        &mut self,
        topics: &[TopicId],
        before: &StoredRow,
        values: &[Value],
    ) -> Result<()> {
        let table = Arc::clone(&self.prepared.table);
        let mut backfilled = Vec::new();
        for (at, route) in table.routes.iter().enumerate() {
            if route.is_backfilling() {
                backfilled.extend(self.send_before_update(at, before)?);
            }
        }
        for topic in topics {
            let (keys, row) = (keys_of(&table, *topic), row_of(&before.key));
            let stored = self.pending(keys, row)?;
            let new = backfilled.iter().find(|(of, _)| of == topic);
            let pending = new.map(|(_, planned)| *planned);
            let pending = pending.or(stored.map(|stored| (stored.due_at, stored.op)));
            let waiting = self.still_waiting(*topic, pending, &before.values, values)?;
            let (next, is_shared) = self.after_update(*topic, waiting, &before.values, values)?;
            let is_insert = next.is_some_and(|(_, op)| op == RowOp::Insert);
            let is_same = next == pending && new.is_none();
            // In a table with a TTL, an UPDATE that changes nothing is written too.
            if (is_same || next.is_some()) && !Value::are_identical(&before.values, values) {
                self.store_writer(keys, row, next.is_some())?;
            }
            if !is_same {
                if let Some(stored) = stored.filter(|_| is_insert) {
                    // The message of the INSERT must not be appended a second time.
                    let expected = unchanged(&keys.pending(row), stored.version);
                    self.draft.expect(expected);
                }
                self.reschedule(*topic, &before.key, next)?;
            }
            if let Some((due_at, _)) = next.filter(|_| is_shared && (is_same || is_insert)) {
                self.share(keys.due(due_at, row).into())?;
            }
        }
        Ok(())
    }

    /// Returns the time and the operation that a row's earlier message has after an UPDATE.
    fn still_waiting(
        &self,
        topic: TopicId,
        pending: Option<(WallTimeUs, RowOp)>,
        before: &[Value],
        values: &[Value],
    ) -> types::Result<Option<(WallTimeUs, RowOp)>> {
        let Some((due_at, op)) = pending else {
            return Ok(None);
        };
        let Some(at) = scheduled_route(&self.prepared.table, topic, op) else {
            // The transaction that has dropped the source may add it again.
            return Ok(pending.filter(|_| self.is_redefined));
        };
        if !self.matches(at, values)? {
            return Ok(None);
        }
        self.route_key(at, values)?;
        self.route_tenant(at, values)?;
        let (time, now) = (self.due_at(at, values)?, self.context.session.now);
        // The expression may fail for the old row, which the UPDATE must be able to correct.
        Ok(Some(match self.due_at(at, before) == Ok(time) {
            true => (due_at, op),
            false => (time.map_or(now, |time| time.max(now)), op),
        }))
    }

    /// Returns the time and the operation of a row's scheduled message after an UPDATE, and true if
    /// it stands for the message of this UPDATE.
    fn after_update(
        &self,
        topic: TopicId,
        waiting: Option<(WallTimeUs, RowOp)>,
        before: &[Value],
        values: &[Value],
    ) -> types::Result<(Option<(WallTimeUs, RowOp)>, bool)> {
        // In a table with a TTL, an UPDATE that changes nothing is written too.
        let is_change = self.prepared.table.ttl_seconds.is_none() || before != values;
        let of_update = self.matching_route(topic, RowOp::Update, values)?;
        let Some(at) = of_update.filter(|_| is_change) else {
            return Ok((waiting, false));
        };
        let is_new_row = |(_, op): &(WallTimeUs, RowOp)| *op == RowOp::Insert;
        Ok(match self.planned(at, values)? {
            Some((due_at, op)) => (Some((due_at, waiting.map_or(op, |(_, op)| op))), true),
            // The UPDATE sends its message now.
            None => (waiting.filter(is_new_row), false),
        })
    }

    /// Returns the position of the route with DELIVER AT for an operation, if it selects the row.
    fn matching_route(
        &self,
        topic: TopicId,
        op: RowOp,
        values: &[Value],
    ) -> types::Result<Option<usize>> {
        match scheduled_route(&self.prepared.table, topic, op) {
            Some(at) if self.matches(at, values)? => Ok(Some(at)),
            _ => Ok(None),
        }
    }

    /// Returns the time and the operation of a route's message, or `None` if it is due now.
    pub fn planned(
        &self,
        at: usize,
        values: &[Value],
    ) -> types::Result<Option<(WallTimeUs, RowOp)>> {
        // Report an invalid key or tenant to the writer of the row. Later, nobody could correct it.
        self.route_key(at, values)?;
        self.route_tenant(at, values)?;
        let op = self.prepared.table.routes[at].op;
        Ok(self.later(at, values)?.map(|due_at| (due_at, op)))
    }

    /// Replaces or removes the scheduled message of a row.
    pub fn reschedule(
        &mut self,
        topic: TopicId,
        row_key: &[u8],
        next: Option<(WallTimeUs, RowOp)>,
    ) -> Result<()> {
        let (keys, row) = (keys_of(&self.prepared.table, topic), row_of(row_key));
        let before = self.pending(keys, row)?;
        if let Some(before) = before {
            self.push(keys.due(before.due_at, row), None, None)?;
        }
        match next {
            Some((due_at, op)) => {
                let value = [&due_at.to_be_bytes()[..], &[op as u8]].concat();
                self.push(keys.pending(row), Some(value), None)?;
                let traceparent = self.context.session.traceparent.as_bytes().to_vec();
                self.push(keys.due(due_at, row), Some(traceparent), None)?;
            }
            None => {
                if before.is_some() {
                    self.push(keys.pending(row), None, None)?;
                }
                self.forget_writer(keys, row)?;
            }
        }
        Ok(())
    }

    /// Tells the running backfill of a topic that it does not have to send a row.
    pub fn mark_sent(&mut self, topic: TopicId, row_key: &[u8]) -> types::Result<()> {
        let key = keys_of(&self.prepared.table, topic).sent(row_of(row_key));
        self.push(key, Some(Vec::new()), None)
    }

    /// Sends a row that the second pass of a backfill has not reached, as it is before an UPDATE.
    /// Its message thus precedes that of the UPDATE, and a row that changes all the time cannot
    /// hold up the job.
    /// Returns the topic and the scheduled message, if the row gets one instead.
    fn send_before_update(
        &mut self,
        at: usize,
        row: &StoredRow,
    ) -> Result<Option<(TopicId, (WallTimeUs, RowOp))>> {
        let topic = self.prepared.table.routes[at].topic_id;
        let mark = keys_of(&self.prepared.table, topic).sent(row_of(&row.key));
        if self.context.snapshot().get(&mark)?.is_some() {
            return Ok(None);
        }
        self.draft.expect([Expectation::absent(mark)]);
        self.mark_sent(topic, &row.key)?;
        if !self.matches(at, &row.values)? {
            return Ok(None);
        }
        if let Some(planned) = self.planned(at, &row.values)? {
            return Ok(Some((topic, planned)));
        }
        // A change can contain only one event, so write the row twice.
        let event = self.event_of(&[at], RowOp::Insert, (&row.values, None), &row.key)?;
        let image = self.image(row)?.to_vec();
        self.push(row.key.clone(), Some(image), Some(event))?;
        Ok(None)
    }
}
