//! The steps that outlive a reset.
//!
//! They stay under their keys, from [`Cursor::next`] to [`Cursor::kept_end`]. A message has them
//! again when its group reaches it, and loses them if the group moves past it in another way.

use std::ops::Range;

use storage::check::under;
use storage::keys::{self, Kind};
use storage::{Batch, Direction, KeyRange, Read, Result};
use types::ids::Offset;

use super::stored::{Head, Stored, forget_range, head_key, offset_in};
use crate::groups::queue::records::Place;
use crate::groups::record::{self, Cursor};

/// Removes the steps below an offset, and keeps the other steps and cancels. Returns the cursor at
/// that offset.
pub fn move_to(batch: &mut Batch, place: Place<'_>, before: &Cursor, to: Offset) -> Result<Cursor> {
    let prefix = |kind| keys::topics::group_partition_prefix(kind, place.0, place.1, place.2);
    for (key, _) in under(batch, &prefix(Kind::Cancel)).collect::<Result<Vec<_>>>()? {
        let mut stored = Stored::open(batch, place, offset_in(&key)?)?;
        stored.head.is_cancelled = true;
        stored.finish(batch);
        batch.delete(key);
    }
    let removed = forget_range(batch, place, 0..to)?;
    let all = KeyRange::prefix(&prefix(Kind::Step));
    let last = batch.scan(&all, Direction::Reverse).next().transpose()?;
    let last = last.map(|(key, _)| offset_in(&key)).transpose()?;
    Ok(Cursor {
        with_steps: before.with_steps.saturating_sub(removed),
        kept_end: last.map_or(0, |last| last + 1),
        ..before.moved_to(to)
    })
}

/// Returns the head of the message at [`Cursor::next`], if it has kept steps.
pub fn next_head(read: &dyn Read, place: Place<'_>, cursor: &Cursor) -> Result<Option<Head>> {
    match cursor.next < cursor.kept_end {
        true => record::load(read, &head_key(place, cursor.next)),
        false => Ok(None),
    }
}

/// Removes the kept steps of these offsets. The caller stores the cursor.
pub fn forget(
    batch: &mut Batch,
    place: Place<'_>,
    cursor: &mut Cursor,
    offsets: Range<Offset>,
) -> Result<()> {
    let kept = offsets.start.max(cursor.next)..offsets.end.min(cursor.kept_end);
    let removed = forget_range(batch, place, kept)?;
    cursor.with_steps = cursor.with_steps.saturating_sub(removed);
    Ok(())
}
