//! Locks on rows, for FOR UPDATE and FOR SHARE.
//!
//! The planner finds the rows that a statement locks, and adds an expectation for each of them: the
//! transaction can commit only if these rows are unchanged. In addition, the server remembers which
//! transaction has locked which rows. Other transactions then wait, skip these rows or fail at
//! once, and the next holder sees the writes of the last one.

use std::fmt::Debug;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use types::command::Expectation;
use types::ids::Version;
use types::{Error, ErrorCode, Result};

use crate::catalog::unchanged;
use crate::limits::ROW_LOCKS_PER_STATEMENT_MAX;
pub use sql_syntax::statement::IfLocked;

/// A row that a statement locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowLock {
    /// The storage key of the row.
    pub key: Vec<u8>,
    /// Version of the row when the statement selected it.
    pub version: Version,
    /// True for FOR SHARE, which several transactions can have at the same time.
    pub is_shared: bool,
    /// The reaction if another transaction has locked the row.
    pub if_locked: IfLocked,
}

/// Knows the locks of other transactions. The server implements this trait.
pub trait OtherLocks: Debug + Send + Sync {
    /// Returns true if the transaction can lock the row. Returns false if another transaction has
    /// locked it, or has changed it since this version.
    fn is_free(&self, key: &[u8], version: Version, is_shared: bool) -> bool;
}

/// The locks that one statement needs.
#[derive(Debug)]
pub struct RowLocks {
    others: Arc<dyn OtherLocks>,
    wanted: Mutex<Vec<RowLock>>,
}

impl RowLocks {
    /// Returns an empty list. `others` knows the locks of other transactions, for SKIP LOCKED.
    pub fn new(others: Arc<dyn OtherLocks>) -> RowLocks {
        RowLocks {
            others,
            wanted: Mutex::default(),
        }
    }

    /// Returns the locks, and removes them from the list.
    pub fn take(&self) -> Vec<RowLock> {
        std::mem::take(&mut *self.wanted())
    }

    /// Returns true if the row can be locked. SKIP LOCKED selects only such rows.
    pub fn is_free(&self, lock: &RowLock) -> bool {
        self.others.is_free(&lock.key, lock.version, lock.is_shared)
    }

    /// Adds locks.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if the statement locks too many rows.
    pub fn add(&self, locks: Vec<RowLock>) -> Result<()> {
        let mut wanted = self.wanted();
        wanted.extend(locks);
        if wanted.len() > ROW_LOCKS_PER_STATEMENT_MAX {
            let message = format!(
                "a statement can lock at most {ROW_LOCKS_PER_STATEMENT_MAX} rows; use a LIMIT"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        Ok(())
    }

    /// Returns the expectations that the rows are unchanged. There are none for rows that the
    /// transaction has written itself.
    pub fn expectations(&self) -> Vec<Expectation> {
        let wanted = self.wanted();
        let locks = wanted.iter();
        locks
            .filter_map(|lock| unchanged(&lock.key, lock.version))
            .collect()
    }

    /// Ignores a poisoned lock. The list is consistent after every step, even if another thread has
    /// panicked.
    fn wanted(&self) -> MutexGuard<'_, Vec<RowLock>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
