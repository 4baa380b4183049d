//! The stored records of groups. They are prost messages under the keys of
//! [`storage::keys::topics`].

use prost::Message;
use storage::check::{Fields, under};
use storage::keys::Kind;
use storage::{Batch, Error, Key, KeyRange, Read};
use types::ids::{LeaseTimeMs, LogIndex, Offset, PartitionId, WallTimeUs};

use super::queue::records::{History, Summary};
use crate::limits::{GROUP_IN_FLIGHT_MAX, GROUP_RELEASED_MAX};

/// A group of a topic.
#[derive(Clone, PartialEq, Message)]
pub struct Group {
    /// Incremented by every reset.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// The first partition in which the next claim looks for messages, if it names no partition.
    /// This makes the order of partitions round-robin.
    #[prost(uint32, tag = "2")]
    pub next_partition: PartitionId,
    /// True if the group has a cursor in every partition of the topic.
    #[prost(bool, tag = "3")]
    pub complete: bool,
    /// Time of creation.
    #[prost(int64, tag = "4")]
    pub created_at: WallTimeUs,
    /// Time at which the use of the group was last recorded; 0 if it never was.
    #[prost(int64, tag = "5")]
    pub used_at: WallTimeUs,
    /// For a group with options, the number of leased messages in all partitions.
    #[prost(uint64, tag = "6")]
    pub leased: u64,
    /// For a group with `max_per_second`, the deliveries that still count, oldest first.
    #[prost(message, repeated, tag = "7")]
    pub recent: Vec<Deliveries>,
    /// For a group with options, the summary of its history since the first attempt.
    #[prost(message, optional, tag = "8")]
    pub history: Option<History>,
    /// The `max_in_flight_per_user` by which users have lost their turns.
    #[prost(uint64, optional, tag = "9")]
    pub user_cap: Option<u64>,
    /// For a group with turns in several partitions, the current round of each stored priority.
    #[prost(uint64, repeated, tag = "10")]
    pub rounds: Vec<u64>,
}

/// Deliveries that count towards `max_per_second`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Deliveries {
    /// Lease time until which they count.
    #[prost(uint64, tag = "1")]
    pub until: LeaseTimeMs,
    /// Their number.
    #[prost(uint64, tag = "2")]
    pub count: u64,
}

/// A group's position in a partition.
#[derive(Clone, PartialEq, Message)]
pub struct Cursor {
    /// The first offset that is not done.
    #[prost(uint64, tag = "1")]
    pub committed: Offset,
    /// The first offset that was never granted or, for a group with options, that is not in its
    /// index yet. Never below `committed`.
    #[prost(uint64, tag = "2")]
    pub next: Offset,
    /// Number of offsets from `committed` to before `next` that are not done.
    #[prost(uint64, tag = "3")]
    pub open: u64,
    /// True once the group has claimed in this partition. Until then an acknowledgement can set any
    /// position.
    #[prost(bool, tag = "4")]
    pub consumed: bool,
    /// Time of the last change of `committed`.
    #[prost(int64, tag = "5")]
    pub updated_at: WallTimeUs,
    /// For a group without options, the number of open offsets that have a releaser.
    #[prost(uint64, tag = "6")]
    pub released: u64,
    /// Number of deliveries of messages that had been delivered before.
    #[prost(uint64, tag = "7")]
    pub redelivered: u64,
    /// Number of messages that were moved to a dead-letter topic.
    #[prost(uint64, tag = "8")]
    pub dead_lettered: u64,
    /// Number of messages that were given up without a dead-letter topic, or removed before they
    /// were done.
    #[prost(uint64, tag = "9")]
    pub dropped: u64,
    /// The summary of the index, if the group has options.
    #[prost(message, optional, tag = "10")]
    pub queue: Option<Summary>,
    /// For a group without options, the number of offsets that have steps.
    #[prost(uint64, tag = "11")]
    pub with_steps: u64,
    /// The offsets from `next` to before this one may have steps, which a reset has kept.
    #[prost(uint64, tag = "12")]
    pub kept_end: Offset,
    /// Number of the group's copies of messages, including those from `next` on. It is 0 until an
    /// entry of version 15 of apply has opened the index.
    #[prost(uint64, tag = "13")]
    pub copies: u64,
    /// Their size, in bytes.
    #[prost(uint64, tag = "14")]
    pub copy_bytes: u64,
    /// The group is done with the offsets from `next` to before this one that have no copy.
    #[prost(uint64, tag = "15")]
    pub copies_end: Offset,
}

impl Cursor {
    /// Returns the cursor with another position and nothing open. It keeps its counters.
    pub fn moved_to(&self, offset: Offset) -> Cursor {
        Cursor {
            committed: offset,
            next: offset,
            open: 0,
            released: 0,
            with_steps: 0,
            queue: self.queue.map(|_| Summary::default()),
            ..*self
        }
    }

    /// Returns the number of the copies that the index has yet to reach.
    pub fn copies_ahead(&self) -> u64 {
        (self.copies).saturating_sub(self.queue.map_or(0, |summary| summary.copies))
    }

    /// Returns the number of fresh offsets that a group without options can still be granted.
    pub fn room(&self) -> u64 {
        let waiting = self.released.min(GROUP_RELEASED_MAX);
        GROUP_IN_FLIGHT_MAX.saturating_sub(self.open.saturating_sub(waiting))
    }
}

/// A run of offsets in the same state. The first offset is in the key.
#[derive(Clone, PartialEq, Message)]
pub struct SegmentRecord {
    /// The offset after the last one.
    #[prost(uint64, tag = "1")]
    pub end: Offset,
    /// The state.
    #[prost(enumeration = "SegmentKind", tag = "2")]
    pub kind: i32,
    /// Number of deliveries; 0 when done.
    #[prost(uint32, tag = "3")]
    pub deliveries: u32,
    /// Lease time from which the offsets can be granted; 0 when done.
    #[prost(uint64, tag = "4")]
    pub claimable_at: LeaseTimeMs,
    /// For leased offsets, the log index in the lease id.
    #[prost(uint64, tag = "5")]
    pub lease_index: LogIndex,
    /// For leased offsets, the ordinal in the lease id.
    #[prost(uint32, tag = "6")]
    pub lease_ordinal: u32,
    /// For ready offsets, who has released them; see `Releaser`.
    #[prost(fixed64, tag = "7")]
    pub releaser: u64,
}

/// The kinds of [`SegmentRecord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum SegmentKind {
    /// Held by a lease, which may have expired.
    Leased = 0,
    /// Returned by a consumer or released, and not leased.
    Ready = 1,
    /// Acknowledged.
    Done = 2,
}

/// A lease. After all of its offsets are acknowledged, its record is kept for `LEASE_DONE_KEEP_MS`,
/// so that a client can repeat the acknowledgement.
#[derive(Clone, PartialEq, Message)]
pub struct LeaseRecord {
    /// The partition of the lease's offsets.
    #[prost(uint32, tag = "1")]
    pub partition: PartitionId,
    /// Name of the consumer, or empty.
    #[prost(string, tag = "2")]
    pub consumer_id: String,
    /// Lease time at which the lease expires.
    #[prost(uint64, tag = "3")]
    pub expires: LeaseTimeMs,
    /// Number of offsets that the lease holds. 0 if all were acknowledged; the record is then kept
    /// for repeated acknowledgements.
    #[prost(uint64, tag = "4")]
    pub held: u64,
    /// True if an offset of the lease was granted to another consumer, or acknowledged by one.
    #[prost(bool, tag = "5")]
    pub lost: bool,
    /// All offsets that the lease was granted, as ascending, disjoint ranges.
    #[prost(message, repeated, tag = "6")]
    pub granted: Vec<RangeRecord>,
    /// See [`types::command::Claim::hash`].
    #[prost(fixed64, tag = "7")]
    pub claim_hash: u64,
}

/// A range of offsets.
#[derive(Clone, PartialEq, Message)]
pub struct RangeRecord {
    /// The first offset.
    #[prost(uint64, tag = "1")]
    pub start: Offset,
    /// The offset after the last one.
    #[prost(uint64, tag = "2")]
    pub end: Offset,
}

/// Reads the record under a key, if it exists.
pub fn load<R: Message + Default>(read: &dyn Read, key: &[u8]) -> storage::Result<Option<R>> {
    read.lookup(key)?
        .map(|stored| decode(key, &stored))
        .transpose()
}

/// Reads the record under a key, which must exist.
pub fn required<R: Message + Default>(read: &dyn Read, key: &[u8]) -> storage::Result<R> {
    load(read, key)?.ok_or_else(|| corrupt(key, "the record is missing"))
}

/// Decodes the record that is stored under a key.
pub fn decode<R: Message + Default>(key: &[u8], stored: &[u8]) -> storage::Result<R> {
    R::decode(stored).map_err(|e| corrupt(key, &e.to_string()))
}

/// Stores a record under a key.
pub fn store(batch: &mut Batch, key: impl Into<Key>, record: &impl Message) {
    batch.put(key, record.encode_to_vec());
}

/// Removes the keys of these kinds that belong to a topic, a group or a group's partition. `prefix`
/// is a prefix of any kind that names it.
pub fn forget_kinds(batch: &mut Batch, kinds: &[Kind], prefix: &[u8]) -> storage::Result<()> {
    for kind in kinds {
        let own = [&kind.prefix()[..], Fields::of(prefix).rest()].concat();
        // Older builds make no such change, so make it only if there are records.
        let first = under(batch, &own).next().transpose()?;
        if first.is_some() {
            batch.delete_range(KeyRange::prefix(&own));
        }
    }
    Ok(())
}

/// The error for a damaged or missing record.
pub fn corrupt(key: &[u8], why: &str) -> Error {
    Error::Corrupt {
        what: format!("group record {key:02x?}: {why}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(record: &impl Message) -> String {
        record
            .encode_to_vec()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    /// These bytes are on disks, so they must never change.
    #[test]
    fn the_bytes_of_records_are_frozen() {
        let group = Group {
            generation: 1,
            next_partition: 2,
            complete: true,
            created_at: 3,
            ..Group::default()
        };
        assert_eq!(hex(&group), "0801100218012003");
        let used = Group {
            used_at: 4,
            ..group
        };
        assert_eq!(hex(&used), "08011002180120032804");
        let cursor = Cursor {
            committed: 1,
            next: 300,
            open: 2,
            consumed: true,
            updated_at: 4,
            ..Cursor::default()
        };
        assert_eq!(hex(&cursor), "080110ac02180220012804");
        let with_steps = Cursor {
            with_steps: 1,
            ..Cursor::default()
        };
        assert_eq!(hex(&with_steps), "5801");
        let with_copies = Cursor {
            copies: 1,
            copy_bytes: 2,
            copies_end: 3,
            ..Cursor::default()
        };
        assert_eq!(hex(&with_copies), "680170027803");
        let rounds = vec![1];
        assert!(hex(&Group { rounds, ..used }).ends_with("2804520101"));
        let segment = SegmentRecord {
            releaser: 0,
            end: 9,
            kind: SegmentKind::Ready.into(),
            deliveries: 2,
            claimable_at: 1_000,
            lease_index: 0xa1,
            lease_ordinal: 7,
        };
        assert_eq!(hex(&segment), "08091001180220e80728a1013007");
        let lease = LeaseRecord {
            partition: 1,
            consumer_id: "c".to_owned(),
            expires: 5,
            held: 2,
            lost: true,
            granted: vec![RangeRecord { start: 3, end: 5 }],
            claim_hash: 0,
        };
        assert_eq!(hex(&lease), "0801120163180520022801320408031005");
        let claim_hash = 7;
        assert!(
            hex(&LeaseRecord {
                claim_hash,
                ..lease
            })
            .ends_with("1005390700000000000000")
        );
        let kinds = [SegmentKind::Leased, SegmentKind::Ready, SegmentKind::Done];
        assert_eq!(kinds.map(i32::from), [0, 1, 2]);
    }
}
