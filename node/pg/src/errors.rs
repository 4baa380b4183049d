//! Converts errors to PostgreSQL's, with SQLSTATE codes.

use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::response::NoticeResponse;
use types::{Error, ErrorCode, SqlState};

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
    let mut error = error.clone();
    let detail = error.take_detail();
    let subject = error.subject();
    let mut info = info(severity, error.sqlstate().as_str(), &error.message);
    info.detail = detail.map(|detail| format!("{}.", detail.replace('\0', "")));
    let plain = |name: Option<String>| name.map(|name| name.replace('\0', ""));
    (info.table, info.column) = (plain(subject.table), plain(subject.column));
    info.constraint = plain(subject.constraint);
    PgWireError::UserError(info)
}

/// Returns true if the client has lost its advisory locks or its temporary tables.
pub fn is_lost(error: &Error) -> bool {
    error.state == SqlState::SessionEnded
}

/// Returns an error that ends the connection.
pub fn fatal(error: &Error) -> PgWireError {
    with_state("FATAL", error.sqlstate().as_str(), &error.message)
}

/// Returns the error that ends connections when the node stops.
pub fn stopping() -> PgWireError {
    let message = "terminating connection: this node is stopping";
    with_state("FATAL", "57P01", message)
}

/// A message that drivers show or log.
#[derive(Debug, PartialEq, Eq)]
pub struct Notice {
    /// Its level, if that is not NOTICE.
    pub level: Option<String>,
    pub text: String,
}

/// Returns a notice in PostgreSQL's form.
pub fn notice(notice: &Notice) -> NoticeResponse {
    let level = notice.level.as_deref().unwrap_or("NOTICE");
    let state = if level == "WARNING" { "01000" } else { "00000" };
    (*info(level, state, &notice.text)).into()
}

/// Returns the error for a statement after an error in its transaction.
pub fn aborted() -> PgWireError {
    let message = "current transaction is aborted, commands ignored until end of transaction block";
    with_state("ERROR", "25P02", message)
}

/// The routine of PostgreSQL that finds a changed result.
const REVALIDATE: &str = "RevalidateCachedQuery";

/// Returns the error for a prepared statement whose result has other columns than described.
/// Drivers know this text or PostgreSQL's routine, and prepare the statement again.
pub fn changed_result() -> PgWireError {
    let mut info = info("ERROR", "0A000", "cached plan must not change result type");
    info.routine = Some(REVALIDATE.to_owned());
    PgWireError::UserError(info)
}

/// Returns true for the error of [`changed_result`].
pub fn is_changed_result(error: &PgWireError) -> bool {
    matches!(error, PgWireError::UserError(info) if info.routine.as_deref() == Some(REVALIDATE))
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
    PgWireError::UserError(info(severity, state, message))
}

fn info(severity: &str, state: &str, message: &str) -> Box<ErrorInfo> {
    // A NUL ends a text in this protocol, but a value in the message may contain one.
    let message = message.replace('\0', "");
    let mut info = ErrorInfo::new(severity.into(), state.into(), message);
    // Some drivers read only this field.
    info.severity_nonlocalized = Some(severity.into());
    Box::new(info)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_lists_every_error_code() {
        let page = include_str!("../../../docs/errors.md");
        let (_, rest) = page.split_once("\n## Codes\n").expect("has the section");
        let section = rest.lines().take_while(|line| !line.starts_with("## "));
        let rows: Vec<&str> = section.filter(|line| line.starts_with("| `")).collect();
        for code in ErrorCode::ALL {
            let status = code.http_status();
            let retryable = if code.retryable() { "yes" } else { "no" };
            let state = SqlState::of(code).as_str();
            let start = format!("| `{code}` | {status} | {retryable} | {state}");
            let is_listed = rows.iter().any(|row| row.starts_with(&start));
            assert!(is_listed, "docs/errors.md lacks the row {start}");
        }
        for reason in types::ErrorReason::ALL {
            assert!(
                page.contains(&format!("| `{}` |", reason.as_str())),
                "docs/errors.md lacks {reason:?}"
            );
        }
        let surplus = "docs/errors.md has an unknown or repeated code";
        assert_eq!(rows.len(), ErrorCode::ALL.len(), "{surplus}");
    }
}
