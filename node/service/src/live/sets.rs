//! Searches the change logs for changes of the sets in a subscriber's policies.
//!
//! Comparing the sets would not be enough: a user who has left a room and joined it again must not
//! get the changes from the time between.

use std::collections::BTreeMap;

use sql::LiveQuery;
use sql::query::{EarlierRows, LiveSet, SetChange};
use topics::changes::{self, ChangeLog, Changes, RowChange};
use types::ids::Version;

use super::events::OVERHEAD_BYTES;
use super::read::TOO_OLD;
use crate::limits::{LIVE_NEW_MEMBERS_MAX_BYTES, LIVE_READ_MAX};
use crate::state::consensus::View;

/// Reason of a reset.
pub(super) const OTHER_ROWS: &str = "the policies of the table may now admit other rows";

/// The result of a search that has found no reason for a reset.
pub(super) struct Searched {
    /// For each set, the position up to which it has stayed the same.
    pub reached: Vec<Version>,
    /// True if a row joins one of the sets next.
    pub has_grown: bool,
}

/// Reads the next changes of the table of each set, after its position. The inner error is the
/// reason for which the subscription must begin again.
///
/// A set whose condition uses another set is judged with the members that one has in `query`. This
/// is correct, because a change of the other set is found too.
pub(super) fn search(
    query: &LiveQuery,
    view: &View,
    positions: &[Version],
) -> sql::Result<Result<Searched, &'static str>> {
    let (mut reached, mut has_grown) = (Vec::with_capacity(positions.len()), false);
    for (set, &position) in query.sets.iter().zip(positions) {
        let Some(changes) = changes_after(set, view, position)? else {
            return Ok(Err(TOO_OLD));
        };
        let mut end = Version::end_of(view.index);
        for (count, change) in (1..).zip(changes) {
            let (at, change) = change?;
            match effect(set, &change)? {
                SetChange::None | SetChange::Moved => {}
                SetChange::Narrows => return Ok(Err(OTHER_ROWS)),
                SetChange::Widens => {
                    end = position.max(Version::end_of(at.index.saturating_sub(1)));
                    has_grown = true;
                    break;
                }
            }
            if count == 2 * LIVE_READ_MAX {
                end = at;
                break;
            }
        }
        reached.push(end);
    }
    Ok(Ok(Searched { reached, has_grown }))
}

/// Returns the rows that have joined the sets after a position, as they were before. `query` has
/// the sets of `view`. Returns none unless the logs show that the sets have only grown.
pub(super) fn joined(
    query: &LiveQuery,
    view: &View,
    since: Version,
) -> sql::Result<Option<EarlierRows>> {
    let (mut joined, mut bytes) = (BTreeMap::new(), 0);
    for set in &query.sets {
        let Some(changes) = changes_after(set, view, since)? else {
            return Ok(None);
        };
        for change in changes {
            let (at, change) = change?;
            match effect(set, &change)? {
                SetChange::None => continue,
                SetChange::Widens if bytes < LIVE_NEW_MEMBERS_MAX_BYTES => {}
                _ => return Ok(None),
            }
            bytes += OVERHEAD_BYTES + change.key.len() + change.before.as_ref().map_or(0, Vec::len);
            joined.insert(at, (change.key, change.before));
        }
    }
    // If a row has joined several sets, its first change counts.
    let mut earlier = EarlierRows::new();
    for (key, before) in joined.into_values() {
        earlier.entry(key).or_insert(before);
    }
    Ok(Some(earlier))
}

/// Returns the changes of a set's table, or none if one is no longer kept.
fn changes_after<'a>(
    set: &LiveSet,
    view: &'a View,
    position: Version,
) -> storage::Result<Option<Changes<'a>>> {
    let source = set.source();
    match ChangeLog::load(&*view.state, source.table.record.storage_id())? {
        Some(log) if log.is_on && log.started() <= position => {
            changes::after(&*view.state, &log, source.owner, position)
        }
        _ => Ok(None),
    }
}

fn effect(set: &LiveSet, change: &RowChange) -> sql::Result<SetChange> {
    match change.key.is_empty() {
        true => Ok(SetChange::Narrows),
        false => set.effect(
            &change.key,
            change.before.as_deref(),
            change.after.as_deref(),
        ),
    }
}
