//! The messages that a consumer group with options has indexed and is not done with.

use crate::ids::{Offset, WallTimeUs};

/// Such a message, as `system.pending_messages` shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingMessage {
    /// Its offset.
    pub offset: Offset,
    /// Its owner, or else its writer. Empty if it has none, or if the message was not read.
    pub user: String,
    /// Its key. Empty in the same cases.
    pub key: String,
    /// Its state.
    pub state: PendingState,
    /// Number of its deliveries that count.
    pub attempts: u32,
    /// The last error that a consumer gave, or empty.
    pub error: String,
    /// The end of its delay or wait, if it has one with a known end.
    pub available_at: Option<WallTimeUs>,
}

/// The states of a [`PendingMessage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingState {
    /// A consumer can get it.
    Ready,
    /// An earlier message of its key is not done.
    Blocked,
    /// A consumer has it.
    Running,
    /// It is cancelled, but a consumer still has it.
    Cancelled,
    /// A backoff or the delay of a NACK holds it back.
    Delayed,
    /// Its job waits or sleeps.
    Waiting,
}

impl PendingState {
    /// The value of the column `state`.
    pub fn as_str(self) -> &'static str {
        match self {
            PendingState::Ready => "ready",
            PendingState::Blocked => "blocked",
            PendingState::Running => "running",
            PendingState::Cancelled => "cancelled",
            PendingState::Delayed => "delayed",
            PendingState::Waiting => "waiting",
        }
    }
}
