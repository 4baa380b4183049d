//! `system.deliveries`: a row for each attempt in the history of a group. `system.parents` has a
//! row for each of them that is at a child.

use std::collections::VecDeque;

use sql_catalog::failure::Result;
use sql_catalog::{history, work};
use storage::keys::history::HistoryKeys;
use storage::{Direction, KeyRange, Read};
use types::cell::timestamp_text;
use types::history::{Delivery, StepTime};
use types::ids::WallTimeUs;
use types::value::Value;

use super::columns::{DELIVERIES, PARENTS, STEPS};
use super::filters::Wanted;
use super::scan::{BATCH_RECORDS_MAX, Queue, QueueRows, Source};
use crate::limits::RANGES_MAX;
use crate::system::rows::{Columns, int, optional_number, optional_text, text_or_null};

/// The deliveries that are young enough at the time `now`. Apply may not have removed older ones.
#[derive(Clone)]
pub struct Deliveries<const SHOWS_PARENTS: bool> {
    pub now: WallTimeUs,
}

impl<const SHOWS_PARENTS: bool> QueueRows for Deliveries<SHOWS_PARENTS> {
    /// Records, or entries of an index.
    type Part = KeyRange;

    const COLUMNS: Columns = if SHOWS_PARENTS { PARENTS } else { DELIVERIES };
    const COSTLY: &'static [&'static str] = &[STEPS.0];

    fn parts(&self, queue: &Queue, wanted: &Wanted) -> VecDeque<KeyRange> {
        let keys = HistoryKeys::new(queue.topic.id, &queue.group);
        let mut parts = VecDeque::new();
        if let Some(users) = wanted.users.as_ref().filter(|_| !wanted.lists_offsets()) {
            let message_keys = wanted.keys.as_ref();
            let message_keys = message_keys.filter(|of| users.len() * of.len() <= RANGES_MAX);
            for user in users {
                let of_key = |key: &String| KeyRange::prefix(&keys.of_sender(user, key));
                match message_keys {
                    Some(message_keys) => parts.extend(message_keys.iter().map(of_key)),
                    None => parts.push_back(KeyRange::prefix(&keys.of_user(user))),
                }
            }
        } else if wanted.limits_places() {
            for (partition, offsets) in wanted.places(queue.topic.partitions) {
                let of = |offset| keys.of_message(partition, offset);
                parts.push_back(KeyRange::new(of(offsets.start), of(offsets.end)));
            }
        } else {
            parts.push_back(KeyRange::prefix(&keys.records()));
        }
        parts
    }

    fn read(
        &self,
        source: &Source,
        queue: &Queue,
        part: KeyRange,
        rows: &mut Vec<Vec<Value>>,
    ) -> Result<Option<KeyRange>> {
        let read: &dyn Read = &*source.read;
        let keys = HistoryKeys::new(queue.topic.id, &queue.group);
        let since = queue.options.history_since(self.now);
        for (seen, pair) in read.scan(&part, Direction::Forward).enumerate() {
            let pair = pair?;
            if seen == BATCH_RECORDS_MAX {
                let (start, end) = (pair.0, part.end.clone());
                return Ok(Some(KeyRange {
                    start: start.into(),
                    end,
                }));
            }
            work::step(1)?;
            let (number, delivery) = history::delivery(read, &keys, pair)?;
            if delivery.recorded_at() >= since {
                match SHOWS_PARENTS {
                    true => rows.extend(parent_row(queue, number, delivery)),
                    false => rows.push(row(source, queue, number, delivery)?),
                }
            }
        }
        Ok(None)
    }
}

fn row(source: &Source, queue: &Queue, number: u64, delivery: Delivery) -> Result<Vec<Value>> {
    let time = |at: Option<WallTimeUs>| at.map_or(Value::Null, Value::DateTime);
    let (outcome, dead) = (delivery.outcome(), delivery.dead_letter);
    let dead_topic = match dead {
        Some(dead) => source.catalog.topic_by_id(&*source.read, dead.topic_id)?,
        None => None,
    };
    Ok(vec![
        Value::Text(queue.topic.qualified_name()),
        Value::Text(queue.group.clone()),
        optional_number(Some(number)),
        text_or_null(delivery.user),
        text_or_null(delivery.key),
        int(delivery.partition),
        optional_number(Some(delivery.offset)),
        match delivery.leased_at {
            Some(_) => int(delivery.attempt),
            None => Value::Null,
        },
        text_or_null(delivery.worker),
        Value::DateTime(delivery.queued_at),
        time(delivery.leased_at),
        time(delivery.ended_at),
        optional_text(outcome.as_str()),
        text_or_null(delivery.error),
        match source.has_costly {
            true => steps(&delivery.steps),
            false => Value::Null,
        },
        int(delivery.steps_omitted),
        text_or_null(delivery.traceparent),
        dead_topic.map_or(Value::Null, |of| Value::Text(of.record.qualified_name())),
        dead.map_or(Value::Null, |dead| int(dead.partition)),
        optional_number(dead.map(|dead| dead.offset)),
        time(delivery.redriven_at),
    ])
}

fn parent_row(queue: &Queue, number: u64, delivery: Delivery) -> Option<Vec<Value>> {
    let parent = delivery.parent?;
    Some(vec![
        Value::Text(queue.topic.qualified_name()),
        Value::Text(queue.group.clone()),
        optional_number(Some(number)),
        text_or_null(delivery.user),
        int(delivery.partition),
        optional_number(Some(delivery.offset)),
        Value::Text(parent.topic),
        Value::Text(parent.group),
        int(parent.partition),
        optional_number(Some(parent.offset)),
    ])
}

fn steps(steps: &[StepTime]) -> Value {
    let shown = steps.iter().map(|step| {
        let (state, at) = (step.state().as_str(), timestamp_text(step.at));
        let mut shown = serde_json::json!({"name": step.name, "state": state, "at": at});
        if let Some(child) = &step.child {
            shown["child"] = child.json().parse().unwrap_or_default();
        }
        if !step.note.is_empty() {
            shown["note"] = step.note.as_str().into();
        }
        shown
    });
    Value::Json(shown.collect::<serde_json::Value>().to_string())
}
