//! Plans PUBLISH, which appends messages that belong to no row.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_query::params;
use sql_syntax::statement::{InsertSource, InsertValue, Publish};
use types::cell::to_text;
use types::command::{self, CommandKind, NO_TABLE, Published, RouteTarget, RowEvent};
use types::limits::ROW_MAX_BYTES;
use types::partition::partition_of;
use types::schema::{PayloadMode, Role, RowOp, Topic};
use types::value::Value;
use types::{Error, ErrorCode};

use super::events::{check_message_key, priority_of, tenant_of};
use super::topics::still_exists;
use crate::plan::accounts::purging;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, Plan, within_plan};
use crate::plan::writes::insert;

/// Plans the statement. `user` is the user of the messages, or empty.
pub(in crate::plan) async fn plan_as(
    context: &Context<'_>,
    publish: &Publish,
    user: &str,
) -> Result<Plan> {
    context.require(Role::Service, "PUBLISH")?;
    purging::refuse(context, user)?;
    let topic = context.topic(&publish.topic)?;
    params::check_count(insert::highest_in(&publish.source)?, context.params)?;
    let rows = rows(context, &publish.source).await?;
    insert::check_count(rows.len())?;
    let optional = [publish.key_at, publish.tenant_at, publish.priority_at];
    let width = 1 + optional.iter().flatten().count();
    let (mut messages, mut bytes) = (Vec::with_capacity(rows.len()), 0);
    for row in rows {
        work::step(work::WRITE_STEPS)?;
        if row.len() != width {
            let message = format!("PUBLISH has {} value(s) for {width} column(s)", row.len());
            return Err(Error::new(ErrorCode::InvalidSql, message).into());
        }
        let key = publish.key_at.map(|at| &row[at]);
        let key = key.filter(|key| !key.is_null()).map(to_text);
        let payload = payload(&row[publish.payload_at])?;
        bytes += payload.len();
        within_plan(bytes)?;
        let mut event = event(context, &topic.record, user, key.unwrap_or_default())?;
        let given = |at: Option<usize>| at.map_or(&Value::Null, |at| &row[at]);
        event.targets[0].tenant = tenant_of(given(publish.tenant_at))?;
        event.targets[0].priority = priority_of(given(publish.priority_at).clone())?;
        messages.push(Published {
            event,
            body: payload.into(),
        });
    }
    let answer = Answer::changed(
        format!("Published {} message(s)", messages.len()),
        messages.len() as u64,
        None,
    );
    if messages.is_empty() {
        return Ok(Plan::nothing(answer));
    }
    let mut draft = Draft::default();
    draft.expect(still_exists(&topic));
    draft.command(CommandKind::Publish(command::Publish { messages }));
    Ok(draft.into_plan(answer)?)
}

async fn rows(context: &Context<'_>, source: &InsertSource) -> Result<Vec<Vec<Value>>> {
    let (engine, session) = (&context.planner.engine, &context.session);
    let no_default = || {
        Error::new(
            ErrorCode::InvalidSql,
            "PUBLISH has no defaults; give values",
        )
    };
    let rows = match source {
        InsertSource::Values(rows) => rows,
        InsertSource::DefaultValues => return Err(no_default().into()),
        InsertSource::Query(query) => {
            let selected = engine.select(context.for_query(), query, session, context.params);
            return Ok(selected.await?.rows);
        }
    };
    let mut found = insert::subquery_values(context, rows).await?.into_iter();
    let mut evaluate = |value: &InsertValue| match value {
        _ if insert::subquery(value).is_some() => Ok(found.next().unwrap_or(Value::Null)),
        InsertValue::Expr(expr) => engine.constant(expr, session, context.params),
        InsertValue::Default => Err(no_default()),
    };
    let mut evaluated = Vec::with_capacity(rows.len());
    for row in rows {
        work::step(1)?;
        evaluated.push(
            row.iter()
                .map(&mut evaluate)
                .collect::<types::Result<_>>()?,
        );
    }
    Ok(evaluated)
}

fn payload(value: &Value) -> types::Result<String> {
    let text = match value {
        Value::Null => {
            let message = "the payload of PUBLISH cannot be NULL";
            return Err(Error::new(ErrorCode::NotNullViolation, message));
        }
        Value::Bytes(bytes) => String::from_utf8(bytes.clone())
            .map_err(|_| invalid("the payload of PUBLISH must be text in UTF-8"))?,
        other => to_text(other),
    };
    if text.len() > ROW_MAX_BYTES {
        let bytes = text.len();
        let message =
            format!("payload of {bytes} bytes exceeds the limit of {ROW_MAX_BYTES} bytes");
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    Ok(text)
}

/// Returns the event of a message without a row. An empty `key` stands for none.
pub(super) fn event(
    context: &Context<'_>,
    topic: &Topic,
    user: &str,
    key: String,
) -> types::Result<RowEvent> {
    check_message_key(&key)?;
    // Messages without a key have no order, so they use all partitions.
    let partition = match key.is_empty() {
        true => {
            let entropy = &context.planner.inject.entropy;
            let id = entropy.snowflake_id(context.session.now).to_string();
            partition_of(user, &id, topic.partitions)
        }
        false => partition_of(user, &key, topic.partitions),
    };
    Ok(RowEvent {
        table_id: NO_TABLE,
        op: RowOp::Insert.into(),
        user: user.to_owned(),
        writer: String::new(),
        traceparent: context.session.traceparent.to_owned(),
        message_key: String::new(),
        before: None,
        targets: vec![RouteTarget {
            topic_id: topic.id,
            partition,
            payload: PayloadMode::Full.into(),
            key: Some(key),
            ..RouteTarget::default()
        }],
    })
}
