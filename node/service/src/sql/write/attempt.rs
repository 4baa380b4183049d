//! One attempt to commit a unit, step by step.

use std::pin::pin;

use bytes::Bytes;
use futures::FutureExt;
use types::Result;
use types::ids::{LogIndex, Term};
use types::outcome::{Applied, Outcome, Rejection};

use super::contention::Turn;
use super::{Committer, Planned, Step, Stop, Unit, Unplanned, appended};
use crate::requests::call::{CallFailure, key_reused};
use crate::sql::context::StatementResult;
use crate::sql::steps;
use crate::state::consensus::View;

impl Committer<'_, '_> {
    /// Plans a unit on the current state, and proposes the plan if it changes something. Releases
    /// `turn` before it waits for a background job or for locked rows.
    pub(super) async fn attempt(
        &mut self,
        unit: &Unit<'_>,
        turn: &mut Option<Turn<'_>>,
    ) -> Step<Vec<StatementResult>> {
        let (service, call) = (self.cx.service, self.cx.call);
        let predicted = match turn {
            Some(turn) => turn.predict_or_wait(call.deadline.at()).await,
            None => None,
        };
        let view = service.consensus.planning_view_for(call).await;
        let (view, term) = view.map_err(|failure| unit.failed(failure))?;
        self.stop_if_replayed(unit, &view)?;
        let parts = self.find_parts(unit, &view);
        parts.map_err(|error| unit.failed(error))?;

        let mut planned = self.plan_on(unit, &view, predicted).await?;
        self.stop_for_need(unit, &mut planned, turn).await?;
        self.stop_for_job_or_rows(unit, (&view, &mut planned), turn)
            .await?;
        if self.is_for_memory(unit, &view, &planned) {
            return Box::pin(self.relay_on_leader(unit, (&view, term), planned)).await;
        }
        let has_commands = planned.as_ref().is_ok_and(Planned::has_commands);
        if !has_commands {
            self.stop_unless_fresh(unit, &view).await?;
        }
        let mut planned = self.audited(planned, term).await?;

        let in_flight = self.stop_for_writers(planned.written(), term, turn).await?;
        if !has_commands && !self.is_remembered(unit) {
            return Err(unchanged(planned, &view));
        }
        self.stop_for_conflicts(unit, &planned, turn.is_some())?;
        let pending = self.stop_for_lockers(unit, &planned, term).await?;

        let defined = sql::defined_tables(planned.spill.as_deref(), &planned.commands);
        let proposed = self.propose(&mut planned, (term, unit.last()), turn).await;
        if let Some(pending) = pending {
            pending.end(&proposed);
        }
        // A cancel that reaches nothing proposes only its idempotency key. No quota refuses it.
        let is_over_quota = proposed.as_ref().is_err_and(CallFailure::is_over_quota);
        if !has_commands && unit.is_cancel() && is_over_quota {
            return Err(unchanged(planned, &view));
        }
        let outcome = proposed.map_err(|failure| unit.failed(failure))?;
        drop(in_flight);

        let results = self.conclude(unit, planned, outcome, turn).await?;
        // The unit is committed, so a cancel only ends the wait.
        tokio::select! {
            biased;
            () = service.jobs.wait_for_fills(&defined, &call.deadline) => {}
            _ = self.cx.running.cancelled_by_user() => {}
        }
        Ok(results)
    }

    /// Stops with the stored results if an earlier request has committed the unit.
    fn stop_if_replayed(&mut self, unit: &Unit<'_>, view: &View) -> Step {
        let replay = self.replay(view, unit);
        match replay.map_err(|error| unit.failed(error))? {
            Some(results) => Err(Stop::Done(results)),
            None => Ok(()),
        }
    }

    /// Plans the unit, on the `predicted` key and value if there are any. The error of a statement
    /// does not end the attempt yet, because the state may be outdated.
    async fn plan_on(
        &self,
        unit: &Unit<'_>,
        view: &View,
        predicted: Option<(Bytes, Bytes)>,
    ) -> Step<Result<Planned, Unplanned>> {
        let Some(row) = predicted else {
            return Ok(tokio::select! {
                biased;
                planned = self.plan(view, unit) => planned,
                // The attempt goes on, because an earlier one may have started a job.
                error = self.cx.running.interrupted() => {
                    let (at, audits) = (unit.first, Vec::new());
                    Err(Unplanned { at, error, audits })
                }
            });
        };
        let planned = Box::pin(self.plan_predicted(view, row, unit)).await;
        planned.map(Ok).ok_or(Stop::Outdated)
    }

    /// Provides what a large statement needs before it is planned again.
    async fn stop_for_need(
        &mut self,
        unit: &Unit<'_>,
        planned: &mut Result<Planned, Unplanned>,
        turn: &mut Option<Turn<'_>>,
    ) -> Step {
        let Some(need) = planned.as_mut().ok().and_then(|p| p.need.take()) else {
            return Ok(());
        };
        *turn = None;
        let provided = Box::pin(self.provide(need)).await;
        provided.map_err(|error| unit.failed(error))?;
        Err(Stop::Outdated)
    }

    /// Waits for a job that this request, or a similar one, has started, or else for locked rows.
    /// The plan is outdated after either wait.
    async fn stop_for_job_or_rows(
        &mut self,
        unit: &Unit<'_>,
        (view, planned): (&View, &mut Result<Planned, Unplanned>),
        turn: &mut Option<Turn<'_>>,
    ) -> Step {
        let mut waited = self
            .wait_for_job(unit, (view, &mut *planned), unit.last(), turn)
            .await;
        if let Ok(false) = waited {
            waited = self.wait_for_rows(planned, turn).await;
        }
        match waited.map_err(|error| unit.failed(error))? {
            true => Err(Stop::Outdated),
            false => Ok(()),
        }
    }

    /// Stops if a key that the plan relies on has changed, or if other writers take turns for a key
    /// that it changes.
    fn stop_for_conflicts(&mut self, unit: &Unit<'_>, planned: &Planned, has_turn: bool) -> Step {
        let outdated = self.outdated_by(planned);
        if let Some(key) = outdated.map_err(|error| unit.failed(error))? {
            return Err(Stop::Conflict { key });
        }
        let contention = &self.cx.service.contention;
        let locked = planned.locked.iter().map(|row| &row.key[..]);
        let keys = planned.changed_keys().map(|key| &key[..]).chain(locked);
        if !has_turn && let Some(key) = contention.first_contended(keys) {
            return Err(Stop::Contended { key });
        }
        Ok(())
    }

    /// Returns the results of a unit whose envelope has had this outcome at this log index.
    async fn conclude(
        &mut self,
        unit: &Unit<'_>,
        mut planned: Planned,
        (index, outcome): (LogIndex, Outcome),
        turn: &mut Option<Turn<'_>>,
    ) -> Step<Vec<StatementResult>> {
        if self.continues_cancel(unit, &planned, &outcome) {
            return Err(Stop::Outdated);
        }
        let results = match outcome {
            Outcome::Applied(applied) => {
                // Release the turn: writers that wait for the same contended key need not wait for
                // a job.
                (*turn, self.write_locks) = (None, None);
                if let (true, Some(job)) = (planned.continues, planned.job) {
                    let prepared = Box::pin(self.finish_job(unit, job, Vec::new())).await;
                    prepared.map_err(|error| unit.failed(error))?;
                    // The preparation is committed, so a cancel can only end the next job.
                    return Err(Stop::Outdated);
                }
                let filled =
                    steps::fill_in(self.cx, unit.first, &applied.results, &mut planned.results);
                filled.map_err(|error| unit.failed(error.maybe_applied()))?;
                self.applied(unit, planned, &applied).await
            }
            Outcome::Replayed(replayed) => self.replayed(&replayed, unit),
            Outcome::Rejected(Rejection::Refused { command, error }) => {
                let at = unit.first + planned.statement_of(command);
                return Err(Stop::Failed(at.min(unit.last()), error.into()));
            }
            Outcome::Rejected(Rejection::KeyReused) => Err(key_reused()),
            Outcome::Rejected(Rejection::Stale { key }) => {
                // This node has applied the rejection, so the next snapshot includes the
                // conflicting write.
                debug_assert!(self.cx.service.consensus.raft().applied() >= index);
                self.cx.running.abandon_commit();
                return Err(Stop::Conflict { key });
            }
        };
        results.map_err(|error| unit.failed(error))
    }

    /// Proposes the envelope of a unit, with the claim for the worker's next messages. Passes
    /// the turn if the next writer can plan on this one's value.
    async fn propose(
        &mut self,
        planned: &mut Planned,
        (term, last): (Term, usize),
        turn: &mut Option<Turn<'_>>,
    ) -> Result<(LogIndex, Outcome), CallFailure> {
        let value = turn
            .as_ref()
            .and_then(|turn| turn.value_in(planned.changes()));
        let value = value.filter(|_| planned.is_plain_write());
        let envelope = self.envelope(planned, term, last)?;
        let running = self.cx.running;
        let confirm = || running.check().map(|()| running.begin_commit());
        let (topics, spill) = (&self.cx.service.topics, planned.spill.take());
        let next = self.next;
        let mut proposed =
            pin!(topics.propose_with_next(spill, envelope, next, self.cx.call, confirm));
        // The first poll queues the envelope, which must come before that of the next writer.
        let ended = value
            .as_ref()
            .and_then(|_| proposed.as_mut().now_or_never());
        let passed = value.and_then(|value| Some(turn.take()?.pass(value)));
        let (index, outcome, claimed) = match ended {
            Some(ended) => ended?,
            None => proposed.await?,
        };
        if let (Some(passed), Outcome::Applied(_)) = (passed, &outcome) {
            passed.applied();
        }
        self.claimed = claimed;
        Ok((index, outcome))
    }

    /// Returns the results of a unit that was applied. If it has started a background job, this
    /// waits for the job first.
    async fn applied(
        &self,
        unit: &Unit<'_>,
        planned: Planned,
        applied: &Applied,
    ) -> Result<Vec<StatementResult>> {
        let mut results = planned.results;
        let (index, results) = match planned.job {
            Some(job) if !self.leaves_to(job, &mut results).await? => {
                Box::pin(self.finish_job(unit, job, results)).await?
            }
            _ => (applied.index, results),
        };
        self.with_receipt(results, index, appended(&applied.results))
    }
}

/// Ends an attempt with the results of a plan that changes nothing.
fn unchanged(planned: Planned, view: &View) -> Stop {
    let result = |set| StatementResult::new(set, view.index);
    Stop::Done(planned.results.into_iter().map(result).collect())
}
