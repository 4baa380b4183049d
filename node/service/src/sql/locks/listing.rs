//! Lists the advisory locks, for `pg_locks`.

use sql::query::{ActivityScope, AdvisoryLockRow};
use sql::statement::AdvisoryKey;

use super::{LockKey, Locks};
use crate::limits::ROW_LOCKS_MAX;

impl Locks {
    /// Notes the user and the process id of an owner that is about to take an advisory lock.
    pub fn note_client(&self, owner: &str, user: &str, pid: i32) {
        if let Some(owner) = self.table.lock().owners.get_mut(owner) {
            owner.client.get_or_insert_with(|| (user.to_owned(), pid));
        }
    }

    /// Returns the advisory locks that the clients in a scope hold or wait for.
    pub fn advisory(&self, scope: &ActivityScope) -> Vec<AdvisoryLockRow> {
        let table = self.table.lock();
        let held = table.locks.iter().flat_map(|(key, lock)| {
            let holders = lock.holders.iter();
            holders.map(move |holder| (key, &holder.owner, holder.is_shared, true))
        });
        let awaited = table.waiting.iter();
        let awaited = awaited.map(|(owner, of)| (&of.key, owner, of.is_shared, false));
        let rows = held
            .chain(awaited)
            .filter_map(|(key, owner, is_shared, is_granted)| {
                let LockKey::Advisory(key) = key else {
                    return None;
                };
                let (user, pid) = table.owners.get(owner)?.client.as_ref()?;
                scope.includes(user).then_some(AdvisoryLockRow {
                    numbers: match *key {
                        AdvisoryKey::One(number) => [(number >> 32) as u32, number as u32],
                        AdvisoryKey::Two(first, second) => [first, second].map(i32::cast_unsigned),
                    },
                    is_pair: matches!(key, AdvisoryKey::Two(..)),
                    pid: *pid,
                    is_shared,
                    is_granted,
                })
            });
        let mut rows: Vec<AdvisoryLockRow> = rows.take(ROW_LOCKS_MAX).collect();
        drop(table);
        // A client can have a lock in both its session and its transaction.
        rows.sort_unstable();
        rows.dedup();
        rows
    }
}
