//! Reads the audit log from a snapshot, in log order. Each [`AuditSection`] is a range of keys,
//! from which retention removes the oldest lines.
//!
//! Each line has the time at which its statement was planned. It is at most [`DEADLINE_MAX_MS`]
//! earlier than the time of the log entry, and never later. The times of log entries ascend, so a
//! binary search finds the lines of a period.

use std::ops::RangeInclusive;

use storage::keys::catalog as keys;
use storage::{Direction, KeyRange, Read};
use types::command::AuditSection;
use types::ids::{LogIndex, Version, WallTimeUs};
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

/// Returns the index of the last log entry whose lines retention has removed from a section, and
/// the version of the record that stores this index. Returns `None` if no line was ever removed.
pub fn removed(
    read: &dyn Read,
    section: AuditSection,
) -> storage::Result<Option<(Version, LogIndex)>> {
    let key = keys::audit_removed(section);
    let Some(stored) = read.get(&key)? else {
        return Ok(None);
    };
    let (version, index) = versioned(&key, &stored)?;
    let index = index
        .first_chunk::<8>()
        .ok_or_else(|| corrupt(&key, "the value is not a log index"))?;
    Ok(Some((version, u64::from_be_bytes(*index))))
}

/// Returns the range of keys that holds all remaining lines of a section.
pub fn kept(read: &dyn Read, section: AuditSection) -> storage::Result<KeyRange> {
    let mut range = KeyRange::prefix(&keys::audit_prefix(section));
    if let Some((_, removed)) = removed(read, section)? {
        range.start = keys::audit(section, removed + 1, 0);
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

/// Returns the lines in the ranges of several sections, oldest first.
pub fn merged<'a>(
    read: &'a dyn Read,
    ranges: &'a [(AuditSection, KeyRange)],
) -> impl Iterator<Item = storage::Result<Line>> + 'a {
    let mut sections = Vec::new();
    for (_, range) in ranges.iter().filter(|(_, range)| !range.is_empty()) {
        sections.push(lines(read, range).peekable());
    }
    std::iter::from_fn(move || {
        let candidates = sections.iter_mut().filter_map(|section| {
            // An error has no position, so it comes first.
            let line = section.peek()?.as_ref().ok();
            let position = line.map(|line| (line.index, line.ordinal));
            Some((position, section))
        });
        let (_, oldest) = candidates.min_by_key(|(position, _)| *position)?;
        oldest.next()
    })
}

/// Returns a range of keys that holds all lines of a section with these times. It may hold other
/// lines too.
pub fn between(
    read: &dyn Read,
    section: AuditSection,
    times: &RangeInclusive<WallTimeUs>,
) -> storage::Result<KeyRange> {
    let range = kept(read, section)?;
    let (from, to) = (*times.start(), *times.end());
    let start = boundary(read, section, &range, from.saturating_sub(SKEW_US))?;
    let after = to.saturating_add(SKEW_US).saturating_add(1);
    let end = boundary(read, section, &range, after)?;
    Ok(KeyRange {
        start: start.map_or(range.start, |index| keys::audit(section, index, 0)),
        end: end.map_or(range.end, |index| Some(keys::audit(section, index, 0))),
    })
}

/// Finds the log index at which the lines in `range` reach `time`, by binary search. Lines are not
/// exactly sorted by time, so lines next to the result can be on the wrong side, by at most
/// [`SKEW_US`]. Returns the index after the last line if all lines are older than `time`, and
/// `None` if the range is empty.
fn boundary(
    read: &dyn Read,
    section: AuditSection,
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
            start: keys::audit(section, middle, 0),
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
    let (_, index, ordinal) = keys::split_audit(key).map_err(|_| corrupt(key, "invalid key"))?;
    Ok((index, ordinal))
}
