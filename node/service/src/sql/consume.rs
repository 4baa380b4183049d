//! CONSUME: returns messages as rows.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use api::headers::Consistency;
use api::topics::Payload;
use sql::permissions::NO_GROUPS;
use sql::query::params;
use sql::statement::{Consume, Given};
use sql::{Answer, Param, Permissions, ResultColumn, Rows};
use topics::fetch::{self, Fetched};
use types::command::{Position, Undeliverable};
use types::ids::{Offset, PartitionId};
use types::limits::{CONSUME_LIMIT_MAX, RESULT_MAX_BYTES};
use types::schema::{Role, Topic, User};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, SqlState};

use super::context::{RequestContext, StatementResult};
use super::invalid;
use crate::limits::{
    CONSUME_MAX_BYTES, SQL_CLAIM_MAX_BYTES, SQL_CONSUME_MAX_BYTES, SQL_MESSAGE_MAX_BYTES,
};
use crate::requests::call::CallFailure;
use crate::state::consensus::View;
use crate::topics::{
    ClaimRequest, Claimed, GrantWire, Held, ReadRequest, ReleaseRequest, Start, dead_letter,
    lease_ms, still_held,
};

/// The messages that a CONSUME asks for.
struct Wanted {
    partition: Option<PartitionId>,
    start: Start,
    limit: u32,
    wait: Duration,
    lease_seconds: Option<u64>,
    shape: Shape,
}

impl Wanted {
    /// Reads the values of the statement from its literals and parameters.
    ///
    /// # Errors
    /// INVALID_PARAMETER if a parameter is not valid.
    fn new(consume: &Consume, params: &[Param]) -> Result<Wanted> {
        let partition = consume.partition.as_ref();
        let partition = partition.map(|given| given.get(params, "PARTITION"));
        let limit = consume.limit.get(params, "LIMIT")?;
        if !(1..=CONSUME_LIMIT_MAX).contains(&limit) {
            let message = format!("LIMIT must be 1 to {CONSUME_LIMIT_MAX}");
            return Err(Error::new(ErrorCode::InvalidParameter, message));
        }
        let from = &consume.from;
        let options = consume.options.clone().unwrap_or_default();
        let seconds = |given: Option<Given<u64>>, what| given.map(|of| of.get(params, what));
        let wait = seconds(options.timeout_seconds, "timeout_seconds").transpose()?;
        Ok(Wanted {
            wait: Duration::from_secs(wait.unwrap_or(0)),
            lease_seconds: seconds(options.lease_seconds, "lease_seconds").transpose()?,
            shape: Shape::of(consume),
            partition: partition.transpose()?,
            start: start(from.get_as(params, "offset", Position::Offset)?),
            limit,
        })
    }
}

/// Reads messages, or leases them if the statement has a GROUP.
pub(super) async fn run(
    cx: &mut RequestContext<'_>,
    at: usize,
    consume: &Consume,
) -> Result<StatementResult, CallFailure> {
    let view = cx.view().await?;
    let caller = cx.caller()?;
    let user = cx.service.account(&view, caller)?;
    let topic = topic_name(cx, consume);
    let found = match &topic {
        Ok(topic) => {
            let found = cx.service.catalog.topic_qualified(&*view.state, topic);
            cx.service.consensus.stored(found)?
        }
        Err(_) => None,
    };
    if !may_consume(cx, &view, &user, found.as_ref().map(|found| &*found.record))? {
        return Err(CallFailure::new(
            ErrorCode::PermissionDenied,
            "permission denied: CONSUME requires role service or the privilege CONSUME on the \
                 topic",
        ));
    }
    let topic = topic?;
    let params = cx.params(at);
    params::check_count(cx.statements[at].highest_given(), params)?;
    let wanted = Wanted::new(consume, params)?;
    let Some(found) = found else {
        let message = format!("topic \"{topic}\" does not exist");
        return Err(CallFailure::new(ErrorCode::TableNotFound, message));
    };
    match &consume.group {
        None => consume_alone(cx, wanted, topic).await,
        Some(group) => {
            let catalog = &cx.service.catalog;
            let may_use = Permissions::of_user(&*view.state, catalog, &user.name, user.role)
                .may_use_groups(&found.record);
            if !cx.service.consensus.stored(may_use)? {
                return Err(CallFailure::new(ErrorCode::PermissionDenied, NO_GROUPS));
            }
            let group = group.get(params, "group name")?;
            consume_as(cx, wanted, topic, group).await
        }
    }
}

/// Returns true if the user may consume from this topic. If there is no such topic, returns
/// true if the user may know that.
fn may_consume(
    cx: &RequestContext<'_>,
    view: &View,
    user: &User,
    topic: Option<&Topic>,
) -> Result<bool> {
    let catalog = &cx.service.catalog;
    let permissions = Permissions::of_user(&*view.state, catalog, &user.name, user.role);
    let Some(topic) = topic else {
        return Ok(user.role >= Role::Service);
    };
    cx.service.consensus.stored(permissions.may_consume(topic))
}

fn topic_name(cx: &RequestContext<'_>, consume: &Consume) -> Result<String> {
    let namespace = consume
        .topic
        .namespace
        .as_deref()
        .or(cx.state.namespace.as_deref());
    let namespace =
        namespace.ok_or_else(|| invalid("no namespace: write the topic as namespace.topic"))?;
    Ok(format!("{namespace}.{}", consume.topic.name))
}

async fn consume_alone(
    cx: &RequestContext<'_>,
    wanted: Wanted,
    topic: String,
) -> Result<StatementResult, CallFailure> {
    let request = ReadRequest {
        topic,
        partition: wanted.partition.unwrap_or(0),
        start: wanted.start,
        limit: wanted.limit,
        max_bytes: CONSUME_MAX_BYTES,
        wait_until: cx.service.topics.wait_until(cx.call, wanted.wait),
        local: cx.call.consistency == Consistency::Local,
    };
    let reading = cx.service.topics.read(&request, cx.call).await?;
    let rows = message_rows(
        cx,
        (&reading.topic, reading.partition),
        (wanted.shape, "", SQL_CONSUME_MAX_BYTES),
        &reading.messages,
        &reading.view,
    )?;
    let rows = rows.map_err(|too_large| too_large.error())?;
    Ok(cx.result(&wanted.shape.answer(rows), "SELECT", reading.view.index)?)
}

/// Leases messages. One that fits into no response counts a failed attempt and is delayed, so
/// the next claim gets those behind it. Its error is returned if there are none.
async fn consume_as(
    cx: &RequestContext<'_>,
    wanted: Wanted,
    topic: String,
    group: String,
) -> Result<StatementResult, CallFailure> {
    let request = ClaimRequest {
        topic,
        group,
        partition: wanted.partition,
        start: wanted.start,
        consumer_id: String::new(),
        limit: wanted.limit,
        lease_ms: lease_ms(wanted.lease_seconds)?,
        has_default_lease: wanted.lease_seconds.is_none(),
        max_bytes: Some(SQL_CLAIM_MAX_BYTES as u64),
        id: None,
        abandoned: Vec::new(),
    };
    let (service, deadline) = (cx.service, cx.call.deadline.at());
    let mut wait_until = service.topics.wait_until(cx.call, wanted.wait);
    let (mut failed, mut first_error) = (BTreeSet::new(), None);
    loop {
        let topics = &service.topics;
        let claimed = topics.claim_at_leader(&request, cx.caller()?, wait_until, deadline);
        let Claimed { reply, held } = claimed.await?;
        let view = service.consensus.view_at(reply.index, deadline).await?;
        let (Some(grant), Some(held)) = (reply.grant, held) else {
            let rows = first_error.map_or(Ok(Vec::new()), Err::<_, Error>)?;
            return Ok(cx.result(&wanted.shape.answer(rows), "SELECT", view.index)?);
        };
        let leased = (&grant, &held.lease);
        let too_large = match leased_rows(cx, &request, leased, wanted.shape, &view)? {
            Err(too_large) => too_large,
            Ok((rows, surplus)) => {
                let count = rows.len();
                let mut result = cx.result(&wanted.shape.answer(rows), "SELECT", view.index)?;
                release_surplus(cx, &held, surplus).await?;
                result.set.lease_id = Some(grant.lease_id);
                result.held = Some(Box::new(held));
                service.metrics.delivered(count);
                return Ok(result);
            }
        };
        let error = too_large.error();
        let failure = Undeliverable {
            error: error.message.clone(),
            delay_ms: grant.remaining_ms,
        };
        if !topics.give_back_after(held.lease, Some(failure)).await {
            return Err(error.into());
        }
        held.undelivered.disarm();
        if !failed.insert((too_large.partition, too_large.offset)) {
            return Err(error.into());
        }
        (wait_until, first_error) = (Instant::now(), first_error.or(Some(error)));
    }
}

/// Releases the messages of a lease from the offset `surplus` on.
/// The claim has limited their stored size, but a few grow far more than others as JSON.
async fn release_surplus(
    cx: &RequestContext<'_>,
    held: &Held,
    surplus: Option<Offset>,
) -> Result<()> {
    if let Some(from_offset) = surplus {
        let rest = ReleaseRequest {
            from_offset,
            ..held.lease.clone()
        };
        if !cx.service.topics.give_back(rest).await {
            return Err(still_held());
        }
    }
    Ok(())
}

/// Returns the rows of a lease that fit into the response, and the first offset that does not.
fn leased_rows(
    cx: &RequestContext<'_>,
    request: &ClaimRequest,
    (grant, lease): (&GrantWire, &ReleaseRequest),
    shape: Shape,
    view: &View,
) -> Result<Result<(MessageRows, Option<Offset>), TooLarge>> {
    let (state, consensus) = (&*view.state, &cx.service.consensus);
    // Look the topic up by the id in the lease, because another topic may have its name by now.
    let found = cx.service.catalog.topic_by_id(state, lease.topic_id);
    let Some(found) = consensus.stored(found)? else {
        let message = format!("topic \"{}\" does not exist", request.topic);
        return Err(Error::new(ErrorCode::TableNotFound, message));
    };
    let group = (lease.topic_id, lease.group.as_str());
    let granted = fetch::fetch_granted(state, group, &grant.grant(), SQL_CLAIM_MAX_BYTES);
    let (messages, left) = consensus.stored(granted)?;
    let place = (&*found.record, grant.partition);
    let form = (shape, grant.lease_id.as_str(), SQL_MESSAGE_MAX_BYTES);
    Ok(message_rows(cx, place, form, &messages, view)?.map(|rows| {
        let unshown = messages.get(rows.len()).map(|message| message.offset);
        (rows, unshown.or(left))
    }))
}

/// Returns the messages as rows: as many as fit into `max_bytes` and into the response, but at
/// least one, unless that one fits into no response.
fn message_rows(
    cx: &RequestContext<'_>,
    (topic, partition): (&Topic, u32),
    (shape, lease_id, max_bytes): (Shape, &str, usize),
    messages: &[Fetched],
    view: &View,
) -> Result<Result<MessageRows, TooLarge>> {
    let consensus = &cx.service.consensus;
    let mut renderer = cx.service.topics.renderer(view);
    let mut rows = Vec::with_capacity(messages.len());
    let used = RESULT_MAX_BYTES - cx.room;
    let max_bytes = max_bytes.min(SQL_MESSAGE_MAX_BYTES.saturating_sub(used));
    let mut bytes = 0;
    for fetched in messages {
        let message = consensus.stored(fetched.message())?;
        let payload = consensus.stored(renderer.payload(&message))?;
        let key = consensus.stored(renderer.key(&message))?;
        let payload = match shape.has_json_payloads {
            true => json(&Payload::json(payload))?,
            false => Value::Bytes(payload.into_bytes()),
        };
        let texts = message.key.len() + message.user.len() + message.notes.len();
        bytes += ROW_BYTES + ESCAPED_MAX * texts + rendered_bytes(&payload);
        if bytes > max_bytes && !rows.is_empty() {
            break;
        }
        if bytes > SQL_MESSAGE_MAX_BYTES {
            let offset = fetched.offset;
            return Ok(Err(TooLarge { partition, offset }));
        }
        let user = match message.user {
            "" => Value::Null,
            user => Value::Text(user.to_owned()),
        };
        let mut row = vec![
            Value::Text(topic.qualified_name()),
            Value::Int(i32::try_from(partition).map_err(|_| too_large())?),
            Value::BigInt(i64::try_from(fetched.offset).map_err(|_| too_large())?),
            key.map_or(Value::Null, |key| Value::Text(key.to_owned())),
            payload,
            Value::BigInt(message.timestamp_ms()),
            user,
            Value::Text(message.op.as_lower_str().to_owned()),
        ];
        if shape.has_group {
            row.push(Value::Text(lease_id.to_owned()));
        }
        if shape.has_details {
            let deliveries = i32::try_from(fetched.deliveries).unwrap_or(i32::MAX);
            row.extend(shape.has_group.then_some(Value::Int(deliveries)));
            let origin = consensus.stored(dead_letter(&message))?;
            row.push(origin.as_ref().map_or(Ok(Value::Null), json)?);
        }
        rows.push(row);
    }
    Ok(Ok(rows))
}

type MessageRows = Vec<Vec<Value>>;

/// A message that exceeds [`SQL_MESSAGE_MAX_BYTES`].
struct TooLarge {
    partition: PartitionId,
    offset: Offset,
}

impl TooLarge {
    fn error(&self) -> Error {
        let TooLarge { partition, offset } = self;
        SqlState::LimitExceeded.failed(format!(
            "the message at offset {offset} of partition {partition} takes more than \
             {SQL_MESSAGE_MAX_BYTES} bytes in the result of CONSUME; the topic routes of the HTTP \
             interface return it, and payload_format = 'json' needs less space than 'bytes'"
        ))
    }
}

/// Maximum size of a row in the response, in bytes, without payload, key and user.
const ROW_BYTES: usize = 512;
/// Maximum number of JSON bytes for one byte of text, as in `\u0001`.
const ESCAPED_MAX: usize = 6;

/// Returns the size of a payload in the response, where it is an array of numbers, or a string with
/// JSON. The only control characters in JSON are whitespace, which has short escapes.
fn rendered_bytes(payload: &Value) -> usize {
    let with_comma = |byte: &u8| match byte {
        0..10 => 2,
        10..100 => 3,
        100.. => 4,
    };
    let is_escaped = |byte: &u8| matches!(byte, 0..0x20 | b'"' | b'\\');
    match payload {
        Value::Bytes(bytes) => bytes.iter().map(with_comma).sum(),
        Value::Json(text) => text.len() + text.bytes().filter(is_escaped).count(),
        _ => 0,
    }
}

fn json(value: &impl serde::Serialize) -> Result<Value> {
    let text = serde_json::to_string(value);
    text.map(Value::Json)
        .map_err(|e| Error::new(ErrorCode::InternalError, format!("no JSON: {e}")))
}

/// Determines the columns of the result.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    has_group: bool,
    /// True if the statement has options. Programs may rely on the columns of one without them.
    has_details: bool,
    has_json_payloads: bool,
}

impl Shape {
    pub(super) fn of(consume: &Consume) -> Shape {
        let options = consume.options.as_ref();
        Shape {
            has_group: consume.group.is_some(),
            has_details: options.is_some(),
            has_json_payloads: options.is_some_and(|options| options.has_json_payloads),
        }
    }

    fn answer(self, rows: Vec<Vec<Value>>) -> Answer {
        let columns = self.columns();
        Answer::Rows(Rows {
            columns: columns.into(),
            rows,
        })
    }

    /// Returns the columns. The id of the lease is one of them, because PostgreSQL clients see only
    /// the rows.
    pub(super) fn columns(self) -> Vec<ResultColumn> {
        let payload = match self.has_json_payloads {
            true => DataType::Json,
            false => DataType::Bytes,
        };
        let columns = [
            ("topic_id", DataType::Text, true),
            ("partition_id", DataType::Int, true),
            ("offset", DataType::BigInt, true),
            ("key", DataType::Text, true),
            ("payload", payload, true),
            ("timestamp_ms", DataType::BigInt, true),
            ("user_id", DataType::Text, true),
            ("op", DataType::Text, true),
            ("lease_id", DataType::Text, self.has_group),
            (
                "deliveries",
                DataType::Int,
                self.has_group && self.has_details,
            ),
            ("dead_letter", DataType::Json, self.has_details),
        ];
        let shown = columns.into_iter().filter(|(_, _, is_shown)| *is_shown);
        shown
            .map(|(name, data_type, _)| ResultColumn::new(name, data_type))
            .collect()
    }
}

fn start(from: Position) -> Start {
    match from {
        Position::Latest(_) => Start::Latest,
        Position::Earliest(_) => Start::Earliest,
        Position::Offset(offset) => Start::Offset(offset),
        Position::Timestamp(micros) => Start::Timestamp(micros),
    }
}

fn too_large() -> Error {
    Error::new(
        ErrorCode::InternalError,
        "a number in the message is out of range for its column",
    )
}

#[cfg(test)]
mod tests {
    use types::cell::{JsonStyle, write_json};

    use super::*;

    #[test]
    fn a_payload_is_counted_with_its_size_in_the_response() {
        let numbers = Value::Bytes((0..=255).collect());
        let text = Value::Json("{\"a\":\n\"\\u0001é\"}".to_owned());
        // Brackets and quotes are counted with the rest of the row. The last number has no comma.
        for (payload, around) in [(numbers, 1), (text, 2)] {
            let mut sent = String::new();
            write_json(&payload, JsonStyle::Cell, &mut sent);
            assert_eq!(rendered_bytes(&payload) + around, sent.len());
        }
    }
}
