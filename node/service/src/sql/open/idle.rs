//! Lists and ends the transactions that wait for their client.

use sql::query::{ActivityRow, ActivityScope};
use types::ids::NodeId;

use super::{Entry, OpenTransactions};
use crate::limits::ACTIVITY_ROWS_MAX;
use crate::sql::activity::millis;

impl OpenTransactions {
    /// Returns the transactions in which no statement runs, oldest first.
    pub(in crate::sql) fn idle(&self, node_id: NodeId, scope: &ActivityScope) -> Vec<ActivityRow> {
        let by_id = self.by_id.lock();
        let visible = by_id.values().filter(|entry| scope.includes(&entry.user));
        let rows = visible.filter_map(|entry| {
            let held = entry.transaction.try_lock().ok()?;
            let open = held.as_ref()?;
            let state = match open.failed {
                true => "idle in transaction (aborted)",
                false => "idle in transaction",
            };
            Some(ActivityRow {
                pid: Some(entry.pid),
                node_id,
                user: entry.user.clone(),
                acts_as: open.last_acts_as.clone(),
                ip: entry.ip.map(|ip| ip.to_string()),
                state: state.into(),
                query: open.last_query.clone(),
                started_at: open.now,
                duration_ms: millis(entry.began.elapsed()),
                in_transaction: true,
                rows_returned: None,
                keys_read: None,
            })
        });
        let mut rows: Vec<ActivityRow> = rows.collect();
        rows.sort_by_key(|row| row.started_at);
        rows.truncate(ACTIVITY_ROWS_MAX);
        rows
    }

    /// Rolls back the idle transaction with this process id. Returns false if there is none.
    pub(in crate::sql) fn end_idle(&self, pid: i32, scope: &ActivityScope) -> bool {
        let mut ended = Vec::new();
        self.by_id.lock().retain(|_, entry| {
            if entry.pid != pid || !scope.includes(&entry.user) {
                return true;
            }
            let held = entry.transaction.try_lock();
            let open = held.ok().and_then(|mut held| held.take());
            let stays = open.is_none();
            ended.extend(open);
            stays
        });
        !ended.is_empty()
    }

    /// Rolls back the transactions of the users who are locked out. One in which a request runs
    /// ends with that request.
    pub(in crate::sql) fn end_locked_out(&self, is_locked_out: impl Fn(&str) -> bool) {
        self.by_id
            .lock()
            .retain(|_, entry| !is_locked_out(&entry.user));
    }

    /// Releases the locks of a transaction whose statement was cancelled, as after any error.
    pub(in crate::sql) fn release_cancelled(&self, id: &str) {
        let found = self.by_id.lock().get(id).map(Entry::slot);
        if let Some(held) = found.as_ref().and_then(|slot| slot.try_lock().ok())
            && let Some(open) = held.as_ref().filter(|open| open.failed)
        {
            open.release_failed();
        }
    }
}
