//! Prepares groups for a new cluster that was restored from a backup.

use std::ops::Range;

use storage::keys::{self, Kind};
use storage::{Batch, Direction, KeyRange, Read};
use types::ids::{Offset, PartitionId, TopicId};

use super::partition::GroupPartition;
use super::queue::{self, repair::indexed_options};
use super::record::{self, Group};
use super::releaser::Releaser;
use super::segment::SegmentState;
use crate::ApplyContext;

/// Ends all leases of a group, even those that were fully acknowledged. The messages that they held
/// can be granted again at once; the earlier deliveries still count. Also records that the group is
/// in use. Otherwise a group from an old backup would soon be removed.
pub fn restore(
    batch: &mut Batch,
    at: ApplyContext,
    topic: TopicId,
    group: &str,
) -> storage::Result<()> {
    let options = indexed_options(batch, topic, group)?;
    for partition in partitions(batch, topic, group)? {
        if let Some(options) = &options {
            queue::settle::end_leases(batch, at, (topic, group, partition), options)?;
            continue;
        }
        let Some(mut work) = GroupPartition::open(batch, at, topic, group, partition)? else {
            continue;
        };
        let all = work.cursor().committed..work.cursor().next;
        let leased: Vec<Range<Offset>> = work
            .segments(&all)?
            .iter()
            .filter(|segment| segment.state.lease().is_some())
            .map(|segment| segment.start..segment.end)
            .collect();
        work.rewrite(&leased, |piece| SegmentState::Ready {
            not_before: at.lease_time,
            deliveries: piece.state.deliveries(),
            releaser: Releaser::ANYBODY,
        })?;
        work.finish()?;
    }
    for kind in [Kind::Lease, Kind::LeaseEnd] {
        let all = keys::topics::group_prefix(kind, topic, group);
        batch.delete_range(KeyRange::prefix(&all));
    }
    let key = keys::topics::group(topic, group);
    if let Some(record) = record::load::<Group>(batch, &key)? {
        let used = Group {
            used_at: at.wall_time,
            ..record
        };
        record::store(batch, key, &used);
    }
    Ok(())
}

/// The partitions in which the group has a position.
fn partitions(batch: &Batch, topic: TopicId, group: &str) -> storage::Result<Vec<PartitionId>> {
    let cursors = keys::topics::group_prefix(Kind::Cursor, topic, group);
    let partition = |pair: storage::Result<storage::Pair>| -> storage::Result<PartitionId> {
        let (key, _) = pair?;
        let (_, _, partition) =
            keys::topics::split_cursor(&key).map_err(|e| record::corrupt(&key, &e.to_string()))?;
        Ok(partition)
    };
    batch
        .scan(&KeyRange::prefix(&cursors), Direction::Forward)
        .map(partition)
        .collect()
}

#[cfg(test)]
mod tests {
    use types::ErrorCode;
    use types::command::{Ack, Claim, Position};
    use types::ids::LeaseTimeMs;
    use types::outcome::{CommandResult, Grant};

    use super::super::tests::{GROUP, TOPIC, World};
    use super::super::{ack, claim, position};
    use super::*;

    fn claimed(world: &mut World, limit: u32, now: LeaseTimeMs) -> Grant {
        let command = Claim {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            partition: None,
            partitions: 1,
            start: Some(Position::Earliest(true).into()),
            consumer_id: String::new(),
            limit,
            lease_ms: 60_000,
            max_bytes: 0,
            hash: 0,
        };
        match world.apply(now, |batch, at| claim(batch, at, &command)) {
            Ok(CommandResult::Granted(grant)) => grant,
            other => panic!("nothing was granted: {other:?}"),
        }
    }

    #[test]
    fn leases_end_and_the_position_stays() {
        let mut world = World::new();
        for _ in 0..6 {
            world.append(0);
        }
        let ack_of = |grant: &Grant| Ack {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            lease_id: grant.lease_id.clone(),
            ..Ack::default()
        };
        let (done, open) = (claimed(&mut world, 2, 1), claimed(&mut world, 2, 1));
        let acked = world.apply(1, |batch, at| ack(batch, at, &ack_of(&done)));
        assert!(acked.is_ok(), "{acked:?}");

        let restored = world.apply(2, |batch, at| {
            restore(batch, at, TOPIC, GROUP)?;
            Ok(Ok(()))
        });
        assert_eq!(restored, Ok(()));
        let state = world.snapshot();
        let now = position(&*state, TOPIC, GROUP, 0).unwrap().unwrap();
        assert_eq!((now.committed, now.next, now.in_flight), (2, 4, 2));
        for lease in [&done, &open] {
            let late = world.apply(3, |batch, at| ack(batch, at, &ack_of(lease)));
            assert_eq!(late.unwrap_err().code, ErrorCode::LeaseLost);
        }
        let again = claimed(&mut world, 2, 3);
        let first = again.ranges.first().unwrap();
        assert_eq!((first.start, first.deliveries), (2, 2));
    }
}
