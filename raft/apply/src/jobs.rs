//! Applies the steps of background jobs.

use storage::keys::{Kind, catalog};
use storage::{Batch, Direction, Error, KeyRange, Read, search};
use topics::ApplyContext;
use types::command::{BuiltEntry, JobStep};
use types::ids::Version;
use types::outcome::CommandResult;
use types::{Error as Refusal, ErrorCode, Feature};

use super::context::EntryContext;
use super::starts_with_version;
use super::user_bytes::Counter;
use super::write::versioned;

/// Adds the new index entries of a step, and stores the job's record. Skips the entries of rows
/// that have changed since the step was planned. Refuses the step with `UNIQUE_VIOLATION` if
/// another row already has the key of an entry.
pub(super) fn step(
    batch: &mut Batch,
    context: &mut EntryContext,
    step: &JobStep,
) -> storage::Result<types::Result<CommandResult>> {
    // Reading the rows takes most of the time, and is not necessary if no other entry or envelope
    // can have changed them.
    let read_before = step.read_at.and_then(|read_at| read_at.checked_add(1));
    let is_current = context.is_first_envelope && read_before == Some(context.index);
    let is_unchanged = match is_current {
        true => vec![true; step.entries.len()],
        false => unchanged_rows(batch, &step.entries)?,
    };
    let mut counter = Counter::open(batch)?;
    for (entry, is_unchanged) in step.entries.iter().zip(is_unchanged) {
        let at = context.next();
        if !is_unchanged {
            continue;
        }
        // The key of an entry contains the key of its row, except in a UNIQUE index.
        let replaces = Feature::ReplacedEntries.is_in(context.apply_version)
            && Kind::of(&entry.key) == Some(Kind::Index);
        if Kind::of(&entry.key) == Some(Kind::Search) {
            let (key, value) = (&entry.key[..], Some(&entry.primary_key[..]));
            if let Some(counter) = &mut counter {
                counter.change(batch, key, value)?;
            }
            search::follow(batch, at.version, (key, value), &mut context.posting_bytes)?;
        } else if !replaces && let Some(stored) = batch.get(&entry.key)? {
            if primary_key(&stored)? != entry.primary_key {
                let message = "another row has the same values in a UNIQUE index";
                return Ok(Err(Refusal::new(ErrorCode::UniqueViolation, message)));
            }
            // An earlier step or a write has added the entry.
            continue;
        }
        put(batch, at, entry.key.to_vec(), &entry.primary_key);
    }
    if let Some(counter) = counter {
        counter.finish(batch)?;
    }
    let at = context.next();
    put(batch, at, catalog::job(step.job_id).into(), &step.record);
    Ok(Ok(CommandResult::Done))
}

/// Returns for each entry whether its row still has the version from which the entry was made. A
/// step has read consecutive rows of one table, so one scan is much faster than a lookup of each.
fn unchanged_rows(batch: &Batch, entries: &[BuiltEntry]) -> storage::Result<Vec<bool>> {
    let mut is_unchanged = vec![false; entries.len()];
    let mut sorted: Vec<(usize, &BuiltEntry)> = entries.iter().enumerate().collect();
    sorted.sort_by_key(|&(_, entry)| &entry.row_key);
    let (Some((_, first)), Some((_, last))) = (sorted.first(), sorted.last()) else {
        return Ok(is_unchanged);
    };
    let range = KeyRange {
        start: first.row_key.to_vec().into(),
        ..KeyRange::only(last.row_key.to_vec())
    };
    let mut sorted = sorted.into_iter().peekable();
    for pair in batch.scan(&range, Direction::Forward) {
        let (key, row) = pair?;
        while let Some((at, entry)) = sorted.next_if(|(_, entry)| entry.row_key[..] <= key[..]) {
            let seen = Version {
                index: entry.version_index,
                ordinal: entry.version_ordinal,
            };
            is_unchanged[at] = entry.row_key == key && starts_with_version(&row, seen);
        }
    }
    Ok(is_unchanged)
}

/// Returns the primary key in the value of an index entry.
fn primary_key(stored: &[u8]) -> storage::Result<&[u8]> {
    let (_, primary_key) = Version::split(stored).ok_or_else(|| Error::Corrupt {
        what: "an index entry is too short to contain a version".to_owned(),
    })?;
    Ok(primary_key)
}

fn put(batch: &mut Batch, at: ApplyContext, key: Vec<u8>, value: &[u8]) {
    batch.put(key, versioned(at.version, value));
}
