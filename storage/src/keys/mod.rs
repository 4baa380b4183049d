//! The keys of the state database. This page describes the whole disk format.
//!
//! ```text
//! key := raft group (u16) kind (u8) fields of the kind
//! ```
//! | kind | number | fields | value |
//! |---|---|---|---|
//! | Meta | 1 | name | see [`meta`] |
//! | Counter | 2 | name | version, last assigned number (u64) |
//! | Counter | 2 | see [`catalog::deleted_copy`] | version, chunks (u32), minute (u32) |
//! | Counter | 2 | see [`catalog::ended_login`] | version, time of the logout (i64) |
//! | Namespace | 3 | name | version, JSON |
//! | Table | 4 | table id | version, JSON of the current definition |
//! | TableName | 5 | namespace id, name | version, table id (u32) |
//! | TableVersion | 6 | table id, schema version (u32) | version, JSON of that definition |
//! | Topic | 7 | topic id | version, JSON |
//! | TopicName | 8 | namespace id, name | version, topic id (u32) |
//! | User | 9 | name | version, JSON |
//! | Node | 10 | node id (u64) | nonce of the node |
//! | NodeNonce | 11 | nonce | node id (u64) |
//! | IndexName | 12 | namespace id, name | version, table id (u32), index id (u32) |
//! | Audit | 13 | log index (u64), ordinal (u32) | JSON |
//! | Job | 14 | job id (u32) | version, JSON |
//! | Sequence | 15 | namespace id, name | version, JSON |
//! | SequencePosition | 16 | namespace id, name | version, last position (u64) |
//! | File | 17 | upload period (u32), number (16 bytes) | version, `types::file::FileRecord` |
//! | Grant | 18 | kind (u8) and id (u32) of the object, grantee | version, JSON |
//! | Type | 19 | namespace id, name | version, JSON |
//! | Row | 20 | table id, owner, primary key | version, row |
//! | Index | 21 | table id, index id (u32), owner, values, primary key | version, primary key |
//! | UniqueIndex | 22 | table id, index id (u32), owner, values | version, primary key |
//! | RowTime | 23 | table id, time of the last write (i64), owner, primary key | version |
//! | Schedule | 24 | table id, topic id, see [`schedules`] | version, see [`schedules`] |
//! | ChangeLog | 25 | table id | see `topics::changes` |
//! | Change | 26 | table id, period (version), owner, version | see `topics::changes` |
//! | Change | 26 | table id, period (version) | size of the period's changes (u64) |
//! | LastChange | 27 | table id, owner | version |
//! | UserBytes | 28 | see [`user_bytes`] | see [`user_bytes`] |
//! | ByteLimit | 29 | | version, `user_max_bytes` of the cluster (u64) if it is set |
//! | Message | 30 | topic id, partition (u32), offset (u64) | see `topics::message` |
//! | Tail | 31 | topic id, partition (u32) | earliest, next offset, bytes, two chains (u64 each) |
//! | DeadLetter | 32 | topic id, partition (u32), offset (u64), part | see [`queues::Beside`] |
//! | JobCopy | 33 | topic id, group, partition (u32), offset (u64) | see `topics::message` |
//! | MessageLimit | 34 | topic id, user or nothing | version, JSON |
//! | MessageCount | 35 | topic id, user or nothing | see `topics::message_limits` |
//! | Cron | 36 | topic id, name | version, JSON |
//! | CronTime | 37 | see [`cron`] | version, time (i64) |
//! | Group | 40 | topic id, group | see `topics::groups` |
//! | Cursor | 41 | topic id, group, partition (u32) | see `topics::groups` |
//! | Segment | 42 | topic id, group, partition (u32), first offset (u64) | see `topics::groups` |
//! | Lease | 43 | topic id, group, lease id | see `topics::groups` |
//! | Deadline | 44 | topic id, group, partition (u32), lease time (u64), offset (u64) | empty |
//! | LeaseEnd | 45 | topic id, group, lease time (u64), lease id | empty |
//! | Queue | 46 | topic id, group | version, `types::queue::GroupOptions` |
//! | QueueIndex | 47 | topic id, group, partition (u32), see [`queues`] | see `topics::groups` |
//! | Step | 48 | topic id, group, partition (u32), see [`steps`] | see `topics::groups` |
//! | Cancel | 49 | topic id, group, partition (u32), offset (u64) | empty |
//! | Idempotency | 50 | actor, key, ordinal (u32) | see `raft::apply::idempotency` |
//! | IdempotencyAge | 51 | wall time (i64), actor, key, ordinal (u32) | empty |
//! | Staged | 52 | id (u64), part (u32), piece (u32) | version, bytes of the part |
//! | BulkAudit | 53 | section (u8), log index (u64), ordinal (u32) | JSON |
//! | UserSettings | 54 | name | version, JSON |
//! | LastDrop | 55 | SHA-256 of a user name (32 bytes) | version |
//! | Delivery | 56 | topic id, group, see [`history`] | `types::history::Delivery`, or empty |
//! | FileUse | 57 | upload period (u32), number (16 bytes), key of a row or message | version |
//! | Child | 58 | see [`children`] | see `topics::groups` |
//! | Search | 59 | as for Index | version, see [`crate::search`] |
//! | Posting | 60 | as for Index, with a lexeme and the byte 0 before the primary key | version |
//! | Pending | 61 | as for Index | version, see [`crate::search`] |
//! | FileMove | 62 | as for File | version, place (u32), see [`crate::file_copies`] |
//! | FileCopy | 63 | as for File | version, place (u32), attempt (u64) |
//! | FileGarbage | 64 | as for File, place (u32), attempt (u64) | version, chunks (u32) |
//!
//! The table id in the keys of rows, index entries, row times and changes is the table's storage
//! id. It differs from the id of the table after a statement that has rewritten all rows.
//!
//! [`encoding`] describes the values in the keys of rows and index entries. Other numbers are
//! big-endian, so that the order of bytes is the order of numbers. Names are encoded by
//! [`encoding::put_bytes`], so no name is a prefix of another one. An owner is the byte 0 if there
//! is none, or the byte 1 and a name. A grantee is the byte 0 and the name of a role, or the byte 1
//! and the name of a user. `version` is a [`types::ids::Version`], which apply puts in
//! front of the value.
//!
//! The number of a kind never changes and is never reused. `tests/frozen_keys.rs` checks the bytes.

use crate::Key;

pub mod catalog;
pub mod changes;
pub mod children;
pub mod cron;
pub mod encoding;
pub mod history;
pub mod log;
pub mod message_limits;
pub mod meta;
pub mod queues;
pub mod rows;
pub mod schedules;
pub mod staged;
pub mod steps;
pub mod topics;
pub mod user_bytes;

/// The Raft group of all keys. There is only one group. The number is part of the keys so that more
/// groups would not need a new format.
pub const RAFT_GROUP: u16 = 1;

/// The kind of a key. The numbers are on disks and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Kind {
    /// Information about the whole database.
    Meta = 1,
    /// Counters for ids.
    Counter = 2,
    /// Namespaces.
    Namespace = 3,
    /// Current definitions of tables.
    Table = 4,
    /// Ids of tables by name.
    TableName = 5,
    /// All versions of table definitions.
    TableVersion = 6,
    /// Topics.
    Topic = 7,
    /// Ids of topics by name.
    TopicName = 8,
    /// Users.
    User = 9,
    /// Assigned node ids.
    Node = 10,
    /// Node ids by nonce.
    NodeNonce = 11,
    /// Secondary indexes by name.
    IndexName = 12,
    /// The main section of the audit log.
    Audit = 13,
    /// Background jobs.
    Job = 14,
    /// Sequences.
    Sequence = 15,
    /// The last positions of sequences.
    SequencePosition = 16,
    /// Files in rows.
    File = 17,
    /// Privileges of users and roles.
    Grant = 18,
    /// Enum types and domains.
    Type = 19,
    /// Rows.
    Row = 20,
    /// Entries of indexes that allow duplicates.
    Index = 21,
    /// Entries of UNIQUE indexes.
    UniqueIndex = 22,
    /// Rows of tables with a TTL, ordered by the time of their last write.
    RowTime = 23,
    /// Rows whose messages are not due yet, and rows that a backfill has sent.
    Schedule = 24,
    /// The records of the change logs of tables that clients follow.
    ChangeLog = 25,
    /// The changes in these logs.
    Change = 26,
    /// The last change of each owner in these logs.
    LastChange = 27,
    /// The numbers of bytes that users have.
    UserBytes = 28,
    /// The one record that exists while the cluster or a user has a `user_max_bytes`.
    ByteLimit = 29,
    /// Messages.
    Message = 30,
    /// The first and next offsets of partitions.
    Tail = 31,
    /// Dead letters that REDRIVE has not returned.
    DeadLetter = 32,
    /// Copies of the messages that retention has removed before a group was done with them.
    JobCopy = 33,
    /// Limits on the messages that a user can create in a topic.
    MessageLimit = 34,
    /// The recent messages of users with such a limit.
    MessageCount = 35,
    /// The definitions of the schedules of CREATE SCHEDULE.
    Cron = 36,
    /// The next and the last times of these schedules.
    CronTime = 37,
    /// Consumer groups.
    Group = 40,
    /// Positions of groups in partitions.
    Cursor = 41,
    /// States of the offsets of a group between its committed and its next offset.
    Segment = 42,
    /// Leases.
    Lease = 43,
    /// Times at which segments can be claimed again.
    Deadline = 44,
    /// Times at which the records of fully acknowledged leases are removed.
    LeaseEnd = 45,
    /// Options of consumer groups.
    Queue = 46,
    /// The messages that a group with options is not done with.
    QueueIndex = 47,
    /// The steps, waits and unused signals of messages that a group is not done with.
    Step = 48,
    /// The messages that are cancelled and still leased.
    Cancel = 49,
    /// Stored responses by idempotency key.
    Idempotency = 50,
    /// Idempotency keys by age.
    IdempotencyAge = 51,
    /// The parts of large transactions that are being committed.
    Staged = 52,
    /// The other sections of the audit log.
    BulkAudit = 53,
    /// The settings of user names, with or without an account.
    UserSettings = 54,
    /// The last DROP USER of each name, which makes its older rows in memory void.
    LastDrop = 55,
    /// The history of the deliveries of groups with options, and its indexes.
    Delivery = 56,
    /// The rows and messages that use a file, or did so since the last sweep.
    FileUse = 57,
    /// The child jobs that have no outcome yet.
    Child = 58,
    /// Entries of the indexes of texts and vectors, one for each row.
    Search = 59,
    /// The rows of each lexeme in the indexes of texts.
    Posting = 60,
    /// The rows whose postings are out of date.
    Pending = 61,
    /// The files that wait to move to a bucket, or from one.
    FileMove = 62,
    /// The files that are in a bucket.
    FileCopy = 63,
    /// The copies of files that are to be deleted from a bucket.
    FileGarbage = 64,
}

/// The kinds by their numbers. This table makes the lookup fast, because every read and write needs
/// the kind of its key.
static BY_NUMBER: [Option<Kind>; 256] = {
    let mut kinds = [None; 256];
    let mut at = 0;
    while at < Kind::ALL.len() {
        kinds[Kind::ALL[at] as usize] = Some(Kind::ALL[at]);
        at += 1;
    }
    kinds
};

impl Kind {
    /// All kinds, in order.
    pub const ALL: [Kind; 62] = [
        Kind::Meta,
        Kind::Counter,
        Kind::Namespace,
        Kind::Table,
        Kind::TableName,
        Kind::TableVersion,
        Kind::Topic,
        Kind::TopicName,
        Kind::User,
        Kind::Node,
        Kind::NodeNonce,
        Kind::IndexName,
        Kind::Audit,
        Kind::Job,
        Kind::Sequence,
        Kind::SequencePosition,
        Kind::File,
        Kind::Grant,
        Kind::Type,
        Kind::Row,
        Kind::Index,
        Kind::UniqueIndex,
        Kind::RowTime,
        Kind::Schedule,
        Kind::ChangeLog,
        Kind::Change,
        Kind::LastChange,
        Kind::UserBytes,
        Kind::ByteLimit,
        Kind::Message,
        Kind::Tail,
        Kind::DeadLetter,
        Kind::JobCopy,
        Kind::MessageLimit,
        Kind::MessageCount,
        Kind::Cron,
        Kind::CronTime,
        Kind::Group,
        Kind::Cursor,
        Kind::Segment,
        Kind::Lease,
        Kind::Deadline,
        Kind::LeaseEnd,
        Kind::Queue,
        Kind::QueueIndex,
        Kind::Step,
        Kind::Cancel,
        Kind::Idempotency,
        Kind::IdempotencyAge,
        Kind::Staged,
        Kind::BulkAudit,
        Kind::UserSettings,
        Kind::LastDrop,
        Kind::Delivery,
        Kind::FileUse,
        Kind::Child,
        Kind::Search,
        Kind::Posting,
        Kind::Pending,
        Kind::FileMove,
        Kind::FileCopy,
        Kind::FileGarbage,
    ];

    /// Returns the kind of a key, or `None` if it is not a key of the state database.
    pub fn of(key: &[u8]) -> Option<Kind> {
        let (group, rest) = key.split_first_chunk::<2>()?;
        let number = *rest.first()?;
        let known = u16::from_be_bytes(*group) == RAFT_GROUP;
        BY_NUMBER[usize::from(number)].filter(|_| known)
    }

    /// The column family of the kind.
    pub fn family(self) -> Family {
        match self {
            Kind::Row
            | Kind::Index
            | Kind::UniqueIndex
            | Kind::RowTime
            | Kind::Schedule
            | Kind::LastChange
            | Kind::QueueIndex
            | Kind::Step
            | Kind::Child
            | Kind::Search
            | Kind::Posting
            | Kind::Pending
            | Kind::Delivery => Family::Rows,
            Kind::Message | Kind::JobCopy | Kind::Change | Kind::Staged => Family::Messages,
            _ => Family::Meta,
        }
    }

    /// Returns true for kinds whose keys consumer groups often delete and then scan. The engine on
    /// disk also keeps their live keys in memory, because a scan on the disk reads every tombstone.
    pub fn is_churned(self) -> bool {
        matches!(
            self,
            Kind::Segment | Kind::Deadline | Kind::LeaseEnd | Kind::Cancel
        )
    }

    /// Returns true for the kinds that define objects and users, or name them. Every statement
    /// reads several of these keys, and few statements change them. The engine on disk also keeps
    /// them in memory.
    pub fn is_definition(self) -> bool {
        matches!(
            self,
            Kind::Namespace
                | Kind::Table
                | Kind::TableName
                | Kind::TableVersion
                | Kind::Topic
                | Kind::TopicName
                | Kind::User
                | Kind::UserSettings
                | Kind::IndexName
                | Kind::Sequence
                | Kind::Grant
                | Kind::Type
                | Kind::Queue
                | Kind::Cron
                | Kind::ChangeLog
                | Kind::ByteLimit
        )
    }

    /// The first bytes of all keys of the kind.
    #[inline]
    pub fn prefix(self) -> Key {
        let [high, low] = RAFT_GROUP.to_be_bytes();
        Key::from([high, low, self as u8])
    }
}

/// A column family. It contains kinds with similar access patterns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    /// Small records, read often.
    Meta,
    /// Rows, and the indexes of rows and messages.
    Rows,
    /// Messages and changes. They are appended in order, and deleted in ranges.
    Messages,
}

impl Family {
    /// All families.
    pub const ALL: [Family; 3] = [Family::Meta, Family::Rows, Family::Messages];

    /// The name on the disk.
    pub fn name(self) -> &'static str {
        match self {
            Family::Meta => "meta",
            Family::Rows => "rows",
            Family::Messages => "messages",
        }
    }
}
