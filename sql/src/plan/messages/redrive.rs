//! Plans REDRIVE, which returns dead letters to the groups that failed.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::{corrupt, queues};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::statement::Redrive;
use storage::keys::{Kind, queues as keys, topics};
use storage::{Direction, Key, KeyRange, Pair, Read, purges};
use types::command::{self, CommandKind, DeadLetterId, Expectation};
use types::ids::{Offset, PartitionId, TopicId};
use types::queue::DeadLetterMark;
use types::schema::{Role, Topic};

use super::groups;
use crate::limits::{REDRIVE_MAX, REDRIVE_MAX_BYTES};
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, Plan};

pub(in crate::plan) fn plan(context: &Context<'_>, redrive: &Redrive) -> Result<Plan> {
    context.require(Role::Service, "REDRIVE")?;
    let topic = context.topic(&redrive.topic)?.record;
    let group = redrive.group.as_ref();
    let group = group.map(|group| groups::name(context, "group name", group));
    let group = group.transpose()?;
    let partition = groups::partition(context, &topic, redrive.partition.as_ref())?;
    let offsets = BTreeSet::from_iter(groups::offsets(context, &redrive.offsets)?);
    let existing = queues(context.snapshot(), None)?.into_iter();
    let existing: BTreeSet<_> = existing
        .map(|queue| (queue.topic_id, queue.group))
        .collect();
    let mut draft = Draft::default();
    let (mut letters, mut bytes, mut orphans, mut has_more) = (Vec::new(), 0, 0, false);
    let (mut last, mut taken) = (Vec::new(), 0);
    let (read, facts) = (
        context.unexpected(Reason::Search),
        context.planner.engine().facts(),
    );
    facts.check_conversion(&read)??;
    let (mut used, mut too_large) = (BTreeMap::new(), 0);
    for pair in marks(context, &topic, partition, &offsets)? {
        work::step(1)?;
        let (key, stored) = pair?;
        if let (mark, [_, ..]) = keys::split_mark(&key) {
            // The outcomes of a letter's children return with it.
            bytes += if mark == last { stored.len() as u64 } else { 0 };
            continue;
        }
        let mark =
            DeadLetterMark::decode(&stored[..]).map_err(|e| corrupt(&key, &e.to_string()))?;
        if group.as_ref().is_some_and(|group| *group != mark.group) {
            continue;
        }
        let (partition, offset) =
            keys::split_dead_letter(&key).map_err(|e| corrupt(&key, &e.to_string()))?;
        work::step_over(mark.bytes as usize)?;
        // The marks of many letters are removed after the letters. Apply checks the purge again.
        let letter = topics::message(topic.id, partition, offset);
        let Some(size) = read.get(&letter)?.map(|stored| stored.len() as u64) else {
            continue;
        };
        if purges::is_unfinished(&read, &facts.author(&read, &letter)?)? {
            continue;
        }
        if !existing.contains(&(mark.topic_id, mark.group)) || !facts.has_job(&read, &key)? {
            orphans += 1;
            continue;
        }
        has_more = letters.len() + taken == REDRIVE_MAX || bytes >= REDRIVE_MAX_BYTES;
        if has_more {
            break;
        }
        if !take_room(context, &mut used, (mark.topic_id, &key), size)? {
            too_large += 1;
            continue;
        }
        bytes += mark.bytes;
        last.clone_from(&key);
        // Letters that the transaction has taken still count towards the limits. Otherwise a loop
        // would put any number of them into one commit.
        let note = keys::beside(&key, keys::Beside::Taken);
        if context.snapshot().get(&note)?.is_some() {
            taken += 1;
            continue;
        }
        // Retention removes the oldest letters first.
        if letters
            .last()
            .is_none_or(|last: &DeadLetterId| last.partition != partition)
        {
            draft.expect([Expectation::exists(letter)]);
        }
        letters.push(DeadLetterId { partition, offset });
        draft.expect([Expectation::exists(key)]);
    }
    let count = letters.len();
    let mut message = vec![format!("Returned {count} message(s)")];
    message.extend((orphans > 0).then(|| format!("{orphans} belong to groups that were dropped")));
    let waiting = "stay until their topic has room for them within its retention_max_bytes";
    message.extend((too_large > 0).then(|| format!("{too_large} {waiting}")));
    let first = if taken > 0 { "commit and " } else { "" };
    message.extend(has_more.then(|| format!("more are left, so {first}run the statement again")));
    let answer = Answer::changed(message.join("; "), count as u64, None);
    if letters.is_empty() {
        return Ok(Plan::nothing(answer));
    }
    let topic_id = topic.id;
    draft.command(CommandKind::Redrive(command::Redrive { topic_id, letters }));
    draft.audit_object(
        &context.session,
        "REDRIVE",
        &topic.qualified_name(),
        &message[0],
    );
    Ok(draft.into_plan(answer)?)
}

/// Returns false if retention would remove a job of this topic, once the letter with this mark has
/// returned. Otherwise adds the size of its job to `used`, which has the size of each partition.
fn take_room(
    context: &Context<'_>,
    used: &mut BTreeMap<(TopicId, PartitionId), u64>,
    (topic, mark): (TopicId, &[u8]),
    size: u64,
) -> Result<bool> {
    let (read, facts) = (
        context.unexpected(Reason::Search),
        context.planner.engine().facts(),
    );
    let found = context.catalog().topic_by_id(&read, topic)?;
    let Some(max_bytes) = found.and_then(|found| found.record.retention_max_bytes) else {
        return Ok(true);
    };
    let Some(partition) = facts.copy_needed(&read, mark)? else {
        return Ok(true);
    };
    let used = match used.entry((topic, partition)) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(new) => new.insert(facts.unfinished_bytes(&read, (topic, partition))?),
    };
    let fits = *used + size <= max_bytes;
    *used += if fits { size } else { 0 };
    Ok(fits)
}

/// Returns the records of the selected dead letters that were not returned yet.
///
/// # Errors
/// `INVALID_INPUT` if one of the `offsets` has none.
fn marks<'a>(
    context: &'a Context<'_>,
    topic: &Topic,
    partition: Option<PartitionId>,
    offsets: &BTreeSet<Offset>,
) -> Result<Box<dyn Iterator<Item = storage::Result<Pair>> + 'a>> {
    let read = context.snapshot();
    let key = |offset| keys::dead_letter(topic.id, partition.unwrap_or(0), offset);
    if offsets.is_empty() {
        let range = match partition {
            Some(_) => KeyRange::new(key(0), key(Offset::MAX)),
            None => KeyRange::prefix(&topics::topic_prefix(Kind::DeadLetter, topic.id)),
        };
        return Ok(read.scan(&range, Direction::Forward));
    }
    let mut marks = Vec::with_capacity(offsets.len());
    for offset in offsets {
        work::step(1)?;
        read.get(&key(*offset))?.ok_or_else(|| {
            invalid(format!(
                "offset {offset} in partition {} of {} is no dead letter, or its job was redriven or has \
                 ended",
                partition.unwrap_or(0),
                topic.qualified_name()
            ))
        })?;
        marks.push(key(*offset));
    }
    // A record has the steps of its message, so only one is in memory at a time.
    let load = move |key: Key| read.scan(&KeyRange::prefix(&key), Direction::Forward);
    Ok(Box::new(marks.into_iter().flat_map(load)))
}
