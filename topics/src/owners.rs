//! Marks the partitions that have messages of users. Only consumers who may see the messages of all
//! users can use the groups of such a topic.

use storage::keys::meta::last_owned;
use storage::{Batch, Error, Read};
use types::Feature;
use types::ids::{Offset, PartitionId, TopicId};

use crate::ApplyContext;

/// Records that the message which was just appended at `offset` belongs to a user.
pub fn mark(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, partition): (TopicId, PartitionId),
    offset: Offset,
) {
    if Feature::OwnerMarks.is_in(at.apply_version) {
        batch.put(last_owned(topic, partition), offset.to_be_bytes());
    }
}

/// Same as [`mark`] for a group's copy of a message, which may be older than the marked one.
pub fn mark_copy(
    batch: &mut Batch,
    (topic, partition): (TopicId, PartitionId),
    offset: Offset,
) -> storage::Result<()> {
    let (key, offset) = (last_owned(topic, partition), offset.to_be_bytes().to_vec());
    if batch.get(&key)?.is_none_or(|last| last < offset) {
        batch.put(key, offset);
    }
    Ok(())
}

/// Removes the mark of a partition unless it has a message of a user from `floor` on.
pub fn forget_below(
    batch: &mut Batch,
    (topic, partition): (TopicId, PartitionId),
    floor: Offset,
) -> storage::Result<()> {
    let key = last_owned(topic, partition);
    let Some(stored) = batch.get(&key)? else {
        return Ok(());
    };
    let last = stored.as_slice().try_into().map_err(|_| Error::Corrupt {
        what: format!("the value of {key:02x?} is not an offset"),
    })?;
    if Offset::from_be_bytes(last) < floor {
        batch.delete(key);
    }
    Ok(())
}
