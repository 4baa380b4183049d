//! The ways in which a handler can fail.

use std::time::Duration;

/// The reason why a handler returns its message. `?` converts any error to [`Failure::Error`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The attempt has failed with this text, and the message returns after a backoff.
    Error(String),
    /// The group gives the message up without another attempt.
    Reject(String),
    /// The message returns after this time, and the attempt does not count.
    RetryLater(Duration),
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::Error(error.into().to_string())
    }
}
