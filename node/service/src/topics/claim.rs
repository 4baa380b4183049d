//! The leader's part of a consume with a group. A claim is proposed only when it is likely to get
//! messages. Until then, its consumer waits (`waiting.rs`).

use std::sync::Arc;
use std::time::{Duration, Instant};

use topics::groups::Demand;
use types::command::{self, CommandKind, Envelope, Expectation, Position, StartAt};
use types::ids::Term;
use types::schema::Topic;
use types::{Error, limits};

use super::grants::{Claimed, granted};
use super::wire::{ClaimReply, ClaimRequest, Start};
use super::{TopicService, abandoned, check_partition, max_bytes};
use crate::requests::call::{CallFailure, Caller};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::state::consensus::View;

/// Leases messages to a consumer of a group. [`super::Consume`] calls it at the leader.
pub struct Claim;

impl Handler for Claim {
    const OPERATION: &'static Operation = &Operation {
        number: 3,
        name: "claim",
        summary: "Lease messages to a consumer",
        routes: &[],
        access: Access::Consumer,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = TopicService;
    type Request = Json<ClaimRequest>;
    type Reply = ClaimReply;

    fn topics(Json(request): &Json<ClaimRequest>) -> Result<Vec<&str>, Error> {
        Ok(vec![request.topic.as_str()])
    }

    async fn run(
        topics: &TopicService,
        Json(request): Json<ClaimRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<ClaimReply> {
        let call = context.call;
        topics.abandon(&request, call).await?;
        let wait_until = call.wait_until.unwrap_or_else(Instant::now);
        let claimed = topics
            .claim_at_leader(&request, call.caller()?, wait_until, call.deadline.at())
            .await?;
        Ok(claimed.into_reply()?)
    }
}

impl Start {
    pub(super) fn position(self) -> Position {
        match self {
            Start::Latest => Position::Latest(true),
            Start::Earliest => Position::Earliest(true),
            Start::Offset(offset) => Position::Offset(offset),
            Start::Timestamp(micros) => Position::Timestamp(micros),
        }
    }
}

/// A consumer's request for messages.
pub(super) struct Claiming<'a> {
    pub request: &'a ClaimRequest,
    pub user: &'a str,
    /// The time of its arrival.
    pub since: Instant,
    pub wait_until: Instant,
    pub deadline: Instant,
}

/// The predicted result of a claim.
pub(super) enum Outlook {
    /// The claim has to set a position of its group.
    NoPosition,
    /// There are messages to claim.
    Ready,
    /// There is nothing to claim. Unless the topic changes, this stays so until that time.
    Nothing { until: Option<Instant> },
}

impl TopicService {
    /// Waits for messages and claims them. Returns an empty result when the wait is over, and only
    /// if there really were no messages.
    pub async fn claim_at_leader(
        &self,
        request: &ClaimRequest,
        caller: &Caller,
        wait_until: Instant,
        deadline: Instant,
    ) -> Result<Claimed, CallFailure> {
        let claiming = Claiming {
            request,
            user: &caller.user,
            since: Instant::now(),
            wait_until: deadline.min(wait_until),
            deadline,
        };
        let topic = self.leaders_topic(request, deadline).await?;
        self.note_use(topic.id, &request.group)?;
        let mut confirmed = false;
        loop {
            let (view, term) = self.consensus.planning_view(deadline).await?;
            let topic = self.topic_in(&view, &request.topic)?;
            let (claim, outlook) = self.plan_claim(&view, &topic, (request, &caller.user))?;
            let is_empty = matches!(outlook, Outlook::Nothing { .. });
            if is_empty && confirmed {
                return Ok(self.nothing(&view, &claim)?);
            }
            // A snapshot would keep old data alive during the wait.
            drop(view);
            let envelope = claim_envelope(&claim, term, &caller.user);
            let won = if !is_empty {
                granted(self.propose_claim(&claim, envelope, deadline).await?)?
            } else if Instant::now() < claiming.wait_until {
                self.wait_to_claim(&claiming, (&claim, envelope)).await?
            } else {
                self.consensus.linearizable_view(deadline).await?;
                confirmed = true;
                None
            };
            if let Some(won) = won {
                return Ok(self.claimed(caller, (&topic, request), won)?);
            }
        }
    }

    /// Returns the topic in the leader's state, so that NOT_FOUND is certain.
    async fn leaders_topic(
        &self,
        request: &ClaimRequest,
        deadline: Instant,
    ) -> Result<Arc<Topic>, CallFailure> {
        self.consensus.planning_view(deadline).await?;
        let topic = self.topic(&request.topic, deadline).await?;
        if let Some(partition) = request.partition {
            check_partition(&topic, partition)?;
        }
        Ok(topic)
    }

    /// Returns the result of a claim that has found no messages.
    fn nothing(&self, view: &View, claim: &command::Claim) -> Result<Claimed, Error> {
        let partition = claim.partition.unwrap_or(0);
        let tail = topics::fetch::tail(&*view.state, claim.topic_id, partition);
        let reply = ClaimReply {
            index: view.index,
            grant: None,
            next_offset: self.consensus.stored(tail)?.next,
        };
        Ok(Claimed { reply, held: None })
    }

    /// Returns the command for a request, and predicts its result.
    pub(super) fn plan_claim(
        &self,
        view: &View,
        topic: &Topic,
        (request, user): (&ClaimRequest, &str),
    ) -> Result<(command::Claim, Outlook), Error> {
        let (state, now) = (&*view.state, self.consensus.raft().now());
        let (group, partition) = (&request.group, request.partition);
        let options = topics::groups::options(state, topic.id, group);
        let options = self.consensus.stored(options)?.unwrap_or_default();
        let claim = command::Claim {
            topic_id: topic.id,
            group: group.clone(),
            partition,
            partitions: topic.partitions,
            start: Some(StartAt::from(request.start.position())),
            consumer_id: request.consumer_id.clone(),
            limit: request.limit,
            lease_ms: match request.has_default_lease {
                true => options.lease_ms(),
                false => request.lease_ms,
            },
            // For the command, 0 means no limit.
            max_bytes: max_bytes(request.max_bytes).max(1) as u64,
            hash: (request.id.as_ref()).map_or(0, |id| abandoned::hash(user, id)),
        };
        let nothing_for = |ms: u64| Outlook::Nothing {
            until: Some(
                Instant::now() + Duration::from_millis(ms.clamp(1, limits::DEADLINE_MAX_MS)),
            ),
        };
        let demand = topics::groups::demand(
            state,
            topic.id,
            topic.partitions,
            group,
            partition,
            now.lease_time,
        );
        let outlook = match (
            self.consensus.stored(demand)?,
            options.pause_end(now.wall_time),
        ) {
            (Demand::NoPosition, _) => Outlook::NoPosition,
            (_, Some(end)) => nothing_for(end.abs_diff(now.wall_time) / 1_000),
            (Demand::Ready, None) => Outlook::Ready,
            (Demand::NotBefore(at), None) => nothing_for(at.saturating_sub(now.lease_time)),
            (Demand::Nothing, None) => Outlook::Nothing { until: None },
        };
        Ok((claim, outlook))
    }
}

pub(crate) fn claim_envelope(claim: &command::Claim, term: Term, actor: &str) -> Envelope {
    let topic = storage::keys::catalog::topic(claim.topic_id);
    Envelope {
        term,
        actor: actor.to_owned(),
        expectations: vec![Expectation::exists(topic)],
        commands: vec![CommandKind::Claim(claim.clone()).into()],
        ..Envelope::default()
    }
}
