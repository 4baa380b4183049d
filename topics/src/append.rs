//! Appends the messages of row changes, in the same batch as the rows.

use prost::Message as _;
use storage::keys;
use storage::{Batch, Error, file_uses};
use types::Feature;
use types::command::{NO_TABLE, RouteTarget, RowEvent};
use types::ids::{Offset, PartitionId, TopicId};
use types::outcome::AppendedRange;
use types::queue::PRIORITIES;
use types::schema::{PayloadMode, RowOp};

use crate::groups::queue::arrival;
use crate::message::{Message, Notes};
use crate::render::RENDERER_VERSION;
use crate::{ApplyContext, Tail, owners};

/// Appends one message for each target of a row change, and adds their offsets to `appended`. A
/// target is a partition of a topic.
///
/// `after` is the row after the change, and `event.before` is the row before it. Both are without
/// the version that apply puts in front of stored rows.
///
/// # Errors
/// All errors stop the node. [`Error::Foreign`] means that this version does not understand the
/// event.
pub fn append(
    batch: &mut Batch,
    at: ApplyContext,
    event: &RowEvent,
    after: Option<&[u8]>,
    appended: &mut Vec<AppendedRange>,
) -> storage::Result<()> {
    let op = op_of(event)?;
    for target in &event.targets {
        let payload = payload_of(target)?;
        let (before, after) = images(op, payload, event.before.as_deref(), after)?;
        let mut notes = Notes {
            has_no_key: target.key.as_deref() == Some(""),
            tenant: target.tenant.clone(),
            priority: target.priority,
            ..Notes::default()
        };
        if Feature::WritersAndTraces.is_in(at.apply_version) {
            notes.writer.clone_from(&event.writer);
            notes.traceparent.clone_from(&event.traceparent);
        }
        let notes = notes.encode_to_vec();
        let mut message = Message {
            renderer: RENDERER_VERSION,
            op,
            payload,
            version: at.version,
            wall_time: at.wall_time,
            table_id: event.table_id,
            user: &event.user,
            key: target.key.as_deref().unwrap_or(&event.message_key),
            before,
            after,
            notes: &notes,
            chain: 0,
        };
        let offset = append_one(batch, at, target.topic_id, target.partition, &mut message)?;
        record_offset(appended, target, offset);
    }
    Ok(())
}

/// Returns the error that [`append`] would return for this event in any state.
pub fn check_form(event: &RowEvent, after: Option<&[u8]>) -> storage::Result<()> {
    let op = op_of(event)?;
    for target in &event.targets {
        images(op, payload_of(target)?, event.before.as_deref(), after)?;
    }
    Ok(())
}

fn op_of(event: &RowEvent) -> storage::Result<RowOp> {
    RowOp::try_from(event.op).map_err(|_| unknown("row operation", event.op))
}

fn payload_of(target: &RouteTarget) -> storage::Result<PayloadMode> {
    if !PRIORITIES.contains(&target.priority) {
        return Err(unknown("priority", target.priority.cast_signed()));
    }
    PayloadMode::try_from(target.payload).map_err(|_| unknown("payload mode", target.payload))
}

/// Writes the message and the new tail to the same batch, so that offsets have no gaps. Returns the
/// offset.
pub(crate) fn append_one(
    batch: &mut Batch,
    at: ApplyContext,
    topic_id: TopicId,
    partition: PartitionId,
    message: &mut Message<'_>,
) -> storage::Result<Offset> {
    let mut tail = Tail::load(batch, topic_id, partition)?;
    let offset = tail.next;
    let key = keys::topics::message(topic_id, partition, offset);
    let stored = message.encode_after(&key, tail.chain);
    tail.next += 1;
    tail.bytes += stored.len() as u64;
    tail.chain = message.chain;
    index_files(batch, at, &key, message)?;
    batch.put(key, stored);
    tail.store(batch, topic_id, partition);
    if !message.user.is_empty() {
        owners::mark(batch, at, (topic_id, partition), offset);
    }
    arrival::index(batch, at, (topic_id, partition), offset, message)?;
    Ok(offset)
}

/// Records that the message under this key uses the files in its rows.
pub(crate) fn index_files(
    batch: &mut Batch,
    at: ApplyContext,
    key: &[u8],
    message: &Message<'_>,
) -> storage::Result<()> {
    // A published message has JSON instead of a row.
    if message.table_id != NO_TABLE {
        for row in [message.before, message.after].into_iter().flatten() {
            file_uses::add(batch, at.version, key, row)?;
        }
    }
    Ok(())
}

/// Adds an offset to `appended`. Extends the range that ends just before the offset, or starts a
/// new range. Searches from the end, since an envelope mostly writes to the partition that it wrote
/// to last.
fn record_offset(appended: &mut Vec<AppendedRange>, target: &RouteTarget, offset: u64) {
    let continued = appended.iter_mut().rev().find(|range| {
        range.topic_id == target.topic_id
            && range.partition == target.partition
            && range.first_offset + range.count == offset
    });
    match continued {
        Some(range) => range.count += 1,
        None => appended.push(AppendedRange {
            topic_id: target.topic_id,
            partition: target.partition,
            first_offset: offset,
            count: 1,
        }),
    }
}

type Image<'a> = Option<&'a [u8]>;

/// Returns the row images that the payload needs. If the planner did not add one of them to the
/// event, the result is an error that stops the node.
fn images<'a>(
    op: RowOp,
    payload: PayloadMode,
    before: Image<'a>,
    after: Image<'a>,
) -> storage::Result<(Image<'a>, Image<'a>)> {
    let (before, after) = match (op, payload) {
        (RowOp::Insert, _) | (RowOp::Update, PayloadMode::Full | PayloadMode::Key) => (None, after),
        (RowOp::Update, PayloadMode::Diff) => (before, after),
        (RowOp::Delete, _) => (before, None),
    };
    // A diff lacks the old row if ALTER TABLE has converted it.
    let needed = if op == RowOp::Delete { before } else { after };
    if needed.is_none() {
        return Err(Error::Foreign {
            what: format!("the log has a row event ({op:?}, {payload:?}) without the row"),
        });
    }
    Ok((before, after))
}

fn unknown(what: &str, number: i32) -> Error {
    Error::Foreign {
        what: format!(
            "the log has an unknown {what}, {number}; a newer version may have written it"
        ),
    }
}
