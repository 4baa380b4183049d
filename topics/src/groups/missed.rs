//! Counts the messages that retention or CLEAR TOPIC removes before a group is done with them.
//!
//! A group adds them to [`Cursor::dropped`] when its position moves past them. Without options,
//! that takes a claim or a reset, so readers add the messages that are still [`uncounted`].

use std::ops::Range;

use storage::{Batch, Direction, KeyRange, Read, keys};
use types::Feature;
use types::ids::Offset;

use super::queue::records::Place;
use super::record::{self, Cursor};
use super::segment::Segment;
use crate::{ApplyContext, Tail};

/// Returns the number of messages below the floor that are neither done nor in the index of a
/// queue. `window` goes from the cursor's `committed` to its `next` or `copies_end`, whichever is
/// later. Readers do not count leased messages, because their workers can still acknowledge them.
pub fn uncounted(
    read: &dyn Read,
    (topic, group, partition): Place<'_>,
    window: Range<Offset>,
    floor: Offset,
    counts_leased: bool,
) -> storage::Result<u64> {
    let mut count = floor.saturating_sub(window.end);
    let end = window.end.min(floor);
    if window.start < end {
        let key = |offset| keys::topics::segment(topic, group, partition, offset);
        let segments = KeyRange::new(key(window.start), key(end));
        for pair in read.scan(&segments, Direction::Forward) {
            let (key, stored) = pair?;
            let segment = Segment::decode(&key, &stored)?;
            if counts_leased || segment.state.lease().is_none() {
                count += segment.open().min(end - segment.start);
            }
        }
    }
    Ok(count)
}

/// Counts the [`uncounted`] messages of a partition. The caller must then move the position.
pub fn count_before_reset(
    batch: &mut Batch,
    at: ApplyContext,
    place: Place<'_>,
) -> storage::Result<()> {
    let (topic, group, partition) = place;
    let key = keys::topics::cursor(topic, group, partition);
    if Feature::MissedMessages.is_in(at.apply_version)
        && let Some(mut cursor) = record::load::<Cursor>(batch, &key)?
    {
        let floor = Tail::load(batch, topic, partition)?.earliest;
        let window = cursor.committed..cursor.next.max(cursor.copies_end);
        cursor.dropped += uncounted(batch, place, window, floor, true)?;
        record::store(batch, key, &cursor);
    }
    Ok(())
}
