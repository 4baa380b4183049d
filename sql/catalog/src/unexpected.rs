//! Reads that a plan does not depend on.
//!
//! A plan expects that the records which it has read are unchanged when it is applied (ADR 0045).
//! Code that reads a record without depending on it names its [`Reason`] here.
//!
//! The planner records reads below the changes of the statement and of its transaction, through
//! which a reason could not be passed. The reason is therefore a property of the thread, for the
//! duration of a call.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Deref;

use storage::{Direction, KeyRange, Read, Scan, Snapshot, Visitor};

/// Why a plan stays valid if a record that it has read changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The record only serves to compute values, as the definitions do that a query, a view or an
    /// expression uses. Values follow the isolation level, like the rows that they come from.
    Query,
    /// The record decides what the caller may do. Rights are checked when a statement is planned,
    /// see ADR 0018.
    Rights,
    /// The code searches many records for a name, or for those that depend on an object. A
    /// statement that adds such a record also writes the object or its namespace. If the plan
    /// relies on a record that it has found, and does not write it, it must expect that one.
    Search,
    /// The code counts records for a limit, or looks for old ones to remove. An outdated result is
    /// harmless.
    Limit,
    /// The record is the scheduled message of a row that the plan expects. Only its delivery can
    /// change it then, which must not fail the writer. The notes of a transaction about its dropped
    /// sources count too, because nobody else has them.
    Schedule,
    /// The code adds an expectation of its own for the record.
    Expected,
}

thread_local! {
    static REASON: Cell<Option<Reason>> = const { Cell::new(None) };
}

/// Returns true if a read on this thread becomes an expectation now.
pub fn is_expected() -> bool {
    REASON.get().is_none()
}

/// Calls a function whose reads do not become expectations.
pub fn unexpected<T>(reason: Reason, reads: impl FnOnce() -> T) -> T {
    let _outer = Outer(REASON.replace(Some(reason)));
    reads()
}

/// Restores the reason of the caller, also after a panic.
struct Outer(Option<Reason>);

impl Drop for Outer {
    fn drop(&mut self) {
        REASON.set(self.0);
    }
}

/// A state whose reads do not become expectations, on whichever thread they happen.
#[derive(Clone, Copy)]
pub struct Unexpected<R>(pub Reason, pub R);

impl<R: Deref<Target: Read>> Read for Unexpected<R> {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        unexpected(self.0, || self.1.lookup(key))
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        unexpected(self.0, || self.1.scan(range, direction))
    }

    fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        visitor: Visitor<'_>,
    ) -> storage::Result<()> {
        unexpected(self.0, || self.1.visit(range, direction, visitor))
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.1.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.1.is_serializable()
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.1.unrecorded()
    }
}
