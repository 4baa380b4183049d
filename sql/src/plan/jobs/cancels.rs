//! Plans CANCEL TASK, which ends a background job as if its next step had failed.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use types::SqlState;
use types::ids::JobId;
use types::job::{Job, JobState, JobWork};
use types::schema::Role;

use super::job_steps::end_on;
use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan, json};

const KIND: &str = "CANCEL TASK";

pub(in crate::plan) fn plan(context: &Context<'_>, id: JobId) -> Result<Plan> {
    context.require(Role::Dba, KIND)?;
    let (catalog, read, now) = (context.catalog(), context.snapshot(), context.session.now);
    // The steps of a job on a table leave no time to commit between them. Its last one also changes
    // the record of the table, so the plan expects only that.
    let Some(found) = catalog.job(&context.unexpected(Reason::Search), id)? else {
        let message = format!("background job {id} does not exist; system.jobs lists them");
        return Err(SqlState::UndefinedObject.failed(message).into());
    };
    if !found.record.is_running() {
        let message = format!("background job {id} has already ended");
        return Ok(Plan::nothing(Answer::skipped(&message)));
    }
    let refusal = |reason: &str| {
        SqlState::WrongState.failed(format!("cannot cancel background job {id}: {reason}"))
    };
    let mut error = SqlState::Cancelled.failed(format!("canceling statement due to {KIND} {id}"));
    let (mut job, mut draft) = (Job::clone(&found.record), Draft::default());
    match &mut job.work {
        JobWork::Load { .. } => {
            return Err(refusal("it ends with the transaction of its COPY").into());
        }
        JobWork::Purge { .. } => return Err(refusal("a part of the user's data is gone").into()),
        JobWork::EveryUser(work) => {
            work.is_stopped = true;
            work.failure.get_or_insert(JobState::failed(&error));
            let ended = (context.planner).ended(read, (&job, found.version.index), now)?;
            job = ended.unwrap_or(job);
            draft.expect_unchanged(&found);
        }
        work => {
            // The messages of a backfill stay.
            error.maybe_applied = *work == JobWork::Backfill;
            (job.state, job.updated_at) = (JobState::failed(&error), now);
            match catalog.table_by_id(read, job.table_id)? {
                Some(table) => end_on((catalog, read), &mut draft, table, &job)?,
                None => draft.expect_unchanged(&found),
            }
        }
    }
    draft.put(found.key, json(&job));
    draft.audit_object(&context.session, KIND, &id.to_string(), "");
    Ok(draft.into_plan(Answer::done(format!("Background job {id} cancelled")))?)
}
