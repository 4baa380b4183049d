//! Runs the jobs of EXECUTE AS EVERY USER. Each step is a write of the job's user for the next
//! owners, so it waits for locks, takes turns and has limits like any other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::{Found, OwnersStep};
use types::job::{Job, JobWork};
use types::limits::DEADLINE_MAX_MS;
use types::{Error, ErrorCode};

use super::cancels::is_cancel;
use super::{JobService, PAUSE_DIVISOR, PROPOSE_TIMEOUT};
use crate::limits::{JOB_STEP_OWNERS_MAX, JOB_TURN_MS};
use crate::requests::call::CallFailure;
use crate::requests::deadline::Deadline;
use crate::upkeep::driver::Task;

impl JobService {
    /// Runs the steps of these jobs with `write`, for as long as the node runs. Does nothing on a
    /// follower.
    pub(crate) async fn run_every_user<F>(
        &self,
        write: impl Fn(Arc<Job>, OwnersStep) -> F,
        task: Task,
    ) where
        F: Future<Output = Result<(), CallFailure>>,
    {
        let work = || self.work_for_owners(&write);
        self.while_leading(&self.started_every_user, work, task)
            .await;
    }

    /// Lets the jobs take turns until none has a further owner, or the steps of all fail.
    async fn work_for_owners<F>(
        &self,
        write: &impl Fn(Arc<Job>, OwnersStep) -> F,
    ) -> Result<(), CallFailure>
    where
        F: Future<Output = Result<(), CallFailure>>,
    {
        let mut sizes = BTreeMap::new();
        loop {
            let (mut result, mut has_work) = (Ok(()), false);
            let running = self.running(&self.consensus.local_view())?.into_iter();
            for job in running.filter(|job| matches!(job.work, JobWork::EveryUser(_))) {
                let step = OwnersStep {
                    job: job.id,
                    owners: sizes.remove(&job.id).unwrap_or(1),
                };
                match self.step_for_owners(step, write).await {
                    Ok(Some(owners)) => {
                        sizes.insert(job.id, owners);
                        has_work = true;
                    }
                    // The other loop ends the job, and stores the result of its request.
                    Ok(None) => self.started.notify_one(),
                    Err(failure) => result = Err(failure),
                }
            }
            if !has_work {
                return result;
            }
        }
    }

    /// Runs a step, and returns the number of owners for the next one. Returns `None` if no owner
    /// is left.
    async fn step_for_owners<F>(
        &self,
        step: OwnersStep,
        write: &impl Fn(Arc<Job>, OwnersStep) -> F,
    ) -> Result<Option<usize>, CallFailure>
    where
        F: Future<Output = Result<(), CallFailure>>,
    {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, _) = self.consensus.planning_view(deadline).await?;
        let found = self.catalog.job(&*view.state, step.job);
        let Some(found) = self.consensus.stored(found)? else {
            return Ok(None);
        };
        let job = Arc::clone(&found.record);
        let next = self.planned(move |planner| planner.next_owner_of(&*view.state, &job));
        let Some(owner) = next.await? else {
            return Ok(None);
        };
        let began = Instant::now();
        let step_deadline = Deadline::from(began + Duration::from_millis(DEADLINE_MAX_MS));
        let written = tokio::select! {
            biased;
            written = write(Arc::clone(&found.record), step) => written,
            // The step of a cancelled job cannot commit, and must not keep its locks.
            Ok(_) = self.wait_for_end(step.job, false, &step_deadline) => return Ok(None),
        };
        let owners = match written {
            Ok(()) if began.elapsed() > Duration::from_millis(JOB_TURN_MS) => step.owners / 2,
            Ok(()) => step.owners * 2,
            // Only a step with one owner shows whose statement fails.
            Err(CallFailure::Error(error)) if step.owners > 1 && !is_cancel(&error) => 1,
            Err(CallFailure::Error(error)) if is_final(&error) => {
                self.skip_owner(&found, &owner, error).await?;
                1
            }
            Err(failure) => return Err(failure),
        };
        let pause = began.elapsed().min(Duration::from_millis(JOB_TURN_MS)) / PAUSE_DIVISOR;
        tokio::time::sleep(pause).await;
        Ok(Some(owners.clamp(1, JOB_STEP_OWNERS_MAX)))
    }

    async fn skip_owner(
        &self,
        found: &Found<Job>,
        owner: &str,
        error: Error,
    ) -> Result<(), CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (_, term) = self.consensus.planning_view(deadline).await?;
        let now = self.consensus.raft().now().wall_time;
        let envelope = sql::skip_owner(found, owner, error, now)?.into_envelope(term);
        self.consensus.propose(envelope, deadline).await.map(drop)
    }
}

/// Returns true if another attempt would fail too. A step has had the longest deadline.
fn is_final(error: &Error) -> bool {
    !error.retryable() || error.code == ErrorCode::DeadlineExceeded
}
