//! Plans EXECUTE AS EVERY USER, which runs a statement once for each owner of its tables
//! (docs/adr/0074-every-user.md).
//!
//! One plan takes the next owners. In a transaction, further rounds take the rest. Outside of one,
//! the statement starts a job, and each step of the job is this statement again, with its position.

use std::sync::Arc;

use sql_catalog::answer::{Answer, Rows};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::rounds::{OwnersStep, Progress, Round, Rounds};
use sql_catalog::session::Session;
use sql_catalog::work;
use sql_query::params;
use sql_syntax::statement::{EveryUser, Statement};
use storage::Snapshot;
use types::command::Command;
use types::schema::{Role, Table};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use super::execute_as::highest_param;
use crate::limits::{ROUND_BYTES, ROUND_OWNERS, ROUND_ROWS};
use crate::plan::context::{Context, may_act_as};
use crate::plan::copies;
use crate::plan::describe::GivenType;
use crate::plan::draft::{Draft, MAX_BYTES, Plan};
use crate::plan::jobs::every_user::{self as job, answer};
use crate::plan::mentions::tables_of;
use crate::plan::owners::{add_owner, base_tables, next_owner};
use crate::plan::rows::references::Enforcer;
use crate::plan::rows::triggers::is_replica;
use crate::plan::unchanged::table_unchanged;
use crate::plan::writes::rounds;

const KIND: &str = "EXECUTE AS EVERY USER";

/// A name that no owner can have.
const NOBODY: &str = "\u{1}";

/// The statement, and the tables whose owners count.
struct Task<'a> {
    context: &'a Context<'a>,
    every: &'a EveryUser,
    tables: Vec<Arc<Table>>,
}

/// The plan for some owners.
enum Part {
    /// It waits for a job, or names the next round of an owner with many rows.
    Unfinished(Plan),
    /// It has all changes of its owners.
    Finished(Plan, Progress),
}

pub(in crate::plan) async fn plan(context: &Context<'_>, every: &EveryUser) -> Result<Plan> {
    context.require(Role::Dba, KIND)?;
    params::check_count(highest_param(&every.statement)?, context.params)?;
    work::long()?;
    let task = Task {
        context,
        every,
        tables: tables(context, every)?,
    };
    let mut plan = match context.session.step {
        Some(step) => return task.step(step).await,
        None if every.is_query() => task.query().await?,
        None if context.in_transaction => task.in_transaction().await?,
        None if is_replica(&context.session) => {
            let message = format!(
                "not supported: session_replication_role = replica in {KIND} outside of a \
                 transaction, because its job outlives the session"
            );
            return Err(SqlState::Unsupported.invalid(message).into());
        }
        None => task.start().await?,
    };
    if !plan.waits() && plan.next_round.is_none() {
        plan.commands.extend(audit(&context.session, every)?);
        plan.writes = true;
    }
    Ok(plan)
}

/// Returns the command that records the statement in the audit log.
pub(in crate::plan) fn audit(session: &Session<'_>, every: &EveryUser) -> Result<Option<Command>> {
    let mut draft = Draft::default();
    draft.audit_object(session, KIND, &names(every), every.statement.kind());
    Ok(draft.into_plan(Answer::done(""))?.commands.pop())
}

fn names(every: &EveryUser) -> String {
    let tables = tables_of(&every.statement);
    Vec::from_iter(tables.iter().map(ToString::to_string)).join(", ")
}

/// Returns the tables with owners that the statement reads or writes, also through views.
fn tables(context: &Context<'_>, every: &EveryUser) -> Result<Vec<Arc<Table>>> {
    let mut tables: Vec<Arc<Table>> = Vec::new();
    for name in tables_of(&every.statement) {
        // This refuses system tables, as EXECUTE AS USER does.
        context.written(&name)?;
        for table in base_tables(context, &name)? {
            table.require_durable(KIND)?;
            if table.is_temporary() && !context.in_transaction && !every.is_query() {
                let message = format!(
                    "not supported: a temporary table in {KIND} outside of a transaction, because \
                     its job outlives the session"
                );
                return Err(SqlState::Unsupported.invalid(message).into());
            }
            if table.kind.has_owner() && tables.iter().all(|known| known.id != table.id) {
                tables.push(table);
            }
        }
    }
    if tables.is_empty() {
        let message = format!("{KIND} needs a statement on a USER or STREAM table");
        return Err(Error::new(ErrorCode::InvalidSql, message).into());
    }
    Ok(tables)
}

/// Returns true for an error that an owner with other rows may not get.
fn is_of_rows(error: &Error) -> bool {
    let classes = ["21", "22", "23", "44", "P0"];
    let state = error.state.as_str();
    // Statements that a table never allows have no state of their own.
    error.state != SqlState::DataException && classes.iter().any(|class| state.starts_with(class))
}

impl Task<'_> {
    fn next_owner(&self, after: &str) -> Result<Option<String>> {
        next_owner(self.context.snapshot(), &self.tables, after)
    }

    fn check_rights(&self, owner: &str) -> Result<()> {
        let context = self.context;
        may_act_as(context.planner, context.snapshot(), &context.session, owner)
    }

    /// Plans the inner statement for one owner.
    async fn plan_as(
        &self,
        owner: &str,
        read: Arc<dyn Snapshot>,
        rounds: Option<&Rounds>,
    ) -> Result<Plan> {
        let (context, statement) = (self.context, &*self.every.statement);
        if owner != NOBODY {
            self.check_rights(owner)?;
        }
        let has_rounds = matches!(statement, Statement::Update(_) | Statement::Delete(_));
        let inner = Context {
            read,
            session: Session {
                effective_user: owner,
                is_acting: true,
                ignores_policies: true,
                is_for_all: true,
                rounds: rounds.filter(|_| has_rounds),
                // A file has one owner.
                uploads: None,
                ..context.session
            },
            ..*context
        };
        let (Statement::Select(query) | Statement::LeaderSelect(query)) = statement else {
            return Box::pin(context.planner.plan_in(&inner, statement)).await;
        };
        let engine = &context.planner.engine;
        let rows = engine.select(inner.for_query(), query, &inner.session, inner.params);
        Ok(Plan::nothing(Answer::Rows(rows.await?)))
    }

    /// Finds the errors that do not depend on an owner. Returns a plan that must wait for a job.
    async fn try_out(&self) -> Result<Option<Plan>> {
        let read = Arc::clone(&self.context.read);
        match self.plan_as(NOBODY, read, None).await {
            Err(Failure::Refused(error)) if is_of_rows(&error) => Ok(None),
            planned => Ok(Some(planned?).filter(Plan::waits)),
        }
    }

    async fn query(&self) -> Result<Plan> {
        let (context, mut all, mut after) = (self.context, Rows::default(), String::new());
        while let Some(owner) = self.next_owner(&after)? {
            let plan = self.plan_as(&owner, Arc::clone(&context.read), None);
            if let Answer::Rows(Rows { columns, rows }) = plan.await?.answer {
                all.columns = columns;
                for mut row in rows {
                    work::step(1)?;
                    row.insert(0, Value::Text(owner.clone()));
                    all.rows.push(row);
                }
            }
            after = owner;
        }
        if after.is_empty() {
            let given = context.params.iter().map(|param| GivenType {
                data_type: param.value.data_type().filter(|of| *of != DataType::Text),
                declared: param.declared.clone(),
            });
            let (given, read) = (Vec::from_iter(given), context.for_query());
            let (planner, statement) = (context.planner, &self.every.statement);
            let described = planner.describe(read, statement, &context.session, &given);
            all.columns = Box::pin(described)
                .await?
                .columns
                .unwrap_or_default()
                .into();
        }
        all.columns.change(add_owner);
        Ok(Plan::nothing(Answer::Rows(all)))
    }

    async fn start(&self) -> Result<Plan> {
        if let Some(waiting) = self.try_out().await? {
            return Ok(waiting);
        }
        // The job would otherwise stop halfway.
        let mut after = String::new();
        while self.context.session.role < Role::System
            && let Some(owner) = self.next_owner(&after)?
        {
            self.check_rights(&owner)?;
            after = owner;
        }
        let (context, statement) = (self.context, &self.every.statement);
        let title = format!("{KIND} ({} {})", statement.kind(), names(self.every));
        let copies = copies::made_for_all(context, self.every)?;
        job::start(context, self.every, &self.tables, title, copies)
    }

    async fn step(&self, step: OwnersStep) -> Result<Plan> {
        let (found, progress) = job::load(self.context, step.job, &self.tables)?;
        match self.next_part(progress, step.owners).await? {
            Part::Unfinished(plan) => Ok(plan),
            Part::Finished(plan, progress) => job::advance(self.context, &found, plan, progress),
        }
    }

    async fn in_transaction(&self) -> Result<Plan> {
        let (context, statement) = (self.context, &self.every.statement);
        let is_first = rounds::current(context).is_none();
        let waiting = match is_first {
            true => self.try_out().await?,
            false => None,
        };
        let part = match waiting {
            Some(plan) => Part::Unfinished(plan),
            None => self.next_part(Progress::default(), ROUND_OWNERS).await?,
        };
        let mut plan = match part {
            Part::Unfinished(plan) if plan.waits() => return Ok(plan),
            Part::Unfinished(plan) => plan,
            Part::Finished(plan, progress) if self.next_owner(&progress.after)?.is_none() => Plan {
                answer: answer(statement.tag(), &progress),
                copies: copies::made_for_all(context, self.every)?,
                ..plan
            },
            // The plan that asks for the first round has no changes.
            Part::Finished(..) if is_first => rounds::only(round_after(Progress::default())),
            Part::Finished(plan, progress) => Plan {
                next_round: Some(Box::new(round_after(progress))),
                ..plan
            },
        };
        for table in self.tables.iter().map(|table| table.storage_id()) {
            let unchanged = table_unchanged(context.snapshot(), table)?;
            plan.expectations.push(unchanged);
            plan.locked_tables.push(table);
        }
        Ok(plan)
    }

    /// Plans the current round. The first one takes at most `max` owners from `start` on.
    async fn next_part(&self, start: Progress, max: usize) -> Result<Part> {
        let context = self.context;
        let round = rounds::current(context).and_then(|round| round.owners.clone());
        let mut progress = round.unwrap_or(start);
        let Some(owner) = progress.large.take() else {
            return self.next_owners(progress, max).await;
        };
        let plan = self.plan_as(&owner, Arc::clone(&context.read), context.session.rounds);
        let plan = plan.await?;
        if plan.waits() || plan.next_round.is_some() {
            return Ok(Part::Unfinished(plan));
        }
        progress.add(owner, &plan.answer);
        Ok(Part::Finished(plan, progress))
    }

    async fn next_owners(&self, mut progress: Progress, max: usize) -> Result<Part> {
        let rounds = self.context.session.rounds.map(|_| &Rounds::Possible);
        let (mut changes, mut deferred) = (Enforcer::new(self.context), Vec::new());
        let (mut count, mut bytes) = (0, 0);
        while (rounds.is_none() && self.context.in_transaction)
            || (count < max && bytes < ROUND_BYTES)
        {
            let Some(owner) = self.next_owner(&progress.after)? else {
                break;
            };
            let mut plan = self.plan_as(&owner, changes.state(), rounds).await?;
            bytes += plan.encoded_len();
            let needs_own_plan = plan.next_round.is_some() || bytes > MAX_BYTES / 2;
            if count > 0 && rounds.is_some() && needs_own_plan {
                break;
            }
            if let Some(round) = &mut plan.next_round {
                round.owners = Some(Progress {
                    large: Some(owner.clone()),
                    ..progress.clone()
                });
            }
            if plan.waits() || plan.next_round.is_some() {
                return Ok(Part::Unfinished(plan));
            }
            progress.add(owner, &plan.answer);
            deferred.append(&mut plan.deferred);
            changes.add(plan, None)?;
            count += 1;
        }
        let plan = changes.finish(Answer::done(""))?;
        Ok(Part::Finished(Plan { deferred, ..plan }, progress))
    }
}

/// Returns the round that takes the next owners.
fn round_after(progress: Progress) -> Round {
    Round {
        rows: ROUND_ROWS,
        owners: Some(progress),
        ..Round::default()
    }
}
