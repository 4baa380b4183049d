//! Removes consumer groups that nobody uses any more, and records the use of the others.

use std::time::{Duration, Instant};

use types::command::{Command, CommandKind, Envelope, GroupId};
use types::ids::TopicId;

use super::TopicService;
use super::retention::pauses;
use crate::limits::{GROUP_IDLE_INTERVAL_MS, GROUPS_REMOVED_MAX};
use crate::requests::call::CallFailure;
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

impl TopicService {
    /// Removes unused groups for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn remove_unused_groups(self, mut task: Task) {
        let interval = Duration::from_millis(GROUP_IDLE_INTERVAL_MS);
        loop {
            task.pause(interval, |now| now.is_leader).await;
            task.report(self.remove_unused_now().await);
        }
    }

    async fn remove_unused_now(&self) -> Result<(), CallFailure> {
        let raft = self.consensus.raft();
        // Removed groups cannot be restored, so make sure that the clock is right.
        if pauses(raft.since_wall_jump()) {
            return Ok(());
        }
        let (view, _) = self
            .consensus
            .planning_view(Instant::now() + PROPOSE_TIMEOUT)
            .await?;
        let now = raft.now().wall_time;
        let look = move || topics::groups::unused(&*view.state, now, GROUPS_REMOVED_MAX);
        let due = self.consensus.blocking(look).await?;
        if due.is_empty() {
            return Ok(());
        }
        self.propose_for_groups(due).await
    }

    /// Records that a consumer uses the group, if the last record is old. This runs in the
    /// background, because the consumer gets its messages either way.
    pub(super) fn note_use(&self, topic_id: TopicId, group: &str) -> types::Result<()> {
        let now = self.consensus.raft().now().wall_time;
        let state = self.consensus.local_view().state;
        let due = topics::groups::is_use_record_due(&*state, topic_id, group, now);
        if self.consensus.stored(due)? {
            let (service, group) = (self.clone(), group.to_owned());
            tokio::spawn(async move {
                let used = CommandKind::UseGroup(GroupId { topic_id, group });
                if let Err(failure) = service.propose_for_groups(vec![used]).await {
                    tracing::debug!(?failure, "recording the use of a consumer group failed");
                }
            });
        }
        Ok(())
    }

    pub(super) async fn propose_for_groups(
        &self,
        commands: Vec<CommandKind>,
    ) -> Result<(), CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (_, term) = self.consensus.planning_view(deadline).await?;
        let envelope = Envelope {
            term,
            commands: commands.into_iter().map(Command::from).collect(),
            ..Envelope::default()
        };
        self.consensus.propose(envelope, deadline).await?;
        Ok(())
    }
}
