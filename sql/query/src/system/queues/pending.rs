//! `system.pending_messages`: a row for each message in the index of a group.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_catalog::work;
use types::ids::{Offset, PartitionId};
use types::value::Value;

use super::columns::{KEY, PENDING_MESSAGES, USER};
use super::filters::Wanted;
use super::scan::{BATCH_RECORDS_MAX, Queue, QueueRows, Source};
use crate::system::SystemFacts;
use crate::system::rows::{Columns, int, optional_number, optional_text, text_or_null};

/// The messages that groups are not done with.
#[derive(Clone)]
pub struct PendingMessages {
    pub facts: Arc<dyn SystemFacts>,
}

impl QueueRows for PendingMessages {
    type Part = (PartitionId, Range<Offset>);

    const COLUMNS: Columns = PENDING_MESSAGES;
    const COSTLY: &'static [&'static str] = &[USER.0, KEY.0];

    fn parts(&self, queue: &Queue, wanted: &Wanted) -> VecDeque<Self::Part> {
        wanted.places(queue.topic.partitions).into()
    }

    fn read(
        &self,
        source: &Source,
        queue: &Queue,
        (partition, offsets): Self::Part,
        rows: &mut Vec<Vec<Value>>,
    ) -> Result<Option<Self::Part>> {
        let (place, end) = (
            (queue.topic.id, queue.group.as_str(), partition),
            offsets.end,
        );
        let messages =
            self.facts
                .pending_messages(&*source.read, place, offsets, source.has_costly)?;
        for (seen, message) in messages.enumerate() {
            let message = message?;
            if seen == BATCH_RECORDS_MAX {
                return Ok(Some((partition, message.offset..end)));
            }
            work::step(1)?;
            rows.push(vec![
                Value::Text(queue.topic.qualified_name()),
                Value::Text(queue.group.clone()),
                int(partition),
                optional_number(Some(message.offset)),
                text_or_null(message.user),
                text_or_null(message.key),
                optional_text(Some(message.state.as_str())),
                int(message.attempts),
                text_or_null(message.error),
                message.available_at.map_or(Value::Null, Value::DateTime),
            ]);
        }
        Ok(None)
    }
}
