//! `system.wake_ups`: the groups with a `wake_url`, and the results of the leader's requests.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sql_catalog::catalog::queues;
use sql_catalog::work;
use storage::Read;
use types::ids::{TopicId, WallTimeUs};
use types::value::{DataType, Value};

use super::SystemFacts;
use super::rows::{Builder, Columns, optional_number, optional_text};

pub(super) const WAKE_UPS: Columns = &[
    ("topic_id", DataType::Text),
    ("group_id", DataType::Text),
    ("url", DataType::Text),
    ("sent", DataType::BigInt),
    ("open_requests", DataType::BigInt),
    ("unclaimed", DataType::BigInt),
    ("last_sent_at", DataType::DateTime),
    ("last_error", DataType::Text),
    ("last_error_at", DataType::DateTime),
];

/// The wake-ups that the current leader has sent for one group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WakeUpStatus {
    /// The topic.
    pub topic_id: TopicId,
    /// Name of the group.
    pub group: String,
    /// Number of requests.
    pub sent: u64,
    /// Number of requests in flight.
    pub open_requests: u64,
    /// Number of requests since a consumer last got messages.
    pub unclaimed: u64,
    /// Time of the last request.
    pub last_sent_at: Option<WallTimeUs>,
    /// Time and reason of the last failure.
    pub last_error: Option<(WallTimeUs, String)>,
}

/// Asks the members for the status. A statement that is only described gets none.
pub(super) fn ask(facts: &dyn SystemFacts) -> types::Result<Vec<WakeUpStatus>> {
    work::long()?;
    match work::has_own_thread() {
        true => facts.wake_ups(),
        false => Ok(Vec::new()),
    }
}

/// Lists the groups with a URL. One that is not in `known` has NULL for its status.
pub(super) fn rows(read: &dyn Read, known: &[WakeUpStatus]) -> storage::Result<Builder> {
    let known = known.iter().map(|of| ((of.topic_id, of.group.clone()), of));
    let known: BTreeMap<_, _> = known.collect();
    let time = |at: Option<WallTimeUs>| at.map_or(Value::Null, Value::DateTime);
    let mut table = Builder::new(WAKE_UPS);
    for queue in queues(read, None)? {
        let Some(url) = &queue.options.wake_url else {
            continue;
        };
        let status = known.get(&(queue.topic_id, queue.group.clone()));
        let error = status.and_then(|of| of.last_error.as_ref());
        table.rows.push(vec![
            Value::Text(queue.options.topic.clone()),
            Value::Text(queue.group),
            Value::Text(url.clone()),
            optional_number(status.map(|of| of.sent)),
            optional_number(status.map(|of| of.open_requests)),
            optional_number(status.map(|of| of.unclaimed)),
            time(status.and_then(|of| of.last_sent_at)),
            optional_text(error.map(|(_, reason)| reason.as_str())),
            time(error.map(|(at, _)| *at)),
        ]);
    }
    Ok(table)
}
