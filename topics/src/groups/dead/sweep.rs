//! Ends the jobs whose dead letters retention, CLEAR TOPIC or DROP TOPIC has removed.
//!
//! The command that removes the letters ends the first jobs, and records the range of the other
//! marks. The leader then proposes the rest in steps.

use storage::check::under;
use storage::keys::children::{SWEEP, prefix};
use storage::keys::queues::split_mark;
use storage::{Batch, Direction, KeyRange, Read, Result};
use types::Feature;

use super::letter;
use crate::ApplyContext;
use crate::limits::SWEEP_MAX;

/// Removes the marks in a range, now or in later commands.
pub fn remove_letters(batch: &mut Batch, at: ApplyContext, marks: KeyRange) -> Result<()> {
    if !Feature::DeadJobs.is_in(at.apply_version) {
        batch.delete_range(marks);
        return Ok(());
    }
    let mut first = Vec::new();
    for pair in batch.scan(&marks, Direction::Forward) {
        let (key, _) = pair?;
        first.extend(split_mark(&key).1.is_empty().then_some(key));
        if first.len() > SWEEP_MAX {
            break;
        }
    }
    if let Some(rest) = first.split_off(first.len().min(SWEEP_MAX)).pop() {
        let end = marks.end.unwrap_or_default();
        batch.put(prefix(SWEEP).with(&rest), end);
    }
    (first.iter()).try_for_each(|mark| letter::remove(batch, letter::place_of(mark)?))
}

/// Returns the ranges of the marks that have yet to be removed.
pub fn ranges(read: &dyn Read) -> impl Iterator<Item = Result<KeyRange>> + '_ {
    let sweeps = prefix(SWEEP);
    under(read, &sweeps).map(move |pair| {
        let (key, end) = pair?;
        Ok(KeyRange::new(&key[sweeps.len()..], end))
    })
}

/// Removes the next marks, if some are left.
pub fn step(batch: &mut Batch, at: ApplyContext) -> Result<()> {
    let Some(marks) = ranges(batch).next().transpose()? else {
        return Ok(());
    };
    batch.delete([&prefix(SWEEP)[..], &marks.start].concat());
    remove_letters(batch, at, marks)
}
