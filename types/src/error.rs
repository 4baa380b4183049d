//! The error that all layers return to clients.
//!
//! An error code determines the HTTP status, and whether the same request can be sent again.
//! [`Error`] also says whether the failed request may have been applied, which depends on where the
//! error occurred.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{ErrorCode, ErrorReason, SqlState};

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
    /// See [`Error::after_commits`].
    committed: Option<u32>,
    /// True if only these commits have set `maybe_applied`.
    is_certain: bool,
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
    /// The case of the code, if it has several.
    pub reason: Option<ErrorReason>,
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
            reason: match code {
                ErrorCode::ValueTooLarge => Some(ErrorReason::SizeLimit),
                ErrorCode::RateLimitExceeded => Some(ErrorReason::CallerLimit),
                _ => None,
            },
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

    /// Replaces the reason that follows from the code.
    #[must_use]
    pub fn because(mut self, reason: ErrorReason) -> Error {
        self.reason = Some(reason);
        self
    }

    /// Returns the state for clients. If the outcome is unknown, it says only that.
    pub fn sqlstate(&self) -> SqlState {
        let is_certain = self.details.rare.as_ref().is_some_and(|of| of.is_certain);
        match self.maybe_applied && !is_certain {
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
            ..*self.details.rare.take().unwrap_or_default()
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
        if let Some(rare) = &mut self.details.rare {
            rare.is_certain = false;
        }
        self
    }

    /// Says that the first `count` statements of the request have committed. The error keeps its
    /// state.
    #[must_use]
    pub fn after_commits(mut self, count: u32) -> Error {
        let rare = self.details.rare.get_or_insert_default();
        (rare.committed, rare.is_certain) = (Some(count), !self.maybe_applied);
        self.maybe_applied = true;
        self
    }

    /// Returns the count of [`Error::after_commits`].
    pub fn committed(&self) -> Option<u32> {
        self.details.rare.as_ref()?.committed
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
        error.because(ErrorReason::MessageLimit)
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

impl SqlState {
    /// Returns an error with this state.
    pub fn error(self, code: ErrorCode, message: impl Into<String>) -> Error {
        Error::new(code, message).with_state(self)
    }

    /// Returns `INVALID_SQL`: the statement is at fault.
    pub fn invalid(self, message: impl Into<String>) -> Error {
        self.error(ErrorCode::InvalidSql, message)
    }

    /// Returns `SQL_EXECUTION_ERROR`: the statement is valid, but impossible with this data.
    pub fn failed(self, message: impl Into<String>) -> Error {
        self.error(ErrorCode::SqlExecutionError, message)
    }

    /// Returns `TYPE_MISMATCH`: a value does not fit its type.
    pub fn mismatch(self, message: impl Into<String>) -> Error {
        self.error(ErrorCode::TypeMismatch, message)
    }
}
