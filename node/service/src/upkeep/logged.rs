//! Describes errors for the node's log, where PURGE cannot erase a user's text.

use types::{Error, ErrorCode};

/// Returns the code and the SQLSTATE of an error. Adds its message only if the error is about the
/// cluster, because the others can quote a row or a statement.
pub fn logged(error: &Error) -> String {
    use ErrorCode::{ClusterUnavailable, DeadlineExceeded, DiskFull, Overloaded};
    match error.code {
        ClusterUnavailable | Overloaded | DiskFull | DeadlineExceeded => error.to_string(),
        code => format!("{code} (SQLSTATE {})", error.state.as_str()),
    }
}
