//! Keeps the scheduled messages of a source that one transaction drops and adds again.
//!
//! In a transaction, DROP SOURCE only notes the source. [`Planner::end_dropped_sources`] cancels
//! its messages unless it has returned. Meanwhile, the messages follow the keys of their rows, and
//! changed rows are marked, so that ADD SOURCE can give them their new times. The transaction
//! deletes the note and the marks before it commits, so nobody else sees them.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, corrupt, unchanged, versioned};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_query::{RowAccess, SystemReason};
use storage::keys::rows::{owner_prefix, table_prefix};
use storage::keys::schedules::{ScheduleKeys, dropped_sources};
use storage::{Direction, KeyRange, Read};
use types::ids::TopicId;
use types::schema::Table;

use super::schedules::{self, Moved, Pending, keys_of, row_of, scheduled_route};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;

/// The keys of a row before and after a change. A new row has no key before it, and a deleted row
/// has none after it.
type KeyChange<'k> = (Option<&'k [u8]>, Option<&'k [u8]>);

/// Returns the schedules of which the transaction has dropped a source.
fn noted(read: &dyn Read) -> storage::Result<Vec<ScheduleKeys>> {
    let key = dropped_sources();
    let Some(stored) = read.get(&key)? else {
        return Ok(Vec::new());
    };
    let ids: Vec<_> = serde_json::from_slice(versioned(&key, &stored)?.1)
        .map_err(|_| corrupt(&key, "the value is not a list of sources"))?;
    let keys = |(table, topic)| ScheduleKeys { table, topic };
    Ok(ids.into_iter().map(keys).collect())
}

/// Notes that the transaction drops a source with DELIVER AT.
pub(super) fn note(context: &Context<'_>, draft: &mut Draft, keys: ScheduleKeys) -> Result<()> {
    let mut all = noted(&context.unexpected(Reason::Schedule))?;
    if !all.contains(&keys) {
        all.push(keys);
    }
    let ids: Vec<_> = all.iter().map(|keys| (keys.table, keys.topic)).collect();
    draft.put(dropped_sources(), json(&ids));
    Ok(())
}

/// Returns the topics from which the transaction has dropped a source of the table.
fn topics(context: &Context<'_>, table: &Table) -> storage::Result<Vec<TopicId>> {
    if !context.in_transaction {
        return Ok(Vec::new());
    }
    let all = noted(&context.unexpected(Reason::Schedule))?.into_iter();
    let own = all.filter(|keys| keys.table == table.id);
    Ok(own.map(|keys| keys.topic).collect())
}

/// Cancels the scheduled messages of an owner's rows, or of all rows of a SHARED table, which the
/// draft deletes as a range. That includes the messages of sources that may return.
pub(in crate::plan) fn cancel_messages(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    owner: Option<&str>,
) -> storage::Result<()> {
    let scheduled = table.routes.iter().filter(|of| of.deliver_at.is_some());
    let all = scheduled
        .map(|of| of.topic_id)
        .chain(topics(context, table)?);
    for topic in all.collect::<BTreeSet<_>>() {
        let keys = keys_of(table, topic);
        if owner.is_none() {
            schedules::cancel_unless_scheduled(draft, keys, &[]);
        } else {
            draft.delete_prefix(&keys.pending(row_of(&owner_prefix(0, owner))));
        }
    }
    Ok(())
}

/// Gives the messages of the rows that have changed since DROP SOURCE the times of the table's last
/// route, which is not stored yet. A DELIVER AT that depends on `now()` leaves them as they are.
pub(super) fn resume(context: &Context<'_>, draft: &mut Draft, table: &Table) -> Result<()> {
    let at = table.routes.len() - 1;
    let (route, read) = (&table.routes[at], context.unexpected(Reason::Schedule));
    if !topics(context, table)?.contains(&route.topic_id) {
        return Ok(());
    }
    let found = Found::provisional(table.clone());
    let mut writer = RowWriter::unchecked(context, &found, SystemReason::Schedule)?;
    if writer.prepared.routes[at].deliver_at.is_none() {
        return Ok(());
    }
    let (keys, now) = (keys_of(table, route.topic_id), context.session.now);
    let marks = keys.changed(&[]);
    let reader = RowAccess::for_system(SystemReason::Schedule, table, None).with_expired();
    for pair in read.scan(&KeyRange::prefix(&marks), Direction::Forward) {
        work::step(work::WRITE_STEPS)?;
        let (mark, _) = pair?;
        let row = &mark[marks.len()..];
        let key = [&table_prefix(table.storage_id()), row].concat();
        let pending = writer.pending(keys, row)?;
        let pending = pending.filter(|pending| pending.op == route.op);
        let Some((pending, stored)) = pending.zip(reader.get(&read, &key)?) else {
            continue;
        };
        let due_at = writer.later(at, &stored.values)?.unwrap_or(now);
        if due_at != pending.due_at.max(now) {
            let expected = unchanged(&keys.pending(row), pending.version);
            writer.draft.expect(expected);
            writer.reschedule(keys.topic, &stored.key, Some((due_at, route.op)))?;
        }
    }
    draft.append(writer.draft);
    Ok(())
}

impl RowWriter<'_> {
    /// Prepares [`RowWriter::update_schedules`] for the sources that the transaction has dropped.
    pub fn follow_dropped_sources(
        &mut self,
        changes: &[(&RowChange, Option<&[u8]>)],
    ) -> Result<Moved> {
        let mut moved = Moved::new();
        // A writer of copies does not know their old keys, so its caller does this.
        if !self.is_redefined || self.copies_rows {
            return Ok(moved);
        }
        let table = Arc::clone(&self.prepared.table);
        for topic in topics(self.context, &table)? {
            let before = changes.iter().map(|(change, _)| change.before());
            let before = before.map(|row| row.map(|row| row.key.as_slice()));
            let keys: Vec<_> = before.zip(changes.iter().map(|(_, key)| *key)).collect();
            moved.extend(self.follow_without_source(&table, topic, &keys)?);
        }
        Ok(moved)
    }

    /// Same as [`RowWriter::follow_dropped_sources`], after this writer has copied the rows of
    /// `table` that have these keys, in this order.
    pub fn follow_copies(&mut self, table: &Table, keys: &[Vec<u8>]) -> Result<()> {
        for topic in topics(self.context, table)? {
            let copies: Vec<_> = self.draft.new_rows().map(|put| put.key.clone()).collect();
            let pairs = keys.iter().zip(&copies);
            let pairs = pairs.map(|(key, copy)| (Some(&key[..]), Some(&copy[..])));
            let moved = self.follow_without_source(table, topic, &pairs.collect::<Vec<_>>())?;
            self.update_schedules(&[], moved)?;
        }
        Ok(())
    }

    /// Lets the messages for a topic that have no source at the moment follow their rows. `table`
    /// has the current routes.
    fn follow_without_source(
        &mut self,
        table: &Table,
        topic: TopicId,
        changes: &[KeyChange<'_>],
    ) -> Result<Moved> {
        let keys = keys_of(table, topic);
        let waiting = |writer: &Self, key: &[u8]| -> storage::Result<Option<Pending>> {
            let pending = writer.pending(keys, row_of(key))?;
            Ok(pending.filter(|of| scheduled_route(table, topic, of.op).is_none()))
        };
        let mut moved = Moved::new();
        for (before, after) in changes.iter().copied() {
            let has_moved = before.map(row_of) != after.map(row_of);
            if let Some(before) = before {
                match has_moved {
                    true => self.forget_writer(keys, row_of(before))?,
                    false if self.copies_rows => {}
                    false => {
                        let waits = waiting(self, before)?.is_some();
                        self.store_writer(keys, row_of(before), waits)?;
                    }
                }
            }
            for key in before.into_iter().chain(after).filter(|_| has_moved) {
                if waiting(self, key)?.is_some() {
                    self.reschedule(topic, key, None)?;
                }
            }
            if let Some((before, after)) = before.zip(after)
                && let Some(pending) = waiting(self, before)?
            {
                self.push(keys.changed(row_of(after)), Some(Vec::new()), None)?;
                if has_moved {
                    let expected = unchanged(&keys.pending(row_of(before)), pending.version);
                    self.draft.expect(expected);
                    moved.insert((topic, after.to_vec()), (pending.due_at, pending.op));
                }
            }
        }
        Ok(moved)
    }
}

impl Planner {
    /// Plans the end of a transaction that may have run DROP SOURCE. `read` includes all its
    /// changes. Returns `None` if it has dropped no source with DELIVER AT.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn end_dropped_sources(&self, read: &dyn Read) -> Result<Option<Plan>> {
        let all = noted(read)?;
        if all.is_empty() {
            return Ok(None);
        }
        let mut draft = Draft::default();
        for keys in all {
            let table = self.engine.catalog().table_by_id(read, keys.table)?;
            let routes = table.as_ref().map(|table| table.record.routes.as_slice());
            schedules::cancel_unless_scheduled(&mut draft, keys, routes.unwrap_or_default());
            draft.delete_prefix(&keys.changed(&[]));
        }
        draft.delete(dropped_sources());
        Ok(Some(draft.into_plan(Answer::done(""))?))
    }
}
