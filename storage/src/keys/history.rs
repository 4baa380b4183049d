//! Keys of the history of a group's deliveries. Each delivery has a record and two entries of
//! indexes, which are empty. Its number counts the group's deliveries from 1.
//!
//! ```text
//! record     := topic id, group, 0, number (u64)
//! by sender  := topic id, group, 1, user, message key, number (u64)
//! by message := topic id, group, 2, partition (u32), offset (u64), number (u64)
//! ```
//!
//! Older builds do not know these keys, so no plan may name them.

use types::history::Delivery;
use types::ids::{Offset, PartitionId, TopicId};

use super::Kind;
use super::encoding::put_bytes;
use super::queues::numbered;
use super::topics::group_prefix;
use crate::Key;

/// The keys of one group's history.
#[derive(Clone, Debug)]
pub struct HistoryKeys {
    prefix: Key,
}

impl HistoryKeys {
    /// Returns the keys of a group.
    pub fn new(topic: TopicId, group: &str) -> HistoryKeys {
        let prefix = group_prefix(Kind::Delivery, topic, group);
        HistoryKeys { prefix }
    }

    /// The prefix of all these keys.
    pub fn prefix(&self) -> &[u8] {
        &self.prefix
    }

    /// The prefix of the records.
    pub fn records(&self) -> Key {
        self.part(0)
    }

    /// The key of the record with this number.
    pub fn record(&self, number: u64) -> Key {
        numbered(&self.records(), number)
    }

    /// The prefix of the entries of a user's messages. The empty name stands for no user.
    pub fn of_user(&self, user: &str) -> Key {
        let mut key = self.part(1);
        put_bytes(&mut key, user.as_bytes());
        key
    }

    /// The prefix of the entries of a user's messages with this key.
    pub fn of_sender(&self, user: &str, message_key: &str) -> Key {
        let mut key = self.of_user(user);
        put_bytes(&mut key, message_key.as_bytes());
        key
    }

    /// The prefix of the entries of a partition's messages.
    pub fn of_partition(&self, partition: PartitionId) -> Key {
        let mut key = self.part(2);
        key.extend_from_slice(&partition.to_be_bytes());
        key
    }

    /// The prefix of the entries of one message.
    pub fn of_message(&self, partition: PartitionId, offset: Offset) -> Key {
        numbered(&self.of_partition(partition), offset)
    }

    /// The keys of a delivery: that of its record, and then those of its entries.
    pub fn all(&self, number: u64, delivery: &Delivery) -> [Key; 3] {
        let by_sender = self.of_sender(&delivery.user, &delivery.key);
        let by_message = self.of_message(delivery.partition, delivery.offset);
        [self.records(), by_sender, by_message].map(|prefix| numbered(&prefix, number))
    }

    fn part(&self, part: u8) -> Key {
        Key::from(&self.prefix[..]).with(&[part])
    }
}

/// Returns the number of the delivery that a key belongs to, or none if the key is too short.
pub fn number(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}
