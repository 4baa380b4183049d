//! Error bodies. SQL routes, auth routes and all other routes each have a form of their own, which
//! existing clients depend on. A [`ReceivedError`] is read from any of them.

use serde::{Deserialize, Serialize};
use types::error::Subject;
use types::{Error, ErrorCode, ErrorReason, SqlState};
use utoipa::ToSchema;

/// The error in the response of a SQL route.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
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
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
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
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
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
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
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

/// An error body as a client receives it, read from any of the three forms.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ReceivedError {
    /// HTTP status of the response.
    pub status: u16,
    /// Error code as text. This version may not know it.
    pub code: String,
    /// The case of the code, if it has several, such as `USER_MAX_BYTES`.
    pub reason: Option<String>,
    /// Human-readable message.
    pub message: String,
    /// True if the same request may succeed later.
    pub retryable: bool,
    /// True if the request may have taken effect.
    pub maybe_applied: bool,
    /// Machine-readable details.
    pub details: SqlErrorDetails,
    /// PostgreSQL's code for the error, if a statement has failed.
    pub sqlstate: Option<String>,
    /// The table, column and constraint that the error is about.
    pub subject: Subject,
}

impl ReceivedError {
    /// Parses an error body. If the body is in none of the three forms, something else has sent it,
    /// such as a proxy. The request may then have taken effect, unless the status is 4xx.
    pub fn read(status: u16, body: &[u8]) -> ReceivedError {
        #[derive(Deserialize)]
        struct SqlErrorBody {
            error: SqlError,
        }

        if let Ok(SqlErrorBody { error }) = serde_json::from_slice(body) {
            return ReceivedError {
                status,
                code: error.code,
                reason: error.reason,
                message: error.message,
                retryable: error.retryable,
                maybe_applied: error.maybe_applied,
                details: error.details.unwrap_or_default(),
                sqlstate: error.sqlstate,
                subject: Subject {
                    table: error.table,
                    column: error.column,
                    constraint: error.constraint,
                    detail: error.detail,
                },
            };
        }
        if let Ok(error) = serde_json::from_slice::<AuthErrorBody>(body) {
            return ReceivedError {
                status,
                code: error.code,
                reason: error.reason,
                message: error.message,
                retryable: error.retryable,
                maybe_applied: error.maybe_applied,
                details: SqlErrorDetails::default(),
                sqlstate: None,
                subject: Subject::default(),
            };
        }
        if let Ok(error) = serde_json::from_slice::<TopicErrorBody>(body) {
            return ReceivedError::of_topic(status, error);
        }
        ReceivedError {
            status,
            code: String::new(),
            reason: None,
            message: excerpt(body),
            retryable: false,
            maybe_applied: !(400..500).contains(&status),
            details: SqlErrorDetails::default(),
            sqlstate: None,
            subject: Subject::default(),
        }
    }

    /// Returns the error in the body of a route that is neither for SQL nor for auth.
    pub fn of_topic(status: u16, body: TopicErrorBody) -> ReceivedError {
        ReceivedError {
            status,
            code: body.code,
            reason: body.reason,
            message: body.error,
            retryable: body.retryable,
            maybe_applied: body.maybe_applied,
            sqlstate: None,
            subject: Subject::default(),
            details: SqlErrorDetails {
                earliest: body.earliest,
                latest: body.latest,
                ..SqlErrorDetails::default()
            },
        }
    }

    /// Returns the error as the server has created it, without `details`. An unknown code becomes
    /// [`ErrorCode::InternalError`].
    pub fn into_error(self) -> Error {
        let code = self.known_code().unwrap_or(ErrorCode::InternalError);
        let state = self.sqlstate.as_deref().and_then(SqlState::from_str_opt);
        let mut error = state
            .unwrap_or(SqlState::of(code))
            .error(code, self.message);
        error.reason = self.reason.as_deref().and_then(ErrorReason::from_str_opt);
        error.maybe_applied = self.maybe_applied;
        error.with_subject(self.subject)
    }

    /// Returns the error code, if this version knows it.
    pub fn known_code(&self) -> Option<ErrorCode> {
        ErrorCode::from_str_opt(&self.code)
    }
}

/// Returns the beginning of an unreadable body, which helps to identify its sender.
fn excerpt(body: &[u8]) -> String {
    const CHARACTERS_MAX: usize = 200;
    String::from_utf8_lossy(body)
        .chars()
        .take(CHARACTERS_MAX)
        .collect()
}

impl std::fmt::Display for ReceivedError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.code.is_empty() {
            write!(f, "HTTP {}: {}", self.status, self.message)?;
        } else {
            write!(f, "{}: {}", self.code, self.message)?;
        }
        if let Some(statement) = self.details.statement {
            write!(f, " (statement {statement})")?;
        }
        Ok(())
    }
}

impl std::error::Error for ReceivedError {}

#[cfg(test)]
#[path = "error_tests.rs"]
mod tests;
