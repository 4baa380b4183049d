//! The options of consumer groups. A group with options is called a queue in the code.

use prost::Message;

use crate::ids::{TopicId, WallTimeUs};
use crate::limits::{
    BACKOFF_DEFAULT_MS, BACKOFF_MAX_DEFAULT_MS, DELIVERIES_DEFAULT, HISTORY_DEFAULT_BYTES,
    HISTORY_DEFAULT_SECONDS, LEASE_DEFAULT_MS,
};
use crate::steps::Step;

/// The stored options of a consumer group. An option that is none has its default.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct GroupOptions {
    /// Name of the group's topic, which its dead letters show as their origin.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// Number of deliveries after which a message is given up.
    #[prost(uint32, optional, tag = "2")]
    pub max_deliveries: Option<u32>,
    /// The topic that gets the messages which are given up.
    #[prost(message, optional, tag = "3")]
    pub dead_letter: Option<DeadLetterTopic>,
    /// Delay after the first failed delivery, in ms. It doubles with each further one.
    #[prost(uint64, optional, tag = "4")]
    pub backoff_ms: Option<u64>,
    /// Longest delay after a failed delivery, in ms.
    #[prost(uint64, optional, tag = "5")]
    pub backoff_max_ms: Option<u64>,
    /// Duration of a lease for consumers that name none, in seconds.
    #[prost(uint64, optional, tag = "6")]
    pub lease_seconds: Option<u64>,
    /// True if a message waits until the earlier ones of its user and key are done.
    #[prost(bool, tag = "7")]
    pub ordered_by_key: bool,
    /// The messages that take turns.
    #[prost(enumeration = "FairBy", tag = "8")]
    pub fair_by: i32,
    /// Maximum number of leased messages in all partitions together.
    #[prost(uint64, optional, tag = "9")]
    pub max_in_flight: Option<u64>,
    /// Maximum number of deliveries in any second.
    #[prost(uint64, optional, tag = "10")]
    pub max_per_second: Option<u64>,
    /// Nothing is delivered before this time. It is [`WallTimeUs::MAX`] for a pause without an end.
    #[prost(int64, optional, tag = "11")]
    pub paused_until: Option<WallTimeUs>,
    /// True if the role `user` can signal and cancel its own messages.
    #[prost(bool, tag = "12")]
    pub user_signals: bool,
    /// Time for which the history keeps a delivery, in seconds. 0 turns the history off.
    #[prost(uint64, optional, tag = "13")]
    pub history_seconds: Option<u64>,
    /// Maximum size of the history, in bytes.
    #[prost(uint64, optional, tag = "14")]
    pub history_max_bytes: Option<u64>,
    /// Maximum number of one user's leased messages in all partitions together.
    #[prost(uint64, optional, tag = "15")]
    pub max_in_flight_per_user: Option<u64>,
    /// The rate in millionths of a delivery per second, if it has a fraction. `max_per_second` is
    /// then the rate rounded up.
    #[prost(uint64, optional, tag = "16")]
    pub rate_millionths: Option<u64>,
    /// The address that the leader calls while messages wait and nobody polls.
    #[prost(string, optional, tag = "17")]
    pub wake_url: Option<String>,
    /// The secret that signs these calls.
    #[prost(string, optional, tag = "18")]
    pub wake_secret: Option<String>,
    /// Same as `max_in_flight_per_user`, for a tenant. A group has at most one of them.
    #[prost(uint64, optional, tag = "19")]
    pub max_in_flight_per_tenant: Option<u64>,
}

/// The stored form of the default priority. The others are stored as they are.
pub const DEFAULT_PRIORITY: u32 = 0;
/// The stored priorities in the order of their delivery, which SQL calls 1 to 5.
pub const PRIORITIES: [u32; 5] = [1, 2, DEFAULT_PRIORITY, 4, 5];

/// A topic for dead letters.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct DeadLetterTopic {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// Its number of partitions, which never changes.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
}

/// The messages that take turns in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum FairBy {
    /// Messages are delivered in the order in which they became ready.
    Nothing = 0,
    /// Those of different users.
    User = 1,
    /// Those of different users or keys.
    Key = 2,
    /// Those of different tenants.
    Tenant = 3,
}

impl FairBy {
    /// The value of the option `fair_by`.
    pub fn as_str(self) -> Option<&'static str> {
        match self {
            FairBy::Nothing => None,
            FairBy::User => Some("user"),
            FairBy::Key => Some("key"),
            FairBy::Tenant => Some("tenant"),
        }
    }
}

impl GroupOptions {
    /// Returns the cap on the leased messages of one user or one tenant.
    pub fn cap(&self) -> Option<u64> {
        (self.max_in_flight_per_user).or(self.max_in_flight_per_tenant)
    }

    /// Returns the number of deliveries after which a message is given up, if there is a limit.
    pub fn deliveries_max(&self) -> Option<u32> {
        let default = self.dead_letter.map(|_| DELIVERIES_DEFAULT);
        self.max_deliveries.or(default)
    }

    /// Returns the first and the longest delay after a failed delivery, in ms.
    pub fn backoff_bounds_ms(&self) -> (u64, u64) {
        let default = self.dead_letter.map_or(0, |_| BACKOFF_DEFAULT_MS);
        let first = self.backoff_ms.unwrap_or(default);
        let longest = self.backoff_max_ms;
        let longest = longest.unwrap_or(first.max(BACKOFF_MAX_DEFAULT_MS));
        (first.min(longest), longest)
    }

    /// Returns the delay after a message's delivery with this number has failed, in ms.
    pub fn backoff_after_ms(&self, deliveries: u32) -> u64 {
        let (first, longest) = self.backoff_bounds_ms();
        let factor = 2_u64.saturating_pow(deliveries.saturating_sub(1));
        first.saturating_mul(factor).min(longest)
    }

    /// Returns true if the dead letters of the group go to this topic.
    pub fn sends_to(&self, topic: TopicId) -> bool {
        self.dead_letter.is_some_and(|dead| dead.topic_id == topic)
    }

    /// Returns the duration of a lease for a consumer that names none, in ms.
    pub fn lease_ms(&self) -> u64 {
        self.lease_seconds.map_or(LEASE_DEFAULT_MS, |s| s * 1_000)
    }

    /// Returns the time in which the group delivers at most `max_per_second` messages, in ms.
    pub fn rate_window_ms(&self) -> u64 {
        match (self.max_per_second, self.rate_millionths) {
            (Some(count), Some(rate)) => count.saturating_mul(1_000_000_000).div_ceil(rate.max(1)),
            _ => 1_000,
        }
    }

    /// Returns true unless the history is turned off.
    pub fn keeps_history(&self) -> bool {
        self.history_seconds != Some(0)
    }

    /// Returns the time of the oldest delivery that the history keeps at `now`. It is later than
    /// all times if the history is turned off.
    pub fn history_since(&self, now: WallTimeUs) -> WallTimeUs {
        match self.history_seconds.unwrap_or(HISTORY_DEFAULT_SECONDS) {
            0 => WallTimeUs::MAX,
            seconds => now.saturating_sub_unsigned(seconds.saturating_mul(1_000_000)),
        }
    }

    /// Returns the maximum size of the history, in bytes.
    pub fn history_bytes(&self) -> u64 {
        self.history_max_bytes.unwrap_or(HISTORY_DEFAULT_BYTES)
    }

    /// Returns the end of the pause, if the group is paused at `now`.
    pub fn pause_end(&self, now: WallTimeUs) -> Option<WallTimeUs> {
        self.paused_until.filter(|until| *until > now)
    }
}

/// The record of a dead letter that REDRIVE has not returned yet.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeadLetterMark {
    /// The topic that the message came from.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group that failed.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Size of the message and of `steps`, in bytes.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// The steps, waits and unused signals of the message, if the mark has no `job`.
    #[prost(message, repeated, tag = "4")]
    pub steps: Vec<Step>,
    /// The number of its last delivery in the history of the group, or 0.
    #[prost(uint64, tag = "5")]
    pub delivery: u64,
    /// The job, which keeps its steps. Entries before version 15 of apply store none.
    #[prost(message, optional, tag = "6")]
    pub job: Option<DeadJob>,
}

/// The job of a [`DeadLetterMark`] in its group.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeadJob {
    /// The partition.
    #[prost(uint32, tag = "1")]
    pub partition: u32,
    /// The offset.
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    /// The key by which a cancel finds the letter. Empty if the job has no key and no parent.
    #[prost(bytes = "vec", tag = "3")]
    pub listed: Vec<u8>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_letter_topic_brings_five_deliveries_and_a_doubling_backoff() {
        let mut options = GroupOptions::default();
        assert_eq!(options.deliveries_max(), None);
        assert_eq!(options.backoff_after_ms(u32::MAX), 0);
        options.dead_letter = Some(DeadLetterTopic::default());
        assert_eq!(options.deliveries_max(), Some(5));
        let delays = [1, 2, 3, 9, 10, u32::MAX].map(|n| options.backoff_after_ms(n));
        assert_eq!(delays, [1_000, 2_000, 4_000, 256_000, 300_000, 300_000]);
        options.backoff_ms = Some(600_000);
        assert_eq!(options.backoff_after_ms(3), 600_000);
    }

    #[test]
    fn the_bytes_of_options_are_frozen() {
        let options = GroupOptions {
            topic: "t".to_owned(),
            max_deliveries: Some(2),
            dead_letter: Some(DeadLetterTopic {
                topic_id: 3,
                partitions: 1,
            }),
            backoff_ms: Some(4),
            backoff_max_ms: Some(5),
            lease_seconds: Some(6),
            ordered_by_key: true,
            fair_by: FairBy::Key.into(),
            max_in_flight: Some(9),
            max_per_second: Some(10),
            paused_until: Some(11),
            user_signals: true,
            history_seconds: Some(0),
            history_max_bytes: Some(14),
            max_in_flight_per_user: Some(15),
            rate_millionths: Some(16),
            wake_url: Some("u".to_owned()),
            wake_secret: Some("s".to_owned()),
            max_in_flight_per_tenant: Some(19),
        };
        let frozen = b"\x0a\x01t\x10\x02\x1a\x04\x08\x03\x10\x01\x20\x04\x28\x05\x30\x06\x38\x01\
                       \x40\x02\x48\x09\x50\x0a\x58\x0b\x60\x01\x68\x00\x70\x0e\
                       \x78\x0f\x80\x01\x10\x8a\x01\x01u\x92\x01\x01s\x98\x01\x13";
        assert_eq!(options.encode_to_vec(), frozen);
    }
}
