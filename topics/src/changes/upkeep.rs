//! Plans the writes that start, renew, shorten and stop change logs. The leader proposes them.

use bytes::Bytes;
use storage::keys::{Kind, changes as keys};
use storage::{Direction, Key, KeyRange, Read, Result};
use types::command::{Change, CommandKind, DeleteRange, Envelope, Expectation, Write};
use types::ids::{TableId, WallTimeUs};

use super::log::{ChangeLog, Period, Record, corrupt, period_bytes};
use crate::limits::{CHANGES_KEPT_MAX_BYTES, CHANGES_KEPT_MS, CHANGES_UNUSED_MS};

/// A period ends when it has this part of the retention's time or size.
const PERIODS: u64 = 12;
/// Subscribers renew a log after this part of the time after which it would be stopped.
const RENEWALS: u64 = 24;

/// Returns true if a subscriber has to call [`follow`], so that the log starts or stays on.
pub fn needs_follow(log: Option<&ChangeLog>, now: WallTimeUs) -> bool {
    log.is_none_or(|log| {
        !log.is_on || has_passed(CHANGES_UNUSED_MS / RENEWALS, log.record.used_at, now)
    })
}

/// Returns the write that starts or renews the log of a table, or none if that is not needed.
pub fn follow(read: &dyn Read, table: TableId, now: WallTimeUs) -> Result<Option<Envelope>> {
    let log = ChangeLog::load(read, table)?;
    if !needs_follow(log.as_ref(), now) {
        return Ok(None);
    }
    let mut record = match &log {
        Some(log) if log.is_on => next_period(log, now),
        _ => Record {
            was_stopped: log.is_some(),
            began_at: now,
            ..Record::default()
        },
    };
    record.used_at = now;
    let stored = record.stored(true);
    Ok(Some(write(table, log.as_ref(), Some(stored), &[])))
}

/// Returns the storage ids of all tables that have or had a log.
pub fn tables(read: &dyn Read) -> Result<Vec<TableId>> {
    let records = read.scan(
        &KeyRange::prefix(&Kind::ChangeLog.prefix()),
        Direction::Forward,
    );
    let table = |key: Vec<u8>| keys::split_log(&key).map_err(|_| corrupt(&key));
    records.map(|pair| table(pair?.0)).collect()
}

/// Returns the write that is due for a log, if any. `has_table` is false if no table has this
/// storage id any more.
pub fn tend(
    read: &dyn Read,
    table: TableId,
    has_table: bool,
    now: WallTimeUs,
) -> Result<Option<Envelope>> {
    let Some(log) = ChangeLog::load(read, table)? else {
        return Ok(None);
    };
    let all = [Kind::Change, Kind::LastChange].map(|kind| keys::of_table(kind, table));
    if !has_table {
        return Ok(Some(write(table, Some(&log), None, &all)));
    }
    if !log.is_on {
        return Ok(None);
    }
    if has_passed(CHANGES_UNUSED_MS, log.record.used_at, now) {
        let stopped = Record::default().stored(false);
        return Ok(Some(write(table, Some(&log), Some(stopped), &all)));
    }
    let mut bytes = period_bytes(read, table, log.version)?;
    let is_over = bytes >= CHANGES_KEPT_MAX_BYTES / PERIODS
        || (bytes > 0 && has_passed(CHANGES_KEPT_MS / PERIODS, log.record.began_at, now));
    // The current period always stays, so subscribers that keep up never miss a change.
    let mut removed = 0;
    for (at, period) in log.record.earlier.iter().enumerate().rev() {
        bytes += period_bytes(read, table, period.begins.into())?;
        if bytes > CHANGES_KEPT_MAX_BYTES || has_passed(CHANGES_KEPT_MS, period.ended_at, now) {
            removed = at + 1;
            break;
        }
    }
    if removed == 0 && !is_over {
        return Ok(None);
    }
    let mut record = next_period(&log, now);
    let prefix = |period: Period| keys::period(table, period.begins.into());
    let prefixes: Vec<_> = record.earlier.drain(..removed).map(prefix).collect();
    // Do not keep an empty period, or its removal would be due an hour later, and so on for ever.
    let is_empty = period_bytes(read, table, log.version)? == 0;
    record.earlier.pop_if(|_| is_empty);
    let mut envelope = write(table, Some(&log), Some(record.stored(true)), &prefixes);
    let stays_empty = is_empty.then(|| Expectation::absent(keys::period(table, log.version)));
    envelope.expectations.extend(stays_empty);
    Ok(Some(envelope))
}

/// Returns the record that ends the current period.
fn next_period(log: &ChangeLog, now: WallTimeUs) -> Record {
    let mut record = log.record.clone();
    record.started = Some(log.started().into());
    record.began_at = now;
    record.earlier.push(Period {
        begins: log.version.into(),
        ended_at: now,
    });
    record
}

/// Returns true if two times are at least `ms` apart. The clock may have been set back.
fn has_passed(ms: u64, since: WallTimeUs, now: WallTimeUs) -> bool {
    now.abs_diff(since) / 1_000 >= ms
}

/// Returns the write that replaces the record `log` and deletes the keys with these prefixes.
fn write(
    table: TableId,
    log: Option<&ChangeLog>,
    record: Option<Vec<u8>>,
    prefixes: &[Key],
) -> Envelope {
    let key = keys::log(table);
    let expectation = match log {
        Some(log) => Expectation::version(key.clone(), log.version),
        None => Expectation::absent(key.clone()),
    };
    let range = |prefix: &Key| {
        let KeyRange { start, end } = KeyRange::prefix(prefix);
        DeleteRange {
            start: start.into(),
            end: end.unwrap_or_default().into(),
        }
    };
    let write = Write {
        delete_ranges: prefixes.iter().map(range).collect(),
        changes: vec![Change {
            key: key.into(),
            after: record.map(Bytes::from),
            event: None,
        }],
    };
    Envelope {
        expectations: vec![expectation],
        commands: vec![CommandKind::Write(write).into()],
        ..Envelope::default()
    }
}
