//! Plans statements that write, with one file per family of statements.
//!
//! A plan is made on a snapshot. Everything that needs a clock, randomness or a schema is evaluated
//! here, once. The result consists of keys and bytes, and of expectations about the data that was
//! read; `expected.rs` adds those about records. If an expectation no longer holds when the plan is
//! applied, nothing is changed and the caller plans again.
//!
//! This file passes each statement to the file of its family. Files that several families use, such
//! as `context.rs`, `draft.rs`, `rows.rs` and `jobs.rs`, do not depend on the files of the
//! families. `sql/WRITES.md` lists the folders.

mod accounts;
mod allow_list;
mod context;
mod copies;
mod coverage;
mod describe;
mod do_block;
mod draft;
mod expected;
mod explain;
mod files_to;
mod jobs;
mod mentions;
mod messages;
mod owners;
mod prepared;
mod raised;
mod rows;
mod schema;
mod session_defaults;
mod show;
mod transaction;
mod unchanged;
mod user_types;
mod writes;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::user_types::UserTypes;
use sql_query::{RowStream, params};
use sql_syntax::statement::Statement;
use sql_syntax::visitors::has_subquery;
use storage::{Read, Snapshot};
use types::command::Command;
use types::schema::Role;
use types::{Error, ErrorCode};

pub use self::accounts::current_grants::CurrentGrants;
use self::accounts::{default_privileges, every_user, execute_as, grants, users};
pub use self::context::Planner;
use self::context::{Context, may_act_as};
pub use self::copies::attempts::{attempted, attempted_by_text, attempted_by_words};
pub use self::describe::{Description, GivenType};
pub use self::draft::Plan;
use self::expected::Lookups;
pub use self::jobs::attach_request;
pub use self::jobs::every_user::{every_user_params, skip_owner};
pub use self::jobs::expiry::{ExpirySearch, NextExpiry};
pub use self::jobs::job_steps::{JobPlan, ReadAhead, StepInput, job_answer};
pub use self::jobs::left_times::LeftTimes;
pub use self::messages::cron::Firing;
pub use self::messages::due_messages::{DueMessages, DueSearch};
pub use self::messages::restored::{BackupSchedule, ScheduledMessage};
pub use self::messages::shown_jobs::ShownJobs;
pub use self::messages::steps::CancelPoll;
use self::messages::{groups, limits, publish, queues, redrive, routes, steps, topics};
pub use self::rows::references::CheckedReferences;
pub(crate) use self::rows::row_rules::RowRules;
pub(crate) use self::schema::zoned::may_lapse;
use self::schema::{
    alter, comments, create_as, indexes, namespaces, policies, reindex, sequences, stale_indexes,
    tables, views,
};
pub use self::session_defaults::{default_isolation, session_defaults};
pub use self::transaction::deferred::DeferredReference;
pub use self::transaction::loaded_rows::LoadedRows;
pub use self::transaction::loads::{Ahead, Load};
pub use self::transaction::{
    Mark, Selection, Spill, SpillSpace, Transaction, after_rollback, defined_tables, overlay,
};
use self::transaction::{lock_table, locking, set_constraints};
use self::user_types::{composite_types, domains, enum_types, type_cascade};
pub use self::writes::insert::steps_min;
use self::writes::returning::shows_query;
use self::writes::{delete, insert, joined, merge, truncate, update, with};

impl Planner {
    /// Plans a statement that writes.
    ///
    /// `in_transaction` is true between BEGIN and COMMIT, where ACK and NACK are strict.
    ///
    /// # Errors
    /// [`sql_catalog::failure::Failure::Refused`] if the statement cannot be executed. It then
    /// changes nothing.
    pub async fn plan(
        &self,
        read: Arc<dyn Snapshot>,
        statement: &Statement,
        session: &Session<'_>,
        params: &[Param],
        in_transaction: bool,
    ) -> Result<Plan> {
        let of_statement;
        let sequences = match session.sequences {
            Some(sequences) => sequences,
            None => {
                of_statement = Arc::default();
                &of_statement
            }
        };
        let temporary = session.temporary_namespace();
        sequences.begin(&read, &self.sequences, true, temporary);
        let types = UserTypes::new(&read, self.engine.catalog());
        let lookups = Lookups::new(read, statement.may_define());
        let context = Context {
            planner: self,
            read: lookups.state(),
            session: Session {
                sequences: Some(sequences),
                types: Some(&types),
                ..*session
            },
            params,
            in_transaction,
        };
        let planned = locking::plan(&context, statement).await;
        let planned = planned.and_then(|plan| stale_indexes::follow(&context, statement, plan));
        let planned = planned.and_then(|plan| limits::counted(&context, statement, plan));
        let planned = planned.and_then(|plan| copies::follow(&context, statement, plan));
        // If the storage fails in a function such as nextval, the query returns an ordinary error.
        // So check for the original failure.
        if let Some(failure) = sequences.take_failure() {
            return Err(failure.into());
        }
        let transaction = in_transaction.then_some(&context);
        let (plan, numbers) = (planned?, sequences.finish());
        if !numbers.is_empty() {
            rows::relayed::refuse(&context, &plan, "nextval and setval in INSERT")?;
        }
        let plan = sequences::with_changes(plan, numbers, transaction)?;
        // The session's namespace can be newer than the snapshot of its transaction.
        if let Some(own) = session.temporary {
            lookups.forget(&own.key);
        }
        lookups.complete(plan)
    }

    #[expect(clippy::too_many_lines, reason = "one arm for each statement")]
    async fn plan_in(&self, context: &Context<'_>, statement: &Statement) -> Result<Plan> {
        if !takes_params(statement) {
            params::check_count(statement.highest_given(), context.params)?;
        }
        match statement {
            Statement::LeaderSelect(query) => {
                let read = context.for_query();
                let rows = self
                    .engine
                    .select(read, query, &context.session, context.params);
                Ok(Plan::nothing(Answer::Rows(Box::pin(rows).await?)))
            }
            Statement::AdvisoryLocks(locks) if locks.settings.is_some() => {
                let message = sql_syntax::unsupported::of_name("set_config").unwrap_or_default();
                Err(types::SqlState::Unsupported.invalid(message).into())
            }
            Statement::AdvisoryLocks(locks) => {
                let read = context.for_query();
                let query = &locks.arguments;
                let arguments = self
                    .engine
                    .select(read, query, &context.session, context.params);
                Ok(Plan::nothing(Answer::Rows(Box::pin(arguments).await?)))
            }
            Statement::Insert(insert) => insert::plan(context, insert).await,
            Statement::Update(update) => Box::pin(update::plan(context, update)).await,
            Statement::Delete(delete) => Box::pin(delete::plan(context, delete)).await,
            Statement::Merge(merge) => Box::pin(merge::plan(context, merge)).await,
            Statement::With(with) => Box::pin(with::plan(context, with)).await,
            Statement::Truncate(truncate) => Box::pin(truncate::plan(context, truncate)).await,
            Statement::LockTable(lock) => lock_table::plan(context, lock),
            Statement::Do(block) => Box::pin(do_block::plan(context, block)).await,
            Statement::ExecuteAs(execute) => Box::pin(execute_as::plan(context, execute)).await,
            Statement::EveryUser(every) => Box::pin(every_user::plan(context, every)).await,
            Statement::CreateNamespace(create) => {
                Box::pin(namespaces::create(context, create)).await
            }
            Statement::DropNamespace(drop) => type_cascade::drop_namespace(context, drop),
            Statement::CreateTable(create) => tables::create(context, create),
            Statement::CreateTableAs(create) => Box::pin(create_as::plan(context, create)).await,
            Statement::DropTables(drop) => tables::drop(context, drop),
            Statement::AlterTable(alter) => alter::plan(context, alter),
            Statement::CreateIndex(create) => indexes::create(context, create),
            Statement::RenameIndex(rename) => alter::rename_index(context, rename),
            Statement::Reindex(reindex) => reindex::plan(context, reindex),
            Statement::CancelTask(id) => jobs::cancels::plan(context, *id),
            Statement::DropIndex(drop) => indexes::drop(context, drop),
            Statement::CreateView(create) => Box::pin(views::create(context, create)).await,
            Statement::DropViews(drop) => views::drop(context, drop),
            Statement::CreateSequence(create) => sequences::create(context, create),
            Statement::AlterSequence(alter) => sequences::alter(context, alter),
            Statement::DropSequence(drop) => sequences::drop(context, drop),
            Statement::CreateType(create) => enum_types::create(context, create),
            Statement::AlterType(alter) => enum_types::alter(context, alter),
            Statement::CreateComposite(create) => composite_types::create(context, create),
            Statement::AlterComposite(alter) => composite_types::alter(context, alter),
            Statement::DropType(drop) => type_cascade::drop_type(context, drop),
            Statement::CreateDomain(create) => domains::create(context, create),
            Statement::AlterDomain(alter) => domains::alter(context, alter),
            Statement::DropDomain(drop) => type_cascade::drop_domain(context, drop),
            Statement::Comment(comment) => comments::plan(context, comment),
            Statement::CreateUser(create) => users::create(context, create),
            Statement::AlterUser(alter) => users::alter(context, alter),
            Statement::DropUsers(drop) => Box::pin(users::drop(context, drop)).await,
            Statement::ChangeGrants(change) => grants::change(context, change),
            Statement::DefaultPrivileges(change) => default_privileges::alter(context, change),
            Statement::ChangePolicy(change) => policies::plan(context, change),
            Statement::CreateFunction(create) => schema::functions::create(context, create),
            Statement::DropFunction(drop) => schema::functions::drop(context, drop),
            Statement::CreateTrigger(create) => schema::triggers::create(context, create),
            Statement::DropTrigger(drop) => schema::triggers::drop(context, drop),
            Statement::CreateTopic(create) => topics::create(context, create),
            Statement::DropTopic(drop) => topics::drop(context, drop),
            Statement::ClearTopic(name) => topics::clear(context, name),
            Statement::SetRetention(set) => topics::set_retention(context, set),
            Statement::SetMessageLimit(set) => limits::set(context, set),
            Statement::ChangeSchedule(change) => messages::cron::plan(context, change),
            Statement::AddSource(add) => routes::add(context, add),
            Statement::DropSource(drop) => routes::drop(context, drop),
            Statement::Ack(ack) => groups::ack(context, ack),
            Statement::Nack(nack) => groups::nack(context, nack),
            Statement::Extend(extend) => groups::extend(context, extend),
            Statement::Fence(fence) => groups::fence(context, fence),
            Statement::StoreStep(step) => steps::step(context, step),
            Statement::Spawn(spawn) => steps::spawn(context, spawn),
            Statement::ChangeAllowList(change) => allow_list::change(context, change),
            Statement::Wait(wait) => steps::wait(context, wait),
            Statement::Notify(notify) => steps::notify(context, notify),
            Statement::Publish(publish) => Box::pin(publish::plan_as(context, publish, "")).await,
            Statement::Redrive(redrive) => redrive::plan(context, redrive),
            Statement::DefineGroup(define) => queues::define(context, define),
            Statement::ResetGroup(reset) => groups::reset(context, reset),
            Statement::SetConstraints(set) => set_constraints::plan(context, set),
            Statement::SetSessionDefault(default) => session_defaults::set(context, *default),
            Statement::SetFilesTo(url) => files_to::set(context, url.as_deref()),
            Statement::AdoptFiles => files_to::adopt(context),
            Statement::SetUserLogBytes(max) => accounts::user_bytes::set_log_limit(context, *max),
            Statement::SetUserMaxBytes(bytes) => accounts::user_bytes::set_default(context, *bytes),
            Statement::DropGroup(drop) => groups::drop(context, drop),
            Statement::Select(_)
            | Statement::Explain(..)
            | Statement::ExplainWrite(..)
            | Statement::ShowNamespaces
            | Statement::ShowTables { .. }
            | Statement::Describe(_)
            | Statement::Use(_)
            | Statement::Consume(_)
            | Statement::ShowSteps(_)
            | Statement::ShowJobs(_)
            | Statement::ShowCancelled(_)
            | Statement::ChangeOwner(_)
            | Statement::NoEffect(_)
            | Statement::Begin(_)
            | Statement::Commit
            | Statement::Rollback
            | Statement::Chain { .. }
            | Statement::Savepoint(_)
            | Statement::ReleaseSavepoint(_)
            | Statement::Session(_)
            | Statement::RollbackTo(_) => Err(not_planned(statement).into()),
        }
    }

    /// Returns the command that records a use of EXECUTE AS USER in the audit log, or `None` for
    /// other statements. The caller proposes the command even if the statement fails or is rolled
    /// back, because its result or error may have revealed another user's rows.
    ///
    /// # Errors
    /// [`sql_catalog::failure::Failure::Refused`] if the caller may not act as that user.
    pub fn audit(
        &self,
        read: &dyn Read,
        statement: &Statement,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Command>> {
        match statement {
            Statement::ExecuteAs(execute) => {
                let user = execute.user(params)?;
                may_act_as(self, read, session, &user)?;
                Ok(Some(execute_as::audit(session, execute, &user)?))
            }
            Statement::EveryUser(every) if session.role >= Role::Dba && session.step.is_none() => {
                every_user::audit(session, every)
            }
            _ => Ok(None),
        }
    }

    /// Executes a statement for which [`Statement::is_read`] returns true, except CONSUME, SHOW
    /// STEPS and SHOW CANCELLED.
    ///
    /// # Errors
    /// [`sql_catalog::failure::Failure::Refused`] if the statement cannot be executed.
    pub async fn read(
        &self,
        read: Arc<dyn Snapshot>,
        statement: &Statement,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Answer> {
        if let Some(sequences) = session.sequences {
            let temporary = session.temporary_namespace();
            sequences.begin(&read, &self.sequences, false, temporary);
        }
        let answer = self.answer(read, statement, session, params).await;
        if let Some(sequences) = session.sequences {
            drop(sequences.finish());
        }
        answer
    }

    /// Starts a statement as [`Planner::read`] does. Its rows are read piece by piece, and their
    /// number is not limited. Statements other than SELECT still compute all rows at once.
    ///
    /// # Errors
    /// [`sql_catalog::failure::Failure::Refused`] if the statement cannot be executed, or returns
    /// no rows.
    pub async fn stream(
        &self,
        read: Arc<dyn Snapshot>,
        statement: &Statement,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<RowStream> {
        if let Some(sequences) = session.sequences {
            let temporary = session.temporary_namespace();
            sequences.begin(&read, &self.sequences, false, temporary);
        }
        if let Statement::Select(query) = statement {
            let types = UserTypes::new(&read, self.engine.catalog());
            let session = Session {
                types: Some(&types),
                ..*session
            };
            return self.engine.stream(read, query, &session, params).await;
        }
        match self.answer(read, statement, session, params).await? {
            Answer::Rows(rows) => RowStream::of(&rows),
            Answer::Done { .. } => {
                let message = format!("{} returns no rows", statement.kind());
                Err(Error::new(ErrorCode::InvalidSql, message).into())
            }
        }
    }

    async fn answer(
        &self,
        read: Arc<dyn Snapshot>,
        statement: &Statement,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Answer> {
        let types = UserTypes::new(&read, self.engine.catalog());
        let session = &Session {
            types: Some(&types),
            ..*session
        };
        match statement {
            Statement::Select(query) => Ok(Answer::Rows(
                self.engine.select(read, query, session, params).await?,
            )),
            Statement::Explain(query, options) => {
                let explained = self.engine.explain(read, query, session, params, *options);
                Ok(Answer::Rows(Box::pin(explained).await?))
            }
            _ => {
                let context = Context {
                    planner: self,
                    read,
                    session: *session,
                    params,
                    in_transaction: false,
                };
                if let Statement::ExplainWrite(statement, options) = statement {
                    return Box::pin(explain::answer(&context, statement, *options)).await;
                }
                params::check_count(0, params)?;
                show::answer(&context, statement)
            }
        }
    }
}

/// Returns true if planning the statement runs a query, as SELECT does. Such statements count
/// towards the limit on concurrent queries.
pub fn runs_query(statement: &Statement) -> bool {
    let has_subquery = |selection: &Option<_>| selection.as_ref().is_some_and(has_subquery);
    match statement {
        Statement::LeaderSelect(_) => true,
        Statement::Insert(insert) => insert::needs_query(insert),
        Statement::Publish(publish) => insert::source_needs_query(&publish.source),
        Statement::Update(update) => {
            has_subquery(&update.selection)
                || joined::needs_query(update)
                || shows_query(&update.returning)
        }
        Statement::Delete(delete) => {
            has_subquery(&delete.selection)
                || joined::delete_needs_query(delete)
                || shows_query(&delete.returning)
        }
        Statement::CreateTableAs(_)
        | Statement::CreateView(_)
        | Statement::Merge(_)
        | Statement::With(_)
        | Statement::Do(_)
        | Statement::EveryUser(_) => true,
        Statement::CreateNamespace(create) => create.elements.iter().any(runs_query),
        Statement::ExecuteAs(execute) => {
            matches!(*execute.statement, Statement::Select(_)) || runs_query(&execute.statement)
        }
        _ => false,
    }
}

fn takes_params(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::LeaderSelect(_)
            | Statement::AdvisoryLocks(_)
            | Statement::CreateTableAs(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_)
            | Statement::With(_)
            | Statement::Publish(_)
            | Statement::ExecuteAs(_)
            | Statement::EveryUser(_)
    )
}

/// Returns the error for a statement that the planner does not support, because the caller must
/// execute it.
fn not_planned(statement: &Statement) -> Error {
    Error::new(
        ErrorCode::InternalError,
        format!("{} is not planned as a write", statement.kind()),
    )
}
