//! Proposes the work of groups with options that no consumer asks for. Above all, a message whose
//! last lease has expired becomes a dead letter even if all consumers are gone.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use types::command::CommandKind;

use super::TopicService;
use crate::limits::DUE_INTERVAL_MS;
use crate::requests::call::CallFailure;
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

/// Number of partitions that are tended at the same time. It limits the work of one log entry.
const AT_ONCE: usize = 4;
/// A round without work is followed by a pause of at least this many times its length.
const IDLE_PAUSE_FACTOR: u32 = 20;

impl TopicService {
    /// Tends the groups for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn tend_groups(self, mut task: Task) {
        let interval = Duration::from_millis(DUE_INTERVAL_MS);
        let mut pause = interval;
        loop {
            task.pause(pause, |now| now.ready_to_plan).await;
            let began = Instant::now();
            pause = match task.report(self.tend_once().await) {
                // Leave at least half of the time to other writes.
                Some(true) => began.elapsed().min(interval),
                Some(false) => (began.elapsed() * IDLE_PAUSE_FACTOR).clamp(interval, 10 * interval),
                None => interval,
            };
        }
    }

    /// Proposes one step for each partition with work. Returns false if there was none.
    async fn tend_once(&self) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, _) = self.consensus.planning_view(deadline).await?;
        let now = self.consensus.raft().now().lease_time;
        let version = self.consensus.raft().common_apply_version().unwrap_or(0);
        let look = move || -> storage::Result<_> {
            let mut due = topics::groups::unrepaired(&*view.state, version)?;
            due.extend(topics::groups::untended(&*view.state, now)?);
            Ok(due)
        };
        let due = self.consensus.blocking(look).await?;
        for some in due.chunks(AT_ONCE) {
            let commands = some.iter().cloned().map(CommandKind::TendGroup);
            try_join_all(commands.map(|command| self.propose_for_groups(vec![command]))).await?;
        }
        Ok(!due.is_empty())
    }
}
