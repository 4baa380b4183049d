//! Reads messages on the node that the client is connected to.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::encoded::EncodedJson;
use api::headers::Consistency;
use api::paths;
use api::topics::{
    AckRequest, ConsumeRequest, ConsumeResponse, EarlierAck, LatestOffsetsRequest,
    LatestOffsetsResponse, PartitionEnd, StartPosition,
};
use raft::Raft;
use topics::fetch;
use types::limits::{CONSUME_LIMIT_DEFAULT, CONSUME_LIMIT_MAX, LEASE_DEFAULT_MS, LEASE_MAX_MS};
use types::schema::Topic;
use types::{Error, ErrorCode, Result};

use super::abandoned::check_ids;
use super::acks::{Ack, AckAndClaim};
use super::claim::Claim;
use super::query::{MessagesQuery, messages_query};
use super::read::{ReadRequest, Reading};
use super::render::{Format, Lease};
use super::wire::{AckAndClaimRequest, ClaimReply, ClaimRequest, GrantWire, ReleaseRequest, Start};
use super::{TopicService, bad_input, check_name, check_partition, max_bytes};
use crate::limits::{
    LATEST_OFFSETS_MAX, LONG_POLL_DEFAULT_MS, LONG_POLL_MARGIN_MS, STOPPING_POLL_MS,
};
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, BodyFrom, Operation, Retry, Route, ServedBy};
use crate::state::consensus::View;

/// Time between the end of a wait and the deadline, for sending the response.
const RESPONSE_MARGIN: Duration = Duration::from_millis(100);

/// Reads messages, alone or as a member of a consumer group.
pub struct Consume;

impl Handler for Consume {
    const OPERATION: &'static Operation = &Operation {
        number: 2,
        name: "consume",
        summary: "Read messages",
        routes: &[
            Route::post(paths::TOPICS_CONSUME).reads(),
            Route::get(paths::TOPIC_MESSAGES)
                .reads()
                .query::<MessagesQuery>()
                .body_from(BodyFrom::Query(messages_query)),
        ],
        access: Access::Consumer,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = TopicService;
    type Request = Json<ConsumeRequest>;
    type Reply = ConsumeResponse;

    fn topics(Json(body): &Json<ConsumeRequest>) -> Result<Vec<&str>> {
        Ok(vec![body.topic_id.as_str()])
    }

    async fn run(
        topics: &TopicService,
        Json(mut request): Json<ConsumeRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ConsumeResponse> {
        let format = Format {
            payload: request.payload_format.unwrap_or_default(),
            types_for: (request.column_types == Some(true)).then_some(&context.call.caller()?.user),
        };
        let claim = topics.claim_wanted(&request)?;
        let mut call = context.call.clone();
        let mut granted = None;
        if let Some(ack) = request.ack.take() {
            let acked = context
                .calls
                .serve(ack_call(&call, &request, ack, claim.clone())?)
                .await?;
            if acked.status != 200 {
                return Ok(acked.cast());
            }
            granted = Some(acked).filter(|acked| !acked.leases.is_empty());
        }
        settle_wait(&mut call, &request, topics.long_poll_max, Instant::now());
        let stopping = topics.readiness.stopping();
        let Some(claim) = claim else {
            let read = |call: Call| {
                let request = request.clone();
                async move { topics.consume_alone(&call, request, format).await }
            };
            return Ok(wait_or_stop(&call, stopping, read).await?);
        };
        // The leader leases the messages, and this node reads them.
        let granted = match granted {
            Some(granted) => granted,
            None => {
                let claim = inner_call::<Claim>(&call, &claim)?;
                wait_or_stop(&claim, stopping, |claim| context.calls.serve(claim)).await?
            }
        };
        if granted.status != 200 {
            return Ok(granted.cast());
        }
        Ok(topics.deliver(&call, (&request, format), granted).await?)
    }
}

/// Returns the end offsets of partitions.
pub struct LatestOffsets;

impl Handler for LatestOffsets {
    const OPERATION: &'static Operation = &Operation {
        number: 8,
        name: "latest_offsets",
        summary: "Get the first, last and next offset of partitions",
        routes: &[Route::post(paths::TOPICS_LATEST_OFFSETS).reads()],
        access: Access::Consumer,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = TopicService;
    type Request = Json<LatestOffsetsRequest>;
    type Reply = LatestOffsetsResponse;

    fn topics(Json(request): &Json<LatestOffsetsRequest>) -> Result<Vec<&str>> {
        if request.partitions.len() > LATEST_OFFSETS_MAX {
            return Err(bad_input(format!(
                "too many partitions: the limit is {LATEST_OFFSETS_MAX}"
            )));
        }
        let topics = request.partitions.iter();
        let topics: BTreeSet<&str> = topics.map(|wanted| wanted.topic_id.as_str()).collect();
        Ok(topics.into_iter().collect())
    }

    async fn run(
        topics: &TopicService,
        Json(request): Json<LatestOffsetsRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<LatestOffsetsResponse> {
        Ok(topics.latest_offsets(request, context.call).await?)
    }
}

impl TopicService {
    /// Returns the end of a wait of this length, within the server's limit and the deadline.
    pub fn wait_until(&self, call: &Call, wait: Duration) -> Instant {
        let now = Instant::now();
        let left = call.deadline.at().saturating_duration_since(now);
        now + wait
            .min(self.long_poll_max)
            .min(left.saturating_sub(RESPONSE_MARGIN))
    }

    /// Waits until a long poll of this length is over. If the node stops, that is after
    /// [`STOPPING_POLL_MS`].
    ///
    /// # Errors
    /// CLUSTER_UNAVAILABLE if the node follows no leader, so that nothing can wake the poll.
    pub async fn end_of_poll(&self, call: &Call, wait: Duration) -> Result<()> {
        let is_local = call.consistency == Consistency::Local;
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(self.wait_until(call, wait).into()) => Ok(()),
            () = async {
                tokio::time::sleep(Duration::from_millis(STOPPING_POLL_MS)).await;
                self.readiness.stopping().await;
            } => Ok(()),
            error = self.readiness.left_behind(), if !is_local => Err(error),
        }
    }

    /// Returns the claim for the leader, or none for a consume without a group.
    fn claim_wanted(&self, request: &ConsumeRequest) -> Result<Option<ClaimRequest>> {
        let Some(group) = &request.group_id else {
            return Ok(None);
        };
        check_name("group_id", group)?;
        check_ids(request)?;
        let consumer_id = request.consumer_id.clone().unwrap_or_default();
        if !consumer_id.is_empty() {
            check_name("consumer_id", &consumer_id)?;
        }
        let claim = ClaimRequest {
            topic: request.topic_id.clone(),
            group: group.clone(),
            partition: request.partition_id,
            start: start(request.start.as_ref().or(Some(&StartPosition::Earliest)))?,
            consumer_id,
            limit: limit(request.limit)?,
            lease_ms: lease_ms(request.lease_seconds)?,
            has_default_lease: request.lease_seconds.is_none(),
            max_bytes: request.max_bytes,
            id: request.claim_id.clone(),
            abandoned: request.abandoned_claims.clone(),
        };
        Ok(Some(claim))
    }

    /// Reads messages without a group.
    async fn consume_alone(
        &self,
        call: &Call,
        request: ConsumeRequest,
        format: Format<'_>,
    ) -> Result<Reply<ConsumeResponse>> {
        if call.min_index > 0 {
            self.consensus
                .view_at(call.min_index, call.deadline.at())
                .await?;
        }
        let read = ReadRequest {
            local: is_local_read(call, &request),
            partition: request.partition_id.unwrap_or(0),
            start: start(request.start.as_ref())?,
            limit: limit(request.limit)?,
            max_bytes: max_bytes(request.max_bytes),
            wait_until: call.wait_until.unwrap_or_else(Instant::now),
            topic: request.topic_id,
        };
        let reading = self.read(&read, call).await?;
        let body = self.render(&reading, format, None)?;
        self.metrics.delivered(reading.messages.len());
        Ok(Reply::ok(body.into_string(), reading.view.index))
    }

    /// Reads the messages that the leader has granted. Releases them if the client does not receive
    /// the response.
    async fn deliver(
        &self,
        call: &Call,
        (request, format): (&ConsumeRequest, Format<'_>),
        granted: Reply,
    ) -> Result<Reply<ConsumeResponse>> {
        let reply: ClaimReply =
            serde_json::from_slice(&granted.body.json()).map_err(|e| odd(&e))?;
        let Some(grant) = reply.grant else {
            let body = ConsumeResponse {
                next_offset: reply.next_offset,
                ..ConsumeResponse::default()
            };
            return Reply::json(&body, reply.index);
        };
        let lease = granted.leases.first().ok_or_else(|| odd(&"no lease"))?;
        let view = self
            .consensus
            .view_at(reply.index, call.deadline.at())
            .await?;
        let topic = self.topic_by_id(&view, lease.topic_id, &request.topic_id)?;
        let index = view.index;
        let body = self.read_granted((view, topic), (grant, lease), format)?;
        Ok(Reply {
            undelivered: granted.undelivered,
            ..Reply::ok(body.into_string(), index)
        })
    }

    /// Reads all messages of a lease. The claim has limited their size.
    pub(super) fn read_granted(
        &self,
        (view, topic): (View, Arc<Topic>),
        (grant, lease): (GrantWire, &ReleaseRequest),
        format: Format<'_>,
    ) -> Result<EncodedJson> {
        let group = (topic.id, lease.group.as_str());
        let fetched = fetch::fetch_granted(&*view.state, group, &grant.grant(), usize::MAX);
        let (messages, _) = self.consensus.stored(fetched)?;
        let end = grant.ranges.last().map_or(0, |(_, end, _)| *end);
        let next_offset = messages.last().map_or(end, |m| m.offset + 1);
        let reading = Reading {
            group: Some(lease.group.clone()),
            topic,
            partition: grant.partition,
            messages,
            next_offset,
            has_more: grant.has_more,
            view,
        };
        let lease = Lease {
            id: &grant.lease_id,
            expires_ms: unix_ms(self.consensus.raft()) + grant.remaining_ms,
        };
        let rendered = self.render(&reading, format, Some(lease))?;
        self.metrics.delivered(reading.messages.len());
        Ok(rendered)
    }

    async fn latest_offsets(
        &self,
        request: LatestOffsetsRequest,
        call: &Call,
    ) -> Result<Reply<LatestOffsetsResponse>> {
        let view = self.consensus.view_for(call).await?;
        let mut offsets = Vec::with_capacity(request.partitions.len());
        for wanted in request.partitions {
            let topic = self.topic_in(&view, &wanted.topic_id)?;
            check_partition(&topic, wanted.partition_id)?;
            let tail =
                self.consensus
                    .stored(fetch::tail(&*view.state, topic.id, wanted.partition_id))?;
            offsets.push(PartitionEnd {
                topic_id: wanted.topic_id,
                partition_id: wanted.partition_id,
                next_offset: tail.next,
                last_offset: tail.next.checked_sub(1),
                earliest_offset: tail.earliest,
            });
        }
        Reply::json(&LatestOffsetsResponse { offsets }, view.index)
    }
}

/// Returns the call for the ack inside a consume, together with `claim`.
fn ack_call(
    call: &Call,
    request: &ConsumeRequest,
    ack: EarlierAck,
    claim: Option<ClaimRequest>,
) -> Result<Call> {
    let group_id = request.group_id.clone();
    let of_consume = request.partition_id.filter(|_| ack.lease_id.is_none());
    let ack = AckRequest {
        topic_id: request.topic_id.clone(),
        group_id: group_id.ok_or_else(|| bad_input("ack requires a group_id"))?,
        partition_id: ack.partition_id.or(of_consume),
        upto_offset: ack.upto_offset,
        consumer_id: request.consumer_id.clone(),
        lease_id: ack.lease_id,
        offsets: ack.offsets,
    };
    match claim {
        Some(claim) => inner_call::<AckAndClaim>(call, &AckAndClaimRequest { ack, claim }),
        None => inner_call::<Ack>(call, &ack),
    }
}

/// Returns a call of the operation `H` on behalf of `call`.
fn inner_call<H: Handler>(call: &Call, request: &impl serde::Serialize) -> Result<Call> {
    let name = H::OPERATION.name;
    let body = serde_json::to_vec(request)
        .map_err(|e| Error::new(ErrorCode::InternalError, format!("no {name}: {e}")))?;
    Ok(Call {
        operation: H::OPERATION,
        body: body.into(),
        ..call.clone()
    })
}

/// Runs a long poll. When the node stops, asks again without waiting, so that the client gets a
/// response before its connection is closed. Leases granted to the first call are then released.
/// Long polls always last for a minimum time, so that clients do not repeat them without a pause
/// while the node stops.
async fn wait_or_stop<T, F: Future<Output = Result<Reply<T>>>>(
    call: &Call,
    stopping: impl Future<Output = ()>,
    serve: impl Fn(Call) -> F,
) -> Result<Reply<T>> {
    let least = Instant::now() + Duration::from_millis(STOPPING_POLL_MS);
    let stopping = async {
        stopping.await;
        tokio::time::sleep_until(least.into()).await;
    };
    tokio::select! {
        biased;
        served = serve(call.clone()) => served,
        () = stopping, if call.wait_until.is_some_and(|until| until > least) => {
            let wait_until = Some(Instant::now());
            serve(Call { wait_until, ..call.clone() }).await
        }
    }
}

/// Sets the end of a consume's wait: as requested, but within the server's limit and the deadline.
/// If the client has not chosen a deadline, the deadline is extended to cover the wait.
fn settle_wait(call: &mut Call, request: &ConsumeRequest, most: Duration, now: Instant) {
    let asked = match (call.wait_until, request.timeout_seconds) {
        (Some(until), _) => until.saturating_duration_since(now),
        (None, Some(seconds)) => Duration::from_secs(seconds),
        // A local read returns at once unless the client asks for a wait.
        (None, None) if is_local_read(call, request) => Duration::ZERO,
        (None, None) => Duration::from_millis(LONG_POLL_DEFAULT_MS),
    };
    let wait = asked.min(most);
    if !call.timeout_given {
        let margin = Duration::from_millis(LONG_POLL_MARGIN_MS);
        call.deadline = call.deadline.at().max(now + wait + margin).into();
    }
    let until_deadline = call.deadline.at().saturating_duration_since(now);
    let wait = wait.min(until_deadline.saturating_sub(RESPONSE_MARGIN));
    call.wait_until = Some(now + wait);
}

/// Returns true if the read may use this node's state, however old it is.
fn is_local_read(call: &Call, request: &ConsumeRequest) -> bool {
    call.consistency == Consistency::Local && request.group_id.is_none()
}

fn odd(what: &impl std::fmt::Display) -> Error {
    let message = format!("malformed response from the leader: {what}");
    Error::new(ErrorCode::InternalError, message)
}

fn start(given: Option<&StartPosition>) -> Result<Start> {
    Ok(match given {
        None | Some(StartPosition::Latest) => Start::Latest,
        Some(StartPosition::Earliest) => Start::Earliest,
        Some(StartPosition::Offset(offset)) => Start::Offset(*offset),
        Some(StartPosition::Timestamp(text)) => {
            let time = chrono::DateTime::parse_from_rfc3339(text)
                .map_err(|e| bad_input(format!("start must be a time in RFC 3339: {e}")))?;
            Start::Timestamp(time.timestamp_micros())
        }
    })
}

pub(super) fn limit(given: Option<u32>) -> Result<u32> {
    let limit = given.unwrap_or(CONSUME_LIMIT_DEFAULT);
    if (1..=CONSUME_LIMIT_MAX).contains(&limit) {
        return Ok(limit);
    }
    Err(bad_input(format!("limit must be 1 to {CONSUME_LIMIT_MAX}")))
}

/// Converts the length of a lease from seconds to milliseconds. Returns INVALID_INPUT if it is out
/// of bounds.
pub fn lease_ms(seconds: Option<u64>) -> Result<u64> {
    let Some(seconds) = seconds else {
        return Ok(LEASE_DEFAULT_MS);
    };
    match seconds.checked_mul(1_000) {
        Some(ms) if (1..=LEASE_MAX_MS).contains(&ms) => Ok(ms),
        _ => Err(bad_input(format!(
            "lease_seconds must be 1 to {}",
            LEASE_MAX_MS / 1_000
        ))),
    }
}

/// Returns the cluster's time in milliseconds since 1970. Use it only to tell clients when a lease
/// ends.
pub(super) fn unix_ms(raft: &Raft) -> u64 {
    u64::try_from(raft.now().wall_time / 1_000).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use types::limits::DEADLINE_DEFAULT_MS;

    use super::*;

    /// Returns how long a consume waits, and the time until its deadline, in milliseconds.
    fn settled(
        most_seconds: u64,
        timeout_seconds: Option<u64>,
        change: impl FnOnce(&mut Call, Instant),
    ) -> (u128, u128) {
        let now = Instant::now();
        let mut call = Call::new(Consume::OPERATION, bytes::Bytes::new());
        call.deadline = (now + Duration::from_millis(DEADLINE_DEFAULT_MS)).into();
        change(&mut call, now);
        let request = ConsumeRequest {
            timeout_seconds,
            ..ConsumeRequest::default()
        };
        settle_wait(&mut call, &request, Duration::from_secs(most_seconds), now);
        let wait = call.wait_until.expect("it is set") - now;
        (wait.as_millis(), (call.deadline.at() - now).as_millis())
    }

    #[test]
    fn a_wait_lasts_as_requested_within_the_limits() {
        let same = |_: &mut Call, _| {};
        assert_eq!(settled(5, None, same), (5_000, 30_000));
        assert_eq!(
            settled(60, None, same),
            (5_000, 30_000),
            "the default does not depend on the limit"
        );
        assert_eq!(settled(2, None, same), (2_000, 30_000));
        assert_eq!(settled(5, Some(0), same), (0, 30_000));
        assert_eq!(settled(5, Some(u64::MAX), same), (5_000, 30_000));
        assert_eq!(
            settled(60, Some(45), same),
            (45_000, 55_000),
            "the deadline is extended to cover the wait"
        );
    }

    #[test]
    fn a_requested_deadline_is_not_extended() {
        let named = |call: &mut Call, now: Instant| {
            call.deadline = (now + Duration::from_secs(3)).into();
            call.timeout_given = true;
        };
        assert_eq!(settled(60, Some(45), named), (2_900, 3_000));
    }

    #[test]
    fn a_query_waits_in_milliseconds_and_a_local_read_does_not_wait() {
        let by_query = |call: &mut Call, now| {
            call.wait_until = Some(now + Duration::from_millis(300));
        };
        assert_eq!(settled(5, None, by_query), (300, 30_000));
        let local = |call: &mut Call, _| call.consistency = Consistency::Local;
        assert_eq!(settled(5, None, local), (0, 30_000));
        assert_eq!(settled(5, Some(2), local), (2_000, 30_000));
    }
}
