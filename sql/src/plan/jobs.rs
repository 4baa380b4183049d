//! Background jobs, which process the rows of a table when there are too many for one log entry.
//!
//! A statement starts a job with one log entry. This entry stores the job's record, and marks the
//! index or column of the job in the table's record. Writes expect the table's record to be
//! unchanged, so every later write maintains the index or refuses NULL. The job therefore only
//! needs to process the rows that existed before. Each step processes some of them, in the order of
//! their keys ([`self::job_steps`]). The last step removes the mark, or removes the index if a row
//! violates it.
//!
//! Dropping the index, the column or the table also deletes the job's record. Steps expect that
//! record to be unchanged, so no step of a dropped job is applied.

pub(super) mod cancels;
pub(super) mod every_user;
pub(super) mod expiry;
mod index_steps;
pub(super) mod job_steps;
pub(super) mod left_times;
mod purge;
pub(super) mod repairs;
pub(super) mod rewrite;
pub(super) mod whole;
mod zones;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use storage::keys::catalog as keys;
use types::command::{BuiltEntry, Command, CommandKind, Idempotency};
use types::ids::{JobId, TableId, WallTimeUs};
use types::job::{Job, JobRequest, JobState, JobWork};
use types::schema::Table;
use types::{Error, ErrorCode, SqlState};

use super::context::Context;
use super::draft::{Draft, Plan, json};
use crate::limits::{JOBS_ENDED_MAX, JOBS_RUNNING_MAX};

/// The result of processing some rows.
#[derive(Default)]
pub(super) struct StepResult {
    /// Number of rows that were processed.
    pub rows: u64,
    /// Number of rows that the UPDATE or DELETE changed.
    pub changed: u64,
    /// Entries for the index that is being built.
    pub entries: Vec<BuiltEntry>,
    /// The changes that write the copied rows.
    pub draft: Draft,
    /// The key of the next row to process. `None` if there are no more rows.
    pub next: Option<Vec<u8>>,
    /// The new value of [`Job::next_checked`].
    pub next_checked: Vec<u8>,
    /// True if there is no step until another job has ended.
    pub waits: bool,
}

/// Starts a job on a table. The caller must also store the job's id in the table's record.
pub(super) fn start(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    statement: String,
    work: JobWork,
) -> Result<JobId> {
    start_on(context, draft, table.id, statement, work)
}

/// Same as [`start`], but the job need not have a table.
pub(super) fn start_on(
    context: &Context<'_>,
    draft: &mut Draft,
    table_id: TableId,
    statement: String,
    work: JobWork,
) -> Result<JobId> {
    let jobs = context
        .catalog()
        .all_jobs(&context.unexpected(Reason::Limit))?;
    if !has_room(&jobs, &work, context.session.user) {
        let message = "too many background jobs are running already; system.jobs lists them";
        return Err(SqlState::LimitExceeded.failed(message).into());
    }
    let ended = || jobs.iter().filter(|found| !found.record.is_running());
    let surplus = (ended().count() + 1).saturating_sub(JOBS_ENDED_MAX);
    for found in ended().take(surplus) {
        draft.delete(found.key.clone());
    }
    let job = Job {
        id: draft.next_id(context.snapshot(), keys::COUNTER_JOB)?,
        table_id,
        statement,
        work,
        state: JobState::Running { next: Vec::new() },
        rows_done: 0,
        next_checked: Vec::new(),
        started_by: context.session.user.to_owned(),
        started_at: context.session.now,
        updated_at: context.session.now,
        request: None,
    };
    draft.start_job(&job);
    Ok(job.id)
}

/// Returns true if the user can start a job with this work beside the others. Jobs for COPY … WITH
/// (FREEZE) are counted separately, because each of them lasts as long as its transaction.
pub(super) fn has_room(jobs: &[Found<Job>], work: &JobWork, user: &str) -> bool {
    let is_load = |work: &JobWork| matches!(work, JobWork::Load { .. });
    let is_alike = |job: &Job| job.is_running() && is_load(&job.work) == is_load(work);
    let alike = jobs.iter().filter(|found| is_alike(&found.record));
    let (own, others): (Vec<_>, Vec<_>) = alike.partition(|found| found.record.started_by == user);
    own.len() < JOBS_RUNNING_MAX.saturating_sub(own.len() + others.len())
}

/// Cancels all jobs on a table that is dropped.
pub(super) fn cancel_all(draft: &mut Draft, table: &Table) {
    for id in table.jobs() {
        cancel(draft, id);
    }
}

/// Returns a plan that waits for the job that is rewriting the table, or `None` if there is none.
/// While such a job runs, statements that write to the table or change its definition must wait.
/// They are planned again afterwards.
pub(super) fn wait_for_rewrite(table: &Table) -> Option<Plan> {
    table.rewrite.map(|rewrite| wait_for(rewrite.job))
}

/// Returns the plan of a statement that must wait for a job and is then planned again.
pub(super) fn wait_for(job: JobId) -> Plan {
    Plan {
        job: Some(job),
        ..Plan::nothing(Answer::done(""))
    }
}

/// Cancels a job that is no longer needed.
pub(super) fn cancel(draft: &mut Draft, id: JobId) {
    draft.delete(keys::job(id));
}

/// Stores the idempotency key and the deadline of a request in the record of the job that the
/// commands start. Returns false if they do not start a job. Otherwise the envelope must not
/// contain the key, because the statement has not been executed yet.
pub fn attach_request(
    commands: &mut [Command],
    once: Option<&Idempotency>,
    deadline: WallTimeUs,
) -> types::Result<bool> {
    let kinds = commands.iter_mut().map(|command| &mut command.kind);
    let steps = kinds.filter_map(|kind| match kind {
        Some(CommandKind::JobStep(step)) => Some(step),
        _ => None,
    });
    let Some(step) = steps.last() else {
        return Ok(false);
    };
    let defect = |error: &dyn std::fmt::Display| {
        let message = format!("cannot decode the record of a background job: {error}");
        Error::new(ErrorCode::InternalError, message)
    };
    let mut job: Job = serde_json::from_slice(&step.record).map_err(|error| defect(&error))?;
    if let JobWork::Rewrite(rewrite) = &mut job.work {
        rewrite.deadline = deadline;
    }
    if let Some(once) = once {
        job.request = Some(JobRequest {
            key: once.key.clone(),
            ordinal: once.ordinal,
            request_hash: once.request_hash.to_vec(),
            answer: String::from_utf8(once.answer.to_vec()).map_err(|error| defect(&error))?,
        });
    }
    step.record = json(&job).into();
    Ok(true)
}
