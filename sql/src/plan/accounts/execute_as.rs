//! Plans EXECUTE AS USER, which runs a statement on the rows and with the rights of another user.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_query::params;
use sql_syntax::names::{QualifiedName, fold};
use sql_syntax::statement::{
    Assignment, ConflictAction, ExecuteAs, InsertSource, InsertValue, MergeAction, Statement,
};
use sql_syntax::visitors::visit;
use sqlparser::ast::{ObjectNamePart, Query, TableFactor, Visit, Visitor};
use types::command::{Command, EXECUTE_AS_ACTION};
use types::schema::Role;
use types::{Error, ErrorCode};

use crate::plan::context::{Context, may_act_as};
use crate::plan::draft::{AuditEntry, Draft, Plan};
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
        | Statement::With(_)) => Box::pin(locking::plan_part(&inner, statement)).await?,
        Statement::Publish(publish) => publish::plan_as(&inner, publish, &user).await?,
        Statement::Notify(notify) => steps::notify(&inner, notify)?,
        other => {
            let message = format!("EXECUTE AS USER cannot run {}", other.kind());
            return Err(Error::new(ErrorCode::InvalidSql, message).into());
        }
    };
    if plan.job.is_some() && !plan.writes {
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

/// Returns all tables that a statement mentions, also in subqueries.
pub(in crate::plan) fn tables_of(statement: &Statement) -> Vec<QualifiedName> {
    let mut seen = BTreeSet::new();
    let mut tables = mentions_of(statement);
    tables.retain(|table| seen.insert((table.namespace.clone(), table.name.clone())));
    tables
}

/// Same as [`tables_of`], but returns a table once for each mention.
pub(in crate::plan) fn mentions_of(statement: &Statement) -> Vec<QualifiedName> {
    let mut relations = Relations::default();
    match statement {
        Statement::Select(query) | Statement::LeaderSelect(query) => relations.of(&**query),
        Statement::Insert(insert) => {
            relations.found.push(insert.table.clone());
            relations.of_source(&insert.source);
            if let Some(ConflictAction::Update {
                assignments,
                selection,
            }) = insert.on_conflict.as_ref().map(|clause| &clause.action)
            {
                relations.of_assignments(assignments);
                relations.of(selection);
            }
            relations.of(&insert.returning);
        }
        Statement::Publish(publish) => relations.of_source(&publish.source),
        Statement::Update(update) => {
            relations.found.push(update.table.clone());
            relations.of_assignments(&update.assignments);
            relations.of(&update.from);
            relations.of(&update.selection);
            relations.of(&update.returning);
        }
        Statement::Delete(delete) => {
            relations.found.push(delete.table.clone());
            relations.of(&delete.using);
            relations.of(&delete.selection);
            relations.of(&delete.returning);
        }
        Statement::Merge(merge) => {
            relations.found.push(merge.table.clone());
            relations.of(&merge.source);
            relations.of(&merge.condition);
            for clause in &merge.clauses {
                relations.of(&clause.condition);
                match &clause.action {
                    MergeAction::Nothing | MergeAction::Delete => {}
                    MergeAction::Update(assignments) => relations.of_assignments(assignments),
                    MergeAction::Insert { values, .. } => {
                        values.iter().for_each(|value| relations.of_value(value));
                    }
                }
            }
        }
        Statement::With(with) => {
            let is_part = |table: &QualifiedName| {
                table.namespace.is_none() && with.parts.iter().any(|part| part.name == table.name)
            };
            let all = with.statements().flat_map(mentions_of);
            relations.found.extend(all.filter(|table| !is_part(table)));
        }
        _ => {}
    }
    relations.found
}

/// Collects the names of tables, except those that are defined by WITH.
#[derive(Default)]
struct Relations {
    found: Vec<QualifiedName>,
    with: BTreeSet<String>,
}

impl Relations {
    fn of(&mut self, node: &impl Visit) {
        let ControlFlow::Continue(()) = visit(node, self);
    }

    fn of_value(&mut self, value: &InsertValue) {
        if let InsertValue::Expr(expr) = value {
            self.of(expr);
        }
    }

    fn of_source(&mut self, source: &InsertSource) {
        match source {
            InsertSource::Query(query) => self.of(&**query),
            InsertSource::Values(rows) => rows.iter().flatten().for_each(|v| self.of_value(v)),
            InsertSource::DefaultValues => {}
        }
    }

    fn of_assignments(&mut self, assignments: &[Assignment]) {
        assignments.iter().for_each(|set| self.of_value(&set.value));
    }
}

impl Visitor for Relations {
    type Break = std::convert::Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Self::Break> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.with.insert(fold(&table.alias.name));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Self::Break> {
        // With arguments, the name is that of a function.
        let TableFactor::Table {
            name: relation,
            args: None,
            ..
        } = factor
        else {
            return ControlFlow::Continue(());
        };
        let mut parts: Vec<String> = relation
            .0
            .iter()
            .filter_map(|part| match part {
                ObjectNamePart::Identifier(ident) => Some(fold(ident)),
                ObjectNamePart::Function(_) => None,
            })
            .collect();
        let name = parts.pop().unwrap_or_default();
        let namespace = parts.pop();
        if namespace.is_none() && self.with.contains(&name) {
            return ControlFlow::Continue(());
        }
        self.found.push(QualifiedName { namespace, name });
        ControlFlow::Continue(())
    }
}
