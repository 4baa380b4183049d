//! The record of the job that runs EXECUTE AS EVERY USER outside of a transaction.
//!
//! The leader runs each step as an ordinary write, whose commit also moves the job past its owners.
//! So each owner commits once, whichever leader runs the step. An owner whose statement fails is
//! skipped, and makes the job fail at its end.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::rounds::Progress;
use sql_catalog::session::Param;
use sql_functions::time_zone;
use sql_syntax::statement;
use storage::Read;
use types::copies::{Copied, cover_until, remember};
use types::ids::{JobId, LogIndex, TableId, WallTimeUs};
use types::job::{EveryUser, Job, JobState, JobWork, NamedColumn};
use types::schema::{Column, Table};
use types::{Error, ErrorCode, SqlState, row};

use crate::limits::{EVERY_USER_FAILURES_MAX, EVERY_USER_MAX_BYTES, RAISE_MAX_BYTES};
use crate::plan::context::{Context, Planner};
use crate::plan::coverage;
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::owners::next_owner;

/// Returns true for an error that every owner would get, such as an unknown column.
fn is_of_statement(error: &Error) -> bool {
    let classes = ["0A", "28", "3F", "42"];
    let state = error.state.as_str();
    classes.iter().any(|class| state.starts_with(class))
}

/// Returns the result of the statement. `tag` is that of the inner one.
pub(in crate::plan) fn answer(tag: &str, progress: &Progress) -> Answer {
    let verb = match tag {
        "INSERT" => "Inserted",
        "UPDATE" => "Updated",
        "MERGE" => "Merged",
        _ => "Deleted",
    };
    let Progress { changed, done, .. } = progress;
    let message = format!("{verb} {changed} row(s) of {done} owner(s)");
    Answer::changed(message, *changed, None)
}

/// Returns the plan that starts the job. `title` is its text in `system.jobs`.
pub(in crate::plan) fn start(
    context: &Context<'_>,
    every: &statement::EveryUser,
    tables: &[Arc<Table>],
    title: String,
    copies: Vec<Copied>,
) -> Result<Plan> {
    let (session, (params, param_types)) = (&context.session, encode_params(context.params));
    let mut expectations = Vec::new();
    let writes_to = |id| tables.iter().any(|table| table.storage_id() == id);
    let mut all = coverage::extended(context, &mut expectations, writes_to)?;
    remember(&mut all, &copies);
    let named = |column: &Column| NamedColumn(column.id, column.name.clone());
    let columns = |table: &Table| table.columns.iter().map(named).collect();
    let work = EveryUser {
        // The text can end with a comment.
        text: format!("EXECUTE AS EVERY USER ({}\n)", every.text),
        tag: every.statement.tag().to_owned(),
        params,
        param_types,
        namespace: session.namespace.map(str::to_owned),
        search_path: session.search_path.to_vec(),
        settings: session
            .settings
            .map(|of| (**of).clone())
            .unwrap_or_default(),
        time_zone: time_zone::name_for_job(),
        tables: tables
            .iter()
            .map(|table| (table.id, columns(table)))
            .collect(),
        copied: all,
        copies: [],
        owners_done: 0,
        failed: Vec::new(),
        failure: None,
        is_stopped: false,
    };
    if work.text.len() + work.params.len() > EVERY_USER_MAX_BYTES {
        let message = format!(
            "EXECUTE AS EVERY USER can have at most {EVERY_USER_MAX_BYTES} bytes of text and \
             parameters outside of a transaction; put long lists into a table"
        );
        return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
    }
    let mut draft = Draft::default();
    draft.expect(expectations);
    // The job keeps the names of the columns, and must not start on a table that is gone.
    for table in tables {
        let found = context
            .catalog()
            .table_by_id(context.snapshot(), table.id)?;
        draft.expect(found.and_then(|found| found.unchanged()));
    }
    let (table, work) = (work.tables[0].0, JobWork::EveryUser(Box::new(work)));
    jobs::start_on(context, &mut draft, table, title, work)?;
    Ok(draft.into_plan(Answer::done(""))?)
}

/// Returns the parameters of the job's statement.
///
/// # Errors
/// `INTERNAL_ERROR` if the record is damaged.
pub fn every_user_params(work: &EveryUser) -> types::Result<Vec<Param>> {
    let mut params = super::rewrite::params(&work.params)?;
    for (param, declared) in params.iter_mut().zip(&work.param_types) {
        param.declared = declared.as_deref().map(Arc::from);
    }
    Ok(params)
}

/// Returns parameters as the fields of a row, and the types that their client has declared.
fn encode_params(params: &[Param]) -> (Vec<u8>, Vec<Option<String>>) {
    let declared = |param: &Param| param.declared.as_deref().map(str::to_owned);
    let values = row::encode(0, (0..).zip(params.iter().map(|param| &param.value)));
    (values, params.iter().map(declared).collect())
}

/// Returns the work and the position of such a job. That of a job which has ended is empty.
pub(super) fn progress(job: &Job) -> Option<(&EveryUser, Progress)> {
    let JobWork::EveryUser(work) = &job.work else {
        return None;
    };
    let after = match &job.state {
        JobState::Running { next } => String::from_utf8_lossy(next).into_owned(),
        JobState::Done | JobState::Failed { .. } => String::new(),
    };
    let progress = Progress {
        after,
        done: work.owners_done,
        changed: job.rows_done,
        large: None,
    };
    Some((work, progress))
}

/// Returns a running job and its position. `tables` are those that its statement names now.
pub(in crate::plan) fn load(
    context: &Context<'_>,
    id: JobId,
    tables: &[Arc<Table>],
) -> Result<(Found<Job>, Progress)> {
    let found = context.catalog().job(context.snapshot(), id)?;
    let found = found.filter(|found| found.record.is_running());
    let found = found.ok_or_else(tables_changed)?;
    let (work, progress) = progress(&found.record).ok_or_else(tables_changed)?;
    // A name in the statement must mean the same for all owners.
    let is_same = |(table, (id, columns)): (&Arc<Table>, &(TableId, Vec<NamedColumn>))| {
        let is_kept = |NamedColumn(id, name): &NamedColumn| {
            table.column_named(name).is_none_or(|now| now.id == *id)
        };
        table.id == *id && columns.iter().all(is_kept)
    };
    if tables.len() != work.tables.len() || !tables.iter().zip(&work.tables).all(is_same) {
        return Err(tables_changed().into());
    }
    Ok((found, progress))
}

fn tables_changed() -> Error {
    let message = "a table or column of the statement was dropped or replaced while it was running";
    Error::new(ErrorCode::TableNotFound, message)
}

/// Adds the new position of the job to the plan of a step.
pub(in crate::plan) fn advance(
    context: &Context<'_>,
    found: &Found<Job>,
    mut plan: Plan,
    progress: Progress,
) -> Result<Plan> {
    let mut covered = Ok(Vec::new());
    let moved = moved(found, progress.after, context.session.now, |job| {
        job.rows_done = progress.changed;
        if let JobWork::EveryUser(work) = &mut job.work {
            work.owners_done = progress.done;
            covered = coverage::extend_in_job(context, &mut work.copied, found.version.index);
        }
    })?;
    plan.expectations.extend(moved.expectations);
    plan.expectations.extend(covered?);
    plan.commands.extend(moved.commands);
    plan.writes = true;
    Ok(plan)
}

/// Returns the plan that moves a job past an owner, and changes its record.
fn moved(
    found: &Found<Job>,
    owner: String,
    now: WallTimeUs,
    change: impl FnOnce(&mut Job),
) -> types::Result<Plan> {
    let mut job = Job::clone(&found.record);
    let next = owner.into_bytes();
    (job.state, job.updated_at) = (JobState::Running { next }, now);
    change(&mut job);
    let mut draft = Draft::default();
    draft.expect_unchanged(found);
    draft.put(found.key.clone(), json(&job));
    draft.into_plan(Answer::done(""))
}

/// Returns the plan that records the failure of a job's next owner. It is not applied if the job
/// has moved since `found`.
///
/// # Errors
/// Only if the record is too large.
pub fn skip_owner(
    found: &Found<Job>,
    owner: &str,
    mut error: Error,
    now: WallTimeUs,
) -> types::Result<Plan> {
    let is_timeout = error.code == ErrorCode::DeadlineExceeded;
    let stops = is_of_statement(&error) || (error.state == SqlState::Cancelled && !is_timeout);
    if error.retryable() {
        // A client must not repeat the whole statement.
        error.code = ErrorCode::SqlExecutionError;
    }
    let length = error.message.floor_char_boundary(RAISE_MAX_BYTES);
    error.message.truncate(length);
    moved(found, owner.to_owned(), now, |job| {
        if let JobWork::EveryUser(work) = &mut job.work {
            work.failed.push(owner.to_owned());
            work.failure.get_or_insert_with(|| JobState::failed(&error));
            work.is_stopped = stops || work.failed.len() >= EVERY_USER_FAILURES_MAX;
        }
    })
}

impl Planner {
    /// Returns the next owner of a job of EXECUTE AS EVERY USER. If there is none,
    /// [`Planner::job_step`] ends the job.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn next_owner_of(&self, read: &dyn Read, job: &Job) -> Result<Option<String>> {
        let Some((work, progress)) = progress(job).filter(|_| job.is_running()) else {
            return Ok(None);
        };
        match self.tables_of_job(read, work)?.filter(|_| !work.is_stopped) {
            Some(tables) => next_owner(read, &tables, &progress.after),
            None => Ok(None),
        }
    }

    /// Returns `None` if one of the tables was dropped.
    fn tables_of_job(&self, read: &dyn Read, work: &EveryUser) -> Result<Option<Vec<Arc<Table>>>> {
        let mut tables = Vec::new();
        for (id, _) in &work.tables {
            let found = self.engine.catalog().table_by_id(read, *id)?;
            tables.push(found.map(|found| found.record));
        }
        Ok(tables.into_iter().collect())
    }

    /// Returns the record of a job that has no further owner, or else `None`. `stepped` is the log
    /// index of its last step.
    pub(super) fn ended(
        &self,
        read: &dyn Read,
        (job, stepped): (&Job, LogIndex),
        now: WallTimeUs,
    ) -> Result<Option<Job>> {
        if self.next_owner_of(read, job)?.is_some() {
            return Ok(None);
        }
        let mut job = job.clone();
        let JobWork::EveryUser(work) = &mut job.work else {
            return Ok(None);
        };
        let is_dropped = self.tables_of_job(read, work)?.is_none();
        let first = work.failure.take().and_then(|failure| failure.error());
        job.state = match first.or_else(|| is_dropped.then(tables_changed)) {
            None => JobState::Done,
            Some(mut error) => {
                error.message = format!("{}; {}", error.message, outcome(work, is_dropped));
                error.maybe_applied = work.owners_done > 0;
                JobState::failed(&error)
            }
        };
        cover_until(&mut work.copied, stepped);
        job.updated_at = now;
        Ok(Some(job))
    }
}

/// Says for whom a job that has failed is committed.
fn outcome(work: &EveryUser, is_dropped: bool) -> String {
    let mut text = format!(
        "EXECUTE AS EVERY USER is committed for {} owner(s)",
        work.owners_done
    );
    if !work.failed.is_empty() {
        text += &format!(", and has failed for \"{}\"", work.failed.join("\", \""));
    }
    if work.is_stopped || is_dropped {
        text += "; it has not run for the owners after them";
    }
    text
}
