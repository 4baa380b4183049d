//! The stored allow list: the statements that the role `user` may run.

use serde::{Deserialize, Serialize};
use sql_syntax::statement::UserStatements;
use storage::Read;
use storage::check::under;
use storage::keys::meta;
use types::ids::Version;
use types::{Error, ErrorCode, ErrorReason};

use crate::catalog::{corrupt, decode, versioned};

/// An entry of the list. It is on disks as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllowedStatement {
    /// The name of the entry.
    pub name: String,
    /// The namespace of the unqualified names in the statement, if ALLOW had one.
    pub namespace: Option<String>,
    /// The statement.
    pub text: String,
}

/// A statement that the list lacks.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UnlistedStatement {
    /// An entry that would admit it.
    pub text: String,
    /// The namespace of its request.
    pub namespace: Option<String>,
}

/// Returns `user_statements`, and the last change of it or of the list.
pub fn setting(read: &dyn Read) -> storage::Result<(UserStatements, Option<Version>)> {
    let key = meta::user_statements();
    let Some(stored) = read.get(&key)? else {
        return Ok((UserStatements::Any, None));
    };
    let (version, name) = versioned(&key, &stored)?;
    let mode = UserStatements::named(name).ok_or_else(|| corrupt(&key, "the value is unknown"))?;
    Ok((mode, Some(version)))
}

/// Returns the entries, in the order of their names.
pub fn entries(read: &dyn Read) -> storage::Result<Vec<AllowedStatement>> {
    let entry = |(key, stored): storage::Pair| decode(&key, versioned(&key, &stored)?.1);
    under(read, &meta::allowed_statement(""))
        .map(|pair| entry(pair?))
        .collect()
}

/// Returns the error for something that `listed` does not allow.
pub fn not_listed(problem: &str) -> Error {
    let message = format!("permission denied: user_statements is 'listed', and {problem}");
    Error::new(ErrorCode::PermissionDenied, message).because(ErrorReason::NotListed)
}
