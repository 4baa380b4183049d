//! Counts the files and rows that existed before the first `user_max_bytes` was set.

use std::time::Instant;

use storage::user_bytes::{ALL_COUNTED, cursor};
use types::command::{CommandKind, CountBytes, Envelope};

use super::{JobService, PROPOSE_TIMEOUT};
use crate::requests::call::CallFailure;

impl JobService {
    /// Proposes one step. Returns false if there is nothing to count.
    pub(super) async fn count_some(&self) -> Result<bool, CallFailure> {
        let next = cursor(&*self.consensus.local_view().state);
        let next = self.consensus.stored(next)?;
        if next.is_none_or(|next| next == ALL_COUNTED) {
            return Ok(false);
        }
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (_, term) = self.consensus.planning_view(deadline).await?;
        let envelope = Envelope {
            term,
            commands: vec![CommandKind::CountBytes(CountBytes::STEP).into()],
            ..Envelope::default()
        };
        self.consensus.propose(envelope, deadline).await?;
        Ok(true)
    }
}
