//! Errors of functions.

use datafusion::common::DataFusionError;
use types::{Error, ErrorCode};

/// Returns an `SQL_EXECUTION_ERROR` with PostgreSQL's text.
pub fn failed(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::SqlExecutionError, message)
}

/// Converts an error of a function to one of DataFusion.
pub fn external(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
