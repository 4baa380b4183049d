//! Plans ALTER TOPIC … ADD SOURCE and DROP SOURCE, which define the changes that become messages.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_syntax::names::QualifiedName;
use sql_syntax::parse;
use sql_syntax::statement::{AddSource, DropSource};
use sqlparser::ast::Expr;
use types::schema::{PayloadMode, Role, Route, RowOp, Table, Topic};
use types::{ErrorCode, SqlState};

use super::{backfill, dropped_sources, schedules};
use crate::limits::{KEY_VALUES_MAX, ROUTES_MAX};
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::schema::expressions::{compile_route_text, expression_text};
use crate::plan::user_types::type_users::{register, with_namespaces};

pub(in crate::plan) fn add(context: &Context<'_>, add: &AddSource) -> Result<Plan> {
    context.require(Role::Dba, "ALTER TOPIC")?;
    let (found_topic, found_table) = topic_and_table(context, &add.topic, &add.table)?;
    if let Some(plan) = jobs::wait_for_rewrite(&found_table.record) {
        return Ok(plan);
    }
    let mut topic = Topic::clone(&found_topic.record);
    let mut table = Table::clone(&found_table.record);
    if table.is_temporary() {
        return Err(invalid("a temporary table cannot be the source of a topic").into());
    }
    table.require_durable("ADD SOURCE")?;
    if position(&table, &topic, add.op).is_some() {
        let message = format!(
            "source {} ON {} of topic {} already exists",
            table.qualified_name(),
            op_name(add.op),
            topic.qualified_name()
        );
        if add.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    if add.payload == PayloadMode::Key && !table.has_primary_key() {
        let message = format!(
            "payload = 'key' requires a table with a PRIMARY KEY, and {} has none; use 'full' or \
             'diff'",
            table.qualified_name()
        );
        return Err(invalid(message).into());
    }
    if table.routes.len() >= ROUTES_MAX {
        let message = format!("a table can be the source of topics at most {ROUTES_MAX} times");
        return Err(invalid(message).into());
    }
    check_clauses(add)?;
    if add.key.len() > KEY_VALUES_MAX {
        return Err(invalid(format!("KEY can have at most {KEY_VALUES_MAX} values")).into());
    }
    let text = |clause, expr| clause_text(context, &table, clause, expr);
    let filter = add.filter.as_ref().map(|expr| text("WHERE", expr));
    let key = add.key.iter().map(|expr| text("KEY", expr));
    let deliver_at = add.deliver_at.as_ref().map(|expr| text("DELIVER AT", expr));
    let tenant = add.tenant.as_ref().map(|expr| text("TENANT", expr));
    let priority = add.priority.as_ref().map(|expr| text("PRIORITY", expr));
    let route = Route {
        topic_id: topic.id,
        partitions: topic.partitions,
        op: add.op,
        filter: filter.transpose()?,
        payload: add.payload,
        key: key.collect::<Result<_>>()?,
        deliver_at: deliver_at.transpose()?,
        tenant: tenant.transpose()?,
        priority: priority.transpose()?,
        backfilled_by: None,
        awaits_check: false,
    };
    let mut draft = Draft::default();
    topic.has_queue_keys |= route.deliver_at.is_some();
    table.routes.push(route);
    if !topic.sources.contains(&table.id) {
        topic.sources.push(table.id);
        topic.sources.sort_unstable();
    }
    match add.backfills {
        true => backfill::begin(context, &mut draft, &mut table, &topic)?,
        false => dropped_sources::resume(context, &mut draft, &table)?,
    }
    let (topic, table) = ((found_topic, topic), (found_table, table));
    finish(context, draft, topic, table, "ADD SOURCE")
}

/// Returns `INVALID_INPUT` for clauses that do not fit together.
fn check_clauses(add: &AddSource) -> types::Result<()> {
    let is_later = add.deliver_at.is_some();
    let problem = match (add.op, add.payload) {
        (RowOp::Update | RowOp::Delete, _) if add.backfills => {
            "backfill sends the existing rows as new ones, so it requires a source ON INSERT"
        }
        (RowOp::Delete, _) if is_later => {
            "DELIVER AT requires a source ON INSERT or ON UPDATE, because a deleted row has no \
             scheduled message"
        }
        (RowOp::Update, PayloadMode::Diff) if is_later => {
            "DELIVER AT sends the row as it is when it is due, so it has no 'diff'; use 'full'"
        }
        _ => return Ok(()),
    };
    Err(invalid(problem))
}

/// Returns the text of an expression in a clause of a source, for the definition of the table.
fn clause_text(context: &Context<'_>, table: &Table, clause: &str, expr: &Expr) -> Result<String> {
    let expr = with_namespaces(context, expr, Some(&table.namespace))?;
    let text = match clause {
        "WHERE" => parse::expression_text(&expr)?,
        _ => expression_text(&expr, &format!("source's {clause}"))?,
    };
    compile_route_text(context, table, clause, &text)?;
    Ok(text)
}

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropSource) -> Result<Plan> {
    context.require(Role::Dba, "ALTER TOPIC")?;
    let (found_topic, found_table) = match topic_and_table(context, &drop.topic, &drop.table) {
        Err(Failure::Refused(error))
            if drop.if_exists && error.code == ErrorCode::TableNotFound =>
        {
            // Only the table may be missing.
            context.topic(&drop.topic)?;
            return Ok(Plan::nothing(Answer::skipped(&error.message)));
        }
        found => found?,
    };
    let mut topic = Topic::clone(&found_topic.record);
    let mut table = Table::clone(&found_table.record);
    let Some(at) = position(&table, &topic, drop.op) else {
        let message = format!(
            "source {} ON {} of topic {} does not exist",
            table.qualified_name(),
            op_name(drop.op),
            topic.qualified_name()
        );
        if drop.if_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(failed(message).into());
    };
    let mut draft = Draft::default();
    if context.in_transaction && table.routes[at].deliver_at.take().is_some() {
        // Without its DELIVER AT, the route cancels no messages here.
        dropped_sources::note(context, &mut draft, schedules::keys_of(&table, topic.id))?;
    }
    let before = table.clone();
    if let Some(job) = table.routes.remove(at).backfilled_by {
        jobs::cancel(&mut draft, job);
    }
    schedules::forget(&mut draft, &before, &table.routes);
    if table.routes.iter().all(|route| route.topic_id != topic.id) {
        topic.sources.retain(|source| *source != table.id);
        topic.remember_sources([table.id]);
    }
    let (topic, table) = ((found_topic, topic), (found_table, table));
    finish(context, draft, topic, table, "DROP SOURCE")
}

/// Returns the topic and the table. A table without a namespace belongs to the topic's namespace.
fn topic_and_table(
    context: &Context<'_>,
    topic: &QualifiedName,
    table: &QualifiedName,
) -> Result<(Found<Topic>, Found<Table>)> {
    let topic = context.topic(topic)?;
    let namespace = table
        .namespace
        .clone()
        .unwrap_or_else(|| topic.record.namespace.clone());
    let table = context.table(&QualifiedName {
        namespace: Some(namespace),
        name: table.name.clone(),
    })?;
    Ok((topic, table))
}

/// Returns the position of a route in the table's record. A table has at most one route per topic
/// and kind of change, because DROP SOURCE specifies only these.
fn position(table: &Table, topic: &Topic, op: RowOp) -> Option<usize> {
    table
        .routes
        .iter()
        .position(|route| route.topic_id == topic.id && route.op == op)
}

fn op_name(op: RowOp) -> String {
    op.as_str().to_uppercase()
}

fn finish(
    context: &Context<'_>,
    mut draft: Draft,
    (found_topic, mut topic): (Found<Topic>, Topic),
    (found_table, table): (Found<Table>, Table),
    what: &str,
) -> Result<Plan> {
    topic.updated_at = context.session.now;
    register(context, &mut draft, &table)?;
    draft.put(found_table.key, json(&table));
    draft.put(found_topic.key, json(&topic));
    let target = topic.qualified_name();
    let details = format!("{what} {}", table.qualified_name());
    draft.audit_object(&context.session, "ALTER TOPIC", &target, &details);
    Ok(draft.into_plan(Answer::done(format!("Topic {target} altered")))?)
}
