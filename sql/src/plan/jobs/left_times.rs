//! Removes the times of rows that were deleted as one range.
//!
//! The times of a table with a TTL sort by time, so those of one owner are no range. They count
//! towards no limit, and therefore must not stay until they are due. A statement deletes a few of
//! them itself. For more, it marks the table, and the leader compares each time with its row.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_query::corrupt;
use storage::keys::rows as keys;
use storage::{Direction, KeyRange, Read};
use types::command::Expectation;
use types::ids::{TableId, Version};
use types::row;
use types::schema::Table;

use crate::limits::{
    EXPIRED_ROWS_AT_ONCE_MAX, EXPIRED_ROWS_AT_ONCE_MAX_BYTES, ROWS_WITH_TIMES_MAX_BYTES,
};
use crate::plan::draft::{Draft, Plan};
use crate::plan::unchanged::rows_unchanged;

/// Deletes the times of an owner's rows, or leaves that to the leader. The draft must delete all
/// these rows.
pub(in crate::plan) fn remove(
    read: &dyn Read,
    draft: &mut Draft,
    table: &Table,
    owner: &str,
) -> Result<()> {
    if table.ttl_seconds.is_none() {
        return Ok(());
    }
    let id = table.storage_id();
    let rows = KeyRange::prefix(&keys::owner_prefix(id, Some(owner)));
    let (in_table, mut times, mut bytes) = (keys::table_prefix(id).len(), Vec::new(), 0);
    for pair in read.scan(&rows, Direction::Forward) {
        let (key, stored) = pair?;
        bytes += key.len() + stored.len();
        if bytes > ROWS_WITH_TIMES_MAX_BYTES {
            draft.put(keys::left_times_mark(id), Vec::new());
            return Ok(());
        }
        if let Ok(Some(written_at)) = row::written_at(versioned(&key, &stored)?.1) {
            times.push(keys::row_time(id, written_at, &key[in_table..]));
        }
    }
    // The time of a row that is written meanwhile would remain.
    draft.expect([rows_unchanged(read, id, Some(owner))?]);
    for key in times {
        draft.delete(key);
    }
    Ok(())
}

/// Returns the range of a table's times, without the mark.
pub(super) fn all_times(table: TableId) -> KeyRange {
    KeyRange {
        start: keys::left_times_mark(table).with(&[0]),
        ..KeyRange::prefix(&keys::row_time_prefix(table))
    }
}

/// The position of the leader's search for times without a row, in one table.
#[derive(Clone, Debug, Default)]
pub struct LeftTimes {
    /// The version of the mark when the search began.
    mark: Version,
    /// The next key, or nothing before the first step.
    next: Vec<u8>,
}

impl LeftTimes {
    /// Plans the next step. Returns `None` if the table has no mark. The new position holds only if
    /// the plan is applied, or if it writes nothing.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn step(&self, read: &dyn Read, table: &Table) -> Result<Option<(Plan, LeftTimes)>> {
        let id = table.storage_id();
        let mark_key = keys::left_times_mark(id);
        let Some(stored) = read.get(&mark_key)? else {
            return Ok(None);
        };
        let (newest, _) = versioned(&mark_key, &stored)?;
        let (mut times, mut mark) = (all_times(id), newest);
        if times.contains(&self.next) {
            times.start = self.next[..].into();
            mark = self.mark;
        }
        let (mut left, mut next, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (count, pair) in read.scan(&times, Direction::Forward).enumerate() {
            let (key, stored) = pair?;
            if count == EXPIRED_ROWS_AT_ONCE_MAX || bytes >= EXPIRED_ROWS_AT_ONCE_MAX_BYTES {
                next = key;
                break;
            }
            let (time, in_table) = keys::split_row_time(&key).map_err(|_| corrupt(table, &key))?;
            let found = read.get(&[&keys::table_prefix(id)[..], in_table].concat())?;
            // The plan has each key twice.
            bytes += 2 * key.len() + found.as_ref().map_or(0, Vec::len);
            let found = found.as_deref().and_then(Version::split);
            if found.is_none_or(|(_, of)| row::written_at(of) != Ok(Some(time))) {
                let (version, _) = versioned(&key, &stored)?;
                left.push((key, version));
            }
        }
        // A newer mark stays, because its times may be among those that were already compared.
        if next.is_empty() && mark == newest {
            left.push((mark_key.into(), mark));
        }
        let (mut draft, writes) = (Draft::default(), !left.is_empty());
        for (key, version) in left {
            draft.expect([Expectation::version(key.clone(), version)]);
            draft.delete(key);
        }
        let plan = Plan {
            writes,
            ..draft.into_plan(Answer::done(""))?
        };
        Ok(Some((plan, LeftTimes { mark, next })))
    }
}
