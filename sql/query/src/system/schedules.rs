//! `system.schedules`: the schedules of CREATE SCHEDULE, and the messages that wait for their
//! DELIVER AT. A caller sees those whose messages they could consume.
//!
//! There can be millions of such messages, so they are read in batches. A query that names a kind,
//! a topic or a schedule reads only the matching parts.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use sql_catalog::catalog::{Catalog, corrupt, versioned};
use sql_catalog::cron;
use sql_catalog::failure::Failure;
use sql_catalog::message_tables::joined_key;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use storage::keys::cron as cron_keys;
use storage::keys::rows::{owner_prefix, table_prefix};
use storage::keys::schedules::ScheduleKeys;
use storage::{Direction, KeyRange, Pair, Read, Snapshot};
use types::cell::to_text;
use types::schema::{RowOp, Table, Topic};
use types::value::{DataType, Value};

use super::rows::{Builder, Columns, optional_text, required, schema_of};
use crate::tables::row_reader::{RowAccess, RowReader};

const KIND: &str = "kind";
const TOPIC: &str = "topic_id";
const NAME: &str = "name";

pub(super) const SCHEDULES: Columns = &[
    (KIND, DataType::Text),
    (TOPIC, DataType::Text),
    ("next_at", DataType::Timestamp),
    (NAME, DataType::Text),
    ("cron", DataType::Text),
    ("time_zone", DataType::Text),
    ("key", DataType::Text),
    ("payload", DataType::Text),
    ("last_at", DataType::Timestamp),
    ("table_id", DataType::Text),
    ("user_id", DataType::Text),
    ("row_key", DataType::Text),
];

/// Maximum number of records that are read for a batch.
const BATCH_RECORDS_MAX: usize = 256;

/// The rows of the table that remain to be read.
#[derive(Clone)]
pub(super) struct Schedules {
    read: Arc<dyn Snapshot>,
    schema: SchemaRef,
    parts: VecDeque<Part>,
}

/// The schedules of a topic, or the messages that one table has scheduled for it.
#[derive(Clone)]
struct Part {
    topic: Arc<Topic>,
    table: Option<Arc<Table>>,
    range: KeyRange,
}

impl Schedules {
    /// Finds the parts that the session's effective user may see.
    pub fn new(
        snapshot: &Arc<dyn Snapshot>,
        catalog: &Catalog,
        session: &Session<'_>,
    ) -> storage::Result<Schedules> {
        let read: &dyn Read = &**snapshot;
        let permissions = Permissions::new(read, catalog, session).of_effective_user()?;
        let mut parts = VecDeque::new();
        for found in permissions.consumable(catalog.all_topics(read)?)? {
            let topic = &found.record;
            let mut add = |table: Option<Arc<Table>>, prefix: &[u8]| {
                let (topic, range) = (Arc::clone(topic), KeyRange::prefix(prefix));
                parts.push_back(Part {
                    topic,
                    table,
                    range,
                });
            };
            if topic.has_schedules {
                add(None, &cron_keys::definitions(topic.id));
            }
            for source in topic.sources.iter().filter(|_| topic.has_queue_keys) {
                let Some(table) = catalog.table_by_id(read, *source)? else {
                    continue;
                };
                let table = table.record;
                if delayed(&table, topic).count() == 0 || !permissions.consumes_table(table.id)? {
                    continue;
                }
                let rows =
                    match table.kind.has_owner() && !permissions.consumes_all_owners(topic)? {
                        true => owner_prefix(0, Some(session.effective_user)),
                        false => table_prefix(0),
                    };
                let prefix = keys_of(&table, topic).pending(&rows[table_prefix(0).len()..]);
                add(Some(table), &prefix);
            }
        }
        Ok(Schedules {
            read: Arc::clone(snapshot),
            schema: schema_of(SCHEDULES),
            parts,
        })
    }

    /// Returns the rows of the next records, or `None` at the end.
    fn next_rows(&mut self) -> Result<Option<Builder>, Failure> {
        let Some(mut part) = self.parts.pop_front() else {
            return Ok(None);
        };
        let read: &dyn Read = &*self.read;
        let pairs = read.scan(&part.range, Direction::Forward);
        let pairs = pairs.take(BATCH_RECORDS_MAX);
        let pairs = pairs.collect::<storage::Result<Vec<Pair>>>()?;
        let last = pairs.get(BATCH_RECORDS_MAX - 1);
        let rest = last.map(|(key, _)| [&key[..], &[0]].concat());
        let reader = part.table.as_ref().map(RowAccess::for_scheduled);
        let reader = reader.map(|access| access.reader(read)).transpose()?;
        let mut batch = Builder::new(SCHEDULES);
        for pair in pairs {
            let row = match &reader {
                Some(reader) => part.message(read, reader, &pair)?,
                None => Some(part.schedule(read, pair)?),
            };
            batch.rows.extend(row);
        }
        if let Some(start) = rest {
            part.range.start = start.into();
            self.parts.push_front(part);
        }
        Ok(Some(batch))
    }

    async fn plan_scan(
        &self,
        _state: &dyn DataFusionSession,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut wanted = self.clone();
        let parts = &mut wanted.parts;
        parts.retain(|part| filters.iter().all(|filter| part.may_match(filter)));
        let streams: Vec<Arc<dyn PartitionStream>> = vec![Arc::new(wanted)];
        let schema = Arc::clone(&self.schema);
        let scan = StreamingTableExec::try_new(schema, streams, projection, [], false, limit);
        Ok(Arc::new(scan?))
    }
}

impl Part {
    fn kind(&self) -> &'static str {
        self.table.as_ref().map_or("schedule", |_| "message")
    }

    /// Returns false if no row of the part passes the filter.
    fn may_match(&self, filter: &Expr) -> bool {
        required(filter, KIND).is_none_or(|kind| kind == self.kind())
            && required(filter, TOPIC).is_none_or(|name| name == self.topic.qualified_name())
            && (required(filter, NAME).is_none() || self.table.is_none())
    }

    fn schedule(&self, read: &dyn Read, pair: Pair) -> storage::Result<Vec<Value>> {
        let schedule = cron::schedule_in(pair)?.record;
        let (topic, name) = (self.topic.id, &schedule.name);
        let next = cron::time(read, &cron_keys::next(topic, name))?;
        let last = cron::time(read, &cron_keys::last(topic, name))?;
        let mut row = vec![
            Value::Text(self.kind().to_owned()),
            Value::Text(self.topic.qualified_name()),
            next.map_or(Value::Null, Value::Timestamp),
            Value::Text(name.clone()),
            Value::Text(schedule.cron.clone()),
            Value::Text(schedule.time_zone.clone()),
            optional_text(Some(schedule.key.as_str()).filter(|key| !key.is_empty())),
            Value::Text(schedule.payload.clone()),
            last.map_or(Value::Null, Value::Timestamp),
        ];
        row.resize(SCHEDULES.len(), Value::Null);
        Ok(row)
    }

    /// Returns `None` if the row or the source is gone, so that no message will be sent.
    fn message(
        &self,
        read: &dyn Read,
        reader: &RowReader,
        (key, stored): &Pair,
    ) -> Result<Option<Vec<Value>>, Failure> {
        let table: &Table = reader.access.table();
        let Some((due_at, [op])) = versioned(key, stored)?.1.split_first_chunk::<8>() else {
            return Err(corrupt(key, "the value is not a scheduled message").into());
        };
        let row = &key[keys_of(table, &self.topic).pending(&[]).len()..];
        let row = reader.get(read, &[&table_prefix(table.storage_id()), row].concat())?;
        let has_source = delayed(table, &self.topic).any(|of| of as u8 == *op);
        let Some(row) = row.filter(|_| has_source) else {
            return Ok(None);
        };
        let mut values = vec![
            Value::Text(self.kind().to_owned()),
            Value::Text(self.topic.qualified_name()),
            Value::Timestamp(i64::from_be_bytes(*due_at)),
        ];
        let of_row = [
            Value::Text(table.qualified_name()),
            row.owner(table)?.map_or(Value::Null, Value::Text),
            primary_key(table, &row.values),
        ];
        values.resize(SCHEDULES.len() - of_row.len(), Value::Null);
        values.extend(of_row);
        Ok(Some(values))
    }
}

/// Returns the operations of the table's sources with DELIVER AT for a topic.
fn delayed(table: &Table, topic: &Topic) -> impl Iterator<Item = RowOp> {
    let (id, routes) = (topic.id, table.routes.iter());
    let routes = routes.filter(move |route| route.topic_id == id && route.deliver_at.is_some());
    routes.map(|route| route.op)
}

fn keys_of(table: &Table, topic: &Topic) -> ScheduleKeys {
    let (table, topic) = (table.id, topic.id);
    ScheduleKeys { table, topic }
}

/// Returns the primary key of a row as in a message key, or NULL if the table has none.
fn primary_key(table: &Table, values: &[Value]) -> Value {
    let ids = table.primary_key.iter();
    let positions = ids.filter_map(|id| table.columns.iter().position(|of| of.id == *id));
    let mut texts: Vec<String> = positions.map(|at| to_text(&values[at])).collect();
    match texts.len() {
        0 | 1 => texts.pop().map_or(Value::Null, Value::Text),
        _ => Value::Text(joined_key(texts.into_iter())),
    }
}

impl fmt::Debug for Schedules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Schedules")
    }
}

impl TableProvider for Schedules {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| {
            let mut columns = [KIND, TOPIC, NAME].into_iter();
            match columns.any(|column| required(filter, column).is_some()) {
                true => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            }
        };
        Ok(filters.iter().map(support).collect())
    }

    sql_functions::scan_of!(Schedules);
}

impl PartitionStream for Schedules {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = futures::stream::try_unfold(self.clone(), |mut rest| async move {
            // Reading has no other await point, so give other tasks a chance to run here.
            tokio::task::yield_now().await;
            let rows = rest.next_rows().map_err(|failure| match failure {
                Failure::Storage(error) => DataFusionError::External(Box::new(error)),
                Failure::Refused(error) => DataFusionError::External(Box::new(error)),
            })?;
            let batch = rows.map(Builder::batch).transpose()?;
            Ok::<_, DataFusionError>(batch.map(|batch| (batch, rest)))
        });
        let schema = Arc::clone(&self.schema);
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }
}
