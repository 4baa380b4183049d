//! The errors of an evaluation.

use types::Error;
use types::limits::FUNCTION_RESULT_MAX_BYTES;

use crate::errors::failed;

/// The reason why the evaluation of a path ends early.
#[derive(Debug)]
pub enum Stop {
    /// A value does not fit the path. This error makes a condition unknown, and the argument
    /// `silent` suppresses it.
    Unfit(Error),
    /// Any other error. It always ends the evaluation.
    Failed(Error),
}

pub type Result<T> = std::result::Result<T, Stop>;

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(error)
    }
}

/// Returns an error about a value that does not fit the path.
pub fn unfit(message: impl Into<String>) -> Stop {
    Stop::Unfit(failed(message))
}

/// Returns the error for a path that finds too much.
pub fn too_large() -> Error {
    failed(format!(
        "the values that a JSON path finds are larger than {FUNCTION_RESULT_MAX_BYTES} bytes"
    ))
}
