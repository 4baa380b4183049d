//! Proposes the work of groups with options that no consumer asks for. Above all, a message whose
//! last lease has expired becomes a dead letter even if all consumers are gone.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use types::command::CommandKind;

use super::TopicService;
use crate::limits::DUE_INTERVAL_MS;
use crate::requests::call::CallFailure;
use crate::state::consensus::stopping;

/// Timeout for getting the state. The next round tries again.
const VIEW_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of partitions that are tended at the same time. It limits the work of one log entry.
const AT_ONCE: usize = 4;
/// A round without work is followed by a pause of at least this many times its length.
const IDLE_PAUSE_FACTOR: u32 = 20;

impl TopicService {
    /// Tends the groups for as long as the node runs. Does nothing on a follower.
    pub async fn tend_groups(self) {
        let mut leadership = self.consensus.leadership_watch();
        let interval = Duration::from_millis(DUE_INTERVAL_MS);
        while leadership.wait_for(|now| now.ready_to_plan).await.is_ok() {
            let began = Instant::now();
            let pause = match self.tend_once().await {
                // Leave at least half of the time to other writes.
                Ok(true) => began.elapsed().min(interval),
                Ok(false) => (began.elapsed() * IDLE_PAUSE_FACTOR).clamp(interval, 10 * interval),
                Err(failure) => {
                    tracing::debug!(?failure, "tending consumer groups failed; trying again");
                    interval
                }
            };
            if let Ok(Err(_)) = tokio::time::timeout(pause, leadership.changed()).await {
                return;
            }
        }
    }

    /// Proposes one step for each partition with work. Returns false if there was none.
    async fn tend_once(&self) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + VIEW_TIMEOUT;
        let (view, _) = self.consensus.planning_view(deadline).await?;
        let now = self.consensus.raft().now().lease_time;
        let version = self.consensus.raft().common_apply_version().unwrap_or(0);
        let look = move || -> storage::Result<_> {
            let mut due = topics::groups::unrepaired(&*view.state, version)?;
            due.extend(topics::groups::untended(&*view.state, now)?);
            Ok(due)
        };
        let looked = tokio::task::spawn_blocking(look).await;
        let due = self.consensus.stored(looked.map_err(|_| stopping())?)?;
        for some in due.chunks(AT_ONCE) {
            let commands = some.iter().cloned().map(CommandKind::TendGroup);
            try_join_all(commands.map(|command| self.propose_for_groups(vec![command]))).await?;
        }
        Ok(!due.is_empty())
    }
}
