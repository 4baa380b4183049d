//! Background jobs: the leader runs their steps, and requests wait until they end.
//!
//! The state holds everything about a job, so the next leader continues it. Each step is one log
//! entry. A job continues when its client disconnects, but ends when its statement is
//! cancelled (`cancels.rs`).
//!
//! The next step is prepared while the last one is being replicated, if the job allows it
//! ([`ReadAhead`]). While others write to the log, a pause follows each step. Otherwise there is no
//! pause, and the steps are larger.
//!
//! [`expiry`] removes the rows of tables with a TTL.

pub(crate) mod cancels;
mod cron;
mod every_user;
mod expiry;
mod fills;
mod schedules;
mod upkeep;
mod user_bytes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api::results::EncodedResult;
use parking_lot::Mutex;
use sql::{Catalog, Found, JobPlan, Planner, ReadAhead, StepInput};
use tokio::sync::Notify;
use types::command::{Envelope, Idempotency};
use types::ids::{JobId, LogIndex, Version, WallTimeUs};
use types::job::{Job, JobRequest, JobState, JobWork};
use types::limits::RESULT_MAX_BYTES;
use types::outcome::{Outcome, Rejection};
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use crate::limits::{JOB_LOOK_INTERVAL_MS, JOB_TURN_MS, JOB_WAIT_INTERVAL_MS};
use crate::requests::deadline::Deadline;
use crate::upkeep::logged::logged;

pub use self::schedules::{Overdue, overdue};
use crate::requests::call::CallFailure;
use crate::sql::render;
use crate::state::consensus::{Consensus, View, stopping, too_late};
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

/// While others write, the pause after a step is the step's duration divided by this.
const PAUSE_DIVISOR: u32 = 4;

/// What a step of a job leaves for the next one.
#[derive(Default)]
struct LastStep {
    /// Index of the step's log entry. `None` if others have written to the log too.
    index: Option<LogIndex>,
    /// The next step, if it could be prepared.
    ahead: Option<ReadAhead>,
}

/// Runs background jobs and waits for them. Clones are cheap.
#[derive(Clone)]
pub struct JobService {
    consensus: Consensus,
    catalog: Catalog,
    planner: Arc<Planner>,
    /// Wakes [`JobService::run`] when a job was started on this node.
    started: Arc<Notify>,
    /// The same for [`JobService::run_every_user`].
    started_every_user: Arc<Notify>,
    /// Wakes [`JobService::keep_up`] when a commit waits for it.
    upkeep_wanted: Arc<Notify>,
    /// The extended deadlines of the clients that wait for their rewrites. The next step stores
    /// them in the jobs' records. So a rewrite still ends when its client has left.
    extended: Arc<Mutex<BTreeMap<JobId, WallTimeUs>>>,
}

impl JobService {
    /// Returns a service whose steps are planned by `planner`.
    pub fn new(consensus: Consensus, catalog: Catalog, planner: Arc<Planner>) -> JobService {
        JobService {
            consensus,
            catalog,
            planner,
            started: Arc::default(),
            upkeep_wanted: Arc::default(),
            started_every_user: Arc::default(),
            extended: Arc::default(),
        }
    }

    /// Runs the steps of all jobs for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn run(self, task: Task) {
        let work = || self.work();
        self.while_leading(&self.started, work, task).await;
    }

    /// Does `work` on the leader after each wake-up, and at intervals.
    async fn while_leading<F>(&self, woken: &Notify, work: impl Fn() -> F, mut task: Task)
    where
        F: Future<Output = Result<(), CallFailure>>,
    {
        let interval = Duration::from_millis(JOB_LOOK_INTERVAL_MS);
        loop {
            task.pause_or(woken, interval, |now| now.is_leader).await;
            task.report(work().await);
        }
    }

    /// Runs all jobs until they have ended or the steps of all fail. They take turns. A job that
    /// cannot go on, as on a full disk, does not hold up the others.
    async fn work(&self) -> Result<(), CallFailure> {
        loop {
            let (mut result, mut has_work) = (Ok(()), false);
            for job in self.running(&self.consensus.local_view())? {
                match self.take_turn(job.id).await {
                    Ok(goes_on) => has_work |= goes_on,
                    Err(failure) => result = Err(failure),
                }
            }
            if !has_work {
                self.extended.lock().clear();
                return result;
            }
        }
    }

    /// Runs steps of a job for about [`JOB_TURN_MS`]. Returns false if it has ended or waits.
    async fn take_turn(&self, id: JobId) -> Result<bool, CallFailure> {
        let end = Instant::now() + Duration::from_millis(JOB_TURN_MS);
        let mut last = LastStep::default();
        while Instant::now() < end {
            match self.step(id, last).await? {
                Some(step) => last = step,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Returns the jobs in this snapshot that have a next step.
    fn running(&self, view: &View) -> Result<Vec<Arc<Job>>> {
        let jobs = self.catalog.all_jobs(&*view.state);
        let jobs = self.consensus.stored(jobs)?;
        let now = self.consensus.raft().now().wall_time;
        let jobs = jobs.into_iter().map(|found| found.record);
        Ok(jobs.filter(|job| job.is_due(now)).collect())
    }

    /// Runs the next step of a job, and pauses after it if others write too. Returns `None` if the
    /// job has no further step. If the state has changed since the step was planned, it has no
    /// effect, and the next call plans it again.
    async fn step(&self, id: JobId, last: LastStep) -> Result<Option<LastStep>, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let began = Instant::now();
        let is_idle = last.index == Some(view.index);
        // Others may also write while the next rows are read, after the last step was applied.
        let is_shared = last.index.is_some() && !is_idle;
        let input = StepInput {
            index: view.index,
            now: self.consensus.raft().now().wall_time,
            is_idle,
            ahead: last.ahead,
        };
        let state = Arc::clone(&view.state);
        let planned = self.planned(move |planner| planner.job_step(&state, id, input));
        let Some(JobPlan { mut plan, job }) = planned.await? else {
            return Ok(None);
        };
        let extended = self.extended.lock().get(&id).copied();
        if let Some(extended) = extended.filter(|_| job.is_running()) {
            sql::attach_request(&mut plan.commands, None, extended)?;
        }
        // Planning takes long if it skips the tombstones of many rows.
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let envelope = Envelope {
            term,
            actor: job.started_by.clone(),
            expectations: plan.expectations,
            commands: plan.commands,
            idempotency: idempotency(&job)?,
            ..Envelope::default()
        };
        let (proposed, ahead) = tokio::join!(
            self.propose(envelope, view.index, deadline),
            self.read_ahead(&view, &job, is_idle)
        );
        let (outcome, index) = proposed?;
        let is_applied = matches!(outcome, Outcome::Applied(_));
        if is_applied && !job.is_running() {
            let error = job.state.error().as_ref().map(logged);
            tracing::info!(
                job = id,
                error,
                "background job ended; system.jobs has its text"
            );
            return Ok(None);
        }
        let index = index.filter(|_| is_applied && !is_shared);
        if index.is_none() {
            tokio::time::sleep(began.elapsed() / PAUSE_DIVISOR).await;
        }
        let ahead = ahead?;
        Ok(Some(LastStep { index, ahead }))
    }

    /// Proposes a step, see [`Consensus::propose_step`].
    async fn propose(
        &self,
        envelope: Envelope,
        planned_at: LogIndex,
        deadline: Instant,
    ) -> Result<(Outcome, Option<LogIndex>), CallFailure> {
        let has_key = envelope.idempotency.is_some();
        let without_key = has_key.then(|| Envelope {
            idempotency: None,
            ..envelope.clone()
        });
        let proposed = self.consensus.propose_step(envelope, planned_at, deadline);
        let (outcome, index) = proposed.await?;
        // Another request may have used the idempotency key in the meantime. The job must end
        // nevertheless, so propose the step without the key.
        let is_used = matches!(
            outcome,
            Outcome::Replayed(_) | Outcome::Rejected(Rejection::KeyReused)
        );
        match without_key.filter(|_| is_used) {
            Some(envelope) => {
                let proposed = self.consensus.propose_step(envelope, planned_at, deadline);
                proposed.await
            }
            None => Ok((outcome, index)),
        }
    }

    /// Prepares the next step while the current one, which was planned on `view`, is being
    /// replicated. `job` is the job's record after the current step.
    async fn read_ahead(&self, view: &View, job: &Job, is_idle: bool) -> Result<Option<ReadAhead>> {
        let (state, job, index) = (Arc::clone(&view.state), job.clone(), view.index);
        let read = self.planned(move |planner| planner.read_ahead(&state, &job, index, is_idle));
        read.await
    }

    /// Calls the planner on another thread, because it reads from the disk.
    async fn planned<T: Send + 'static>(
        &self,
        plan: impl FnOnce(&Planner) -> sql::Result<T> + Send + 'static,
    ) -> Result<T> {
        let planner = Arc::clone(&self.planner);
        let planned = tokio::task::spawn_blocking(move || plan(&planner)).await;
        self.consensus.planned(planned.map_err(|_| stopping())?)
    }

    /// Returns a deadline as wall time, by the clock that also gives log entries their times.
    pub(crate) fn by_wall_clock(&self, deadline: &Deadline) -> WallTimeUs {
        let left = deadline.at().saturating_duration_since(Instant::now());
        let left = i64::try_from(left.as_micros()).unwrap_or(i64::MAX);
        self.consensus.raft().now().wall_time.saturating_add(left)
    }

    /// Wakes the leader's loop, because a job was started.
    pub fn wake(&self) {
        self.started.notify_one();
        self.started_every_user.notify_one();
    }

    /// Returns the job that an earlier attempt of the same request started, if it runs in this
    /// state or has a [`partial_failure`]. The idempotency key identifies the request.
    pub fn of_request(
        &self,
        view: &View,
        actor: &str,
        once: &Idempotency,
    ) -> Result<Option<JobId>> {
        let is_same = |request: &JobRequest| {
            (&request.key, request.ordinal) == (&once.key, once.ordinal)
                && request.request_hash == once.request_hash
        };
        let all = self.consensus.stored(self.catalog.all_jobs(&*view.state))?;
        let found = all.iter().map(|found| &found.record).find(|job| {
            job.started_by == actor
                && job.request.as_ref().is_some_and(is_same)
                && (job.is_running() || partial_failure(job).is_some())
        });
        Ok(found.map(|job| job.id))
    }

    /// Returns the last step that counts as progress for a request that waits for a job.
    fn last_step(
        &self,
        state: &dyn storage::Read,
        job: &Found<Job>,
        is_own: bool,
    ) -> Result<Option<Version>> {
        Ok(match &job.record.work {
            // Blocked writers must not pile up, and the role `user` must not block them for hours.
            JobWork::Rewrite(rewrite) if !is_own || rewrite.role <= Role::User => None,
            // A purge may have to wait for such jobs.
            JobWork::Purge { .. } => {
                let all = self.consensus.stored(self.catalog.all_jobs(state))?;
                let awaited = all.iter().filter(|other| {
                    matches!(
                        other.record.work,
                        JobWork::Purge { .. } | JobWork::Rewrite(_)
                    )
                });
                awaited.map(|other| other.version).max()
            }
            _ => Some(job.version),
        })
    }

    /// Waits until a job has succeeded, and returns its record.
    ///
    /// # Errors
    /// The error with which the job failed, `SQL_EXECUTION_ERROR` if its table, index or column was
    /// dropped, and those of [`JobService::wait_for_end`].
    pub async fn wait_for_success(&self, id: JobId, deadline: &Deadline) -> Result<Found<Job>> {
        let job = self.catalog.job(&*self.consensus.local_view().state, id);
        let job = self.consensus.stored(job)?;
        // The messages of a backfill stay when it is cancelled.
        let may_send = job.is_none_or(|job| job.record.work == JobWork::Backfill);
        let Some(found) = self.wait_for_end(id, true, deadline).await? else {
            let message = "the table, index, column or source of the statement was dropped while \
                           it was running";
            let mut error = Error::new(ErrorCode::SqlExecutionError, message);
            error.maybe_applied = may_send;
            return Err(error);
        };
        match found.record.state.error() {
            Some(error) => Err(error),
            None => Ok(found),
        }
    }

    /// Waits until a job has ended, and returns its record. Returns `None` if the job was
    /// cancelled. `is_own` says that the caller has started it. Steps extend the deadline.
    ///
    /// # Errors
    /// `DEADLINE_EXCEEDED`, maybe applied, if the job is still running at the deadline.
    pub async fn wait_for_end(
        &self,
        id: JobId,
        is_own: bool,
        deadline: &Deadline,
    ) -> Result<Option<Found<Job>>> {
        let mut seen = None;
        let mut applied = self.consensus.applied_watch();
        loop {
            applied.borrow_and_update();
            let state = self.consensus.local_view().state;
            let found = self.consensus.stored(self.catalog.job(&*state, id))?;
            let Some(found) = found.filter(|found| found.record.is_running()) else {
                return self.consensus.stored(self.catalog.job(&*state, id));
            };
            let is_rewrite = matches!(found.record.work, JobWork::Rewrite(_));
            let step = self.last_step(&*state, &found, is_own)?;
            if step > seen {
                seen = step;
                deadline.note_progress();
                if is_rewrite && deadline.stall_timeout().is_some() {
                    self.extended
                        .lock()
                        .insert(id, self.by_wall_clock(deadline));
                }
            }
            match tokio::time::timeout_at(deadline.at().into(), applied.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(stopping().maybe_applied()),
                Err(_) => return Err(still_running(&found.record, is_own)),
            }
            // Do not read the job's record after every single entry.
            tokio::time::sleep(Duration::from_millis(JOB_WAIT_INTERVAL_MS)).await;
        }
    }
}

/// Returns the result of a write that a job has executed, see [`sql::job_answer`].
pub(crate) fn result(job: &Job) -> Result<Option<EncodedResult>> {
    let Some((answer, tag)) = sql::job_answer(job) else {
        return Ok(None);
    };
    let mut result = render::result(&answer, tag, &job.started_by, RESULT_MAX_BYTES)?;
    if let JobWork::EveryUser(work) = &job.work {
        result.copied.clone_from(&work.copied);
    }
    Ok(Some(result))
}

/// Returns the error of a job that has committed some owners. A retry of its request must not run
/// the statement for them again.
pub(crate) fn partial_failure(job: &Job) -> Option<Error> {
    let is_partial = matches!(&job.work, JobWork::EveryUser(work) if work.owners_done > 0);
    job.state.error().filter(|_| is_partial)
}

/// Returns the idempotency record of the request that started the job. Only the entry with which
/// the job succeeds stores it.
fn idempotency(job: &Job) -> Result<Option<Idempotency>> {
    let request = job.request.as_ref();
    let Some(request) = request.filter(|_| job.state == JobState::Done) else {
        return Ok(None);
    };
    let answer = match result(job)? {
        Some(result) => render::stored(&[result]),
        None => request.answer.clone(),
    };
    Ok(Some(Idempotency {
        key: request.key.clone(),
        ordinal: request.ordinal,
        request_hash: request.request_hash.clone().into(),
        answer: answer.into(),
    }))
}

fn still_running(job: &Job, is_own: bool) -> Error {
    let what_next = match job.work {
        JobWork::BuildIndex
        | JobWork::RebuildIndexes
        | JobWork::CheckNotNull
        | JobWork::CheckConstraint
        | JobWork::Purge { .. }
        | JobWork::EveryUser(_)
        | JobWork::Backfill => "continues in the background",
        JobWork::Rewrite(_) if !is_own => "blocks writes to its table",
        JobWork::Rewrite(_) | JobWork::Load { .. } => "is being cancelled",
    };
    let message = format!(
        "\"{}\" has processed {} rows and {what_next}; see job {} in system.jobs",
        job.statement, job.rows_done, job.id
    );
    too_late(&message).maybe_applied()
}
