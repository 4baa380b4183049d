//! Errors of a request.

use api::ReceivedError;
use types::ErrorCode;

/// The reason why a request failed. The variants differ in whether the request can have taken
/// effect.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server refused the request, which had no effect. In a batch, the statements before the
    /// failed one took effect.
    #[error("{0}")]
    Refused(Box<ReceivedError>),
    /// The request may have taken effect. Check before you repeat it, or send writes with an
    /// idempotency key.
    #[error("the request may have taken effect; its outcome is unknown: {0}")]
    Unknown(UnknownCause),
    /// No node could be reached. The request had no effect.
    #[error("no node could be reached: {}", without_passwords(&.tried.join("; ")))]
    Unreachable {
        /// One entry per attempt: the node and the reason.
        tried: Vec<String>,
    },
    /// The client is misconfigured, or has no credentials for a request that needs them.
    #[error("{0}")]
    Configuration(String),
}

/// The reason why the outcome of a request is unknown.
#[derive(Debug, thiserror::Error)]
pub enum UnknownCause {
    /// The server does not know the outcome: it lost the leader or reached the deadline while the
    /// request was in flight.
    #[error("{0}")]
    Server(Box<ReceivedError>),
    /// The connection broke, or no response arrived in time.
    #[error("{}: {reason}", without_passwords(.url))]
    Connection {
        /// URL of the node.
        url: String,
        /// Reason for the failure.
        reason: String,
    },
    /// The response could not be parsed.
    #[error("{} sent an invalid response: {reason}", without_passwords(.url))]
    Unreadable {
        /// URL of the node.
        url: String,
        /// The parse error.
        reason: String,
    },
}

impl Error {
    /// Returns the server's error body, if there is one.
    pub fn received(&self) -> Option<&ReceivedError> {
        match self {
            Error::Refused(error) | Error::Unknown(UnknownCause::Server(error)) => Some(error),
            Error::Unknown(_) | Error::Unreachable { .. } | Error::Configuration(_) => None,
        }
    }

    /// Returns the server's error code, if this version of the client knows it.
    pub fn code(&self) -> Option<ErrorCode> {
        self.received().and_then(ReceivedError::known_code)
    }

    /// Returns true if the request may have taken effect.
    pub fn maybe_applied(&self) -> bool {
        matches!(self, Error::Unknown(_)) || self.received().is_some_and(|of| of.maybe_applied)
    }
}

/// Returns a text without the user names and passwords in its URLs.
pub(crate) fn without_passwords(text: &str) -> String {
    let words = text.split(' ').map(|word| {
        let start = word.find("://").map_or(0, |at| at + "://".len());
        match word[start..].rsplit_once('@') {
            Some((user, host)) if user.contains(':') => format!("{}…@{host}", &word[..start]),
            _ => word.to_owned(),
        }
    });
    words.collect::<Vec<_>>().join(" ")
}
