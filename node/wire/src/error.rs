//! Error bodies. SQL routes, auth routes and all other routes each have a form of their own, which
//! existing clients depend on.

use serde::{Deserialize, Serialize};
use types::error::Subject;
use types::{Error, ErrorCode, ErrorReason, SqlState};
use utoipa::ToSchema;

/// The error in the response of a SQL route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SqlError {
    /// Error code. If you do not know the code, rely on the HTTP status.
    pub code: String,
    /// The case of the code, if it has several. If you do not know the reason, rely on the code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Human-readable message.
    pub message: String,
    /// Machine-readable details.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<SqlErrorDetails>,
    /// True if the same request may succeed later.
    #[serde(default)]
    #[schema(required)]
    pub retryable: bool,
    /// True if the request may have taken effect.
    #[serde(default)]
    #[schema(required)]
    pub maybe_applied: bool,
    /// PostgreSQL's code for the error, such as 42703 for an unknown column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sqlstate: Option<String>,
    /// The table that the error is about, without its namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// The column that the error is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<String>,
    /// The violated constraint.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub constraint: Option<String>,
    /// The part of the message that contains values of the row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// Details of a failed statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SqlErrorDetails {
    /// Number of the failed statement in the request, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<u32>,
    /// Number of the request's first statements that have committed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed: Option<u32>,
    /// Line of the error in the SQL text, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Column of the error in that line, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<u64>,
    /// With OFFSET_OUT_OF_RANGE: first readable offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest: Option<u64>,
    /// With OFFSET_OUT_OF_RANGE: offset of the next message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<u64>,
}

impl SqlErrorDetails {
    fn of(error: &Error) -> Option<SqlErrorDetails> {
        let details = SqlErrorDetails {
            statement: error.details.statement,
            committed: error.committed(),
            line: error.details.position.map(|(line, _)| line),
            column: error.details.position.map(|(_, column)| column),
            earliest: error.details.offset_range.map(|(earliest, _)| earliest),
            latest: error.details.offset_range.map(|(_, latest)| latest),
        };
        (details != SqlErrorDetails::default()).then_some(details)
    }
}

/// Error body of all routes except SQL and auth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicErrorBody {
    /// Human-readable message.
    pub error: String,
    /// Error code. If you do not know the code, rely on the HTTP status.
    pub code: String,
    /// The case of the code, if it has several. If you do not know the reason, rely on the code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// True if the same request may succeed later.
    #[serde(default)]
    #[schema(required)]
    pub retryable: bool,
    /// True if the request may have taken effect.
    #[serde(default)]
    #[schema(required)]
    pub maybe_applied: bool,
    /// With OFFSET_OUT_OF_RANGE: first readable offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest: Option<u64>,
    /// With OFFSET_OUT_OF_RANGE: offset of the next message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<u64>,
}

/// Error body of auth routes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthErrorBody {
    /// HTTP status as a word, such as `unauthorized`.
    pub error: String,
    /// Human-readable message.
    pub message: String,
    /// Error code. If you do not know the code, rely on the HTTP status.
    pub code: String,
    /// The case of the code, if it has several. If you do not know the reason, rely on the code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// True if the same request may succeed later.
    #[serde(default)]
    #[schema(required)]
    pub retryable: bool,
    /// True if the request may have taken effect.
    #[serde(default)]
    #[schema(required)]
    pub maybe_applied: bool,
}

/// Returns the error of a failed statement.
pub fn sql_error(error: &Error) -> SqlError {
    let subject = error.subject();
    SqlError {
        code: error.code.as_str().to_owned(),
        reason: reason(error),
        message: error.message.clone(),
        details: SqlErrorDetails::of(error),
        sqlstate: Some(error.sqlstate().as_str().to_owned()),
        table: subject.table,
        column: subject.column,
        constraint: subject.constraint,
        detail: subject.detail,
        retryable: error.retryable(),
        maybe_applied: error.maybe_applied,
    }
}

/// Returns the response body of a failed request to any route except SQL and auth.
pub fn topic_error(error: &Error) -> TopicErrorBody {
    TopicErrorBody {
        error: error.message.clone(),
        code: error.code.as_str().to_owned(),
        reason: reason(error),
        retryable: error.retryable(),
        maybe_applied: error.maybe_applied,
        earliest: error.details.offset_range.map(|(earliest, _)| earliest),
        latest: error.details.offset_range.map(|(_, latest)| latest),
    }
}

/// Returns the response body of a failed request to an auth route.
pub fn auth_error(error: &Error) -> AuthErrorBody {
    AuthErrorBody {
        error: status_word(error.code.http_status()).to_owned(),
        message: error.message.clone(),
        code: error.code.as_str().to_owned(),
        reason: reason(error),
        retryable: error.retryable(),
        maybe_applied: error.maybe_applied,
    }
}

fn status_word(http_status: u16) -> &'static str {
    match http_status {
        401 => "unauthorized",
        403 => "forbidden",
        404 => "not_found",
        405 => "method_not_allowed",
        409 => "conflict",
        413 => "body_too_large",
        429 => "rate_limited",
        400..=499 => "invalid_request",
        503 => "unavailable",
        504 => "timeout",
        _ => "internal_error",
    }
}

fn reason(error: &Error) -> Option<String> {
    error.reason.map(|reason| reason.as_str().to_owned())
}

/// Reads the error in a body of any of the three forms, without `details`.
pub fn read(body: &[u8]) -> Error {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Form {
        Sql { error: Box<SqlError> },
        Auth(AuthErrorBody),
        Plain(TopicErrorBody),
    }

    let error = |code: String, reason: Option<String>, message: String, maybe_applied| Error {
        reason: reason.as_deref().and_then(ErrorReason::from_str_opt),
        maybe_applied,
        ..Error::new(
            ErrorCode::from_str_opt(&code).unwrap_or(ErrorCode::InternalError),
            message,
        )
    };
    match serde_json::from_slice(body) {
        Ok(Form::Sql { error: of }) => {
            let mut error = error(of.code, of.reason, of.message, of.maybe_applied);
            error.state = of
                .sqlstate
                .as_deref()
                .and_then(SqlState::from_str_opt)
                .unwrap_or(error.state);
            error.with_subject(Subject {
                table: of.table,
                column: of.column,
                constraint: of.constraint,
                detail: of.detail,
            })
        }
        Ok(Form::Auth(of)) => error(of.code, of.reason, of.message, of.maybe_applied),
        Ok(Form::Plain(of)) => error(of.code, of.reason, of.error, of.maybe_applied),
        Err(_) => Error::new(
            ErrorCode::InternalError,
            "cannot read the error of another node",
        )
        .maybe_applied(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nodes_and_released_clients_read_every_form() {
        for code in ErrorCode::ALL {
            let error = Error::new(code, "text").because(ErrorReason::UserMaxBytes);
            let of_sql = json!({"status": "error", "error": sql_error(&error)});
            for body in [
                of_sql,
                json!(topic_error(&error)),
                json!(auth_error(&error)),
            ] {
                let body = body.to_string();
                assert_eq!(read(body.as_bytes()), error);
                let released = api::ReceivedError::read(400, body.as_bytes()).into_error();
                assert_eq!(released.to_string(), error.to_string());
                assert_eq!(released.state.as_str(), error.state.as_str());
                assert_eq!(released.code.http_status(), code.http_status());
                assert_eq!(released.retryable(), error.retryable());
            }
        }
    }
}
