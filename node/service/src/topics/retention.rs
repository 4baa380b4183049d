//! Retention of messages. The leader looks for messages that are too old or too many and proposes
//! to delete them.
//!
//! The age of a message is the difference between the cluster's time and the message's timestamp.
//! After a jump of the clock, retention pauses, because deleted messages cannot be restored.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::{Catalog, Found};
use storage::Snapshot;
use topics::retention::{self, RetentionLimits};
use types::Feature;
use types::command::{Command, CommandKind, Envelope, Retain};
use types::ids::{PartitionId, TopicId, WallTimeUs};
use types::schema::Topic;

use super::TopicService;
use crate::limits::{RETENTION_INTERVAL_MS, RETENTION_PAUSE_MS, RETENTION_SCAN_MAX};
use crate::requests::call::CallFailure;
use crate::state::consensus::View;
use crate::upkeep::driver::{PROPOSE_TIMEOUT, Task};

/// The last partition that was checked. None if the next round starts with the first partition.
type Progress = Option<(TopicId, PartitionId)>;

impl TopicService {
    /// Deletes messages by retention for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn keep_retention(self, mut task: Task) {
        let (mut progress, interval) = (None, Duration::from_millis(RETENTION_INTERVAL_MS));
        loop {
            task.pause(interval, |now| now.is_leader).await;
            // While a round cannot check everything, start the next one without a pause.
            while task.report(self.retention_round(&mut progress).await) == Some(false) {}
        }
    }

    /// Runs one bounded round. Returns true if all partitions were checked.
    async fn retention_round(&self, progress: &mut Progress) -> Result<bool, CallFailure> {
        let raft = self.consensus.raft();
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (View { state, .. }, term) = self.consensus.planning_view(deadline).await?;
        let (catalog, now, after) = (self.catalog.clone(), raft.now().wall_time, *progress);
        // Check this after reading `now`, because the clock could jump in between.
        if pauses(raft.since_wall_jump()) {
            return Ok(true);
        }
        let lacks_copies = !raft.supports(Feature::JobCopies);
        let look = move || look(&catalog, &state, (now, lacks_copies), after);
        let DueMessages {
            due,
            seen_all,
            last,
        } = self.consensus.blocking(look).await?;
        for write in due.into_iter().map(cut) {
            let envelope = Envelope { term, ..write };
            self.consensus.propose(envelope, deadline).await?;
        }
        *progress = last.filter(|_| !seen_all);
        Ok(seen_all)
    }
}

/// Returns the write that deletes messages. It is rejected if the settings of the topic have
/// changed since they were read.
fn cut((topic, cuts): (Found<Topic>, Vec<Retain>)) -> Envelope {
    let cuts = cuts.into_iter().map(CommandKind::Retain);
    Envelope {
        expectations: topic.unchanged().into_iter().collect(),
        commands: cuts.map(Command::from).collect(),
        ..Envelope::default()
    }
}

/// Returns the first write of a round.
#[cfg(test)]
pub(crate) fn first_cut(
    catalog: &Catalog,
    state: &Arc<dyn Snapshot>,
    now: WallTimeUs,
) -> storage::Result<Option<Envelope>> {
    Ok(look(catalog, state, (now, false), None)?
        .due
        .into_iter()
        .map(cut)
        .next())
}

/// Returns true if retention must pause because the clock has jumped.
pub(super) fn pauses(since_jump: Option<Duration>) -> bool {
    since_jump.is_some_and(|since| since < Duration::from_millis(RETENTION_PAUSE_MS))
}

/// The result of checking partitions.
struct DueMessages {
    /// Messages to delete, by topic.
    due: Vec<(Found<Topic>, Vec<Retain>)>,
    /// True if all partitions were checked completely.
    seen_all: bool,
    /// The last partition that was checked.
    last: Progress,
}

/// Checks the partitions after `after`: at most [`RETENTION_SCAN_MAX`] messages and partitions.
fn look(
    catalog: &Catalog,
    state: &Arc<dyn Snapshot>,
    (now, lacks_copies): (WallTimeUs, bool),
    after: Progress,
) -> storage::Result<DueMessages> {
    let mut found = DueMessages {
        due: Vec::new(),
        seen_all: false,
        last: after,
    };
    let mut scan_left = RETENTION_SCAN_MAX;
    for topic in catalog.all_topics(&**state)? {
        let Some(bounds) = bounds(&topic.record, now) else {
            continue;
        };
        let bounds = RetentionLimits {
            lacks_copies,
            ..bounds
        };
        let mut cuts = Vec::new();
        for partition in 0..topic.record.partitions {
            let place = Some((topic.record.id, partition));
            if place <= after {
                continue;
            }
            if scan_left > 0 {
                scan_left -= 1;
                let id = topic.record.id;
                let due = retention::due(&**state, id, partition, bounds, &mut scan_left)?;
                cuts.extend(due);
            }
            if scan_left == 0 {
                break;
            }
            found.last = place;
        }
        if !cuts.is_empty() {
            found.due.push((topic, cuts));
        }
        if scan_left == 0 {
            return Ok(found);
        }
    }
    found.seen_all = true;
    Ok(found)
}

/// Returns the limits of a topic, or none if it keeps everything.
fn bounds(topic: &Topic, now: WallTimeUs) -> Option<RetentionLimits> {
    let age_us =
        |seconds: u64| i64::try_from(seconds.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
    let bounds = RetentionLimits {
        oldest: topic
            .retention_seconds
            .map(|seconds| now.saturating_sub(age_us(seconds))),
        max_bytes: topic.retention_max_bytes,
        lacks_copies: false,
    };
    (bounds != RetentionLimits::default()).then_some(bounds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_pauses_after_a_jump_of_the_clock() {
        assert!(!pauses(None));
        assert!(pauses(Some(Duration::ZERO)));
        assert!(pauses(Some(Duration::from_millis(RETENTION_PAUSE_MS - 1))));
        assert!(!pauses(Some(Duration::from_millis(RETENTION_PAUSE_MS))));
    }

    #[test]
    fn a_topic_without_limits_keeps_everything() {
        let mut topic = Topic {
            id: 1,
            namespace_id: 1,
            namespace: "demo".into(),
            name: "events".into(),
            partitions: 1,
            retention_seconds: None,
            retention_max_bytes: None,
            sources: Vec::new(),
            created_at: 0,
            updated_at: 0,
            former_sources: Vec::new(),
            has_queue_keys: false,
            has_user_limits: false,
            has_schedules: false,
            policies: Vec::new(),
        };
        assert_eq!(bounds(&topic, 5), None);
        topic.retention_seconds = Some(3);
        let oldest = |topic: &Topic, now| bounds(topic, now).and_then(|bounds| bounds.oldest);
        assert_eq!(oldest(&topic, 10_000_000), Some(7_000_000));
        topic.retention_seconds = Some(u64::MAX);
        assert!(oldest(&topic, 10_000_000).is_some_and(|oldest| oldest < 0));
        topic.retention_seconds = None;
        topic.retention_max_bytes = Some(7);
        let bytes = bounds(&topic, 5).and_then(|bounds| bounds.max_bytes);
        assert_eq!((bytes, oldest(&topic, 5)), (Some(7), None));
    }
}
