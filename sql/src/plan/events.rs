//! Builds the messages for changes of rows.
//!
//! An UPDATE that changes the primary key sends messages as if the old row was deleted and a new
//! one inserted. A consumer that keeps a copy of the rows by their message keys therefore stays
//! correct.

use std::borrow::Cow;

use bytes::Bytes;
use types::cell::to_text;
use types::command::{RouteTarget, RowEvent};
use types::partition::partition_of;
use types::row;
use types::schema::{PayloadMode, RowOp};
use types::value::Value;

use super::rows::RowWriter;
use crate::query::StoredRow;

impl RowWriter<'_> {
    /// Returns the event for a change, or `None` if no route applies to it. The WHERE of each route
    /// is evaluated on `values`, which are the old values for a DELETE and otherwise the new ones.
    /// `key` is the row's key in the state.
    pub fn event(
        &self,
        op: RowOp,
        values: &[Value],
        before: Option<&StoredRow>,
        key: &[u8],
    ) -> types::Result<Option<RowEvent>> {
        let table = &self.prepared.table;
        let mut message_key = None;
        let mut targets = Vec::new();
        let user = self.owner.unwrap_or_default();
        for (route, filter) in table.routes.iter().zip(&self.prepared.filters) {
            if route.op != op {
                continue;
            }
            if let Some(filter) = filter
                && !filter.matches(values)?
            {
                continue;
            }
            let message_key: &String = message_key.get_or_insert_with(|| self.message_key(values));
            let partitioned_by = self.partitioned_by(message_key, key);
            targets.push(RouteTarget {
                topic_id: route.topic_id,
                partition: partition_of(user, &partitioned_by, route.partitions),
                payload: route.payload.into(),
            });
        }
        let Some(message_key) = message_key else {
            return Ok(None);
        };
        let diff = i32::from(PayloadMode::Diff);
        let needs_before = match op {
            RowOp::Insert => false,
            RowOp::Update => targets.iter().any(|target| target.payload == diff),
            RowOp::Delete => true,
        };
        let before = before.filter(|_| needs_before);
        let before = before.map(|before| self.image(before)).transpose()?;
        Ok(Some(RowEvent {
            table_id: table.id,
            op: op.into(),
            user: user.to_owned(),
            message_key,
            before,
            targets,
        }))
    }

    /// Returns the events for the new row after an UPDATE has changed its primary key. For a
    /// consumer that keeps a copy of the rows by their message keys, this row is new. A topic
    /// therefore gets the message of its route ON INSERT, which is in the first event. If that
    /// route does not exist or its WHERE does not match, the topic gets the message of its route ON
    /// UPDATE, which is in the second event.
    pub fn events_after_new_key(
        &self,
        values: &[Value],
        before: Option<&StoredRow>,
        key: &[u8],
    ) -> types::Result<(Option<RowEvent>, Option<RowEvent>)> {
        let insert = self.event(RowOp::Insert, values, None, key)?;
        let mut update = self.event(RowOp::Update, values, before, key)?;
        if let (Some(insert), Some(update)) = (&insert, &mut update) {
            let has_insert = |topic_id| insert.targets.iter().any(|t| t.topic_id == topic_id);
            update.targets.retain(|target| !has_insert(target.topic_id));
        }
        Ok((insert, update.filter(|update| !update.targets.is_empty())))
    }

    /// Returns true if a row keeps its message key. Equal values can have different texts, such as
    /// 1.0 and 1.00.
    pub fn keeps_message_key(&self, before: &[Value], after: &[Value]) -> bool {
        self.prepared.table.routes.is_empty() || self.message_key(before) == self.message_key(after)
    }

    /// Encodes a stored row for a message, with the current columns.
    fn image(&self, stored: &StoredRow) -> types::Result<Bytes> {
        match row::schema_version(&stored.row) == Ok(self.prepared.table.schema_version) {
            true => Ok(Bytes::copy_from_slice(&stored.row)),
            false => self.encode(&stored.values, None).map(Bytes::from),
        }
    }

    /// Returns the text that selects the partition of a row's messages. Without a primary key it is
    /// the row id, so that the messages of one row are in commit order, and different rows use all
    /// partitions.
    fn partitioned_by<'k>(&self, message_key: &'k str, key: &[u8]) -> Cow<'k, str> {
        if self.prepared.table.has_primary_key() {
            return Cow::Borrowed(message_key);
        }
        let row_id = self.encoded_primary_key(key).iter();
        Cow::Owned(row_id.map(|byte| format!("{byte:02x}")).collect())
    }

    /// Returns the primary key as text, or an empty text if the table has none. The values of
    /// several columns are joined with commas. Commas and backslashes within a value are escaped
    /// with a backslash, so that different keys have different texts.
    pub fn message_key(&self, values: &[Value]) -> String {
        match &self.prepared.primary_key[..] {
            [only] => to_text(&values[*only]),
            several => {
                let texts = several.iter().map(|at| to_text(&values[*at]));
                let escaped = texts.map(|text| text.replace('\\', r"\\").replace(',', r"\,"));
                escaped.collect::<Vec<_>>().join(",")
            }
        }
    }
}
