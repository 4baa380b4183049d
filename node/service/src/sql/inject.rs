//! Gives the planner what it must not create itself, because its result may depend only on its
//! inputs: unique ids and facts about the cluster.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use rand::RngExt;
use sql::query::{
    ActivityRow, ActivityScope, ClusterRow, GroupRow, PendingScan, SystemFacts, TopicOffsetRow,
    WakeUpStatus,
};
use sql::{Catalog, Entropy};
use storage::Read;
use topics::groups::GroupPosition;
use types::ids::{NodeId, Offset, PartitionId, TopicId, WallTimeUs};
use types::schema::Topic;

use crate::requests::dispatch::Dispatcher;
use crate::sql::{Inspection, Inspector};

/// Generates unique ids. A process must have only one generator, because two could create the same
/// snowflake id.
pub struct Ids {
    node_id: NodeId,
    ulids: Mutex<ulid::Generator>,
    /// The last UUID of version 7, without the bits of its version and its variant.
    uuid_v7: Mutex<u128>,
    snowflake: Mutex<(i64, u16)>,
}

/// Start of the time in snowflake ids: 2024-01-01, in milliseconds since 1970.
const SNOWFLAKE_EPOCH_MS: i64 = 1_704_067_200_000;
/// Bits of a snowflake id for the counter within a millisecond.
const SNOWFLAKE_COUNT_BITS: u32 = 12;
const SNOWFLAKE_NODE_BITS: u32 = 10;
/// Bits of a UUID of version 7 that follow its time, except for its version and its variant.
const UUID_RANDOM_BITS: u32 = 74;
/// Number of these bits that follow the variant.
const UUID_LOW_BITS: u32 = 62;
/// Bits of the random distance between two UUIDs of one millisecond, which keeps the second from
/// being guessed.
const UUID_STEP_BITS: u32 = 48;

impl Ids {
    /// Returns the generator of a node.
    pub fn new(node_id: NodeId) -> Ids {
        Ids {
            node_id,
            ulids: Mutex::new(ulid::Generator::new()),
            uuid_v7: Mutex::new(0),
            snowflake: Mutex::new((0, 0)),
        }
    }
}

impl Entropy for Ids {
    fn ulid(&self, now: WallTimeUs) -> String {
        let millis = u64::try_from(now.div_euclid(1_000)).unwrap_or(0);
        let time = UNIX_EPOCH + Duration::from_millis(millis);
        let mut generator = self.ulids.lock();
        match generator.generate_from_datetime(time) {
            Ok(id) => id.to_string(),
            // More than 2^80 ids in one millisecond: continue with random ids, which may not
            // ascend.
            Err(_) => ulid::Ulid::from_parts(millis, rand::rng().random()).to_string(),
        }
    }

    fn uuid_v7(&self, now: WallTimeUs) -> [u8; 16] {
        let millis = u128::try_from(now.div_euclid(1_000)).unwrap_or(0);
        let random = |bits: u32| rand::rng().random::<u128>() >> (u128::BITS - bits);
        let mut last = self.uuid_v7.lock();
        *last = match millis > (*last >> UUID_RANDOM_BITS) {
            true => (millis << UUID_RANDOM_BITS) | random(UUID_RANDOM_BITS),
            // An overflow moves the id to the next millisecond.
            false => *last + 1 + random(UUID_STEP_BITS),
        };
        let (high, low) = (*last >> UUID_LOW_BITS, *last % (1 << UUID_LOW_BITS));
        // The time, the version 7, 12 more bits, the variant 2, and the other bits.
        let time = high >> 12;
        ((time << 80) | (7 << 76) | ((high & 0xfff) << 64) | (2 << 62) | low).to_be_bytes()
    }

    fn uuid_v4(&self) -> [u8; 16] {
        uuid::Builder::from_random_bytes(rand::rng().random())
            .into_uuid()
            .into_bytes()
    }

    fn snowflake_id(&self, now: WallTimeUs) -> i64 {
        let mut last = self.snowflake.lock();
        let millis = now.div_euclid(1_000).max(last.0);
        *last = match (millis == last.0, last.1 + 1) {
            (true, count) if count < 1 << SNOWFLAKE_COUNT_BITS => (millis, count),
            // The counter of this millisecond is exhausted, so use the next millisecond.
            (true, _) => (millis + 1, 0),
            (false, _) => (millis, 0),
        };
        let since = (last.0 - SNOWFLAKE_EPOCH_MS).max(0);
        let node = i64::try_from(self.node_id % (1 << SNOWFLAKE_NODE_BITS)).unwrap_or(0);
        (since << (SNOWFLAKE_COUNT_BITS + SNOWFLAKE_NODE_BITS))
            | (node << SNOWFLAKE_COUNT_BITS)
            | i64::from(last.1)
    }
}

/// The contents of `system.cluster`, refreshed regularly in the background.
pub struct ClusterFacts {
    catalog: Catalog,
    rows: Mutex<Arc<Vec<ClusterRow>>>,
    started_at: WallTimeUs,
    inspector: Inspector,
}

impl ClusterFacts {
    /// Creates facts without any members, when the server starts. `catalog` provides the names of
    /// topics.
    pub fn new(catalog: Catalog) -> ClusterFacts {
        let since = UNIX_EPOCH.elapsed().unwrap_or_default();
        ClusterFacts {
            catalog,
            rows: Mutex::default(),
            inspector: Inspector::default(),
            started_at: WallTimeUs::try_from(since.as_micros()).unwrap_or(WallTimeUs::MAX),
        }
    }

    /// Lets queries ask the members for their activity, until the runtime ends.
    pub fn ask_through(&self, raft: raft::Raft, dispatcher: Dispatcher) {
        self.inspector.start(raft, Arc::new(dispatcher));
    }

    /// Returns the URLs of the members for clients.
    pub fn urls(&self) -> Vec<String> {
        self.rows
            .lock()
            .iter()
            .map(|row| row.api_addr.clone())
            .collect()
    }

    fn silent_members(&self) -> BTreeSet<NodeId> {
        let rows = self.rows.lock();
        let silent = rows.iter().filter(|row| row.status == "unreachable");
        silent.map(|row| row.node_id).collect()
    }

    /// Replaces the rows that queries see.
    pub fn set(&self, rows: Vec<ClusterRow>) {
        *self.rows.lock() = Arc::new(rows);
    }
}

impl SystemFacts for ClusterFacts {
    fn consumer_groups(
        &self,
        read: &dyn Read,
        topic: &Topic,
        group: Option<&str>,
        now: WallTimeUs,
    ) -> storage::Result<Vec<GroupRow>> {
        let row = |position: storage::Result<GroupPosition>| group_row(read, position?, now);
        let Some(group) = group else {
            let positions = topics::groups::positions(read, Some(topic.id));
            return positions.map(row).collect();
        };
        let of = |partition| topics::groups::position(read, topic.id, group, partition).transpose();
        (0..topic.partitions).filter_map(of).map(row).collect()
    }

    fn pending_messages<'a>(
        &self,
        read: &'a dyn Read,
        place: (TopicId, &'a str, PartitionId),
        offsets: Range<Offset>,
        with_senders: bool,
    ) -> storage::Result<PendingScan<'a>> {
        let messages = topics::groups::pending(read, place, offsets, with_senders)?;
        Ok(Box::new(messages))
    }

    fn author(&self, read: &dyn Read, key: &[u8]) -> storage::Result<String> {
        match read.get(key)? {
            Some(stored) => topics::message::decode(key, &stored)?.author(),
            None => Ok(String::new()),
        }
    }

    fn has_job(&self, read: &dyn Read, mark: &[u8]) -> storage::Result<bool> {
        topics::groups::has_job(read, mark)
    }

    fn copy_needed(&self, read: &dyn Read, mark: &[u8]) -> storage::Result<Option<PartitionId>> {
        topics::groups::copy_needed(read, mark)
    }

    fn unfinished_bytes(
        &self,
        read: &dyn Read,
        of: (TopicId, PartitionId),
    ) -> storage::Result<u64> {
        topics::groups::unfinished_bytes(read, of)
    }

    fn check_conversion(&self, read: &dyn Read) -> storage::Result<types::Result<()>> {
        topics::groups::check_conversion(read)
    }

    fn started_at(&self) -> WallTimeUs {
        self.started_at
    }

    fn activity(&self, scope: &ActivityScope) -> types::Result<Vec<ActivityRow>> {
        let question = Inspection {
            scope: scope.clone(),
            cancel: None,
            unlisted: false,
            wake_ups: false,
            locks: false,
        };
        Ok(self.inspector.ask(question, self.silent_members())?.rows)
    }

    fn unlisted_statements(&self) -> types::Result<BTreeSet<sql::allow_list::UnlistedStatement>> {
        let question = Inspection {
            scope: ActivityScope::All,
            cancel: None,
            unlisted: true,
            wake_ups: false,
            locks: false,
        };
        Ok(self.inspector.ask(question, BTreeSet::new())?.unlisted)
    }

    fn wake_ups(&self) -> types::Result<Vec<WakeUpStatus>> {
        let question = Inspection {
            scope: ActivityScope::All,
            cancel: None,
            unlisted: false,
            wake_ups: true,
            locks: false,
        };
        Ok(self
            .inspector
            .ask(question, self.silent_members())?
            .wake_ups)
    }

    fn advisory_locks(
        &self,
        scope: &ActivityScope,
    ) -> types::Result<Vec<sql::query::AdvisoryLockRow>> {
        let question = Inspection {
            scope: scope.clone(),
            cancel: None,
            unlisted: false,
            wake_ups: false,
            locks: true,
        };
        Ok(self.inspector.ask(question, self.silent_members())?.locks)
    }

    fn cancel(&self, pid: i32, scope: &ActivityScope) -> types::Result<bool> {
        let question = Inspection {
            scope: scope.clone(),
            cancel: Some(pid),
            unlisted: false,
            wake_ups: false,
            locks: false,
        };
        // Ask all members, because one that was silent a moment ago may run the statement.
        Ok(self.inspector.ask(question, BTreeSet::new())?.is_cancelled)
    }

    fn cluster(&self) -> Vec<ClusterRow> {
        self.rows.lock().as_ref().clone()
    }

    fn topic_offsets(&self, read: &dyn Read) -> storage::Result<Vec<TopicOffsetRow>> {
        let mut rows = Vec::new();
        for position in topics::groups::positions(read, None) {
            let position = position?;
            // Groups of a dropped topic are removed with it.
            let Some(topic) = self.catalog.topic_by_id(read, position.topic_id)? else {
                continue;
            };
            rows.push(TopicOffsetRow {
                topic_id: topic.record.qualified_name(),
                group_id: position.group,
                partition_id: position.partition,
                last_acked_offset: position.committed.checked_sub(1),
                updated_at: Some(position.updated_at),
            });
        }
        Ok(rows)
    }
}

/// Returns the row of `system.consumer_groups` for a position. Metrics show the same numbers.
pub fn group_row(
    read: &dyn Read,
    position: GroupPosition,
    now: WallTimeUs,
) -> storage::Result<GroupRow> {
    let tail = topics::fetch::tail(read, position.topic_id, position.partition)?;
    Ok(GroupRow {
        topic_id: position.topic_id,
        partition_id: position.partition,
        lag: position.lag(tail),
        in_flight: position.report.leased,
        oldest_waiting_ms: position.oldest_waiting_ms(read, tail, now)?.unwrap_or(0),
        redelivered: position.report.redelivered,
        dead_lettered: position.report.dead_lettered,
        dropped: position.dropped(read, tail)?,
        group_id: position.group,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    const NOW: WallTimeUs = 1_776_513_600_000_000;

    #[test]
    fn ids_are_unique_and_ascend() {
        let ids = Ids::new(3);
        let ulids: Vec<_> = (0..1_000).map(|_| ids.ulid(NOW)).collect();
        assert!(ulids.is_sorted() && ulids.iter().collect::<HashSet<_>>().len() == 1_000);
        let flakes: Vec<_> = (0..10_000).map(|_| ids.snowflake_id(NOW)).collect();
        assert!(
            flakes.is_sorted_by(|a, b| a < b),
            "ids within one millisecond must ascend"
        );
        assert_ne!(ids.uuid_v4(), ids.uuid_v4());
    }

    #[test]
    fn uuids_of_version_7_have_their_time_and_ascend() {
        let ids = Ids::new(1);
        let times = [NOW, NOW + 1_000, NOW - 5_000_000].into_iter();
        let times = times.flat_map(|now| std::iter::repeat_n(now, 1_000));
        let uuids: Vec<_> = times.map(|now| ids.uuid_v7(now)).collect();
        assert!(uuids.is_sorted_by(|a, b| a < b));
        assert_eq!(uuids[0][..6], (NOW / 1_000).to_be_bytes()[2..]);
        for uuid in uuids.into_iter().map(uuid::Uuid::from_bytes) {
            assert_eq!(uuid.get_version_num(), 7);
            assert_eq!(uuid.get_variant(), uuid::Variant::RFC4122);
        }
    }

    #[test]
    fn snowflake_ids_ascend_although_the_clock_goes_back() {
        let ids = Ids::new(1);
        let first = ids.snowflake_id(NOW);
        assert!(ids.snowflake_id(NOW - 5_000_000) > first);
    }
}
