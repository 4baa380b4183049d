//! Errors of backups.

use std::io;
use std::path::PathBuf;

/// Reason why a backup cannot be made, stored or loaded.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// An option is invalid.
    #[error("{0}")]
    Usage(String),
    /// The cluster refused the request or could not be reached.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// A file operation failed.
    #[error("{}: {source}", .path.display())]
    File { path: PathBuf, source: io::Error },
    /// The named object does not exist. `kind` is a word such as "backup".
    #[error("{kind} {name:?} does not exist")]
    NotFound { kind: &'static str, name: String },
    /// The server's response is not in the documented form.
    #[error("unexpected response: {0}")]
    Answer(String),
    /// A backup is damaged, or it cannot be stored or read.
    #[error("{0}")]
    Failed(String),
}

/// Returns true if the same request may succeed later.
pub fn is_temporary(error: &client::Error) -> bool {
    match error {
        client::Error::Unreachable { .. } | client::Error::Unknown(_) => true,
        client::Error::Refused(refused) => refused.retryable,
        client::Error::Configuration(_) => false,
    }
}
