//! Carries scheduled messages from a backup to the rows that return from it
//! ([`super::schedules`]).
//!
//! `duet restore --into` reads the messages with [`BackupSchedule`], and lists them after
//! `INSERT … WITHOUT MESSAGES OR TRIGGERS EXCEPT`. A row and its messages thus commit together.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sql_catalog::catalog::{Catalog, corrupt, versioned};
use sql_catalog::failure::Result;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{Insert, InsertSource};
use storage::check::under;
use storage::keys::catalog::dropped_user;
use storage::keys::schedules::ScheduleKeys;
use storage::{Key, Read, purges};
use types::ids::{TopicId, WallTimeUs};
use types::schema::{RowOp, Table};
use types::trace::TraceParent;
use types::value::Value;
use types::{Feature, SqlState};

use super::schedules::{Pending, SHARED_BY_UPDATE, keys_of, row_of, scheduled_route};
use crate::plan::context::{invalid, may_act_as};
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;
use crate::plan::unchanged::key_unchanged;

/// A message that waits for its DELIVER AT, with everything that its records store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScheduledMessage {
    /// The position of its row in the VALUES of the INSERT, from 0.
    pub row: usize,
    /// The namespace of the topic.
    pub namespace: String,
    /// The name of the topic.
    pub topic: String,
    /// The operation of its source.
    pub op: RowOp,
    /// The time at which it is due, in µs since 1970.
    pub due_at: WallTimeUs,
    /// True if it is also the message of an UPDATE.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shared: bool,
    /// The user who last changed a SHARED row, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub writer: String,
    /// The trace of the write, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub traceparent: String,
}

/// The messages that one table of a backup has scheduled for one topic.
pub struct BackupSchedule {
    keys: ScheduleKeys,
    namespace: String,
    topic: String,
    /// The times of the messages that have only a key with [`SHARED_BY_UPDATE`], by their rows.
    without_record: BTreeMap<Vec<u8>, WallTimeUs>,
}

impl BackupSchedule {
    /// Returns the schedules of a table.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn all(read: &dyn Read, table: &Table) -> storage::Result<Vec<BackupSchedule>> {
        let routes = table.routes.iter().filter(|of| of.deliver_at.is_some());
        let topics: BTreeSet<TopicId> = routes.map(|route| route.topic_id).collect();
        let (catalog, mut all) = (Catalog::new(), Vec::new());
        for id in topics {
            let Some(topic) = catalog.topic_by_id(read, id)? else {
                continue;
            };
            let (keys, mut without_record) = (keys_of(table, id), BTreeMap::new());
            for pair in under(read, &keys.due_prefix()) {
                let (key, stored) = pair?;
                let split = keys.split_due(&key);
                let (due_at, row) = split.map_err(|_| corrupt(&key, "invalid key"))?;
                let is_shared = versioned(&key, &stored)?.1.starts_with(&SHARED_BY_UPDATE);
                if is_shared && Pending::load(read, keys, row)?.is_none() {
                    without_record.insert(row.to_vec(), due_at);
                }
            }
            all.push(BackupSchedule {
                keys,
                namespace: topic.record.namespace.clone(),
                topic: topic.record.name.clone(),
                without_record,
            });
        }
        Ok(all)
    }

    /// Returns the message of the row with this key, if it has one. Its `row` is 0.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn message(
        &self,
        read: &dyn Read,
        row_key: &[u8],
    ) -> storage::Result<Option<ScheduledMessage>> {
        let (keys, row) = (self.keys, row_of(row_key));
        let pending = Pending::load(read, keys, row)?.map(|of| (of.due_at, of.op));
        let of_update = || Some((*self.without_record.get(row)?, RowOp::Update));
        let Some((due_at, op)) = pending.or_else(of_update) else {
            return Ok(None);
        };
        let value = |key: Vec<u8>| -> storage::Result<Vec<u8>> {
            match read.get(&key)? {
                Some(stored) => Ok(versioned(&key, &stored)?.1.to_vec()),
                None => Ok(Vec::new()),
            }
        };
        let (due, writer) = (
            value(keys.due(due_at, row).into())?,
            value(keys.writer(row).into())?,
        );
        let after_mark = due.strip_prefix(&SHARED_BY_UPDATE[..]);
        Ok(Some(ScheduledMessage {
            row: 0,
            namespace: self.namespace.clone(),
            topic: self.topic.clone(),
            op,
            due_at,
            is_shared: after_mark.is_some(),
            writer: String::from_utf8_lossy(&writer).into_owned(),
            traceparent: String::from_utf8_lossy(after_mark.unwrap_or(&due)).into_owned(),
        }))
    }
}

/// The messages that an INSERT lists, by the keys of their rows and by their topics.
#[derive(Default)]
pub(in crate::plan) struct Restored(BTreeMap<Key, BTreeMap<TopicId, ScheduledMessage>>);

impl Restored {
    /// Checks the list of an INSERT, if it has one. `rows` are the complete rows of its VALUES.
    pub fn of(writer: &RowWriter<'_>, insert: &Insert, rows: &[Vec<Value>]) -> Result<Restored> {
        let mut restored = Restored::default();
        let Some(text) = &insert.scheduled else {
            return Ok(restored);
        };
        let has_values = matches!(insert.source, InsertSource::Values(_));
        if !has_values || !writer.prepared.table.has_primary_key() {
            let message = "scheduled messages after EXCEPT need VALUES and a primary key";
            return Err(invalid(message).into());
        }
        let wrong = |what: String| invalid(format!("invalid scheduled message: {what}"));
        let messages = serde_json::from_str::<Vec<ScheduledMessage>>(text);
        for message in messages.map_err(|error| wrong(error.to_string()))? {
            let (at, trace) = (message.row, message.traceparent.as_str());
            let row = rows.get(at);
            let row = row.ok_or_else(|| wrong(format!("VALUES has no row {at}")))?;
            if !trace.is_empty() && TraceParent::parse(trace).is_none_or(|of| of.as_str() != trace)
            {
                return Err(wrong(format!("row {at} has an invalid traceparent")).into());
            }
            if !message.writer.is_empty() && writer.prepared.table.kind.has_owner() {
                return Err(wrong("only the rows of SHARED tables have writers".into()).into());
            }
            let topic = topic_of(writer, &message)?;
            let of_row = restored.0.entry(writer.key(row)?).or_default();
            if of_row.insert(topic, message).is_some() {
                return Err(wrong(format!("row {at} has two messages for one topic")).into());
            }
        }
        Ok(restored)
    }

    /// Schedules the messages of the rows that `writer` has inserted. A row that existed before
    /// keeps its own messages.
    pub fn schedule(mut self, writer: &mut RowWriter<'_>, inserted: &[RowChange]) -> Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let mut users = BTreeSet::new();
        for values in inserted.iter().filter_map(RowChange::after) {
            let key = writer.key(values)?;
            for (topic, mut message) in self.0.remove(&key).unwrap_or_default() {
                // A running purge may have passed this table already.
                let name = message.writer.as_str();
                if !name.is_empty() && purges::is_unfinished(writer.context.snapshot(), name)? {
                    message.writer.clear();
                }
                schedule(writer, topic, &key, &message)?;
                users.extend(Some(message.writer).filter(|name| !name.is_empty()));
            }
        }
        let (context, read) = (writer.context, writer.context.snapshot());
        for name in &users {
            // A worker acts as the writer of its message.
            may_act_as(context.planner, read, &context.session, name)?;
            let not_dropped = key_unchanged(read, dropped_user(name).into())?;
            writer.draft.expect([not_dropped]);
        }
        if !users.is_empty() {
            writer.draft.require(Feature::ScheduledWriters);
        }
        Ok(())
    }
}

/// Returns the topic of a message, which must have the source of that message.
fn topic_of(writer: &RowWriter<'_>, message: &ScheduledMessage) -> Result<TopicId> {
    let name = QualifiedName {
        namespace: Some(message.namespace.clone()),
        name: message.topic.clone(),
    };
    let (table, topic) = (&writer.prepared.table, writer.context.topic(&name)?);
    if scheduled_route(table, topic.record.id, message.op).is_some() {
        return Ok(topic.record.id);
    }
    let (table, op) = (table.qualified_name(), message.op.as_str().to_uppercase());
    let message = format!("topic {name} has no source {table} ON {op} with DELIVER AT");
    Err(SqlState::UndefinedObject.failed(message).into())
}

fn schedule(
    writer: &mut RowWriter<'_>,
    topic: TopicId,
    row_key: &[u8],
    message: &ScheduledMessage,
) -> Result<()> {
    let (keys, row) = (keys_of(&writer.prepared.table, topic), row_of(row_key));
    writer.reschedule(topic, row_key, Some((message.due_at, message.op)))?;
    let mut due = message.traceparent.as_bytes().to_vec();
    if message.is_shared {
        due = [&SHARED_BY_UPDATE[..], &due].concat();
    }
    writer.push(keys.due(message.due_at, row), Some(due), None)?;
    if !message.writer.is_empty() {
        let name = message.writer.as_bytes().to_vec();
        writer.push(keys.writer(row), Some(name), None)?;
    }
    Ok(())
}
