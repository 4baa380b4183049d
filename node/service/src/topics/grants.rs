//! Takes the outcomes of claims, so that no lease stays with a consumer who does not get its
//! messages.

use std::time::Instant;

use futures::FutureExt;
use types::command::{Claim, Envelope};
use types::ids::LogIndex;
use types::outcome::{CommandResult, Grant, Outcome, Rejection};
use types::schema::Topic;
use types::{Error, ErrorCode};

use super::TopicService;
use super::release::Held;
use super::wire::{ClaimReply, ClaimRequest, GrantWire, ReleaseRequest};
use crate::auth::access::{Visible, no_groups};
use crate::requests::call::{CallFailure, Caller, Reply};
use crate::state::consensus::stopping;

/// The result of a claim.
pub struct Claimed {
    /// The response for the node that the client is connected to.
    pub reply: ClaimReply,
    /// The lease, if messages were granted.
    pub held: Option<Held>,
}

/// A claim that got messages.
pub(super) struct Won {
    index: LogIndex,
    grant: Grant,
    held: Held,
}

/// The log index and the outcome of an envelope, and what the claim at its end has got.
pub(super) type ClaimOutcome = (LogIndex, Outcome, Option<Won>);

impl Claimed {
    /// Returns the response for the node that the client is connected to.
    pub(super) fn into_reply(self) -> Result<Reply<ClaimReply>, Error> {
        let reply = Reply::json(&self.reply, self.reply.index)?;
        Ok(match self.held {
            None => reply,
            Some(Held { lease, undelivered }) => Reply {
                leases: vec![lease],
                undelivered: Some(undelivered),
                ..reply
            },
        })
    }
}

impl TopicService {
    /// Proposes an envelope that ends with `claim`.
    pub(super) async fn propose_claim(
        &self,
        claim: &Claim,
        envelope: Envelope,
        deadline: Instant,
    ) -> Result<ClaimOutcome, CallFailure> {
        let consensus = self.consensus.clone();
        let mut outcome =
            Box::pin(async move { consensus.propose_until_known(envelope, deadline).await });
        // Queue the envelope before the task starts, so that no later write overtakes it.
        if let Some(ended) = (&mut outcome).now_or_never() {
            return self
                .hold_grant(claim, std::future::ready(ended), deadline)
                .await;
        }
        self.hold_grant(claim, outcome, deadline).await
    }

    /// Waits for the outcome of a claim in a separate task, which outlives the client. If the
    /// client has stopped waiting, the task's result is dropped, which releases the lease.
    pub(super) fn hold_grant(
        &self,
        claim: &Claim,
        outcome: impl Future<Output = Result<(LogIndex, Outcome), CallFailure>> + Send + 'static,
        deadline: Instant,
    ) -> impl Future<Output = Result<ClaimOutcome, CallFailure>> {
        let (service, topic_id, group) = (self.clone(), claim.topic_id, claim.group.clone());
        let task = tokio::spawn(async move {
            let (index, outcome) = outcome.await?;
            let mut won = None;
            if let Outcome::Applied(applied) = &outcome
                && let Some(CommandResult::Granted(grant)) = applied.results.last()
            {
                let held = service.held(ReleaseRequest {
                    topic_id,
                    group,
                    lease_id: grant.lease_id.clone(),
                    from_offset: 0,
                });
                let grant = grant.clone();
                won = Some(Won { index, grant, held });
            }
            Ok::<_, CallFailure>((index, outcome, won))
        });
        async move {
            match tokio::time::timeout_at(deadline.into(), task).await {
                Ok(ended) => ended.map_err(|_| stopping().maybe_applied())?,
                Err(_) => Err(self.consensus.outcome_too_late().maybe_applied().into()),
            }
        }
    }

    /// Returns the result for the consumer. An error releases the lease.
    pub(super) fn claimed(
        &self,
        caller: &Caller,
        (topic, request): (&Topic, &ClaimRequest),
        won: Won,
    ) -> Result<Claimed, Error> {
        self.check_granted(caller, (topic, &won.held.lease.group), &won.grant)?;
        if let Some(id) = &request.id {
            let (lease, now) = (&won.held.lease, Instant::now());
            self.claims.grant(&caller.user, id, lease, now)?;
        }
        self.wake_ups.note_claim(topic.id, &won.held.lease.group);
        let lease_now = self.consensus.raft().now().lease_time;
        let reply = ClaimReply {
            index: won.index,
            next_offset: won.grant.ranges.last().map_or(0, |range| range.end),
            grant: Some(GrantWire::new(&won.grant, lease_now)),
        };
        let held = Some(won.held);
        Ok(Claimed { reply, held })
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
        let granted =
            topics::fetch::fetch_granted(&*view.state, (topic.id, group), grant, usize::MAX);
        let mut filter = self.accounts.filter(&view, &visible);
        for fetched in self.consensus.stored(granted)?.0 {
            if !self.consensus.stored(filter.includes(&fetched))? {
                return Err(no_groups());
            }
        }
        Ok(())
    }
}

/// Returns what an envelope with only a claim has got, or none if there was nothing to claim.
pub(super) fn granted((_, outcome, won): ClaimOutcome) -> Result<Option<Won>, CallFailure> {
    match outcome {
        // The envelope is stale if the topic was dropped. The next attempt reports that.
        Outcome::Applied(_) | Outcome::Rejected(Rejection::Stale { .. }) => Ok(won),
        Outcome::Rejected(Rejection::Refused { error, .. }) => Err(error.into()),
        other => Err(CallFailure::new(
            ErrorCode::InternalError,
            format!("unexpected outcome of a claim: {other:?}"),
        )),
    }
}
