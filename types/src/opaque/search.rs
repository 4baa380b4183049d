//! The types of text search: TSVECTOR in [`tsvector`], TSQUERY in [`tsquery`], and [`REGCONFIG`].

use crate::{Error, SqlState};

mod lexemes;
pub mod query_syntax;
mod regconfig;
pub mod tsquery;
pub mod tsvector;

pub use regconfig::{Config, REGCONFIG};

/// The reason why a text is not a value, or why a value cannot be created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The text does not have the syntax of the type.
    Syntax(&'static str),
    /// The value would exceed a limit.
    Limit(&'static str),
}

impl Invalid {
    const fn message(self) -> &'static str {
        match self {
            Invalid::Syntax(message) | Invalid::Limit(message) => message,
        }
    }
}

impl From<Invalid> for Error {
    fn from(invalid: Invalid) -> Error {
        match invalid {
            Invalid::Syntax(message) => SqlState::SyntaxError.mismatch(message),
            Invalid::Limit(message) => SqlState::LimitExceeded.mismatch(message),
        }
    }
}
