//! Statements that start background jobs, and statements that must wait for one.

use std::pin::pin;

use api::results::EncodedResult;
use sql::Statement;
use sql::statement::TableChange;
use types::ids::{JobId, LogIndex};
use types::job::JobState;
use types::{Error, Result};

use super::contention::Turn;
use super::{Committer, Planned, Unit, Unplanned};
use crate::jobs::{self, cancels};
use crate::state::consensus::View;

impl Committer<'_, '_> {
    /// Waits for the background job that must end before `unit` can be planned. Returns false if
    /// there is none. `view` is the state that the unit was planned on.
    pub(super) async fn wait_for_job(
        &mut self,
        unit: &Unit<'_>,
        (view, planned): (&View, &mut Result<Planned, Unplanned>),
        last: usize,
        turn: &mut Option<Turn<'_>>,
    ) -> Result<bool> {
        let jobs = &self.cx.service.jobs;
        let starts_job = |statement: &Statement| {
            matches!(
                statement,
                Statement::CreateIndex(_)
                    | Statement::AlterTable(_)
                    | Statement::AddSource(_)
                    | Statement::Do(_)
                    | Statement::EveryUser(_)
            )
        };
        let other = planned.as_ref().ok().and_then(|planned| planned.waits_for);
        // An earlier attempt of this request may have started a job. The new plan is then wrong: it
        // finds that the index exists, or creates another one under another name.
        let is_cancelled = self.cx.running.check().is_err();
        let once = match other.is_some() || is_cancelled || unit.statements.iter().any(starts_job) {
            true => self.idempotency(&[], last),
            false => None,
        };
        let own = match once {
            Some(once) => jobs.of_request(view, &self.cx.caller()?.user, &once)?,
            None => None,
        };
        let Some(job) = own.or(other) else {
            return Ok(false);
        };
        // Release the turn and the locks: other writers need not wait for the job.
        (*turn, self.write_locks) = (None, None);
        self.escalation.tables.clear();
        // CREATE INDEX IF NOT EXISTS has found its index, or else waits for a rewrite.
        if let (None, [Statement::CreateIndex(_)], Ok(planned)) = (own, unit.statements, planned)
            && Box::pin(self.leaves_to(job, &mut planned.results)).await?
        {
            return Ok(false);
        }
        if own.is_some() {
            return Box::pin(self.rejoin_job(unit, job)).await.map(|()| true);
        }
        let ended = jobs.wait_for_end(job, false, &self.cx.call.deadline).await;
        ended.map(|_| true).map_err(|error| Error {
            maybe_applied: false,
            ..error
        })
    }

    /// Waits for the job that an earlier attempt of this request has started. Without an error, the
    /// unit must be planned again, and then finds its stored results if the job has succeeded.
    async fn rejoin_job(&self, unit: &Unit<'_>, job: JobId) -> Result<()> {
        let (jobs, running) = (&self.cx.service.jobs, self.cx.running);
        running.begin_commit();
        let ended = jobs.wait_for_end(job, true, &self.cx.call.deadline);
        let ended = self.cancellable(job, ended).await;
        match ended.map_err(Error::maybe_applied)? {
            Some(found) if found.record.state == JobState::Done => return Ok(()),
            Some(found) => {
                let cancel = found.record.state.error().filter(cancels::is_cancel);
                if let Some(error) = cancel.or_else(|| jobs::partial_failure(&found.record)) {
                    return Err(with_lasting_change(unit, error));
                }
            }
            None => {}
        }
        running.abandon_commit();
        Ok(())
    }

    /// Returns the result of a `wait` for the unit's own job. A user's cancel ends the job, and
    /// thereby the wait.
    async fn cancellable<T>(&self, job: JobId, wait: impl Future<Output = T>) -> T {
        let mut wait = pin!(wait);
        let cancel = async {
            let calls = self.cx.running.cancelled_by_user().await;
            Box::pin(cancels::request(job, calls)).await;
        };
        tokio::select! {
            biased;
            ended = &mut wait => return ended,
            () = cancel => {}
        }
        wait.await
    }

    /// Waits if a job fills an index of texts or vectors. Returns true and adds a notice if it
    /// outlasts the request, which then succeeds, because searches work without the index.
    pub(super) async fn leaves_to(
        &self,
        job: JobId,
        results: &mut [EncodedResult],
    ) -> Result<bool> {
        let jobs = &self.cx.service.jobs;
        let is_left = tokio::select! {
            biased;
            _ = self.cx.running.cancelled_by_user() => false,
            is_left = Box::pin(jobs.fills_for_long(job, &self.cx.call.deadline)) => is_left?,
        };
        if let Some(result) = results.last_mut().filter(|_| is_left) {
            let notice =
                format!("job {job} is still filling the index; system.jobs shows the result");
            result.notices.push(notice);
        }
        Ok(is_left)
    }

    /// Waits for a job that was just started. Returns the log index at which it ended, and the
    /// results.
    pub(super) async fn finish_job(
        &self,
        unit: &Unit<'_>,
        job: JobId,
        results: Vec<EncodedResult>,
    ) -> Result<(LogIndex, Vec<EncodedResult>)> {
        let jobs = &self.cx.service.jobs;
        jobs.wake();
        let done = jobs.wait_for_success(job, &self.cx.call.deadline);
        let done = self.cancellable(job, done).await;
        let done = done.map_err(|error| with_lasting_change(unit, error))?;
        let own = jobs::result(&done.record)?;
        let Some(mut own) = own else {
            return Ok((done.version.index, results));
        };
        let planned = results.into_iter().flat_map(|of| of.copied);
        own.copied.splice(..0, planned);
        Ok((done.version.index, vec![own]))
    }
}

/// Adds to the error of a cancelled job what the unit has committed when it started the job.
fn with_lasting_change(unit: &Unit<'_>, mut error: Error) -> Error {
    let lasting = unit.statements.iter().find_map(lasting_change);
    if let Some(change) = lasting.filter(|_| cancels::is_cancel(&error)) {
        error.message = format!("{}; {change}", error.message);
        error.maybe_applied = true;
    }
    error
}

/// Returns the change of a statement that stays if its job is cancelled. Other clients may already
/// rely on it.
fn lasting_change(statement: &Statement) -> Option<&'static str> {
    match statement {
        Statement::AlterTable(alter) => match &alter.changes[..] {
            [TableChange::Add { constraints, .. }] if !constraints.is_empty() => {
                Some("the new column stays, without its UNIQUE constraint")
            }
            [TableChange::RowSecurity(true)] => Some("row-level security stays enabled"),
            _ => None,
        },
        Statement::Do(block) => block
            .has(&|inner| lasting_change(inner).is_some())
            .then_some("a new column or row-level security stays, without its index"),
        _ => None,
    }
}
