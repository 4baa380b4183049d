//! Makes a group done with a message that is erased.

use storage::check::under;
use storage::keys::{self, Kind};
use storage::{Batch, Read, Result};
use types::command::Release;
use types::ids::{Offset, TopicId};

use super::dead::letter;
use super::lease_id::LeaseId;
use super::partition::GroupPartition;
use super::queue::index::{Index, LetGo};
use super::queue::records::Place;
use super::queue::repair::indexed_options;
use super::record::{self, Cursor};
use super::release::release;
use super::segment::SegmentState;
use super::steps::kept;
use crate::ApplyContext;

/// Returns the names of a topic's groups.
pub fn groups(read: &dyn Read, topic: TopicId) -> Result<Vec<String>> {
    let name = |(key, _): (Vec<u8>, Vec<u8>)| match keys::topics::split_group(&key) {
        Ok((_, group)) => Ok(group),
        Err(error) => Err(record::corrupt(&key, &error.to_string())),
    };
    let prefix = keys::topics::topic_prefix(Kind::Group, topic);
    under(read, &prefix).map(|pair| name(pair?)).collect()
}

/// Marks a message as done if the group has reached it. The whole lease that holds it ends, so that
/// its worker can commit nothing more. The other messages of that lease are released.
pub fn forget(batch: &mut Batch, at: ApplyContext, place: Place<'_>, offset: Offset) -> Result<()> {
    let (topic, group, partition) = place;
    let key = keys::topics::cursor(topic, group, partition);
    let Some(mut cursor) = record::load::<Cursor>(batch, &key)? else {
        return Ok(());
    };
    letter::end(batch, place, offset)?;
    if (cursor.next..cursor.kept_end).contains(&offset) {
        kept::forget(batch, place, &mut cursor, offset..offset + 1)?;
        record::store(batch, key.to_vec(), &cursor);
    }
    if offset >= cursor.next
        && cursor.copies_ahead() > 0
        && let Some(options) = indexed_options(batch, topic, group)?
    {
        let mut index = Index::open(batch, at, place, &options)?;
        index.forget_copy(offset)?;
        index.finish()?;
    }
    if !(cursor.committed..cursor.next).contains(&offset) {
        return Ok(());
    }
    if let Some(lease) = holder(batch, at, place, offset)? {
        let command = Release {
            topic_id: topic,
            group: group.to_owned(),
            lease_id: lease.text(),
            ..Release::default()
        };
        release(batch, at, &command)?.map_err(|error| record::corrupt(&key, &error.message))?;
    }
    if let Some(options) = indexed_options(batch, topic, group)? {
        let mut index = Index::open(batch, at, place, &options)?;
        if index.get(offset)?.is_some() {
            index.remove(offset, LetGo::Lost)?;
        }
        index.finish()?;
    } else if let Some(mut work) = GroupPartition::open(batch, at, topic, group, partition)? {
        // The release may have made the offset fresh again.
        if offset < work.cursor().next {
            let range = offset..offset + 1;
            work.rewrite(&[range], |_| SegmentState::Done)?;
        }
        work.finish()?;
    }
    Ok(())
}

/// Returns the lease that holds an offset.
fn holder(
    batch: &mut Batch,
    at: ApplyContext,
    place: Place<'_>,
    offset: Offset,
) -> Result<Option<LeaseId>> {
    let (topic, group, partition) = place;
    if let Some(options) = indexed_options(batch, topic, group)? {
        let item = Index::open(batch, at, place, &options)?.get(offset)?;
        return Ok(item.and_then(|item| item.lease()));
    }
    let Some(work) = GroupPartition::open(batch, at, topic, group, partition)? else {
        return Ok(None);
    };
    let segment = work.segments(&(offset..offset + 1))?.pop();
    Ok(segment.and_then(|segment| segment.state.lease()))
}
