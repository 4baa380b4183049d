//! Statements that change the transaction or the namespace of a session.

use sql::Statement;
use sql::statement::TransactionModes;
use types::Result;

use super::words::{first_word, is_one_of};

/// First words of the statements that begin or end a transaction, or select a namespace.
pub const CONTROLS: &[&str] = &["BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT", USE];

/// First word of the statement that selects a namespace.
pub const USE: &str = "USE";

/// First words of the statements about savepoints, except ROLLBACK TO. They have no influence on
/// whether the statements in one message form a transaction.
const SAVEPOINTS: &[&str] = &["SAVEPOINT", "RELEASE"];

/// The variants of [`Statement`] that a session handles itself. A future that holds this type
/// compiles much faster than one that holds a `Statement` with its syntax trees.
pub enum Control {
    Begin(TransactionModes),
    Commit,
    Rollback,
    Chain { commits: bool },
    Savepoint(String),
    ReleaseSavepoint(String),
    RollbackTo(String),
    Use(String),
}

impl Control {
    /// Parses such a statement. Returns none for any other.
    pub fn parse(text: &str) -> Result<Option<Control>> {
        let word = first_word(text);
        if !is_one_of(word, CONTROLS) && !is_one_of(word, SAVEPOINTS) {
            return Ok(None);
        }
        Ok(match sql::parse(text)?.pop() {
            Some(Statement::Begin(modes)) => Some(Control::Begin(modes)),
            Some(Statement::Commit) => Some(Control::Commit),
            Some(Statement::Rollback) => Some(Control::Rollback),
            Some(Statement::Chain { commits }) => Some(Control::Chain { commits }),
            Some(Statement::Savepoint(name)) => Some(Control::Savepoint(name)),
            Some(Statement::ReleaseSavepoint(name)) => Some(Control::ReleaseSavepoint(name)),
            Some(Statement::RollbackTo(name)) => Some(Control::RollbackTo(name)),
            Some(Statement::Use(namespace)) => Some(Control::Use(namespace)),
            _ => None,
        })
    }

    /// Returns true if the statement can run in a transaction that has failed.
    pub fn ends_failure(&self) -> bool {
        matches!(
            self,
            Control::Commit | Control::Rollback | Control::Chain { .. } | Control::RollbackTo(_)
        )
    }
}
