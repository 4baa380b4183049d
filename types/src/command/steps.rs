//! The commands behind steps, waits, signals and cancels ([`crate::steps`]).

use prost::Message;

use crate::ids::{Offset, TopicId};

/// A message that a lease holds.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct LeasedMessage {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The group's name.
    #[prost(string, tag = "2")]
    pub group: String,
    /// Id of the lease.
    #[prost(string, tag = "3")]
    pub lease_id: String,
    /// The offset. It can be left out if the lease holds only one message.
    #[prost(uint64, optional, tag = "4")]
    pub offset: Option<Offset>,
}

/// Stores the result of a step. Refuses its Envelope unless the lease is live and the name is new.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StoreStep {
    /// The message that the step belongs to.
    #[prost(message, required, tag = "1")]
    pub message: LeasedMessage,
    /// Name of the step.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The result, as JSON.
    #[prost(string, tag = "3")]
    pub result: String,
    /// A text that only the history keeps, or empty.
    #[prost(string, tag = "4")]
    pub note: String,
}

/// Stores a step that appends a child of its message. It has the refusals of [`StoreStep`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Spawn {
    /// The parent.
    #[prost(message, required, tag = "1")]
    pub message: LeasedMessage,
    /// Name of the step.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The child's topic.
    #[prost(uint32, tag = "3")]
    pub topic_id: TopicId,
    /// Number of partitions of that topic.
    #[prost(uint32, tag = "4")]
    pub partitions: u32,
    /// The group whose outcome counts.
    #[prost(string, tag = "5")]
    pub group: String,
    /// The child's payload, as JSON.
    #[prost(string, tag = "6")]
    pub payload: String,
}

/// Returns the result of a wait. If it has none yet, the lease lets the message go until it has.
/// The first command with a name fixes the signal and the deadline.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Wait {
    /// The message that waits.
    #[prost(message, required, tag = "1")]
    pub message: LeasedMessage,
    /// The name under which the result is stored, like that of a step.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Name of the signal that ends the wait. None for a sleep.
    #[prost(string, optional, tag = "3")]
    pub signal: Option<String>,
    /// Longest duration of the wait, in ms. A sleep must have one.
    #[prost(uint64, optional, tag = "4")]
    pub timeout_ms: Option<u64>,
    /// Further waits. Only the one that ends first gets its result.
    #[prost(message, repeated, tag = "5")]
    pub others: Vec<Awaited>,
    /// Names of the steps whose children end the wait.
    #[prost(string, repeated, tag = "6")]
    pub children: Vec<String>,
}

impl Wait {
    /// Returns all waits of the command, in order.
    pub fn all(&self) -> Vec<Awaited> {
        let first = Awaited {
            name: self.name.clone(),
            signal: self.signal.clone(),
            timeout_ms: self.timeout_ms,
            children: self.children.clone(),
        };
        [first].into_iter().chain(self.others.clone()).collect()
    }
}

/// One of the waits of a [`Wait`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Awaited {
    /// See [`Wait::name`].
    #[prost(string, tag = "2")]
    pub name: String,
    /// See [`Wait::signal`].
    #[prost(string, optional, tag = "3")]
    pub signal: Option<String>,
    /// See [`Wait::timeout_ms`].
    #[prost(uint64, optional, tag = "4")]
    pub timeout_ms: Option<u64>,
    /// See [`Wait::children`].
    #[prost(string, repeated, tag = "6")]
    pub children: Vec<String>,
}

/// Sends a signal to the oldest unfinished message of a key, or cancels all messages of the key. It
/// does so in each group that is ordered by key.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Notify {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// Number of partitions of the topic.
    #[prost(uint32, tag = "2")]
    pub partitions: u32,
    /// The message key.
    #[prost(string, tag = "3")]
    pub key: String,
    /// The user who owns the messages or has written them. None for all messages without an owner.
    #[prost(string, optional, tag = "4")]
    pub user: Option<String>,
    /// The effective user of the statement.
    #[prost(string, tag = "5")]
    pub sender: String,
    /// True if the command reaches only groups with `user_signals`.
    #[prost(bool, tag = "6")]
    pub needs_user_signals: bool,
    /// The signal. None for a cancel.
    #[prost(message, optional, tag = "7")]
    pub signal: Option<Signal>,
    /// The verdict of the topic's policies, if it has some: true for all messages without an owner,
    /// and false for none of them. It replaces the comparison of `user` with their writers.
    #[prost(bool, optional, tag = "8")]
    pub reaches_ownerless: Option<bool>,
    /// The work that the leader has needed to pass the jobs of others, on its way to the last job
    /// that the command reaches. Apply allows a little more.
    #[prost(uint64, tag = "9")]
    pub passes: u64,
    /// True if a cancel may stop at its limit, because another one follows.
    #[prost(bool, tag = "10")]
    pub is_part: bool,
    /// Number of the jobs that the earlier parts have ended. The result includes it.
    #[prost(uint64, tag = "11")]
    pub earlier: u64,
    /// The jobs whose number the client already has. The command is refused if it finds others.
    #[prost(message, optional, tag = "12")]
    pub counted: Option<Counted>,
}

/// Describes the jobs that a [`Notify`] has reached in an open transaction.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Counted {
    /// Their number.
    #[prost(uint64, tag = "1")]
    pub jobs: u64,
    /// The committed ends of the key's partitions: that of the user, and that of no owner.
    #[prost(uint64, repeated, tag = "2")]
    pub ends: Vec<Offset>,
    /// A hash of the jobs below these ends. The others are the transaction's own messages, which
    /// get their offsets only at its commit.
    #[prost(fixed64, tag = "3")]
    pub hash: u64,
}

/// The signal of a [`Notify`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Signal {
    /// Name of the signal.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The value, as JSON.
    #[prost(string, tag = "2")]
    pub value: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{Ack, Command, CommandKind};

    fn bytes(kind: CommandKind) -> Vec<u8> {
        let command = Command::from(kind);
        let bytes = command.encode_to_vec();
        assert_eq!(Command::decode(&bytes[..]).unwrap(), command);
        bytes
    }

    #[test]
    fn the_bytes_of_the_commands_of_children_are_frozen() {
        let spawn = CommandKind::Spawn(Spawn {
            message: LeasedMessage::default(),
            name: "n".to_owned(),
            topic_id: 3,
            partitions: 4,
            group: "g".to_owned(),
            payload: "1".to_owned(),
        });
        let frozen = b"\xfa\x01\x0f\x0a\x00\x12\x01n\x18\x03\x20\x04\x2a\x01g\x32\x011";
        assert_eq!(bytes(spawn), frozen);
        let join = CommandKind::Wait(Wait {
            children: vec!["n".to_owned()],
            ..Wait::default()
        });
        assert_eq!(bytes(join), b"\xe2\x01\x05\x0a\x00\x32\x01n");
        let ack = CommandKind::Ack(Ack {
            result: Some("1".to_owned()),
            ..Ack::default()
        });
        assert_eq!(bytes(ack), b"\x1a\x03\x4a\x011");
    }

    #[test]
    fn the_bytes_of_the_commands_of_steps_are_frozen() {
        let message = LeasedMessage {
            topic_id: 1,
            group: "g".to_owned(),
            lease_id: "l".to_owned(),
            offset: Some(0),
        };
        let step = StoreStep {
            message: message.clone(),
            name: "n".to_owned(),
            result: "1".to_owned(),
            note: String::new(),
        };
        let noted = StoreStep {
            note: "x".to_owned(),
            ..step.clone()
        };
        assert!(noted.encode_to_vec().ends_with(b"\x1a\x011\x22\x01x"));
        assert_eq!(
            bytes(CommandKind::StoreStep(step)),
            b"\xda\x01\x12\x0a\x0a\x08\x01\x12\x01g\x1a\x01l\x20\x00\x12\x01n\x1a\x011"
        );
        let wait = Wait {
            message,
            name: "n".to_owned(),
            signal: Some("s".to_owned()),
            timeout_ms: Some(0),
            others: Vec::new(),
            children: Vec::new(),
        };
        let several = CommandKind::Wait(Wait {
            others: wait.all(),
            ..wait.clone()
        });
        let several = Command {
            kind: Some(several),
        }
        .encode_to_vec();
        assert!(several.ends_with(b"\x2a\x08\x12\x01n\x1a\x01s\x20\x00"));
        assert_eq!(
            bytes(CommandKind::Wait(wait)),
            b"\xe2\x01\x14\x0a\x0a\x08\x01\x12\x01g\x1a\x01l\x20\x00\x12\x01n\x1a\x01s\x20\x00"
        );
        let notify = Notify {
            topic_id: 1,
            partitions: 2,
            key: "k".to_owned(),
            user: Some("u".to_owned()),
            sender: "s".to_owned(),
            needs_user_signals: true,
            signal: Some(Signal {
                name: "n".to_owned(),
                value: "1".to_owned(),
            }),
            ..Notify::default()
        };
        let frozen = b"\xea\x01\x17\x08\x01\x10\x02\x1a\x01k\x22\x01u\x2a\x01s\x30\x01\
                       \x3a\x06\x0a\x01n\x12\x011";
        assert_eq!(bytes(CommandKind::Notify(notify)), frozen);
        let counted = Counted {
            jobs: 1,
            ends: vec![2, 3],
            hash: 0,
        };
        let part = Notify {
            passes: 9,
            is_part: true,
            earlier: 11,
            counted: Some(counted),
            ..Notify::default()
        };
        let frozen = b"\x48\x09\x50\x01\x58\x0b\x62\x06\x08\x01\x12\x02\x02\x03";
        assert_eq!(part.encode_to_vec(), frozen);
    }
}
