//! The codes of errors. The SDKs and their programs decide by them, so a new case gets an
//! [`crate::ErrorReason`] instead of a new code.

use std::fmt;

use crate::SqlState;

macro_rules! codes {
    ($(
        $(#[$doc:meta])*
        $name:ident = ($text:literal, $status:literal, $retryable:literal, $state:ident),
    )*) => {
        /// The kind of an error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $($(#[$doc])* $name,)*
        }

        impl ErrorCode {
            /// All codes.
            pub const ALL: [ErrorCode; [$($text),*].len()] = [$(ErrorCode::$name),*];

            /// Returns the code as clients see it.
            pub const fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$name => $text,)* }
            }

            /// Parses the text of a code. Returns `None` if this build does not know it.
            pub fn from_str_opt(text: &str) -> Option<ErrorCode> {
                match text { $($text => Some(ErrorCode::$name),)* _ => None }
            }

            /// Returns the HTTP status of a response with this code.
            pub const fn http_status(self) -> u16 {
                match self { $(ErrorCode::$name => $status,)* }
            }

            /// Returns true if the same request may succeed when it is sent again.
            pub const fn retryable(self) -> bool {
                match self { $(ErrorCode::$name => $retryable,)* }
            }
        }

        impl SqlState {
            /// Returns the state of errors with this code that name no other one.
            pub const fn of(code: ErrorCode) -> SqlState {
                match code { $(ErrorCode::$name => SqlState::$state,)* }
            }
        }
    };
}

codes! {
    /// The SQL text has a syntax error or an unknown statement. The message contains the position.
    InvalidSql = ("INVALID_SQL", 400, false, SyntaxError),
    /// The SQL text contains no statement.
    EmptySql = ("EMPTY_SQL", 400, false, SyntaxError),
    /// A parameter is missing, unused or of an unsupported type.
    InvalidParameter = ("INVALID_PARAMETER", 400, false, InvalidValue),
    /// Parameters were sent with more than one statement.
    ParamsWithBatch = ("PARAMS_WITH_BATCH", 400, false, SyntaxError),
    /// The request body, a field or a value in it is malformed.
    InvalidInput = ("INVALID_INPUT", 400, false, InvalidValue),
    /// The statement is valid, but failed during execution.
    SqlExecutionError = ("SQL_EXECUTION_ERROR", 400, false, DataException),
    /// A table, namespace or topic named in SQL does not exist.
    TableNotFound = ("TABLE_NOT_FOUND", 400, false, UndefinedTable),
    /// The statement would violate a PRIMARY KEY or UNIQUE constraint.
    UniqueViolation = ("UNIQUE_VIOLATION", 400, false, UniqueViolation),
    /// The statement would store NULL in a NOT NULL column.
    NotNullViolation = ("NOT_NULL_VIOLATION", 400, false, NotNullViolation),
    /// The statement would violate a CHECK constraint.
    CheckViolation = ("CHECK_VIOLATION", 400, false, CheckViolation),
    /// The statement would violate a foreign key: a referenced row does not exist, or a row that it
    /// deletes or changes is still referenced.
    ForeignKeyViolation = ("FOREIGN_KEY_VIOLATION", 400, false, ForeignKeyViolation),
    /// A value does not fit the column's type.
    TypeMismatch = ("TYPE_MISMATCH", 400, false, InvalidText),
    /// A value, row or transaction is larger than its limit.
    ValueTooLarge = ("VALUE_TOO_LARGE", 400, false, LimitExceeded),
    /// No `Authorization: Bearer` header.
    MissingAuthorization = ("MISSING_AUTHORIZATION", 401, false, InvalidPassword),
    /// The token was valid, but has expired.
    TokenExpired = ("TOKEN_EXPIRED", 401, false, InvalidPassword),
    /// The token is invalid, or the user or the password is wrong.
    InvalidCredentials = ("INVALID_CREDENTIALS", 401, false, InvalidPassword),
    /// The caller's role does not allow the operation (on SQL routes).
    PermissionDenied = ("PERMISSION_DENIED", 403, false, InsufficientPrivilege),
    /// The caller's role does not allow the operation (on all other routes).
    Forbidden = ("FORBIDDEN", 403, false, InsufficientPrivilege),
    /// An object named in the path or in the body does not exist.
    NotFound = ("NOT_FOUND", 404, false, UndefinedTable),
    /// The path does not support the HTTP method.
    MethodNotAllowed = ("METHOD_NOT_ALLOWED", 405, false, InternalError),
    /// The object already exists, or the state of the cluster does not allow the operation.
    Conflict = ("CONFLICT", 409, false, ObjectInUse),
    /// Concurrent writes prevented this write from committing. It changed nothing.
    WriteConflict = ("WRITE_CONFLICT", 409, true, SerializationFailure),
    /// The lease has expired, or no longer holds the messages of the request. Its state is not
    /// 40001, because the same transaction would fail again.
    LeaseLost = ("LEASE_LOST", 409, false, WrongState),
    /// The offset is beyond the end of the partition, or was removed by retention.
    OffsetOutOfRange = ("OFFSET_OUT_OF_RANGE", 416, false, DataException),
    /// The body is larger than its limit.
    BodyTooLarge = ("BODY_TOO_LARGE", 413, false, LimitExceeded),
    /// The caller sends too many requests.
    RateLimitExceeded = ("RATE_LIMIT_EXCEEDED", 429, true, TooManyConnections),
    /// The cluster had no leader with a quorum before the deadline.
    ClusterUnavailable = ("CLUSTER_UNAVAILABLE", 503, true, CannotConnectNow),
    /// The node's queues are full.
    Overloaded = ("OVERLOADED", 503, true, TooManyConnections),
    /// Too many disks are full. Writes that add data are refused.
    DiskFull = ("DISK_FULL", 503, true, DiskFull),
    /// The deadline of the request has passed.
    DeadlineExceeded = ("DEADLINE_EXCEEDED", 504, true, Cancelled),
    /// The server has failed because of a bug or a broken disk.
    InternalError = ("INTERNAL_ERROR", 500, false, InternalError),
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
