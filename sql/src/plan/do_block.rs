//! Plans DO, which runs a block of statements.
//!
//! All changes are one plan. Each statement is planned on the state that the statements before it
//! would leave, as in a transaction.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_syntax::statement::{DoBlock, DoStep, OTHERS, Statement};
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::context::Context;
use super::draft::Plan;
use super::rows::references::Enforcer;
use super::rows::relayed;

pub(super) async fn plan(context: &Context<'_>, block: &DoBlock) -> Result<Plan> {
    let is_ignored = |error: &Error| {
        let is_named = condition(error).is_some_and(|of| block.ignored.contains(&of));
        is_named || (block.ignored.contains(&OTHERS) && is_of_block(error))
    };
    match run_all(context, &block.steps).await {
        Err(Failure::Refused(error)) if is_ignored(&error) => {
            match is_found_later(context, block, &error).await? {
                true => Err(error.into()),
                false => Ok(Plan::nothing(done())),
            }
        }
        planned => planned,
    }
}

fn done() -> Answer {
    Answer::done("Block executed")
}

/// Returns true if PostgreSQL would return the error, too, because a statement of the block has
/// caused it. After other errors, such as a timeout or a statement that is too large, the client
/// must learn that the block has changed nothing.
fn is_of_block(error: &Error) -> bool {
    let is_own = matches!(
        error.code,
        ErrorCode::InternalError | ErrorCode::InvalidInput | ErrorCode::ValueTooLarge
    );
    let is_limit = matches!(
        error.state,
        SqlState::Unsupported
            | SqlState::OutOfMemory
            | SqlState::LimitExceeded
            | SqlState::Cancelled
    );
    !error.retryable() && !is_own && !is_limit
}

/// Returns true if a deferred foreign key has caused the error. It is checked when the transaction
/// ends. If the block is a transaction of its own, this is after EXCEPTION.
async fn is_found_later(context: &Context<'_>, block: &DoBlock, error: &Error) -> Result<bool> {
    if context.in_transaction || error.code != ErrorCode::ForeignKeyViolation {
        return Ok(false);
    }
    let within = Context {
        planner: context.planner,
        read: Arc::clone(&context.read),
        session: context.session,
        params: context.params,
        in_transaction: true,
    };
    match run_all(&within, &block.steps).await {
        Ok(_) => Ok(true),
        Err(Failure::Refused(_)) => Ok(false),
        Err(failure @ Failure::Storage(_)) => Err(failure),
    }
}

/// Returns the name that EXCEPTION uses for an error, if it can name it.
fn condition(error: &Error) -> Option<&'static str> {
    Some(match error.state {
        SqlState::UniqueViolation => "unique_violation",
        SqlState::DuplicateColumn => "duplicate_column",
        SqlState::DuplicateSchema => "duplicate_schema",
        SqlState::DuplicateTable => "duplicate_table",
        SqlState::DuplicateObject => "duplicate_object",
        _ => return None,
    })
}

async fn run_all(context: &Context<'_>, steps: &[DoStep]) -> Result<Plan> {
    if let [only] = steps {
        // A single statement can use a background job.
        let plan = run(context, only).await?;
        return Ok(Plan {
            answer: done(),
            ..plan
        });
    }
    let mut deferred = Vec::new();
    let mut changes = Enforcer::new(context);
    for step in steps {
        let after = Context {
            planner: context.planner,
            read: changes.state(),
            session: context.session,
            params: &[],
            in_transaction: true,
        };
        let mut plan = run(&after, step).await?;
        // Drop the context first, because it shares the state to which `changes` adds the plan.
        drop(after);
        if plan.job.is_some() {
            if plan.writes {
                let message = "a statement in DO needs a background job; run it on its own";
                return Err(Error::new(ErrorCode::WriteConflict, message).into());
            }
            return Ok(plan);
        }
        deferred.append(&mut plan.deferred);
        changes.add(plan, None)?;
    }
    if !context.in_transaction {
        // The block is a transaction of its own, which ends here.
        let (planner, session) = (context.planner, &context.session);
        let checked = planner.check_references(changes.state(), session, &deferred)?;
        changes.add(checked.plan, None)?;
        deferred.clear();
        let end = planner.end_dropped_sources(&*changes.state())?;
        if let Some(plan) = end {
            changes.add(plan, None)?;
        }
    }
    let plan = changes.finish(done())?;
    Ok(Plan { deferred, ..plan })
}

async fn run(context: &Context<'_>, step: &DoStep) -> Result<Plan> {
    work::long()?;
    match step {
        DoStep::Run(statement) if statement.is_read() => {
            answer(context, statement).await.map(Plan::nothing)
        }
        DoStep::Run(statement) => {
            // The inner plan expects its own reads.
            let (planner, read) = (context.planner, context.for_query());
            let (session, in_transaction) = (&context.session, context.in_transaction);
            let plan = planner.plan(read, statement, session, &[], in_transaction);
            let plan = Box::pin(plan).await?;
            relayed::refuse(context, &plan, "INSERT in DO")?;
            match plan.answer {
                Answer::Done {
                    returning: None, ..
                } => Ok(plan),
                _ => Err(invalid("query has no destination for result data").into()),
            }
        }
        DoStep::If(branches) => {
            for branch in branches {
                let is_chosen = match &branch.condition {
                    Some(condition) => is_true(&answer(context, condition).await?)?,
                    None => true,
                };
                if is_chosen {
                    return Box::pin(run_all(context, &branch.steps)).await;
                }
            }
            Ok(Plan::nothing(done()))
        }
    }
}

fn invalid(message: &str) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}

/// Runs a statement that only reads.
async fn answer(context: &Context<'_>, statement: &Statement) -> Result<Answer> {
    let (planner, read) = (context.planner, context.for_query());
    Box::pin(planner.read(read, statement, &context.session, &[])).await
}

fn is_true(answer: &Answer) -> types::Result<bool> {
    let value = match answer {
        Answer::Rows(rows) => rows.rows.first().and_then(|row| row.first()),
        Answer::Done { .. } => None,
    };
    match value {
        Some(Value::Boolean(is_true)) => Ok(*is_true),
        None | Some(Value::Null) => Ok(false),
        Some(_) => Err(SqlState::TypeMismatch.invalid("argument of IF must be type boolean")),
    }
}
