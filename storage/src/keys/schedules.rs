//! Keys about the messages that the rows of a table still have to send to a topic.
//!
//! | after table id and topic id | value after the version |
//! |---|---|
//! | 0, row | time at which the row's message is due (i64), operation (u8) |
//! | 1, that time (i64), row | the byte 1 if an UPDATE shares the message, `traceparent` if any |
//! | 2, row | empty; the running backfill does not have to send the row |
//! | 3, row | empty; the row has changed since DROP SOURCE, in a transaction that has not ended |
//! | 5, row | the name of the user who last changed a SHARED row whose message waits |
//!
//! `row` is the part of a row's key after the table: its owner and its primary key. The table id is
//! the table's own, and not its storage id.

use types::ids::{TableId, TopicId, Version, WallTimeUs};

use super::Kind;
use super::encoding::MalformedKey;
use crate::Key;

const PENDING: u8 = 0;
const DUE: u8 = 1;
const SENT: u8 = 2;
const CHANGED: u8 = 3;
const DROPPED: u8 = 4;
const WRITER: u8 = 5;
/// Inverts the sign of a time, so that negative times sort first.
const SIGN: u64 = 1 << 63;

/// The key of the sources that a transaction has dropped, as JSON. The transaction deletes it
/// before it commits. No table or topic has the id 0.
pub fn dropped_sources() -> Key {
    ScheduleKeys { table: 0, topic: 0 }.prefix(DROPPED)
}

/// Returns the topic of a [`ScheduleKeys::due`] key, or `None` for all other keys.
pub fn topic_of_due(key: &[u8]) -> Option<TopicId> {
    let kind = Kind::of(key).filter(|kind| *kind == Kind::Schedule)?;
    let after_table = key.get(kind.prefix().len() + size_of::<TableId>()..)?;
    let (topic, rest) = after_table.split_first_chunk()?;
    (rest.first() == Some(&DUE)).then(|| TopicId::from_be_bytes(*topic))
}

/// The keys of one table and one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduleKeys {
    /// The table.
    pub table: TableId,
    /// The topic.
    pub topic: TopicId,
}

impl ScheduleKeys {
    fn prefix(self, part: u8) -> Key {
        let mut key = Kind::Schedule.prefix();
        key.extend_from_slice(&self.table.to_be_bytes());
        key.extend_from_slice(&self.topic.to_be_bytes());
        key.push(part);
        key
    }

    /// The key of a row's scheduled message. With an empty `row`, the prefix of all of them.
    pub fn pending(self, row: &[u8]) -> Key {
        self.prefix(PENDING).with(row)
    }

    /// Splits a [`ScheduleKeys::pending`] key or prefix. Returns `None` for all other keys.
    pub fn split_pending(key: &[u8]) -> Option<(ScheduleKeys, &[u8])> {
        ScheduleKeys::split(key, PENDING)
    }

    /// Splits a [`ScheduleKeys::writer`] key. Returns `None` for all other keys.
    pub fn split_writer(key: &[u8]) -> Option<(ScheduleKeys, &[u8])> {
        ScheduleKeys::split(key, WRITER)
    }

    fn split(key: &[u8], part: u8) -> Option<(ScheduleKeys, &[u8])> {
        let rest = key.strip_prefix(Kind::Schedule.prefix().as_slice())?;
        let (table, rest) = rest.split_first_chunk()?;
        let (topic, rest) = rest.split_first_chunk()?;
        let (table, topic) = (
            TableId::from_be_bytes(*table),
            TopicId::from_be_bytes(*topic),
        );
        Some((ScheduleKeys { table, topic }, rest.strip_prefix(&[part])?))
    }

    /// Returns the [`ScheduleKeys::due`] key of a stored [`ScheduleKeys::pending`] pair.
    pub fn due_of(pending: &[u8], stored: &[u8]) -> Option<Key> {
        let (keys, row) = ScheduleKeys::split_pending(pending)?;
        let time = Version::split(stored)?.1.first_chunk()?;
        Some(keys.due(WallTimeUs::from_be_bytes(*time), row))
    }

    /// The prefix of all [`ScheduleKeys::due`] keys.
    pub fn due_prefix(self) -> Key {
        self.prefix(DUE)
    }

    /// The key of a row's scheduled message in the index by time.
    pub fn due(self, at: WallTimeUs, row: &[u8]) -> Key {
        let time = (at.cast_unsigned() ^ SIGN).to_be_bytes();
        self.due_prefix().with(&time).with(row)
    }

    /// Returns the time and the row in a [`ScheduleKeys::due`] key.
    pub fn split_due(self, key: &[u8]) -> Result<(WallTimeUs, &[u8]), MalformedKey> {
        let rest = key.strip_prefix(self.due_prefix().as_slice());
        let (time, row) = rest
            .and_then(<[u8]>::split_first_chunk::<8>)
            .ok_or(MalformedKey)?;
        Ok(((u64::from_be_bytes(*time) ^ SIGN).cast_signed(), row))
    }

    /// The key of a row's last writer. With an empty `row`, the prefix of all of them.
    pub fn writer(self, row: &[u8]) -> Key {
        self.prefix(WRITER).with(row)
    }

    /// The key that marks a row as sent. With an empty `row`, the prefix of all of them.
    pub fn sent(self, row: &[u8]) -> Key {
        self.prefix(SENT).with(row)
    }

    /// The key that marks a row as changed since DROP SOURCE. With an empty `row`, the prefix of
    /// all of them.
    pub fn changed(self, row: &[u8]) -> Key {
        self.prefix(CHANGED).with(row)
    }
}
