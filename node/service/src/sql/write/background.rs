//! Statements that start background jobs, and statements that must wait for one.

use sql::Statement;
use types::Result;
use types::ids::{JobId, LogIndex};
use wire::results::ResultSet;

use super::contention::Turn;
use super::{Committer, Planned, Unit, Unplanned};
use crate::jobs;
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
        let once = match other.is_some() || unit.statements.iter().any(starts_job) {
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
        let ended = jobs
            .wait_for_end(job, own.is_some(), &self.cx.call.deadline)
            .await;
        let ended = ended.map_err(|mut error| {
            error.maybe_applied = own.is_some();
            error
        })?;
        match ended.filter(|_| own.is_some()) {
            Some(found) => jobs::partial_failure(&found.record).map_or(Ok(true), Err),
            None => Ok(true),
        }
    }

    /// Waits if a job fills an index of texts or vectors. Returns true and adds a notice if it
    /// outlasts the request, which then succeeds, because searches work without the index.
    pub(super) async fn leaves_to(&self, job: JobId, results: &mut [ResultSet]) -> Result<bool> {
        let jobs = &self.cx.service.jobs;
        let is_left = Box::pin(jobs.fills_for_long(job, &self.cx.call.deadline)).await?;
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
        job: JobId,
        results: Vec<ResultSet>,
    ) -> Result<(LogIndex, Vec<ResultSet>)> {
        let jobs = &self.cx.service.jobs;
        jobs.wake();
        let done = jobs.wait_for_success(job, &self.cx.call.deadline).await?;
        let own = jobs::result(&done.record)?;
        Ok((done.version.index, own.map_or(results, |own| vec![own])))
    }
}
