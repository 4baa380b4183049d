//! LOCK TABLE.

use crate::names::QualifiedName;

/// A LOCK TABLE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockTable {
    /// The tables.
    pub tables: Vec<QualifiedName>,
    /// True for SHARE MODE: several transactions can have the lock.
    pub is_shared: bool,
    /// The reaction if another transaction has the lock.
    pub if_locked: IfLocked,
}

/// The reaction of a query to a row that another transaction has locked. If several locking clauses
/// name the same table, the variant that is listed last here applies, as in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum IfLocked {
    /// The statement waits for the end of the other transaction.
    Wait,
    /// SKIP LOCKED: the statement selects other rows.
    Skip,
    /// NOWAIT: the statement fails.
    Fail,
}
