//! Plans CREATE CONSUMER GROUP and ALTER CONSUMER GROUP, which store the options of a group.
//!
//! Each of them also writes the records of its topic and of its dead-letter topic. So it conflicts
//! with a concurrent DROP TOPIC, and with another statement that could close a loop.

use std::collections::BTreeSet;

use prost::Message;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, group_options, queues};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_functions::values::cast;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{DefineGroup, GroupChanges, Pause};
use storage::keys::{queues as keys, topics as topic_keys};
use types::SqlState;
use types::command::{ArrangeGroup, CommandKind, TendGroup};
use types::ids::WallTimeUs;
use types::queue::{DeadLetterTopic, GroupOptions};
use types::schema::{Role, Topic};
use types::value::{DataType, Value};

use super::groups::{end_dead_letters, name, no_group};
use super::wake_ups;
use crate::limits::QUEUES_MAX;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, Plan, json};

pub(in crate::plan) fn define(context: &Context<'_>, define: &DefineGroup) -> Result<Plan> {
    let (action, done) = match define.creation {
        Some(_) => ("CREATE CONSUMER GROUP", "created"),
        None => ("ALTER CONSUMER GROUP", "altered"),
    };
    context.require(Role::Service, action)?;
    if define.changes.affects_wake_ups() {
        context.require(Role::Dba, "changing wake_url or wake_secret")?;
    }
    let (read, topic) = (context.snapshot(), context.topic(&define.topic)?);
    let (id, target) = (topic.record.id, topic.record.qualified_name());
    let group = name(context, "group name", &define.group)?;
    let before = group_options(read, &topic.record, &group)?.map(|found| found.record);
    let key = topic_keys::group(id, &group);
    let exists = || Ok::<_, storage::Error>(before.is_some() || read.get(&key)?.is_some());
    let taken = format!("consumer group \"{group}\" of topic \"{target}\" already exists");
    match define.creation {
        None if !exists()? => return Err(no_group(&group, &topic.record).into()),
        Some(creation) if !creation.if_not_exists && exists()? => {
            return Err(SqlState::DuplicateObject
                .failed(format!("{taken}; use ALTER CONSUMER GROUP"))
                .into());
        }
        Some(_) if before.is_some() => return Ok(Plan::nothing(Answer::skipped(&taken))),
        // A group that a consumer has created still needs the options of IF NOT EXISTS.
        _ => {}
    }
    if before.is_none() && queues(&context.unexpected(Reason::Limit), Some(id))?.len() >= QUEUES_MAX
    {
        let message = format!("a topic can have at most {QUEUES_MAX} consumer groups with options");
        return Err(invalid(message).into());
    }
    let mut draft = Draft::default();
    let mut options = before.as_deref().cloned().unwrap_or_default();
    options.topic.clone_from(&target);
    change(context, &mut options, &define.changes)?;
    if let Some(dead) = &define.changes.dead_letter {
        let dead = dead.as_ref();
        let dead = dead.map(|dead| dead_letter_topic(context, &mut draft, &topic.record, dead));
        let old = std::mem::replace(&mut options.dead_letter, dead.transpose()?);
        let old = old.filter(|old| !options.sends_to(old.topic_id));
        end_dead_letters(context, &mut draft, &topic.record, old)?;
    }
    mark(&mut draft, &topic);
    draft.put(keys::options(id, &group), options.encode_to_vec());
    let layout = |of: &GroupOptions| {
        let caps = [of.max_in_flight_per_user, of.max_in_flight_per_tenant];
        (of.ordered_by_key, of.fair_by, caps.map(|cap| cap.is_some()))
    };
    if before.as_deref().map(layout) != Some(layout(&options)) {
        draft.command(CommandKind::ArrangeGroup(ArrangeGroup {
            topic_id: id,
            group: group.clone(),
            partitions: topic.record.partitions,
            starts_at_end: define.creation.is_some_and(|new| new.starts_at_end),
        }));
    }
    let limits = |of: &GroupOptions| (of.history_seconds, of.history_max_bytes, of.cap());
    if before.is_some_and(|before| limits(&before) != limits(&options)) {
        // This applies the new limits now. An idle group may have no other command for a long time.
        draft.command(CommandKind::TendGroup(TendGroup {
            topic_id: id,
            group: group.clone(),
            partition: 0,
        }));
    }
    draft.audit_object(&context.session, action, &target, &group);
    Ok(draft.into_plan(Answer::done(format!("Group {group} of {target} {done}")))?)
}

/// Sets all options except the dead-letter topic.
fn change(context: &Context<'_>, options: &mut GroupOptions, changes: &GroupChanges) -> Result<()> {
    let numbers = [
        (&mut options.backoff_ms, changes.backoff_ms),
        (&mut options.backoff_max_ms, changes.backoff_max_ms),
        (&mut options.lease_seconds, changes.lease_seconds),
        (&mut options.max_in_flight, changes.max_in_flight),
        (
            &mut options.max_in_flight_per_user,
            changes.max_in_flight_per_user,
        ),
        (
            &mut options.max_in_flight_per_tenant,
            changes.max_in_flight_per_tenant,
        ),
        (&mut options.history_seconds, changes.history_seconds),
        (&mut options.history_max_bytes, changes.history_max_bytes),
    ];
    for (option, setting) in numbers {
        *option = setting.unwrap_or(*option);
    }
    if options.max_in_flight_per_user.is_some() && options.max_in_flight_per_tenant.is_some() {
        let message = "a group can have max_in_flight_per_user or max_in_flight_per_tenant, but \
                       not both; set the other one to NULL";
        return Err(invalid(message).into());
    }
    if let Some(rate) = changes.rate_millionths {
        options.max_per_second = rate.map(|rate| rate.div_ceil(1_000_000));
        options.rate_millionths = rate.filter(|rate| !rate.is_multiple_of(1_000_000));
    }
    wake_ups::change(context, options, changes)?;
    if let Some(max) = changes.max_deliveries {
        options.max_deliveries = max.map(|max| u32::try_from(max).unwrap_or(u32::MAX));
    }
    options.ordered_by_key = changes.ordered_by_key.unwrap_or(options.ordered_by_key);
    options.user_signals = changes.user_signals.unwrap_or(options.user_signals);
    if options.user_signals && !options.ordered_by_key {
        return Err(invalid("user_signals = true requires ordered_by_key = true").into());
    }
    options.set_fair_by(changes.fair_by.unwrap_or(options.fair_by()));
    if let Some(pause) = &changes.pause {
        options.paused_until = pause_end(context, pause)?;
    }
    match (options.backoff_ms, options.backoff_max_ms) {
        (Some(first), Some(longest)) if first > longest => {
            let message =
                format!("backoff_ms ({first}) must be at most backoff_max_ms ({longest})");
            Err(invalid(message).into())
        }
        _ => Ok(()),
    }
}

fn pause_end(context: &Context<'_>, pause: &Pause) -> types::Result<Option<WallTimeUs>> {
    let until = match pause {
        Pause::Resume => return Ok(None),
        Pause::Forever => return Ok(Some(WallTimeUs::MAX)),
        Pause::Until(until) => context.given_value(until)?,
    };
    match cast(until, DataType::Timestamp)? {
        Value::Timestamp(until) => Ok(Some(until)),
        _ => Err(invalid("PAUSE UNTIL needs a time, not NULL")),
    }
}

/// Writes the record of a topic again, and notes in it that the topic may have the keys of queues.
fn mark(draft: &mut Draft, topic: &Found<Topic>) {
    let marked = Topic {
        has_queue_keys: true,
        ..Topic::clone(&topic.record)
    };
    draft.put(topic.key.clone(), json(&marked));
}

/// Returns the dead-letter topic for a group of `topic`.
///
/// # Errors
/// `INVALID_INPUT` if dead letters could come back to `topic`.
fn dead_letter_topic(
    context: &Context<'_>,
    draft: &mut Draft,
    topic: &Topic,
    name: &QualifiedName,
) -> Result<DeadLetterTopic> {
    let namespace = name.namespace.as_ref().unwrap_or(&topic.namespace);
    let dead = context.topic(&QualifiedName {
        namespace: Some(namespace.clone()),
        name: name.name.clone(),
    })?;
    let read = context.snapshot();
    let mut seen = BTreeSet::new();
    let mut pending = vec![(dead.record.id, topic.qualified_name())];
    while let Some((id, path)) = pending.pop() {
        let found = context.catalog().topic_by_id(read, id)?;
        let Some(found) = found.filter(|_| seen.insert(id)) else {
            continue;
        };
        let path = format!("{path} → {}", found.record.qualified_name());
        if id == topic.id {
            let message = format!("dead letters would go in a loop ({path}); use another topic");
            return Err(invalid(message).into());
        }
        for queue in queues(&context.unexpected(Reason::Search), Some(id))? {
            let next = queue.options.dead_letter;
            pending.extend(next.map(|next| (next.topic_id, path.clone())));
        }
    }
    mark(draft, &dead);
    Ok(DeadLetterTopic {
        topic_id: dead.record.id,
        partitions: dead.record.partitions,
    })
}
