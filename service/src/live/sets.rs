//! Searches the change logs for changes of the sets in a subscriber's policies.
//!
//! Comparing the sets would not be enough: a user who has left a room and joined it again must not
//! get the changes from the time between.

use sql::LiveQuery;
use topics::changes::{self, ChangeLog};
use types::ids::Version;

use super::read::TOO_OLD;
use crate::consensus::View;
use crate::limits::LIVE_READ_MAX;

/// Reason of a reset.
pub(super) const OTHER_ROWS: &str = "the policies of the table may now admit other rows";

/// Reads the next changes of the table of each set, after its position. Returns the positions up to
/// which the sets have stayed the same, or the reason for which the subscription must begin again.
///
/// A set whose condition uses another set is judged with the present members of that one. This is
/// correct, because a change of the other set is found too.
pub(super) fn search(
    query: &LiveQuery,
    view: &View,
    positions: &[Version],
) -> sql::Result<Result<Vec<Version>, &'static str>> {
    let mut reached = Vec::with_capacity(positions.len());
    for (set, &position) in query.sets.iter().zip(positions) {
        let source = set.source();
        let log = ChangeLog::load(&*view.state, source.table.record.storage_id())?;
        let Some(log) = log.filter(|log| log.is_on && log.started() <= position) else {
            return Ok(Err(TOO_OLD));
        };
        let Some(changes) = changes::after(&*view.state, &log, source.owner, position)? else {
            return Ok(Err(TOO_OLD));
        };
        let mut end = Version::end_of(view.index);
        for (count, change) in (1..).zip(changes) {
            let (at, change) = change?;
            let (before, after) = (change.before.as_deref(), change.after.as_deref());
            if change.key.is_empty() || set.is_altered_by(&change.key, before, after)? {
                return Ok(Err(OTHER_ROWS));
            }
            if count == 2 * LIVE_READ_MAX {
                end = at;
                break;
            }
        }
        reached.push(end);
    }
    Ok(Ok(reached))
}
