//! Builds the messages for changes of rows.
//!
//! An UPDATE that changes the primary key sends messages as if the old row was deleted and a new
//! one inserted. A consumer that keeps a copy of the rows by their message keys therefore stays
//! correct.

use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::sync::PoisonError;

use bytes::Bytes;
use smallvec::SmallVec;
use sql_catalog::message_tables::joined_key;
use sql_functions::time_zone::TimeZone;
use sql_functions::values::cast;
use sql_query::StoredRow;
use types::cell::to_text;
use types::command::{RouteTarget, RowEvent};
use types::ids::WallTimeUs;
use types::partition::partition_of;
use types::queue::{DEFAULT_PRIORITY, PRIORITIES};
use types::schema::{PayloadMode, RowOp};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, row};

use crate::limits::KEY_MAX_BYTES;
use crate::plan::rows::RowWriter;
use crate::plan::schema::expressions::compile_in_utc;

impl RowWriter<'_> {
    /// Returns the event for a change, or `None` if no route sends a message now. The WHERE of
    /// each route is evaluated on `values`, which are the old values for a DELETE and otherwise the
    /// new ones. `key` is the row's key in the state.
    pub fn event(
        &self,
        op: RowOp,
        values: &[Value],
        before: Option<&StoredRow>,
        key: &[u8],
    ) -> types::Result<Option<RowEvent>> {
        let mut routes = SmallVec::<[usize; 8]>::new();
        for (at, route) in self.prepared.table.routes.iter().enumerate() {
            if route.op == op && self.matches(at, values)? && self.later(at, values)?.is_none() {
                routes.push(at);
            }
        }
        if routes.is_empty() {
            return Ok(None);
        }
        let mut event = self.event_of(&routes, op, (values, before), key)?;
        if !self.prepared.table.kind.has_owner() {
            // The server's own session has no name.
            event.writer = self.context.session.writer().to_owned();
        }
        Ok(Some(event))
    }

    /// Returns true if the route at position `at` has a message for a row.
    pub fn matches(&self, at: usize, values: &[Value]) -> types::Result<bool> {
        Ok(!self.prepared.table.routes[at].awaits_check && self.selects(at, values)?)
    }

    /// Returns true if the WHERE of the route at position `at` selects a row.
    pub fn selects(&self, at: usize, values: &[Value]) -> types::Result<bool> {
        let filter = self.prepared.routes[at].filter.as_ref();
        filter.map_or(Ok(true), |filter| filter.matches(values))
    }

    /// Returns the time of the route's DELIVER AT for a row. Returns `None` if the route has none,
    /// or if it is NULL.
    pub fn due_at(&self, at: usize, values: &[Value]) -> types::Result<Option<WallTimeUs>> {
        let table = &self.prepared.table;
        let Some(text) = &table.routes[at].deliver_at else {
            return Ok(None);
        };
        let _utc = TimeZone::UTC.enter();
        let value = match &self.prepared.routes[at].deliver_at {
            Some(compiled) => compiled.eval_row(values)?,
            None => {
                let mut times = self.times.lock().unwrap_or_else(PoisonError::into_inner);
                let compiled = match times.entry(at) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(compile_in_utc(self.context, table, text)?),
                };
                compiled.eval_row(values)?
            }
        };
        Ok(match cast(value, DataType::Timestamp)? {
            Value::Timestamp(time) => Some(time),
            _ => None,
        })
    }

    /// Same as [`RowWriter::due_at`], but returns `None` also if the time has come.
    pub fn later(&self, at: usize, values: &[Value]) -> types::Result<Option<WallTimeUs>> {
        let due_at = self.due_at(at, values)?;
        Ok(due_at.filter(|time| *time > self.context.session.now))
    }

    /// Returns the text of the route's KEY for a row, or `None` if the route has none. It is empty
    /// if all its values are NULL.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if the key is too long.
    pub fn route_key(&self, at: usize, values: &[Value]) -> types::Result<Option<String>> {
        let exprs = &self.prepared.routes[at].key;
        if exprs.is_empty() {
            return Ok(None);
        }
        let _utc = TimeZone::UTC.enter();
        let parts = exprs.iter().map(|expr| expr.eval_row(values));
        let parts = parts.collect::<types::Result<Vec<_>>>()?;
        let key = key_of(&parts);
        check_message_key(&key)?;
        Ok(Some(key))
    }

    /// Returns the tenant of a row's message, or an empty text.
    ///
    /// # Errors
    /// Those of the expression, and of [`tenant_of`].
    pub fn route_tenant(&self, at: usize, values: &[Value]) -> types::Result<String> {
        let Some(expr) = &self.prepared.routes[at].tenant else {
            return Ok(String::new());
        };
        let _utc = TimeZone::UTC.enter();
        tenant_of(&expr.eval_row(values)?)
    }

    fn route_priority(&self, at: usize, values: &[Value]) -> u32 {
        let Some(expr) = &self.prepared.routes[at].priority else {
            return DEFAULT_PRIORITY;
        };
        let _utc = TimeZone::UTC.enter();
        let priority = expr.eval_row(values).and_then(priority_of);
        priority.unwrap_or(DEFAULT_PRIORITY)
    }

    /// Returns the event with the messages of the routes at these positions, whatever their WHERE
    /// and their DELIVER AT say. It has no writer.
    pub fn event_of(
        &self,
        routes: &[usize],
        op: RowOp,
        (values, before): (&[Value], Option<&StoredRow>),
        key: &[u8],
    ) -> types::Result<RowEvent> {
        let table = &self.prepared.table;
        let (user, message_key) = (self.owner.unwrap_or_default(), self.message_key(values));
        let mut targets = Vec::with_capacity(routes.len());
        for at in routes {
            let (route, own_key) = (&table.routes[*at], self.route_key(*at, values)?);
            let partitioned_by = match own_key.as_deref() {
                None | Some("") => self.partitioned_by(&message_key, key),
                Some(own_key) => Cow::Borrowed(own_key),
            };
            targets.push(RouteTarget {
                topic_id: route.topic_id,
                partition: partition_of(user, &partitioned_by, route.partitions),
                payload: route.payload.into(),
                key: own_key,
                tenant: self.route_tenant(*at, values)?,
                priority: self.route_priority(*at, values),
            });
        }
        let diff = i32::from(PayloadMode::Diff);
        let needs_before = match op {
            RowOp::Insert => false,
            RowOp::Update => targets.iter().any(|target| target.payload == diff),
            RowOp::Delete => true,
        };
        let before = before.filter(|_| needs_before);
        let before = before.map(|before| self.image(before)).transpose()?;
        Ok(RowEvent {
            table_id: table.id,
            op: op.into(),
            user: user.to_owned(),
            writer: String::new(),
            traceparent: self.context.session.traceparent.to_owned(),
            message_key,
            before,
            targets,
        })
    }

    /// Same as [`RowWriter::event_of`] for one route, but the message has no key.
    pub fn event_without_key(&self, at: usize, row: &StoredRow) -> types::Result<RowEvent> {
        let route = &self.prepared.table.routes[at];
        let mut event = self.event_of(&[], route.op, (&row.values, None), &row.key)?;
        let partitioned_by = self.partitioned_by(&event.message_key, &row.key);
        let partition = partition_of(&event.user, &partitioned_by, route.partitions);
        event.targets.push(RouteTarget {
            topic_id: route.topic_id,
            partition,
            payload: route.payload.into(),
            key: Some(String::new()),
            tenant: self.route_tenant(at, &row.values).unwrap_or_default(),
            priority: self.route_priority(at, &row.values),
        });
        Ok(event)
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
    pub fn image(&self, stored: &StoredRow) -> types::Result<Bytes> {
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
            several => joined_key(several.iter().map(|at| to_text(&values[*at]))),
        }
    }
}

/// Returns the message key for the values of a KEY. It is empty if all are NULL.
pub(super) fn key_of(parts: &[Value]) -> String {
    let text = |part: &Value| match part.is_null() {
        true => String::new(),
        false => to_text(part),
    };
    match parts {
        [only] => text(only),
        all if all.iter().all(Value::is_null) => String::new(),
        several => joined_key(several.iter().map(text)),
    }
}

/// Returns the text of a tenant, which is empty for NULL.
///
/// # Errors
/// `VALUE_TOO_LARGE` if it is longer than [`KEY_MAX_BYTES`].
pub(super) fn tenant_of(value: &Value) -> types::Result<String> {
    let text = Some(value).filter(|of| !of.is_null()).map(to_text);
    let text = text.unwrap_or_default();
    check_length("tenant", &text).map(|()| text)
}

/// Returns the stored form of the nearest priority, or of the default for NULL.
///
/// # Errors
/// `INVALID_INPUT` for a value that is no number.
pub(super) fn priority_of(value: Value) -> types::Result<u32> {
    let number = match cast(value.clone(), DataType::Double) {
        Ok(Value::Null) => return Ok(DEFAULT_PRIORITY),
        Ok(Value::Double(number)) if !number.is_nan() => number,
        _ => {
            let text = to_text(&value);
            let message = format!("a priority must be a number from 1 to 5, not \"{text:.40}\"");
            return Err(Error::new(ErrorCode::InvalidInput, message));
        }
    };
    let mut levels = [1.5, 2.5, 3.5, 4.5, f64::INFINITY]
        .into_iter()
        .zip(PRIORITIES);
    let found = levels.find(|(end, _)| number.min(5.0) < *end);
    Ok(found.map_or(DEFAULT_PRIORITY, |(_, priority)| priority))
}

/// Returns `VALUE_TOO_LARGE` if a message key is longer than [`KEY_MAX_BYTES`].
pub(super) fn check_message_key(key: &str) -> types::Result<()> {
    check_length("message key", key)
}

fn check_length(what: &str, text: &str) -> types::Result<()> {
    if text.len() <= KEY_MAX_BYTES {
        return Ok(());
    }
    let bytes = text.len();
    let message = format!("{what} of {bytes} bytes exceeds the limit of {KEY_MAX_BYTES} bytes");
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}
