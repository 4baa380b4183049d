//! Tells whether a queue will still deliver a message, without opening its index.

use storage::keys::queues::{Part, job_copy};
use storage::{Read, Result, keys};
use types::ids::Offset;

use super::lists::Records;
use super::records::{Item, Place};
use crate::groups::record::{self, Cursor};

/// Returns the item of a message, if the index has one.
pub fn item(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<Option<Item>> {
    Records::new(place, Part::Item).get(read, offset)
}

/// Returns true if the index has yet to reach a message, or its copy.
pub fn is_ahead(
    read: &dyn Read,
    place: Place<'_>,
    cursor: &Cursor,
    offset: Offset,
) -> Result<bool> {
    let copy = || read.get(&job_copy(place.0, place.1, place.2, offset));
    Ok(cursor.queue.is_some()
        && offset >= cursor.next
        && (offset >= cursor.copies_end || copy()?.is_some()))
}

/// Returns true if a message is in the index, or the index has yet to reach it.
pub fn is_unfinished(read: &dyn Read, place: Place<'_>, offset: Offset) -> Result<bool> {
    let cursor = record::load(read, &keys::topics::cursor(place.0, place.1, place.2))?;
    Ok(is_ahead(read, place, &cursor.unwrap_or_default(), offset)?
        || item(read, place, offset)?.is_some())
}
