//! Waits for rows that other transactions have locked, in writes and for FOR UPDATE and FOR SHARE.
//!
//! The locks only let transactions run one after another, instead of failing when they commit. The
//! plan's expectations and [`super::commits`] make a transaction correct even without them.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use sql::catalog::PROVISIONAL_INDEX;
use sql::{IfLocked, OtherLocks, RowLock, RowLocks};
use storage::{Read, Snapshot};
use types::ids::{LogIndex, Version};
use types::{ErrorCode, Result, SqlState};

use super::commits::UsedRow;
use super::{Client, LockKey, Locks, OwnedLocks, Wanted, lock_deadline, wanted};
use crate::requests::call::Call;
use crate::sql::SqlService;
use crate::state::consensus::View;

/// The locks of other transactions, which SKIP LOCKED avoids.
struct Others {
    locks: Locks,
    client: Client,
    /// The latest state. The transaction itself may see an earlier one.
    current: Arc<dyn Snapshot>,
    /// The log index of the state that the transaction sees.
    seen: LogIndex,
}

impl OtherLocks for Others {
    fn is_free(&self, key: &[u8], version: Version, is_shared: bool) -> bool {
        let wanted = Wanted {
            key: LockKey::Row(Bytes::copy_from_slice(key)),
            is_shared,
        };
        // If the storage fails here, the next read reports it.
        let is_current = is_current(&*self.current, key, version).unwrap_or(true);
        is_current
            && self.locks.is_free(&self.client, &wanted)
            && (self.locks).has_seen_all(UsedRow::locked(key, is_shared, self.seen))
    }
}

impl std::fmt::Debug for Others {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Others")
    }
}

/// Returns true if nobody has changed a row since it had this version. A transaction can always
/// lock the rows that it has written itself.
fn is_current(read: &dyn Read, key: &[u8], version: Version) -> storage::Result<bool> {
    if version.index == PROVISIONAL_INDEX {
        return Ok(true);
    }
    let stored = read.get(key)?;
    let now = stored.as_deref().and_then(Version::split);
    Ok(now.is_some_and(|(now, _)| now == version))
}

impl SqlService {
    /// Returns an empty list, to which a statement adds the rows that it locks. `current` is the
    /// latest state, and the statement sees that of the log index `seen`.
    pub(in crate::sql) fn row_locks(
        &self,
        client: &Client,
        current: &View,
        seen: LogIndex,
    ) -> Arc<RowLocks> {
        let others = Others {
            locks: self.locks.clone(),
            client: client.clone(),
            current: Arc::clone(&current.state),
            seen,
        };
        Arc::new(RowLocks::new(Arc::new(others)))
    }

    /// Locks the rows that a statement of an open transaction has selected. Returns false if the
    /// statement has to be evaluated again, because another transaction had locked a row.
    ///
    /// # Errors
    /// WRITE_CONFLICT if a row is locked and the statement has NOWAIT. DEADLINE_EXCEEDED.
    pub(in crate::sql) async fn lock_rows(
        &self,
        (client, own): (&Client, &OwnedLocks),
        rows: &[RowLock],
        call: &Call,
    ) -> Result<bool> {
        let all: Vec<Wanted> = rows.iter().map(wanted).collect();
        if let Some(at) = self.locks.take(client, own.owner(), &all)? {
            self.wait_for_row((client, Some(own)), rows, &rows[at], call)
                .await?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Waits for `row`, which is one of `rows`. A `dba` takes all of them from users, into `own`.
    pub(in crate::sql) async fn wait_for_row(
        &self,
        (client, own): (&Client, Option<&OwnedLocks>),
        rows: &[RowLock],
        row: &RowLock,
        call: &Call,
    ) -> Result<()> {
        match row.if_locked {
            IfLocked::Wait => {
                let since = Instant::now();
                if let Some(own) = own {
                    let awaited = rows.iter().filter(|row| row.if_locked == IfLocked::Wait);
                    let all: Vec<Wanted> = awaited.map(wanted).collect();
                    let (taker, until) = ((client, own.owner()), lock_deadline(call, since));
                    if self.locks.take_from_users(taker, &all, until).await {
                        return Ok(());
                    }
                }
                self.locks.wait_in(call, since, client, &wanted(row)).await
            }
            // Another transaction has just locked the row. The statement is evaluated again, and
            // then skips it.
            IfLocked::Skip => Ok(()),
            IfLocked::Fail => {
                let message = "could not obtain lock on row: another transaction has locked it";
                Err(SqlState::LockNotAvailable.error(ErrorCode::WriteConflict, message))
            }
        }
    }
}
