//! Lets a consumer of a group wait at the leader.
//!
//! Its claim usually goes into the log entry that appends the next message. Messages also become
//! ready in other ways, as when a lease ends. So the first consumer of each queue watches the
//! state, and proposes the waiting claims then.

use std::pin::pin;
use std::time::Instant;

use tokio::sync::watch;
use types::Error;
use types::command::{Claim, Envelope};
use types::ids::{LogIndex, Term};
use types::limits::ENTRY_ENVELOPES_MAX;

use super::TopicService;
use super::claim::{Claiming, Outlook};
use super::grants::{Won, granted};
use crate::requests::call::CallFailure;
use crate::state::consensus::stopping;

impl TopicService {
    /// Waits until the claim in `envelope` was applied, or the wait is over. Returns none if the
    /// consumer has to look again.
    pub(super) async fn wait_to_claim(
        &self,
        claiming: &Claiming<'_>,
        (claim, envelope): (&Claim, Envelope),
    ) -> Result<Option<Won>, CallFailure> {
        let (term, consensus) = (envelope.term, self.consensus.clone());
        let user = envelope.actor.clone();
        let charge = consensus.charge(None, &envelope)?;
        let (waiting, proposed) = consensus
            .raft()
            .wait_to_claim(claim, envelope, claiming.since);
        let outcome = async move { consensus.outcome(proposed.await) };
        let mut won = pin!(self.hold_grant(claim, outcome, claiming.deadline));
        let queue = self
            .queues
            .of(claim.topic_id, &claim.group, claim.partition);
        let first_in_queue = async {
            let mut others = queue.lock().await;
            let ready = self.until_ready(claiming, (claim, term), &mut others);
            Ok::<_, CallFailure>(ready.await?.then_some(others))
        };
        let ready = tokio::time::timeout_at(claiming.wait_until.into(), first_in_queue);
        let mut turn = tokio::select! {
            biased;
            ready = ready => ready.unwrap_or(Ok(None)),
            won = &mut won => return granted(won?),
            error = self.accounts.until_locked_out(&user) => Err(error.into()),
        };
        if let Ok(Some(others)) = &mut turn {
            // The number of ready messages is unknown, so double the claims while some are left.
            if waiting.propose_now(**others) {
                **others = (**others * 2 + 1).min(ENTRY_ENVELOPES_MAX - 1);
            }
        } else if waiting.withdraw() {
            self.consensus.refund(charge);
            return turn.map(|_| None);
        }
        // Keep the turn until the state shows what these claims have taken.
        granted(won.await?)
    }

    /// Waits until a claim would get messages. Returns false if it is outdated, because its term
    /// has ended, or its topic or group has changed. Resets `others` if it has to wait.
    async fn until_ready(
        &self,
        claiming: &Claiming<'_>,
        (claim, term): (&Claim, Term),
        others: &mut usize,
    ) -> Result<bool, CallFailure> {
        let consensus = &self.consensus;
        let mut changes = consensus.topic_watch(claim.topic_id, Some(&claim.group));
        let mut leadership = consensus.leadership_watch();
        loop {
            changes.borrow_and_update();
            leadership.borrow_and_update();
            let (view, now) = consensus.planning_view(claiming.deadline).await?;
            let topic = self.topic_in(&view, &claiming.request.topic)?;
            let (current, outlook) =
                self.plan_claim(&view, &topic, (claiming.request, claiming.user))?;
            let again = match outlook {
                _ if (&current, now) != (claim, term) => return Ok(false),
                Outlook::NoPosition | Outlook::Ready => return Ok(true),
                Outlook::Nothing { until } => until.unwrap_or(claiming.wait_until),
            };
            *others = 0;
            drop(view);
            tokio::select! {
                changed = wait_for_change(&mut changes, again) => changed?,
                // The next leader serves the claim.
                changed = leadership.changed() => changed.map_err(|_| stopping())?,
            }
            if Instant::now() >= claiming.wait_until {
                return Ok(false);
            }
        }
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
