//! The data that is replicated. A log [`Entry`] contains [`Envelope`]s, and an Envelope contains
//! [`Command`]s.
//!
//! Commands are physical: they consist of keys, bytes and conditions. The planner on the leader has
//! evaluated everything that needs a clock, random numbers, a schema or SQL.

mod audit;
mod groups;
mod purge;
mod queues;
mod relay;
mod steps;
mod user_bytes;

use bytes::Bytes;
use prost::{Message, Oneof};

pub use self::audit::{Audit, AuditSection, EXECUTE_AS_ACTION};
pub use self::groups::{
    Ack, Claim, ClearTopic, Extend, GroupId, Nack, PartitionSize, Position, Release, ResetGroup,
    Retain, StartAt, Undeliverable,
};
pub use self::purge::Purge;
pub use self::queues::{ArrangeGroup, DeadLetterId, Fence, Redrive, TendGroup};
pub use self::relay::{Relay, RelayedRow};
pub use self::steps::{Awaited, Counted, LeasedMessage, Notify, Signal, Spawn, StoreStep, Wait};
pub use self::user_bytes::{CountBytes, UseBytes};
use crate::ids::{JobId, LeaseTimeMs, LogIndex, PartitionId, Term, TopicId, Version, WallTimeUs};
use crate::message_limit::CountMessages;
use crate::schema::{PayloadMode, RowOp};

/// The highest version of apply that this build supports. The leader stamps each entry with the
/// highest version that all members support, and every node applies the entry by the rules of that
/// version. Nodes of different builds therefore compute the same state during a rolling upgrade. A
/// node that does not support an entry's version stops. CONTRIBUTING.md says how to change effects.
/// [`crate::Feature`] lists what each version adds.
pub const APPLY_VERSION: u32 = 15;

/// The version of apply of [`PREVIOUS_RELEASE`]. A node refuses peers with a lower one, and every
/// new entry has at least this version, so plans need no check for features up to it. Apply still
/// follows the lower versions of old entries.
pub const APPLY_VERSION_MIN: u32 = 14;

/// The oldest release from which a rolling upgrade can start.
pub const PREVIOUS_RELEASE: &str = "27dd1a1a";

/// One entry of the log.
#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    /// The version of apply that this entry was stamped with. From version 3 on it never decreases
    /// from entry to entry.
    #[prost(uint32, tag = "1")]
    pub apply_version: u32,
    /// Lease time in ms. It never decreases from entry to entry.
    #[prost(uint64, tag = "2")]
    pub lease_time: LeaseTimeMs,
    /// Wall time in µs since 1970. It decreases only after an earlier entry was stamped with a time
    /// in the future.
    #[prost(int64, tag = "3")]
    pub wall_time: WallTimeUs,
    /// The Envelopes. Each is applied or rejected independently of the others.
    #[prost(message, repeated, tag = "4")]
    pub envelopes: Vec<Envelope>,
}

/// The changes of one statement or one transaction. They are applied all together, or not at all.
#[derive(Clone, PartialEq, Message)]
pub struct Envelope {
    /// Id of the request, for logs and traces: the 16 bytes of a ULID.
    #[prost(bytes = "bytes", tag = "1")]
    pub request_id: Bytes,
    /// The term in which the Envelope was planned. It is proposed only in this term.
    #[prost(uint64, tag = "2")]
    pub term: Term,
    /// The user who sent the request. Empty for requests of the server itself.
    #[prost(string, tag = "3")]
    pub actor: String,
    /// Conditions on the state that the planner relied on. They are checked before any command
    /// runs. If one does not hold, the Envelope is rejected.
    #[prost(message, repeated, tag = "4")]
    pub expectations: Vec<Expectation>,
    /// The commands, in order. If one is refused, the changes of all are undone.
    #[prost(message, repeated, tag = "5")]
    pub commands: Vec<Command>,
    /// Set if the request must be applied only once, even if it is sent several times.
    #[prost(message, optional, tag = "6")]
    pub idempotency: Option<Idempotency>,
    /// Further expectations and commands, which come before those above.
    #[prost(message, optional, tag = "7")]
    pub staged: Option<Staged>,
}

/// The parts of an Envelope that is too large for a log entry. Earlier entries of the same term
/// have written them to the state, each as an encoded Envelope with only expectations and commands.
/// Apply removes them, whatever the outcome is.
#[derive(Clone, PartialEq, Message)]
pub struct Staged {
    /// The number in the keys of the parts.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Number of parts.
    #[prost(uint32, tag = "2")]
    pub parts: u32,
}

impl Envelope {
    /// The lowest version of apply with which this Envelope can be proposed.
    pub fn apply_version(&self) -> u32 {
        let kinds = self
            .commands
            .iter()
            .filter_map(|command| command.kind.as_ref());
        let versions = kinds.map(CommandKind::apply_version);
        versions.fold(APPLY_VERSION_MIN, u32::max)
    }
}

/// A condition on one key, prefix or range of the state.
#[derive(Clone, PartialEq, Message)]
pub struct Expectation {
    /// The key, the prefix or the first key of the range, depending on the kind.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The kind of condition.
    #[prost(enumeration = "ExpectationKind", tag = "2")]
    pub kind: i32,
    /// For `Version`, the log index of the value. For `PrefixUnchanged` and `RangeUnchanged`, the
    /// log index of the newest value.
    #[prost(uint64, tag = "3")]
    pub version_index: u64,
    /// For `Version`, the number of the change in that log entry.
    #[prost(uint32, tag = "4")]
    pub version_ordinal: u32,
    /// For `PrefixUnchanged` and `RangeUnchanged`, the number of keys.
    #[prost(uint64, tag = "5")]
    pub count: u64,
    /// For `RangeUnchanged`, the first key after the range. Empty if the range has no end.
    #[prost(bytes = "bytes", tag = "6")]
    pub end: Bytes,
    /// For `Value`, the value without its version.
    #[prost(bytes = "bytes", tag = "7")]
    pub value: Bytes,
}

/// The kinds of [`Expectation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ExpectationKind {
    /// The key has a value with exactly this version.
    Version = 0,
    /// The key has no value.
    Absent = 1,
    /// The key has a value.
    Exists = 2,
    /// No key starts with the prefix.
    PrefixEmpty = 3,
    /// The number of keys with the prefix is as expected, and none has a newer value. The planner
    /// limits the number of keys.
    PrefixUnchanged = 4,
    /// The number of keys in the range is as expected, and none has a newer value.
    RangeUnchanged = 5,
    /// The key has exactly this value, with any version.
    Value = 6,
}

impl Expectation {
    /// Expects that the key still has the value with this version.
    pub fn version(key: impl Into<Bytes>, version: Version) -> Expectation {
        Expectation {
            version_index: version.index,
            version_ordinal: version.ordinal,
            ..Expectation::of(key, ExpectationKind::Version)
        }
    }

    /// Expects that the key has this value, with any version.
    pub fn value(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Expectation {
        Expectation {
            value: value.into(),
            ..Expectation::of(key, ExpectationKind::Value)
        }
    }

    /// Expects that the key has no value.
    pub fn absent(key: impl Into<Bytes>) -> Expectation {
        Expectation::of(key, ExpectationKind::Absent)
    }

    /// Expects that the key has any value.
    pub fn exists(key: impl Into<Bytes>) -> Expectation {
        Expectation::of(key, ExpectationKind::Exists)
    }

    /// Expects that no key starts with `prefix`.
    pub fn prefix_empty(prefix: impl Into<Bytes>) -> Expectation {
        Expectation::of(prefix, ExpectationKind::PrefixEmpty)
    }

    /// Expects that `count` keys start with `prefix`, and that none was written after the log entry
    /// `newest`.
    pub fn prefix_unchanged(prefix: impl Into<Bytes>, newest: LogIndex, count: u64) -> Expectation {
        Expectation {
            version_index: newest,
            count,
            ..Expectation::of(prefix, ExpectationKind::PrefixUnchanged)
        }
    }

    /// Expects that there are `count` keys from `start` to before `end`, and that none was written
    /// after the log entry `newest`. The range must be inside one kind of keys.
    pub fn range_unchanged(
        start: impl Into<Bytes>,
        end: impl Into<Bytes>,
        newest: LogIndex,
        count: u64,
    ) -> Expectation {
        Expectation {
            version_index: newest,
            count,
            end: end.into(),
            ..Expectation::of(start, ExpectationKind::RangeUnchanged)
        }
    }

    fn of(key: impl Into<Bytes>, kind: ExpectationKind) -> Expectation {
        Expectation {
            key: key.into(),
            kind: kind.into(),
            version_index: 0,
            version_ordinal: 0,
            count: 0,
            end: Bytes::new(),
            value: Bytes::new(),
        }
    }
}

/// Ensures that an Envelope is applied at most once for each actor, key and ordinal.
#[derive(Clone, PartialEq, Message)]
pub struct Idempotency {
    /// The key that the client has chosen.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Number of the statement in the request, from 0.
    #[prost(uint32, tag = "2")]
    pub ordinal: u32,
    /// SHA-256 of the request. A different request with the same key is refused.
    #[prost(bytes = "bytes", tag = "3")]
    pub request_hash: Bytes,
    /// The prepared response, which a repeated request gets again. Empty if it was too large. The
    /// client then gets only the receipt: the log index of the write and its messages.
    #[prost(bytes = "bytes", tag = "4")]
    pub answer: Bytes,
}

/// One step of an Envelope.
#[derive(Clone, PartialEq, Message)]
pub struct Command {
    /// The command. None if a newer version wrote one that this build does not know.
    #[prost(
        oneof = "CommandKind",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, \
                22, 23, 24, 25, 26, 27, 28, 29, 30, 31, 32"
    )]
    pub kind: Option<CommandKind>,
}

impl Command {
    /// Returns true if the command adds rows to a table in memory.
    pub fn is_relay(&self) -> bool {
        matches!(self.kind, Some(CommandKind::Relay(_)))
    }

    /// Returns true if the command writes a record of the audit log.
    pub fn is_audit(&self) -> bool {
        matches!(self.kind, Some(CommandKind::Audit(_)))
    }

    /// Returns true if apply can refuse a command of this kind, and then has to undo the earlier
    /// commands of the Envelope.
    pub fn may_be_refused(&self) -> bool {
        !matches!(
            self.kind,
            Some(
                CommandKind::Write(_)
                    | CommandKind::Publish(_)
                    | CommandKind::TendGroup(_)
                    | CommandKind::Redrive(_)
                    | CommandKind::Purge(_)
                    | CommandKind::CountMessages(_)
                    | CommandKind::Audit(_)
                    | CommandKind::AdvanceSequence(_)
                    | CommandKind::UseBytes(_)
                    | CommandKind::CountBytes(_)
                    | CommandKind::CatchUp(_)
                    | CommandKind::CompareDigest(_)
                    | CommandKind::RequireVersion(_)
            )
        )
    }
}

impl From<CommandKind> for Command {
    fn from(kind: CommandKind) -> Command {
        Command { kind: Some(kind) }
    }
}

/// All commands.
#[derive(Clone, PartialEq, Oneof)]
pub enum CommandKind {
    /// Changes keys, and appends the messages of row changes.
    #[prost(message, tag = "1")]
    Write(Write),
    /// Leases messages to a consumer.
    #[prost(message, tag = "2")]
    Claim(Claim),
    /// Acknowledges messages.
    #[prost(message, tag = "3")]
    Ack(Ack),
    /// Returns messages for another delivery.
    #[prost(message, tag = "4")]
    Nack(Nack),
    /// Extends a lease.
    #[prost(message, tag = "5")]
    Extend(Extend),
    /// Releases leased messages that never reached the consumer.
    #[prost(message, tag = "6")]
    Release(Release),
    /// Moves a group to another position.
    #[prost(message, tag = "7")]
    Reset(ResetGroup),
    /// Removes all messages of a topic.
    #[prost(message, tag = "8")]
    ClearTopic(ClearTopic),
    /// Assigns a node id to a joining node.
    #[prost(message, tag = "9")]
    RegisterNode(RegisterNode),
    /// Writes a record of the audit log.
    #[prost(message, tag = "10")]
    Audit(Audit),
    /// Removes old messages of a partition.
    #[prost(message, tag = "11")]
    Retain(Retain),
    /// Records that a group is in use.
    #[prost(message, tag = "12")]
    UseGroup(GroupId),
    /// Removes a group that has been unused for a long time.
    #[prost(message, tag = "13")]
    ExpireGroup(GroupId),
    /// Runs a step of a background job.
    #[prost(message, tag = "14")]
    JobStep(JobStep),
    /// Requires a version of apply.
    #[prost(message, tag = "15")]
    RequireVersion(RequireVersion),
    /// Raises the last position of a sequence.
    #[prost(message, tag = "16")]
    AdvanceSequence(AdvanceSequence),
    /// Appends messages without changing rows.
    #[prost(message, tag = "17")]
    Publish(Publish),
    /// Builds the index of a group whose options were just stored.
    #[prost(message, tag = "18")]
    ArrangeGroup(ArrangeGroup),
    /// Does the work of a group that is due.
    #[prost(message, tag = "19")]
    TendGroup(TendGroup),
    /// Returns dead letters to the groups that failed.
    #[prost(message, tag = "20")]
    Redrive(Redrive),
    /// Refuses the Envelope unless a lease lasts.
    #[prost(message, tag = "21")]
    Fence(Fence),
    /// Counts the messages of a user towards the limit of a topic.
    #[prost(message, tag = "22")]
    CountMessages(CountMessages),
    /// Erases a user's messages, changes and stored responses.
    #[prost(message, tag = "25")]
    Purge(Purge),
    /// States how the Envelope changes the bytes of a user.
    #[prost(message, tag = "23")]
    UseBytes(UseBytes),
    /// Counts the bytes of old files and rows.
    #[prost(message, tag = "24")]
    CountBytes(CountBytes),
    /// Adds rows to a table in memory. It never enters the log.
    #[prost(message, tag = "26")]
    Relay(Relay),
    /// Stores the result of a step of a leased message.
    #[prost(message, tag = "27")]
    StoreStep(StoreStep),
    /// Lets a leased message wait for a signal or a time.
    #[prost(message, tag = "28")]
    Wait(Wait),
    /// Sends a signal to the messages of a key, or cancels them.
    #[prost(message, tag = "29")]
    Notify(Notify),
    /// Stops nodes whose state differs from the majority's.
    #[prost(message, tag = "30")]
    CompareDigest(CompareDigest),
    /// Appends a child of a leased message.
    #[prost(message, tag = "31")]
    Spawn(Spawn),
    /// Updates the postings of pending rows.
    #[prost(message, tag = "32")]
    CatchUp(CatchUp),
}

impl CommandKind {
    /// Returns the events of the command, each with its new row or payload.
    pub fn events(&self) -> impl Iterator<Item = (&RowEvent, Option<&[u8]>)> {
        let (changes, messages): (&[Change], &[Published]) = match self {
            CommandKind::Write(write) => (&write.changes, &[]),
            CommandKind::Publish(publish) => (&[], &publish.messages),
            _ => (&[], &[]),
        };
        let changed =
            (changes.iter()).filter_map(|of| Some((of.event.as_ref()?, of.after.as_deref())));
        changed.chain(messages.iter().map(|of| (&of.event, Some(&of.body[..]))))
    }

    /// The lowest version of apply with which this command can be proposed. Each new command needs
    /// a new version, and is not proposed until all members support it.
    pub fn apply_version(&self) -> u32 {
        use CommandKind::*;
        match self {
            Write(_) | Claim(_) | Ack(_) | Nack(_) | Extend(_) | Release(_) | Reset(_)
            | ClearTopic(_) | RegisterNode(_) | Audit(_) | Retain(_) | CompareDigest(_)
            | UseGroup(_) | ExpireGroup(_) | JobStep(_) | AdvanceSequence(_) | Publish(_)
            | ArrangeGroup(_) | TendGroup(_) | Redrive(_) | Fence(_) | Purge(_) | UseBytes(_)
            | CountBytes(_) | CountMessages(_) | StoreStep(_) | Wait(_) | Notify(_) | Spawn(_)
            | CatchUp(_) => APPLY_VERSION_MIN,
            RequireVersion(required) => required.apply_version,
            Relay(_) => u32::MAX,
        }
    }
}

/// Changes of keys. The ranges are deleted first.
#[derive(Clone, PartialEq, Message)]
pub struct Write {
    /// Ranges of keys to delete before the changes.
    #[prost(message, repeated, tag = "1")]
    pub delete_ranges: Vec<DeleteRange>,
    /// The changes, in order.
    #[prost(message, repeated, tag = "2")]
    pub changes: Vec<Change>,
}

/// A half-open range of keys.
#[derive(Clone, PartialEq, Message)]
pub struct DeleteRange {
    /// The first key to delete.
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    /// The first key after the range.
    #[prost(bytes = "bytes", tag = "2")]
    pub end: Bytes,
}

/// The new value of a key, or its deletion.
#[derive(Clone, PartialEq, Message)]
pub struct Change {
    /// The key in the state.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The new value, without the version that apply puts in front. None deletes the key.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub after: Option<Bytes>,
    /// The messages to append, if the key is that of a row in a table with routes.
    #[prost(message, optional, tag = "3")]
    pub event: Option<RowEvent>,
}

/// The messages of a row change.
#[derive(Clone, PartialEq, Message)]
pub struct RowEvent {
    /// The table.
    #[prost(uint32, tag = "1")]
    pub table_id: u32,
    /// The operation on the row.
    #[prost(enumeration = "RowOp", tag = "2")]
    pub op: i32,
    /// Owner of the row; empty for SHARED tables.
    #[prost(string, tag = "3")]
    pub user: String,
    /// Value of the primary key, as text.
    #[prost(string, tag = "4")]
    pub message_key: String,
    /// The row before the change, if a payload needs it (for DELETE and `diff`).
    #[prost(bytes = "bytes", optional, tag = "5")]
    pub before: Option<Bytes>,
    /// One target for each message, in the order of the table's routes.
    #[prost(message, repeated, tag = "6")]
    pub targets: Vec<RouteTarget>,
    /// The user whose statement has changed a SHARED row. Empty for other tables, and for the
    /// system's own work.
    #[prost(string, tag = "7")]
    pub writer: String,
    /// The [`crate::trace::TraceParent`] of the write, or empty.
    #[prost(string, tag = "8")]
    pub traceparent: String,
}

/// The target of one message.
#[derive(Clone, PartialEq, Message)]
pub struct RouteTarget {
    /// The topic.
    #[prost(uint32, tag = "1")]
    pub topic_id: TopicId,
    /// The partition, which the planner has chosen.
    #[prost(uint32, tag = "2")]
    pub partition: PartitionId,
    /// The kind of payload.
    #[prost(enumeration = "PayloadMode", tag = "3")]
    pub payload: i32,
    /// The message key, if the route has a KEY. It replaces [`RowEvent::message_key`]. An empty one
    /// means that the message has no key.
    #[prost(string, optional, tag = "4")]
    pub key: Option<String>,
    /// The tenant, or empty.
    #[prost(string, tag = "5")]
    pub tenant: String,
    /// One of [`crate::queue::PRIORITIES`].
    #[prost(uint32, tag = "6")]
    pub priority: u32,
}

/// Appends messages without changing rows: published ones, scheduled ones that are due, and those
/// of a backfill.
#[derive(Clone, PartialEq, Message)]
pub struct Publish {
    /// The messages, in order.
    #[prost(message, repeated, tag = "1")]
    pub messages: Vec<Published>,
}

/// A message of [`Publish`].
#[derive(Clone, PartialEq, Message)]
pub struct Published {
    /// The topic and the key of the message.
    #[prost(message, required, tag = "1")]
    pub event: RowEvent,
    /// The row. If the table of the event is [`NO_TABLE`], the payload itself, in UTF-8.
    #[prost(bytes = "bytes", tag = "2")]
    pub body: Bytes,
}

/// The table id in messages of the statement PUBLISH. Tables are numbered from 1.
pub const NO_TABLE: u32 = 0;

/// A step of a background job. It stores the new record of the job, and adds entries to the index
/// that the job builds.
#[derive(Clone, PartialEq, Message)]
pub struct JobStep {
    /// The job.
    #[prost(uint32, tag = "1")]
    pub job_id: JobId,
    /// [`crate::job::Job`] as JSON.
    #[prost(bytes = "bytes", tag = "2")]
    pub record: Bytes,
    /// The new index entries, in order. If an entry already belongs to another row, the command is
    /// refused.
    #[prost(message, repeated, tag = "3")]
    pub entries: Vec<BuiltEntry>,
    /// Index of a log entry after which all rows of `entries` had the versions that are given
    /// there. If this command is in the next log entry, apply does not need to compare them. `None`
    /// in the commands of older builds.
    #[prost(uint64, optional, tag = "4")]
    pub read_at: Option<LogIndex>,
}

/// The index entry of a row that existed before the index. It is added only if the row has not
/// changed since the entry was created, because later writes maintain the index themselves.
#[derive(Clone, PartialEq, Message)]
pub struct BuiltEntry {
    /// The row's key.
    #[prost(bytes = "bytes", tag = "1")]
    pub row_key: Bytes,
    /// Index of the log entry that wrote the row.
    #[prost(uint64, tag = "2")]
    pub version_index: LogIndex,
    /// Number of the change within that log entry.
    #[prost(uint32, tag = "3")]
    pub version_ordinal: u32,
    /// The entry's key.
    #[prost(bytes = "bytes", tag = "4")]
    pub key: Bytes,
    /// The entry's value. In an ordinary index, this is the encoded primary key.
    #[prost(bytes = "bytes", tag = "5")]
    pub primary_key: Bytes,
}

/// Brings the postings of some pending rows of text indexes up to date.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CatchUp {
    /// Size of the changed postings after which the command ends.
    #[prost(uint32, tag = "1")]
    pub bytes: u32,
}

/// Requires that all members support a version of apply; it changes nothing. An Envelope contains
/// this command if older builds would misread its catalog records, such as a table with constraints
/// that they do not enforce. The Envelope is proposed only when all members support the version.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct RequireVersion {
    /// The lowest version of apply whose builds can read the records.
    #[prost(uint32, tag = "1")]
    pub apply_version: u32,
}

/// Raises the last position of a sequence to at least `position`. Plans that were made at the same
/// time can take positions from one sequence without a conflict, and be applied in any order.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AdvanceSequence {
    /// The key of the position.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The last position that the plan has taken.
    #[prost(uint64, tag = "2")]
    pub position: u64,
}

/// Assigns an unused node id to a joining node. A node that asks again with the same nonce gets the
/// same id.
#[derive(Clone, PartialEq, Message)]
pub struct RegisterNode {
    /// 16 random bytes that identify the node until it has an id.
    #[prost(bytes = "bytes", tag = "1")]
    pub nonce: Bytes,
    /// The requested node id; 0 for any free one.
    #[prost(uint64, tag = "2")]
    pub requested_id: u64,
}

/// States the digest that a majority of the voters had after an entry. A node with another digest
/// stops. The command does not change the state.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct CompareDigest {
    /// Index of the entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// The hash chain over all changes up to and including that entry.
    #[prost(fixed64, tag = "2")]
    pub digest: u64,
}

#[cfg(test)]
mod tests;
