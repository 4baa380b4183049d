//! The ways in which a handler can fail.

use std::any::Any;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// Largest number of errors in the text of a failure. A chain of sources can be endless.
const CHAIN_MAX: usize = 16;

/// The reason why a handler returns its message. `?` converts any error to [`Failure::Error`],
/// with the texts of its sources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The attempt has failed with this text, and the message returns after a backoff.
    Error(String),
    /// The group gives the message up without another attempt.
    Reject(String),
    /// The message returns after this time, or after 12 hours if that is earlier. The attempt does
    /// not count.
    RetryLater(Duration),
}

impl<E: Into<Box<dyn std::error::Error + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Failure {
        Failure::Error(describe(&*error.into()))
    }
}

/// Returns the failure of a handler that has panicked with this value.
pub(super) fn panicked(value: Box<dyn Any + Send>) -> Failure {
    let text = if let Some(text) = value.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = value.downcast_ref::<String>() {
        text.clone()
    } else if let Some(error) = value.downcast_ref::<Box<dyn Error + Send + Sync>>() {
        describe(&**error)
    } else if let Some(failure) = value.downcast_ref::<Failure>() {
        format!("{failure:?}")
    } else {
        "a value that is not a text".to_owned()
    };
    // The destructor of the value can panic too, which must not end the worker.
    drop(catch_unwind(AssertUnwindSafe(|| drop(value))));
    Failure::Error(format!("the handler panicked: {text}"))
}

/// Returns the text of an error, followed by those of its sources that it does not contain yet.
fn describe(error: &(dyn Error + 'static)) -> String {
    let mut text = String::new();
    for error in std::iter::successors(Some(error), |&error| error.source()).take(CHAIN_MAX) {
        let part = catch_unwind(AssertUnwindSafe(|| error.to_string()));
        let part = part.unwrap_or_else(|_| "an error that cannot be displayed".to_owned());
        if text.is_empty() {
            text = part;
        } else if !text.contains(&part) {
            text = format!("{text}: {part}");
        }
    }
    text
}
