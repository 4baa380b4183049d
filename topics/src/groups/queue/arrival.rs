//! Adds a message to the queues of its topic, in the commit that appends it.

use storage::Batch;
use types::ids::{Offset, PartitionId, TopicId};

use super::index::Index;
use super::{options, repair};
use crate::ApplyContext;
use crate::message::Message;

/// Indexes a new message for all queues that have indexed the messages before it.
pub fn index(
    batch: &mut Batch,
    at: ApplyContext,
    (topic, partition): (TopicId, PartitionId),
    offset: Offset,
    message: &Message<'_>,
) -> storage::Result<()> {
    for (_, group, options) in options::all(batch, Some(topic))? {
        let opened = Index::open(batch, at, (topic, &group, partition), &options);
        match opened {
            Ok(mut index) => {
                if index.cursor.next == offset {
                    index.add_next(message)?;
                }
                index.finish()?;
            }
            Err(error) => {
                if !repair::remove_unindexed(batch, topic, &group)? {
                    return Err(error);
                }
            }
        }
    }
    Ok(())
}
