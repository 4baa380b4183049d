//! Plans CREATE TOPIC, DROP TOPIC, CLEAR TOPIC and changes of retention.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_syntax::names::{QualifiedName, check_new_dotted};
use sql_syntax::statement::{CreateTopic, DropObject, SetRetention};
use storage::keys::catalog as keys;
use types::SqlState;
use types::command::{ClearTopic, CommandKind, Expectation};
use types::schema::{Role, Topic};

use crate::plan::context::{Context, not_found};
use crate::plan::draft::{Draft, Plan, json, touch};
use crate::plan::schema::edits::Edits;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateTopic) -> Result<Plan> {
    context.require(Role::Dba, "CREATE TOPIC")?;
    let namespace = context.session.namespace_of(&create.name)?;
    check_new_dotted("topic name", &create.name.name)?;
    let namespace = context.writable_namespace(namespace)?;
    let qualified = format!("{}.{}", namespace.record.name, create.name.name);
    let name_key = keys::topic_name(namespace.record.id, &create.name.name);
    if context.snapshot().get(&name_key)?.is_some() {
        let message = format!("topic \"{}\" already exists", create.name);
        if create.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateTable.failed(message).into());
    }
    let mut draft = Draft::default();
    let id = draft.next_id(context.snapshot(), keys::COUNTER_TOPIC)?;
    let topic = Topic {
        id,
        namespace_id: namespace.record.id,
        namespace: namespace.record.name.clone(),
        name: create.name.name.clone(),
        partitions: create.partitions,
        retention_seconds: create.retention.seconds.flatten(),
        retention_max_bytes: create.retention.max_bytes.flatten(),
        sources: Vec::new(),
        former_sources: Vec::new(),
        has_queue_keys: false,
        has_user_limits: false,
        has_schedules: false,
        policies: Vec::new(),
        created_at: context.session.now,
        updated_at: context.session.now,
    };
    touch(&mut draft, namespace);
    draft.put_new(name_key, id.to_be_bytes().to_vec());
    draft.put_new(keys::topic(id), json(&topic));
    draft.audit_object(&context.session, "CREATE TOPIC", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Topic {qualified} created")))?)
}

/// Plans DROP TOPIC. The routes to the topic are always dropped with it, even without CASCADE.
pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropObject) -> Result<Plan> {
    context.require(Role::Dba, "DROP TOPIC")?;
    let namespace = context.session.namespace_of(&drop.name)?;
    let name = &drop.name.name;
    let Some(topic) = context
        .catalog()
        .topic(context.snapshot(), namespace, name)?
    else {
        let missing = not_found("topic", &drop.name);
        if drop.if_exists {
            return Ok(Plan::nothing(Answer::skipped(&missing.message)));
        }
        return Err(missing.into());
    };
    let qualified = topic.record.qualified_name();
    let mut draft = Draft::default();
    let mut edits = Edits::default();
    edits.drop_topics(context, vec![topic])?;
    edits.write(&mut draft);
    draft.audit_object(&context.session, "DROP TOPIC", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Topic {qualified} dropped")))?)
}

pub(in crate::plan) fn clear(context: &Context<'_>, name: &QualifiedName) -> Result<Plan> {
    context.require(Role::Dba, "CLEAR TOPIC")?;
    let topic = context.topic(name)?;
    let mut draft = Draft::default();
    draft.expect(still_exists(&topic));
    draft.command(CommandKind::ClearTopic(ClearTopic {
        topic_id: topic.record.id,
        partitions: topic.record.partitions,
    }));
    let qualified = topic.record.qualified_name();
    draft.audit_object(&context.session, "CLEAR TOPIC", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Topic {qualified} cleared")))?)
}

/// Expects that a topic still exists. Ids are never reused, so it cannot be another topic. Returns
/// `None` if the current transaction has created the topic.
pub(super) fn still_exists(topic: &Found<Topic>) -> Option<Expectation> {
    topic
        .unchanged()
        .map(|_| Expectation::exists(topic.key.clone()))
}

pub(in crate::plan) fn set_retention(context: &Context<'_>, set: &SetRetention) -> Result<Plan> {
    context.require(Role::Dba, "ALTER TOPIC")?;
    let found = context.topic(&set.topic)?;
    let mut topic = Topic::clone(&found.record);
    if let Some(seconds) = set.retention.seconds {
        topic.retention_seconds = seconds;
    }
    if let Some(max_bytes) = set.retention.max_bytes {
        topic.retention_max_bytes = max_bytes;
    }
    topic.updated_at = context.session.now;
    let qualified = topic.qualified_name();
    let mut draft = Draft::default();
    draft.put(found.key, json(&topic));
    draft.audit_object(&context.session, "ALTER TOPIC", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Topic {qualified} altered")))?)
}
