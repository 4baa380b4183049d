//! Reads the audit log from a snapshot, in log order. Retention removes the oldest lines.
//!
//! Each line has the time at which its statement was planned. It is at most [`DEADLINE_MAX_MS`]
//! earlier than the time of the log entry, and never later. The times of log entries ascend, so a
//! binary search finds the lines of a period.

use std::ops::RangeInclusive;

use storage::keys::{Kind, catalog as keys, encoding};
use storage::{Direction, KeyRange, Read};
use types::ids::{LogIndex, WallTimeUs};
use types::limits::DEADLINE_MAX_MS;
use types::schema::AuditRecord;

use crate::catalog::{corrupt, decode, versioned};

/// Largest difference between the times of a line and its log entry, in µs.
const SKEW_US: i64 = DEADLINE_MAX_MS as i64 * 1_000;

/// A line of the audit log.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    /// Index of the log entry that contains the line.
    pub index: LogIndex,
    /// Position of the line in that entry, from 0.
    pub ordinal: u32,
    /// The audited event.
    pub record: AuditRecord,
}

/// Returns the index of the last log entry whose lines were removed by retention, and the version
/// of the record that stores this index. Returns `None` if no line was ever removed.
pub fn removed(read: &dyn Read) -> storage::Result<Option<(types::ids::Version, LogIndex)>> {
    let key = keys::counter(keys::COUNTER_AUDIT_REMOVED);
    let Some(stored) = read.get(&key)? else {
        return Ok(None);
    };
    let (version, index) = versioned(&key, &stored)?;
    let index = index
        .first_chunk::<8>()
        .ok_or_else(|| corrupt(&key, "the value is not a log index"))?;
    Ok(Some((version, u64::from_be_bytes(*index))))
}

/// Returns the range of keys that holds all remaining lines.
pub fn kept(read: &dyn Read) -> storage::Result<KeyRange> {
    let mut range = KeyRange::prefix(&Kind::Audit.prefix());
    if let Some((_, removed)) = removed(read)? {
        range.start = keys::audit(removed + 1, 0);
    }
    Ok(range)
}

/// Returns the log index and ordinal of each line in `range`, without decoding the lines.
pub fn positions<'a>(
    read: &'a dyn Read,
    range: &KeyRange,
    direction: Direction,
) -> impl Iterator<Item = storage::Result<(LogIndex, u32)>> + 'a {
    read.scan(range, direction)
        .map(|pair| pair.and_then(|(key, _)| position(&key)))
}

/// Returns the lines in `range`, oldest first.
pub fn lines<'a>(
    read: &'a dyn Read,
    range: &KeyRange,
) -> impl Iterator<Item = storage::Result<Line>> + 'a {
    read.scan(range, Direction::Forward).map(|pair| {
        let (key, value) = pair?;
        let (index, ordinal) = position(&key)?;
        let record = decode(&key, &value)?;
        Ok(Line {
            index,
            ordinal,
            record,
        })
    })
}

/// Narrows `range` to a part that contains all lines with these times. The part may contain other
/// lines too.
pub fn between(
    read: &dyn Read,
    range: KeyRange,
    times: &RangeInclusive<WallTimeUs>,
) -> storage::Result<KeyRange> {
    let (from, to) = (*times.start(), *times.end());
    let start = boundary(read, &range, from.saturating_sub(SKEW_US))?;
    let end = boundary(read, &range, to.saturating_add(SKEW_US).saturating_add(1))?;
    Ok(KeyRange {
        start: start.map_or(range.start, |index| keys::audit(index, 0)),
        end: end.map_or(range.end, |index| Some(keys::audit(index, 0))),
    })
}

/// Finds the log index at which the lines in `range` reach `time`, by binary search. Lines are not
/// exactly sorted by time, so lines next to the result can be on the wrong side, by at most
/// [`SKEW_US`]. Returns the index after the last line if all lines are older than `time`, and
/// `None` if the range is empty.
fn boundary(
    read: &dyn Read,
    range: &KeyRange,
    time: WallTimeUs,
) -> storage::Result<Option<LogIndex>> {
    let last = positions(read, range, Direction::Reverse)
        .next()
        .transpose()?;
    let next = positions(read, range, Direction::Forward)
        .next()
        .transpose()?;
    let (Some((mut low, _)), Some((last, _))) = (next, last) else {
        return Ok(None);
    };
    // Invariant: the last line below `low`, if any, is older than `time`. The first line from
    // `high` on, if any, is not.
    let mut high = last + 1;
    while low < high {
        let middle = low + (high - low) / 2;
        let rest = KeyRange {
            start: keys::audit(middle, 0),
            end: range.end.clone(),
        };
        match lines(read, &rest).next().transpose()? {
            Some(line) if line.record.timestamp < time => low = line.index + 1,
            _ => high = middle,
        }
    }
    Ok(Some(low))
}

fn position(key: &[u8]) -> storage::Result<(LogIndex, u32)> {
    let mut rest = key
        .strip_prefix(Kind::Audit.prefix().as_slice())
        .ok_or_else(|| corrupt(key, "invalid key"))?;
    let index = encoding::take_u64(&mut rest).map_err(|_| corrupt(key, "invalid key"))?;
    let ordinal = encoding::take_u32(&mut rest).map_err(|_| corrupt(key, "invalid key"))?;
    Ok((index, ordinal))
}
