//! Converts DataFusion's errors to errors of the statement or the storage.

use std::error::Error as StdError;

use datafusion::arrow::error::ArrowError;
use datafusion::common::{Column, DataFusionError, SchemaError};
use sql_catalog::failure::Failure;
use sql_syntax::names::SYSTEM_COLUMNS;
use sqlparser::parser::ParserError;
use types::{Error, ErrorCode, SqlState};

use super::messages;
use super::syntax::result_names;

/// Converts an error of the storage to one of DataFusion. [`failure`] converts it back.
pub fn storage_error(error: storage::Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// The phase in which an error occurred, which determines its code. While planning, the statement
/// is at fault. Later, it is the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// Before the first row is read.
    Planning,
    /// While rows are read and evaluated.
    Running,
}

/// Wraps an error in DataFusion's error type. [`failure`] returns the original error again.
pub fn boxed(failure: Failure) -> DataFusionError {
    match failure {
        Failure::Storage(error) => DataFusionError::External(Box::new(error)),
        Failure::Refused(error) => DataFusionError::External(Box::new(error)),
    }
}

/// Returns true for errors of the storage and of the statement's limits. Code that plans a part of
/// a query only to find its columns may ignore other errors, but has to return these.
pub fn ends_statement(error: &DataFusionError) -> bool {
    match borrowed(error, Phase::Planning) {
        Failure::Storage(_) => true,
        Failure::Refused(error) => matches!(
            error.code,
            ErrorCode::DeadlineExceeded | ErrorCode::SqlExecutionError
        ),
    }
}

/// Converts an error of DataFusion.
pub fn failure(error: DataFusionError, phase: Phase) -> Failure {
    let mut failure = converted(error, phase);
    if let Failure::Refused(error) = &mut failure
        && error.code == ErrorCode::InvalidSql
    {
        error.message = result_names::without_numbers(&error.message);
    }
    failure
}

fn converted(error: DataFusionError, phase: Phase) -> Failure {
    match error {
        DataFusionError::External(error) => external(error),
        DataFusionError::IoError(error) => match error.downcast::<Error>() {
            Ok(error) => Failure::Refused(error),
            Err(error) => refused(ErrorCode::InternalError, error.to_string()),
        },
        DataFusionError::ArrowError(error, backtrace) => match *error {
            // Arrow wraps our errors when it writes rows to disk.
            ArrowError::IoError(_, error) => failure(DataFusionError::IoError(error), phase),
            ArrowError::ExternalError(error) => match error.downcast::<DataFusionError>() {
                Ok(error) => failure(*error, phase),
                Err(error) => external(error),
            },
            other => {
                let error = DataFusionError::ArrowError(Box::new(other), backtrace);
                Failure::Refused(describe(&error, phase))
            }
        },
        DataFusionError::Context(_, error) | DataFusionError::Diagnostic(_, error) => {
            failure(*error, phase)
        }
        DataFusionError::Collection(mut errors) => match errors.is_empty() {
            true => refused(
                ErrorCode::InternalError,
                "the query engine failed without an error message",
            ),
            false => failure(errors.swap_remove(0), phase),
        },
        DataFusionError::Shared(error) => match std::sync::Arc::try_unwrap(error) {
            Ok(error) => failure(error, phase),
            Err(shared) => borrowed(&shared, phase),
        },
        other => Failure::Refused(describe(&other, phase)),
    }
}

/// Same as [`failure`], for expressions that do not read the storage. An unexpected storage error
/// becomes an `INTERNAL_ERROR`.
pub fn refusal(error: DataFusionError, phase: Phase) -> Error {
    match failure(error, phase) {
        Failure::Refused(error) => error,
        Failure::Storage(error) => Error::new(ErrorCode::InternalError, error.to_string()),
    }
}

fn external(error: Box<dyn StdError + Send + Sync>) -> Failure {
    let error = match error.downcast::<storage::Error>() {
        Ok(error) => return Failure::Storage(*error),
        Err(error) => error,
    };
    match error.downcast::<Error>() {
        Ok(error) => Failure::Refused(*error),
        Err(error) => refused(ErrorCode::InternalError, error.to_string()),
    }
}

/// Converts a shared error. It cannot be moved, so its parts are cloned.
fn borrowed(error: &DataFusionError, phase: Phase) -> Failure {
    match error.find_root() {
        DataFusionError::External(error) => {
            if let Some(error) = error.downcast_ref::<storage::Error>() {
                Failure::Storage(error.clone())
            } else if let Some(error) = error.downcast_ref::<Error>() {
                Failure::Refused(error.clone())
            } else {
                refused(ErrorCode::InternalError, error.to_string())
            }
        }
        DataFusionError::IoError(error) => {
            let inner = error.get_ref();
            match inner.and_then(|inner| inner.downcast_ref::<Error>()) {
                Some(error) => Failure::Refused(error.clone()),
                None => refused(ErrorCode::InternalError, error.to_string()),
            }
        }
        root => Failure::Refused(describe(root, phase)),
    }
}

fn refused(code: ErrorCode, message: impl Into<String>) -> Failure {
    Failure::Refused(Error::new(code, message))
}

fn describe(error: &DataFusionError, phase: Phase) -> Error {
    let by_phase = match phase {
        Phase::Planning => ErrorCode::InvalidSql,
        Phase::Running => ErrorCode::SqlExecutionError,
    };
    let mut described = match error {
        DataFusionError::Plan(message) => messages::error(ErrorCode::InvalidSql, message),
        DataFusionError::SQL(error, _) => match error.as_ref() {
            ParserError::TokenizerError(message) | ParserError::ParserError(message) => {
                messages::error(ErrorCode::InvalidSql, message)
            }
            ParserError::RecursionLimitExceeded => {
                Error::new(ErrorCode::InvalidSql, "the statement is nested too deeply")
            }
        },
        DataFusionError::NotImplemented(message) => messages::unsupported(message),
        DataFusionError::SchemaError(error, _) => schema_error(error),
        DataFusionError::Execution(message) => messages::error(by_phase, message),
        DataFusionError::ArrowError(error, _) => {
            messages::error(ErrorCode::SqlExecutionError, &error.to_string())
        }
        DataFusionError::ResourcesExhausted(_) => SqlState::OutOfMemory.failed(
            "out of memory: the query exceeds the memory limit of this user's queries; select \
             fewer columns or rows, or add LIMIT",
        ),
        other => messages::internal(&other.to_string()),
    };
    described.message = result_names::without_numbers(&described.message);
    described
}

fn schema_error(error: &SchemaError) -> Error {
    match error {
        SchemaError::FieldNotFound {
            field,
            valid_fields,
        } => {
            let column = match &field.relation {
                Some(table) => format!("{}.{}", table.table(), field.name),
                None => format!("\"{}\"", field.name),
            };
            // Only the names of hidden columns contain a control character.
            let is_shown = |column: &&Column| !column.name.contains(char::is_control);
            let columns = valid_fields.iter().filter(is_shown);
            let names: Vec<&str> = columns
                .map(|column| result_names::shown(&column.name))
                .collect();
            let missing = format!("column {column} does not exist");
            let name = result_names::shown(&field.name);
            let message = match names.is_empty() {
                _ if is_repeated(field, valid_fields) => return ambiguous(name),
                // Tables have a ctid, so it is missing only where PostgreSQL lacks it too.
                _ if name != "ctid" && SYSTEM_COLUMNS.contains(&name) => {
                    return SqlState::Unsupported.invalid(format!(
                        "not supported: the system column {column}; use ordinary columns"
                    ));
                }
                true => missing,
                false => format!("{missing}; columns are {}", names.join(", ")),
            };
            let error = SqlState::UndefinedColumn.invalid(message).of_column(name);
            match &field.relation {
                Some(table) => error.of_table(result_names::shown(table.table())),
                None => error,
            }
        }
        SchemaError::AmbiguousReference { field } => ambiguous(&field.name),
        other => Error::new(ErrorCode::InvalidSql, messages::clean(&other.to_string())),
    }
}

/// Returns the error for a name that fits several columns.
pub fn ambiguous(name: &str) -> Error {
    SqlState::AmbiguousColumn.invalid(format!("column reference \"{name}\" is ambiguous"))
}

/// Returns true if a subquery has several columns of this name. [`result_names`] has then added
/// numbers to the names, so DataFusion does not find the column.
fn is_repeated(missing: &Column, columns: &[Column]) -> bool {
    let table = |column: &Column| column.relation.as_ref().map(|of| of.table().to_owned());
    columns.iter().any(|column| {
        column.name != missing.name
            && result_names::shown(&column.name) == missing.name
            && (missing.relation.is_none() || table(missing) == table(column))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_a_statement_survives_arrow() {
        let error = Error::new(ErrorCode::SqlExecutionError, "out of memory");
        let written = ArrowError::from(std::io::Error::other(error.clone()));
        let evaluated = ArrowError::from(DataFusionError::External(Box::new(error.clone())));
        for wrapped in [written, evaluated] {
            assert_eq!(refusal(wrapped.into(), Phase::Running), error);
        }
    }

    #[test]
    fn only_errors_of_the_storage_and_of_limits_end_a_statement() {
        let what = "damaged".to_owned();
        let damaged = storage_error(storage::Error::Corrupt { what });
        assert!(ends_statement(&damaged.context("in a subquery")));
        let of = |code| boxed(refused(code, "message"));
        assert!(ends_statement(&of(ErrorCode::DeadlineExceeded)));
        assert!(ends_statement(&of(ErrorCode::SqlExecutionError)));
        assert!(!ends_statement(&of(ErrorCode::TableNotFound)));
        assert!(!ends_statement(&DataFusionError::Plan("unknown".into())));
    }
}
