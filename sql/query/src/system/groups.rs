//! `system.consumer_groups`: the backlog, the counters and the options of consumer groups.
//! A query that names its topic or its group reads only those.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use sql_catalog::catalog::{Catalog, group_options};
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use storage::{Read, Snapshot};
use types::ids::{PartitionId, TopicId, WallTimeUs};
use types::queue::GroupOptions;
use types::schema::{Role, Topic};
use types::value::{DataType, Value};

use super::SystemFacts;
use super::rows::{Builder, Columns, required, schema_of};

const TOPIC: &str = "topic_id";
const GROUP: &str = "group_id";

pub(super) const CONSUMER_GROUPS: Columns = &[
    (TOPIC, DataType::Text),
    (GROUP, DataType::Text),
    ("partition_id", DataType::Int),
    ("lag", DataType::BigInt),
    ("in_flight", DataType::BigInt),
    ("oldest_waiting_ms", DataType::BigInt),
    ("redelivered", DataType::BigInt),
    ("dead_lettered", DataType::BigInt),
    ("dropped", DataType::BigInt),
    ("paused", DataType::Boolean),
    ("paused_until", DataType::Timestamp),
    ("options", DataType::Text),
];

/// The state of a consumer group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRow {
    /// The topic.
    pub topic_id: TopicId,
    /// Name of the group.
    pub group_id: String,
    /// Number of the partition.
    pub partition_id: PartitionId,
    /// Number of messages that are not done.
    pub lag: u64,
    /// Number of leased messages.
    pub in_flight: u64,
    /// Age of the oldest message that is not done, in ms. 0 if there is none.
    pub oldest_waiting_ms: u64,
    /// Number of deliveries of messages that had been delivered before.
    pub redelivered: u64,
    /// Number of messages that were moved to the dead-letter topic.
    pub dead_lettered: u64,
    /// Number of messages that were given up without a dead-letter topic, or removed before they
    /// were done.
    pub dropped: u64,
}

/// The groups of the topics from which a user may consume.
pub(super) struct ConsumerGroups {
    read: Arc<dyn Snapshot>,
    catalog: Catalog,
    facts: Arc<dyn SystemFacts>,
    user: String,
    role: Role,
    now: WallTimeUs,
}

impl ConsumerGroups {
    pub fn new(
        read: &Arc<dyn Snapshot>,
        catalog: &Catalog,
        facts: &Arc<dyn SystemFacts>,
        session: &Session<'_>,
    ) -> ConsumerGroups {
        ConsumerGroups {
            read: Arc::clone(read),
            catalog: catalog.clone(),
            facts: Arc::clone(facts),
            user: session.user.to_owned(),
            role: session.role,
            now: session.now,
        }
    }

    /// Lists the groups with this topic and this name. `None` stands for any.
    fn rows(&self, topic: Option<&str>, group: Option<&str>) -> storage::Result<Builder> {
        let (read, catalog): (&dyn Read, _) = (&*self.read, &self.catalog);
        let topics = match topic {
            Some(name) => Vec::from_iter(catalog.topic_qualified(read, name)?),
            None => catalog.all_topics(read)?,
        };
        let permissions = Permissions::of_user(read, catalog, &self.user, self.role);
        let mut table = Builder::new(CONSUMER_GROUPS);
        for topic in topics.iter().map(|found| &found.record) {
            if permissions.may_consume(topic)? {
                for row in self.facts.consumer_groups(read, topic, group, self.now)? {
                    table.rows.push(self.values(topic, row)?);
                }
            }
        }
        Ok(table)
    }

    fn values(&self, topic: &Topic, row: GroupRow) -> storage::Result<Vec<Value>> {
        let read: &dyn Read = &*self.read;
        let number = |number: u64| Value::BigInt(i64::try_from(number).unwrap_or(i64::MAX));
        let options = group_options(read, topic, &row.group_id)?.map(|found| found.record);
        let pause_end = options.as_ref().and_then(|of| of.pause_end(self.now));
        let until = pause_end.filter(|end| *end < WallTimeUs::MAX);
        let shown = options.map(|options| shown(read, &self.catalog, &options));
        Ok(vec![
            Value::Text(topic.qualified_name()),
            Value::Text(row.group_id),
            Value::Int(i32::try_from(row.partition_id).unwrap_or(i32::MAX)),
            number(row.lag),
            number(row.in_flight),
            number(row.oldest_waiting_ms),
            number(row.redelivered),
            number(row.dead_lettered),
            number(row.dropped),
            Value::Boolean(pause_end.is_some()),
            until.map_or(Value::Null, Value::Timestamp),
            shown.transpose()?.map_or(Value::Null, Value::Text),
        ])
    }

    async fn plan_scan(
        &self,
        state: &dyn DataFusionSession,
        projection: Option<&[usize]>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let of = |column| filters.iter().find_map(|filter| required(filter, column));
        let rows = self.rows(of(TOPIC), of(GROUP));
        let rows = rows.map_err(|error| DataFusionError::External(Box::new(error)))?;
        rows.table()?.scan(state, projection, &[], None).await
    }
}

impl fmt::Debug for ConsumerGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConsumerGroups")
    }
}

impl TableProvider for ConsumerGroups {
    fn schema(&self) -> SchemaRef {
        schema_of(CONSUMER_GROUPS)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match required(filter, TOPIC).or(required(filter, GROUP)) {
            Some(_) => TableProviderFilterPushDown::Inexact,
            None => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    sql_functions::scan_of!(ConsumerGroups);
}

/// Returns the options with their defaults, as JSON text.
fn shown(read: &dyn Read, catalog: &Catalog, options: &GroupOptions) -> storage::Result<String> {
    let dead = options.dead_letter;
    let dead = dead.map(|dead| catalog.topic_by_id(read, dead.topic_id));
    let dead = dead.transpose()?.flatten();
    let (backoff_ms, backoff_max_ms) = options.backoff_bounds_ms();
    let mut shown = serde_json::json!({
        "max_deliveries": options.deliveries_max(),
        "dead_letter": dead.map(|dead| dead.record.qualified_name()),
        "backoff_ms": backoff_ms,
        "backoff_max_ms": backoff_max_ms,
        "lease_seconds": options.lease_ms() / 1_000,
        "ordered_by_key": options.ordered_by_key,
        "fair_by": options.fair_by().as_str(),
        "max_in_flight": options.max_in_flight,
        "max_per_second": options.max_per_second,
    });
    // A group without these options keeps the text that earlier releases show for it.
    if options.user_signals {
        shown["user_signals"] = true.into();
    }
    if let Some(max) = options.max_in_flight_per_user {
        shown["max_in_flight_per_user"] = max.into();
    }
    if let Some(max) = options.max_in_flight_per_tenant {
        shown["max_in_flight_per_tenant"] = max.into();
    }
    if let Some(rate) = options.rate_millionths {
        shown["max_per_second"] = (rate as f64 / 1e6).into();
    }
    if let Some(seconds) = options.history_seconds {
        shown["history_seconds"] = seconds.into();
    }
    if let Some(bytes) = options.history_max_bytes {
        shown["history_max_bytes"] = bytes.into();
    }
    Ok(shown.to_string())
}
