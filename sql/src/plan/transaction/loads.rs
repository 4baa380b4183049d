//! Loads for COPY … WITH (FREEZE): rows that a transaction writes to the log before it commits.
//!
//! A transaction is one log entry, which limits its size. A load is not limited: it writes the rows
//! in log entries of their own. The table must be empty before. The rows are stored under a new
//! storage id, where other readers do not look for them. At COMMIT, the record of the table gets
//! this storage id, so that all rows appear at once.
//!
//! The record of a background job contains the storage id, and the transaction deletes this record
//! when it commits. If it is rolled back, the rows are removed. If it is lost because its leader
//! has failed, the next leader removes the rows after the job's deadline ([`Planner::job_step`]).

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, PROVISIONAL_INDEX};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::unexpected::Reason;
use sql_syntax::names::QualifiedName;
use storage::keys::{Kind, catalog as keys, rows};
use storage::{Direction, KeyRange, Snapshot};
use types::command::{Change, Command, CommandKind, Expectation, Write};
use types::grant::Privilege;
use types::ids::{JobId, TableId};
use types::job::{Job, JobState, JobWork};
use types::limits::TRANSACTION_MAX_MS;
use types::schema::{Table, TableKind};

use crate::plan::context::{Context, Planner, failed};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::expected::Lookups;
use crate::plan::jobs;
use crate::plan::jobs::job_steps::JobPlan;

/// The load of one table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    job: JobId,
}

/// The part of a plan that is applied before its transaction commits.
#[derive(Debug, PartialEq)]
pub struct Ahead {
    /// Conditions on the state, which apply checks again.
    pub expectations: Vec<Expectation>,
    /// The commands to replicate. There are none if the plan does not write rows of the load.
    pub commands: Vec<Command>,
}

impl Load {
    /// Returns the storage id of the rows.
    pub fn storage_id(self) -> TableId {
        Job::load_storage(self.job)
    }

    /// Moves the new rows of the load, with their index entries, out of a plan, so that they can be
    /// applied before the transaction commits. Returns `None`, and does not change the plan, if it
    /// depends on changes that are only in the transaction. The transaction itself must then
    /// contain all further changes.
    pub fn take_rows(self, plan: &mut Plan) -> Option<Ahead> {
        let is_own = |key: &[u8]| rows::storage_id(key) == Some(self.storage_id());
        let has_message = |change: &Change| is_own(&change.key) && change.event.is_some();
        let is_provisional = |expected: &Expectation| {
            is_own(&expected.key) && expected.version_index == PROVISIONAL_INDEX
        };
        let mut writes = plan.commands.iter().filter_map(write_of);
        let is_separable = writes
            .all(|write| write.delete_ranges.is_empty() && !write.changes.iter().any(has_message));
        if !is_separable || plan.expectations.iter().any(is_provisional) {
            return None;
        }
        let mut changes = Vec::new();
        for command in &mut plan.commands {
            if let Some(CommandKind::Write(write)) = &mut command.kind {
                let all = std::mem::take(&mut write.changes);
                let (own, others): (Vec<_>, Vec<_>) =
                    all.into_iter().partition(|change| is_own(&change.key));
                changes.extend(own);
                write.changes = others;
            }
        }
        plan.commands
            .retain(|command| write_of(command).is_none_or(|write| !write.changes.is_empty()));
        let expectations = std::mem::take(&mut plan.expectations);
        let (mut own, others): (Vec<_>, Vec<_>) =
            expectations.into_iter().partition(|of| is_own(&of.key));
        plan.expectations = others;
        // Expect that the job still exists. Otherwise rows could be written after the job has
        // removed them.
        own.push(Expectation::exists(keys::job(self.job)));
        let write = Write {
            delete_ranges: Vec::new(),
            changes,
        };
        let is_required =
            |command: &&Command| matches!(command.kind, Some(CommandKind::RequireVersion(_)));
        let commands = match write.changes.is_empty() {
            true => Vec::new(),
            false => {
                let required = plan.commands.iter().filter(is_required).cloned();
                required.chain([CommandKind::Write(write).into()]).collect()
            }
        };
        Some(Ahead {
            expectations: own,
            commands,
        })
    }

    /// Returns the commands that remove the rows, if the transaction is rolled back.
    ///
    /// # Errors
    /// Never, because the commands are small.
    pub fn removal(self) -> types::Result<Vec<Command>> {
        let mut draft = Draft::default();
        self.remove(&mut draft);
        Ok(draft.into_plan(Answer::done(""))?.commands)
    }

    fn remove(self, draft: &mut Draft) {
        let id = self.storage_id();
        draft.delete_prefix(&rows::table_prefix(id));
        draft.delete_prefix(&rows::index_table_prefix(Kind::Index, id));
        draft.delete_prefix(&rows::index_table_prefix(Kind::UniqueIndex, id));
        draft.delete_prefix(&rows::row_time_prefix(id));
        draft.delete(keys::job(self.job));
    }
}

fn write_of(command: &Command) -> Option<&Write> {
    match &command.kind {
        Some(CommandKind::Write(write)) => Some(write),
        _ => None,
    }
}

impl Planner {
    /// Returns a plan that begins a load of the table, or `None` if the transaction itself has to
    /// contain the new rows. `read` is the state that the transaction sees. `current` is the state
    /// on which the plan is valid, because the plan is applied at once and not with the
    /// transaction.
    ///
    /// # Errors
    /// If the table does not exist, or if the user cannot insert rows.
    pub fn begin_load(
        &self,
        read: &Arc<dyn Snapshot>,
        current: &Arc<dyn Snapshot>,
        name: &QualifiedName,
        session: &Session<'_>,
    ) -> Result<Option<(Plan, Load)>> {
        let seen = self.load_context(read, session);
        let table = seen.target(name, "copy to")?.record;
        seen.permissions().require(&table, &[Privilege::Insert])?;
        if !is_empty_and_alone(&seen, &table)? {
            return Ok(None);
        }
        let lookups = Lookups::new(Arc::clone(current), false);
        let context = self.load_context(&lookups.state(), session);
        let max_us = i64::try_from(TRANSACTION_MAX_MS * 1_000).unwrap_or(i64::MAX);
        let work = JobWork::Load {
            deadline: session.now.saturating_add(max_us),
        };
        let others = context
            .catalog()
            .all_jobs(&context.unexpected(Reason::Limit))?;
        if !jobs::has_room(&others, &work, session.user) {
            return Ok(None);
        }
        let statement = format!("COPY {} FROM STDIN WITH (FREEZE)", table.qualified_name());
        let mut draft = Draft::default();
        let job = jobs::start(&context, &mut draft, &table, statement, work)?;
        let plan = lookups.complete(draft.into_plan(Answer::done(""))?)?;
        Ok(Some((plan, Load { job })))
    }

    /// Returns the plan of the transaction that gives the table the rows of a load. `current` is a
    /// state after the load has begun.
    ///
    /// # Errors
    /// If the table or the load does not exist any more.
    pub fn adopt_load(
        &self,
        read: &Arc<dyn Snapshot>,
        current: &Arc<dyn Snapshot>,
        name: &QualifiedName,
        session: &Session<'_>,
        load: Load,
    ) -> Result<Plan> {
        let lookups = Lookups::new(Arc::clone(read), false);
        let context = self.load_context(&lookups.state(), session);
        let table = context.table(name)?;
        table.record.require_durable("COPY with FREEZE")?;
        let job = context.catalog().job(&**current, load.job)?;
        let job =
            job.ok_or_else(|| failed("the background job of COPY does not exist any more"))?;
        let mut draft = Draft::default();
        draft.expect_unchanged(&job);
        // The table must still be empty when the transaction commits, because other clients can
        // insert rows until then.
        let before = rows::table_prefix(table.record.storage_id());
        draft.expect([Expectation::prefix_empty(before)]);
        draft.delete(job.key);
        let loaded = Table {
            storage_id: Some(load.storage_id()),
            ..Table::clone(&table.record)
        };
        draft.put(table.key, json(&loaded));
        lookups.complete(draft.into_plan(Answer::done(""))?)
    }

    fn load_context<'a>(
        &'a self,
        read: &Arc<dyn Snapshot>,
        session: &'a Session<'_>,
    ) -> Context<'a> {
        Context {
            planner: self,
            read: Arc::clone(read),
            session: *session,
            params: &[],
            in_transaction: true,
        }
    }
}

/// Returns true if a table has no rows, and if no topic, foreign key or job depends on its rows.
fn is_empty_and_alone(context: &Context<'_>, table: &Table) -> Result<bool> {
    let is_alone = table.kind == TableKind::Shared
        && !table.is_temporary()
        && !table.is_relayed()
        && table.routes.is_empty()
        && table.foreign_keys.is_empty()
        && table.referenced_by.is_empty()
        // A running job uses the current keys of the rows.
        && table.jobs().next().is_none();
    if !is_alone {
        return Ok(false);
    }
    let range = KeyRange::prefix(&rows::table_prefix(table.storage_id()));
    let first = context.snapshot().scan(&range, Direction::Forward).next();
    Ok(first.transpose()?.is_none())
}

/// Returns the step of a load's job that removes the rows of a transaction that has not committed
/// in time.
pub(in crate::plan) fn abandon(found: &Found<Job>) -> Result<JobPlan> {
    let mut draft = Draft::default();
    draft.expect_unchanged(found);
    Load {
        job: found.record.id,
    }
    .remove(&mut draft);
    let mut job = Job::clone(&found.record);
    job.state = JobState::failed(&failed("the transaction has not committed"));
    Ok(JobPlan {
        plan: draft.into_plan(Answer::done(""))?,
        job,
    })
}
