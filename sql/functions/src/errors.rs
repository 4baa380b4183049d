//! Errors of functions.

use datafusion::common::DataFusionError;
use types::{Error, ErrorCode};

/// Returns an `SQL_EXECUTION_ERROR` with PostgreSQL's text.
pub fn failed(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::SqlExecutionError, message)
}

/// Returns `Err` with an `INVALID_SQL` for DataFusion. The arguments are the variant of
/// [`types::SqlState`] and those of `format!`.
#[macro_export]
macro_rules! refuse {
    ($state:ident, $($message:tt)+) => {
        Err($crate::postgres::external(types::SqlState::$state.invalid(format!($($message)+))))
    };
}

/// Converts an error of a function to one of DataFusion.
pub fn external(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
