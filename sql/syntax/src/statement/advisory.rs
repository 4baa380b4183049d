//! Calls of PostgreSQL's functions for advisory locks. Such a lock is identified by a number, whose
//! meaning only the clients know.

use sqlparser::ast;
use types::value::{DataType, Value};

/// A query that only calls functions for advisory locks.
#[derive(Clone, Debug, PartialEq)]
pub struct AdvisoryLocks {
    /// The calls, in order. There is at least one.
    pub calls: Vec<AdvisoryCall>,
    /// A query for one row with the arguments of all calls. Without arguments, the row contains a
    /// single NULL.
    pub arguments: Box<ast::Query>,
    /// The parameters that are arguments, such as `$1`, with their types.
    pub params: Vec<(String, DataType)>,
    /// For `WITH s AS (SELECT set_config(…)) SELECT … FROM s`, the query of `s`, and the text of
    /// the statement without `s`. A session runs them one after the other.
    pub settings: Option<(Box<ast::Query>, String)>,
}

/// A call of a function for advisory locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvisoryCall {
    /// The name of the result column.
    pub column: String,
    /// The function.
    pub function: AdvisoryFunction,
    /// Number of arguments in the call.
    pub arguments: usize,
}

/// A function for advisory locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdvisoryFunction {
    /// Name of the function.
    pub name: &'static str,
    /// The effect of the function on locks.
    pub action: AdvisoryAction,
    /// True for a shared lock, which several clients can hold at the same time.
    pub is_shared: bool,
    /// True if the lock ends with the transaction, and false if it ends with the session.
    pub of_transaction: bool,
}

/// The effect of a function on advisory locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdvisoryAction {
    /// Waits for a lock and takes it.
    Lock,
    /// Takes a lock if it is free. Returns true if it was.
    TryLock,
    /// Releases a lock. Returns false if the session does not have it.
    Unlock,
    /// Releases all locks of the session.
    UnlockAll,
}

/// The number that identifies an advisory lock. One BIGINT and two INTs never identify the same
/// lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AdvisoryKey {
    /// A BIGINT.
    One(i64),
    /// Two INT.
    Two(i32, i32),
}

impl AdvisoryFunction {
    /// Returns the function with this name, or `None` if it is not a function for advisory locks.
    pub fn named(name: &str) -> Option<AdvisoryFunction> {
        use AdvisoryAction::*;
        let known = [
            ("pg_advisory_lock", Lock, false, false),
            ("pg_advisory_lock_shared", Lock, true, false),
            ("pg_advisory_xact_lock", Lock, false, true),
            ("pg_advisory_xact_lock_shared", Lock, true, true),
            ("pg_try_advisory_lock", TryLock, false, false),
            ("pg_try_advisory_lock_shared", TryLock, true, false),
            ("pg_try_advisory_xact_lock", TryLock, false, true),
            ("pg_try_advisory_xact_lock_shared", TryLock, true, true),
            ("pg_advisory_unlock", Unlock, false, false),
            ("pg_advisory_unlock_shared", Unlock, true, false),
            ("pg_advisory_unlock_all", UnlockAll, false, false),
        ];
        let found = known.into_iter().find(|(known, ..)| *known == name);
        found.map(
            |(name, action, is_shared, of_transaction)| AdvisoryFunction {
                name,
                action,
                is_shared,
                of_transaction,
            },
        )
    }

    /// Returns true if a function has this number of arguments.
    pub fn takes(self, arguments: usize) -> bool {
        match self.action {
            AdvisoryAction::UnlockAll => arguments == 0,
            _ => matches!(arguments, 1 | 2),
        }
    }

    /// Returns true if the function returns a boolean. The others return nothing.
    pub fn returns_boolean(self) -> bool {
        matches!(
            self.action,
            AdvisoryAction::TryLock | AdvisoryAction::Unlock
        )
    }

    /// Returns the result of a call. `is_done` is true if the call has taken or released a lock.
    pub fn result(self, is_done: bool) -> Value {
        match self.returns_boolean() {
            true => Value::Boolean(is_done),
            false => Value::Text(String::new()),
        }
    }
}

impl AdvisoryLocks {
    /// Returns the key of each call. `arguments` is the row that the query for the arguments has
    /// returned. There is no key if an argument is NULL, or if the function has none.
    pub fn keys(&self, arguments: &[Value]) -> Vec<Option<AdvisoryKey>> {
        let mut rest = arguments;
        let key = |call: &AdvisoryCall| {
            let (own, others) = rest.split_at(call.arguments.min(rest.len()));
            rest = others;
            match own {
                [Value::BigInt(number)] => Some(AdvisoryKey::One(*number)),
                [Value::Int(first), Value::Int(second)] => Some(AdvisoryKey::Two(*first, *second)),
                _ => None,
            }
        };
        self.calls.iter().map(key).collect()
    }
}
