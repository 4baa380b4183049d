//! The effect of a log entry, which the crate `raft-apply` implements.

pub use raft_apply::{
    ApplyFailure, PANICKED, WriteEarly, all_hold, apply_entry, apply_entry_writing, idempotency,
};
pub(crate) use raft_apply::{assign_node_id, begin_term, describe};
use types::command::Envelope;

use crate::error::ProposeError;

/// Returns [`ProposeError::Malformed`] if no node could apply the envelope.
pub fn check_form(envelope: &Envelope) -> Result<(), ProposeError> {
    raft_apply::check_form(envelope).map_err(ProposeError::Malformed)
}
