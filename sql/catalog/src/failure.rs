//! The errors of planning and running a statement.

/// A statement failed. It changed nothing.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The storage has failed, or its records disagree. Clients never see this error.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The statement is invalid, not permitted, or in conflict with the data. Clients see this
    /// error.
    #[error(transparent)]
    Refused(#[from] types::Error),
}

/// The result type of this crate.
pub type Result<T, E = Failure> = std::result::Result<T, E>;
