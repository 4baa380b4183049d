//! Plans EXECUTE AS USER, which runs a statement on the rows and with the rights of another user.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_query::params;
use sql_syntax::statement::{ExecuteAs, Statement};
use types::command::{Command, EXECUTE_AS_ACTION};
use types::schema::Role;
use types::{Error, ErrorCode};

use crate::plan::context::{Context, may_act_as};
use crate::plan::draft::{AuditEntry, Draft, Plan};
use crate::plan::mentions::tables_of;
use crate::plan::messages::{publish, steps};
use crate::plan::transaction::locking;
use crate::plan::writes::{delete, insert, merge, update};

/// Plans the inner statement on the rows of the target user. The caller keeps their own role,
/// except in SIGNAL and CANCEL. Every use is audited, even if it only reads or changes nothing,
/// except an INSERT into a table in memory.
pub(in crate::plan) async fn plan(context: &Context<'_>, execute: &ExecuteAs) -> Result<Plan> {
    let inner_params = highest_param(&execute.statement)?;
    let own_params = execute.user.number().unwrap_or(0);
    params::check_count(inner_params.max(own_params), context.params)?;
    let user = execute.user(context.params)?;
    may_act_as(context.planner, context.snapshot(), &context.session, &user)?;
    if execute.ignores_policies {
        context.require(Role::Dba, "EXECUTE AS USER WITHOUT POLICIES")?;
    }
    let inner = Context {
        planner: context.planner,
        read: std::sync::Arc::clone(&context.read),
        session: Session {
            effective_user: &user,
            is_acting: true,
            ignores_policies: execute.ignores_policies,
            ..context.session
        },
        params: &context.params[..inner_params],
        in_transaction: context.in_transaction,
    };
    // This refuses system tables, whose rows depend on the caller's role.
    for table in tables_of(&execute.statement) {
        inner.written(&table)?;
    }
    let mut plan = match &*execute.statement {
        Statement::Select(query) => {
            let engine = &context.planner.engine;
            let rows = engine
                .select(inner.for_query(), query, &inner.session, inner.params)
                .await?;
            Plan::nothing(Answer::Rows(rows))
        }
        statement @ (Statement::LeaderSelect(_)
        | Statement::Insert(_)
        | Statement::Update(_)
        | Statement::Delete(_)
        | Statement::Merge(_)
        | Statement::With(_)) => Box::pin(locking::plan_part(&inner, statement)).await?,
        Statement::Publish(publish) => publish::plan_as(&inner, publish, &user).await?,
        Statement::Notify(notify) => steps::notify(&inner, notify)?,
        other => {
            let message = format!("EXECUTE AS USER cannot run {}", other.kind());
            return Err(Error::new(ErrorCode::InvalidSql, message).into());
        }
    };
    if plan.waits() {
        // The statement has not run. It waits for a background job, and is planned again.
        return Ok(plan);
    }
    if plan.next_round.is_some() {
        // The last round records the statement.
        return Ok(plan);
    }
    if plan.is_relayed() {
        // The statement does not enter the log, and has read no rows.
        return Ok(plan);
    }
    plan.commands.push(audit(&context.session, execute, &user)?);
    plan.writes = true;
    Ok(plan)
}

/// Returns the highest parameter number in a query, INSERT, UPDATE, DELETE or MERGE.
pub(in crate::plan) fn highest_param(statement: &Statement) -> types::Result<usize> {
    match statement {
        Statement::Select(query) | Statement::LeaderSelect(query) => params::highest(&**query),
        Statement::Insert(insert) => insert::highest_param(insert),
        Statement::Publish(publish) => insert::highest_in(&publish.source),
        Statement::Notify(_) => Ok(statement.highest_given()),
        Statement::Update(update) => update::highest_param(update),
        Statement::Delete(delete) => delete::highest_param(delete),
        Statement::Merge(merge) => merge::highest_param(merge),
        Statement::With(with) => with
            .statements()
            .try_fold(0, |highest, part| Ok(highest_param(part)?.max(highest))),
        _ => Ok(0),
    }
}

/// Returns the command that records the EXECUTE AS USER statement in the audit log.
pub(in crate::plan) fn audit(
    session: &Session<'_>,
    execute: &ExecuteAs,
    user: &str,
) -> Result<Command> {
    let mut names: Vec<String> = tables_of(&execute.statement)
        .iter()
        .map(ToString::to_string)
        .collect();
    match &*execute.statement {
        Statement::Publish(publish) => names.push(publish.topic.to_string()),
        Statement::Notify(notify) => names.push(notify.topic.to_string()),
        _ => {}
    }
    let details = match execute.ignores_policies {
        true => format!("{} WITHOUT POLICIES", execute.statement.kind()),
        false => execute.statement.kind().to_owned(),
    };
    let mut audit = Draft::default();
    audit.audit(
        session,
        AuditEntry {
            action: EXECUTE_AS_ACTION,
            target: &names.join(", "),
            details: &details,
            subject: Some(user),
        },
    );
    let mut plan = audit.into_plan(Answer::done(""))?;
    let command = plan.commands.pop();
    Ok(command
        .ok_or_else(|| Error::new(ErrorCode::InternalError, "the audit record was not created"))?)
}
