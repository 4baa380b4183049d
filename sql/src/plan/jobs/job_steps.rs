//! Plans the steps of background jobs ([`crate::plan::jobs`]).

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::sequences::SequenceSession;
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_functions::time_zone::TimeZone;
use sql_query::{Chunk, ChunkSize, SystemReason, rows_from};
use storage::keys::catalog as keys;
use storage::{Read, Snapshot};
use types::ids::{JobId, LogIndex, Version, WallTimeUs};
use types::job::{Job, JobState, JobWork};
use types::schema::{Role, Staleness, Table};
use types::{Error, ErrorCode};

use super::{StepResult, every_user, index_steps, purge, repairs, rewrite};
use crate::limits::{JOB_BUILD_IDLE_ROWS, JOB_BUILD_ROWS, JOB_CHECK_ROWS, JOB_STEP_BYTES};
use crate::plan::context::{Context, Planner, failed};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::expected::Lookups;
use crate::plan::messages::backfill;
use crate::plan::prepared::first_violation;
use crate::plan::rows::references;
use crate::plan::schema::constraints;
use crate::plan::schema::edits::remove_storage;
use crate::plan::schema::expressions::compile_stored_check;
use crate::plan::schema::hidden_indexes::release_indexes;
use crate::plan::schema::indexes;
use crate::plan::schema::sequences::with_changes;
use crate::plan::transaction::loads;

/// The next step of a background job.
#[derive(Debug)]
pub struct JobPlan {
    /// The commands to propose. The plan contains no result for a client.
    pub plan: Plan,
    /// The job's record after the step.
    pub job: Job,
}

/// Inputs for planning a step of a job, in addition to the state.
#[derive(Default)]
pub struct StepInput {
    /// Index of the last log entry in the state.
    pub index: LogIndex,
    /// The current time.
    pub now: WallTimeUs,
    /// True if nobody else has written to the log since the last step was planned, so that a step
    /// can be larger.
    pub is_idle: bool,
    /// The step, if it was prepared on an earlier state. It is ignored if it does not fit.
    pub ahead: Option<ReadAhead>,
}

/// The next step of a job, prepared before the last step was applied.
///
/// Others may write meanwhile. For the step, that is the same as a write between its planning and
/// its log entry: it expects the definitions that it has read, and the write obeys the job's mark.
pub struct ReadAhead {
    job: JobId,
    /// The version of the table's record.
    table: Version,
    /// The position at which the step has to begin.
    next: Vec<u8>,
    /// Index of the last log entry in the state that was read.
    index: LogIndex,
    /// True if the step has the size for a log that nobody else writes to.
    is_large: bool,
    lookups: Arc<Lookups>,
    result: StepResult,
}

impl ReadAhead {
    /// Returns true if this is the step of the job that begins at `next`, and is not too large.
    fn fits(&self, job: JobId, table: &Found<Table>, next: &[u8], is_idle: bool) -> bool {
        (self.job, self.table, self.next.as_slice()) == (job, table.version, next)
            && (is_idle || !self.is_large)
    }

    /// Returns the last log index at which the rows are known to be unchanged. The state is at
    /// `index` now.
    fn read_at(&self, index: LogIndex, is_idle: bool) -> LogIndex {
        // The only entry since then is the last step, which changes no rows.
        match is_idle && self.index + 1 == index {
            true => index,
            false => self.index,
        }
    }
}

impl Planner {
    /// Plans the next step of a job. Returns `None` if the job does not exist, has ended, or waits.
    ///
    /// # Errors
    /// Only [`Failure::Storage`]. All other errors end the job and are stored in its record.
    pub fn job_step(
        &self,
        read: &Arc<dyn Snapshot>,
        id: JobId,
        input: StepInput,
    ) -> Result<Option<JobPlan>> {
        let StepInput {
            index,
            now,
            is_idle,
            ahead,
        } = input;
        let lookups = Lookups::new(Arc::clone(read), false);
        let read = &lookups.state();
        let catalog = self.engine.catalog();
        let Some(found) = catalog.job(&**read, id)? else {
            return Ok(None);
        };
        let JobState::Running { next } = &found.record.state else {
            return Ok(None);
        };
        if let JobWork::Load { .. } = found.record.work {
            return match found.record.is_due(now) {
                true => loads::abandon(&found).map(Some),
                false => Ok(None),
            };
        }
        if let JobWork::EveryUser(_) = found.record.work {
            return self.end_every_user(&lookups, &found, now);
        }
        let table = catalog.table_by_id(&**read, found.record.table_id)?;
        let sequences: Arc<SequenceSession> = Arc::default();
        // The defaults of a temporary table can use temporary sequences, which are in the same
        // namespace.
        let temporary = table.as_ref().filter(|table| table.record.is_temporary());
        let namespace = temporary.map(|table| table.record.namespace.as_str());
        sequences.begin(read, &self.sequences, true, namespace);
        let ahead = ahead.zip(table.as_ref());
        let ahead = ahead.filter(|(ahead, table)| ahead.fits(id, table, next, is_idle));
        let (mut read_at, mut earlier) = (index, None);
        let result = match (&table, ahead) {
            (_, Some((ahead, _))) => {
                read_at = ahead.read_at(index, is_idle);
                earlier = Some(ahead.lookups);
                Ok(ahead.result)
            }
            (Some(table), _) => {
                let place = (next.as_slice(), now, is_idle);
                self.run_step(read, &table.record, &found.record, place, &sequences)
            }
            (None, _) => match &found.record.work {
                JobWork::Purge { user } => purge::step(self, read, user, next, now),
                _ => Err(gone().into()),
            },
        };
        if result.as_ref().is_ok_and(|result| result.waits) {
            return Ok(None);
        }
        if let Some(failure) = sequences.take_failure() {
            return Err(failure.into());
        }
        let mut job = Job::clone(&found.record);
        job.updated_at = now;
        let (mut draft, mut entries) = (Draft::default(), Vec::new());
        match result {
            Ok(result) => {
                (draft, entries) = (result.draft, result.entries);
                job.rows_done += result.rows;
                job.next_checked = result.next_checked;
                if let JobWork::Rewrite(rewrite) = &mut job.work {
                    rewrite.rows_changed += result.changed;
                }
                job.state = match result.next {
                    Some(next) => JobState::Running { next },
                    None => JobState::Done,
                };
            }
            Err(Failure::Refused(error)) => job.state = JobState::failed(&error),
            Err(failure @ Failure::Storage(_)) => return Err(failure),
        }
        if let Some(table) = table
            && !job.is_running()
        {
            end_on((catalog, &**read), &mut draft, table, &job)?;
        }
        draft.job_step(&job, entries, Some(read_at));
        let mut plan = with_changes(draft.into_plan(Answer::done(""))?, sequences.finish(), None)?;
        // The earlier reads come first, because the first expectation for a key is kept.
        for lookups in earlier.iter().chain([&lookups]) {
            plan = lookups.complete(plan)?;
        }
        Ok(Some(JobPlan { plan, job }))
    }

    /// Plans the last step of EXECUTE AS EVERY USER. The others are statements.
    fn end_every_user(
        &self,
        lookups: &Arc<Lookups>,
        found: &Found<Job>,
        now: WallTimeUs,
    ) -> Result<Option<JobPlan>> {
        let job = (&*found.record, found.version.index);
        let Some(job) = self.ended(&**lookups, job, now)? else {
            return Ok(None);
        };
        let mut draft = Draft::default();
        draft.job_step(&job, Vec::new(), None);
        let plan = lookups.complete(draft.into_plan(Answer::done(""))?)?;
        Ok(Some(JobPlan { plan, job }))
    }

    /// Prepares the next step of a job. `read`, `index` and `is_idle` are those with which the
    /// current step was planned, and `job` is the record after it, which need not be in the state.
    /// Returns `None` if the step has to be planned on a later state, because it would fail or
    /// depends on what the current step writes.
    ///
    /// # Errors
    /// Only [`Failure::Storage`].
    pub fn read_ahead(
        &self,
        read: &Arc<dyn Snapshot>,
        job: &Job,
        index: LogIndex,
        is_idle: bool,
    ) -> Result<Option<ReadAhead>> {
        let is_independent = match job.work {
            // Apply refuses an entry whose key the current step gives to another row.
            JobWork::BuildIndex | JobWork::CheckNotNull | JobWork::CheckConstraint => true,
            JobWork::Rewrite(_)
            | JobWork::RebuildIndexes
            | JobWork::Backfill
            | JobWork::Load { .. }
            | JobWork::Purge { .. }
            | JobWork::EveryUser(_) => false,
        };
        let (true, JobState::Running { next }) = (is_independent, &job.state) else {
            return Ok(None);
        };
        let lookups = Lookups::new(Arc::clone(read), false);
        let read = &lookups.state();
        let catalog = self.engine.catalog();
        let Some(table) = catalog.table_by_id(&**read, job.table_id)? else {
            return Ok(None);
        };
        let place = (next.as_slice(), job.updated_at, is_idle);
        match self.run_step(read, &table.record, job, place, &Arc::default()) {
            Ok(result) => Ok(Some(ReadAhead {
                job: job.id,
                table: table.version,
                next: next.clone(),
                index,
                is_large: is_idle,
                lookups,
                result,
            })),
            Err(Failure::Refused(_)) => Ok(None),
            Err(failure @ Failure::Storage(_)) => Err(failure),
        }
    }

    /// Processes the next rows. Returns an error if the job cannot succeed.
    fn run_step(
        &self,
        read: &Arc<dyn Snapshot>,
        table: &Table,
        job: &Job,
        (next, now, is_idle): (&[u8], WallTimeUs, bool),
        sequences: &Arc<SequenceSession>,
    ) -> Result<StepResult> {
        let types = UserTypes::new(read, self.engine.catalog());
        let settings = (self.engine.catalog()).user_settings(&**read, &job.started_by)?;
        match &job.work {
            JobWork::Rewrite(_) if settings.is_locked_out => {
                let message = "the statement's user was locked out; it changed nothing";
                Err(Error::new(ErrorCode::PermissionDenied, message).into())
            }
            JobWork::BuildIndex => {
                let session = rewrite::session(job, Role::System, table, (sequences, &types));
                let context = Context::new(self, read, session);
                let mut indexes = table.indexes.iter();
                let number = indexes.position(|index| index.built_by == Some(job.id));
                let rows = match is_idle {
                    true => JOB_BUILD_IDLE_ROWS,
                    false => JOB_BUILD_ROWS,
                };
                index_steps::build(&context, table, number.ok_or_else(gone)?, next, rows)
            }
            JobWork::RebuildIndexes => {
                let session = rewrite::session(job, Role::System, table, (sequences, &types));
                index_steps::rebuild(&Context::new(self, read, session), table, job.id, next)
            }
            JobWork::CheckNotNull => {
                let mut columns = table.columns.iter();
                let at = columns.position(|column| column.checked_by == Some(job.id));
                check_not_null(read, table, at.ok_or_else(gone)?, next)
            }
            JobWork::CheckConstraint => {
                let session = rewrite::session(job, Role::System, table, (sequences, &types));
                let context = Context::new(self, read, session);
                check_constraint(&context, table, job.id, next)
            }
            JobWork::Backfill => {
                let context = Context::new(self, read, Session::of_server(now, &types));
                backfill::step(&context, table, job, next)
            }
            JobWork::Rewrite(rewrite) if now > rewrite.deadline => {
                let message = "canceling statement due to statement timeout; it changed nothing";
                Err(Error::new(ErrorCode::DeadlineExceeded, message).into())
            }
            JobWork::Rewrite(rewrite) => {
                let zone = rewrite.time_zone.as_deref().map(TimeZone::parse);
                let _zone = zone.transpose()?.map(|zone| zone.enter());
                let session = rewrite::session(job, rewrite.role, table, (sequences, &types));
                let context = Context {
                    params: &rewrite::params(&rewrite.params)?,
                    ..Context::new(self, read, session)
                };
                rewrite::step(&context, table, rewrite, next)
            }
            JobWork::Load { .. } | JobWork::Purge { .. } | JobWork::EveryUser(_) => {
                Err(gone().into())
            }
        }
    }
}

/// Returns the result and the tag of a write that a job has executed. Returns `None` for other
/// jobs, because the results of their statements do not depend on the job.
pub fn job_answer(job: &Job) -> Option<(Answer, &str)> {
    if let Some((work, progress)) = every_user::progress(job) {
        return Some((every_user::answer(&work.tag, &progress), &work.tag));
    }
    let JobWork::Rewrite(rewrite) = &job.work else {
        return None;
    };
    if rewrite.changes_definition() {
        return None;
    }
    let (done, tag) = match rewrite.set {
        Some(_) => ("Updated", "UPDATE"),
        None => ("Deleted", "DELETE"),
    };
    let message = format!("{done} {} row(s)", rewrite.rows_changed);
    Some((Answer::changed(message, rewrite.rows_changed, None), tag))
}

fn check_not_null(
    read: &Arc<dyn Snapshot>,
    table: &Table,
    at: usize,
    next: &[u8],
) -> Result<StepResult> {
    let size = ChunkSize {
        rows: JOB_CHECK_ROWS,
        bytes: JOB_STEP_BYTES,
    };
    let Chunk { rows, next } = rows_from(SystemReason::Job, &**read, table, next, size)?;
    if rows.iter().any(|row| row.values[at].is_null()) {
        return Err(constraints::contains_null_error(table, &table.columns[at].name).into());
    }
    Ok(StepResult {
        rows: rows.len() as u64,
        next,
        ..StepResult::default()
    })
}

fn check_constraint(
    context: &Context<'_>,
    table: &Table,
    job: JobId,
    next: &[u8],
) -> Result<StepResult> {
    let size = ChunkSize {
        rows: JOB_CHECK_ROWS,
        bytes: JOB_STEP_BYTES,
    };
    let Chunk { rows, next } = rows_from(SystemReason::Job, &*context.read, table, next, size)?;
    let (mut checks, mut keys) = (table.checks.iter(), table.foreign_keys.iter());
    if let Some(check) = checks.find(|check| check.checked_by == Some(job)) {
        let condition = compile_stored_check(context, table, check)?;
        let values: Vec<_> = rows.iter().map(|row| row.values.as_slice()).collect();
        if first_violation(&condition, &values)?.is_some() {
            return Err(constraints::violated_by_rows(table, &check.name).into());
        }
    } else if let Some(key) = keys.find(|key| key.checked_by == Some(job)) {
        // Parent rows that exist now stay until the job ends, because statements that would delete
        // them wait for it.
        references::check_rows(context, table, key, &rows)?;
    } else {
        return Err(gone().into());
    }
    Ok(StepResult {
        rows: rows.len() as u64,
        next,
        ..StepResult::default()
    })
}

/// Adds the changes of the table with which a job ends.
pub(super) fn end_on(
    (catalog, read): (&Catalog, &dyn Read),
    draft: &mut Draft,
    table: Found<Table>,
    job: &Job,
) -> Result<()> {
    let mut after = Table::clone(&table.record);
    finish(draft, &mut after, job);
    if matches!(job.work, JobWork::Rewrite(_)) && after.schedules_messages() {
        repairs::revisit_schedules(read, draft, after.id)?;
    }
    backfill::unlist((catalog, read), draft, &table.record, &after)?;
    draft.put(table.key, json(&after));
    Ok(())
}

/// Removes the id of a job that has ended from the table's definition. Completes the job's change
/// of the definition if the job succeeded, and reverts it otherwise.
fn finish(draft: &mut Draft, table: &mut Table, job: &Job) {
    let is_done = job.state == JobState::Done;
    match &job.work {
        JobWork::BuildIndex => {
            let mut indexes = table.indexes.iter();
            let Some(at) = indexes.position(|index| index.built_by == Some(job.id)) else {
                return;
            };
            table.indexes[at].built_by = None;
            if !is_done {
                let index = table.indexes.remove(at);
                indexes::remove(draft, table, &index);
            }
        }
        JobWork::RebuildIndexes => {
            for at in 0..table.indexes.len() {
                let index = &mut table.indexes[at];
                if index.rebuilt_by.take_if(|id| *id == job.id).is_none() {
                    continue;
                }
                index.staleness = index.staleness.and((!is_done).then_some(Staleness::Failed));
                // No constraint needs such an index, so it should not go on refusing rows.
                if index.is_filled && index.staleness.take().is_some() {
                    index.is_filled = false;
                    indexes::remove_entries(draft, table, &table.indexes[at]);
                }
            }
        }
        JobWork::CheckNotNull => {
            let mut columns = table.columns.iter_mut();
            if let Some(column) = columns.find(|column| column.checked_by == Some(job.id)) {
                column.checked_by = None;
                column.nullable = !is_done;
            }
        }
        JobWork::CheckConstraint => {
            let is_marked = |checked_by: Option<JobId>| checked_by == Some(job.id);
            if !is_done {
                let before = table.clone();
                // Keep a constraint that was NOT VALID before.
                let is_kept = |not_valid, checked_by| not_valid || !is_marked(checked_by);
                let (checks, keys) = (&mut table.checks, &mut table.foreign_keys);
                checks.retain(|check| is_kept(check.not_valid, check.checked_by));
                keys.retain(|key| is_kept(key.not_valid, key.checked_by));
                release_indexes(draft, &before, table, None);
            }
            let checks = table.checks.iter_mut();
            let checks = checks.map(|check| (&mut check.checked_by, &mut check.not_valid));
            let keys = table.foreign_keys.iter_mut();
            let keys = keys.map(|key| (&mut key.checked_by, &mut key.not_valid));
            for (mark, not_valid) in checks.chain(keys).filter(|(mark, _)| is_marked(**mark)) {
                *mark = None;
                *not_valid &= !is_done;
            }
        }
        JobWork::Rewrite(work) => {
            let Some(rewrite) = table.rewrite.take() else {
                return;
            };
            if is_done {
                remove_storage(draft, table, table.storage_id());
                table.storage_id = Some(rewrite.storage_id);
                if work.changes_definition() {
                    *table = rewrite::definition_after(table, work);
                    let key = keys::table_version(table.id, table.schema_version);
                    draft.put_new(key, json(&*table));
                }
            } else {
                remove_storage(draft, table, rewrite.storage_id);
            }
        }
        JobWork::Backfill => backfill::finish(draft, table, job.id, is_done),
        // The table's record does not contain the id of such a job.
        JobWork::Load { .. } | JobWork::Purge { .. } | JobWork::EveryUser(_) => {}
    }
}

fn gone() -> Error {
    failed("the table, index, column or constraint of the background job was dropped")
}
