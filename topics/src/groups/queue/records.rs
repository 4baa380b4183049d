//! The stored records of a queue's index.

use prost::Message;
use types::history::Timings;
use types::ids::{LeaseTimeMs, LogIndex, Offset, PartitionId, TopicId, WallTimeUs};
use types::queue::{DEFAULT_PRIORITY, PRIORITIES};

use crate::groups::lease_id::LeaseId;

/// A group's partition: the topic, the group's name and the partition.
pub type Place<'a> = (TopicId, &'a str, PartitionId);

/// The ends of a linked list. Both are none if it is empty.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct List {
    /// The number of the first record.
    #[prost(uint64, optional, tag = "1")]
    pub first: Option<u64>,
    /// The number of the last record.
    #[prost(uint64, optional, tag = "2")]
    pub last: Option<u64>,
}

/// The neighbours of a record in a [`List`].
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Links {
    /// The record before this one. It has no meaning in the first record, so that removing a first
    /// record does not rewrite the second.
    #[prost(uint64, optional, tag = "1")]
    pub previous: Option<u64>,
    /// The record after this one.
    #[prost(uint64, optional, tag = "2")]
    pub next: Option<u64>,
}

/// The summary of a partition's index. It is part of the cursor.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Summary {
    /// The lanes or the shares that have items of the default priority, in order.
    #[prost(message, required, tag = "1")]
    pub turns: List,
    /// Number of leased items.
    #[prost(uint64, tag = "2")]
    pub leased: u64,
    /// Number of delayed items.
    #[prost(uint64, tag = "3")]
    pub delayed: u64,
    /// No delay ends before this time. A scan from here meets no tombstones of delays that ended.
    #[prost(uint64, tag = "4")]
    pub first_delay: LeaseTimeMs,
    /// No delay ends after this time.
    #[prost(uint64, tag = "5")]
    pub last_delay: LeaseTimeMs,
    /// No item from this offset on was ever granted, redriven, signalled or cancelled.
    #[prost(uint64, tag = "6")]
    pub granted_end: Offset,
    /// The items below this offset were checked for messages that retention has removed.
    #[prost(uint64, tag = "7")]
    pub trimmed: Offset,
    /// Number of items that have a copy of their message.
    #[prost(uint64, tag = "8")]
    pub copies: u64,
    /// The turns of the other priorities, if the index has ever had one.
    #[prost(message, optional, tag = "9")]
    pub other_turns: Option<OtherTurns>,
}

/// Same as [`Summary::turns`], for the priorities 1, 2, 4 and 5.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct OtherTurns {
    #[prost(message, required, tag = "1")]
    first: List,
    #[prost(message, required, tag = "2")]
    second: List,
    #[prost(message, required, tag = "4")]
    fourth: List,
    #[prost(message, required, tag = "5")]
    fifth: List,
}

impl Summary {
    /// Returns the priorities that may have items, in the order of their delivery.
    pub fn priorities(&self) -> &'static [u32] {
        match self.other_turns {
            Some(_) => &PRIORITIES,
            None => &[DEFAULT_PRIORITY],
        }
    }

    /// Returns the turns of a priority.
    pub fn turns_of(&mut self, priority: u32) -> &mut List {
        match priority {
            1 => &mut self.other_turns.get_or_insert_default().first,
            2 => &mut self.other_turns.get_or_insert_default().second,
            4 => &mut self.other_turns.get_or_insert_default().fourth,
            5 => &mut self.other_turns.get_or_insert_default().fifth,
            _ => &mut self.turns,
        }
    }

    /// Returns the priority and the number of the lane or the share whose turn it is.
    pub fn first_turn(mut self) -> Option<(u32, u64)> {
        let mut priorities = self.priorities().iter();
        priorities.find_map(|priority| Some((*priority, self.turns_of(*priority).first?)))
    }
}

/// The summary of a group's history, and the times of all its jobs. It is part of the group's
/// record.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct History {
    /// The number of the last delivery. Numbers are never used again.
    #[prost(uint64, tag = "1")]
    pub last: u64,
    /// No record has a lower number. A scan from here meets no tombstones of old records.
    #[prost(uint64, tag = "2")]
    pub first: u64,
    /// Size of the records with their keys, in bytes.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// No record is older than this.
    #[prost(int64, tag = "4")]
    pub oldest_at: WallTimeUs,
    /// No record is younger than this.
    #[prost(int64, tag = "5")]
    pub newest_at: WallTimeUs,
    /// The times from which messages could be delivered until their claims.
    #[prost(message, required, tag = "6")]
    pub waits: Timings,
    /// The times from the claims until the ends of the attempts.
    #[prost(message, required, tag = "7")]
    pub durations: Timings,
}

/// The states of an [`Item`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Status {
    /// It waits for an earlier item of its chain.
    Blocked = 0,
    /// It is in [`Lane::fresh`].
    Fresh = 1,
    /// It is in [`Lane::retries`].
    Retry = 2,
    /// A consumer has it until [`Item::until`].
    Leased = 3,
    /// It waits until [`Item::until`].
    Delayed = 4,
}

/// A message that is not done. Its offset is in the key.
#[derive(Clone, PartialEq, Message)]
pub struct Item {
    /// The state.
    #[prost(enumeration = "Status", tag = "1")]
    pub status: i32,
    /// The number of its lane.
    #[prost(uint64, tag = "2")]
    pub lane: u64,
    /// Its neighbours in the lane, while it is ready.
    #[prost(message, required, tag = "3")]
    pub in_lane: Links,
    /// The number of its chain, if it has to keep its order.
    #[prost(fixed64, optional, tag = "4")]
    pub chain: Option<u64>,
    /// Its neighbours in the chain.
    #[prost(message, required, tag = "5")]
    pub in_chain: Links,
    /// The end of its lease or delay.
    #[prost(uint64, tag = "6")]
    pub until: LeaseTimeMs,
    /// Number of deliveries that count.
    #[prost(uint32, tag = "7")]
    pub deliveries: u32,
    /// The log index in the id of its lease, or 0. An expired lease stays until the next one.
    #[prost(uint64, tag = "8")]
    pub lease_index: LogIndex,
    /// The ordinal in the id of its lease.
    #[prost(uint32, tag = "9")]
    pub lease_ordinal: u32,
    /// The last error that a consumer gave.
    #[prost(string, tag = "10")]
    pub error: String,
    /// True if the group has a copy of the message, which outlives retention.
    #[prost(bool, tag = "11")]
    pub has_copy: bool,
    /// True if it has steps, waits or signals.
    #[prost(bool, tag = "12")]
    pub has_steps: bool,
    /// True from a wait until the next delivery.
    #[prost(bool, tag = "13")]
    pub has_waited: bool,
    /// Index of the log entry that has cancelled it, or 0. Only a leased item can be cancelled.
    #[prost(uint64, tag = "14")]
    pub cancelled_at: LogIndex,
    /// The number of its last delivery in the history, or 0.
    #[prost(uint64, tag = "15")]
    pub delivery: u64,
    /// The end of its last delay, or the time of its REDRIVE.
    #[prost(int64, optional, tag = "16")]
    pub queued_at: Option<WallTimeUs>,
    /// The time of its claim, until the attempt has ended.
    #[prost(int64, optional, tag = "17")]
    pub leased_at: Option<WallTimeUs>,
    /// True if its parent may need its outcome.
    #[prost(bool, tag = "18")]
    pub is_child: bool,
    /// The number of its user or its tenant, if the group has a cap. It is also that of the share
    /// for the default priority.
    #[prost(fixed64, optional, tag = "19")]
    pub share: Option<u64>,
    /// One of [`PRIORITIES`].
    #[prost(uint32, tag = "20")]
    pub priority: u32,
}

impl Item {
    /// The lease that holds the item, which may have expired.
    pub fn lease(&self) -> Option<LeaseId> {
        (self.lease_index > 0).then_some(LeaseId {
            index: self.lease_index,
            ordinal: self.lease_ordinal,
        })
    }

    /// Returns true if the item ends with its lease.
    pub fn is_cancelled(&self) -> bool {
        self.cancelled_at > 0
    }

    /// Sets or removes the lease.
    pub fn set_lease(&mut self, lease: Option<LeaseId>) {
        let LeaseId { index, ordinal } = lease.unwrap_or_default();
        (self.lease_index, self.lease_ordinal) = (index, ordinal);
    }
}

/// The ready items that take one turn together.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Lane {
    /// Its neighbours in [`Summary::turns`] or [`Share::lanes`].
    #[prost(message, required, tag = "1")]
    pub in_turns: Links,
    /// The items that were granted before.
    #[prost(message, required, tag = "2")]
    pub retries: List,
    /// The other items.
    #[prost(message, required, tag = "3")]
    pub fresh: List,
    /// Its rounds, if it is in [`Summary::turns`] and the group has rounds.
    #[prost(message, optional, tag = "4")]
    pub pace: Option<Pace>,
}

/// The rounds of a lane or a share, see `turns.rs`.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Pace {
    /// The round in which it is next at the front of its partition.
    #[prost(uint64, tag = "1")]
    pub round: u64,
    /// The round of its last delivery, or of its creation.
    #[prost(uint64, tag = "2")]
    pub served: u64,
}

impl Pace {
    /// Returns the pace after a turn in this round.
    pub fn after(served: u64) -> Pace {
        let round = served + 1;
        Pace { round, served }
    }
}

/// The round of the next turn of a user or a tenant, in any partition.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct NextTurn {
    /// The number of its lanes or shares.
    #[prost(fixed64, tag = "1")]
    pub number: u64,
    /// The round.
    #[prost(uint64, tag = "2")]
    pub round: u64,
}

impl Lane {
    /// The offset of the item that is delivered next.
    pub fn first(&self) -> Option<Offset> {
        self.retries.first.or(self.fresh.first)
    }

    /// The list of the items with this status.
    pub fn list(&mut self, status: Status) -> &mut List {
        match status {
            Status::Retry => &mut self.retries,
            _ => &mut self.fresh,
        }
    }
}

/// The lanes of one holder and priority in a partition. It exists while there are any.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Share {
    /// Its neighbours in [`Summary::turns`].
    #[prost(message, required, tag = "1")]
    pub in_turns: Links,
    /// The lanes, in the order of their turns.
    #[prost(message, required, tag = "2")]
    pub lanes: List,
    /// True if it is in [`Summary::turns`], because its holder is below the cap.
    #[prost(bool, tag = "3")]
    pub has_turn: bool,
    /// One of [`PRIORITIES`].
    #[prost(uint32, tag = "4")]
    pub priority: u32,
    /// Its rounds, if the group has some.
    #[prost(message, optional, tag = "5")]
    pub pace: Option<Pace>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(record: &impl Message) -> String {
        let bytes = record.encode_to_vec();
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    #[test]
    fn the_bytes_of_the_index_are_frozen() {
        let (first, last) = (Some(1), Some(2));
        let list = List { first, last };
        let links = Links {
            previous: first,
            next: last,
        };
        let item = Item {
            status: Status::Delayed.into(),
            lane: 2,
            in_lane: links,
            chain: Some(4),
            in_chain: Links::default(),
            until: 6,
            deliveries: 7,
            lease_index: 8,
            lease_ordinal: 9,
            error: "e".to_owned(),
            has_copy: true,
            ..Item::default()
        };
        let frozen = "080410021a04080110022104000000000000002a0030063807400848095201655801";
        assert_eq!(hex(&item), frozen);
        let with_steps = Item {
            has_steps: true,
            has_waited: true,
            cancelled_at: 14,
            ..item
        };
        assert_eq!(hex(&with_steps), format!("{frozen}60016801700e"));
        let with_times = Item {
            delivery: 15,
            queued_at: Some(16),
            leased_at: Some(17),
            ..with_steps
        };
        let times = "60016801700e780f800110880111";
        assert_eq!(hex(&with_times), format!("{frozen}{times}"));
        let child = Item {
            is_child: true,
            share: Some(19),
            ..Item::default()
        };
        assert_eq!(hex(&child), "1a002a0090010199011300000000000000");
        let share = Share {
            in_turns: links,
            lanes: list,
            has_turn: true,
            ..Share::default()
        };
        assert_eq!(hex(&share), "0a04080110021204080110021801");
        let priority = 5;
        assert!(hex(&Share { priority, ..share }).ends_with("18012005"));
        assert!(hex(&Item { priority, ..child }).ends_with("a00105"));
        let lane = Lane {
            in_turns: links,
            retries: list,
            ..Lane::default()
        };
        assert_eq!(hex(&lane), "0a04080110021204080110021a00");
        let pace = Some(Pace::after(1));
        assert!(hex(&Lane { pace, ..lane }).ends_with("1a00220408021001"));
        assert!(hex(&Share { pace, ..share }).ends_with("18012a0408021001"));
        let (number, round) = (1, 2);
        assert_eq!(hex(&NextTurn { number, round }), "0901000000000000001002");
        let mut summary = Summary {
            turns: list,
            leased: 2,
            delayed: 3,
            first_delay: 4,
            last_delay: 5,
            granted_end: 6,
            trimmed: 7,
            copies: 8,
            other_turns: None,
        };
        assert_eq!(hex(&summary), "0a04080110021002180320042805300638074008");
        *summary.turns_of(4) = list;
        assert!(hex(&summary).ends_with("40084a0c0a0012002204080110022a00"));
    }
}
