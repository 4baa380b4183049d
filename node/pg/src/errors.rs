//! Converts errors to PostgreSQL's, with SQLSTATE codes.

use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::response::NoticeResponse;
use service::sql::{CANCELLED, DEADLOCK, LOCK_NOT_FREE, LOCK_TIMED_OUT, LOCKS_LOST, TABLES_LOST};
use types::{Error, ErrorCode};

use super::{states, violations};

/// Returns the error in PostgreSQL's form.
pub fn of(error: &Error) -> PgWireError {
    let severity = match error.code {
        // The user's password or role has changed. A client that connects again gets the new role.
        ErrorCode::TokenExpired | ErrorCode::InvalidCredentials => "FATAL",
        // Close the connection, so that the client does not continue without its locks or its
        // temporary tables.
        _ if is_lost(error) => "FATAL",
        _ => "ERROR",
    };
    match with_state(severity, sqlstate(error), &error.message) {
        PgWireError::UserError(mut info) => {
            violations::describe(error.code, &mut info);
            PgWireError::UserError(info)
        }
        other => other,
    }
}

/// Returns true if the client has lost its advisory locks or its temporary tables.
pub fn is_lost(error: &Error) -> bool {
    [LOCKS_LOST, TABLES_LOST]
        .iter()
        .any(|start| error.message.starts_with(start))
}

/// Returns an error that ends the connection.
pub fn fatal(error: &Error) -> PgWireError {
    with_state("FATAL", sqlstate(error), &error.message)
}

/// Returns the error that ends connections when the node stops.
pub fn stopping() -> PgWireError {
    let message = "terminating connection: this node is stopping";
    with_state("FATAL", "57P01", message)
}

/// Returns a notice, which drivers show or log.
pub fn notice(message: &str) -> NoticeResponse {
    ErrorInfo::new("NOTICE".into(), "00000".into(), message.replace('\0', "")).into()
}

/// Returns the error for a statement after an error in its transaction.
pub fn aborted() -> PgWireError {
    let message = "current transaction is aborted, commands ignored until end of transaction block";
    with_state("ERROR", "25P02", message)
}

/// Returns the error for a prepared statement whose result has other columns than described.
/// Drivers know this text, and prepare the statement again.
pub fn changed_result() -> PgWireError {
    with_state("ERROR", "0A000", "cached plan must not change result type")
}

/// Same as [`changed_result`], but for a write that is committed and must not be repeated.
pub fn changed_after_commit() -> PgWireError {
    let message = "the statement was committed, but its result has other columns than when it was \
                   prepared; prepare it again";
    with_state("ERROR", "40003", message)
}

/// Returns the error for a portal that has already been executed.
pub fn executed(portal: &str) -> PgWireError {
    let message = format!("portal \"{portal}\" cannot be run");
    with_state("ERROR", "55000", &message)
}

/// Returns the error for data of COPY that does not have the expected form.
pub fn copy_data(message: &str, line: u64) -> PgWireError {
    let error = with_state("ERROR", "22P04", message);
    within(error, format!("COPY, line {line}"))
}

/// Returns the error for a COPY that the client has given up.
pub fn copy_failed(message: &str) -> PgWireError {
    let message = format!("COPY from stdin failed: {message}");
    with_state("ERROR", "57014", &message)
}

/// Returns true if a query has failed because its result or its memory was too large. It may
/// succeed with fewer rows.
pub fn is_too_large(error: &PgWireError) -> bool {
    match error {
        PgWireError::UserError(info) => matches!(info.code.as_str(), "54000" | "53200"),
        _ => false,
    }
}

/// Returns true if an error is about the text of a statement or its values, and not about the
/// cluster, the connection or a limit.
pub fn is_invalid_statement(error: &PgWireError) -> bool {
    let is_invalid = |code: &str| {
        ["0A", "22", "42"]
            .iter()
            .any(|class| code.starts_with(class))
    };
    matches!(error, PgWireError::UserError(info) if is_invalid(&info.code))
}

/// Adds a context to an error, such as the line of the data at which it occurred.
pub fn within(error: PgWireError, context: String) -> PgWireError {
    match error {
        PgWireError::UserError(mut info) => {
            info.where_context = Some(context);
            PgWireError::UserError(info)
        }
        other => other,
    }
}

/// Adds a hint, which says what the user can do.
pub fn with_hint(error: PgWireError, hint: &str) -> PgWireError {
    match error {
        PgWireError::UserError(mut info) => {
            info.hint = Some(hint.to_owned());
            PgWireError::UserError(info)
        }
        other => other,
    }
}

fn with_state(severity: &str, state: &str, message: &str) -> PgWireError {
    // A NUL ends a text in this protocol, but a value in the message may contain one.
    let message = message.replace('\0', "");
    let info = ErrorInfo::new(severity.into(), state.into(), message);
    PgWireError::UserError(Box::new(info))
}

/// Returns the SQLSTATE, from appendix A of PostgreSQL's manual.
fn sqlstate(error: &Error) -> &'static str {
    use ErrorCode::*;
    if error.maybe_applied {
        // Transaction resolution unknown.
        return "08007";
    }
    let message = error.message.as_str();
    match error.code {
        _ if message.starts_with("not supported") => "0A000",
        InvalidSql => of_statement(message),
        SqlExecutionError => of_execution(message),
        TypeMismatch => of_value(message),
        EmptySql | ParamsWithBatch => "42601",
        InvalidParameter | InvalidInput => "22023",
        TableNotFound | NotFound if message.starts_with("namespace ") => "3F000",
        TableNotFound | NotFound if message.starts_with("role ") => "42704",
        TableNotFound | NotFound => "42P01",
        UniqueViolation => "23505",
        NotNullViolation => "23502",
        CheckViolation if message.starts_with("new row violates check option") => "44000",
        CheckViolation => "23514",
        ForeignKeyViolation => "23503",
        ValueTooLarge | BodyTooLarge => "54000",
        MissingAuthorization | TokenExpired | InvalidCredentials => "28P01",
        PermissionDenied | Forbidden => "42501",
        WriteConflict => of_conflict(message),
        // Not 40001, because the same transaction would fail again.
        LeaseLost => "55000",
        Conflict => "55006",
        RateLimitExceeded | Overloaded if message.starts_with("out of memory") => "53200",
        RateLimitExceeded | Overloaded => "53300",
        DiskFull => "53100",
        ClusterUnavailable => "57P03",
        DeadlineExceeded => "57014",
        OffsetOutOfRange => "22000",
        MethodNotAllowed | InternalError => "XX000",
    }
}

/// Returns the SQLSTATE of a WRITE_CONFLICT.
fn of_conflict(message: &str) -> &'static str {
    let starts: &[(&str, &str)] = &[
        (LOCKS_LOST, "57P01"),
        (TABLES_LOST, "57P01"),
        (DEADLOCK, "40P01"),
        (LOCK_NOT_FREE, "55P03"),
        (LOCK_TIMED_OUT, "55P03"),
    ];
    by_start(message, starts).unwrap_or("40001")
}

/// Returns the SQLSTATE of an INVALID_SQL.
fn of_statement(message: &str) -> &'static str {
    if let Some(state) = states::of_statement(message) {
        return state;
    }
    let starts: &[(&str, &str)] = &[
        ("there is no transaction in progress", "25P01"),
        ("savepoint \"", "3B001"),
        ("SET TRANSACTION ISOLATION LEVEL must be", "25001"),
        ("function ", "42883"),
        ("operator ", "42883"),
        ("missing FROM-clause entry", "42P01"),
        ("invalid reference to FROM-clause entry", "42P01"),
        ("extension \"", "0A000"),
        ("prepared statement \"", "26000"),
        ("cursor \"", "34000"),
        ("cursor can only scan forward", "55000"),
        ("DECLARE CURSOR must not", "0A000"),
        ("FOR UPDATE ", "0A000"),
        ("FOR SHARE ", "0A000"),
    ];
    by_start(message, starts).unwrap_or("42601")
}

/// Returns the SQLSTATE of a SQL_EXECUTION_ERROR.
fn of_execution(message: &str) -> &'static str {
    if let Some(state) = states::of_value(message) {
        return state;
    }
    let starts: &[(&str, &str)] = &[
        (CANCELLED, "57014"),
        ("current transaction is aborted", "25P02"),
        ("division by zero", "22012"),
        ("currval ", "55000"),
        ("lastval ", "55000"),
        ("cannot drop ", "2BP01"),
        ("the result is larger than ", "54000"),
        ("the result has more than ", "54000"),
        ("out of memory", "53200"),
    ];
    if let Some(state) = by_start(message, starts) {
        return state;
    }
    if message.ends_with("already exists") {
        let kinds = [
            ("namespace ", "42P06"),
            ("column ", "42701"),
            ("constraint ", "42710"),
            ("enum label ", "42710"),
            ("type ", "42710"),
            ("prepared statement ", "42P05"),
            ("cursor ", "42P03"),
            ("role ", "42710"),
        ];
        return by_start(message, &kinds).unwrap_or("42P07");
    }
    match message.contains("out of range") {
        true => "22003",
        false => "22000",
    }
}

/// Returns the SQLSTATE of a TYPE_MISMATCH.
fn of_value(message: &str) -> &'static str {
    let is_number = message.starts_with("numeric field overflow");
    states::of_value(message).unwrap_or_else(|| {
        match is_number || message.contains("out of range") {
            true => "22003",
            false => "22P02",
        }
    })
}

fn by_start(message: &str, starts: &[(&str, &'static str)]) -> Option<&'static str> {
    let found = starts.iter().find(|(start, _)| message.starts_with(start));
    found.map(|(_, state)| *state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_states_that_drivers_look_for() {
        use ErrorCode::*;
        for (code, message, state) in [
            (
                UniqueViolation,
                "duplicate key value: Key (id)=(1) already exists",
                "23505",
            ),
            (WriteConflict, "could not serialize access", "40001"),
            (WriteConflict, "deadlock detected: another client", "40P01"),
            (WriteConflict, LOCKS_LOST, "57P01"),
            (LeaseLost, "offset 2 is already acknowledged", "55000"),
            (RateLimitExceeded, "out of memory: too much", "53200"),
            (RateLimitExceeded, "too many connections for role", "53300"),
            (Overloaded, "sorry, too many clients already", "53300"),
            (SqlExecutionError, "division by zero", "22012"),
            (SqlExecutionError, "integer out of range", "22003"),
            (
                SqlExecutionError,
                "the result is larger than 9 bytes",
                "54000",
            ),
            (SqlExecutionError, "out of memory: the query", "53200"),
            (SqlExecutionError, "relation \"t\" already exists", "42P07"),
            (SqlExecutionError, "type \"t\" already exists", "42710"),
            (SqlExecutionError, "cursor \"c\" already exists", "42P03"),
            (InvalidSql, "cursor \"c\" does not exist", "34000"),
            (InvalidSql, "column \"a\" does not exist", "42703"),
            (InvalidSql, "column reference \"a\" is ambiguous", "42702"),
            (InvalidSql, "function foo(integer) does not exist", "42883"),
            (
                SqlExecutionError,
                "invalid input syntax for type uuid",
                "22P02",
            ),
            (InvalidSql, "syntax error at or near \"x\"", "42601"),
            (
                TypeMismatch,
                "invalid input syntax for type integer: \"out of range\"",
                "22P02",
            ),
        ] {
            assert_eq!(sqlstate(&Error::new(code, message)), state, "{message}");
        }
        let unknown = Error::new(ClusterUnavailable, "lost").maybe_applied();
        assert_eq!(sqlstate(&unknown), "08007");
    }

    #[test]
    fn the_reference_lists_every_error_code() {
        let page = include_str!("../../../docs/errors.md");
        let (_, rest) = page.split_once("\n## Codes\n").expect("has the section");
        let section = rest.lines().take_while(|line| !line.starts_with("## "));
        let rows: Vec<&str> = section.filter(|line| line.starts_with("| `")).collect();
        for code in ErrorCode::ALL {
            let status = code.http_status();
            let retryable = if code.retryable() { "yes" } else { "no" };
            let state = sqlstate(&Error::new(code, ""));
            let start = format!("| `{code}` | {status} | {retryable} | {state}");
            let is_listed = rows.iter().any(|row| row.starts_with(&start));
            assert!(is_listed, "docs/errors.md lacks the row {start}");
        }
        let surplus = "docs/errors.md has an unknown or repeated code";
        assert_eq!(rows.len(), ErrorCode::ALL.len(), "{surplus}");
    }
}
