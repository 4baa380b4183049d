//! Plans DO, which runs a block of statements.
//!
//! All changes are one plan. Each statement is planned on the state that the statements before it
//! would leave, as in a transaction.

mod values;
mod variables;

use std::collections::BTreeMap;
use std::slice;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::work;
use sql_syntax::statement::{DoBlock, DoHandler, DoRaise, DoStep, DoTargets, OTHERS, Statement};
use sqlparser::ast::Expr;
use types::copies::{Copied, remember};
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use self::values::{assigned, converted, first_row, is_true, query, takes_numbers};
use self::variables::Variables;
use super::context::Context;
use super::copies::attempts::attempted_in;
use super::draft::Plan;
use super::raised::message;
use super::rows::references::Enforcer;
use super::rows::relayed;

/// The part of a block's progress that is not in its plans. An error does not undo it.
#[derive(Clone)]
struct Progress {
    variables: Variables,
    /// The messages of RAISE, and the notices of writes.
    notices: Vec<String>,
    /// See [`Answer::Done::levels`].
    levels: BTreeMap<usize, String>,
    /// The records of the statements, in their order.
    copies: Vec<Copied>,
    /// The error that the innermost EXCEPTION is handling.
    caught: Option<Error>,
    has_returned: bool,
}

pub(super) async fn plan(context: &Context<'_>, block: &DoBlock) -> Result<Plan> {
    let mut progress = Progress {
        variables: Variables::new(),
        notices: Vec::new(),
        levels: BTreeMap::new(),
        copies: Vec::new(),
        caught: None,
        has_returned: false,
    };
    let plan = run_block(context, block, &mut progress).await?;
    let notices = progress.notices.into_iter();
    let mut answer = notices.fold(Answer::done("Block executed"), Answer::with_notice);
    if let Answer::Done { levels, .. } = &mut answer {
        *levels = progress.levels;
    }
    Ok(Plan {
        answer,
        copies: progress.copies,
        ..plan
    })
}

fn nothing() -> Plan {
    Plan::nothing(Answer::done(""))
}

async fn run_block(
    context: &Context<'_>,
    block: &DoBlock,
    progress: &mut Progress,
) -> Result<Plan> {
    let outer = progress.variables.count();
    let start = (!block.handlers.is_empty()).then(|| progress.clone());
    let planned = run_all(context, &block.steps, progress).await;
    progress.variables.truncate(outer);
    let error = match planned {
        Err(Failure::Refused(error)) => error,
        planned => return planned,
    };
    let mut handlers = block.handlers.iter();
    let Some((handler, start)) = handlers.find(|of| catches(of, &error)).zip(start) else {
        return Err(error.into());
    };
    let earlier_copies = start.copies.len();
    if is_found_later(context, block, &error, start).await? {
        return Err(error.into());
    }
    // The block is rolled back, and its statements count as failed.
    let undone = progress.copies.split_off(earlier_copies).into_iter();
    let path = Vec::from_iter(context.session.namespaces().map(str::to_owned));
    let attempts = attempted_in(block.all_steps(), &path);
    let undone = undone.filter_map(Copied::uncommitted).chain(attempts);
    progress.copies.extend(undone);
    progress.has_returned = false;
    progress.variables.describe(&error);
    let caught = progress.caught.replace(error);
    let planned = Box::pin(run_all(context, &handler.steps, progress)).await;
    progress.caught = caught;
    progress.variables.truncate(outer);
    planned
}

fn catches(handler: &DoHandler, error: &Error) -> bool {
    let is_named = condition(error).is_some_and(|of| handler.conditions.contains(&of));
    is_named || (handler.conditions.contains(&OTHERS) && is_of_block(error))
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
async fn is_found_later(
    context: &Context<'_>,
    block: &DoBlock,
    error: &Error,
    mut start: Progress,
) -> Result<bool> {
    if context.in_transaction || error.code != ErrorCode::ForeignKeyViolation {
        return Ok(false);
    }
    let within = in_transaction(context, Arc::clone(&context.read));
    match Box::pin(run_all(&within, &block.steps, &mut start)).await {
        Ok(_) => Ok(true),
        Err(Failure::Refused(_)) => Ok(false),
        Err(failure @ Failure::Storage(_)) => Err(failure),
    }
}

fn in_transaction<'a>(context: &Context<'a>, read: Arc<dyn storage::Snapshot>) -> Context<'a> {
    Context {
        planner: context.planner,
        read,
        session: context.session,
        params: &[],
        in_transaction: true,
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

fn may_write(step: &DoStep) -> bool {
    match step {
        DoStep::Run(_) => true,
        DoStep::Into(statement, _) => !statement.is_read(),
        DoStep::Declare(variable) => variable.default.as_ref().is_some_and(takes_numbers),
        DoStep::Assign(_, value) => takes_numbers(value),
        DoStep::If(branches) => branches.iter().any(|of| of.steps.iter().any(may_write)),
        DoStep::Raise(_) | DoStep::RaiseAgain | DoStep::Return => false,
    }
}

async fn run_all(context: &Context<'_>, steps: &[DoStep], progress: &mut Progress) -> Result<Plan> {
    let first = steps.iter().position(may_write).unwrap_or(steps.len());
    let (reads, steps) = steps.split_at(first);
    run_reads(context, reads, progress).await?;
    let Some((first, rest)) = steps.split_first().filter(|_| !progress.has_returned) else {
        return Ok(nothing());
    };
    let only_reports = |step: &DoStep| match step {
        DoStep::Raise(raise) => !raise.is_error,
        other => matches!(other, DoStep::Return),
    };
    let mut changes = Enforcer::new(context);
    if rest.iter().all(only_reports) {
        // The only statement that writes can use a background job.
        let plan = Box::pin(run(context, first, progress)).await?;
        if !rest.is_empty() && plan.job.is_none() {
            changes.add(plan.clone(), None)?;
            run_reads(&in_transaction(context, changes.state()), rest, progress).await?;
        }
        return Ok(plan);
    }
    let mut deferred = Vec::new();
    for step in steps {
        let after = in_transaction(context, changes.state());
        let mut plan = Box::pin(run(&after, step, progress)).await?;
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
        if progress.has_returned {
            break;
        }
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
    let plan = changes.finish(Answer::done(""))?;
    Ok(Plan { deferred, ..plan })
}

/// Runs steps for which [`may_write`] returns false.
async fn run_reads(context: &Context<'_>, steps: &[DoStep], progress: &mut Progress) -> Result<()> {
    for step in steps {
        if !progress.has_returned {
            Box::pin(run(context, step, progress)).await?;
        }
    }
    Ok(())
}

async fn run(context: &Context<'_>, step: &DoStep, progress: &mut Progress) -> Result<Plan> {
    work::long()?;
    match step {
        DoStep::Run(statement) => match &**statement {
            Statement::Do(block) => Box::pin(run_block(context, block, progress)).await,
            statement => run_statement(context, statement, progress).await,
        },
        DoStep::Into(statement, targets) => run_into(context, statement, targets, progress).await,
        DoStep::Declare(variable) => {
            let (plan, value) = match &variable.default {
                Some(default) => {
                    let default = assigned(default, &variable.data_type);
                    evaluate(context, &default, progress).await?
                }
                None => (nothing(), Value::Null),
            };
            let value = converted(context, value, &variable.data_type).await?;
            progress.variables.declare(variable, value);
            Ok(plan)
        }
        DoStep::Assign(name, value) => {
            let value = match progress.variables.find(name) {
                Some(variable) => assigned(value, &variable.data_type),
                None => Expr::clone(value),
            };
            let (plan, value) = evaluate(context, &value, progress).await?;
            store(context, name, value, progress).await?;
            Ok(plan)
        }
        DoStep::If(branches) => {
            for branch in branches {
                let is_chosen = match &branch.condition {
                    Some(condition) => {
                        let values = read(context, slice::from_ref(condition), progress).await?;
                        is_true(values.first())?
                    }
                    None => true,
                };
                if is_chosen {
                    return Box::pin(run_all(context, &branch.steps, progress)).await;
                }
            }
            Ok(nothing())
        }
        DoStep::Raise(raised) => raise(context, raised, progress).await.map(|()| nothing()),
        DoStep::RaiseAgain => match &progress.caught {
            Some(error) => Err(error.clone().into()),
            None => {
                let message =
                    "RAISE without parameters cannot be used outside an exception handler";
                Err(SqlState::NoActiveHandler.invalid(message).into())
            }
        },
        DoStep::Return => {
            progress.has_returned = true;
            Ok(nothing())
        }
    }
}

/// Plans a statement with the current values of the variables.
async fn execute(
    context: &Context<'_>,
    statement: &Statement,
    progress: &Progress,
) -> Result<Plan> {
    let bound = progress.variables.bind(context, statement)?;
    let (statement, params) = match &bound {
        Some((statement, params)) => (statement, params.as_slice()),
        None => (statement, [].as_slice()),
    };
    // The inner plan expects its own reads.
    let (planner, read, session) = (context.planner, context.for_query(), &context.session);
    if statement.is_read() {
        let answer = Box::pin(planner.read(read, statement, session, params)).await?;
        return Ok(Plan::nothing(answer));
    }
    let mut copies = session.copies.to_vec();
    remember(&mut copies, &progress.copies);
    let session = Session {
        copies: &copies,
        is_in_block: true,
        ..*session
    };
    let plan = planner.plan(read, statement, &session, params, context.in_transaction);
    let plan = Box::pin(plan).await?;
    relayed::refuse(context, &plan, "INSERT in DO")?;
    Ok(plan)
}

async fn run_statement(
    context: &Context<'_>,
    statement: &Statement,
    progress: &mut Progress,
) -> Result<Plan> {
    let plan = execute(context, statement, progress).await?;
    progress.copies.extend_from_slice(&plan.copies);
    match &plan.answer {
        Answer::Done {
            returning: None,
            row_count,
            notices,
            ..
        } => {
            if matches!(statement.kind(), "INSERT" | "UPDATE" | "DELETE" | "MERGE") {
                progress.variables.set_found(*row_count > 0);
                progress.notices.extend_from_slice(notices);
            }
            Ok(plan)
        }
        _ => Err(invalid("query has no destination for result data").into()),
    }
}

async fn run_into(
    context: &Context<'_>,
    statement: &Statement,
    targets: &DoTargets,
    progress: &mut Progress,
) -> Result<Plan> {
    let mut plan = execute(context, statement, progress).await?;
    if plan.waits() {
        return Ok(plan);
    }
    progress.copies.extend_from_slice(&plan.copies);
    let Some((row, count)) = first_row(&mut plan) else {
        return Err(invalid("INTO used with a command that cannot return data").into());
    };
    if count > 1 && (targets.is_strict || statement.kind() != "SELECT") {
        let message = "query returned more than one row";
        return Err(SqlState::TooManyRows.failed(message).into());
    }
    if count == 0 && targets.is_strict {
        return Err(SqlState::NoDataFound
            .failed("query returned no rows")
            .into());
    }
    let mut row = row.into_iter();
    for name in &targets.names {
        store(context, name, row.next().unwrap_or(Value::Null), progress).await?;
    }
    progress.variables.set_found(count > 0);
    Ok(plan)
}

async fn store(
    context: &Context<'_>,
    name: &str,
    value: Value,
    progress: &mut Progress,
) -> Result<()> {
    if let Some(variable) = progress.variables.find(name) {
        variable.value = converted(context, value, &variable.data_type).await?;
    }
    Ok(())
}

/// Returns the value of an expression, and the plan that takes its numbers from sequences.
async fn evaluate(
    context: &Context<'_>,
    expr: &Expr,
    progress: &Progress,
) -> Result<(Plan, Value)> {
    let query = query(slice::from_ref(expr))?;
    let statement = match takes_numbers(expr) {
        true => Statement::LeaderSelect(query),
        false => Statement::Select(query),
    };
    let mut plan = execute(context, &statement, progress).await?;
    let (mut row, _) = first_row(&mut plan).unwrap_or_default();
    Ok((plan, row.pop().unwrap_or(Value::Null)))
}

/// Returns the values of expressions that change nothing.
async fn read(context: &Context<'_>, exprs: &[Expr], progress: &Progress) -> Result<Vec<Value>> {
    if exprs.is_empty() {
        return Ok(Vec::new());
    }
    let statement = Statement::Select(query(exprs)?);
    let mut plan = execute(context, &statement, progress).await?;
    Ok(first_row(&mut plan).unwrap_or_default().0)
}

async fn raise(context: &Context<'_>, raise: &DoRaise, progress: &mut Progress) -> Result<()> {
    let values = match read(context, &raise.values, progress).await {
        // Releases have accepted any values for a notice, because they did not evaluate them.
        Err(Failure::Refused(error)) if !raise.is_error && !error.retryable() => Vec::new(),
        values => values?,
    };
    let text = message(&raise.format, values);
    if raise.is_error {
        return Err(SqlState::RaiseException.failed(text).into());
    }
    if raise.level != "NOTICE" {
        let at = progress.notices.len();
        progress.levels.insert(at, raise.level.to_owned());
    }
    progress.notices.push(text);
    Ok(())
}

fn invalid(message: &str) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}
