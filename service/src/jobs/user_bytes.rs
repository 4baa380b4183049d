//! Counts the files and rows that existed before the first `user_max_bytes` was set.

use std::time::{Duration, Instant};

use storage::user_bytes::{ALL_COUNTED, cursor};
use types::command::{CommandKind, CountBytes, Envelope};

use super::{JobService, PROPOSE_TIMEOUT};
use crate::call::CallFailure;
use crate::limits::JOB_LOOK_INTERVAL_MS;

impl JobService {
    /// Counts old bytes for as long as the node runs. Does nothing on a follower.
    pub async fn count_old_bytes(self) {
        let mut leadership = self.consensus.leadership_watch();
        loop {
            let (began, mut pause) = (Instant::now(), Duration::from_millis(JOB_LOOK_INTERVAL_MS));
            if leadership.borrow_and_update().is_leader {
                match self.count_some().await {
                    // Leave at least half of the time to other writes.
                    Ok(true) => pause = began.elapsed(),
                    Ok(false) => {}
                    Err(failure) => {
                        tracing::debug!(?failure, "counting bytes failed; trying again later");
                    }
                }
            }
            if let Ok(Err(_)) = tokio::time::timeout(pause, leadership.changed()).await {
                return;
            }
        }
    }

    /// Proposes one step. Returns false if there is nothing to count.
    async fn count_some(&self) -> Result<bool, CallFailure> {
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
