//! Error codes, and an error as the Rust client reports it.
//!
//! An error code determines the HTTP status, and whether the same request can be sent again.
//! [`Error`] also says whether the failed request may have been applied, which depends on where the
//! error occurred.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::SqlState;

/// The kind of an error. Clients see the result of [`ErrorCode::as_str`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ErrorCode {
    /// The SQL text has a syntax error or an unknown statement. The message contains the position.
    InvalidSql,
    /// The SQL text contains no statement.
    EmptySql,
    /// A parameter is missing, unused or of an unsupported type.
    InvalidParameter,
    /// Parameters were sent with more than one statement.
    ParamsWithBatch,
    /// The request body, a field or a value in it is malformed.
    InvalidInput,
    /// The statement is valid, but failed during execution.
    SqlExecutionError,
    /// A table, namespace or topic named in SQL does not exist.
    TableNotFound,
    /// The statement would violate a PRIMARY KEY or UNIQUE constraint.
    UniqueViolation,
    /// The statement would store NULL in a NOT NULL column.
    NotNullViolation,
    /// The statement would violate a CHECK constraint.
    CheckViolation,
    /// The statement would violate a foreign key: a referenced row does not exist, or a row that it
    /// deletes or changes is still referenced.
    ForeignKeyViolation,
    /// A value does not fit the column's type.
    TypeMismatch,
    /// A value, row or transaction is larger than its limit.
    ValueTooLarge,
    /// No `Authorization: Bearer` header.
    MissingAuthorization,
    /// The token was valid, but has expired.
    TokenExpired,
    /// The token is invalid, or the user or the password is wrong.
    InvalidCredentials,
    /// The caller's role does not allow the operation (on SQL routes).
    PermissionDenied,
    /// The caller's role does not allow the operation (on all other routes).
    Forbidden,
    /// An object named in the path or in the body does not exist.
    NotFound,
    /// The path does not support the HTTP method.
    MethodNotAllowed,
    /// The object already exists, or the state of the cluster does not allow the operation.
    Conflict,
    /// Concurrent writes prevented this write from committing. It changed nothing.
    WriteConflict,
    /// The lease has expired, or no longer holds the messages of the request.
    LeaseLost,
    /// The offset is beyond the end of the partition, or was removed by retention.
    OffsetOutOfRange,
    /// The body is larger than its limit.
    BodyTooLarge,
    /// The caller sends too many requests.
    RateLimitExceeded,
    /// The cluster had no leader with a quorum before the deadline.
    ClusterUnavailable,
    /// The node's queues are full.
    Overloaded,
    /// Too many disks are full. Writes that add data are refused.
    DiskFull,
    /// The deadline of the request has passed.
    DeadlineExceeded,
    /// The server has failed because of a bug or a broken disk.
    InternalError,
}

impl ErrorCode {
    /// All codes, for the generated error table and for tests.
    pub const ALL: [ErrorCode; 31] = {
        use ErrorCode::*;
        [
            InvalidSql,
            EmptySql,
            InvalidParameter,
            ParamsWithBatch,
            InvalidInput,
            SqlExecutionError,
            TableNotFound,
            UniqueViolation,
            NotNullViolation,
            CheckViolation,
            ForeignKeyViolation,
            TypeMismatch,
            ValueTooLarge,
            MissingAuthorization,
            TokenExpired,
            InvalidCredentials,
            PermissionDenied,
            Forbidden,
            NotFound,
            MethodNotAllowed,
            Conflict,
            WriteConflict,
            LeaseLost,
            OffsetOutOfRange,
            BodyTooLarge,
            RateLimitExceeded,
            ClusterUnavailable,
            Overloaded,
            DiskFull,
            DeadlineExceeded,
            InternalError,
        ]
    };

    /// The code as clients see it.
    pub const fn as_str(self) -> &'static str {
        use ErrorCode::*;
        match self {
            InvalidSql => "INVALID_SQL",
            EmptySql => "EMPTY_SQL",
            InvalidParameter => "INVALID_PARAMETER",
            ParamsWithBatch => "PARAMS_WITH_BATCH",
            InvalidInput => "INVALID_INPUT",
            SqlExecutionError => "SQL_EXECUTION_ERROR",
            TableNotFound => "TABLE_NOT_FOUND",
            UniqueViolation => "UNIQUE_VIOLATION",
            NotNullViolation => "NOT_NULL_VIOLATION",
            CheckViolation => "CHECK_VIOLATION",
            ForeignKeyViolation => "FOREIGN_KEY_VIOLATION",
            TypeMismatch => "TYPE_MISMATCH",
            ValueTooLarge => "VALUE_TOO_LARGE",
            MissingAuthorization => "MISSING_AUTHORIZATION",
            TokenExpired => "TOKEN_EXPIRED",
            InvalidCredentials => "INVALID_CREDENTIALS",
            PermissionDenied => "PERMISSION_DENIED",
            Forbidden => "FORBIDDEN",
            NotFound => "NOT_FOUND",
            MethodNotAllowed => "METHOD_NOT_ALLOWED",
            Conflict => "CONFLICT",
            WriteConflict => "WRITE_CONFLICT",
            LeaseLost => "LEASE_LOST",
            OffsetOutOfRange => "OFFSET_OUT_OF_RANGE",
            BodyTooLarge => "BODY_TOO_LARGE",
            RateLimitExceeded => "RATE_LIMIT_EXCEEDED",
            ClusterUnavailable => "CLUSTER_UNAVAILABLE",
            Overloaded => "OVERLOADED",
            DiskFull => "DISK_FULL",
            DeadlineExceeded => "DEADLINE_EXCEEDED",
            InternalError => "INTERNAL_ERROR",
        }
    }

    /// Parses the text form of a code. Returns `None` if this version does not know the code.
    pub fn from_str_opt(text: &str) -> Option<ErrorCode> {
        Self::ALL.into_iter().find(|code| code.as_str() == text)
    }

    /// The HTTP status of a response with this code.
    pub const fn http_status(self) -> u16 {
        use ErrorCode::*;
        match self {
            InvalidSql | EmptySql | InvalidParameter | ParamsWithBatch | InvalidInput
            | SqlExecutionError | TableNotFound | UniqueViolation | NotNullViolation
            | CheckViolation | ForeignKeyViolation | TypeMismatch | ValueTooLarge => 400,
            MissingAuthorization | TokenExpired | InvalidCredentials => 401,
            PermissionDenied | Forbidden => 403,
            NotFound => 404,
            MethodNotAllowed => 405,
            Conflict | WriteConflict | LeaseLost => 409,
            BodyTooLarge => 413,
            OffsetOutOfRange => 416,
            RateLimitExceeded => 429,
            InternalError => 500,
            ClusterUnavailable | Overloaded | DiskFull => 503,
            DeadlineExceeded => 504,
        }
    }

    /// Returns true if the same request may succeed when it is sent again.
    pub const fn retryable(self) -> bool {
        use ErrorCode::*;
        match self {
            WriteConflict | RateLimitExceeded | ClusterUnavailable | Overloaded | DiskFull
            | DeadlineExceeded => true,
            InvalidSql | EmptySql | InvalidParameter | ParamsWithBatch | InvalidInput
            | SqlExecutionError | TableNotFound | UniqueViolation | NotNullViolation
            | CheckViolation | ForeignKeyViolation | TypeMismatch | ValueTooLarge
            | MissingAuthorization | TokenExpired | InvalidCredentials | PermissionDenied
            | Forbidden | NotFound | MethodNotAllowed | Conflict | LeaseLost | OffsetOutOfRange
            | BodyTooLarge | InternalError => false,
        }
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Machine-readable details of an error.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErrorDetails {
    /// Ordinal, from 0, of the failed statement in a batch.
    pub statement: Option<u32>,
    /// For [`ErrorCode::OffsetOutOfRange`], the earliest existing offset and the next offset.
    pub offset_range: Option<(u64, u64)>,
    /// Position in the SQL text, as line and column, both starting at 1.
    pub position: Option<(u64, u64)>,
    rare: Option<Box<RareDetails>>,
}

/// The details that few errors have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct RareDetails {
    subject: Subject,
    retry_after_seconds: Option<u32>,
}

/// The objects that an error is about, such as a violated constraint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subject {
    /// Name of the table, without its namespace.
    pub table: Option<String>,
    /// Name of the column.
    pub column: Option<String>,
    /// Name of the constraint.
    pub constraint: Option<String>,
    /// The part of the message that contains values of the row.
    pub detail: Option<String>,
}

/// An error that is returned to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The kind of error.
    pub code: ErrorCode,
    /// Its cause. Clients see [`Error::sqlstate`].
    pub state: SqlState,
    /// A description for people.
    pub message: String,
    /// True if the request may have been applied despite the error.
    pub maybe_applied: bool,
    /// Machine-readable facts.
    pub details: ErrorDetails,
}

impl Error {
    /// Creates the error of a request that was certainly not applied.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Error {
        Error {
            code,
            state: SqlState::of(code),
            message: message.into(),
            maybe_applied: false,
            details: ErrorDetails::default(),
        }
    }

    /// Replaces the state that follows from the code.
    #[must_use]
    pub fn with_state(mut self, state: SqlState) -> Error {
        self.state = state;
        self
    }

    /// Returns the state for clients. If the request may have been applied, it says only that.
    pub fn sqlstate(&self) -> SqlState {
        match self.maybe_applied {
            true => SqlState::OutcomeUnknown,
            false => self.state,
        }
    }

    /// Returns the objects that the error is about.
    pub fn subject(&self) -> Subject {
        let rare = self.details.rare.as_ref();
        rare.map(|rare| rare.subject.clone()).unwrap_or_default()
    }

    /// Replaces the objects that the error is about.
    #[must_use]
    pub fn with_subject(mut self, subject: Subject) -> Error {
        let rare = RareDetails {
            subject,
            retry_after_seconds: self.retry_after_seconds(),
        };
        self.details.rare = (rare != RareDetails::default()).then(|| Box::new(rare));
        self
    }

    /// Names the table that the error is about.
    #[must_use]
    pub fn of_table(mut self, name: &str) -> Error {
        self.details.rare.get_or_insert_default().subject.table = Some(name.to_owned());
        self
    }

    /// Names the column that the error is about.
    #[must_use]
    pub fn of_column(mut self, name: &str) -> Error {
        self.details.rare.get_or_insert_default().subject.column = Some(name.to_owned());
        self
    }

    /// Names the constraint that the error is about.
    #[must_use]
    pub fn of_constraint(mut self, name: &str) -> Error {
        self.details.rare.get_or_insert_default().subject.constraint = Some(name.to_owned());
        self
    }

    /// Appends a text with values of the row to the message.
    #[must_use]
    pub fn with_detail(mut self, detail: String) -> Error {
        self.message = format!("{}: {detail}", self.message);
        self.details.rare.get_or_insert_default().subject.detail = Some(detail);
        self
    }

    /// Removes what [`Error::with_detail`] has added, and returns it.
    pub fn take_detail(&mut self) -> Option<String> {
        let detail = self.details.rare.as_mut()?.subject.detail.take()?;
        self.message = self.message.replace(&format!(": {detail}"), "");
        Some(detail)
    }

    /// Marks the request as possibly applied.
    #[must_use]
    pub fn maybe_applied(mut self) -> Error {
        self.maybe_applied = true;
        self
    }

    /// Adds the number of the statement that failed.
    #[must_use]
    pub fn at_statement(mut self, ordinal: u32) -> Error {
        self.details.statement = Some(ordinal);
        self
    }

    /// Adds a position in the SQL text. Lines and columns start at 1.
    #[must_use]
    pub fn at_position(mut self, line: u64, column: u64) -> Error {
        self.details.position = Some((line, column));
        self
    }

    /// Creates an [`ErrorCode::OffsetOutOfRange`] error with the valid range.
    pub fn offset_out_of_range(offset: u64, earliest: u64, next: u64) -> Error {
        let mut error = Error::new(
            ErrorCode::OffsetOutOfRange,
            format!("offset {offset} is outside the readable range {earliest}..={next}"),
        );
        error.details.offset_range = Some((earliest, next));
        error
    }

    /// Creates the error for a user who has used up a quota for this many seconds. It is not
    /// retryable, because the wait can be much longer than a request may take.
    pub fn over_quota(message: String, retry_after_seconds: u32) -> Error {
        let mut error = SqlState::LimitExceeded.error(ErrorCode::RateLimitExceeded, message);
        let rare = error.details.rare.get_or_insert_default();
        rare.retry_after_seconds = Some(retry_after_seconds);
        error
    }

    /// Returns the wait of [`Error::over_quota`].
    pub fn retry_after_seconds(&self) -> Option<u32> {
        self.details.rare.as_ref()?.retry_after_seconds
    }

    /// Returns true if the same request may succeed when it is sent again.
    pub fn retryable(&self) -> bool {
        let is_over_quota =
            self.code == ErrorCode::RateLimitExceeded && self.state == SqlState::LimitExceeded;
        self.code.retryable() && !is_over_quota
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for Error {}

/// The result of an operation for a client.
pub type Result<T, E = Error> = std::result::Result<T, E>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_its_own_name_which_parses() {
        for (i, code) in ErrorCode::ALL.into_iter().enumerate() {
            assert_eq!(ErrorCode::from_str_opt(code.as_str()), Some(code));
            let others = &ErrorCode::ALL[i + 1..];
            assert!(
                others.iter().all(|o| o.as_str() != code.as_str()),
                "{code} twice"
            );
        }
    }
}
