//! Plans ACK, NACK, EXTEND, FENCE and RESET CONSUMER GROUP as one command each, and DROP CONSUMER
//! GROUP, which deletes the group's keys.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, group_options};
use sql_catalog::failure::Result;
use sql_catalog::message_tables::tables_of;
use sql_catalog::unexpected::Reason;
use sql_syntax::statement::{self, AckTarget, Given};
use storage::keys::{meta, queues as queue_keys, topics as keys};
use types::command::{Ack, CommandKind, Expectation, Extend, Fence, Nack, Position, ResetGroup};
use types::ids::{Offset, PartitionId};
use types::limits::{
    ACK_OFFSETS_MAX, LEASE_DEFAULT_MS, LEASE_MAX_MS, NACK_DELAY_MAX_MS, NAME_MAX_BYTES,
    STEP_RESULT_MAX_BYTES,
};
use types::queue::DeadLetterTopic;
use types::schema::{Role, Topic};
use types::{Error, ErrorCode};

use super::json_values::json_text;
use super::topics::still_exists;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, Plan, json};

pub(in crate::plan) fn ack(context: &Context<'_>, ack: &statement::Ack) -> Result<Plan> {
    let topic = context.consumed_topic(&ack.topic, "ACK")?;
    let group = name(context, "group name", &ack.group)?;
    let partition = partition(context, &topic.record, Some(&ack.partition))?;
    let (upto_offset, lease_id, offsets, message) = match &ack.what {
        AckTarget::Upto(offset) => {
            let offset = offset.get(context.params, "offset")?;
            let message = format!("Acknowledged up to offset {offset}");
            (Some(offset), String::new(), Vec::new(), message)
        }
        AckTarget::Lease { id, offsets } => {
            let id = name(context, "lease id", id)?;
            let message = format!("Acknowledged messages of lease {id}");
            (None, id, self::offsets(context, offsets)?, message)
        }
    };
    let limit = ("result of a child", STEP_RESULT_MAX_BYTES);
    let result = (ack.result.as_ref()).map(|of| json_text(context, Some(of), limit));
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::Ack(Ack {
        topic_id: topic.record.id,
        group,
        partition: partition.unwrap_or(0),
        upto_offset,
        lease_id,
        offsets,
        consumer_id: String::new(),
        strict: context.in_transaction,
        result: result.transpose()?,
    }));
    Ok(draft.into_plan(Answer::done(message))?)
}

pub(in crate::plan) fn nack(context: &Context<'_>, nack: &statement::Nack) -> Result<Plan> {
    let topic = context.consumed_topic(&nack.topic, "NACK")?;
    let group = name(context, "group name", &nack.group)?;
    let lease_id = name(context, "lease id", &nack.lease_id)?;
    partition(context, &topic.record, nack.partition.as_ref())?;
    let offsets = offsets(context, &nack.offsets)?;
    let delay_ms = nack.delay_ms.get(context.params, "DELAY")?;
    if delay_ms > NACK_DELAY_MAX_MS {
        return Err(invalid(format!("DELAY must be at most {NACK_DELAY_MAX_MS} ms")).into());
    }
    let flag = |given: Option<&Given<bool>>, what| given.map(|of| of.get(context.params, what));
    let options = &nack.options;
    let rejects = flag(options.reject.as_ref(), "reject").unwrap_or(Ok(false))?;
    let counts = flag(options.count_attempt.as_ref(), "count_attempt").unwrap_or(Ok(true))?;
    if rejects && (!counts || delay_ms > 0) {
        let message =
            "rejected messages are not delivered again; leave out DELAY and count_attempt";
        return Err(invalid(message).into());
    }
    let error = options.error.as_ref();
    let error = error.filter(|error| !error.is_null(context.params));
    let error = error.map(|error| error.get(context.params, "error"));
    let error = Nack::kept_error(&error.transpose()?.unwrap_or_default());
    let message = format!("Released messages of lease {lease_id}");
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::Nack(Nack {
        topic_id: topic.record.id,
        group,
        lease_id,
        offsets,
        delay_ms,
        strict: context.in_transaction,
        error,
        is_free: !counts,
        rejects,
    }));
    Ok(draft.into_plan(Answer::done(message))?)
}

pub(in crate::plan) fn extend(context: &Context<'_>, extend: &statement::Extend) -> Result<Plan> {
    let topic = context.consumed_topic(&extend.topic, "EXTEND")?;
    let group = name(context, "group name", &extend.group)?;
    let lease_id = name(context, "lease id", &extend.lease_id)?;
    let lease_ms = match &extend.lease_seconds {
        Some(seconds) => seconds
            .get(context.params, "lease_seconds")?
            .saturating_mul(1_000),
        None => group_options(&context.unexpected(Reason::Query), &topic.record, &group)?
            .map_or(LEASE_DEFAULT_MS, |options| options.record.lease_ms()),
    };
    if !(1..=LEASE_MAX_MS).contains(&lease_ms) {
        let max = LEASE_MAX_MS / 1_000;
        return Err(invalid(format!("lease_seconds must be 1 to {max}")).into());
    }
    let message = format!("Extended lease {lease_id} to {} s", lease_ms / 1_000);
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::Extend(Extend {
        topic_id: topic.record.id,
        group,
        lease_id,
        lease_ms,
    }));
    Ok(draft.into_plan(Answer::done(message))?)
}

pub(in crate::plan) fn fence(context: &Context<'_>, fence: &statement::Fence) -> Result<Plan> {
    let topic = context.consumed_topic(&fence.topic, "FENCE")?;
    let lease_id = name(context, "lease id", &fence.lease_id)?;
    let message = format!("Fenced by lease {lease_id}");
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::Fence(Fence {
        topic_id: topic.record.id,
        group: name(context, "group name", &fence.group)?,
        lease_id,
    }));
    Ok(draft.into_plan(Answer::done(message))?)
}

pub(in crate::plan) fn reset(context: &Context<'_>, reset: &statement::ResetGroup) -> Result<Plan> {
    let topic = context.consumed_topic(&reset.topic, "RESET CONSUMER GROUP")?;
    let group = name(context, "group name", &reset.group)?;
    let partition = partition(context, &topic.record, reset.partition.as_ref())?;
    if !exists(context, &topic.record, &group)? {
        return Err(no_group(&group, &topic.record).into());
    }
    let to = reset
        .to
        .get_as(context.params, "offset", Position::Offset)?;
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::Reset(ResetGroup {
        topic_id: topic.record.id,
        group: group.clone(),
        partition,
        partitions: topic.record.partitions,
        to: Some(to.into()),
    }));
    let target = topic.record.qualified_name();
    draft.audit_object(&context.session, "RESET CONSUMER GROUP", &target, &group);
    let message = format!("Group {group} of {target} reset");
    Ok(draft.into_plan(Answer::done(message))?)
}

/// Returns true if a group exists, with or without options.
fn exists(context: &Context<'_>, topic: &Topic, group: &str) -> Result<bool> {
    let read = context.snapshot();
    // A group that the transaction creates has only its options so far.
    Ok(read.get(&keys::group(topic.id, group))?.is_some()
        || group_options(read, topic, group)?.is_some())
}

/// Begins the plan of a consumer's command. A consumer who may not see the messages of all users
/// has found none in the topic, and none may arrive before the command is applied.
pub(super) fn consumer_draft(context: &Context<'_>, topic: &Found<Topic>) -> Result<Draft> {
    let mut draft = Draft::default();
    draft.expect(still_exists(topic));
    if !context.permissions().consumes_all_owners(&topic.record)? {
        let owned = meta::last_owned_prefix(topic.record.id);
        draft.expect([Expectation::prefix_empty(owned)]);
    }
    Ok(draft)
}

/// Notes in a topic that no longer gets the dead letters of a group of `topic` which tables those
/// that it has can come from.
pub(super) fn end_dead_letters(
    context: &Context<'_>,
    draft: &mut Draft,
    topic: &Topic,
    dead: Option<DeadLetterTopic>,
) -> Result<()> {
    let (read, catalog) = (context.snapshot(), context.catalog());
    if let Some(dead) = dead
        && let Some(found) = catalog.topic_by_id(read, dead.topic_id)?
    {
        let mut dead = Topic::clone(&found.record);
        dead.remember_sources(tables_of(read, catalog, topic)?);
        if dead != *found.record {
            draft.put(found.key, json(&dead));
        }
    }
    Ok(())
}

/// Drops the group with its leases. A consumer that still requests messages creates the group again
/// and starts at the position that its request specifies.
pub(in crate::plan) fn drop(context: &Context<'_>, drop: &statement::DropGroup) -> Result<Plan> {
    context.require(Role::Service, "DROP CONSUMER GROUP")?;
    let topic = context.topic(&drop.topic)?;
    let group = &name(context, "group name", &drop.group)?;
    let (id, target) = (topic.record.id, topic.record.qualified_name());
    let key = keys::group(id, group);
    let options = group_options(context.snapshot(), &topic.record, group)?;
    if options.is_none() && context.snapshot().get(&key)?.is_none() {
        let missing = no_group(group, &topic.record);
        if drop.if_exists {
            return Ok(Plan::nothing(Answer::skipped(&missing.message)));
        }
        return Err(missing.into());
    }
    let mut draft = Draft::default();
    if let Some(options) = options {
        let dead = options.record.dead_letter;
        end_dead_letters(context, &mut draft, &topic.record, dead)?;
        for prefix in queue_keys::group_prefixes(id, group) {
            draft.delete_prefix(&prefix);
        }
    }
    for prefix in keys::group_prefixes(id, group) {
        draft.delete_prefix(&prefix);
    }
    draft.audit_object(&context.session, "DROP CONSUMER GROUP", &target, group);
    let message = format!("Group {group} of {target} dropped");
    Ok(draft.into_plan(Answer::done(message))?)
}

/// Returns `TABLE_NOT_FOUND` for a group.
pub(super) fn no_group(group: &str, topic: &Topic) -> Error {
    let topic = topic.qualified_name();
    let message = format!("consumer group \"{group}\" of topic \"{topic}\" does not exist");
    Error::new(ErrorCode::TableNotFound, message)
}

/// Returns the name of a group or a lease.
pub(super) fn name(
    context: &Context<'_>,
    what: &str,
    given: &Given<String>,
) -> types::Result<String> {
    let name = given.get(context.params, what)?;
    if name.is_empty() || name.len() > NAME_MAX_BYTES {
        return Err(invalid(format!(
            "the {what} must have 1 to {NAME_MAX_BYTES} bytes"
        )));
    }
    Ok(name)
}

pub(super) fn partition(
    context: &Context<'_>,
    topic: &Topic,
    given: Option<&Given<PartitionId>>,
) -> types::Result<Option<PartitionId>> {
    let partition = given.map(|given| given.get(context.params, "PARTITION"));
    match partition.transpose()? {
        Some(partition) if partition >= topic.partitions => Err(invalid(format!(
            "partition {partition} does not exist: topic {} has partitions 0 to {}",
            topic.qualified_name(),
            topic.partitions - 1
        ))),
        partition => Ok(partition),
    }
}

pub(super) fn offsets(
    context: &Context<'_>,
    given: &[Given<Offset>],
) -> types::Result<Vec<Offset>> {
    if given.len() > ACK_OFFSETS_MAX {
        return Err(invalid(format!(
            "OFFSETS can list at most {ACK_OFFSETS_MAX} offsets"
        )));
    }
    let offsets = given.iter();
    offsets
        .map(|offset| offset.get(context.params, "offset"))
        .collect()
}
