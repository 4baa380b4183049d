//! Applies changes of keys, and appends the messages that row changes cause.

use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, meta, rows};
use storage::{Batch, Direction, KeyRange, Read, file_copies, file_uses, search};
use topics::changes::Recorder;
use types::Feature;
use types::command::{Change, Publish, Write};
use types::ids::{LogIndex, Version};
use types::outcome::{AppendedRange, CommandResult};
use types::planted;

use super::context::EntryContext;
use super::user_bytes::Counter;

/// Deletes the ranges, and then makes the changes in order. Each value is stored with its version
/// in front. If the table of a row feeds topics, the change also appends its messages to the same
/// batch. If clients follow the table, the change is also added to its change log.
pub(super) fn run(
    batch: &mut Batch,
    context: &mut EntryContext,
    write: &Write,
) -> storage::Result<CommandResult> {
    let mut recorder = (Feature::ChangeLogs.is_in(context.apply_version)).then(Recorder::default);
    let mut counter = Counter::open(batch)?;
    for range in &write.delete_ranges {
        if let Some(recorder) = &mut recorder {
            recorder.range(batch, &range.start, || context.next().version)?;
        }
        let range = KeyRange::new(range.start.as_ref(), range.end.as_ref());
        if let Some(counter) = &counter {
            counter.range(batch, &range)?;
        }
        // The plan that drops a group cannot name keys that older builds do not know.
        if Kind::of(&range.start) == Some(Kind::Group) {
            topics::groups::forget_steps(batch, &range.start)?;
            topics::groups::forget_history(batch, &range.start)?;
            topics::groups::forget_children(batch, &range.start)?;
        }
        // The plan that drops a topic cannot name the jobs of its dead letters either.
        if Kind::of(&range.start) == Some(Kind::DeadLetter) {
            topics::groups::remove_letters(batch, context.peek(), range)?;
            continue;
        }
        if Feature::ScheduledRanges.is_in(context.apply_version) {
            delete_due_times(batch, &range)?;
        }
        for beside in search::ranges_beside(&range) {
            let first = batch.scan(&beside, Direction::Forward).next();
            if first.transpose()?.is_some() {
                if let Some(counter) = &counter {
                    counter.range(batch, &beside)?;
                }
                batch.delete_range(beside);
            }
        }
        batch.delete_range(range);
    }
    let mut appended = Vec::new();
    let count = write.changes.len();
    for at in 0..count {
        // All nodes must use the same order, or their offsets would differ.
        let change = &write.changes[planted::place(at, count)];
        if let Some(counter) = &mut counter {
            counter.change(batch, &change.key, change.after.as_deref())?;
        }
        apply_change(batch, context, change, recorder.as_mut(), &mut appended)?;
    }
    if let Some(counter) = counter {
        counter.finish(batch)?;
    }
    if Feature::LastWrites.is_in(context.apply_version) {
        record_last_writes(batch, context.index, write);
    }
    Ok(CommandResult::Written(appended))
}

/// If a range has the scheduled messages of one owner, deletes their keys in the index by time. A
/// plan that named them would miss those of concurrent writes.
fn delete_due_times(batch: &mut Batch, range: &KeyRange) -> storage::Result<()> {
    if ScheduleKeys::split_pending(&range.start).is_some_and(|(_, owner)| !owner.is_empty()) {
        let pairs = batch.scan(range, Direction::Forward);
        let times = pairs.map(|pair| pair.map(|(key, stored)| ScheduleKeys::due_of(&key, &stored)));
        for key in times
            .collect::<storage::Result<Vec<_>>>()?
            .into_iter()
            .flatten()
        {
            batch.delete(key);
        }
    }
    Ok(())
}

/// Appends messages without changing rows.
pub(super) fn publish(
    batch: &mut Batch,
    context: &mut EntryContext,
    publish: &Publish,
) -> storage::Result<CommandResult> {
    let mut appended = Vec::new();
    for message in &publish.messages {
        let (at, body) = (context.next(), Some(&message.body[..]));
        topics::append::append(batch, at, &message.event, body, &mut appended)?;
    }
    Ok(CommandResult::Written(appended))
}

/// Stores the log index for each table whose rows have changed. With it, a plan can expect that a
/// table of any size is unchanged.
fn record_last_writes(batch: &mut Batch, index: LogIndex, write: &Write) {
    let value = Version { index, ordinal: 0 }.to_bytes();
    for range in &write.delete_ranges {
        let Some(table) = rows::storage_id(&range.start) else {
            continue;
        };
        match range
            .start
            .strip_prefix(rows::table_prefix(table).as_slice())
        {
            Some([]) => batch.delete(meta::last_write(table)),
            Some(_) => batch.put(meta::last_write(table), value),
            // The range has index entries.
            None => {}
        }
    }
    let mut previous = None;
    for change in &write.changes {
        if let Some(table) = rows::storage_id(&change.key)
            && previous.replace(table) != Some(table)
        {
            batch.put(meta::last_write(table), value);
        }
    }
}

fn apply_change(
    batch: &mut Batch,
    context: &mut EntryContext,
    change: &Change,
    recorder: Option<&mut Recorder>,
    appended: &mut Vec<AppendedRange>,
) -> storage::Result<()> {
    let at = context.next();
    if Kind::of(&change.key) == Some(Kind::Search) {
        let entry = (&change.key[..], change.after.as_deref());
        search::follow(batch, at.version, entry, &mut context.posting_bytes)?;
    }
    if Kind::of(&change.key) == Some(Kind::File) {
        file_copies::follow(batch, at.version, &change.key, change.after.is_none())?;
    }
    let after = change.after.as_ref();
    let after = after.map(|value| versioned(at.version, value));
    if let Some(recorder) = recorder {
        recorder.change(batch, at.version, &change.key, after.as_deref())?;
    }
    match after {
        Some(value) => batch.put(&change.key[..], value),
        None => batch.delete(&change.key[..]),
    }
    if let (Some(Kind::Row), Some(row)) = (Kind::of(&change.key), &change.after) {
        file_uses::add(batch, at.version, &change.key, row)?;
    }
    match &change.event {
        Some(event) => topics::append::append(batch, at, event, change.after.as_deref(), appended),
        None => Ok(()),
    }
}

/// Returns the value with its version in front.
pub(super) fn versioned(version: Version, value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(Version::LEN + value.len());
    bytes.extend_from_slice(&version.to_bytes());
    bytes.extend_from_slice(value);
    bytes
}
