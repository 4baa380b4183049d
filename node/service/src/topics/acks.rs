//! Acks, nacks and lease extensions. Each is one command, proposed at the leader.

use api::paths;
use api::topics::{
    AckRequest, AckResponse, ExtendRequest, ExtendResponse, NackRequest, NackResponse,
};
use bytes::Bytes;
use raft::apply::{all_hold, idempotency};
use serde::Serialize;
use sha2::{Digest, Sha256};
use storage::keys;
use types::Result;
use types::command::{self, Command, CommandKind, Envelope, Expectation, Idempotency};
use types::limits::{ACK_OFFSETS_MAX, NACK_DELAY_MAX_MS};
use types::outcome::{Outcome, Rejection};
use types::schema::Topic;

use super::consume::{lease_ms, unix_ms};
use super::grants::Claimed;
use super::wire::{AckAndClaimRequest, ClaimReply, ClaimRequest};
use super::{TopicService, bad_input, check_name, check_partition};
use crate::auth::access::{Visible, no_groups};
use crate::requests::call::{Call, CallFailure, Reply, key_reused};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::state::consensus::View;

/// Acknowledges messages.
pub struct Ack;

impl Handler for Ack {
    const OPERATION: &'static Operation = &Operation {
        number: 5,
        name: "ack",
        summary: "Acknowledge messages",
        routes: &[Route::post(paths::TOPICS_ACK)],
        access: Access::Consumer,
        served_by: ServedBy::Leader,
        retry: Retry::WithKey,
    };
    type Service = TopicService;
    type Request = Json<AckRequest>;
    type Reply = AckResponse;

    fn topics(Json(request): &Json<AckRequest>) -> Result<Vec<&str>> {
        check_ack(request)?;
        Ok(vec![request.topic_id.as_str()])
    }

    async fn run(
        topics: &TopicService,
        Json(request): Json<AckRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<AckResponse> {
        topics.ack(request, context.call).await
    }
}

/// Acknowledges messages, and leases the next ones in the same commit if there are any.
/// [`super::Consume`] calls it at the leader.
pub struct AckAndClaim;

impl Handler for AckAndClaim {
    const OPERATION: &'static Operation = &Operation {
        number: 54,
        name: "ack_and_claim",
        summary: "Acknowledge messages and lease the next ones",
        routes: &[],
        ..*Ack::OPERATION
    };
    type Service = TopicService;
    type Request = Json<AckAndClaimRequest>;
    type Reply = ClaimReply;

    fn topics(Json(request): &Json<AckAndClaimRequest>) -> Result<Vec<&str>> {
        check_ack(&request.ack)?;
        Ok(vec![request.ack.topic_id.as_str()])
    }

    async fn run(
        topics: &TopicService,
        Json(AckAndClaimRequest { ack, claim }): Json<AckAndClaimRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ClaimReply> {
        let (call, nothing) = (context.call, ClaimReply::default());
        topics.abandon(&claim, call).await?;
        let build = |topic: &Topic| ack_command(&ack, topic);
        let acked = topics.command_with(call, &ack.topic_id, &nothing, build, Some(&claim));
        let (reply, claimed) = acked.await?;
        Ok(claimed.map_or(Ok(reply), Claimed::into_reply)?)
    }
}

/// Releases leased messages before the lease ends.
pub struct Nack;

impl Handler for Nack {
    const OPERATION: &'static Operation = &Operation {
        number: 6,
        name: "nack",
        summary: "Release leased messages",
        routes: &[Route::post(paths::TOPICS_NACK)],
        access: Access::Consumer,
        served_by: ServedBy::Leader,
        retry: Retry::WithKey,
    };
    type Service = TopicService;
    type Request = Json<NackRequest>;
    type Reply = NackResponse;

    fn topics(Json(request): &Json<NackRequest>) -> Result<Vec<&str>> {
        let comes_again = request.delay_ms.unwrap_or(0) > 0 || request.count_attempt == Some(false);
        if request.reject == Some(true) && comes_again {
            let message = "rejected messages are not delivered again; leave out delay_ms and \
                           count_attempt";
            return Err(bad_input(message));
        }
        check_name("group_id", &request.group_id)?;
        check_offsets(request.offsets.as_deref())?;
        if request.delay_ms.unwrap_or(0) > NACK_DELAY_MAX_MS {
            let message = format!("delay_ms must be at most {NACK_DELAY_MAX_MS}");
            return Err(bad_input(message));
        }
        Ok(vec![request.topic_id.as_str()])
    }

    async fn run(
        topics: &TopicService,
        Json(request): Json<NackRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<NackResponse> {
        topics.nack(request, context.call).await
    }
}

/// Extends a lease.
pub struct Extend;

impl Handler for Extend {
    const OPERATION: &'static Operation = &Operation {
        number: 7,
        name: "extend",
        summary: "Extend a lease",
        routes: &[Route::post(paths::TOPICS_EXTEND)],
        access: Access::Consumer,
        served_by: ServedBy::Leader,
        retry: Retry::WithKey,
    };
    type Service = TopicService;
    type Request = Json<ExtendRequest>;
    type Reply = ExtendResponse;

    fn topics(Json(request): &Json<ExtendRequest>) -> Result<Vec<&str>> {
        check_name("group_id", &request.group_id)?;
        lease_ms(Some(request.lease_seconds))?;
        Ok(vec![request.topic_id.as_str()])
    }

    async fn run(
        topics: &TopicService,
        Json(request): Json<ExtendRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ExtendResponse> {
        topics.extend(request, context.call).await
    }
}

impl TopicService {
    async fn ack(&self, request: AckRequest, call: &Call) -> HandlerResult<AckResponse> {
        let highest = request.offsets.iter().flatten().max().copied();
        let answer = AckResponse {
            success: true,
            acknowledged_offset: request.upto_offset.or(highest),
        };
        let build = |topic: &Topic| ack_command(&request, topic);
        self.command(call, &request.topic_id, &answer, build).await
    }

    async fn nack(&self, request: NackRequest, call: &Call) -> HandlerResult<NackResponse> {
        let delay_ms = request.delay_ms.unwrap_or(0);
        let answer = NackResponse { success: true };
        self.command(call, &request.topic_id, &answer, |topic| {
            check_partition(topic, request.partition_id.unwrap_or(0))?;
            Ok(CommandKind::Nack(command::Nack {
                topic_id: topic.id,
                group: request.group_id.clone(),
                lease_id: request.lease_id.clone(),
                offsets: request.offsets.clone().unwrap_or_default(),
                delay_ms,
                strict: false,
                error: command::Nack::kept_error(request.error.as_deref().unwrap_or_default()),
                is_free: request.count_attempt == Some(false),
                rejects: request.reject == Some(true),
            }))
        })
        .await
    }

    async fn extend(&self, request: ExtendRequest, call: &Call) -> HandlerResult<ExtendResponse> {
        let lease_ms = lease_ms(Some(request.lease_seconds))?;
        let answer = ExtendResponse {
            success: true,
            lease_expires_ms: Some(unix_ms(self.consensus.raft()) + lease_ms),
        };
        self.command(call, &request.topic_id, &answer, |topic| {
            check_partition(topic, request.partition_id.unwrap_or(0))?;
            Ok(CommandKind::Extend(command::Extend {
                topic_id: topic.id,
                group: request.group_id.clone(),
                lease_id: request.lease_id.clone(),
                lease_ms,
            }))
        })
        .await
    }

    /// Proposes the command that `build` makes for the topic, and tries again if the topic has
    /// changed. Returns `answer`, or the first response if the idempotency key is known.
    async fn command<T: Serialize>(
        &self,
        call: &Call,
        topic: &str,
        answer: &T,
        build: impl Fn(&Topic) -> Result<CommandKind>,
    ) -> HandlerResult<T> {
        Ok(self.command_with(call, topic, answer, build, None).await?.0)
    }

    /// Same as [`TopicService::command`]. Also returns the messages that `next` has got.
    async fn command_with<T: Serialize>(
        &self,
        call: &Call,
        topic: &str,
        answer: &T,
        build: impl Fn(&Topic) -> Result<CommandKind>,
        next: Option<&ClaimRequest>,
    ) -> Result<(Reply<T>, Option<Claimed>), CallFailure> {
        let mut reply = Reply::json(answer, 0)?;
        loop {
            let (view, term) = self.consensus.planning_view_for(call).await?;
            if let Some(replayed) = self.replay(call, &view)? {
                return Ok((replayed, None));
            }
            let topic = self.topic(topic, call.deadline.at()).await?;
            let envelope = Envelope {
                staged: None,
                request_id: Bytes::copy_from_slice(&call.request),
                term,
                actor: call.caller()?.user.to_string(),
                expectations: self.consumer_expectations(call, &topic)?,
                commands: vec![Command::from(build(&topic)?)],
                idempotency: idempotency_of(call, &reply.body.json()),
            };
            let proposed = self.propose_with_next(None, envelope, next, call, || Ok(()));
            let (index, outcome, claimed) = proposed.await?;
            match outcome {
                Outcome::Applied(_) => {
                    reply.index = index;
                    return Ok((reply, claimed));
                }
                Outcome::Replayed(first) => {
                    return Ok((Reply::ok(first.answer, first.index), None));
                }
                Outcome::Rejected(Rejection::Stale { .. }) => {}
                Outcome::Rejected(Rejection::KeyReused) => return Err(key_reused().into()),
                Outcome::Rejected(Rejection::Refused { error, .. }) => return Err(error.into()),
            }
        }
    }

    /// Returns the expectations of a consumer's command. If the caller may not see the messages of
    /// all users, the topic must have none when the command is applied.
    fn consumer_expectations(&self, call: &Call, topic: &Topic) -> Result<Vec<Expectation>> {
        let view = self.consensus.local_view();
        let mut expectations = vec![Expectation::exists(keys::catalog::topic(topic.id))];
        if let Visible::Own(_) = self.accounts.visible(&view, call.caller()?, topic)?? {
            let unowned = [Expectation::prefix_empty(keys::meta::last_owned_prefix(
                topic.id,
            ))];
            if !self.consensus.stored(all_hold(&*view.state, &unowned))? {
                return Err(no_groups());
            }
            expectations.extend(unowned);
        }
        Ok(expectations)
    }

    /// Returns the first response if this request was applied before.
    fn replay<T>(&self, call: &Call, view: &View) -> Result<Option<Reply<T>>> {
        let Some(key) = &call.idempotency_key else {
            return Ok(None);
        };
        let now = self.consensus.raft().now();
        let caller = call.caller()?;
        let found = idempotency::lookup(&*view.state, &caller.user, key, ORDINAL, now);
        let Some(record) = self.consensus.stored(found)? else {
            return Ok(None);
        };
        self.accounts.check_own(&*view.state, caller, &record)?;
        match record.answer_to(&request_hash(call)) {
            Outcome::Replayed(first) => Ok(Some(Reply::ok(first.answer, first.index))),
            Outcome::Applied(_) | Outcome::Rejected(_) => Err(key_reused()),
        }
    }
}

/// The ordinal of the command in its request. Each of these requests has only one command.
const ORDINAL: u32 = 0;

/// Returns the idempotency record of the call. Its response is always small enough to be stored.
fn idempotency_of(call: &Call, answer: &Bytes) -> Option<Idempotency> {
    Some(Idempotency {
        key: call.idempotency_key.clone()?,
        ordinal: ORDINAL,
        request_hash: request_hash(call),
        answer: answer.clone(),
    })
}

/// Returns a hash that distinguishes requests with the same idempotency key, including an ack from
/// a nack.
fn request_hash(call: &Call) -> Bytes {
    let mut hasher = Sha256::new();
    hasher.update(call.operation.name);
    hasher.update([0]);
    hasher.update(&call.body);
    Bytes::copy_from_slice(&hasher.finalize())
}

fn ack_command(request: &AckRequest, topic: &Topic) -> Result<CommandKind> {
    let partition = request.partition_id.unwrap_or(0);
    check_partition(topic, partition)?;
    Ok(CommandKind::Ack(command::Ack {
        topic_id: topic.id,
        group: request.group_id.clone(),
        partition,
        upto_offset: request.upto_offset,
        lease_id: request.lease_id.clone().unwrap_or_default(),
        offsets: request.offsets.clone().unwrap_or_default(),
        consumer_id: request.consumer_id.clone().unwrap_or_default(),
        strict: false,
        result: None,
    }))
}

fn check_ack(request: &AckRequest) -> Result<()> {
    check_name("group_id", &request.group_id)?;
    check_offsets(request.offsets.as_deref())?;
    if request.upto_offset.is_some() == request.lease_id.is_some() {
        let message = "an ack requires either upto_offset or lease_id";
        return Err(bad_input(message));
    }
    if request.offsets.is_some() && request.lease_id.is_none() {
        return Err(bad_input("offsets require a lease_id"));
    }
    Ok(())
}

fn check_offsets(offsets: Option<&[u64]>) -> Result<()> {
    match offsets {
        Some([]) => Err(bad_input(
            "offsets is empty; leave it out to select the whole lease",
        )),
        Some(offsets) if offsets.len() > ACK_OFFSETS_MAX => Err(bad_input(format!(
            "too many offsets: the limit is {ACK_OFFSETS_MAX}"
        ))),
        Some(_) | None => Ok(()),
    }
}
