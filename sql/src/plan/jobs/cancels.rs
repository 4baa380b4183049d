//! Plans the cancel of a background job, which then ends as if its next step had failed. The cancel
//! comes from CANCEL TASK, or from the client of the statement that has started the job.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::unexpected::Reason;
use storage::{Read, Snapshot};
use types::ids::{JobId, WallTimeUs};
use types::job::{Job, JobState, JobWork};
use types::schema::{Role, Table};
use types::{Error, SqlState};

use super::job_steps::end_on;
use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::expected::Lookups;

const KIND: &str = "CANCEL TASK";

pub(in crate::plan) fn plan(context: &Context<'_>, id: JobId) -> Result<Plan> {
    context.require(Role::Dba, KIND)?;
    let Some(found) = context
        .catalog()
        .job(&context.unexpected(Reason::Search), id)?
    else {
        let message = format!("background job {id} does not exist; system.jobs lists them");
        return Err(SqlState::UndefinedObject.failed(message).into());
    };
    let error = SqlState::Cancelled.failed(format!("canceling statement due to {KIND} {id}"));
    let (read, now) = (context.snapshot(), context.session.now);
    let Some(mut draft) = cancel(context.planner, read, &found, error, now)? else {
        let message = format!("background job {id} has already ended");
        return Ok(Plan::nothing(Answer::skipped(&message)));
    };
    draft.audit_object(&context.session, KIND, &id.to_string(), "");
    Ok(draft.into_plan(Answer::done(format!("Background job {id} cancelled")))?)
}

impl Planner {
    /// Returns the plan that lets a job fail with `error`. Returns `None` if the job has done all
    /// its work, or cannot be cancelled.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn cancel_job(
        &self,
        read: &Arc<dyn Snapshot>,
        id: JobId,
        error: Error,
        now: WallTimeUs,
    ) -> Result<Option<Plan>> {
        let Some(found) = self.engine.catalog().job(&**read, id)? else {
            return Ok(None);
        };
        let lookups = Lookups::new(Arc::clone(read), true);
        let draft = match cancel(self, &*lookups, &found, error, now) {
            Ok(Some(draft)) => draft,
            Ok(None) => return Ok(None),
            Err(Failure::Refused(error)) if error.state == SqlState::WrongState => return Ok(None),
            Err(failure) => return Err(failure),
        };
        lookups
            .complete(draft.into_plan(Answer::done(""))?)
            .map(Some)
    }
}

/// Returns the changes that let a job fail with `error`, or `None` if it has done all its work.
///
/// The steps of a job on a table leave no time to commit between them. Its last one also changes
/// the record of the table, so the plan must expect only that record, and not `found`.
fn cancel(
    planner: &Planner,
    read: &dyn Read,
    found: &Found<Job>,
    mut error: Error,
    now: WallTimeUs,
) -> Result<Option<Draft>> {
    if !found.record.is_running() {
        return Ok(None);
    }
    let (id, catalog) = (found.record.id, planner.engine.catalog());
    let refusal = |reason: &str| -> Failure {
        let message = format!("cannot cancel background job {id}: {reason}");
        SqlState::WrongState.failed(message).into()
    };
    let (mut job, mut draft) = (Job::clone(&found.record), Draft::default());
    match &mut job.work {
        JobWork::Load { .. } => return Err(refusal("it ends with the transaction of its COPY")),
        JobWork::Purge { .. } => return Err(refusal("a part of the user's data is gone")),
        JobWork::EveryUser(work) => {
            if planner.next_owner_of(read, &found.record)?.is_none() {
                return Ok(None);
            }
            work.is_stopped = true;
            work.failure.get_or_insert(JobState::failed(&error));
            let ended = planner.ended(read, (&job, found.version.index), now)?;
            job = ended.unwrap_or(job);
            draft.expect_unchanged(found);
        }
        _ => {
            let table = catalog.table_by_id(read, job.table_id)?;
            if table
                .as_ref()
                .is_some_and(|table| sends_messages(&table.record, id))
            {
                error.message += "; the messages that the backfill has sent stay";
                error.maybe_applied = true;
            }
            (job.state, job.updated_at) = (JobState::failed(&error), now);
            match table {
                Some(table) => end_on((catalog, read), &mut draft, table, &job)?,
                None => draft.expect_unchanged(found),
            }
        }
    }
    draft.put(found.key.clone(), json(&job));
    Ok(Some(draft))
}

/// Returns true if the job is a backfill that has checked its rows.
fn sends_messages(table: &Table, job: JobId) -> bool {
    let mut routes = table.routes.iter();
    routes.any(|route| route.backfilled_by == Some(job) && !route.awaits_check)
}
