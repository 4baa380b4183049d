//! The leader's part of a consume with a group. Waiting clients form a queue per group and
//! requested partition. A claim is proposed only when it will get messages.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::sync::{oneshot, watch};
use topics::groups::Demand;
use types::command::{self, Command, CommandKind, Envelope, Expectation, Position, StartAt};
use types::ids::{LogIndex, TopicId};
use types::outcome::{CommandResult, Grant, Outcome, Rejection};
use types::schema::Topic;
use types::{Error, ErrorCode, limits};

use super::release::Held;
use super::wire::{ClaimReply, ClaimRequest, GrantWire, ReleaseRequest, Start};
use super::{TopicService, check_partition};
use crate::access::{Visible, no_groups};
use crate::call::{CallFailure, Caller, Reply};
use crate::consensus::{View, stopping, too_late};
use crate::handler::{CallContext, Handler, HandlerResult, Json};
use crate::operation::{Access, Operation, Retry, ServedBy};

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
        let wait_until = call.wait_until.unwrap_or_else(Instant::now);
        let claimed = topics
            .claim_at_leader(&request, call.caller()?, wait_until, call.deadline)
            .await?;
        let reply = Reply::json(&claimed.reply, claimed.reply.index)?;
        Ok(match claimed.held {
            None => reply,
            Some(Held { lease, undelivered }) => Reply {
                leases: vec![lease],
                undelivered: Some(undelivered),
                ..reply
            },
        })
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

/// The result of a claim.
pub struct Claimed {
    /// The response for the node that the client is connected to.
    pub reply: ClaimReply,
    /// The lease, if messages were granted.
    pub held: Option<Held>,
}

/// The result of one look for messages.
enum ClaimAttempt {
    Granted(Claimed),
    /// There was nothing to claim. Unless the topic changes, this stays so until `not_before`.
    Nothing {
        not_before: Option<Instant>,
        nothing: Nothing,
    },
}

/// A state in which there was nothing to claim.
struct Nothing {
    index: LogIndex,
    /// The topic that had the requested name.
    topic: TopicId,
    /// End of the partition.
    next_offset: u64,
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
        let wait_until = deadline.min(wait_until);
        let mut topic = self.leaders_topic(request, deadline).await?.id;
        self.note_use(topic, &request.group)?;
        let queue = self.queues.of(topic, &request.group, request.partition);
        let mut turn = None;
        let mut changes = self.consensus.topic_watch(topic, Some(&request.group));
        let mut leadership = self.consensus.leadership_watch();
        let mut confirmed = false;
        loop {
            changes.borrow_and_update();
            leadership.borrow_and_update();
            // Each consumer first looks for messages once. Only consumers that have to wait join
            // the queue.
            let (not_before, nothing) = match self.look(request, caller, deadline).await? {
                ClaimAttempt::Granted(claimed) => return Ok(claimed),
                ClaimAttempt::Nothing {
                    not_before,
                    nothing,
                } => (not_before, nothing),
            };
            if nothing.topic != topic {
                // The topic was dropped and created again. Look once more, because its changes are
                // watched only from here on.
                topic = nothing.topic;
                changes = self.consensus.topic_watch(topic, Some(&request.group));
            } else if Instant::now() < wait_until {
                confirmed = false;
                if turn.is_none() {
                    // Look again at once, because much may have changed while this consumer waited
                    // in the queue.
                    let mine = tokio::time::timeout_at(wait_until.into(), queue.lock());
                    turn = mine.await.ok();
                } else {
                    let again = not_before.unwrap_or(wait_until).min(wait_until);
                    tokio::select! {
                        changed = wait_for_change(&mut changes, again) => changed?,
                        // The next leader serves the claim.
                        changed = leadership.changed() => changed.map_err(|_| stopping())?,
                    }
                }
            } else if confirmed {
                let reply = ClaimReply {
                    index: nothing.index,
                    grant: None,
                    next_offset: nothing.next_offset,
                };
                return Ok(Claimed { reply, held: None });
            } else {
                self.consensus.linearizable_view(deadline).await?;
                confirmed = true;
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

    async fn look(
        &self,
        request: &ClaimRequest,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<ClaimAttempt, CallFailure> {
        loop {
            let (view, term) = self.consensus.planning_view(deadline).await?;
            let topic = self.topic_in(&view, &request.topic)?;
            let (demand, lease_ms) = self.demand(&view, &topic, request)?;
            let not_before = match demand {
                Demand::NoPosition | Demand::Ready => {
                    let envelope = claim_envelope((request, lease_ms), &topic, term, &caller.user);
                    let won = self.propose_claim(envelope, request, topic.id, deadline);
                    let Some(won) = won.await? else {
                        continue;
                    };
                    // After an error, the lease is dropped, which releases it.
                    self.check_granted(caller, (&topic, &request.group), &won.grant)?;
                    let lease_now = self.consensus.raft().now().lease_time;
                    let reply = ClaimReply {
                        index: won.index,
                        next_offset: won.grant.ranges.last().map_or(0, |range| range.end),
                        grant: Some(GrantWire::new(&won.grant, lease_now)),
                    };
                    let held = Some(won.held);
                    return Ok(ClaimAttempt::Granted(Claimed { reply, held }));
                }
                Demand::NotBefore(at) => {
                    let lease_now = self.consensus.raft().now().lease_time;
                    let wait = Duration::from_millis(at.saturating_sub(lease_now).max(1));
                    Some(Instant::now() + wait)
                }
                Demand::Nothing => None,
            };
            let partition = request.partition.unwrap_or(0);
            let tail =
                self.consensus
                    .stored(topics::fetch::tail(&*view.state, topic.id, partition))?;
            let nothing = Nothing {
                index: view.index,
                topic: topic.id,
                next_offset: tail.next,
            };
            return Ok(ClaimAttempt::Nothing {
                not_before,
                nothing,
            });
        }
    }

    /// Predicts the result of a claim. Also returns the length of its lease, in milliseconds.
    fn demand(
        &self,
        view: &View,
        topic: &Topic,
        request: &ClaimRequest,
    ) -> Result<(Demand, u64), Error> {
        let (state, now) = (&*view.state, self.consensus.raft().now());
        let options = topics::groups::options(state, topic.id, &request.group);
        let options = self.consensus.stored(options)?.unwrap_or_default();
        let lease_ms = match request.has_default_lease {
            true => options.lease_ms(),
            false => request.lease_ms,
        };
        if let Some(end) = options.pause_end(now.wall_time) {
            let left_ms = (end.abs_diff(now.wall_time) / 1_000).min(limits::DEADLINE_MAX_MS);
            return Ok((Demand::NotBefore(now.lease_time + left_ms), lease_ms));
        }
        let (group, partition) = (&request.group, request.partition);
        let demand = topics::groups::demand(
            state,
            topic.id,
            topic.partitions,
            group,
            partition,
            now.lease_time,
        );
        Ok((self.consensus.stored(demand)?, lease_ms))
    }

    /// Checks that the caller may see the messages of a grant. The rights may have changed during
    /// the wait, and the topic may have messages of sources that were dropped.
    fn check_granted(
        &self,
        caller: &Caller,
        (topic, group): (&Topic, &str),
        grant: &Grant,
    ) -> Result<(), Error> {
        let view = self.consensus.local_view();
        let visible = self.accounts.visible(&view, caller, topic)??;
        if matches!(visible, Visible::All) {
            return Ok(());
        }
        // No response has more than these messages.
        let granted = topics::fetch::fetch_granted(
            &*view.state,
            (topic.id, group),
            grant,
            limits::CONSUME_MAX_BYTES,
        );
        for fetched in self.consensus.stored(granted)?.0 {
            if !visible.includes(&self.consensus.stored(fetched.message())?) {
                return Err(no_groups());
            }
        }
        Ok(())
    }

    /// Proposes a claim in a separate task, which waits for the outcome longer than any client. If
    /// the client has stopped waiting, the task releases the lease.
    async fn propose_claim(
        &self,
        envelope: Envelope,
        request: &ClaimRequest,
        topic_id: TopicId,
        deadline: Instant,
    ) -> Result<Option<Won>, CallFailure> {
        let (sender, receiver) = oneshot::channel();
        let service = self.clone();
        let group = request.group.clone();
        tokio::spawn(async move {
            let outcome_deadline = Instant::now() + Duration::from_millis(limits::DEADLINE_MAX_MS);
            let claimed = granted(service.consensus.propose(envelope, outcome_deadline).await);
            let won = claimed.map(|granted| {
                granted.map(|(index, grant)| {
                    let held = service.held(ReleaseRequest {
                        topic_id,
                        group,
                        lease_id: grant.lease_id.clone(),
                        from_offset: 0,
                    });
                    Won { index, grant, held }
                })
            });
            // If the receiver is gone, the lease is dropped here, which releases it.
            drop(sender.send(won));
        });
        match tokio::time::timeout_at(deadline.into(), receiver).await {
            Ok(won) => won.map_err(|_| stopping())?,
            Err(_) => Err(CallFailure::Error(
                too_late("timed out while claiming messages").maybe_applied(),
            )),
        }
    }
}

/// A claim that got messages.
struct Won {
    index: LogIndex,
    grant: Grant,
    held: Held,
}

/// Returns the outcome of a proposed claim, or none if there was nothing to claim.
fn granted(
    proposed: Result<(LogIndex, Outcome), CallFailure>,
) -> Result<Option<(LogIndex, Grant)>, CallFailure> {
    match proposed? {
        (index, Outcome::Applied(applied)) => match applied.results.into_iter().next() {
            Some(CommandResult::Granted(grant)) => Ok(Some((index, grant))),
            Some(CommandResult::NothingToClaim) => Ok(None),
            other => Err(unexpected(&other)),
        },
        (_, Outcome::Rejected(Rejection::Refused { error, .. })) => Err(error.into()),
        // The topic was dropped. The next attempt reports that.
        (_, Outcome::Rejected(Rejection::Stale { .. })) => Ok(None),
        (_, outcome) => Err(unexpected(&outcome)),
    }
}

fn unexpected(what: &impl std::fmt::Debug) -> CallFailure {
    CallFailure::new(
        ErrorCode::InternalError,
        format!("unexpected outcome of a claim: {what:?}"),
    )
}

fn claim_envelope(
    (request, lease_ms): (&ClaimRequest, u64),
    topic: &Topic,
    term: u64,
    actor: &str,
) -> Envelope {
    let claim = command::Claim {
        topic_id: topic.id,
        group: request.group.clone(),
        partition: request.partition,
        partitions: topic.partitions,
        start: Some(StartAt::from(request.start.position())),
        consumer_id: request.consumer_id.clone(),
        limit: request.limit,
        lease_ms,
    };
    Envelope {
        staged: None,
        request_id: Bytes::new(),
        term,
        actor: actor.to_owned(),
        expectations: vec![Expectation::exists(storage::keys::catalog::topic(topic.id))],
        commands: vec![Command::from(CommandKind::Claim(claim))],
        idempotency: None,
    }
}

/// Waits until the topic has changed, or until `again`.
pub(super) async fn wait_for_change(
    changes: &mut watch::Receiver<LogIndex>,
    again: Instant,
) -> Result<(), Error> {
    match tokio::time::timeout_at(again.into(), changes.changed()).await {
        Ok(Ok(())) | Err(_) => Ok(()),
        Ok(Err(_)) => Err(stopping()),
    }
}
