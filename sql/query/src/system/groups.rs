//! `system.consumer_groups`: the backlog, the counters and the options of consumer groups.

use std::collections::BTreeMap;

use sql_catalog::catalog::{Catalog, group_options};
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use storage::Read;
use types::ids::{PartitionId, TopicId, WallTimeUs};
use types::queue::GroupOptions;
use types::value::{DataType, Value};

use super::SystemFacts;
use super::rows::{Builder, Columns};

pub(super) const CONSUMER_GROUPS: Columns = &[
    ("topic_id", DataType::Text),
    ("group_id", DataType::Text),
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

/// Lists the groups of the topics from which the session may consume.
pub(super) fn consumer_groups(
    read: &dyn Read,
    catalog: &Catalog,
    facts: &dyn SystemFacts,
    session: &Session<'_>,
) -> storage::Result<Builder> {
    let mut table = Builder::new(CONSUMER_GROUPS);
    let topics = Permissions::new(read, catalog, session).consumable(catalog.all_topics(read)?)?;
    let topics = topics.iter().map(|topic| (topic.record.id, &topic.record));
    let topics: BTreeMap<TopicId, _> = topics.collect();
    let number = |number: u64| Value::BigInt(i64::try_from(number).unwrap_or(i64::MAX));
    for row in facts.consumer_groups(read, session.now)? {
        let Some(topic) = topics.get(&row.topic_id) else {
            continue;
        };
        let options = group_options(read, topic, &row.group_id)?.map(|found| found.record);
        let pause_end = options.as_ref().and_then(|of| of.pause_end(session.now));
        let until = pause_end.filter(|end| *end < WallTimeUs::MAX);
        let shown = options.map(|options| shown(read, catalog, &options));
        table.rows.push(vec![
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
        ]);
    }
    Ok(table)
}

/// Returns the options with their defaults, as JSON text.
fn shown(read: &dyn Read, catalog: &Catalog, options: &GroupOptions) -> storage::Result<String> {
    let dead = options.dead_letter;
    let dead = dead.map(|dead| catalog.topic_by_id(read, dead.topic_id));
    let dead = dead.transpose()?.flatten();
    let (backoff_ms, backoff_max_ms) = options.backoff_bounds_ms();
    let shown = serde_json::json!({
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
    Ok(shown.to_string())
}
